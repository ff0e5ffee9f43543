-- Classifies a stream by its first bytes: the two handshakes, dqlite's client protocol, HTTP or TLS.

local LARGEST_ADDRESS = 4096 -- bytes; the longest that resolves has 1057
local LARGEST_HTTP_HEAD = 65536 -- bytes that are searched for its end
local HTTP_METHODS = { "GET ", "POST ", "PUT ", "HEAD ", "OPTIONS ", "CONNECT ", "DELETE ", "PATCH " }
local UPGRADED = "\nUpgrade: dqlite\r"

local RAFT_HEAD, DQLITE_HEAD = 24, 24 -- bytes before the address

local function begins(s, prefix)
  return sub(s, 1, #prefix) == prefix
end

local function is_protocol(s)
  return begins(s, PROTOCOLS[1]) or begins(s, PROTOCOLS[2])
end

local function recognise_short(s)
  local starts = { PROTOCOLS[1], PROTOCOLS[2], "HTTP/1.1", "\22\3\0", "\22\3\1", "\22\3\2", "\22\3\3", "\22\3\4" }
  for _, method in ipairs(HTTP_METHODS) do starts[#starts + 1] = method end
  for _, start in ipairs(starts) do
    if begins(start, s) or begins(s, start) then return "more" end
  end
  return "unknown"
end

local function http_head(kind, s)
  local _, stop = find(sub(s, 1, LARGEST_HTTP_HEAD), "\r\n\r\n", 1, true)
  if stop then return kind, nil, stop end
  return #s < LARGEST_HTTP_HEAD and "more" or "unknown"
end

-- Parses a handshake of known length. Its address must be text that fills the announced length.
local function with_address(s, kind, length, start, missing)
  local room = length - start
  if room < 8 or room > LARGEST_ADDRESS or room % 8 ~= 0 then return "unknown" end
  local announced = sub(s, start + 1, length)
  local nul = find(announced, "\0", 1, true)
  local address = nul and sub(announced, 1, nul - 1) or announced
  if find(address, "[\1-\31\127]") or nul == 1 then return "unknown" end
  if #s < length then
    if #s + missing < length then return "more" end
  elseif not nul or room - #address > 8 or not is_utf8(address) then
    return "unknown"
  end
  local id = kind == "raft" and 8 or 16
  address = #s >= length and address or nil
  return "handshake", { kind = kind, id = sub(s, id + 1, id + 8), address = address, length = length }, length
end

-- The type of the first request, if it is valid for a client.
local function first_request(s)
  local words, request, schema = u32(s, 8), byte(s, 13, 14)
  local is_client = DQLITE.names[request] and request ~= DQLITE_CONNECT
  return is_client and schema <= 1 and is_zero(s, 14, 2) and 0 < words and words <= 134217728 and request or nil
end

local function recognise_protocol(s, missing)
  if #s < 16 then return "more" end
  local words, request = u32(s, 8), byte(s, 13)
  local kind, handshake, length = "unknown", nil, nil
  if request == DQLITE_CONNECT then
    if #s < DQLITE_HEAD then return "more" end
    kind, handshake, length = with_address(s, "dqlite", words * 8 + 16, DQLITE_HEAD, missing)
  end
  if kind == "unknown" and begins(s, PROTOCOLS[1]) then
    if #s < RAFT_HEAD then return "more" end
    kind, handshake, length = with_address(s, "raft", RAFT_HEAD + u64(s, 16), RAFT_HEAD, missing)
  end
  if kind ~= "unknown" then return kind, handshake, length end
  if first_request(s) then return "client", nil, 16 end
  return "unknown"
end

-- Whether this must be a client. A client's id is at the offset of a server's address length, but its value at the
-- offset of a server's id exceeds 32 bits, unless the request is LEADER.
local function is_certain_client(s)
  return #s >= RAFT_HEAD and is_protocol(s) and (first_request(s) or 0) > 0
end

-- Returns "handshake", "client", "http", "upgrade", "tls", "unknown", or "more" if more bytes are needed, followed by
-- the handshake and the number of bytes consumed. `missing` counts the bytes that the snaplen cut off.
local function recognise(s, missing)
  if #s < 8 then return recognise_short(s) end
  if is_protocol(s) then return recognise_protocol(s, missing) end
  if begins(s, "\22\3") and byte(s, 3) <= 4 then return "tls" end
  if begins(s, "HTTP/1.") then return http_head("upgrade", s) end
  for _, method in ipairs(HTTP_METHODS) do
    if begins(s, method) then return http_head("http", s) end
  end
  return "unknown"
end

local function wrong_address(s)
  local nul = find(s, "\0", 1, true)
  if not nul then return "an address of " .. #s .. " bytes without a terminating NUL" end
  if #s % 8 ~= 0 then return "an address of " .. #s .. " bytes, which is not a multiple of 8" end
  if nul == 1 then return "an empty address" end
  return "an address of " .. nul - 1 .. " characters in " .. #s .. " bytes, or one that is not text"
end

-- Returns the error, kind and length of a malformed handshake, nil if it is not a handshake, or "more". Arbitrary data
-- often has this shape, so it counts only if a message follows.
local function broken_handshake(s)
  if not is_protocol(s) and not is_zero(s, 1, 7) then return nil end
  if #s < RAFT_HEAD then return "more" end
  local words, length = u32(s, 8), u64(s, 16)
  local kind, size
  if byte(s, 13) == DQLITE_CONNECT and 1 < words and words <= LARGEST_ADDRESS / 8 then
    kind, size = "dqlite", words * 8 + 16
  elseif 0 < length and length <= LARGEST_ADDRESS then
    kind, size = "raft", RAFT_HEAD + length
  else
    return nil
  end
  if #s < size then return "more" end
  if not is_protocol(s) then return "protocol " .. decimal(s, 0) .. ", not 1", kind, size end
  return wrong_address(sub(s, RAFT_HEAD + 1, size)), kind, size
end
