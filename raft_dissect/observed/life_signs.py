"""Queries on the union of several timelines. Every diagnosis runs them for each outage in its history."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.values.messages import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.observed.activity import Timeline

_new_tuple = tuple.__new__  # twice as fast as the constructor of a named tuple


class SilentPeriod(NamedTuple):
    """A period without a sign of life."""

    since: Place | None
    """The last sign of life before the gap; None if the capture has none."""
    until: Place | None
    """The first sign of life after the gap; None if the gap lasts until the end of the capture."""


class LifeSigns:
    """Signs of life: the union of several timelines, cut off at `end_ns`."""

    __slots__ = ("_end_ns", "_timelines")

    def __init__(self, timelines: Iterable[Timeline], end_ns: int) -> None:
        self._timelines = list(timelines)
        self._end_ns = end_ns

    def __or__(self, other: LifeSigns) -> LifeSigns:
        return LifeSigns((*self._timelines, *other._timelines), self._end_ns)

    def last_until(self, time_ns: int) -> Place | None:
        """Return the last sign of life at or before the given time."""
        time_ns = min(time_ns, self._end_ns)
        found = None
        for timeline in self._timelines:  # three times as fast as `max`, and runs many times per poll
            place = timeline.last_until(time_ns)
            if place is not None and (found is None or place > found):
                found = place
        return found

    def first_from(self, time_ns: int) -> Place | None:
        """Return the first sign of life at or after the given time."""
        found = None
        for timeline in self._timelines:
            place = timeline.first_from(time_ns)
            if place is not None and (found is None or place < found):
                found = place
        return found if found is not None and found.time_ns <= self._end_ns else None

    def within(self, first_ns: int, last_ns: int) -> Place | None:
        """Return the first sign of life between `first_ns` and `last_ns`."""
        found = self.first_from(first_ns)
        return found if found is not None and found.time_ns <= last_ns else None

    def starts(self, first_ns: int, last_ns: int) -> list[Place]:
        """Return the first packet of each interval that starts between `first_ns` and `last_ns`."""
        intervals = [interval for timeline in self._timelines for interval in timeline.intervals(first_ns)]
        return sorted(first for first, _ in intervals if first_ns <= first.time_ns <= last_ns)

    def recurs(self) -> bool:
        """Whether one timeline, such as that of a connection, has signs of life that are a pause apart."""
        ends = ((timeline.first_from(0), timeline.last_until(self._end_ns)) for timeline in self._timelines)
        return any(first and last and last.time_ns - first.time_ns > PAUSE_NS for first, last in ends)

    def gap_at(self, time_ns: int) -> SilentPeriod | None:
        """Return the gap that contains the moment just after `time_ns`; None if there were signs of life then."""
        until = self.first_from(time_ns + 1)
        if until is not None and until.time_ns == time_ns + 1:
            return None
        return _new_tuple(SilentPeriod, (self.last_until(time_ns), until))

    def first_gap(self, first_ns: int, last_ns: int) -> SilentPeriod | None:
        """Return the first gap that overlaps the period from `first_ns` to `last_ns`."""
        time_ns, last_ns = first_ns, min(last_ns, self._end_ns)
        while time_ns <= last_ns:
            gap = self.gap_at(time_ns)
            if gap is not None:
                return gap
            time_ns = self.unbroken_until(time_ns + 1)
        return None

    def gaps(self, first_ns: int, last_ns: int) -> Iterator[SilentPeriod]:
        """Yield the gaps that overlap the period from `first_ns` to `last_ns`."""
        gap = self.first_gap(first_ns, last_ns)
        while gap is not None:
            yield gap
            gap = None if gap.until is None else self.first_gap(gap.until.time_ns, last_ns)

    def unbroken_until(self, time_ns: int) -> int:
        """Return the latest end of the intervals that contain `time_ns`, or `time_ns` itself if none does."""
        until_ns = time_ns
        for timeline in self._timelines:
            until_ns = max(until_ns, timeline.end_of(time_ns))
        return until_ns

    def sustained_from(self, time_ns: int, least_ns: int) -> Place | None:
        """Return the first sign of life at or after `time_ns` that starts at least `least_ns` of activity."""
        found = [
            max(first, Place(time_ns, 0))
            for timeline in self._timelines
            for first, last in timeline.intervals(time_ns)
            if min(last.time_ns, self._end_ns) - max(first.time_ns, time_ns) >= least_ns
        ]
        return min(found, default=None)
