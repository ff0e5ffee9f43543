"""Activity over time, stored as intervals, so that memory grows with the number of pauses and not of packets."""

from __future__ import annotations

from bisect import bisect_left

from raft_dissect.values.messages import Place

COMPILED = not __file__.endswith(".py")
_new_tuple = tuple.__new__  # twice as fast as the constructor of a named tuple
PAUSE_NS = 1_250_000_000
"""The shortest pause that is recorded. A healthy dqlite leader can be silent for two heartbeat intervals (1 s)."""
_PAUSE_NS = PAUSE_NS  # a C constant in the compiled build
OVERDUE_NS = 1_100_000_000
"""A sender is overdue after this much silence.

With this value, a check every 100 ms detects every pause that `Activity` records.
"""
_NEAR = 3
"""Searches mostly advance through a timeline, so this many edges after the latest result are tried first."""
MAX_INTERVALS = 8192
"""Maximum intervals in one timeline. Beyond this limit the oldest are merged, and the pauses between them are lost."""


def _moment(time_ns: int) -> Place:
    """Return a place that stands for a time, and not for a packet."""
    return _new_tuple(Place, (time_ns, 0, 0))


class Timeline:
    """Disjoint intervals in chronological order."""

    __slots__ = ("_cursor", "edges")

    def __init__(self) -> None:
        self.edges: list[Place] = []
        """The first and the last packet of each interval, alternating."""
        self._cursor = 0
        """The result of the latest search, which the next one often repeats."""

    def _count_before(self, time_ns: int) -> int:
        """Return the number of edges before a time. Compiled code reads `time_ns` six times as fast as `[0]`."""
        edges = self.edges
        if not COMPILED:
            return bisect_left(edges, (time_ns,))
        low = high = min(self._cursor, len(edges))
        if low and edges[low - 1].time_ns >= time_ns:
            high -= 1
            low = 0 if high and edges[high - 1].time_ns >= time_ns else high
        elif high < len(edges) and edges[high].time_ns < time_ns:
            low += 1
            high = low + _NEAR if low + _NEAR < len(edges) and edges[low + _NEAR].time_ns >= time_ns else len(edges)
        while low < high:  # in C, comparing the times is faster than comparing tuples
            middle = (low + high) // 2
            if edges[middle].time_ns < time_ns:
                low = middle + 1
            else:
                high = middle
        self._cursor = low
        return low

    def add(self, first: Place, last: Place, join_ns: int = 0) -> None:
        """Add an interval, and merge it with any existing interval that is at most `join_ns` away."""
        edges = self.edges
        if not edges or edges[-1].time_ns < first.time_ns - join_ns:  # it follows all intervals, as most do
            edges += first, last
        else:
            low = self._count_before(first.time_ns - join_ns)
            high = self._count_before(last.time_ns + join_ns + 1)
            low, high = low - low % 2, high + high % 2
            if low < high:
                first, last = min(first, edges[low]), max(last, edges[high - 1])
            edges[low:high] = first, last
        if len(edges) > 2 * MAX_INTERVALS:
            del edges[1 : MAX_INTERVALS // 2 * 2 - 1]

    def update(self, other: Timeline, join_ns: int = 0) -> None:
        """Add every interval of another timeline."""
        edges = other.edges
        for number in range(0, len(edges), 2):
            self.add(edges[number], edges[number + 1], join_ns)

    def joined(self, pause_ns: int) -> Timeline:
        """Return a read-only view of the timeline without the pauses of at most `pause_ns`."""
        return self if pause_ns <= PAUSE_NS else _Joined(self, pause_ns)

    def intervals(self, since_ns: int = 0) -> list[tuple[Place, Place]]:
        """Return the intervals that end at or after `since_ns`."""
        start = self._count_before(since_ns) // 2 * 2
        return list(zip(self.edges[start::2], self.edges[start + 1 :: 2], strict=True))

    def last_until(self, time_ns: int) -> Place | None:
        """Return the last activity at or before `time_ns`.

        If `time_ns` is inside an interval, the result is `time_ns` itself, with frame number 0.
        """
        number = self._count_before(time_ns + 1)
        if number % 2 and self.edges[number - 1].time_ns < time_ns:
            return _moment(time_ns)
        return self.edges[number - 1] if number else None

    def first_from(self, time_ns: int) -> Place | None:
        """Return the first activity at or after `time_ns`.

        If `time_ns` is inside an interval, the result is `time_ns` itself, with frame number 0.
        """
        number = self._count_before(time_ns)
        if number % 2 and self.edges[number].time_ns > time_ns:
            return _moment(time_ns)
        return self.edges[number] if number < len(self.edges) else None

    def end_of(self, time_ns: int) -> int:
        """Return the end of the interval that contains `time_ns`, or `time_ns` itself if there is none."""
        number = self._count_before(time_ns + 1)
        return self.edges[number].time_ns if number % 2 else time_ns

    def forget(self, before_ns: int) -> None:
        """Drop the intervals that ended before `before_ns`, except the last one, which marks the start of a pause."""
        del self.edges[: max(self._count_before(before_ns) // 2 * 2 - 2, 0)]


class _Joined(Timeline):
    """A view in which short pauses count as activity. It copies nothing, because every poll creates new views."""

    __slots__ = ("_pause_ns",)

    def __init__(self, timeline: Timeline, pause_ns: int) -> None:
        self.edges, self._cursor, self._pause_ns = timeline.edges, 0, pause_ns

    def _is_in_pause(self, time_ns: int) -> bool:
        edges, number = self.edges, self._count_before(time_ns)
        return 0 < number < len(edges) and time_ns < edges[number].time_ns <= edges[number - 1].time_ns + self._pause_ns

    def intervals(self, since_ns: int = 0) -> list[tuple[Place, Place]]:
        joined = Timeline()
        for first, last in Timeline.intervals(self, since_ns - self._pause_ns):
            joined.add(first, last, self._pause_ns)
        return joined.intervals(since_ns)

    def last_until(self, time_ns: int) -> Place | None:
        return _moment(time_ns) if self._is_in_pause(time_ns) else Timeline.last_until(self, time_ns)

    def first_from(self, time_ns: int) -> Place | None:
        return _moment(time_ns) if self._is_in_pause(time_ns) else Timeline.first_from(self, time_ns)

    def end_of(self, time_ns: int) -> int:
        edges, number = self.edges, self._count_before(time_ns + 1)
        while 0 < number < len(edges):
            if number % 2 == 0 and edges[number].time_ns - edges[number - 1].time_ns > self._pause_ns:
                break
            time_ns, number = edges[number].time_ns, number + 1
        return time_ns


class Activity:
    """Builds a timeline packet by packet, cheaply enough for the fast path."""

    __slots__ = ("_first", "_last_file", "_last_frame", "_timeline", "is_expected", "last_ns")

    def __init__(self) -> None:
        self._timeline: Timeline | None = None
        self._first: Place | None = None
        self.last_ns = self._last_frame = self._last_file = 0
        self.is_expected = False
        """Whether this is one of `ExpectedHeartbeats.senders`."""

    def note(self, time_ns: int, frame: int, file: int) -> None:
        """Record one packet."""
        if self._first is None or time_ns > self.last_ns + _PAUSE_NS:
            if self._first is not None:
                self.timeline()
            self._first = _new_tuple(Place, (time_ns, frame, file))
        elif time_ns < self.last_ns:
            return
        self.last_ns = time_ns
        self._last_frame = frame
        self._last_file = file

    def bridge(self, time_ns: int) -> None:
        """Treat the time until `time_ns` as active, because the capture missed packets during that period."""
        if self._first is not None:
            self.last_ns = max(self.last_ns, time_ns - 1)

    def confirm_pause(self, time_ns: int) -> None:
        """Record that the capture was complete until `time_ns`, so that `bridge` keeps a pause that began earlier."""
        if self._first is not None and time_ns > self.last_ns + _PAUSE_NS:
            self.timeline()
            self._first = None

    def timeline(self) -> Timeline:
        """Return the timeline of all packets so far."""
        if self._timeline is None:
            self._timeline = Timeline()
        edges, last = self._timeline.edges, (self.last_ns, self._last_frame, self._last_file)
        if self._first is not None and not (edges and edges[-1] == last):
            self._timeline.add(self._first, _new_tuple(Place, last))
        return self._timeline


class ExpectedHeartbeats:
    """The heartbeats that the analysis expects in encrypted traffic. It skips polling while nothing else arrives.

    The stream engine checks incoming TLS records against them.
    """

    __slots__ = ("only_heartbeats", "senders", "until_ns")

    def __init__(self) -> None:
        self.senders: list[Activity] = []
        """The TCP directions that repeatedly send the same size of small TLS record.

        The stream engine holds a reference to this list, so modify it in place.
        """
        self.only_heartbeats = True
        """False once a TLS record other than an expected heartbeat has arrived."""
        self.until_ns = 0
        """The time at which the analysis polls even if only heartbeats have arrived."""

    def expect(self, senders: list[Activity], until_ns: int) -> None:
        """Replace the expected heartbeats. An empty `senders` list means that none are expected."""
        for sender in self.senders:
            sender.is_expected = False
        for sender in senders:
            sender.is_expected = True
        self.senders[:], self.until_ns, self.only_heartbeats = senders, until_ns, True

    def is_overdue(self, now_ns: int) -> bool:
        """Whether any sender has been silent for at least `OVERDUE_NS`."""
        return any(now_ns - sender.last_ns >= OVERDUE_NS for sender in self.senders)

    def due_ns(self) -> int:
        """Return the time of the next poll, assuming that no further heartbeat arrives; 0 if none is expected."""
        if not self.senders:
            return 0
        last_ns = self.senders[0].last_ns
        for sender in self.senders:  # faster than `min`, and runs for every round of heartbeats
            if sender.last_ns < last_ns:
                last_ns = sender.last_ns
        return min(last_ns + OVERDUE_NS, self.until_ns)
