-- Integers in byte strings, with offsets from 0. Lua numbers are exact only up to 2^53, so 64-bit values are formatted
-- from their bytes and compared in two halves.

local WORD = 4294967296.0 -- 2^32
local LARGEST_EXACT = WORD * 2097152 -- 2^53

local function u32(s, at)
  local a, b, c, d = byte(s, at + 1, at + 4)
  return a + b * 256 + c * 65536 + d * 16777216
end

-- Saturates at 2^53, because Lua 5.4 rejects a string offset that is not a 64-bit integer.
local function u64(s, at)
  return min(u32(s, at) + u32(s, at + 4) * WORD, LARGEST_EXACT)
end

-- Whether the 64-bit value at `at` in `s` is less than the one at `other` in `t`.
local function less(s, at, t, other)
  local high, high_of_other = u32(s, at + 4), u32(t, other + 4)
  if high ~= high_of_other then return high < high_of_other end
  return u32(s, at) < u32(t, other)
end

local function is_zero(s, at, size)
  return not find(sub(s, at + 1, at + size), "[^\0]")
end

-- Formats a 64-bit value in decimal.
local function decimal(s, at)
  local high = u32(s, at + 4)
  if high < 2097152 then return format("%.0f", u32(s, at) + high * WORD) end
  return tostring(UInt64.new(u32(s, at), high))
end

-- Formats a count in decimal.
local function count(number)
  return format("%.0f", number)
end

-- The distance from one stream position to another. Positions wrap like TCP sequence numbers.
local function distance(position, from)
  local far = (position - from) % WORD
  if far >= WORD / 2 then return far - WORD end
  return far
end

-- Whether a string is valid UTF-8. Overlong forms, surrogates and values beyond Unicode are rejected first.
local function is_utf8(s)
  for _, wrong in ipairs({ "\224[\128-\159]", "\237[\160-\191]", "\240[\128-\143]", "\244[\144-\191]" }) do
    if find(s, wrong) then return false end
  end
  for rest, first in ipairs({ "[\194-\223]", "[\224-\239]", "[\240-\244]" }) do
    s = string.gsub(s, first .. string.rep("[\128-\191]", rest), "?")
  end
  return not find(s, "[\128-\255]")
end

-- Escapes text from the wire for a label.
local function printable(s)
  return (string.gsub(s, "[^\32-\126]", function(c) return format("\\x%02x", byte(c)) end))
end

-- Escapes only control characters, so that filters can match a field's value.
local function value_of(s)
  if not is_utf8(s) then return printable(s) end
  return (string.gsub(string.gsub(s, "[\0-\31\127]", printable), "\194[\128-\159]", printable))
end

-- Truncates a text at a character boundary.
local function beginning(s, size)
  while #s > size and size > 0 and find(sub(s, size + 1, size + 1), "[\128-\191]") do size = size - 1 end
  return sub(s, 1, size)
end
