"""Tracks replication from one leader to one follower: counters, latencies and lag."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from raft_dissect.cluster.replication.catchups import CatchUpState
from raft_dissect.cluster.replication.extents import Extent
from raft_dissect.cluster.replication.lags import Lags
from raft_dissect.cluster.replication.recoveries import Recoveries
from raft_dissect.cluster.replication.requests import PendingRequests
from raft_dissect.observed.slow_writes import SLOW_NS, SlowWrites
from raft_dissect.util.percentiles import Histogram
from raft_dissect.values import Place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.replication.commits import LeaderLog
    from raft_dissect.cluster.replication.extents import EntrySignature
    from raft_dissect.cluster.replication.requests import Request
    from raft_dissect.cluster.replication.silences import Silences
    from raft_dissect.cluster.servers.registry import Server

_MAX_UNREQUESTED = 1024
"""Maximum number of terms for which responses to uncaptured requests are retained."""
_MAX_EARLY = 64
"""Maximum number of retained results whose requests may still arrive once a lost segment is retransmitted."""
_MIN_WAIT_NS = 1_000_000_000
"""A request this close to the end of the capture may still get its response."""
_SILENT_NS = 2_000_000_000
"""A follower counts as silent after this long without a response. This exceeds the maximum reassembly delay of 1 s."""
_SILENT_REQUESTS = 4
"""Minimum number of unanswered requests for a follower to count as silent. A dqlite leader sends one every 500 ms."""
_STALL_NS = 1_000_000_000
"""If a response that needs no disk write takes this long, the follower or the network has stalled."""
_MOMENT_NS = 10_000_000
"""Writes acknowledged within this time count as one sample, because a single disk stall delays all of them."""
_COMMAND, _SLOW_NS = table.COMMAND, SLOW_NS  # C constants in the compiled build
_NO_COUNTS: dict[int, int] = {}
_NOTHING: list[Any] = []
_NO_TERMS: dict[int, tuple[Place, Place]] = {}
"""Shared empty containers, replaced on first use. A large cluster has thousands of pairs that never need them."""


class Overwrite:
    """Entries in a follower's log that a leader overwrote."""

    def __init__(self, leader: Server, follower: Server, replaced: tuple[int, int], request: Request) -> None:
        self.leader = leader
        self.follower = follower
        self.term = request.term
        self.first_index, self.entries = replaced
        self.place = Place(request.time_ns, request.frame, request.file)


class Progress:
    __slots__ = (
        "_early",
        "_is_slow",
        "_is_synced",
        "_request_number",
        "_requested_ns",
        "_resent_index",
        "_responded_ns",
        "_sent",
        "_silences",
        "_stalled_ns",
        "_stored_ns",
        "again",
        "answered",
        "bytes",
        "catch_ups",
        "commands",
        "cut_ns",
        "entries",
        "first_file",
        "first_frame",
        "first_ns",
        "follower",
        "heartbeats",
        "holding",
        "intervals",
        "is_silent",
        "lags",
        "last_file",
        "last_frame",
        "last_ns",
        "leader",
        "log",
        "match",
        "other_types",
        "pending",
        "recoveries",
        "replaced",
        "requests",
        "resent_since",
        "sees_responses",
        "sent_ns",
        "sizes",
        "slow",
        "stores",
        "term",
        "times",
        "unread",
        "unrequested",
        "waiting",
    )

    def __init__(
        self,
        leader: Server,
        follower: Server,
        log: LeaderLog,
        holding: Extent,
        pending: list[Any],
        silences: Silences,
    ) -> None:
        self.leader = leader
        self.follower = follower
        self.log = log
        self.holding = holding
        """The entries that the follower is known to have, from any leader."""
        self.pending = pending
        """Snapshots that the follower may be installing."""
        self.term = -1
        """The term of the latest requests; -1 before the first."""
        self.match = -1
        """The follower's match index; -1 while it is unknown in this term."""
        self.resent_since: Place | None = None
        """The first of the latest requests, if they all start at `_resent_index`, which is below the match index."""
        self._resent_index = -1
        self.requests = self.heartbeats = self.answered = 0
        self.entries = self.bytes = self.again = self.commands = 0
        self.other_types = _NO_COUNTS
        self.sizes = Histogram()
        self.intervals = Histogram()
        """Nanoseconds between consecutive requests."""
        self.times = Histogram()
        """Nanoseconds from a request to its response."""
        self.stores = Histogram()
        """Like `times`, but only for requests with new entries, which the follower persists before it responds.

        There is at most one sample per `_MOMENT_NS`. Requests sent before `_stalled_ns` are excluded, because the
        follower was not responding at all then.
        """
        self.slow: SlowWrites | None = None
        """The slow samples of `stores`; None until there is one."""
        self._is_slow = False
        self.lags = Lags()
        self.recoveries = Recoveries()
        self.catch_ups: list[CatchUpState] = _NOTHING
        self.replaced: list[Overwrite] = _NOTHING
        self.waiting = PendingRequests()
        self.unread = 0
        """Pending requests that were truncated by the capture, so that results cannot be matched to them by index."""
        self.cut_ns = 0
        """When the capture last truncated a request or a result, so that neither lag nor latency was measured."""
        self.unrequested = _NO_TERMS
        """For each term, the first and the last successful result that matches no captured request."""
        self.sees_responses = False
        """Whether the follower's responses are being captured."""
        self.first_ns = self.first_frame = self.first_file = 0
        self.last_ns = self.last_frame = self.last_file = 0
        self._sent = Extent()
        self.sent_ns = -1
        """When the last request of this term was sent, in nanoseconds since the epoch; -1 if unknown."""
        self._responded_ns = -1
        self._requested_ns = -1
        """When the first request after the last response was sent.

        If no request has followed that response, the value is at most `_responded_ns`.
        """
        self._request_number = 0
        """The sequence number of that request."""
        self._stalled_ns = -1
        self._stored_ns = -1
        self._silences = silences
        self.is_silent = False
        self._is_synced = False
        """Whether every future response must belong to a captured request, so that latencies can be trusted."""
        self._early: list[tuple[int, int, int]] = _NOTHING

    def append(
        self,
        term: int,
        index: int,
        index_term: int,
        commit: int,
        words: Sequence[EntrySignature],
        time_ns: int,
        frame: int,
        file: int,
    ) -> None:
        """Record an AppendEntries request whose previous log entry has the given `index` and `index_term`."""
        if term != self.term:
            self._begin(term)
        self.count(words, time_ns, frame, file)
        if self.sent_ns >= 0 and time_ns >= self.sent_ns:
            self.intervals.add(time_ns - self.sent_ns)
        self.sent_ns = time_ns
        log = self.log
        log.sent(index, index_term, commit, words, time_ns, frame, file)
        again = self._sent.put(index, words) if words else 0
        self.again += again
        if not again or index >= self.match:
            self.resent_since = None
        elif self.resent_since is None or index != self._resent_index:
            self.resent_since, self._resent_index = Place(time_ns, frame, file), index
        if self.match >= 0:
            self.lags.note(log, self.match, time_ns, frame, file)
        waiting = self.waiting
        if not self._is_synced and self._responded_ns >= 0 and not len(waiting):
            self._is_synced = True
        writes = len(words) > again
        due = time_ns >= self._responded_ns and not (words and self.pending)
        waiting.add(term, index, index_term, words, writes, due, time_ns, frame, file)
        if self._early:
            self._answered_early(time_ns)
        if self._requested_ns <= self._responded_ns:
            self._requested_ns = time_ns
            self._request_number = waiting.number
        elif time_ns - self._requested_ns >= _SILENT_NS and not self.is_silent:
            self._check_silence(Place(time_ns, frame, file))

    def _check_silence(self, place: Place) -> None:
        """Mark the follower as silent after enough unanswered requests.

        This does not apply if a snapshot or a one-directional capture explains the missing responses.
        """
        if not self.sees_responses or self.pending:
            self._requested_ns = -1
        elif self.waiting.number - self._request_number >= _SILENT_REQUESTS:
            self._silences.begin(self, self._requested_ns, place)

    def count(self, words: Sequence[EntrySignature], time_ns: int, frame: int, file: int) -> None:
        if not self.requests or time_ns < self.first_ns:
            self.first_ns, self.first_frame, self.first_file = time_ns, frame, file
        if not self.requests or time_ns > self.last_ns or (time_ns == self.last_ns and frame > self.last_frame):
            self.last_ns, self.last_frame, self.last_file = time_ns, frame, file
        self.requests += 1
        if not words:
            self.heartbeats += 1
        for _, kind, size in words:
            self.entries += 1
            self.bytes += size
            self.sizes.add(size)
            if kind == _COMMAND:
                self.commands += 1
            else:
                if self.other_types is _NO_COUNTS:
                    self.other_types = {}
                self.other_types[kind] = self.other_types.get(kind, 0) + 1

    def late(self, term: int, index: int, index_term: int, words: tuple[EntrySignature, ...], place: Place) -> None:
        """Count a request from an earlier term. It reveals nothing about the leader's log and will be rejected."""
        self.count(words, *place)
        time_ns, frame, file = place
        self.waiting.add(term, index, index_term, words, False, False, time_ns, frame, file)

    def count_cut(self, entries: int, size: int, place: Place) -> None:
        """Count a request that was truncated in the capture. Its result cannot be matched by index."""
        self.count((), *place)
        self.heartbeats -= entries > 0
        self.entries += entries
        self.bytes += size
        self.unread += 1
        self.cut_ns = place.time_ns
        self.lost()

    def _begin(self, term: int) -> None:
        self.term = term
        self.match = self.recoveries.target = -1
        self.sent_ns = -1
        self.waive_responses()
        if self.catch_ups and self.catch_ups[-1].term != term:  # a rejection can be framed before its request
            self.catch_ups[-1].over = True
        if self.log.term != term:
            self.log.begin(term)

    def success(self, term: int, index: int, first_ns: int, time_ns: int, frame: int, file: int) -> None:
        """Record a successful result: the follower has all entries up to `index`."""
        self.sees_responses = True
        if time_ns > self._responded_ns:
            self._responded_ns = time_ns
        request = self.waiting.answered(term, index)
        if request is None:
            self._unmatched(term, index, first_ns, Place(time_ns, frame, file))
        else:
            self.answered += 1
            end = request.end
            if index >= end:
                self._has(request)
            if index == end and request.words:
                self._is_synced = True
            elapsed = first_ns - request.time_ns
            if elapsed >= _STALL_NS and not request.writes:
                self._stalled_ns = first_ns
            if self._is_synced and index <= end and elapsed >= 0:
                self.times.add(elapsed)
                if request.writes and first_ns - self._stored_ns >= _MOMENT_NS and request.time_ns >= self._stalled_ns:
                    self._stored_ns = first_ns
                    self.stores.add(elapsed)
                    if self._is_slow or elapsed >= _SLOW_NS:
                        self.slow = self.slow or SlowWrites()
                        self._is_slow = self.slow.add(first_ns, elapsed)
        if term == self.term:
            self._reached(request, index, time_ns, frame, file)

    def _has(self, request: Request) -> None:
        """Record that the follower has the entries in a request, as well as the preceding entry."""
        holding = self.holding
        holding.replaced = None
        holding.holds(request.index, request.index_term)
        if request.words:
            holding.put(request.index, request.words)
        if holding.replaced is not None:
            self.replaced = self.replaced or []
            self.replaced.append(Overwrite(self.leader, self.follower, holding.replaced, request))

    def _reached(self, request: Request | None, index: int, time_ns: int, frame: int, file: int) -> None:
        """Advance the follower's match index in the current term."""
        log = self.log
        if log.term != self.term:
            return
        if index > log.end:
            index = log.end
        if index > self.match:
            self.match = index
            log.acknowledged(index, time_ns)
            self.recoveries.acknowledged(index, log.end, time_ns, frame, file)
            # Requests normally sample the lag, but none leaves a leader whose socket to this follower is full.
            if index < log.end and self.sent_ns >= 0 and time_ns - self.sent_ns >= _STALL_NS:
                self.lags.note(log, index, time_ns, frame, file)
        if self.catch_ups and not self.catch_ups[-1].over:
            accepted = None if request is None else request.index
            self.catch_ups[-1].accepted(accepted, self.match, log.end, Place(time_ns, frame, file))

    def _unmatched(self, term: int, index: int, first_ns: int, place: Place) -> None:
        """Handle a successful result that matches no request so far."""
        if self.unread:
            self.unread -= 1
            self.answered += 1
        else:
            if index and (term in self.unrequested or len(self.unrequested) < _MAX_UNREQUESTED):
                self.unrequested = self.unrequested or {}
                first, last = self.unrequested.get(term, (place, place))
                self.unrequested[term] = (min(first, place), max(last, place))
            if not self.requests and self.log.term == term and 0 < index <= self.log.end:
                self.lags.note(self.log, index, place.time_ns, place.frame, place.file)
            self._early = self._early or []
            self._early.append((term, index, first_ns))
            del self._early[:-_MAX_EARLY]

    def _answered_early(self, time_ns: int) -> None:
        """Match a request that was delayed by TCP reassembly to a result that was delivered earlier."""
        self._early = [result for result in self._early if result[2] >= time_ns]
        for result in self._early:
            request = self.waiting.answered(result[0], result[1])
            if request is not None:
                self.answered += 1
                if result[1] >= request.end:
                    self._has(request)
                    if request.term == self.term == self.log.term:
                        self.match = max(self.match, request.end)
                # The last result also stands for those that exceeded `_MAX_EARLY`, until its own request arrives.
                if len(self._early) > 1 or result[1] <= request.end:
                    self._early.remove(result)
                return

    def rejected(self, term: int, index: int, first_ns: int, place: Place) -> None:
        self.sees_responses = True
        self._responded_ns = max(self._responded_ns, place.time_ns)
        self.resent_since = None
        request = self.waiting.refused(term, index)
        if request is None:
            if self.unread:
                self.unread -= 1
                self.answered += 1
        else:
            self.answered += 1
            if self._is_synced and first_ns >= request.time_ns:
                self.times.add(first_ns - request.time_ns)
        one_sided = not self.requests
        if one_sided and self.log.term == term and 0 < index <= self.log.end:
            self.lags.note(self.log, index - 1, place.time_ns, place.frame, place.file)
        if one_sided or (request is not None and request.term == term):
            if not self.catch_ups or self.catch_ups[-1].over:
                self.catch_ups = self.catch_ups or []
                self.catch_ups.append(CatchUpState(self.leader, self.follower, term, place))
            self.catch_ups[-1].refused()
        elif request is None and self.catch_ups and not self.catch_ups[-1].over and self.catch_ups[-1].term == term:
            self.catch_ups[-1].rejections += 1  # its request was not captured

    def ends_at(self, index: int) -> None:
        """Record that the follower's log ends at `index`.

        Any later entries that the follower had count as lost, unless they conflict with the leader's log.
        """
        had = min(self.holding.end, self.log.holding.end)
        term = self.holding.term_at(had)
        if self.catch_ups and had > index and term is not None and term == self.log.holding.term_at(had):
            self.catch_ups[-1].lost = max(self.catch_ups[-1].lost, had - index)

    def cut_result(self, place: Place) -> None:
        """Count a result that was truncated in the capture before its index field."""
        self.cut_ns = place.time_ns
        self.sees_responses = True
        self._requested_ns = -1
        if self.unread:
            self.unread -= 1
            self.answered += 1
        elif len(self.waiting):
            self.answered += 1
            self.forget()

    def installed(self, index: int, index_term: int | None, place: Place) -> None:
        """Record that the follower has installed a snapshot that ends at `index`."""
        self.sees_responses = True
        self._responded_ns = max(self._responded_ns, place.time_ns)
        self._is_synced = False
        if index_term is not None:
            self.holding.holds(index, index_term)
        if self.log.term == self.term and self.log.end >= 0:
            self.match = max(self.match, min(index, self.log.end))
            if self.catch_ups and not self.catch_ups[-1].over:
                self.catch_ups[-1].accepted(index, self.match, self.log.end, place)

    def snapshot(self) -> None:
        if self.catch_ups and not self.catch_ups[-1].over:
            self.catch_ups[-1].snapshot = True

    def opened(self) -> None:
        """Record that the leader opened a connection to the follower."""
        self.forget()
        self._is_synced = not self.requests

    def closed(self) -> None:
        """Record the end of the leader's connection. Its last requests may not have arrived."""
        self.waive_responses()
        self._is_synced = False

    def forget(self) -> None:
        """Drop the pending requests, because their responses may be missing from the capture or may never be sent."""
        self.waiting.clear()
        self._requested_ns = -1
        self._is_synced = False

    def waive_responses(self) -> None:
        """Stop requiring responses to the pending requests."""
        self.waiting.waive_responses()
        self._requested_ns = -1

    def forget_before(self, before_ns: int) -> None:
        """Drop the finished catch-ups, overwrites and past terms that predate `before_ns`."""
        for term in list(self.unrequested)[:-1]:
            if self.unrequested[term][1].time_ns < before_ns:
                del self.unrequested[term]
        self.catch_ups = [
            catch_up for catch_up in self.catch_ups if not catch_up.over or catch_up.place.time_ns >= before_ns
        ]
        self.replaced = [overwrite for overwrite in self.replaced if overwrite.place.time_ns >= before_ns]

    def responses_lost(self) -> None:
        """Record that the follower's responses have ended, or that some are missing from the capture."""
        self.forget()
        self.sees_responses = False

    def lost(self) -> None:
        """Record that requests may be missing from the capture."""
        self.forget()
        self.sent_ns = -1

    def unanswered(self, end_ns: int) -> int:
        """Count the requests whose required response has not arrived by `end_ns`."""
        overdue = self.waiting.overdue
        return overdue + self.waiting.due_before(end_ns - _MIN_WAIT_NS) if self.sees_responses else overdue
