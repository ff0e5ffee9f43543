"""Which log indexes were named, and where first: the latest ones, one by one or as runs."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.knowledge.named import Span
from raft_dissect.util.bounded import put_last

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.named import Named
    from raft_dissect.values import Place

_MAX_INDEXES = 1024
_MAX_RUNS = 64
_MAX_SPANS = 1024
_NO_RUNS: list[Span] = []
"""Those of all who named no runs, as most pairs of servers; nothing is put into it."""


class Indexes:
    """The latest indexes that somebody named; those that were not named for the longest time are forgotten first."""

    __slots__ = ("_highest", "_named", "_runs", "forgets")

    def __init__(self) -> None:
        self._named: list[Named] = []
        self._highest = 0
        """An index behind this one is new: only for others it takes a search to know that."""
        self._runs = _NO_RUNS
        self.forgets = False
        """Whether there were more than are remembered."""

    def put(self, named: Named) -> None:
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

    def _take(self, index: int) -> Named | None:
        """Take out an index that may have been named; mostly it is the last one."""
        named = self._named
        for at in range(len(named) - 1, -1, -1):
            known = named[at]
            if known.log_index == index:
                del named[at]
                return known
        return None

    def forget(self) -> None:
        self._named.clear()
        self._runs.clear()
        self.forgets = True

    def put_run(self, run: Span) -> None:
        self.forgets = self.forgets or len(self._runs) == _MAX_RUNS
        if not self._runs:
            self._runs = []
        put_last(self._runs, run, _MAX_RUNS)

    def place(self, index: int) -> Place | None:
        """The first place that is remembered of an index, or one before it; None if there is none."""
        places = [run.place for run in self._runs if run.first <= index <= run.last]
        places += [named.place for named in self._named if named.log_index == index]
        return min(places, default=None)


class Ends:
    """The indexes that a leader's requests end at, in their order: they rise, and now and then an older one comes."""

    __slots__ = ("_forgets", "_spans")

    def __init__(self) -> None:
        self._spans: list[Span] = []
        self._forgets = False

    def put(self, index: int, place: Place) -> None:
        spans = self._spans
        if not spans or spans[-1].last != index or spans[-1].first != index:
            put_last(spans, Span(index, index, place), _MAX_SPANS)

    def put_run(self, first: int, last: int, place: Place) -> None:
        """All indexes from one to another were named one after the other, behind a place."""
        put_last(self._spans, Span(first, last, place), _MAX_SPANS)

    def forget(self) -> None:
        self._spans.clear()
        self._forgets = True

    def _reached(self, index: int) -> int | None:
        """Which span was the first one to reach an index; None if that is not known."""
        found = next((number for number, span in enumerate(self._spans) if span.last >= index), None)
        return None if not found and (self._forgets or len(self._spans) == _MAX_SPANS) else found

    def reached(self, index: int) -> Place | None:
        """Where an index or one behind it was named first, or some place before; None if that is not known."""
        found = self._reached(index)
        return None if found is None else self._spans[found].place

    def before(self, index: int) -> list[Place]:
        """Where the latest indexes were named that are before another one."""
        return [span.place for span in self._spans if span.last < index]

    def comes_again(self, index: int, higher: int) -> bool | None:
        """Whether an index was named after a higher one was reached; None if that is not known."""
        reached = self._reached(higher)
        if reached is None:
            return None
        return any(span.first <= index <= span.last for span in self._spans[reached + 1 :])
