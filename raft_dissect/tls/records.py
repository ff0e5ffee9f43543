"""The TLS record layer: record boundaries, and the plaintext fields at the start of a handshake.

Sources: RFC 8446 (TLS 1.3), sections 4.1.2 and 5.1; RFC 5246 (TLS 1.2), section 6.2.1.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

CHANGE_CIPHER_SPEC, ALERT, HANDSHAKE, APPLICATION_DATA, HEARTBEAT = range(20, 25)
_KINDS = frozenset({CHANGE_CIPHER_SPEC, ALERT, HANDSHAKE, APPLICATION_DATA, HEARTBEAT})
HEADER = 5
"""Size of a record header in bytes."""
_LONGEST = (1 << 14) + 2048
"""Maximum size of a record's content in bytes."""
_CLIENT_HELLO, SERVER_HELLO = 1, 2
_RANDOM_AT = HEADER + 6
_RANDOM = 32


class Record(NamedTuple):
    kind: int
    """The content type. For an encrypted TLS 1.3 record it is always APPLICATION_DATA."""
    data: bytes
    """The record, including its header."""
    end: int
    """Stream position after the record."""


class NotTlsError(Exception):
    """The bytes at a record boundary are not a TLS record."""


def is_begin(data: bytes) -> bool:
    """Whether these bytes can start a TLS stream, which begins with a handshake record."""
    return data[:3] in (b"\x16\x03\x00", b"\x16\x03\x01", b"\x16\x03\x02", b"\x16\x03\x03") or (
        0 < len(data) < 3 and b"\x16\x03".startswith(data)
    )


def is_record(data: bytes | bytearray) -> bool:
    """Whether these bytes can start a record of any type."""
    if len(data) < HEADER:
        return False
    return data[0] in _KINDS and data[1] == 3 and data[2] <= 4 and 0 < (data[3] << 8 | data[4]) <= _LONGEST


def client_random(data: bytes) -> bytes | None:
    """Return the client random of a ClientHello record; None for another record, or if it is truncated."""
    if len(data) < _RANDOM_AT + _RANDOM or data[0] != HANDSHAKE or data[HEADER] != _CLIENT_HELLO:
        return None
    return data[_RANDOM_AT : _RANDOM_AT + _RANDOM]


class RecordStream:
    """Splits the in-order bytes of one direction into records."""

    __slots__ = ("_buffer", "_position")

    def __init__(self, position: int) -> None:
        """`position` is the stream position of the first byte."""
        self._buffer = bytearray()
        self._position = position

    def feed(self, data: bytes) -> Iterator[Record]:
        """Yield the records that `data` completes. Raises NotTlsError on an invalid record header."""
        buffer = self._buffer
        buffer += data
        at = 0
        try:
            while len(buffer) - at >= HEADER:
                if not is_record(buffer[at : at + HEADER]):
                    raise NotTlsError
                stop = at + HEADER + (buffer[at + 3] << 8 | buffer[at + 4])
                if stop > len(buffer):
                    break
                record = Record(buffer[at], bytes(buffer[at:stop]), self._position + stop)
                at = stop
                yield record
        finally:
            del buffer[:at]
            self._position += at
