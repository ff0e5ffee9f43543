"""The anonymized content of one TCP stream: pieces at known positions, and zeros everywhere else."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from heapq import merge

from raft_dissect.util import octets


class Overlay:
    """Accepts pieces in any order.

    Segment payloads are always read from the overlay, so retransmissions stay consistent.
    """

    __slots__ = ("_data", "_end", "_next", "_offsets", "_runs", "_sizes", "_starts")

    def __init__(self) -> None:
        self._data = bytearray()
        self._starts, self._offsets, self._sizes = array("q"), array("q"), array("I")  # one element per piece
        self._runs = array("q")  # indexes of pieces that start before the previous one ends
        self._end = 0  # position after the last piece
        self._next = 0  # the first piece that starts after the bytes that were read last

    def put(self, position: int, data: bytes) -> None:
        """Add a piece. A piece that lies inside another one is dropped."""
        data = data.rstrip(b"\0")
        size = len(data)
        if not size:
            return
        if self._data and position < self._end:
            self._runs.append(len(self._starts))
        self._end = position + size
        self._starts.append(position)
        self._offsets.append(len(self._data))
        self._sizes.append(size)
        self._data += data

    def read_into(self, out: bytearray, to: int, position: int, size: int) -> None:
        """Write the `size` bytes from `position` on to offset `to` of a zero-filled buffer."""
        if self._runs:
            self._sort()
        piece, count = self._piece_at(position), len(self._starts)
        while piece < count:
            start = self._starts[piece]
            if start >= position + size:
                break
            length, offset = self._sizes[piece], self._offsets[piece]
            begin, end = max(start, position), min(start + length, position + size)
            if begin < end:
                octets.copy(out, to + begin - position, self._data, offset + begin - start, end - begin)
            piece += 1
        self._next = piece

    def _piece_at(self, position: int) -> int:
        """Return the last piece that starts at or before a position, or 0. Sequential reads need no search."""
        count = len(self._starts)
        for piece in range(max(self._next - 1, 0), min(self._next + 1, count - 1)):
            start, following = self._starts[piece], self._starts[piece + 1]
            if start <= position < following:
                return piece
        return max(bisect_right(self._starts, position) - 1, 0)

    def _sort(self) -> None:
        """Sort the pieces by merging their ascending runs.

        `sorted` would need 80 bytes per piece, for millions of pieces.
        """
        runs = map(range, [0, *self._runs], [*self._runs, len(self._starts)], strict=False)
        order, end = array("I"), -1
        for piece in merge(*runs, key=self._starts.__getitem__):
            start, size = self._starts[piece], self._sizes[piece]
            if start + size > end:
                order.append(piece)
                end = start + size
        for column in (self._starts, self._offsets, self._sizes):
            column[:] = array(column.typecode, map(column.__getitem__, order))
        del self._runs[:]
        self._end = end
