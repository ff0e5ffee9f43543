"""Deduplicate connections that were recorded in the processes at both ends: use one file until it ends.

Each recording numbers a connection's bytes from the start of that recording, so the two files have different sequence
numbers.
"""

from __future__ import annotations

import struct
from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.streams.segments import ACK, RST, SYN, Segment, decode_segment, reverse_key
from raft_dissect.util.bounded import trim

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values import Packet
    from raft_dissect.values.batches import PacketBlock

_NUMBERS = struct.Struct(">II")
_MASK = 0xFFFFFFFF
_PAUSE_NS = 20_000_000
"""After a pause this long, the receiver has nearly always read what the sender wrote."""
_MAX_CONNECTIONS = 50_000


class _Connection:
    def __init__(self, file: int) -> None:
        self.file = file
        """The file whose copy of the connection is used."""
        self.is_over = False
        self.next: dict[tuple[int, bytes], int] = {}
        """The next sequence number, by file and direction."""
        self.shifts: dict[bytes, int] = {}
        """By direction: the offset that makes sequence numbers continue those of the previous file."""
        self._last_ns = 0
        self._differences: Counter[tuple[int, bytes, int]] = Counter()
        """How often each sequence number offset between two files was observed while no data was in flight."""

    def compare(self, time_ns: int) -> None:
        """Compare the files' sequence numbers, if the packet at `time_ns` follows a pause."""
        if time_ns - self._last_ns > _PAUSE_NS:
            for (file, direction), number in self.next.items():
                if file != self.file and (self.file, direction) in self.next:
                    self._differences[file, direction, self.next[self.file, direction] - number] += 1
        self._last_ns = max(self._last_ns, time_ns)

    def switch_to(self, file: int, directions: tuple[bytes, bytes]) -> None:
        """Switch to another file, provided that the offset of its sequence numbers is known."""
        shifts = {
            direction: shift
            for (other, direction, shift), _ in reversed(
                self._differences.most_common()
            )  # the most common offset of each direction comes last, and wins
            if other == file
        }
        if shifts:
            self.shifts = {direction: shifts.get(direction, 0) for direction in directions}
            self.file = file
            self._differences.clear()


class Deduplicator:
    def __init__(self) -> None:
        self._connections: dict[frozenset[bytes], _Connection] = {}
        self._ended: set[int] = set()

    def end(self, file: int) -> None:
        """Record that a file has ended, so that other files take over its connections."""
        self._ended.add(file)

    def choose(self, block: PacketBlock) -> Iterator[PacketBlock | Packet]:
        """Yield the block without the packets of connections that another file provides, renumbered as needed."""
        found = ((index, self._packet(block.packet(index))) for index in range(block.begin, block.end))
        return block.replacing((index, others) for index, others in found if others is not None)

    def _packet(self, packet: Packet) -> tuple[Packet, ...] | None:
        """Return the replacement for a packet: empty to drop it, or a renumbered copy. None keeps it unchanged."""
        data, file = packet.data, packet.file
        segment = decode_segment(packet)
        if not isinstance(segment, Segment):
            return None  # the engine counts it as skipped
        forth, back, tcp = segment.key, reverse_key(segment.key), segment.tcp
        number, acknowledged, flags = segment.sequence, segment.acknowledgement, segment.flags
        connection = self._known(frozenset((forth, back)), file, begins=flags & (SYN | ACK) == SYN)
        connection.compare(packet.time_ns)
        if connection.file != file and connection.file in self._ended:
            connection.switch_to(file, (forth, back))
        connection.next[file, forth] = number + segment.length
        if connection.file != file:
            return ()
        connection.is_over |= bool(flags & RST)
        if not connection.shifts:
            return None
        numbers = (
            number + connection.shifts[forth] & _MASK,
            acknowledged and acknowledged + connection.shifts[back] & _MASK,
        )
        return (packet._replace(data=data[: tcp + 4] + _NUMBERS.pack(*numbers) + data[tcp + 12 :]),)

    def _known(self, ends: frozenset[bytes], file: int, *, begins: bool) -> _Connection:
        known = self._connections.get(ends)
        if known is None or (begins and (known.is_over or known.file == file)):
            known = self._connections[ends] = _Connection(file)
            trim(self._connections, _MAX_CONNECTIONS)
        return known
