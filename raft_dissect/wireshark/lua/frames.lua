-- State per frame. A frame number is not unique: with a read filter (-2 -R), the first pass reuses the number of a
-- rejected frame.

local frames = {} -- by number

-- Call this first for each frame. It discards the state of an earlier frame with the same number.
local function begin_frame(pinfo)
  if pinfo.visited or pinfo.private["craft"] then return end
  pinfo.private["craft"] = "begun"
  frames[pinfo.number] = nil
end

-- This frame's state: the result of each dissector call, and named values. It is nil on a later pass if nothing was
-- stored.
local function frame_of(pinfo)
  local frame = frames[pinfo.number]
  if not frame and not pinfo.visited then
    frame = { number = pinfo.number }
    frames[pinfo.number] = frame
  end
  return frame
end

-- The time since a message's request. Wireshark requires seconds and nanoseconds to have the same sign.
local function response_time(message)
  local nanoseconds = floor((message.time - message.request.time) * 1e9 + 0.5)
  local rest = math.fmod(nanoseconds, 1e9)
  return NSTime.new(floor((nanoseconds - rest) / 1e9), floor(rest))
end

-- The frame number to link to, or nil if it was reused.
local function link_to(frame)
  return frame and frames[frame.number] == frame and frame.number or nil
end
