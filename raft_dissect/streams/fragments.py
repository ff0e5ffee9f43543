"""Reassemble fragmented IP packets."""

from __future__ import annotations

from bisect import bisect
from itertools import count
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import Fragment, Segment, decode_segment
from raft_dissect.values import Diagnostic, Packet, Place

if TYPE_CHECKING:
    from collections import Counter

    from raft_dissect.values import Event

TIMEOUT_NS = 30_000_000_000
"""Reassembly timeout in capture time, counted from the first fragment as in Linux."""
MAX_HELD = 16 * 1024 * 1024
"""Maximum bytes of fragments held for reassembly. Linux holds 4 MiB."""
INCOMPLETE = "IP fragment"
"""The skip reason for fragments of an incomplete packet."""
OVERLAPPING = "overlapping IP fragment"
"""The skip reason for fragments that contradict each other."""
BROKEN = "broken IP fragment"
"""The skip reason for an invalid fragment."""
_COST = 400
"""Overhead in bytes charged per fragment, so that the limit also bounds many tiny ones."""
_LINKTYPE_RAW = 101
_MAX_LENGTH = 65535
"""The maximum of the length field in IPv4 and IPv6, in bytes."""


class Datagram:
    """The fragments of one IP packet received so far."""

    __slots__ = ("_covered", "_header", "_pieces", "_total", "begun_ns", "held", "number", "overlapping", "packets")

    def __init__(self, number: int, begun_ns: int) -> None:
        self.number = number
        """Distinguishes packets that reuse the same IP identification."""
        self.begun_ns = begun_ns
        self.held = 0
        self.packets = 0
        """Number of captured packets that contributed fragments."""
        self.overlapping = False
        """Whether its fragments contradict each other, so that the receiver's result is unknown."""
        self._pieces: list[tuple[int, int, bytes]] = []  # start, end and captured bytes of each, sorted
        self._total: int | None = None  # total payload size, known from the last fragment
        self._covered = 0
        self._header = b""

    @property
    def is_complete(self) -> bool:
        """Whether all fragments have been seen."""
        return self._covered == self._total

    def add(self, fragment: Fragment) -> None:
        """Add a fragment. Exact duplicates are ignored."""
        if self.overlapping:
            return
        start, end = fragment.offset, fragment.offset + fragment.length
        place = bisect(self._pieces, (start,))
        touched = [p for p in self._pieces[max(place - 1, 0) : place + 1] if p[0] < end and start < p[1]]
        if not self._end_agrees(end, fragment.more) or not all(_contains(piece, fragment) for piece in touched):
            self._mark_overlapping()
        elif not touched:
            self._pieces.insert(place, (start, end, fragment.data))
            self._covered += fragment.length
            self.held += len(fragment.data) + _COST
            if not fragment.more:
                self._total = end
            if not start:
                self._header = fragment.header

    def packet(self, last: Packet) -> Packet:
        """Return the reassembled raw IP packet, with the frame of `last`. It ends at the first truncated fragment."""
        data = bytearray()
        for start, _, piece in self._pieces:
            if start == len(data):
                data += piece
        total = self._total or 0
        length = len(self._header) + total
        header = self._header[:2] + length.to_bytes(2, "big") + self._header[4:6] + bytes(2) + self._header[8:]
        if header[0] >> 4 == 6:
            header = self._header[:4] + total.to_bytes(2, "big") + self._header[6:]
        return Packet(header + data, last.time_ns, _LINKTYPE_RAW, length, last.frame, last.file)

    def _end_agrees(self, end: int, more: bool) -> bool:
        if more:
            return self._total is None or end <= self._total
        return self._total in (None, end) and (not self._pieces or self._pieces[-1][1] <= end)

    def _mark_overlapping(self) -> None:
        self.overlapping = True
        self._pieces.clear()
        self._covered = 0
        self._total = None
        self.held = _COST


def _contains(piece: tuple[int, int, bytes], fragment: Fragment) -> bool:
    """Whether a fragment is a copy of this piece or of a part of it."""
    start, end, known = piece
    if fragment.offset < start or fragment.offset + fragment.length > end:
        return False
    overlap = known[fragment.offset - start :][: len(fragment.data)]
    return overlap == fragment.data[: len(overlap)]


class Fragments:
    """Reassembles IP fragments in any order (RFC 791, section 3.2; RFC 8200, section 4.5).

    A packet with overlapping fragments is dropped, as RFC 5722 requires for IPv6 and as Linux does for both versions;
    exact duplicates are allowed. Packets that never yield a TCP segment are counted in `skipped`. Reaching the memory
    limit is reported once in `events`.
    """

    def __init__(self, skipped: Counter[str], events: list[Event]) -> None:
        self._skipped = skipped
        self._events = events
        self._datagrams: dict[bytes, Datagram] = {}  # the oldest first
        self._numbers = count()
        self._held = 0
        self._limited = False

    def segment(self, fragment: Fragment, packet: Packet) -> Segment | None:
        """Add a fragment, and return the TCP segment that it completes, if any."""
        found: Segment | Fragment | str = fragment
        packets = 1
        while isinstance(found, Fragment):  # a reassembled packet can itself be a fragment
            datagram = self.add(found, packet, packets)
            if datagram is None or not datagram.is_complete:
                return None
            packets = datagram.packets
            packet = datagram.packet(packet)
            found = decode_segment(packet)
        if isinstance(found, Segment):
            return found
        self._skipped[found] += packets
        return None

    def close(self) -> None:
        """End the capture, and count the incomplete packets as skipped."""
        while self._datagrams:
            self._drop_oldest()

    def add(self, fragment: Fragment, packet: Packet, packets: int = 1) -> Datagram | None:
        """Add a fragment that spans `packets` captured packets. Return its datagram; None for an invalid fragment."""
        self._expire(packet.time_ns)
        if not _is_possible(fragment):
            self._skipped[BROKEN] += packets
            return None
        datagram = Datagram(next(self._numbers), packet.time_ns)
        if fragment.offset or fragment.more:  # atomic fragments are processed in isolation (RFC 6946)
            datagram = self._datagrams.setdefault(fragment.key, datagram)
        held = datagram.held
        datagram.add(fragment)
        datagram.packets += packets
        self._held += datagram.held - held
        if datagram.is_complete:
            if self._datagrams.get(fragment.key) is datagram:
                del self._datagrams[fragment.key]
            self._held -= datagram.held
        elif self._held > MAX_HELD:
            self._limit(packet)
        return datagram

    def _expire(self, now: int) -> None:
        while self._datagrams and next(iter(self._datagrams.values())).begun_ns < now - TIMEOUT_NS:
            self._drop_oldest()

    def _limit(self, packet: Packet) -> None:
        while self._held > MAX_HELD:
            self._drop_oldest()
        if not self._limited:
            self._limited = True
            detail = f"more than {MAX_HELD} bytes of IP fragments await reassembly: the oldest are dropped"
            place = Place(packet.time_ns, packet.frame, packet.file)
            self._events.append(Diagnostic("limit", place, None, None, MAX_HELD, detail))

    def _drop_oldest(self) -> None:
        datagram = self._datagrams.pop(next(iter(self._datagrams)))
        self._held -= datagram.held
        self._skipped[OVERLAPPING if datagram.overlapping else INCOMPLETE] += datagram.packets


def _is_possible(fragment: Fragment) -> bool:
    """Whether a fragment is valid: all but the last are multiples of 8 bytes, and the total fits the length field."""
    header = len(fragment.header) if fragment.header[0] >> 4 == 4 else 0
    if fragment.length <= 0 or header + fragment.offset + fragment.length > _MAX_LENGTH:
        return False
    return not (fragment.more and fragment.length % 8)
