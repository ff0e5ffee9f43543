"""The fast path for client messages: replace parameters and rows without decoding them.

A message is split into its start, which repeats, and its values, which do not. `clients.whole` rebuilds each start
once. The values are written into a zero-filled buffer, which gets only their types and padded sizes.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from raft_dissect.anonymous import clients
from raft_dissect.util import bounded, octets
from raft_dissect.values.clients import ClientExchange, ClientMessage
from raft_dissect.wire import client_table
from raft_dissect.wire.client_codec import HEAD

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from raft_dissect.anonymous.identifiers import Identifiers
    from raft_dissect.anonymous.overlay import Overlay

# Private names are C constants in the compiled build.
_WORD, _HEAD = 8, HEAD.size
_EXEC, _QUERY, _EXEC_SQL, _QUERY_SQL = (
    client_table.REQUEST_NUMBERS[name] for name in ("EXEC", "QUERY", "EXEC_SQL", "QUERY_SQL")
)
_RESULT, _ROWS = client_table.RESPONSE_NUMBERS["RESULT"], client_table.RESPONSE_NUMBERS["ROWS"]
_ROWS_DONE, _ROWS_GO_ON = client_table.ROWS_DONE, client_table.ROWS_GO_ON
_NO_ROWS = _ROWS_DONE.to_bytes(_WORD, "little")
_TEXT, _ISO_8601, _BLOB = 3, 10, 4
_IS_TYPE = bytes(number in client_table.VALUE_TYPES for number in range(256))
_MAX_BODY = 1 << 16
"""Maximum size in bytes, which is too small to reach the codec's limits on values and columns."""
_MAX_CACHED = 2048
"""Maximum size in bytes of a start whose replacement is cached."""
_FILLER = b"x" * _MAX_BODY


class PlainClients:
    """Writes what `clients.whole` would, for complete and valid messages without addresses."""

    __slots__ = ("_identifiers", "_other", "_overlays", "_starts")

    def __init__(
        self, overlays: Mapping[int, Overlay], identifiers: Identifiers, other: Callable[[ClientMessage], None]
    ) -> None:
        """`other` receives all other messages."""
        self._overlays = overlays
        self._identifiers = identifiers
        self._other = other
        self._starts: dict[tuple[bool, int, int, bytes], bytes] = {}

    def take(self, events: Iterable[object]) -> None:
        """Write the requests and responses among the events of clients."""
        for event in events:
            if isinstance(event, ClientExchange):
                if event.is_last:
                    self._put(event.request)
                if event.response is not None:
                    self._put(event.response)

    def _put(self, message: ClientMessage) -> None:
        data = self.rebuilt(message)
        if data is None:
            self._other(message)
        else:
            overlay = self._overlays[message.stream.number]
            overlay.put(message.position, data)

    def rebuilt(self, message: ClientMessage) -> bytes | None:
        """Return the replacement of a message; None if it is left to `clients`."""
        body, type_ = message.body, message.type
        if message.missing or not _WORD <= len(body) <= _MAX_BODY:
            return None
        try:
            if message.is_request and type_ in (_EXEC, _QUERY, _EXEC_SQL, _QUERY_SQL):
                return self._statement(message, _WORD if type_ in (_EXEC, _QUERY) else _after_text(body, _WORD))
            if not message.is_request and type_ == _ROWS:
                return self._rows(message)
        except (ValueError, IndexError, struct.error):
            return None
        if not message.is_request and type_ == _RESULT:
            body = bytes(_WORD) + body[_WORD:]  # the row id is not kept, and would defeat the cache
        return self._whole(message, body)

    def _statement(self, message: ClientMessage, start: int) -> bytes | None:
        """Rebuild a request whose parameters, if it has any, begin at offset `start` of its body."""
        body = message.body
        if start == len(body):
            return self._whole(message, body)
        out = bytearray(_HEAD + len(body))
        count = octets.u32le(body, start) if message.schema else body[start]
        types = start + (4 if message.schema else 1)
        at = (types + count + _WORD - 1) // _WORD * _WORD
        for number in range(count):
            at = _blank(out, body, at, body[types + number])
        if at != len(body):
            return None
        octets.copy(out, _HEAD + start, body, start, types + count - start)
        return _completed(out, message, self._whole(message, octets.part(body, 0, start)), start)

    def _rows(self, message: ClientMessage) -> bytes | None:
        body = message.body
        out = bytearray(_HEAD + len(body))
        if octets.u64le(body, 0) > len(body):
            return None
        n_columns, start = octets.u32le(body, 0), _WORD
        for _ in range(n_columns):
            start = _after_text(body, start)
        at = start
        while n_columns and octets.u64le(body, at) not in (_ROWS_DONE, _ROWS_GO_ON):
            types = at
            at += (n_columns + 2 * _WORD - 1) // (2 * _WORD) * _WORD
            for column in range(n_columns):
                shift = 4 * (column % 2)
                type_ = body[types + column // 2] >> shift & 15
                out[_HEAD + types + column // 2] |= type_ << shift
                at = _blank(out, body, at, type_)
        if at + _WORD != len(body) or octets.u64le(body, at) not in (_ROWS_DONE, _ROWS_GO_ON):
            return None
        octets.copy(out, _HEAD + at, body, at, _WORD)
        return _completed(out, message, self._whole(message, octets.part(body, 0, start) + _NO_ROWS), start)

    def _whole(self, message: ClientMessage, body: bytes) -> bytes | None:
        """Rebuild a message of the same type that has the given body."""
        key = message.is_request, message.type, message.schema, body
        found = self._starts.get(key)
        if found is not None:
            return found
        similar = ClientMessage(message.stream, message.begun, message.first, message.type, message.schema, body)
        similar.is_request = message.is_request
        part = clients.whole(similar, self._identifiers)
        if not isinstance(part, bytes) or len(part) != _HEAD + len(body):
            return None
        if len(body) <= _MAX_CACHED:
            bounded.put(self._starts, key, part)
        return part


def _completed(out: bytearray, message: ClientMessage, rebuilt: bytes | None, start: int) -> bytes | None:
    """Add the header, and the first `start` bytes of the body of `rebuilt`."""
    if rebuilt is None:
        return None
    octets.copy(out, 0, rebuilt, 0, _HEAD + start)
    _put_size(out, 0, len(message.body) // _WORD)
    return bytes(out)


def _after_text(body: bytes, at: int) -> int:
    return (body.index(0, at) | _WORD - 1) + 1


def _blank(out: bytearray, body: bytes, at: int, type_: int) -> int:
    """Write the replacement of the value at offset `at` of the body, and return the offset after it."""
    if not _IS_TYPE[type_]:
        raise ValueError("invalid value type")
    if type_ in (_TEXT, _ISO_8601):
        end = _after_text(body, at)
        octets.copy(out, _HEAD + at, _FILLER, 0, end - at - 1)
        return end
    if type_ != _BLOB:
        return at + _WORD
    if octets.u64le(body, at) > len(body):
        raise ValueError("a blob exceeds its message")
    size = (octets.u32le(body, at) + _WORD - 1) // _WORD * _WORD
    _put_size(out, _HEAD + at, size)
    return at + _WORD + size


def _put_size(out: bytearray, at: int, size: int) -> None:
    """Write a little-endian number of at most 16 bits, which suffice below `_MAX_BODY`."""
    out[at], out[at + 1] = size & 0xFF, size >> 8
