"""How long the timers of a deployment are, as far as its packets show: nobody says it on the wire."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.leadership.timeouts import MOST_HEARTBEATS
from raft_dissect.util.percentiles import Histogram

if TYPE_CHECKING:
    from raft_dissect.audit.step import Step

_FEW = 5
"""Heartbeats from which on their interval is known."""
SHORTEST_NS = 1_000_000
"""AppendEntries that follow each other sooner are no heartbeats: they were queued, or answer a rejection."""
_MAX_LEADERS = 1024

TIMEOUT_TOLD = (
    "The election timeout is assumed to be ten heartbeat intervals, which no release exceeds by default. If the "
    "interval is unknown, the timeout is estimated from how long followers waited before campaigning."
)
"""What rules say of it."""


class Intervals:
    """How long a leader waits from one AppendEntries to the next on the same connection, if not too shortly."""

    def __init__(self) -> None:
        self.idle = Histogram()
        """Up to AppendEntries without entries."""
        self.busy = Histogram()
        """Up to those with entries."""
        self._idle = _Median(self.idle)
        self._busy = _Median(self.busy)

    @property
    def heartbeat_ns(self) -> int | None:
        """The median of the first; None while there are few."""
        return self._idle.now()

    @property
    def pace_ns(self) -> int | None:
        """The same or, if that is not known, the median of the second."""
        return self._idle.now() or self._busy.now()


class _Median:
    """The median of intervals, which is worked out again only when there are more: in a storm it is often asked for."""

    __slots__ = ("_intervals", "_median", "_samples")

    def __init__(self, intervals: Histogram) -> None:
        self._intervals = intervals
        self._samples = 0
        self._median: int | None = None

    def now(self) -> int | None:
        samples = self._intervals.samples
        if samples >= _FEW and samples != self._samples:
            spread = self._intervals.spread(1.0)
            self._samples, self._median = samples, None if spread is None else round(spread.p50)
        return self._median


class Timers:
    """The heartbeat intervals of all leaders.

    A leader sends AppendEntries without entries when it has sent none for a heartbeat interval, and within twice that
    time. The interval is the median of the times from AppendEntries to such a heartbeat, on one connection and in one
    term. Where clients keep a leader so busy that it sends no heartbeats, the interval stays unknown.
    """

    def __init__(self) -> None:
        self._intervals: dict[int, Intervals] = {}  # by leader
        self._shared: set[int] = set()  # leaders whose messages somebody else takes note of

    def message(self, step: Step) -> None:
        """Learn from AppendEntries, before `line` learns of it."""
        line, entries = step.line, step.fields.get("n_entries")
        if step.sender is None or entries is None or line.commit.term != step.term or step.sender in self._shared:
            return
        elapsed = step.place.time_ns - line.appended_ns
        if elapsed < SHORTEST_NS:
            return
        known = self.of(step.sender)
        if known is not None:
            (known.busy if entries else known.idle).add(elapsed)

    def of(self, leader: int) -> Intervals | None:
        """What is known of a leader, to be added to; None if there are too many leaders."""
        known = self._intervals.get(leader)
        if known is None and len(self._intervals) < _MAX_LEADERS:
            known = self._intervals[leader] = Intervals()
        return known

    def share(self, leader: int, intervals: Intervals) -> None:
        """Have the same intervals of a leader as others, who take note of the messages that are told."""
        self._intervals[leader] = intervals
        self._shared.add(leader)

    def heartbeat_ns(self, leader: int | None = None) -> int | None:
        """The heartbeat interval of a leader, or else the longest of any; None when no leader shows it."""
        known = None if leader is None else self._intervals.get(leader)
        own = None if known is None else known.heartbeat_ns
        if own is not None:
            return own
        found = (intervals.heartbeat_ns for intervals in self._intervals.values())
        return max((interval for interval in found if interval is not None), default=None)

    def pace_ns(self, leader: int) -> int | None:
        """The heartbeat interval of a leader or, if it is too busy to show one, the shorter time between messages.

        None when neither it nor any other leader shows one.
        """
        own = self._own_pace(leader)
        return self.shortest_ns() if own is None else own

    def _own_pace(self, leader: int) -> int | None:
        known = self._intervals.get(leader)
        return None if known is None else known.pace_ns

    def shortest_ns(self) -> int | None:
        """The shortest pace of all leaders; None when no leader shows one."""
        paces = [pace for known in self._intervals.values() if (pace := known.pace_ns) is not None]
        return min(paces) if paces else None

    def election_ns(self, leader: int | None = None) -> int | None:
        """The upper bound of the election timeout so far; None when no leader shows its heartbeat interval."""
        heartbeat = self.heartbeat_ns(leader)
        return None if heartbeat is None else MOST_HEARTBEATS * heartbeat
