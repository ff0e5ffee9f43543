"""The anonymized content of one TCP stream: pieces at known positions, and zeros between them."""

from __future__ import annotations

from array import array
from bisect import bisect_right


class Overlay:
    """Takes pieces in any order. Every copy of a segment is cut from it, so retransmissions agree with each other."""

    __slots__ = ("_data", "_is_sorted", "_offsets", "_sizes", "_starts")

    def __init__(self) -> None:
        self._data = bytearray()
        self._starts, self._offsets, self._sizes = array("q"), array("q"), array("q")  # of each piece
        self._is_sorted = True

    def put(self, position: int, data: bytes) -> None:
        """Add a piece. A piece that lies inside another one is dropped."""
        data = data.rstrip(b"\0")
        if not data:
            return
        if self._starts and position < self._starts[-1] + self._sizes[-1]:
            self._is_sorted = False
        self._starts.append(position)
        self._offsets.append(len(self._data))
        self._sizes.append(len(data))
        self._data += data

    def read(self, position: int, size: int) -> bytes:
        """Return `size` bytes from a position on."""
        if not self._is_sorted:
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
        order, end = [], -1
        for piece in sorted(range(len(self._starts)), key=self._starts.__getitem__):
            if self._starts[piece] + self._sizes[piece] > end:
                order.append(piece)
                end = self._starts[piece] + self._sizes[piece]
        self._starts, self._offsets, self._sizes = (
            array("q", map(column.__getitem__, order)) for column in (self._starts, self._offsets, self._sizes)
        )
        self._is_sorted = True
