"""Infers process events from the packets of one process, for files of release c2e02d6, which recorded none."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.capture.process_records import is_loopback
from raft_dissect.streams.segments import ACK, FIN, SYN, Segment, decode_segment, endpoints_of
from raft_dissect.values import Place, ProcessEvent

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Packet
    from raft_dissect.values.batches import PacketBlock

_MAX_PACKETS = 20_000
"""After this many packets only those without payload are examined, to keep large files fast."""
_WITHOUT_DATA = (40, 60)
"""Sizes of a synthesized packet without payload, for IPv4 and IPv6."""


class InferredEvents:
    """Adds an `attached` event once the packets reveal the process's address, and `exited` when they show its exit."""

    def __init__(self) -> None:
        self._is_attached = False
        self._left = _MAX_PACKETS
        self._common: set[str] | None = None
        """The addresses that all connections so far share."""
        self._syn: tuple[str, int] | None = None
        """The source and time of the previous packet, if that was a synthesized SYN."""
        self._fin: tuple[str, int] | None = None
        """The source and time of the last synthesized FIN."""
        self._has_exited = False

    def annotate(self, block: PacketBlock) -> Iterator[PacketBlock | ProcessEvent]:
        """Yield the block, inserting each event before the packet from which it is inferred."""
        begin, lengths = block.begin, block.columns.captured
        for row in range(block.begin, block.end):
            if (self._left or lengths[row] in _WITHOUT_DATA) and (events := self._examine(block.packet(row))):
                if row > begin:
                    yield block.part(begin, row)
                begin = row
                yield from events
        yield block.part(begin, block.end)

    def _examine(self, packet: Packet) -> list[ProcessEvent]:
        self._left = max(self._left - 1, 0)
        segment = decode_segment(packet)
        if not isinstance(segment, Segment):
            return []
        source, destination = (end.host for end in endpoints_of(segment.key))
        place, events = Place(packet.time_ns, packet.frame - 1, packet.file), []
        is_exit = self._is_exit(segment, source, packet.time_ns)
        host = source if is_exit else self._own_host(segment, source, destination, packet.time_ns)
        if host is not None and not self._is_attached:
            self._is_attached, self._left = True, 0
            events.append(ProcessEvent("attached", place, (host,)))
        if is_exit:
            events.append(ProcessEvent("exited", place, (source,)))
        return events

    def _is_exit(self, segment: Segment, source: str, time_ns: int) -> bool:
        """Whether a second connection closes in the same nanosecond, which happens only when the process exits."""
        if self._has_exited or not segment.flags & FIN or not segment.is_synthesized:
            return False
        self._has_exited, self._fin = self._fin == (source, time_ns), (source, time_ns)
        return self._has_exited

    def _own_host(self, segment: Segment, source: str, destination: str, time_ns: int) -> str | None:
        if is_loopback(source):
            return None
        syn, self._syn = self._syn, None
        if segment.flags & SYN and segment.has_synthesized_header:
            if not segment.flags & ACK:
                self._syn = source, time_ns
            elif syn is not None and syn[0] == destination:
                # Both packets of an accepted connection have the time at which accept() returned.
                return source if syn[1] == time_ns else destination
        ends = {source, destination}
        self._common = ends if self._common is None else self._common & ends
        return next(iter(self._common)) if len(self._common) == 1 else None
