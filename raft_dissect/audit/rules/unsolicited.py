"""EL-14 and REPL-11: a server never sends more responses than the number of requests that it received."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import MAX_ITEMS, get_or_create
from raft_dissect.util.units import counted
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place, StreamEnd

_ORDER = (
    "Only totals are compared, so an unanswered request can mask an extra response. Requests captured more than a "
    "round trip after the response are not counted. Responses in the first three seconds may belong to requests from "
    "before the capture."
)
VOTES = Rule(
    "EL-14",
    "A voter responds once per request",
    "warning",
    "A server sends a candidate no more RequestVoteResult messages than it was sent RequestVote messages.",
    "all releases",
    "All connections from the candidate to the voter, from their start.",
    _ORDER,
    "Server 2 sent 4 RequestVoteResult messages to server 3, but was sent only 3 requests.",
    "An unsolicited vote can be counted in another round, so a minority can elect a leader.",
    fault="Unsolicited vote response",
)
RESULTS = Rule(
    "REPL-11",
    "A follower responds once per request",
    "warning",
    "A server sends a leader no more AppendEntriesResult messages than it was sent AppendEntries and InstallSnapshot "
    "messages.",
    "all releases",
    "All connections from the leader to the follower, from their start.",
    _ORDER,
    "Server 2 sent 41 AppendEntriesResult messages to server 1, but was sent only 40 requests.",
    "The leader can mistake a duplicate for a new acknowledgement, and count a replica that does not exist.",
    fault="Unsolicited AppendEntries response",
)
_MAX_RETAINED = 1024
_AT_ONCE = 64
"""The number of requests to evict at once, because each eviction shifts the whole list."""
_REQUESTS = {
    table.APPEND_ENTRIES_RESULT: (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT),
    table.REQUEST_VOTE_RESULT: (table.REQUEST_VOTE,),
}
_TYPES = {*_REQUESTS, *(requested for types in _REQUESTS.values() for requested in types)}


class _StreamCount:
    """The number of messages of one type on one connection."""

    __slots__ = ("count", "coverage", "latest")

    def __init__(self, coverage: Coverage) -> None:
        self.coverage = coverage
        self.count = 0
        self.latest: list[tuple[int, int]] | None = []
        """The time and sequence number of each recent request; None once the connection has closed."""

    def until(self, time_ns: int) -> int:
        """Return an upper bound for the number of messages up to `time_ns`."""
        return next((before for when_ns, before in self.latest or () if when_ns > time_ns), self.count)


class _PairCount:
    """The number of messages of each type from one server to another."""

    __slots__ = ("changes", "connections", "counts")

    def __init__(self) -> None:
        self.connections: list[Coverage] = []
        """The connections included in `counts`."""
        self.changes = -1
        """The value of `ClusterCoverage.changes` when `connections` was last updated."""
        self.counts = dict.fromkeys(_TYPES, 0)


class UnsolicitedRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._counters: dict[tuple[int, int], _StreamCount] = {}  # by stream and message type
        self._sent: dict[tuple[int | None, int | None], _PairCount] = {}  # by sender and receiver
        self._allowed: dict[tuple[int, int, int], int] = {}  # known surplus, by sender, receiver and type

    def append_entries(self, step: Step) -> None:
        """Count a request. Also handles InstallSnapshot and RequestVote."""
        counter = self._add_messages(step)
        if counter.latest is not None:
            counter.latest.append((step.place.time_ns, counter.count - 1))
            if len(counter.latest) > _MAX_RETAINED + _AT_ONCE:
                del counter.latest[:-_MAX_RETAINED]

    install_snapshot = append_entries
    request_vote = append_entries

    def append_entries_result(self, step: Step) -> None:
        self._check_response(step, RESULTS)

    def request_vote_result(self, step: Step) -> None:
        self._check_response(step, VOTES)

    def _add_messages(self, step: Step, times: int = 1) -> _StreamCount:
        """Count `times` messages that are equivalent to `step`."""
        key = step.coverage.number, step.type
        counter = self._counters.get(key)
        if counter is None:
            counter = self._counters[key] = _StreamCount(step.coverage)
            if len(self._counters) > MAX_ITEMS:
                self._forget(next(iter(self._counters)))
        counter.count += times
        sent = self._sent.get((step.sender, step.receiver))
        if sent is not None and step.coverage in sent.connections:
            sent.counts[step.type] += times
        return counter

    def _forget(self, key: tuple[int, int]) -> None:
        counter = self._counters.pop(key)
        sent = self._sent.get((counter.coverage.sender, counter.coverage.receiver))
        if sent is not None and counter.coverage in sent.connections:
            sent.counts[key[1]] -= counter.count

    def bypassed(self, step: Step, times: int) -> None:
        self._add_messages(step, times)

    def closed(self, coverage: Coverage, place: Place, reason: StreamEnd) -> None:  # noqa: ARG002  # the hook's signature
        """Drop the request times of a closed connection, and keep only its counts."""
        for type_ in _TYPES:
            counter = self._counters.get((coverage.number, type_))
            if counter is not None:
                counter.latest = None

    def _count(self, connections: list[Coverage], types: tuple[int, ...], until_ns: int) -> int:
        """Count the messages of these types on these connections up to `until_ns`."""
        count = 0
        for coverage in connections:
            for type_ in types:
                counter = self._counters.get((coverage.number, type_))
                if counter is not None:
                    count += counter.until(until_ns)
        return count

    def _counts(self, sender: int, receiver: int) -> dict[int, int]:
        """Return the number of messages so far from `sender` to `receiver`, by type."""
        known, pair = self.knowledge.connections, (sender, receiver)
        sent = self._sent.get(pair) or get_or_create(self._sent, pair, _PairCount)
        if sent.changes != known.changes:
            connections = known.between(sender, receiver)
            self._add(sent, set(connections).difference(sent.connections), 1)
            self._add(sent, set(sent.connections).difference(connections), -1)
            sent.connections, sent.changes = list(connections), known.changes
        return sent.counts

    def _add(self, sent: _PairCount, connections: set[Coverage], times: int) -> None:
        for coverage in connections:
            for type_ in _TYPES:
                counter = self._counters.get((coverage.number, type_))
                if counter is not None:
                    sent.counts[type_] += counter.count * times

    def _check_response(self, step: Step, rule: Rule) -> None:
        self._add_messages(step)
        sender, receiver = step.sender, step.receiver
        if sender is None or receiver is None:
            return
        responses_sent, requested = self._counts(sender, receiver)[step.type], self._counts(receiver, sender)
        surplus = responses_sent
        for type_ in _REQUESTS[step.type]:
            surplus -= requested[type_]
        if surplus <= 0:
            self.judge.hold(rule)
            return
        key = sender, receiver, step.type
        before = self._allowed.get(key, 0)
        if self.judge.holds(rule, surplus <= before):
            return
        self._allowed[key] = surplus
        self.judge.later(
            partial(self._check_surplus, step, rule, (sender, receiver), responses_sent, before), step.place
        )

    def _check_surplus(self, step: Step, rule: Rule, pair: tuple[int, int], responses_sent: int, before: int) -> None:
        sender, receiver = pair
        place = step.place
        connections, order = self.knowledge.connections, self.knowledge.order
        incoming = connections.between(receiver, sender)
        until_ns = order.latest_ns(place, sender, receiver, 0)
        if not incoming or until_ns is None:
            self.judge.skip(rule, "other_direction")
            return
        first = min(coverage.first for coverage in incoming)
        reason = connections.missing_since(receiver, sender, first, place)
        if not all(coverage.from_start for coverage in incoming) or place.time_ns - first.time_ns < GRACE_NS:
            reason = "begun_midway"
        if self.judge.skips(rule, reason):
            return
        requests = self._count(incoming, _REQUESTS[step.type], until_ns)
        if self.judge.holds(rule, responses_sent - requests <= before):
            return
        responses = counted(responses_sent, f"{step.message.name} message")
        self.judge.find(
            rule,
            place,
            f"Server {sender} sent {responses} to server {receiver}, but was sent only {counted(requests, 'request')}.",
            Subject(sender, receiver),
        )
