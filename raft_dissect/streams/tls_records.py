"""Follows the record headers of one direction of a TLS connection, without reassembling or keeping its content."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values.observations import End, TlsRecord

if TYPE_CHECKING:
    from raft_dissect.values import Place
    from raft_dissect.values.observations import ObservedConnection

_HEADER = 5
_APPLICATION_DATA = 23
_ALERT_LENGTH = 19
"""An encrypted alert in TLS 1.3: two bytes, the content type and a tag."""
_CONTENT_TYPES = range(20, 25)
_MAX_LENGTH = (1 << 14) + 2048
"""RFC 5246, section 6.2.3."""
_TURN_NS = 20_000_000
"""A record that starts a segment after this pause is a new message, not part of a bulk transfer."""


def starts_record(data: bytes) -> bool:
    """Whether the bytes start with a plausible TLS record header."""
    if len(data) < _HEADER:
        return False
    return data[0] in _CONTENT_TYPES and data[1] == 3 and data[2] <= 4 and 0 < (data[3] << 8 | data[4]) <= _MAX_LENGTH


class RecordFollower:
    """Appends a `TlsRecord` to `records` for each complete record of application data."""

    __slots__ = ("_by_client", "_connection", "_header", "_last_ns", "_next", "_open", "_records", "_remaining")

    def __init__(self, connection: ObservedConnection, by_client: bool, records: list[TlsRecord]) -> None:
        self._connection, self._by_client, self._records = connection, by_client, records
        self._next: int | None = None
        self._header = b""
        self._remaining = 0
        self._open: tuple[int, bool] | None = None
        """Size and `is_turn` of the record of application data that is passing."""
        self._last_ns = 0

    def segment(self, position: int, data: bytes, length: int, place: Place) -> None:
        """Take a segment of `length` bytes, of which `data` was captured. Retransmitted bytes are ignored."""
        if self._next is not None and position + length <= self._next:
            return
        at = 0 if self._next is None else self._next - position
        if at < 0:
            at = self._skip(-at)
        is_turn = place.time_ns - self._last_ns >= _TURN_NS
        self._next, self._last_ns = position + length, place.time_ns
        while at < length:
            if not self._remaining:
                at = self._begin(data, at, length, is_turn and not at)
            taken = min(self._remaining, length - at)
            self._remaining -= taken
            at += taken
            if not self._remaining and self._open is not None:
                self._records.append(TlsRecord(self._connection, self._by_client, self._open[0], place, self._open[1]))
                if self._open[0] == _ALERT_LENGTH:
                    self._connection.note_alert(End(place, self._by_client))
                self._open = None

    def _skip(self, missing: int) -> int:
        """Pass over a hole. If it hides a header, the next segment that starts with one resynchronizes."""
        self._header = b""
        if missing < self._remaining:
            self._remaining -= missing
        else:
            self._remaining, self._open = 0, None
        return 0

    def _begin(self, data: bytes, at: int, length: int, is_turn: bool) -> int:
        """Read a header, which may span segments; return the position after it, or `length` if there is none."""
        needed = _HEADER - len(self._header)
        header, self._header = self._header + data[at : at + needed], b""
        if len(header) < _HEADER and len(data) == length:
            self._header = header
        if not starts_record(header):
            return length
        self._remaining = header[3] << 8 | header[4]
        self._open = (self._remaining, is_turn) if header[0] == _APPLICATION_DATA else None
        return at + needed
