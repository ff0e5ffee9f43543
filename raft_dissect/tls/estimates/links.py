"""Summarizes the encrypted Raft traffic from one server to another, record by record and in bounded memory."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.observed.activity import PAUSE_NS, Activity
from raft_dissect.observed.observations import Connections
from raft_dissect.observed.slow_writes import SLOW_NS, SlowWrites
from raft_dissect.tls.estimates.roles import MAX_HEARTBEAT, MAX_RESPONSE, MAX_VOTE, MIN_MESSAGE, SEVERAL_RESPONSES, VOTE
from raft_dissect.tls.estimates.throughput import Throughput
from raft_dissect.util.units import NEVER_NS

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator

    from raft_dissect.observed.observations import ObservedConnection, TlsRecord
    from raft_dissect.values import Endpoint, Place

MAX_KEPT = 10_000
"""Maximum number of request runs, and of bursts, kept per link; the oldest are dropped."""
_MAX_INTERVALS = 1000
_MAX_LISTED = 1000
_MIN_MESSAGE, _PAUSE_NS, _SLOW_NS = MIN_MESSAGE, PAUSE_NS, SLOW_NS  # C constants in the compiled build
_VOTE, _MAX_VOTE, _MAX_HEARTBEAT, _MAX_RESPONSE = VOTE, MAX_VOTE, MAX_HEARTBEAT, MAX_RESPONSE
MAX_PAUSE_NS = 7_500_000_000
"""The longest pause of a healthy leader, with a network latency setting of 2 s."""
_MAX_PAUSE_NS = MAX_PAUSE_NS
_DEFAULT_PAUSE_NS = 1_050_000_000
"""Two heartbeat intervals with default timers, and some jitter."""
_MIN_SAMPLES = 2
_IN_USE = 6
"""A connection that has carried this many records no longer counts as short."""
_MIN_INTERVAL_NS = 5_000_000
"""Requests that are closer together were sent, or released by TCP, in one burst."""
_MIN_REQUESTS = 3
_MIN_RUN_NS = 900_000_000
_MAX_MEAN_NS = 800_000_000
"""With default timers, a leader's mean request interval is below this, and a candidate's is above."""
_BURST_PAUSE_NS = 100_000_000
_MIN_BURST = 8 * 1024
_MIN_CUT = 1200
"""Minimum fragment size in bytes: no TLS implementation splits a long message into shorter records."""


class Run:
    """A sequence of requests without a long pause."""

    __slots__ = ("_first_ns", "_last_ns", "_mean_ns", "answered", "first", "last", "pause_ns", "turns")

    def __init__(self, place: Place) -> None:
        self._mean_ns = _MAX_MEAN_NS
        self.first = self.last = place
        self._first_ns = self._last_ns = place.time_ns
        self.turns = 0
        """The number of requests that followed a short pause; the records of a bulk transfer are not counted."""
        self.answered = 0
        self.pause_ns = NEVER_NS
        """The longest pause between requests since the link's previous run as leader, unless votes were requested."""

    def is_leading(self) -> bool:
        """Whether the run has a sending pattern that only a leader produces."""
        span_ns, requests = self._last_ns - self._first_ns, max(self.turns, self.answered)
        return requests >= _MIN_REQUESTS and _MIN_RUN_NS <= span_ns <= (requests - 1) * self._mean_ns


class Burst(NamedTuple):
    """A large amount of data sent in a short time."""

    first: Place
    last: Place
    records: int
    bytes: int
    is_one_message: bool
    """Whether the burst consists mostly of large records of equal size, as when one long message is fragmented."""


class EncryptedLink:
    """The Raft connections from one host to one listening address."""

    __slots__ = (
        "_burst_bytes",
        "_burst_first",
        "_burst_sizes",
        "_bursts",
        "_entries_ns",
        "_has_fast_timer",
        "_heartbeat_ns",
        "_is_slow",
        "_last_ns",
        "_leading_ns",
        "_measured_ns",
        "_opened_ns",
        "_run",
        "_was_response",
        "bytes",
        "candidates",
        "connections",
        "first",
        "heartbeats",
        "intervals",
        "last",
        "last_turn_ns",
        "latest",
        "opened",
        "proven",
        "receiver",
        "records",
        "responses",
        "reverse",
        "runs",
        "sender",
        "slow",
        "source",
        "throughput",
    )

    def __init__(
        self, sender: str, receiver: Endpoint, first: Place, leading_ns: dict[str, int], measured_ns: dict[str, int]
    ) -> None:
        """All links share `leading_ns`, the time of each host's last request as leader, and `measured_ns`.

        `measured_ns` holds the heartbeat interval of each host's cluster, so that a new leader need not prove it again.
        """
        self.sender, self.receiver = sender, receiver
        self.source = sender
        """The source host of its connections. `aliases.py` may change `sender` to the listening host."""
        self.candidates: tuple[str, ...] = ()
        """The listening hosts that the source may belong to, if the pairing is ambiguous."""
        self.reverse: EncryptedLink | None = None
        """The link in the opposite direction, which carries the matching responses or requests."""
        self.connections = Connections()
        self.latest: deque[ObservedConnection] = deque(maxlen=_MAX_LISTED)
        """The connections that are listed in the results."""
        self.opened = 0
        self.proven = 0
        """The number of connections that carried more than a few records."""
        self.records = self.bytes = 0
        self.first = self.last = first
        self.last_turn_ns = self._last_ns = first.time_ns
        self.responses = Activity()
        self.throughput = Throughput()
        """The bytes of its requests in each recent second."""
        self.slow = SlowWrites()
        """The long waits from a request with entries to the next response, which bound the time to persist them."""
        self._is_slow = False
        self._entries_ns = 0
        """When the oldest request with entries since the last response was complete; 0 if there is none."""
        self.runs: deque[Run] = deque(maxlen=MAX_KEPT)
        self.intervals: deque[int] = deque(maxlen=_MAX_INTERVALS)
        """Nanoseconds between the latest requests within runs."""
        self.heartbeats: deque[int] = deque(maxlen=_MAX_INTERVALS)
        """The latest measurements of the heartbeat interval, in nanoseconds."""
        self._heartbeat_ns = 0
        self._opened_ns = 0
        """The time of the first record on the latest connection."""
        self._has_fast_timer = False
        """Whether a heartbeat has followed a short pause. One that ends a long pause also fits slow timers."""
        self._measured_ns = measured_ns
        self._run: Run | None = None
        """The last of `runs`, unless a later one was discarded."""
        self._leading_ns = leading_ns
        self._was_response: bool | None = None
        self._bursts: deque[Burst] = deque(maxlen=MAX_KEPT)
        self._burst_first = first
        self._burst_bytes = 0
        self._burst_sizes: dict[int, int] = {}
        """The number of records of each size in the current burst."""

    def __copy__(self) -> EncryptedLink:
        """Return a shallow copy. The `copy` module cannot copy a compiled class without this method."""
        other = EncryptedLink.__new__(EncryptedLink)
        for name in self.__slots__:
            setattr(other, name, getattr(self, name))
        return other

    def _take(self, size: int, place: Place, is_turn: bool, is_first: bool) -> None:
        time_ns = place.time_ns
        self._burst(size, place, time_ns, is_turn)
        if is_first:
            self._opened_ns = time_ns
        self.records += 1
        self.bytes += size
        is_tail = not is_turn and self._was_response is False and time_ns == self._last_ns
        self._was_response = False if is_tail else _is_response(size, self._was_response)
        if not self._was_response:
            self._request(size, place, time_ns, is_turn)
            if size == _VOTE:
                self._was_response = None  # a candidate may become a follower
        else:
            self.responses.note(time_ns, place.frame, place.file)
            if self._run is not None and not self._run.answered and not self._run.is_leading():
                # The sender follows, so its apparent requests were votes, or several responses in one record.
                self._run = None
                self.runs.pop()
            run = None if self.reverse is None else self.reverse._run
            # The first record of a connection is usually the Raft handshake, which has the size of a response.
            if run is not None and not is_first and time_ns - run._last_ns <= _PAUSE_NS:
                run.answered += 1
            if self.reverse is not None and 0 < self.reverse._entries_ns <= time_ns:
                self.reverse._acknowledged(time_ns)
        if time_ns > self._last_ns or place > self.last:
            self.last, self._last_ns = place, time_ns
        if is_turn or self._was_response:
            self.last_turn_ns = time_ns
        run = self._run
        if run is not None and run._last_ns == time_ns and run.last == place and run.is_leading():
            self._leading_ns[self.sender] = place.time_ns

    def _acknowledged(self, time_ns: int) -> None:
        elapsed_ns, self._entries_ns = time_ns - self._entries_ns, 0
        if self._is_slow or elapsed_ns >= _SLOW_NS:
            self._is_slow = self.slow.add(time_ns, elapsed_ns)

    def _request(self, size: int, place: Place, time_ns: int, is_turn: bool) -> None:
        self.throughput.add(size, place)
        # A connection's first records are held until it proves to be Raft, so their responses may have come first.
        is_late = self.reverse is not None and self.reverse._last_ns > time_ns
        if size >= _MIN_CUT and not (self._entries_ns and is_turn) and not is_late:
            self._entries_ns = time_ns
        run = self._run
        interval_ns = 0 if run is None else time_ns - run._last_ns
        is_vote = size == _VOTE and is_turn
        # A pause between two connections is the receiver's downtime, which says nothing about the sender's timer.
        if _MIN_INTERVAL_NS <= interval_ns <= time_ns - self._opened_ns and not is_vote:
            self._measure(size, time_ns, interval_ns)
        pause_ns = _PAUSE_NS if interval_ns <= _MAX_MEAN_NS else self._learn_pause()
        if run is None or is_vote or interval_ns > pause_ns:
            run = self._run = self._next_run(place, interval_ns, is_vote)
        elif interval_ns >= _MIN_INTERVAL_NS:
            self.intervals.append(interval_ns)
            if pause_ns > _PAUSE_NS:
                run._mean_ns = pause_ns * 16 // 25  # the ratio of `_MAX_MEAN_NS` to `PAUSE_NS`
        if time_ns > run._last_ns or place > run.last:
            run.last, run._last_ns = place, time_ns
        run.turns += is_turn

    def _next_run(self, place: Place, interval_ns: int, is_vote: bool) -> Run:
        run, before = Run(place), self._run
        if before is not None and not is_vote:
            run.pause_ns = interval_ns if before.is_leading() else max(interval_ns, before.pause_ns)
        if before is not None and not before.is_leading():
            self.runs.pop()
        self.runs.append(run)
        return run

    def _measure(self, size: int, time_ns: int, interval_ns: int) -> None:
        """Record what a request reveals about the heartbeat interval.

        A leader's timer fires once per interval, and sends a heartbeat if no request was sent for a whole interval.
        """
        if interval_ns > (_MAX_PAUSE_NS if size > _MAX_VOTE else _MAX_MEAN_NS):
            return
        if size <= _MAX_HEARTBEAT:
            since_ns, self._heartbeat_ns = time_ns - self._heartbeat_ns, time_ns
            self._has_fast_timer = self._has_fast_timer or interval_ns <= _PAUSE_NS
            # Entries in between suppressed one heartbeat. It may have been two, unless the pause was long, but that
            # error matters only if it makes default timers look slow.
            if since_ns <= (2 * interval_ns if interval_ns > _DEFAULT_PAUSE_NS else interval_ns * 7 // 5):
                self.heartbeats.append(since_ns if since_ns == interval_ns else since_ns // 2)
                return
        # Under steady writes there are no heartbeats. Pause after pause then shows slow timers, rather than a stall.
        may_be_stall = self._has_fast_timer or size <= _MAX_HEARTBEAT  # after a stall, a heartbeat is overdue
        if interval_ns > _PAUSE_NS and self._run is not None and not (may_be_stall and self._run.is_leading()):
            self.heartbeats.append(interval_ns)

    def _learn_pause(self) -> int:
        measured_ns = lower_quartile(self.heartbeats)
        if measured_ns is not None:
            self._measured_ns[self.sender] = self._measured_ns[self.receiver.host] = measured_ns
        return self.pause_ns()

    def pause_ns(self) -> int:
        """Return the longest pause between the requests of a healthy leader."""
        return max(self._measured_ns.get(self.sender, 0) * 5 // 2, _PAUSE_NS)

    def _burst(self, size: int, place: Place, time_ns: int, is_turn: bool) -> None:
        # On a slow link the records of one message also start far apart, but with no idle time before them.
        if time_ns - self._last_ns > _BURST_PAUSE_NS and (is_turn or size < _MIN_CUT):
            if self._burst_bytes >= _MIN_BURST:
                self._bursts.extend(self._current_burst())
            self._burst_first, self._burst_bytes = place, 0
            self._burst_sizes.clear()
        self._burst_bytes += size
        self._burst_sizes[size] = self._burst_sizes.get(size, 0) + 1

    def _current_burst(self) -> list[Burst]:
        if self._burst_bytes < _MIN_BURST:
            return []
        totals = {size: size * count for size, count in self._burst_sizes.items()}
        usual = max(totals, key=totals.__getitem__)
        is_one_message = usual >= _MIN_CUT and 2 * totals[usual] >= self._burst_bytes
        records = sum(self._burst_sizes.values())
        return [Burst(self._burst_first, self.last, records, self._burst_bytes, is_one_message)]

    def bursts(self) -> list[Burst]:
        """Return the bursts of 8 KiB or more, in chronological order."""
        return [*self._bursts, *self._current_burst()]

    def latest_bursts(self) -> Iterator[Burst]:
        """Yield the bursts that are complete, the latest first."""
        return reversed(self._bursts)

    def leading(self) -> list[Run]:
        """Return the runs in which the sender acted as leader, in chronological order."""
        return [run for run in self.runs if run.is_leading()]

    def forget(self, before_ns: int) -> None:
        """Drop the history that ended before a time, except the last run."""
        while len(self.runs) > 1 and self.runs[1].last.time_ns < before_ns:
            self.runs.popleft()
        while self._bursts and self._bursts[0].last.time_ns < before_ns:
            self._bursts.popleft()
        while self.latest and (end := self.latest[0].end) and end.place.time_ns < before_ns:
            self.latest.popleft()
        self.responses.timeline().forget(before_ns)
        self.connections.forget(before_ns)


def _is_response(size: int, previous: bool | None) -> bool:
    """Whether a record holds responses.

    A record with several responses can look like a request. In that case `previous`, the result for the preceding
    record, decides.
    """
    if size <= _MAX_RESPONSE:
        return True
    return size > _MAX_HEARTBEAT and previous is not False and size in SEVERAL_RESPONSES


def lower_quartile(intervals: Collection[int]) -> int | None:
    """Return the measurement to trust, since stalls and writes only lengthen an interval; None if there are too few."""
    return sorted(intervals)[len(intervals) // 4] if len(intervals) >= _MIN_SAMPLES else None


def feed_links(
    records: Iterable[TlsRecord],
    links: dict[ObservedConnection, tuple[EncryptedLink, int]],
    unknown: Callable[[TlsRecord], None],
) -> None:
    """Add each record to the link of its connection, or pass it to `unknown`, which may add to `links`.

    `links` maps each connection to its link, and to the link's record count at the time the connection was added.
    """
    for record in records:
        known = links.get(record.connection)
        if known is None:
            unknown(record)
            continue
        size = record.size
        if record.by_client and size >= _MIN_MESSAGE:
            link, before = known
            link._take(size, record.place, record.is_turn, link.records == before)
            link.proven += link.records - before == _IN_USE
