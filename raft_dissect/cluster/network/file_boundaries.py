"""The times at which merged capture files begin or cease to show some connections.

Each member's file shows only that member's connections. When it ends, they fall silent without any fault.

Invariant: a silence that begins with the end of a file is no evidence.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import JUST_NOW_NS
from raft_dissect.observed.activity import Timeline
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator


class FileBoundaries(NamedTuple):
    """The boundaries inside a capture. Those between the parts of a rotation are left out."""

    starts: Timeline
    ends: Timeline
    breaks: Timeline
    """The periods that no file covers."""


NONE = FileBoundaries(Timeline(), Timeline(), Timeline())


def file_boundaries(
    periods: Collection[tuple[int, int]], end_ns: int, pause_ns: int, active: Callable[[int, int], object]
) -> FileBoundaries:
    """Return the boundaries of files, given the times of their first and last packets so far.

    `active(first_ns, last_ns)` returns the Raft links that were in use in a period. A file that has been silent for a
    while cannot be told from one that has ended.
    """
    firsts, lasts = sorted(first for first, _ in periods), sorted(last for _, last in periods)
    rotations = [
        (last, first)
        for last, first in _successions(lasts, firsts, pause_ns)
        if active(last - pause_ns, last) == active(first, first + pause_ns) or end_ns - first < pause_ns
    ]
    continued = {time_ns for rotation in rotations for time_ns in rotation}
    starts = [first for first in firsts if first - firsts[0] > JUST_NOW_NS and first not in continued]
    ends = [last for last in lasts if end_ns - last > JUST_NOW_NS and last not in continued]
    found = FileBoundaries(Timeline(), Timeline(), Timeline())
    for timeline, times in (found.starts, starts), (found.ends, ends):
        for place in (Place(time_ns, 0) for time_ns in times):
            timeline.add(place, place)
    for last, first in zip(lasts, firsts[1:], strict=False):  # as many files have ended by then as have begun
        if last + 1 < first and last not in continued:
            found.breaks.add(Place(last + 1, 0), Place(first - 1, 0))
    return found


def _successions(lasts: list[int], firsts: list[int], pause_ns: int) -> Iterator[tuple[int, int]]:
    """Yield the end of each file that another one follows at once, and the start of that one."""
    for last in lasts:
        number = bisect_left(firsts, last)
        yield from ((last, first) for first in firsts[number : number + 1] if first - last <= pause_ns)
