-- Registers the protocol with Wireshark: its fields, expert infos and preferences.

-- The script may be loaded twice, as a plugin and with -X. Scripts share this table, but not their globals.
local loaded = package.loaded
if loaded.craft then
  if loaded.craft ~= VERSION then error("release " .. loaded.craft .. " is already loaded; replace it with this one") end
  return
end
loaded.craft = VERSION

local craft = Proto("craft", "C-Raft")
local F = {} -- the fields by their names in filters; flags also by name and bit

local function of_type(each)
  local name, title, meaning = each.name, each.title, each.meaning
  if each.type == "framenum" then
    local other = find(name, "response_to$") and frametype.REQUEST or frametype.RESPONSE
    return ProtoField.framenum(name, title, base.NONE, name == "craft.payload_of" and frametype.NONE or other, 0, meaning)
  elseif each.type == "hex" then
    return ProtoField.uint64(name, title, base.HEX, nil, nil, meaning)
  elseif each.type == "flag" then
    return ProtoField.bool(name, title, 8, nil, floor(2 ^ each.bit), meaning)
  elseif each.type == "bool" then
    return ProtoField.bool(name, title, base.NONE, nil, nil, meaning)
  elseif each.type == "string" then
    return ProtoField.string(name, title, meaning)
  elseif each.type == "bytes" then
    return ProtoField.bytes(name, title, base.NONE, meaning)
  elseif each.type == "none" then
    return ProtoField.none(name, title, meaning)
  elseif each.type == "relative_time" then
    return ProtoField.relative_time(name, title, meaning)
  end
  return ProtoField[each.type](name, title, base.DEC, each.values, nil, meaning)
end

do
  local all = {}
  for place, each in ipairs(DECLARED.fields) do
    F[each.name] = of_type(each)
    all[place] = F[each.name]
  end
  for _, each in ipairs(DECLARED.flags) do
    local flag = of_type(each)
    F[each.name .. " " .. each.bit], all[#all + 1] = flag, flag
  end
  craft.fields = all
end

local E = {} -- the expert infos
do
  local all = {}
  for place, each in ipairs(DECLARED.experts) do
    E[each.key] = ProtoExpert.new(each.name, each.meaning, expert.group[each.group], expert.severity[each.severity])
    all[place] = E[each.key]
  end
  craft.experts = all
end

local LAYOUT_CHOICES = { { 0, "newest matching", 0 } }
for place, label in ipairs(LAYOUTS) do LAYOUT_CHOICES[place + 1] = { place, label, place } end

craft.prefs.text = Pref.statictext("raft_dissect " .. VERSION, "Version of this dissector")
craft.prefs.tcp_ports = Pref.range("TCP ports", "", "Server ports; the protocol on them is still detected by content", 65535)
craft.prefs.tls_ports = Pref.range("TLS ports", "", "Ports that carry Raft over TLS; requires the TLS keys", 65535)
craft.prefs.heuristic = Pref.bool("Recognise on any port", true, "Detect C-Raft connections by their handshake or messages")
craft.prefs.layout = Pref.enum("Layout", 0, "Wire format version to assume when a message is ambiguous", LAYOUT_CHOICES, false)
craft.prefs.largest = Pref.uint("Largest message (MiB)", 64, "Larger messages are not reassembled; only their beginning is shown")
