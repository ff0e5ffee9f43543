"""Bounded histories of the log indexes in requests, with the packet that first carried each index."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.knowledge.sightings import Span
from raft_dissect.util.bounded import put_last

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.sightings import SeenIndex
    from raft_dissect.values import Place

_MAX_INDEXES = 1024
_MAX_RUNS = 64
_MAX_SPANS = 1024
_NO_RUNS: list[Span] = []
"""Shared by all instances without runs, to save memory. Never appended to."""


class Indexes:
    """Recently sent indexes. The least recently sent are evicted first."""

    __slots__ = ("_highest", "_named", "_runs", "forgets")

    def __init__(self, forgets: bool = False) -> None:
        self._named: list[SeenIndex] = []
        self._highest = 0
        """An upper bound for the recorded indexes. Any higher index is new, so no search is needed."""
        self._runs = _NO_RUNS
        self.forgets = forgets
        """Whether any index has been evicted."""

    def put(self, named: SeenIndex) -> None:
        if named.log_index > self._highest:
            self._highest = named.log_index
        else:
            known = self._take(named.log_index)
            if known is not None and (known.time_ns < named.time_ns or known.place < named.place):
                named = known
        self._named.append(named)
        if len(self._named) > _MAX_INDEXES:
            del self._named[0]
            self.forgets = True

    def _take(self, index: int) -> SeenIndex | None:
        """Remove and return an index, if present. The search runs backwards, since the index is usually recent."""
        named = self._named
        for at in range(len(named) - 1, -1, -1):
            known = named[at]
            if known.log_index == index:
                del named[at]
                return known
        return None

    def put_run(self, run: Span) -> None:
        self.forgets = self.forgets or len(self._runs) == _MAX_RUNS
        if not self._runs:
            self._runs = []
        put_last(self._runs, run, _MAX_RUNS)

    def place(self, index: int) -> Place | None:
        """Return the first retained packet that carried an index, or a lower bound for it; None if there is none."""
        places = [run.place for run in self._runs if run.first <= index <= run.last]
        places += [named.place for named in self._named if named.log_index == index]
        return min(places, default=None)


class Ends:
    """The last log index of each of a leader's requests, in order. The indexes increase, except on retries."""

    __slots__ = ("_forgets", "_spans")

    def __init__(self, forgets: bool = False) -> None:
        self._spans: list[Span] = []
        self._forgets = forgets

    def put(self, index: int, place: Place) -> None:
        spans = self._spans
        if not spans or spans[-1].last != index or spans[-1].first != index:
            put_last(spans, Span(index, index, place), _MAX_SPANS)

    def put_run(self, first: int, last: int, place: Place) -> None:
        """Record consecutive requests, all sent after `place`, whose last log indexes range from `first` to `last`."""
        put_last(self._spans, Span(first, last, place), _MAX_SPANS)

    def _reached(self, index: int) -> int | None:
        """Return the position of the first span that extends to `index` or beyond; None if unknown."""
        found = next((number for number, span in enumerate(self._spans) if span.last >= index), None)
        return None if not found and (self._forgets or len(self._spans) == _MAX_SPANS) else found

    def reached(self, index: int) -> Place | None:
        """Return the packet at which requests first reached `index`, or a lower bound for it; None if unknown."""
        found = self._reached(index)
        return None if found is None else self._spans[found].place

    def before(self, index: int) -> list[Place]:
        """Return the packets of the retained requests whose last log index is below `index`."""
        return [span.place for span in self._spans if span.last < index]

    def comes_again(self, index: int, higher: int) -> bool | None:
        """Whether a request with last log index `index` followed one that reached `higher`; None if unknown."""
        reached = self._reached(higher)
        if reached is None:
            return None
        return any(span.first <= index <= span.last for span in self._spans[reached + 1 :])
