"""Connections that the processes at both ends have told, each into a file of its own: one of them tells, to the end.

Each process counts a connection's bytes from when it was followed, so the two number them differently.
"""

from __future__ import annotations

import struct
from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import ACK, RST, SYN, Segment, decode_segment, reverse_key

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Packet
    from raft_dissect.values.batches import PacketBlock

_NUMBERS = struct.Struct(">II")
_MASK = 0xFFFFFFFF
_PAUSE_NS = 20_000_000
"""What one side writes the other has nearly always read after this time."""
_MOST_CONNECTIONS = 50_000


class _Connection:
    def __init__(self, file: int) -> None:
        self.file = file
        """The one that tells it."""
        self.is_over = False
        self.next: dict[tuple[int, bytes], int] = {}
        """By file and direction: the number of the next byte there."""
        self.shifts: dict[bytes, int] = {}
        """By direction: what makes numbers go on from those of the file that has told before."""
        self._last_ns = 0
        self._differences: Counter[tuple[int, bytes, int]] = Counter()
        """By how much the numbers of other files were lower when nothing was on its way, and how often."""

    def look(self, time_ns: int) -> None:
        """Compare the numbers of the files, if the next packet comes after a pause."""
        if time_ns - self._last_ns > _PAUSE_NS:
            for (file, way), number in self.next.items():
                if file != self.file and (self.file, way) in self.next:
                    self._differences[file, way, self.next[self.file, way] - number] += 1
        self._last_ns = max(self._last_ns, time_ns)

    def go_on(self, file: int, ways: tuple[bytes, bytes]) -> None:
        """Let another file tell, once it is known how its numbers differ."""
        shifts = {
            way: shift
            for (other, way, shift), _ in reversed(
                self._differences.most_common()
            )  # the last one of a direction counts
            if other == file
        }
        if shifts:
            self.shifts = {way: shifts.get(way, 0) for way in ways}
            self.file = file
            self._differences.clear()


class Tellers:
    def __init__(self) -> None:
        self._connections: dict[frozenset[bytes], _Connection] = {}
        self._ended: set[int] = set()

    def end(self, file: int) -> None:
        """A file is at its end, and others go on with what it has told."""
        self._ended.add(file)

    def choose(self, block: PacketBlock) -> Iterator[PacketBlock | Packet]:
        """Give the packets of a block that are those of its file to tell, in parts of the block or renumbered."""
        found = ((index, self._packet(block.packet(index))) for index in range(block.begin, block.end))
        return block.replacing((index, others) for index, others in found if others is not None)

    def _packet(self, packet: Packet) -> tuple[Packet, ...] | None:
        """What takes the place of a packet: nothing, or one with other numbers; None where it stays as it is."""
        data, file = packet.data, packet.file
        segment = decode_segment(packet)
        if not isinstance(segment, Segment):
            return None  # the engine counts it as skipped
        there, back, tcp = segment.key, reverse_key(segment.key), segment.tcp
        number, answer, flags = segment.sequence, segment.acknowledgement, segment.flags
        connection = self._known(frozenset((there, back)), file, begins=flags & (SYN | ACK) == SYN)
        connection.look(packet.time_ns)
        if connection.file != file and connection.file in self._ended:
            connection.go_on(file, (there, back))
        connection.next[file, there] = number + segment.length
        if connection.file != file:
            return ()
        connection.is_over |= bool(flags & RST)
        if not connection.shifts:
            return None
        numbers = number + connection.shifts[there] & _MASK, answer and answer + connection.shifts[back] & _MASK
        return (packet._replace(data=data[: tcp + 4] + _NUMBERS.pack(*numbers) + data[tcp + 12 :]),)

    def _known(self, ends: frozenset[bytes], file: int, *, begins: bool) -> _Connection:
        known = self._connections.get(ends)
        if known is None or (begins and (known.is_over or known.file == file)):
            known = self._connections[ends] = _Connection(file)
            if len(self._connections) > _MOST_CONNECTIONS:
                del self._connections[next(iter(self._connections))]
        return known
