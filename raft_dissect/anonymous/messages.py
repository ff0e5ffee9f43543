"""Raft handshakes, headers and configurations, rebuilt field by field from the wire table."""

from __future__ import annotations

import struct
from functools import partial
from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table
from raft_dissect.wire.codec import ENTRY_STRUCT, encode_preamble, form_of
from raft_dissect.wire.unused import looks_like_pointer, looks_like_text

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.values import Message

    Part = bytes | Callable[[Names], bytes]
    """Bytes, or a function that builds them once the pseudonyms are known."""

_NUMBERS = frozenset(
    (
        *("term", "prev_log_index", "prev_log_term", "leader_commit", "n_entries"),
        *("rejected", "last_log_index", "last_log_term", "candidate_id", "capacity"),
        *("last_index", "last_term", "conf_index", "conf_length"),
    )
)
"""The integer fields of headers that are kept."""
_FEATURES = 0xFF
"""The feature field has up to 8 bytes, but current releases define only one feature bit."""
_ENTRY_PADDING = slice(9, 12)
_CONFIGURATION_HEAD = struct.Struct("<BQ")
_SERVER_ID = 8
_TEXT, _BINARY = b"x", b"\xee"
_POINTER_BYTES = 6


def handshake(original: wire.Handshake, names: Names) -> bytes:
    """Rebuild a handshake with a pseudonymous address, or with filler if the snaplen truncated the address."""
    address = names.advertised(original.address.encode()) or _TEXT * (original.length - table.HANDSHAKE_ADDRESS_AT - 1)
    encoded = wire.encode_handshake(original.kind, original.id, address.decode(), original.protocol)
    return encoded[: len(encoded) - len(original.stale)] + padding(original.stale)


def broken_handshake(part: str, length: int) -> bytes:
    """Build a handshake with an invalid `protocol` or `address`, using no original bytes. Messages can follow it."""
    size = length - table.HANDSHAKE_ADDRESS_AT
    return struct.pack("<3Q", table.RAFT_PROTOCOL if part == "address" else 0, 0, size) + _TEXT * size


def header(message: Message) -> Iterator[tuple[int, Part]]:
    """Yield the preamble and the known fields of the header, with their offsets in the message."""
    preamble, data = message.preamble, message.header
    if not preamble.reserved_zero:  # the framer is as lenient as real receivers, so this may be any data
        return
    out = bytearray(encode_preamble(preamble.type, preamble.version, preamble.header_length))
    form = form_of(preamble.type, preamble.version, data, preamble.header_length)
    for field in form.fields if form is not None else ():
        at = len(out) - table.PREAMBLE_LENGTH
        if field.kind == "entries":
            out += entry_headers(data[at : at + len(message.entries) * table.ENTRY_LENGTH])
            if len(message.entries) != message.fields.get("n_entries"):
                break
        elif field.kind == "configuration":
            content = data[at : at + int.from_bytes(data[at - 8 : at], "little")]
            yield 0, bytes(out)
            yield len(out), partial(configuration, content)
            yield len(out) + len(content), _snapshot_tail(data[at + len(content) :])
            return
        else:
            out += rebuilt_field(field, data[at : at + field.size])
    yield 0, bytes(out)


def _snapshot_tail(data: bytes) -> bytes:
    """The length of the snapshot, and the unused trailer that most releases send after it."""
    return data[:8] + padding(data[8:16])


def is_kept(field: table.Field) -> bool:
    """Whether a field is an integer that is copied unchanged."""
    return field.name in _NUMBERS


def rebuilt_field(field: table.Field, data: bytes) -> bytes:
    """Rebuild the captured part of a fixed-size field."""
    if field.kind == "unused":
        return padding(data)
    value = int.from_bytes(data, "little")
    if field.kind == "boolean":
        value = bool(value)
    elif field.kind == "bits":
        value %= 1 << len(field.bits)
    elif field.name == "features":
        value &= _FEATURES
    elif not is_kept(field):
        value = 0
    return value.to_bytes(len(data), "little")


def entry_headers(data: bytes) -> bytes:
    """Rebuild the headers of the entries in AppendEntries."""
    out = bytearray()
    for at in range(0, len(data), table.ENTRY_LENGTH):
        original = data[at : at + table.ENTRY_LENGTH]
        entry = bytearray(ENTRY_STRUCT.pack(*ENTRY_STRUCT.unpack(original)))
        entry[_ENTRY_PADDING] = padding(original[_ENTRY_PADDING])
        out += entry
    return bytes(out)


def configuration(data: bytes, names: Names) -> bytes:
    """Rebuild a configuration with its ids, its roles and pseudonymous addresses; empty if it cannot be decoded."""
    try:
        servers = wire.decode_configuration(data)
    except wire.MalformedError:
        return b""
    out = bytearray(_CONFIGURATION_HEAD.pack(table.CONFIGURATION_FORMAT, len(servers)))
    for server in servers:
        at = len(out) + _SERVER_ID
        address = data[at : data.index(0, at)]  # the decoded text is longer where the bytes are not UTF-8
        out += server.id.to_bytes(_SERVER_ID, "little") + names.advertised(address) + bytes([0, server.role])
    return bytes(out) + padding(data[len(out) :])


def padding(memory: bytes) -> bytes:
    """Replace uninitialized memory with a constant marker.

    The marker has the same number of non-zero bytes, and looks like text or a pointer if the original did. The audit
    reports only these properties, and uses them to identify releases. Neither the values nor the positions of the
    original bytes are preserved.
    """
    used = len(memory) - memory.count(0)
    if not used:
        return bytes(len(memory))
    filler = _TEXT if looks_like_text(memory) else _BINARY
    if looks_like_pointer(memory):
        return (filler * (used - 1) + _TEXT).rjust(_POINTER_BYTES, b"\0").ljust(len(memory), b"\0")
    return (filler * used).rjust(len(memory), b"\0")
