"""Records a follower's lag over time, as the maximum in each of up to 200 equal intervals."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Lag
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.cluster.replication.commits import LeaderLog

_MAX_INTERVALS = 200
_FIRST_NS = 1_000_000
"""The initial interval length. It doubles whenever there are too many intervals."""
_new_tuple = tuple.__new__
"""Creates a named tuple without the Python call of its constructor."""


class _Peak:
    """The maximum lag in one interval, and the packet at which it occurred."""

    __slots__ = ("bytes", "entries", "file", "frame", "time_ns")

    entries: int
    bytes: int | None
    time_ns: int
    frame: int
    file: int


class Lags:
    __slots__ = ("_found", "_from_ns", "_peak", "_until_ns", "_width_ns")

    def __init__(self) -> None:
        self._width_ns = _FIRST_NS
        """Intervals are aligned to the epoch, so that doubling the length merges them in pairs."""
        self._found: list[_Peak] = []
        """The maximum of each interval that has messages, in chronological order."""
        self._from_ns = self._until_ns = 0
        """The bounds of the current interval."""
        self._peak: _Peak | None = None
        """The maximum of the current interval so far."""

    def begin(self, first_ns: int, now_ns: int) -> None:
        """Choose the initial interval length to suit a capture that already spans `first_ns` to `now_ns`."""
        if not self._found:
            self._width_ns = _width(self._width_ns, first_ns, now_ns)

    def note(self, log: LeaderLog, match: int, time_ns: int, frame: int, file: int) -> None:
        """Record the lag of a follower that has the leader's entries up to `match`."""
        if time_ns >= self._until_ns or time_ns < self._from_ns:
            self._turn(time_ns)
        entries = log.end - match
        peak = self._peak
        if peak is None:
            peak = self._peak = self._first(time_ns)
        elif entries <= peak.entries:
            return
        peak.entries = entries
        peak.bytes = log.bytes_after(match)
        peak.time_ns = time_ns
        peak.frame = frame
        peak.file = file
        if len(self._found) > _MAX_INTERVALS:
            self._width_ns *= 2
            self._found = [*_by_interval(self._found, self._width_ns).values()]
            self._turn(time_ns)

    def _turn(self, time_ns: int) -> None:
        """Switch to the interval that contains `time_ns`."""
        self._from_ns = time_ns - time_ns % self._width_ns
        self._until_ns = self._from_ns + self._width_ns
        self._peak = None
        for peak in reversed(self._found):
            if peak.time_ns < self._until_ns:
                if peak.time_ns >= self._from_ns:
                    self._peak = peak
                return

    def _first(self, time_ns: int) -> _Peak:
        """Insert a new interval. It is usually the last, but messages may arrive out of order."""
        found, peak = self._found, _Peak()
        place = len(found)
        while place and found[place - 1].time_ns > time_ns:
            place -= 1
        found.insert(place, peak)
        return peak


def _by_interval(found: Iterable[_Peak], width: int) -> dict[int, _Peak]:
    """Return the maximum lag in each interval of length `width`, by interval number. Ties go to the earliest."""
    kept: dict[int, _Peak] = {}
    for peak in found:
        number = peak.time_ns // width
        known = kept.get(number)
        if known is None or (-peak.entries, peak.time_ns, peak.frame) < (-known.entries, known.time_ns, known.frame):
            kept[number] = peak
    return kept


def _width(width: int, first_ns: int, end_ns: int) -> int:
    """Double `width` until the period from `first_ns` to `end_ns` fits into the maximum number of intervals."""
    while end_ns // width - first_ns // width >= _MAX_INTERVALS:
        width *= 2
    return width


def merged(lags: Iterable[Lags], first_ns: int, end_ns: int) -> tuple[Lag, ...]:
    """Combine several lag records of one follower, in intervals that suit the period from `first_ns` to `end_ns`."""
    parts = list(lags)
    width = _width(max((part._width_ns for part in parts), default=_FIRST_NS), first_ns, end_ns)
    found = _by_interval([peak for part in parts for peak in part._found], width)
    return tuple([_lag(found[number]) for number in sorted(found)])


def _lag(peak: _Peak) -> Lag:
    return _new_tuple(Lag, (_new_tuple(Place, (peak.time_ns, peak.frame, peak.file)), peak.entries, peak.bytes))
