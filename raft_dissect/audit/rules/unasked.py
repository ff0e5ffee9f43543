"""EL-14 and REPL-11: servers send no more responses than they receive requests."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import MOST, kept
from raft_dissect.util.units import counted
from raft_dissect.values.steady import GOING_ON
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
_MOST_KEPT = 1024
_AT_ONCE = 64
"""Requests evicted together, because each eviction shifts the whole list."""
_REQUESTS = {
    table.APPEND_ENTRIES_RESULT: (table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT),
    table.REQUEST_VOTE_RESULT: (table.REQUEST_VOTE,),
}
_TYPES = {*_REQUESTS, *(asked for types in _REQUESTS.values() for asked in types)}


class _Said:
    """The number of messages of one type on one connection."""

    __slots__ = ("count", "latest", "line")

    def __init__(self, line: Coverage) -> None:
        self.line = line
        self.count = 0
        self.latest: list[tuple[int, int]] | None = []
        """The time and ordinal of recent requests; None once the connection has closed."""

    def until(self, time_ns: int) -> int:
        """Return an upper bound for the number of messages up to `time_ns`."""
        return next((before for when_ns, before in self.latest or () if when_ns > time_ns), self.count)


class _Sent:
    """The number of messages of each type from one server to another."""

    __slots__ = ("changes", "counts", "lines")

    def __init__(self) -> None:
        self.lines: list[Coverage] = []
        """The connections included in `counts`."""
        self.changes = -1
        """`ClusterCoverage.changes` when `connections` was last updated."""
        self.counts = dict.fromkeys(_TYPES, 0)


class UnaskedRules(Group):
    going_on = GOING_ON

    def begin(self) -> None:
        self._said: dict[tuple[int, int], _Said] = {}  # by stream and message type
        self._sent: dict[tuple[int | None, int | None], _Sent] = {}  # by sender and receiver
        self._allowed: dict[tuple[int, int, int], int] = {}  # known surplus, by sender, receiver and type

    def append_entries(self, step: Step) -> None:
        """Count a request. Also handles InstallSnapshot and RequestVote."""
        said = self._says(step)
        if said.latest is not None:
            said.latest.append((step.place.time_ns, said.count - 1))
            if len(said.latest) > _MOST_KEPT + _AT_ONCE:
                del said.latest[:-_MOST_KEPT]

    install_snapshot = append_entries
    request_vote = append_entries

    def append_entries_result(self, step: Step) -> None:
        self._answers(step, RESULTS)

    def request_vote_result(self, step: Step) -> None:
        self._answers(step, VOTES)

    def _says(self, step: Step, times: int = 1) -> _Said:
        """Count `times` messages like `step`."""
        key = step.line.number, step.type
        said = self._said.get(key)
        if said is None:
            said = self._said[key] = _Said(step.line)
            if len(self._said) > MOST:
                self._forget(next(iter(self._said)))
        said.count += times
        sent = self._sent.get((step.sender, step.receiver))
        if sent is not None and step.line in sent.lines:
            sent.counts[step.type] += times
        return said

    def _forget(self, key: tuple[int, int]) -> None:
        said = self._said.pop(key)
        sent = self._sent.get((said.line.sender, said.line.receiver))
        if sent is not None and said.line in sent.lines:
            sent.counts[key[1]] -= said.count

    def passed(self, step: Step, times: int) -> None:
        self._says(step, times)

    def closed(self, line: Coverage, place: Place, reason: StreamEnd) -> None:  # noqa: ARG002  # the hook's signature
        """Drop the request times of a closed connection, and keep only its counts."""
        for type_ in _TYPES:
            said = self._said.get((line.number, type_))
            if said is not None:
                said.latest = None

    def _count(self, lines: list[Coverage], types: tuple[int, ...], until_ns: int) -> int:
        """Count the messages of these types on these connections up to `until_ns`."""
        count = 0
        for line in lines:
            for type_ in types:
                said = self._said.get((line.number, type_))
                if said is not None:
                    count += said.until(until_ns)
        return count

    def _counts(self, sender: int, receiver: int) -> dict[int, int]:
        """Return the number of messages so far from `sender` to `receiver`, by type."""
        known, pair = self.knowledge.lines, (sender, receiver)
        sent = self._sent.get(pair) or kept(self._sent, pair, _Sent)
        if sent.changes != known.changes:
            lines = known.between(sender, receiver)
            self._add(sent, set(lines).difference(sent.lines), 1)
            self._add(sent, set(sent.lines).difference(lines), -1)
            sent.lines, sent.changes = list(lines), known.changes
        return sent.counts

    def _add(self, sent: _Sent, lines: set[Coverage], times: int) -> None:
        for line in lines:
            for type_ in _TYPES:
                said = self._said.get((line.number, type_))
                if said is not None:
                    sent.counts[type_] += said.count * times

    def _answers(self, step: Step, rule: Rule) -> None:
        self._says(step)
        sender, receiver = step.sender, step.receiver
        if sender is None or receiver is None:
            return
        answers, asked = self._counts(sender, receiver)[step.type], self._counts(receiver, sender)
        surplus = answers
        for type_ in _REQUESTS[step.type]:
            surplus -= asked[type_]
        if surplus <= 0:
            self.judge.hold(rule)
            return
        key = sender, receiver, step.type
        before = self._allowed.get(key, 0)
        if self.judge.holds(rule, surplus <= before):
            return
        self._allowed[key] = surplus
        self.judge.later(partial(self._unasked, step, rule, (sender, receiver), answers, before), step.place)

    def _unasked(self, step: Step, rule: Rule, pair: tuple[int, int], answers: int, before: int) -> None:
        sender, receiver = pair
        place = step.place
        lines, order = self.knowledge.lines, self.knowledge.order
        asking = lines.between(receiver, sender)
        until_ns = order.latest_ns(place, sender, receiver, 0)
        if not asking or until_ns is None:
            self.judge.skip(rule, "other_direction")
            return
        first = min(line.first for line in asking)
        reason = lines.hides_since(receiver, sender, first, place)
        if not all(line.from_start for line in asking) or place.time_ns - first.time_ns < GRACE_NS:
            reason = "begun_midway"
        if self.judge.skips(rule, reason):
            return
        requests = self._count(asking, _REQUESTS[step.type], until_ns)
        if self.judge.holds(rule, answers - requests <= before):
            return
        responses = counted(answers, f"{step.message.name} message")
        self.judge.find(
            rule,
            place,
            f"Server {sender} sent {responses} to server {receiver}, but was sent only {counted(requests, 'request')}.",
            Subject(sender, receiver),
        )
