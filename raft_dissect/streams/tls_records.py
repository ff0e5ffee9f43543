"""Follows the record headers of one direction of a TLS connection, without reassembling or keeping its content."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from raft_dissect.observed.activity import Activity
from raft_dissect.observed.observations import End, TlsRecord
from raft_dissect.observed.saturation import Saturation
from raft_dissect.streams import tls_handshakes
from raft_dissect.util import octets
from raft_dissect.values.messages import Place

if TYPE_CHECKING:
    from raft_dissect.observed.observations import ObservedConnection

# Private names are C constants in the compiled build.
_APPLICATION_DATA, _ENCRYPTED_ALERT = tls_handshakes.APPLICATION_DATA, tls_handshakes.ENCRYPTED_ALERT
_HEARTBEAT_RECORD = 88
"""Bytes of the largest record that holds a heartbeat or its response."""
_HEADER = 5
_NO_RECORD = 0
_UNKNOWN = -1
_MAX_LENGTH = (1 << 14) + 2048
"""Maximum record length in bytes (RFC 5246, section 6.2.3)."""
_DATA_HEADER = re.compile(rb"\x17\x03\x03[\x00-\x40].", re.DOTALL)
_LARGE = 1000
"""A segment with fewer bytes than this is assumed to end at a record boundary."""
_MIN_UNFRAMED = 512
"""The size of a shorter piece of a record could be mistaken for that of a response, a vote or an alert."""
_TURN_NS = 20_000_000
"""A record that starts a segment after this pause is a new message, not part of a bulk transfer."""
_new_tuple = tuple.__new__
"""Creates a named tuple without the Python call of its constructor."""


def starts_record(data: bytes) -> bool:
    """Whether the bytes start with a plausible TLS record header."""
    if len(data) < _HEADER:
        return False
    return 20 <= data[0] <= 24 and data[1] == 3 and data[2] <= 4 and 0 < (data[3] << 8 | data[4]) <= _MAX_LENGTH


def next_record(data: bytes, at: int = 0, stop: int | None = None) -> int | None:
    """Return the offset of the next plausible application data record in `data[at:stop]`; None if there is none.

    On a saturated connection, TCP ignores record boundaries, so it is possible that no segment starts with a header.
    """
    found = _DATA_HEADER.search(data, at, len(data) if stop is None else stop)
    return None if found is None else found.start()


class RecordFollower:
    """Appends a `TlsRecord` to `records` for each complete record of application data."""

    __slots__ = (
        "_activity",
        "_answered",
        "_body",
        "_by_client",
        "_connection",
        "_header",
        "_hidden",
        "_hole_end",
        "_is_turn",
        "_is_unframed",
        "_kind",
        "_last_ns",
        "_next",
        "_records",
        "_remaining",
        "_senders",
        "_size",
        "chained",
    )

    def __init__(self, connection: ObservedConnection, activity: Activity, records: list[TlsRecord]) -> None:
        """`activity` is the connection's `sent` or `served`, and identifies the direction."""
        self._connection, self._activity, self._records = connection, activity, records
        self._by_client = activity is connection.sent
        self._answered = None if self._by_client else Activity()
        connection.answered = self._answered or connection.answered
        self._senders = connection.observations.heartbeats.senders
        self._next = _UNKNOWN
        self._header = b""
        """The start of a header that continues in the next segment."""
        self._hidden = self._hole_end = _UNKNOWN
        """The position of the next header in the latest holes, and their end. Late segments may still show it."""
        self._kind, self._size, self._is_turn = _NO_RECORD, 0, False
        """The current record's content type and size, and whether it followed a pause."""
        self._is_unframed = False
        """Whether the snaplen hid a header in the last segment, so that its end may or may not be that of a record."""
        self._remaining = 0
        self._body = b""
        """The captured part of the current record, if it is an unencrypted handshake record."""
        self._last_ns = 0
        self.chained = 0
        """Consecutive headers that began exactly where the previous record ended."""

    def segment(
        self, position: int, length: int, data: bytes, start: int, stop: int, time_ns: int, frame: int, file: int
    ) -> bool:
        """Take a segment of `length` bytes, of which `data[start:stop]` was captured. Repeated bytes are ignored.

        Return whether it is one of the `ExpectedHeartbeats`.
        """
        at, end, is_turn = start, start + length, time_ns - self._last_ns >= _TURN_NS
        if self._next != _UNKNOWN:
            if position + length <= self._next:
                self._take_late(position, length, data, start, stop, _new_tuple(Place, (time_ns, frame, file)))
                return False
            if position > self._next:
                self._skip(position - self._next, is_turn, _new_tuple(Place, (time_ns, frame, file)))
            else:
                at += self._next - position
        is_heartbeat = length == _HEADER + self._size and self._size <= _HEARTBEAT_RECORD and not self._remaining
        is_expected = is_heartbeat and self._activity.is_expected
        if self._senders and not is_expected:
            self._connection.observations.heartbeats.only_heartbeats = False
        self._next, self._last_ns = position + length, time_ns
        completed, was_unframed, self._is_unframed = start, self._is_unframed, False
        was_lost = not self.chained
        while at < end:
            if not self._remaining:
                at = self._begin(data, at, stop, end, is_turn and at == start)
            taken = min(self._remaining, end - at)
            if self._kind != _APPLICATION_DATA and self._kind != _NO_RECORD and self._connection.handshake:
                self._body += data[at : min(at + taken, stop)]
            self._remaining -= taken
            at += taken
            if not self._remaining and self._kind != _NO_RECORD:
                self._complete(_new_tuple(Place, (time_ns, frame, file)))
                completed = at
        if self._by_client and (length >= _LARGE or self._connection.saturation is not None):
            is_unsure = was_lost or was_unframed or self._is_unframed
            has_header = is_unsure and starts_record(data[start : min(start + _HEADER, stop)])
            ends_record = length < _LARGE or (has_header if self._is_unframed else completed == end)
            place = _new_tuple(Place, (time_ns, frame, file))
            self._note_usage(
                length, place, ends_record, has_header if was_unframed or (was_lost and has_header) else None
            )
        return is_expected

    def _note_usage(self, length: int, place: Place, ends_record: bool, begins_record: bool | None) -> None:
        connection = self._connection
        if connection.saturation is None:
            connection.saturation = Saturation(place)
        connection.saturation.segment(length, place, ends_record, begins_record)

    def _complete(self, place: Place) -> None:
        connection, kind, body = self._connection, self._kind, self._body
        self._kind, self._body = _NO_RECORD, b""
        handshake = connection.handshake
        if handshake is not None:
            handshake.record(self._by_client, kind, self._size, body, place)
            if not handshake.is_open:
                connection.handshake = None
        if kind == _APPLICATION_DATA:
            self._add(self._size, place, self._is_turn, handshake is not None)

    def _add(self, size: int, place: Place, is_turn: bool, is_of_handshake: bool) -> None:
        self._records.append(_new_tuple(TlsRecord, (self._connection, self._by_client, size, place, is_turn)))
        if size == _ENCRYPTED_ALERT:
            self._connection.note_alert(End(place, self._by_client))
        elif self._answered is not None and not is_of_handshake:
            self._answered.note(place.time_ns, place.frame, place.file)

    def _skip(self, missing: int, is_turn: bool, place: Place) -> None:
        """Skip a hole. If the hole hides a header, resynchronize at the next header found."""
        self._header = self._body = b""
        if missing < self._remaining:
            self._remaining -= missing
            return
        if self._kind == _APPLICATION_DATA and not is_turn and self._connection.handshake is None:
            self._complete(place)  # its last segment has only been overtaken
        if is_turn or self._hidden >= self._hole_end:  # the holes of one burst may hide a single header
            self._hidden = self._next + self._remaining
        self._hole_end = self._next + missing
        self._remaining, self._kind, self.chained = 0, _NO_RECORD, 0
        if self._connection.handshake is not None:
            self._connection.handshake.note_hole(self._by_client)

    def _take_late(self, position: int, length: int, data: bytes, start: int, stop: int, place: Place) -> None:
        """Recover the records whose headers were in a hole, from a reordered or retransmitted segment."""
        if stop - start < length:
            return  # the bytes of truncated segments have been counted without their headers
        while position <= self._hidden < self._hole_end and self._hidden - position + _HEADER <= length:
            header = octets.part(data, start + self._hidden - position, _HEADER)
            if not starts_record(header) or header[0] != _APPLICATION_DATA or self._connection.handshake is not None:
                self._hole_end = _UNKNOWN
                return
            size = header[3] << 8 | header[4]
            self._hidden += _HEADER + size
            if self._hidden <= self._next:
                self._add(size, place, False, False)
            elif not self._remaining:
                self._kind, self._size, self._is_turn = _APPLICATION_DATA, size, False
                self._remaining = self._hidden - self._next
            if self._hidden == self._next and self._by_client and self._connection.saturation is not None:
                self._note_usage(length, place, True, None)

    def _unframed(self, at: int, stop: int, end: int) -> int:
        """Take the rest of a truncated segment for one record, so that its bytes count. Return where it begins."""
        self._is_unframed = stop < end
        if stop == end or end - at < _MIN_UNFRAMED or self._connection.handshake is not None:
            return end
        self._kind, self._is_turn = _APPLICATION_DATA, False
        self._remaining = self._size = end - at - _HEADER
        return at + _HEADER

    def _begin(self, data: bytes, at: int, stop: int, end: int, is_turn: bool) -> int:
        """Read a header, which may span segments. Return the offset after it, or the next offset to try if invalid."""
        needed = _HEADER - len(self._header)
        is_whole = needed == _HEADER and at + _HEADER <= stop
        header = octets.part(data, at, _HEADER) if is_whole else self._header + data[at : min(at + needed, stop)]
        self._header = header if len(header) < _HEADER and stop == end else b""
        if not starts_record(header):
            self.chained = 0
            return next_record(data, at + 1, stop) or self._unframed(at, stop, end)
        self.chained += 1
        self._kind, self._is_turn = header[0], is_turn
        self._remaining = self._size = header[3] << 8 | header[4]
        return at + needed
