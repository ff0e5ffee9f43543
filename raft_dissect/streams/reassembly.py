"""Puts the TCP segments of one direction in order, and reports the holes between them."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from raft_dissect.streams.checksum import TcpHeader, differ, is_damaged, tcp_header, with_bytes_of
from raft_dissect.streams.directions import UNKNOWN, ReassemblyState

if TYPE_CHECKING:
    from raft_dissect.streams.directions import FramerState
    from raft_dissect.streams.segments import Segment
    from raft_dissect.streams.sinks import RetractableSink, Sink
    from raft_dissect.values import Place

_UNKNOWN = UNKNOWN  # a C constant in the compiled build
_SEQUENCES = 1 << 32
_HALF = 1 << 31
MAX_PENDING = 16 * 1024 * 1024
"""Maximum bytes queued behind a hole in one direction; a TCP window is rarely larger."""
FAR = 64 * 1024 * 1024
"""Maximum distance in bytes from the expected position. Data further away belongs to another connection."""
_LONGEST_ON_THE_WIRE = 9000
"""Maximum size in bytes of a segment on the wire; longer ones were coalesced by the network card or the kernel."""
_CHUNK_COST = 512
"""Overhead in bytes charged per queued segment, so that the limit also bounds many tiny segments."""


class Chunk:
    """The bytes of a stream that one packet carried."""

    __slots__ = ("data", "end", "header", "order", "place", "position")

    def __init__(self, position: int, data: bytes, end: int, order: int, place: Place) -> None:
        self.position = position
        """Sequence number of the first byte, unwrapped to more than 32 bits."""
        self.data = data
        self.end = end
        """Position after the last byte on the wire; beyond the data if the snaplen truncated the packet."""
        self.order = order
        """Increases with each packet of the capture, to determine which of several packets came last."""
        self.place = place
        self.header: TcpHeader | None = None
        """The packet's TCP header, to verify its checksum; None once the data have been changed."""

    def with_data(self, data: bytes) -> Chunk:
        """Return a copy with other bytes at the same position."""
        return Chunk(self.position, data, self.end, self.order, self.place)


_NO_CHUNKS: list[Chunk] = []
"""The shared queue of all streams that never had a hole, which are nearly all."""


def follows(first: int, second: int, least: int) -> bool:
    """Whether one sequence number is between `least` and FAR bytes ahead of another."""
    return (second - first - least) % _SEQUENCES <= FAR - least


class Reassembly(ReassemblyState):
    """One direction of a TCP connection (RFC 9293).

    Positions are sequence numbers that do not wrap. Bytes behind a hole are queued until the hole is filled, or until
    the owner is certain that the missing bytes will not arrive and calls `skip_hole`, `give_up` or `flush`.
    """

    __slots__ = (
        "_before",
        "_damaged",
        "_has_delivered",
        "_has_reliable_checksums",
        "_longest",
        "_pending",
        "_reference",
        "_sink",
        "framer",
        "limit_reached",
        "origin",
    )

    def __init__(self, sink: Sink) -> None:
        super().__init__()
        self._sink = sink
        self._has_delivered = False  # whether the sink got anything during the current `take`
        self._reference = _UNKNOWN  # the highest position received, for unwrapping
        self._pending = _NO_CHUNKS  # ordered by position
        self._damaged: Chunk | None = None  # has a wrong checksum; used only if no good copy arrives
        self._has_reliable_checksums = True  # some NICs coalesce segments without fixing the checksum
        self._before: Place | None = None  # the last packet before the first hole
        self._longest = 0  # bytes of the longest chunk that was ever queued
        self.framer: FramerState | None = None
        """The sink, once it is a framer with a known protocol. Bytes that only need counting then bypass the sink."""
        self.origin = _UNKNOWN
        """Position of the stream's first byte, known from its SYN."""
        self.limit_reached = False
        """Whether a hole was ever skipped because the queue reached MAX_PENDING."""

    def position(self, sequence: int) -> int:
        """Unwrap a sequence number to the position nearest to the last one seen."""
        if self._reference == _UNKNOWN:
            self._reference = sequence + _SEQUENCES
        # The fast path advances only `next`.
        reference = max(self._reference, self.next)
        return reference + ((sequence - reference + _HALF) & (_SEQUENCES - 1)) - _HALF

    @property
    def is_waiting(self) -> bool:
        """Whether bytes are queued behind a hole, or are held until an undamaged copy arrives."""
        return bool(self._pending) or self._damaged is not None

    @property
    def holds_damaged(self) -> bool:
        """Whether a chunk with a wrong checksum is held until an undamaged copy arrives."""
        return self._damaged is not None

    @property
    def has_data(self) -> bool:
        return self.next != self.origin or bool(self._pending)

    @property
    def is_overdue(self) -> bool:
        """Whether queued bytes are blocked by an acknowledged hole, or by a stream start that was not captured."""
        return self.is_waiting and (self.next == _UNKNOWN or self.acknowledged > self.next)

    @property
    def is_midway(self) -> bool:
        """Whether data was delivered although the stream's start was not captured."""
        return self.next != _UNKNOWN and self.origin == _UNKNOWN

    def contradicts_start(self, sequence: int) -> bool:
        """Whether a SYN with this sequence number cannot belong to this stream."""
        start = self.position(sequence) + 1
        if self.origin != _UNKNOWN:
            return start != self.origin
        if self.next == _UNKNOWN and self._pending:
            return not 0 <= self._pending[0].position - start < FAR
        return self.is_midway

    def is_far(self, sequence: int) -> bool:
        """Whether data with this sequence number cannot belong to this stream."""
        expected = self._pending[0].position if self.next == _UNKNOWN and self._pending else self.next
        return expected != _UNKNOWN and not -FAR <= self.position(sequence) - expected <= FAR

    def has(self, position: int, end: int) -> bool:
        """Whether all of these bytes were delivered or are queued."""
        position = max(position, self.next)
        for number in range(self._first_from(position - self._longest), len(self._pending)):
            chunk = self._pending[number]
            if position >= end or chunk.position > position:
                break
            position = max(position, chunk.end)
        return position >= end

    def _first_from(self, position: int) -> int:
        """The index of the first queued chunk at or after a position."""
        low, high = 0, len(self._pending)
        middle = high - 2 if high > 2 else 0  # after a loss, new chunks usually belong at the end
        while low < high:
            chunk = self._pending[middle]
            if chunk.position < position:
                low = middle + 1
            else:
                high = middle
            middle = (low + high) >> 1
        return low

    def start(self, sequence: int) -> None:
        """Process a SYN. A later SYN may replace it until the first data arrives."""
        is_new = not self.has_data
        if is_new and self.origin == _UNKNOWN:
            self.acknowledged = _UNKNOWN  # it may be from an earlier connection with the same ports
        self.origin = self.position(sequence) + 1
        self._sink.start(self.origin)
        if is_new or self.next == _UNKNOWN:
            self.next = self.origin
            self._drain()

    def acknowledge(self, sequence: int) -> None:
        """Process the receiver's acknowledgement number."""
        self.acknowledged = max(self.acknowledged, self.position(sequence))

    def receive(self, received: Chunk, segment: Segment, before: Place) -> None:
        """Process a segment's bytes, and deliver all contiguous data. `before` is the previous packet with data."""
        received.header = tcp_header(segment)
        self.take(received, before)

    def take(self, received: Chunk, before: Place | None) -> bool:
        """Like `receive`, for a chunk that has its header. Return whether the sink was called.

        `before` may be None while other chunks are queued.
        """
        self._has_delivered = False
        self._reference = max(self._reference, received.position)
        chunk = self._agreed(received) if self._pending else received
        if chunk is None:
            return False
        if self.next == _UNKNOWN or chunk.position > self.next:
            if not self._pending:
                self._before = before
                self._pending = []
            self._queue(chunk)
        elif chunk.end > self.next:
            self._deliver(chunk, received.header)
            self._before = chunk.place
            self._drain()
        return self._has_delivered

    def _queue(self, chunk: Chunk) -> None:
        """Insert a chunk. Chunks at the same position are ordered by length, and then by arrival."""
        number = self._first_from(chunk.position + 1)
        while number:
            other = self._pending[number - 1]
            if other.position < chunk.position or (len(other.data), other.end) <= (len(chunk.data), chunk.end):
                break
            number -= 1
        self._pending.insert(number, chunk)
        self._longest = max(self._longest, len(chunk.data))
        self.pending_bytes += len(chunk.data) + _CHUNK_COST
        while self.pending_bytes > MAX_PENDING:
            self.limit_reached = True
            self.skip_hole()

    def verify(self, chunk: Chunk, header: TcpHeader | None) -> None:
        """Verify a delivered chunk whose content is implausible. If it is damaged, wait for a good copy."""
        sink = cast("RetractableSink", self._sink)
        size = chunk.end - chunk.position
        if not self._has_reliable_checksums or size > _LONGEST_ON_THE_WIRE or not is_damaged(header, chunk.data, size):
            sink.accept()
            return
        self.next = sink.retract(chunk.position)
        self._before = chunk.place
        self._forget_damaged()
        self._damaged = chunk
        self.pending_bytes += len(chunk.data)

    def _take_damaged(self) -> bool:
        """Deliver the damaged chunk, because no good copy has arrived. Return whether a damaged chunk was held."""
        chunk = self._forget_damaged()
        if chunk is None:
            return False
        if self.acknowledged >= chunk.end:
            self._has_reliable_checksums = False  # the receiver accepted the chunk despite its checksum
        self._deliver(chunk, None)
        self._drain()
        return True

    def _forget_damaged(self) -> Chunk | None:
        chunk, self._damaged = self._damaged, None
        if chunk is not None:
            self.pending_bytes -= len(chunk.data)
        return chunk

    def _agreed(self, received: Chunk) -> Chunk | None:
        """Resolve conflicts with queued chunks. The earlier copy wins, unless it alone has a wrong checksum.

        Return None if the received chunk is dropped.
        """
        others = []
        for number in range(
            self._first_from(received.position - self._longest + 1),
            self._first_from(received.position + len(received.data)),
        ):
            other = self._pending[number]
            if other.end > received.position and differ(other, received):
                others.append(other)
        if not others:
            return received
        chunk, damaged = received, _is_damaged(received)
        for other in others:
            other_damaged = _is_damaged(other)
            if damaged and not other_damaged:
                return None
            if damaged or not other_damaged:
                chunk = with_bytes_of(chunk, other)
            else:
                self._pending.remove(other)
                self.pending_bytes -= len(other.data) + _CHUNK_COST
        return chunk

    def skip_hole(self) -> None:
        """Skip the first hole, and deliver the bytes behind it."""
        if not self._take_damaged() and self._pending:
            self._skip_to(self._pending[0].position, self._pending[0].place)

    def uncaptured(self, acknowledged: int) -> tuple[Place, Place] | None:
        """Return the packets around the first hole if the receiver got its bytes, and only the capture lacks them."""
        if not self._pending or self._before is None or self.next == _UNKNOWN or self.next >= acknowledged:
            return None
        return self._before, self._pending[0].place

    def give_up(self, acknowledged: int) -> None:
        """Stop waiting for a start that was not captured, and skip all holes up to an acknowledged position."""
        if self.next == _UNKNOWN:
            self.skip_hole()
        while self.is_waiting and self.next < acknowledged:
            if not self._take_damaged():
                self._skip_to(min(acknowledged, self._pending[0].position), self._pending[0].place)

    def flush(self, fin: int, place: Place, before: Place) -> None:
        """Skip all holes, up to the FIN at position `fin` in the packet `place`. `before` carried the last bytes."""
        if not self._pending:
            self._before = before
        while self.is_waiting:
            self.skip_hole()
        if self.next != _UNKNOWN and 0 < fin - self.next <= FAR:
            self._skip_to(fin, place)

    def _skip_to(self, position: int, place: Place) -> None:
        self._has_delivered = True
        if self.next == _UNKNOWN:
            self._sink.midway()
        else:
            self._sink.hole(self.next, position - self.next, self._before or place, place, cut=False)
        self.next = position
        self._drain()

    def _drain(self) -> None:
        """Deliver the queued chunks that have become contiguous."""
        pending = self._pending
        count = 0
        while count < len(pending):
            chunk = pending[count]
            if chunk.position > self.next:
                break
            count += 1
            self.pending_bytes -= len(chunk.data) + _CHUNK_COST
            if chunk.end > self.next:
                self._deliver(chunk, chunk.header)
                self._before = chunk.place
        if count:
            del pending[:count]

    def _deliver(self, chunk: Chunk, header: TcpHeader | None) -> None:
        """Pass the new bytes of a chunk to the sink, followed by a hole if the snaplen truncated the packet."""
        known = chunk.position + len(chunk.data)
        part, skipped = chunk, self.next - chunk.position
        if skipped > 0:
            part = Chunk(min(self.next, known), chunk.data[skipped:], chunk.end, chunk.order, chunk.place)
        hole, self.next = max(self.next, known), chunk.end
        if part.data and (self.framer is None or not self.framer.passes(part.data, part.order, part.place)):
            self._has_delivered = True
            if self._sink.data(part):
                self.verify(chunk, header)
        if chunk.end > known:
            self._has_delivered = True
            self._sink.hole(hole, chunk.end - hole, chunk.place, chunk.place, cut=True)
        if self._damaged is not None and self.next >= self._damaged.end:
            self._forget_damaged()


def _is_damaged(chunk: Chunk) -> bool:
    return is_damaged(chunk.header, chunk.data, chunk.end - chunk.position)
