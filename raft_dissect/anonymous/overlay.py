"""The anonymized content of one TCP stream: pieces at known positions, and zeros between them."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from heapq import merge
from itertools import pairwise


class Overlay:
    """Accepts pieces in any order.

    Segment payloads are always read from the overlay, so retransmissions stay consistent.
    """

    __slots__ = ("_data", "_offsets", "_runs", "_sizes", "_starts")

    def __init__(self) -> None:
        self._data = bytearray()
        self._starts, self._offsets, self._sizes = array("q"), array("q"), array("I")  # one element per piece
        self._runs = array("q")  # indexes of pieces that start before the previous one ends

    def put(self, position: int, data: bytes) -> None:
        """Add a piece. A piece that lies inside another one is dropped."""
        data = data.rstrip(b"\0")
        if not data:
            return
        if self._starts and position < self._starts[-1] + self._sizes[-1]:
            self._runs.append(len(self._starts))
        self._starts.append(position)
        self._offsets.append(len(self._data))
        self._sizes.append(len(data))
        self._data += data

    def read(self, position: int, size: int) -> bytes:
        """Return `size` bytes starting at `position`."""
        if self._runs:
            self._sort()
        out = bytearray(size)
        first = max(bisect_right(self._starts, position) - 1, 0)
        for piece in range(first, bisect_right(self._starts, position + size - 1)):
            at, offset = self._starts[piece] - position, self._offsets[piece]
            begin, end = max(at, 0), min(at + self._sizes[piece], size)
            if begin < end:
                out[begin:end] = self._data[offset + begin - at : offset + end - at]
        return bytes(out)

    def _sort(self) -> None:
        """Sort the pieces by merging their ascending runs.

        `sorted` would need 80 bytes per piece, for millions of pieces.
        """
        runs = (range(*bounds) for bounds in pairwise([0, *self._runs, len(self._starts)]))
        order, end = array("I"), -1
        for piece in merge(*runs, key=self._starts.__getitem__):
            if self._starts[piece] + self._sizes[piece] > end:
                order.append(piece)
                end = self._starts[piece] + self._sizes[piece]
        for column in (self._starts, self._offsets, self._sizes):
            column[:] = array(column.typecode, map(column.__getitem__, order))
        del self._runs[:]
