-- The entry points. Wireshark passes the bytes of one segment, or of several reassembled ones.

local field_seq, field_len, field_flags = Field.new("tcp.seq_raw"), Field.new("tcp.len"), Field.new("tcp.flags.syn")
local field_relative, field_stream = Field.new("tcp.seq"), Field.new("tcp.stream")
local field_completeness = Field.new("tcp.completeness")
local field_payload = Field.new("tcp.payload")
local field_tls = Field.new("tls.record.content_type")

local directions = {} -- by connection and sender
local others = {} -- connections that did not start like Raft, by tcp.stream
local ports = { tcp = "", tls = "" }

function craft.init()
  directions, others, frames = {}, {}, {}
  forget_answers()
  DQLITE.forget()
end

local function last_value(field)
  local all = { field() }
  local info = all[#all]
  return info and info.value
end

-- The TCP fields of this frame's segment. It has no position without a tree, or inside TLS.
local function transport()
  local seq = not field_tls() and last_value(field_seq)
  local stream = last_value(field_stream)
  if not seq then return { key = stream } end
  if last_value(field_flags) then seq = seq + 1 end
  return {
    key = stream,
    seq = seq,
    length = last_value(field_len),
    relative = last_value(field_relative),
    completeness = last_value(field_completeness),
  }
end

local function direction_of(pinfo, segment)
  local source, destination = tostring(pinfo.src), tostring(pinfo.dst)
  local key = table.concat({ segment.key or "", source, pinfo.src_port, destination, pinfo.dst_port }, " ")
  local direction = directions[key]
  if not direction then
    direction = new_direction()
    direction.source, direction.destination = source, destination
    direction.target = endpoint(destination, pinfo.dst_port)
    directions[key] = direction
  end
  return direction
end

-- The position of a stream's first byte; nil if its SYN was not captured or Wireshark does not expose it.
local function origin(segment)
  local complete = segment.completeness
  if not complete or complete % 4 == 0 or segment.relative == segment.seq then return nil end
  return (segment.seq - segment.relative + 1) % WORD
end

-- The position of reassembled bytes that are the first of their direction.
local function first_position(segment, size)
  if not segment.seq then return 0 end
  return origin(segment) or (segment.seq + segment.length - size) % WORD
end

-- Reads the rest of the last segment, after the reassembled bytes.
local function see_behind(look, segment, stop)
  local behind = distance(segment.seq + segment.length, stop)
  look.old = max(distance(segment.seq, look.position), 0)
  local payload = behind > 0 and behind < segment.length and field_payload()
  if payload then look.behind = payload.range:raw(payload.len - behind, min(behind, PREAMBLE_LENGTH)) end
end

-- Whether these bytes start a direction. Without sequence numbers, their content decides.
local function is_first(segment, look)
  if segment.seq then return origin(segment) == look.position end
  local s = look.bytes(0, LARGEST_HTTP_HEAD)
  local kind = recognise(s, look.cut)
  return kind ~= "unknown" and (kind ~= "more" or #s >= 8 and is_protocol(s))
end

local function new_look(tvb, pinfo, direction, segment)
  local length, reported = tvb:len(), tvb:reported_len()
  local look = { units = {}, noted = {}, offset = tvb:offset(), length = length, cut = reported - length, behind = "" }
  local is_direct = segment.seq and look.offset > 0
  if is_direct then
    look.position = (segment.seq + segment.length - reported) % WORD
    look.is_segment = reported == segment.length
  else
    look.position = direction.next or first_position(segment, reported)
    look.is_segment = not segment.seq and look.offset > 0
    if segment.seq then see_behind(look, segment, look.position + reported) end
  end
  look.can_wait = look.cut == 0 and pinfo.can_desegment > 0
  look.largest = craft.prefs.largest * 1048576
  look.bytes = function(at, size)
    size = min(size, length - at)
    return size > 0 and tvb:raw(at, size) or ""
  end
  return look
end

-- Parses bytes on the first pass.
local function look_at(tvb, pinfo)
  local segment = transport()
  local direction = direction_of(pinfo, segment)
  local look = new_look(tvb, pinfo, direction, segment)
  if not direction.next and is_first(segment, look) then direction.state = "opening" end
  go_through(direction, look)
  for _, each in ipairs(look.noted) do note(each.message, each.header, frame_of(pinfo), pinfo.rel_ts) end
  for _, unit in ipairs(look.units) do
    if unit.what == "client" then look.client, look.client_at = DQLITE.begin(pinfo, segment.key), unit.at + 8 end
  end
  look.noted = nil
  look.bytes = nil
  look.is_raft = direction.is_raft
  return look
end

-- Counts the calls with this offset and length in one frame, because TLS can pass several records of equal length.
local function times_given(pinfo, offset, length)
  local key = "craft " .. offset .. " " .. length
  local times = tonumber(pinfo.private[key] or "0") + 1
  pinfo.private[key] = tostring(times)
  return times
end

-- The result of the first pass for these bytes. Later passes may omit bytes that awaited reassembly.
local function recall(tvb, pinfo)
  local offset, length = tvb:offset(), tvb:reported_len()
  local times = times_given(pinfo, offset, length)
  for _, look in ipairs(frame_of(pinfo) or {}) do
    local is_same = look.length + look.cut == length or look.wanted_at == length
    if look.offset == offset and is_same then
      times = times - 1
      if times == 0 then return look end
    end
  end
end

local function show(tvb, pinfo, tree, look)
  local page = new_page(tvb, tree)
  local words = {}
  for _, unit in ipairs(look.units) do
    words[#words + 1] = SHOW[unit.what](page, unit)
  end
  write_columns(pinfo, "C-Raft", words)
end

-- Dissects a buffer. Returns the offset and number of further bytes needed, or nothing if it is not C-Raft.
local function dissect_raft(tvb, pinfo, tree)
  local look = recall(tvb, pinfo)
  if pinfo.visited and not look then return nil end
  if not pinfo.visited then
    look = look_at(tvb, pinfo)
    table.insert(frame_of(pinfo), look)
  end
  if not (look.is_raft or #look.units > 0 or look.wanted) then return nil end
  show(tvb, pinfo, tree, look)
  if look.client then
    local at, wanted = DQLITE.show(look.client, tvb, pinfo, tree, look.client_at)
    if not pinfo.visited then look.wanted_at, look.wanted = at, wanted end
  end
  return look.wanted_at or tvb:len(), look.wanted
end

local function dissect(tvb, pinfo, tree)
  begin_frame(pinfo)
  local talk = DQLITE.talk_of(pinfo, last_value(field_stream))
  local at, wanted
  if talk then
    at, wanted = DQLITE.show(talk, tvb, pinfo, tree, 0)
  else
    at, wanted = dissect_raft(tvb, pinfo, tree)
  end
  if not at then return 0 end
  if wanted and at < tvb:len() then
    pinfo.desegment_offset = floor(at) -- Lua 5.4 requires an integer here
    pinfo.desegment_len = floor(wanted)
  end
  return tvb:len()
end

function craft.dissector(tvb, pinfo, tree)
  return dissect(tvb, pinfo, tree)
end

-- The heuristic. It accepts a handshake at the start of a stream. Unless the start was something else, it also accepts
-- a fully consistent message that fills the segment or is followed by another.
local function is_evident(tvb, pinfo)
  local segment = transport()
  local length = tvb:len()
  local s = tvb:raw(0, min(length, LARGEST_HTTP_HEAD))
  local kind, _, stop = recognise(s, tvb:reported_len() - length)
  local is_start = segment.seq and origin(segment) == segment.seq
  if is_start and is_other(s, kind) then others[segment.key] = true end
  if segment.seq and others[segment.key] then return false end
  if kind == "handshake" then return true end
  if kind == "more" and #s >= 8 and (is_start or not segment.seq) and is_protocol(s) then return true end
  if kind == "upgrade" and find(sub(s, 1, stop), UPGRADED, 1, true) then return true end
  if #s < PREAMBLE_LENGTH then return false end
  local type_, version, header_length, zero = preamble_at(s, 0)
  local h = sub(s, PREAMBLE_LENGTH + 1, PREAMBLE_LENGTH + header_length)
  if #h < header_length or not is_consistent(type_, version, header_length, zero, h) then return false end
  local size = PREAMBLE_LENGTH + header_length + payload_length(type_, h)
  if size >= tvb:reported_len() then return size == tvb:reported_len() or not SMALLEST[type_] end
  return message_stands(s, size) == true
end

local function dissect_unclaimed(tvb, pinfo, tree)
  if not craft.prefs.heuristic or pinfo.visited then return false end
  begin_frame(pinfo)
  if not DQLITE.is_evident(tvb, pinfo, last_value(field_stream)) and not is_evident(tvb, pinfo) then return false end
  pinfo.conversation = craft
  return dissect(tvb, pinfo, tree) > 0
end

-- The heuristic inside TLS, which Wireshark calls for each record.
local function dissect_unclaimed_in_tls(tvb, pinfo, tree)
  if not craft.prefs.heuristic then return false end
  local direction = direction_of(pinfo, transport())
  local is_known = pinfo.visited or direction.is_raft or direction.state == "opening"
    or DQLITE.is_evident(tvb, pinfo, last_value(field_stream))
  return (is_known or is_evident(tvb, pinfo)) and dissect(tvb, pinfo, tree) > 0
end

function craft.prefs_changed()
  for name, chosen in pairs({ tcp = craft.prefs.tcp_ports, tls = craft.prefs.tls_ports }) do
    if ports[name] ~= chosen then
      local known = DissectorTable.get(name .. ".port")
      if ports[name] ~= "" then known:remove(ports[name], craft) end
      if chosen ~= "" then known:add(chosen, craft) end
      ports[name] = chosen
    end
  end
end

DissectorTable.get("tcp.port"):add_for_decode_as(craft)
DissectorTable.get("tls.port"):add_for_decode_as(craft)
craft:register_heuristic("tcp", dissect_unclaimed)
craft:register_heuristic("tls", dissect_unclaimed_in_tls)
do
  local has, upgrades = pcall(DissectorTable.get, "http.upgrade")
  if has and upgrades then upgrades:add("dqlite", craft) end
end
