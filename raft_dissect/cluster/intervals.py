"""Time-range queries by binary search."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import accumulate
from operator import attrgetter
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.values import Place


class _Placed(Protocol):
    @property
    def place(self) -> Place: ...


_place_of = attrgetter("place")


def between[F: _Placed](facts: Sequence[F], first: Place, last: Place) -> Sequence[F]:
    """Return the facts from `first` to `last`, inclusive. `facts` must be sorted by place."""
    return facts[bisect_left(facts, first, key=_place_of) : bisect_right(facts, last, key=_place_of)]


class Spans:
    """A set of time intervals in nanoseconds, with a fast test for overlap."""

    def __init__(self, spans: Iterable[tuple[int, int]]) -> None:
        ordered = sorted(spans)
        self._firsts = [first for first, _ in ordered]
        self._latest = list(accumulate((last for _, last in ordered), max))  # running maximum of the ends

    def touch(self, first_ns: int, last_ns: int) -> bool:
        number = bisect_right(self._firsts, last_ns)
        return number > 0 and self._latest[number - 1] >= first_ns
