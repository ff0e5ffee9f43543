"""Track which log indexes have been seen, and the gaps between them."""

from __future__ import annotations

from bisect import bisect_left, bisect_right


class Indexes:
    """A set of indexes, stored as ranges."""

    __slots__ = ("_bounds",)

    def __init__(self) -> None:
        self._bounds: list[int] = []  # start and exclusive end of each range, alternating

    def __contains__(self, index: int) -> bool:
        return bisect_right(self._bounds, index) % 2 == 1

    def add(self, first: int, last: int) -> None:
        """Add the indexes from `first` to `last`, inclusive."""
        end = last + 1
        begins, ends = bisect_left(self._bounds, first), bisect_right(self._bounds, end)
        self._bounds[begins:ends] = [first] * (begins % 2 == 0) + [end] * (ends % 2 == 0)

    def missing(self, last: int) -> tuple[int, int] | None:
        """Return the highest inclusive range of missing indexes up to `last`; None if none is missing."""
        at = bisect_right(self._bounds, last)
        if at % 2 == 0:
            return (self._bounds[at - 1] if at else 1), last
        end = self._bounds[at - 1] - 1
        return ((self._bounds[at - 2] if at > 1 else 1), end) if end else None
