-- dqlite's client protocol, which shares the Raft port. It is in its own function because Lua allows only 200 locals in
-- each. The other parts use it through DQLITE, which also holds the protocol's table.

function DQLITE.load()
  local HEAD = 8
  local LARGEST = 134217728 -- words of a body
  local MOST_SHOWN = 1000 -- parameters, rows and items of lists of one message
  local LONGEST = 500 -- characters of values that are shown
  local DONE = "\255\255\255\255\255\255\255\255"
  local MORE = "\238\238\238\238\238\238\238\238"
  local STATEMENTS = { [4] = true, [8] = true, [9] = true } -- requests with the text of a statement

  local dqlite = Proto("dqlite", "dqlite's client protocol")
  local fields = {}
  local talks = {} -- connections of clients, by tcp.stream
  local heads = {} -- the last 8-byte header that each side sent in its own segment
  local is_any = false

  do
    local all = {}
    for place, each in ipairs(DQLITE.fields) do
      fields[each.name] = of_type(each)
      all[place] = fields[each.name]
    end
    dqlite.fields = all
  end

  function DQLITE.forget()
    talks, heads, is_any = {}, {}, false
  end

  -- Decoding. Each function returns the offset after the item at `at`, or nil if it is truncated, and adds the values
  -- to show to `found`. Bodies are padded to multiples of 8 bytes.

  local function padded(at)
    return floor((at + 7) / 8) * 8
  end

  local function keep(found, name, at, size, value)
    if #found < MOST_SHOWN then found[#found + 1] = { name = name, at = at, size = size, value = value } end
  end

  local function text(s, at)
    local nul = find(s, "\0", at + 1, true)
    if not nul then return nil end
    return padded(nul), sub(s, at + 1, nul - 1)
  end

  local function blob(s, at)
    if at + 8 > #s then return nil end
    local stop = at + 8 + u64(s, at)
    if stop > #s then return nil end
    return padded(stop), u64(s, at)
  end

  local function value(s, at, kind)
    if kind == 3 or kind == 10 then
      local stop, found = text(s, at)
      return stop, found and "'" .. value_of(beginning(found, LONGEST)) .. "'"
    elseif kind == 4 then
      local stop, size = blob(s, at)
      return stop, size and count(size) .. " bytes"
    elseif at + 8 > #s then
      return nil
    elseif kind == 2 then
      return at + 8, tostring((Struct.unpack("<d", sub(s, at + 1, at + 8))))
    elseif kind == 5 then
      return at + 8, "NULL"
    elseif kind == 11 then
      return at + 8, is_zero(s, at, 8) and "FALSE" or "TRUE"
    elseif kind == 1 or kind == 9 then
      return at + 8, tostring(Int64.new(u32(s, at), u32(s, at + 4)))
    end
    return nil
  end

  local function parameters(s, at, found, size)
    if at + size > #s then return nil end
    local n = size == 1 and byte(s, at + 1) or u32(s, at)
    local types = at + size
    if types + n > #s then return nil end
    at = padded(types + n)
    for number = 1, n do
      local stop, shown = value(s, at, byte(s, types + number))
      if not stop then return nil end
      keep(found, "dqlite.parameter", at, stop - at, shown)
      at = stop
    end
    return at
  end

  local function row(s, at, n)
    local types, shown = at, {}
    at = at + math.ceil(n / 16) * 8
    if n == 0 or at > #s then return nil end
    for column = 0, n - 1 do
      local both = byte(s, types + floor(column / 2) + 1)
      local stop, one = value(s, at, column % 2 == 0 and both % 16 or floor(both / 16))
      if not stop then return nil end
      shown[#shown + 1], at = one, stop
    end
    return at, beginning(table.concat(shown, ", "), LONGEST)
  end

  -- Where the code of a FAILURE begins: only the last word of its message has a NUL, and the code has several.
  local function error_offset(s)
    local at = #s - 8
    while at > 0 and byte(s, at) ~= 0 do at = at - 1 end
    return padded(at) - 8
  end

  -- Rows up to the offset `last`, or else up to their end mark.
  local function rows(s, at, found, last)
    local n = 0
    while at ~= last do
      local stands = sub(s, at + 1, at + 8)
      if stands == DONE or stands == MORE then break end
      local stop, shown = row(s, at, found.n)
      if not stop then return nil end
      keep(found, "dqlite.row", at, stop - at, shown)
      n, at = n + 1, stop
    end
    found.rows = n
    return at
  end

  local function read(all, s, at, found)
    for _, field in ipairs(all) do
      local stop, shown
      if field.size then
        stop = at + field.size
        if stop > #s then return nil end
        if field.kind ~= "unused" then
          shown = UInt64.new(u32(s, at), field.size == 8 and u32(s, at + 4) or 0)
        end
        keep(found, field.name, at, field.size, shown)
      elseif field.kind == "text" then
        stop, shown = text(s, at)
        if not stop then return nil end
        shown = string.gsub(shown, "[\t\r\n]", " ")
        keep(found, field.name, at, #shown + 1, value_of(shown))
        found[field.name] = shown
      elseif field.kind == "blob" then
        stop = blob(s, at)
        if not stop then return nil end
        keep(found, field.name, at + 8, u64(s, at))
      elseif field.kind == "list" then
        if at + 8 > #s then return nil end
        found.n, stop = u64(s, at), at + 8
        for _ = 1, found.n do
          stop = read(field.items, s, stop, found)
          if not stop then return nil end
        end
      elseif field.kind == "rows" then
        stop = rows(s, at, found)
      elseif field.kind == "rows_before_error" then
        stop = rows(s, at, found, error_offset(s))
      else
        stop = parameters(s, at, found, field.kind == "parameters" and 1 or 4)
      end
      if not stop then return nil end
      at = stop
    end
    return at
  end

  -- Decodes a body with the first form that consumes it exactly; nil if none does.
  local function decoded(message, schema, s)
    for _, form in ipairs(message and message.forms or {}) do
      local found = {}
      if form.schema == schema and read(form.fields, s, 0, found) == #s then return found end
    end
    return nil
  end

  -- Connections

  local function sender(pinfo)
    return tostring(pinfo.src) .. " " .. pinfo.src_port
  end

  -- Marks the sender of this packet as a client.
  function DQLITE.begin(pinfo, stream)
    local talk = { client = sender(pinfo) }
    talks[stream or ""], is_any = talk, true
    return talk
  end

  -- The client connection of a packet, unless this is its first packet.
  function DQLITE.talk_of(pinfo, stream)
    if not is_any then return nil end
    local frame = frame_of(pinfo)
    if not pinfo.visited then frame.talk = talks[stream or ""] end
    return frame and frame.talk
  end

  local function head_at(s, at)
    local words, kind, schema = u32(s, at), byte(s, at + 5, at + 6)
    if words == 0 or words > LARGEST or schema > 1 or not is_zero(s, at + 6, 2) then return nil end
    return HEAD + words * 8, kind, schema
  end

  -- Whether a connection that predates the capture is a client's: a statement fills the segment. Go sends the header
  -- separately, so the statement may be in the next segment.
  function DQLITE.is_evident(tvb, pinfo, stream)
    if is_any and talks[stream or ""] then return true end
    local length = tvb:len()
    if tvb:reported_len() ~= length or length % 8 ~= 0 then return false end
    local key = (stream or "") .. " " .. sender(pinfo)
    local before = heads[key]
    heads[key] = length == HEAD and tvb:raw(0, HEAD) or nil
    if length == HEAD then return false end
    local size, kind, schema = head_at(tvb:raw(0, HEAD), 0)
    local start = HEAD
    if size ~= length and before then
      size, kind, schema = head_at(before, 0)
      start = 0
      if size then size = size - HEAD end
    end
    if size ~= length or not STATEMENTS[kind] then return false end
    local found = decoded(DQLITE.requests[kind], schema, tvb:raw(start, length - start))
    if not found or not find(found["dqlite.sql"], "^[%w%s(/;-]+") then return false end
    DQLITE.begin(pinfo, stream)
    return start == HEAD -- otherwise the next packet is the first to start with a message
  end

  -- Display

  -- Remember a message, and link a response with the last request.
  local function meet(talk, pinfo, key, is_request, is_last)
    local frame = frame_of(pinfo)
    if pinfo.visited then return frame[key] or {} end
    local message = { frame = frame, time = pinfo.rel_ts }
    frame[key] = message
    if is_request then
      talk.request = message
    elseif talk.request then
      message.request = talk.request
      talk.request.response = message
      if is_last then talk.request = nil end
    end
    return message
  end

  local function add_answers(item, message)
    local answered_in = message.response and link_to(message.response.frame)
    if answered_in then item:add(fields["dqlite.response_in"], answered_in):set_generated() end
    if message.request then
      local answer_to = link_to(message.request.frame)
      if answer_to then item:add(fields["dqlite.response_to"], answer_to):set_generated() end
      item:add(fields["dqlite.response_time"], response_time(message)):set_generated()
    end
  end

  -- Adds one message to the tree, and returns its summary.
  local function show(talk, tvb, pinfo, tree, at, size, is_request)
    local s = tvb:raw(at, HEAD)
    local kind, schema = byte(s, 5, 6)
    local message = (is_request and DQLITE.requests or DQLITE.responses)[kind]
    local item = tree:add(dqlite, tvb:range(at, size))
    item:add_le(fields["dqlite.words"], tvb:range(at, 4), UInt64.new(u32(s, 0)))
    item:add(fields[is_request and "dqlite.request" or "dqlite.response"], tvb:range(at + 4, 1), kind)
    item:add(fields["dqlite.schema"], tvb:range(at + 5, 1), UInt64.new(schema))
    local body = tvb:raw(at + HEAD, size - HEAD)
    local found = decoded(message, schema, body)
    local is_last = sub(body, -8) ~= MORE or is_request
    add_answers(item, meet(talk, pinfo, at .. " " .. size, is_request, is_last))
    for _, each in ipairs(found or {}) do
      local place = each.size > 0 and tvb:range(at + HEAD + each.at, each.size)
      if place and each.value then
        item:add(fields[each.name], place, each.value)
      elseif place then
        item:add(fields[each.name], place)
      end
    end
    if found and found.rows then
      item:add(fields["dqlite.n_rows"], UInt64.new(found.rows)):set_generated()
    end
    local words = message and message.name or "type " .. kind
    local more = found and (found["dqlite.sql"] or found["dqlite.message"] or found["dqlite.address"] or found["dqlite.filename"])
    if found and found.rows and not more then more = count(found.rows) .. " rows" end
    if more then words = words .. " " .. printable(sub(more, 1, LONGEST)) end
    if not found then words = words .. " [malformed]" end
    item:set_text("dqlite " .. words)
    return words
  end

  -- Adds the messages from `at` on. If more bytes are needed, returns their offset and number.
  function DQLITE.show(talk, tvb, pinfo, tree, at)
    local length, words = tvb:len(), {}
    local is_request = sender(pinfo) == talk.client
    local wanted
    while at < length and not wanted do
      local size = length - at >= HEAD and head_at(tvb:raw(at, HEAD), 0)
      if length - at < HEAD then
        wanted = HEAD - (length - at)
      elseif not size then
        break -- an earlier segment is missing
      elseif at + size > length then
        wanted = at + size - length
      else
        words[#words + 1] = show(talk, tvb, pinfo, tree, at, size, is_request)
        at = at + size
      end
    end
    write_columns(pinfo, "dqlite", words)
    return at, tvb:reported_len() == length and pinfo.can_desegment > 0 and wanted or nil
  end
end

DQLITE.load()
