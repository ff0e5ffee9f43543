"""Tracks leadership transfers: the outcome of each, and the likely reason for a failure."""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Transfer
from raft_dissect.cluster.tail import tail_since
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.facts import Election, Leadership, Refusal, ServerName, TransferOutcome, TransferReason
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

_SOON_NS = 1_000_000_000
"""A transfer succeeds within this time or not at all. C-Raft allows it one election timeout, which is at least 1 s."""
_QUEUED_NS = 200_000_000
"""Messages that the old leader sent before it learned of the election arrive within this time."""


class _Handover:
    """One TimeoutNow message, and its target's reaction."""

    def __init__(self, message: Message, leader: Server, target: Server, obstacle: TransferReason) -> None:
        self.place = message.place
        self.term = message.fields.get("term", 0)
        self.leader = leader
        self.target = target
        self.obstacle = obstacle
        """The reason why the target could not take over, as known when the message was sent."""
        self.lost = False
        """Whether a connection between leader and target ended before the target requested votes."""
        self.terms: set[int] = set()
        """The terms for which the target requested votes."""


class _Verdict(NamedTuple):
    """The outcome of a transfer."""

    outcome: TransferOutcome
    reason: TransferReason | None = None
    led: Place | None = None
    refused: tuple[Refusal, ...] = ()


class _TermIndex:
    """Elections and leaderships, indexed by term."""

    def __init__(self, elections: Sequence[Election], leaderships: Sequence[Leadership]) -> None:
        self._rounds: dict[tuple[int, ServerName], list[Election]] = {}
        self._leaders: dict[int, list[Leadership]] = {}
        for election in elections:
            self._rounds.setdefault((election.term, election.candidate), []).append(election)
        for leadership in leaderships:
            self._leaders.setdefault(leadership.term, []).append(leadership)
        self._terms = sorted(self._leaders)

    def rounds(self, candidate: ServerName, terms: Iterable[int]) -> list[Election]:
        """Return a candidate's rounds in the given terms, in capture order."""
        found = [election for term in terms for election in self._rounds.get((term, candidate), ())]
        return sorted(found, key=lambda election: election.place)

    def leaders(self, term: int) -> Sequence[Leadership]:
        return self._leaders.get(term, ())

    def next_leader(self, term: int, place: Place) -> Leadership | None:
        """Return the first leadership with a higher term that starts after `place`."""
        terms = self._terms
        later = (
            leadership for at in range(bisect_right(terms, term), len(terms)) for leadership in self._leaders[terms[at]]
        )
        return next((leadership for leadership in later if leadership.first > place), None)


class Transfers:
    """Tracks leadership transfers. TimeoutNow has no response: its only effect is that the target starts an election.

    The target silently ignores the message unless it is a voter, follows the sender, has no later term, and its log
    ends exactly at the entry that the message specifies.
    """

    def __init__(self, trackers: Analysis) -> None:
        self._trackers = trackers
        self._handovers: list[_Handover] = []
        self._latest: dict[Server, _Handover] = {}

    def hooks(self, type_: int) -> Iterator[Hook]:
        if type_ == table.TIMEOUT_NOW:
            yield self._timeout_now
        elif type_ == table.REQUEST_VOTE:
            yield self._request

    def _timeout_now(self, message: Message, leader: Server, target: Server) -> None:
        handover = self._latest[target] = _Handover(message, leader, target, self._obstacle(message, leader, target))
        self._handovers.append(handover)

    def _request(self, message: Message, sender: Server, _receiver: Server) -> None:
        if sender in self._latest and message.fields.get("disrupt_leader"):
            term = message.fields["term"]
            if term > self._latest[sender].term:
                self._latest[sender].terms.add(term)

    def _obstacle(self, message: Message, leader: Server, target: Server) -> TransferReason:
        trackers = self._trackers
        stored = trackers.logs.highest(target)
        if trackers.membership.is_no_voter(target, stored):
            return "not_a_voter"
        if trackers.terms.current(target) > message.fields.get("term", 0):
            return "stale_term"
        if (
            stored
            and trackers.replication.sees_responses(leader, target)
            and stored < message.fields.get("last_log_index", 0)
        ):
            return "log_behind"
        return "unknown"

    def closed(self, sender: Server, receiver: Server, place: Place) -> None:
        for leader, target in ((sender, receiver), (receiver, sender)):
            handover = self._latest.get(target)
            if handover is None or handover.leader is not leader or handover.terms:
                continue
            if place.time_ns - handover.place.time_ns < _SOON_NS:
                handover.lost = True

    def forget(self, before_ns: int) -> None:
        self._handovers = [handover for handover in self._handovers if handover.place.time_ns >= before_ns]
        self._latest = {
            server: handover for server, handover in self._latest.items() if handover.place.time_ns >= before_ns
        }

    def transfers(
        self, elections: Sequence[Election], leaderships: Sequence[Leadership], end: Place, since_ns: int | None = None
    ) -> tuple[Transfer, ...]:
        """Return the transfers in capture order; with `since_ns`, only the recent ones.

        `end` is the end of the capture.
        """
        latest = tail_since(self._handovers, lambda handover: handover.place.time_ns, since_ns)
        if not latest:
            return ()
        found, index = [], _TermIndex(elections, leaderships)
        for handover in latest:
            verdict = self._verdict(handover, index, end)
            found.append(
                Transfer(
                    handover.leader.name,
                    handover.target.name,
                    handover.term,
                    verdict.outcome,
                    None if verdict.led is None else (verdict.led.time_ns - handover.place.time_ns) / 1e9,
                    handover.place,
                    verdict.reason,
                    verdict.refused,
                    verdict.led,
                )
            )
        return tuple(sorted(found, key=lambda transfer: transfer.place))

    def _verdict(self, handover: _Handover, index: _TermIndex, end: Place) -> _Verdict:
        first = self._led(handover)
        if first is not None:
            return _Verdict("done", led=first)
        pending = end.time_ns - handover.place.time_ns < _SOON_NS
        if handover.terms:
            verdict = _failed(handover, index)
            return _Verdict("unknown") if pending and verdict.reason == "unknown" else verdict
        if pending or handover.target.resolved.first_seen is None:
            return _Verdict("unknown")
        reason = handover.obstacle
        return _Verdict("ignored", "connection_lost" if reason == "unknown" and handover.lost else reason)

    def _led(self, handover: _Handover) -> Place | None:
        """Return the target's first message as leader, if the transfer caused it."""
        for term in sorted(handover.terms):
            first = self._trackers.leaders.first_of(term)
            if first is not None and first[0].resolved is handover.target.resolved:
                return first[1]
        if handover.terms:
            return None
        # The target's vote requests may be missing from the capture.
        first = self._trackers.leaders.first_of(handover.term + 1)
        if first is None or first[0].resolved is not handover.target.resolved:
            return None
        return first[1] if 0 <= first[1].time_ns - handover.place.time_ns < _SOON_NS else None


def _failed(handover: _Handover, index: _TermIndex) -> _Verdict:
    """Return the reason why a target that requested votes did not become leader."""
    leader, target = handover.leader.name, handover.target.name
    rounds = index.rounds(target, handover.terms)
    answered = [election for election in rounds if election.granted or election.refused]
    if answered and len(answered[-1].refused) > len(answered[-1].granted):
        return _Verdict("failed", "refused", refused=answered[-1].refused)
    asked_ns = max((election.place.time_ns for election in rounds), default=handover.place.time_ns)
    for leadership in index.leaders(handover.term):
        if leadership.leader == leader and leadership.last.time_ns - asked_ns >= _QUEUED_NS:
            return _Verdict("failed", "old_leader_went_on")
    later = index.next_leader(handover.term, handover.place)
    if later is not None and later.leader != target:
        return _Verdict("failed", "other_leader")
    return _Verdict("failed", "unknown")
