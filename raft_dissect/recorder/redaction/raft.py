"""Redacts Raft messages: headers and configurations are kept, and the data of entries and snapshots is zeroed."""

from __future__ import annotations

import re

from raft_dissect import wire
from raft_dissect.anonymous.messages import padding
from raft_dissect.recorder.redaction.parts import MAX_INSPECTED, Part
from raft_dissect.wire import table
from raft_dissect.wire.codec import APPEND_ENTRIES_HEAD, ENTRY_STRUCT, PREAMBLE_STRUCT

_PREAMBLE = table.PREAMBLE_LENGTH
_ENTRIES = _PREAMBLE + APPEND_ENTRIES_HEAD.size
_ENTRY_PADDING = (9, 10, 11)
_CONFIGURATION = _PREAMBLE + 40
"""Offset of the configuration in an InstallSnapshot, after its length."""
_WORD = 8
_ZEROS = bytes(5)
_MARKER = b"\0" + b"\xee" * 255
_WITH_DATA = re.compile(rb"[\x01\x05]\0{7}[^\0].{3}\0{4}|[\x01\x05]\0{8}[^\0]..\0{4}", re.DOTALL)
"""The preamble of an AppendEntries or InstallSnapshot. Other messages are too short to distinguish from page data."""
_CHECKED = 1024
"""Number of header bytes that are checked before a stream is treated as Raft."""


def starts_message(data: bytes, at: int = 0) -> bool:
    """Whether the bytes at an offset start a message that a known release could have sent."""
    preamble = wire.decode_preamble(data, at)
    if preamble is None or not preamble.reserved_zero:
        return False
    start = at + _PREAMBLE
    return wire.is_consistent(preamble, data[start : start + min(preamble.header_length, _CHECKED)])


def find_message(data: bytes, at: int) -> int | None:
    """Return the offset of the next message that can carry data, after framing was lost."""
    while found := _WITH_DATA.search(data, at):
        if starts_message(data, found.start()):
            return found.start()
        at = found.start() + 1
    return None


def message(data: bytes, at: int) -> Part | None:
    """The `Parser` of Raft messages. Unused bytes are masked, because they can hold stale memory."""
    if len(data) - at < _PREAMBLE:
        return Part(data[at:], None) if data[at] in table.MESSAGE_NAMES else None
    type_, reserved, version, zeros, header_length = PREAMBLE_STRUCT.unpack_from(data, at)
    if reserved or zeros != _ZEROS or not wire.is_plausible(type_, version, header_length):
        return None
    size = _PREAMBLE + header_length
    head = data[at : at + size]
    if type_ not in (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT):
        return Part(head, size if len(head) == size else None)
    kept = _append_entries(head) if type_ == table.APPEND_ENTRIES else _install_snapshot(head)
    if len(head) < size:
        return Part(kept, None)
    try:
        payload_length = wire.payload_length(type_, head[_PREAMBLE:])
    except wire.MalformedError:
        return None
    if type_ == table.APPEND_ENTRIES and table.CHANGE in head[_ENTRIES + _WORD :: table.ENTRY_LENGTH]:
        return _with_changes(kept, data[at : at + MAX_INSPECTED], size + payload_length)
    return Part(kept, size + payload_length)


def _number(head: bytes, before: int) -> int:
    return int.from_bytes(head[before - _WORD : before], "little")


def _append_entries(head: bytes) -> bytes:
    end = _ENTRIES + _number(head, _ENTRIES) * table.ENTRY_LENGTH
    kept = bytearray(head[:end])
    for offset in _ENTRY_PADDING if end > _ENTRIES else ():
        column = slice(_ENTRIES + offset, None, table.ENTRY_LENGTH)
        kept[column] = kept[column].translate(_MARKER)
    return bytes(kept) + padding(head[end : end + _WORD])


def _install_snapshot(head: bytes) -> bytes:
    end = _CONFIGURATION + _number(head, _CONFIGURATION)
    kept = head[:_CONFIGURATION] + _configuration(head[_CONFIGURATION:end])
    return kept + head[end : end + _WORD] + padding(head[end + _WORD : end + 2 * _WORD])


def _with_changes(header: bytes, data: bytes, size: int) -> Part:
    """Add the message's configuration entries to the kept bytes. `data` is the start of the message."""
    kept, position = bytearray(header), len(header)
    entries = data[_ENTRIES : _ENTRIES + _number(data, _ENTRIES) * table.ENTRY_LENGTH]
    for _, type_, length in ENTRY_STRUCT.iter_unpack(entries):
        if type_ == table.CHANGE and position + length <= MAX_INSPECTED:
            kept += bytes(position - len(kept)) + _configuration(data[position : position + length])
            if position + length > len(data):
                return Part(bytes(kept), None)
        position += length
    return Part(bytes(kept), size)


def _configuration(data: bytes) -> bytes:
    """Keep the servers of a possibly truncated configuration, and mask the bytes after them."""
    if data[:1] != bytes([table.CONFIGURATION_FORMAT]):
        return bytes(len(data))
    end = 1 + _WORD
    for _ in range(min(_number(data, end), len(data))):
        nul = data.find(0, end + _WORD)
        if nul < 0:
            return data
        end = nul + 2  # the role follows the address
    return data[:end] + padding(data[end:])
