"""Plausibility checks on a few bytes: whether they can start a message, are suspicious, or are another protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.wire import Handshake, Preamble

MAX_SOUGHT_HEADER = 4 * 1024 * 1024
"""Maximum header size in bytes accepted during resynchronization. dqlite's main branch rejects longer headers."""
FIRST_CHECK_BYTES = 1024
"""Bytes of a long header that are checked first."""
LARGE_PAYLOAD = 1024 * 1024
"""Payload size in bytes above which a corrupt length would swallow much of the stream."""
_MAX_FIXED_HEADER = 4096
"""Maximum accepted size in bytes of a fixed-size header. The longest real one is 40 bytes."""

_CLIENT_HEAD = sum(field.size for field in table.DQLITE_HANDSHAKE[1:5])


def other_kind(before: bytearray, content: bytes) -> str | None:
    """Identify a stream that began before the capture as TLS or a dqlite client; None if it is neither."""
    if wire.is_sealed(content):
        return "tls"
    head = before[-_CLIENT_HEAD:]
    if wire.may_be_statement(content) or wire.may_be_statement(head):
        from raft_dissect.wire.client_codec import is_statement  # imported lazily: few captures need it

        if is_statement(content) or is_statement(bytes(head) + content):  # Go sends the request header separately
            return "dqlite_client"
    return None


def acceptable(preamble: Preamble) -> bool:
    """Whether a preamble is acceptable at a known message boundary. This is as lenient as real receivers."""
    if preamble.type in (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT):
        return 0 < preamble.header_length <= table.MAX_HEADER_LENGTH
    return preamble.type in table.MESSAGE_NAMES and 0 < preamble.header_length <= _MAX_FIXED_HEADER


def can_begin(prefix: bytes) -> bool:
    """Whether `prefix`, which is shorter than 16 bytes, can start a preamble."""
    allowed = (table.MESSAGE_NAMES, (0,), table.VERSIONS, (0,), (0,), (0,), (0,), (0,))
    return all(byte in values for byte, values in zip(prefix, allowed, strict=False)) and not any(prefix[12:])


def message_starts_at(content: bytearray, start: int) -> bool | None:
    """Whether a consistent message starts at offset `start`; None if more of its header is needed."""
    preamble = wire.decode_preamble(content, start)
    if preamble is None:
        return None if can_begin(bytes(content[start:])) else False
    if not wire.is_plausible(preamble.type, preamble.version, preamble.header_length):
        return False
    start += table.PREAMBLE_LENGTH
    size = min(preamble.header_length, FIRST_CHECK_BYTES)
    header = bytes(content[start : start + size])
    return None if len(header) < size else wire.is_consistent(preamble, header)


def confirms_handshake(handshake: Handshake, content: bytearray) -> bool | None:
    """Whether a handshake without a preceding SYN is genuine; None if more bytes are needed.

    SQL parameters can look like a handshake, and two of their values would then be shown as a server's id and address.
    """
    _, colon, port = handshake.address.rpartition(":")
    return bool(colon and port.isdecimal()) or message_starts_at(content, handshake.length)


def is_suspicious(preamble: Preamble, buffer: bytearray) -> bool:
    """Whether the message at the start of `buffer` is suspicious: invalid, or with a very large length."""
    size = preamble.header_length
    if not acceptable(preamble) or size > MAX_SOUGHT_HEADER:
        return True
    begin = table.PREAMBLE_LENGTH
    if not wire.is_consistent(preamble, bytes(buffer[begin : begin + min(size, FIRST_CHECK_BYTES)])):
        return True
    if len(buffer) < begin + size:
        return False
    try:
        return wire.payload_length(preamble.type, bytes(buffer[begin : begin + size])) > LARGE_PAYLOAD
    except wire.MalformedError:
        return True
