"""Tracks election rounds: which servers granted or refused their vote, and the likely reason for each refusal."""

from __future__ import annotations

from bisect import insort
from collections import deque
from functools import lru_cache
from itertools import repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from raft_dissect.cluster.cache import FactCache
from raft_dissect.cluster.facts import Election, Refusal, Rejection
from raft_dissect.cluster.leadership.rounds import Request, Round
from raft_dissect.cluster.leadership.terms import FROM_LEADERS
from raft_dissect.cluster.tail import tail_since
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ElectionCause, ElectionOutcome, RefusalReason, RejectionKind, ServerName
    from raft_dissect.cluster.leadership.leaders import Leaders
    from raft_dissect.cluster.leadership.terms import Terms
    from raft_dissect.cluster.network.paths import Paths
    from raft_dissect.cluster.replication.logs import Logs
    from raft_dissect.cluster.replication.membership import Membership
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

_PENDING_NS = 1_000_000_000
"""A round without responses may still be in progress if it began this close to the end of the capture."""

_QUEUED_NS = 50_000_000
"""Requests that arrive closer together than this must have been queued, because no election timeout is this short."""

_MAX_WAITING = 256
"""Maximum unanswered requests per pair of servers. The oldest are dropped."""

_MAX_WAITS = 100
"""Number of recent waits that are used to estimate the election timeout."""

_MAX_GROUPS = 256
"""Maximum number of interned tuples of servers."""

_TERMS_KEPT = 16
"""Votes are retained regardless of age for this many terms before the highest requested term."""
_LATE_NS = 200_000_000
"""A response that takes longer than this was queued, and may reflect an earlier state of the voter."""


_NO_ROUNDS: Mapping[int, Round] = {}
_NO_VOTES: Mapping[int, Server] = {}


class Elections:
    """Matches vote requests with their results, which arrive on a separate connection in the opposite direction."""

    def __init__(self, servers: Servers, terms: Terms, leaders: Leaders, logs: Logs, membership: Membership) -> None:
        self._cache: FactCache[Round, Election] = FactCache(servers)
        self._terms = terms
        self._membership = membership
        self._leaders = leaders
        self._logs = logs
        self._rounds: list[Round] = []
        self._latest: dict[tuple[Server, bool], dict[int, Round]] = {}  # by (candidate, pre-vote), then by term
        self._open: dict[tuple[Server, Server], list[Request]] = {}
        self._groups: dict[tuple[Server, ...], tuple[Server, ...]] = {}  # interned tuples of voters
        self._votes: dict[Server, dict[int, Server]] = {}  # voter: the candidate that it voted for, by term
        self._is_polled = False
        self._changed: set[int] = set()  # terms whose rounds may have changed since the previous poll
        self._campaigned: dict[Server, int] = {}  # candidate: its highest requested term
        self._following: dict[Server, tuple[Server, Place]] = {}  # follower: the leader that it last responded to
        self._last_request: dict[tuple[Server, Server], Place] = {}  # by (follower, leader)
        self._snapshots: dict[Server, tuple[Server, int, Place]] = {}  # follower: leader, last index, end
        self._lost: dict[tuple[Server, Server], Place] = {}  # (leader, follower): end of the leader's connection
        self.rejections: list[tuple[Server, Server, Rejection]] = []
        self.waits: list[float] = []
        """The times in seconds that servers waited before starting a round, in ascending order.

        Each wait is measured from the leader's last message or from the previous failed round.
        """
        self._waits: deque[float] = deque()  # the same values, oldest first

    def hooks(self, type_: int) -> Iterator[Hook]:
        if type_ in FROM_LEADERS:
            yield self._from_leader
        if type_ == table.INSTALL_SNAPSHOT:
            yield self._snapshot
        elif type_ == table.APPEND_ENTRIES_RESULT:
            yield self._from_follower
        elif type_ == table.REQUEST_VOTE:
            yield self._request
        elif type_ == table.REQUEST_VOTE_RESULT:
            yield self._result

    def _from_leader(self, message: Message, leader: Server, follower: Server) -> None:
        self.record_request(follower, leader, message.place)
        if self._is_polled:
            self._led(message)

    def _snapshot(self, message: Message, leader: Server, follower: Server) -> None:
        self._snapshots[follower] = leader, message.fields.get("last_index", 0), message.place

    def _from_follower(self, message: Message, follower: Server, leader: Server) -> None:
        term = message.fields.get("term", 0)
        if term >= self._terms.current(follower) and self._leaders.leads(leader, term):
            self.record_response(follower, leader, message.place)

    def _led(self, message: Message) -> None:
        """Invalidate a term's cached rounds on the first message from that term's leader. Runs before `Leaders`."""
        term = message.fields.get("term", 0)
        first = self._leaders.first_of(term)
        if first is None or message.place < first[1]:
            self._invalidate(term)

    def _invalidate(self, term: int) -> None:
        """Mark the cached rounds of a term as outdated."""
        if self._is_polled:
            self._changed.add(term)

    def record_request(self, follower: Server, leader: Server, place: Place) -> None:
        before = self._last_request.get((follower, leader))
        if before is None or place > before:
            self._last_request[follower, leader] = place

    def record_response(self, follower: Server, leader: Server, place: Place) -> None:
        self._following[follower] = (leader, place)

    def closed(self, sender: Server, receiver: Server, place: Place) -> None:
        self._lost[sender, receiver] = place
        for pair in ((sender, receiver), (receiver, sender)):
            for request in self._open.get(pair, []):
                request.closed_connections += 1

    def opened(self, sender: Server, receiver: Server) -> None:
        """Record a new connection. The sender may have restarted, in which case it has no leader.

        Requests that it sent on the previous connection may never have arrived.
        """
        for request in self._open.get((sender, receiver), ()):
            request.closed_connections += 1
        following = self._following.get(sender)
        if following is not None and self._follower_exited(sender, following[0]):
            del self._following[sender]

    def _follower_exited(self, follower: Server, leader: Server) -> bool:
        """Whether the follower must have exited: the leader kept sending after their connection ended."""
        lost, last = self._lost.get((leader, follower)), self._leaders.last_of(leader)
        return lost is not None and last is not None and last > lost

    def _request(self, message: Message, candidate: Server, voter: Server) -> None:
        fields = message.fields
        term = fields.get("term")
        if term is None:
            return
        # The request may have been queued while the candidate became a follower in that term.
        is_over = candidate in self._following and self._terms.current(candidate) >= term
        place, pre_vote = message.place, bool(fields.get("pre_vote"))
        round_ = self._last_round(candidate, term, pre_vote) if is_over else None
        round_ = round_ or self._round(message, candidate, voter, term, pre_vote)
        round_.asked_ns = place.time_ns
        self._invalidate(term)
        if voter not in round_.requests:
            round_.requests = self._joined(round_.requests, voter)
        waiting = self._open.setdefault((candidate, voter), [])
        waiting.append(Request(round_, place, fields, is_over))
        if len(waiting) > _MAX_WAITING:
            del waiting[0]
        if not is_over:
            self._following.pop(candidate, None)
        if term > self._campaigned.get(candidate, 0):
            self._campaigned[candidate] = term
        self._logs.advertised(candidate, fields)

    def _joined(self, group: tuple[Server, ...], server: Server) -> tuple[Server, ...]:
        """Return `group` plus `server` as an interned tuple. An election storm produces thousands of equal tuples."""
        joined = (*group, server)
        if len(self._groups) >= _MAX_GROUPS:
            self._groups.clear()
        return self._groups.setdefault(joined, joined)

    def _round(self, message: Message, candidate: Server, voter: Server, term: int, pre_vote: bool) -> Round:
        """Return the round that a request belongs to.

        A second request to the same voter starts a new round, unless the request was queued.
        """
        rounds = self._latest.setdefault((candidate, pre_vote), {})
        round_ = rounds.get(term)
        if round_ is not None and round_.first.time_ns - message.place.time_ns > _QUEUED_NS:
            return self._round_at(message.place, round_)
        again = round_ is not None and voter in round_.requests
        if round_ is None or (again and message.place.time_ns - round_.asked_ns > _QUEUED_NS):
            following = self._following.get(candidate)
            before = self._before(candidate, term) if following is None else None
            cause = self._cause(message, candidate, following, before)
            round_ = Round(term, candidate, pre_vote, cause, message.place)
            self._follow(round_, following, before)
            if before is not None and _is_retry(round_, before):
                self._add_wait((round_.first.time_ns - before.first.time_ns) / 1e9)
            rounds[term] = round_
            self._rounds.append(round_)
        return round_

    def _round_at(self, place: Place, latest: Round) -> Round:
        """Return the round of a request that was delivered after its candidate had begun another in the same term.

        If a capture starts mid-connection, each stream's first message is held until its second confirms the framing.
        """
        same = latest.candidate, latest.term, latest.pre_vote
        own = (each for each in self._rounds[:-_MAX_WAITING:-1] if (each.candidate, each.term, each.pre_vote) == same)
        return next((each for each in own if each.first.time_ns - place.time_ns <= _QUEUED_NS), latest)

    def _follow(self, round_: Round, following: tuple[Server, Place] | None, before: Round | None) -> None:
        """Record the candidate's previous leader, and how long that leader had been silent."""
        candidate = round_.candidate
        if following is not None:
            round_.leader = following[0]
        elif before is not None:
            round_.leader = before.leader
        if round_.leader is None:
            return
        last = self._last_request.get((candidate, round_.leader))
        if last is None:
            return
        round_.silence_ns = max(round_.first.time_ns - last.time_ns, 0)
        if following is not None:
            if round_.cause != "transfer":
                self._add_wait(round_.silence_ns / 1e9)
            self._leaders.missed(round_.leader, round_.silence_ns, round_.first)

    def _add_wait(self, seconds: float) -> None:
        if len(self._waits) == _MAX_WAITS:
            self.waits.remove(self._waits.popleft())
        self._waits.append(seconds)
        insort(self.waits, seconds)

    def _before(self, candidate: Server, term: int) -> Round | None:
        """Return the candidate's previous round, if the current round continues an election that it has not won."""
        for of_term, pre_vote in ((term, True), (term, False), (term - 1, False)):
            before = self._last_round(candidate, of_term, pre_vote)
            if before is not None and not self._leaders.leads(candidate, of_term):
                return before
        return None

    def _last_round(self, candidate: Server, term: int, pre_vote: bool) -> Round | None:
        return self._latest.get((candidate, pre_vote), _NO_ROUNDS).get(term)

    def _vote(self, voter: Server, term: int) -> Server | None:
        """Return the candidate that a server voted for in a term.

        A candidate votes for itself, unless it has already voted.
        """
        granted = self._votes.get(voter, _NO_VOTES).get(term)
        return voter if granted is None and self._last_round(voter, term, False) is not None else granted

    def _cause(
        self, message: Message, candidate: Server, following: tuple[Server, Place] | None, before: Round | None
    ) -> ElectionCause:
        if message.fields.get("disrupt_leader"):
            return "transfer"
        if following is not None:
            lost = self._lost.get((following[0], candidate))
            return "connection_lost" if lost is not None and lost > following[1] else "heartbeats_absent"
        # A candidate retries until there is a winner, so a retry inherits the cause of the previous round.
        anybody_led = self._leaders.any_seen or self._logs.highest(candidate)  # an acknowledgement implies a leader
        nobody_led: ElectionCause = "unknown" if anybody_led else "start"
        return nobody_led if before is None or before.cause == "start" else before.cause

    def _result(self, message: Message, voter: Server, candidate: Server) -> None:
        request = self._match(message, voter, candidate)
        fields = message.fields
        too_late = request is not None and self._is_too_late(request, candidate, message.place)
        round_ = None if request is None or too_late else request.round
        if round_ is not None:
            self._invalidate(round_.term)
        granted = fields.get("vote_granted")
        if granted is None:
            if round_ is not None:
                round_.unread += (voter,)
            return
        pre_vote = request.round.pre_vote if request is not None else bool(fields.get("pre_vote"))
        if granted:
            if not pre_vote:
                self._votes.setdefault(voter, {})[fields["term"]] = candidate
            if round_ is not None:
                round_.granted = self._joined(round_.granted, voter)
                round_.answered(message.place)
            return
        reason = self._reason(message, request, voter, candidate)
        if round_ is not None:
            round_.refused += ((voter, reason),)
            round_.answered(message.place)
        kind: RejectionKind = "pre_vote" if pre_vote else "request_vote"
        rejection = Rejection(kind, voter.name, candidate.name, fields["term"], reason, None, None, message.place)
        self.rejections.append((voter, candidate, rejection))

    def _is_too_late(self, request: Request, candidate: Server, answered: Place) -> bool:
        """Whether a result was delayed, for example by a lost connection, until the candidate had become a follower."""
        return candidate in self._following and (request.is_over or answered.time_ns - request.place.time_ns > _LATE_NS)

    def _match(self, message: Message, voter: Server, candidate: Server) -> Request | None:
        """Remove and return the request that a result answers. Results arrive in order, but some never do."""
        waiting = self._open.get((candidate, voter), [])
        fields = message.fields
        found = _answered(waiting, fields) if waiting else None
        if found is None:
            return None
        del waiting[: waiting.index(found) + 1]
        if not waiting:
            del self._open[candidate, voter]
        return found

    def _reason(self, message: Message, request: Request | None, voter: Server, candidate: Server) -> RefusalReason:
        """Infer why a vote was refused, from the terms or else from the voter's known state."""
        term = message.fields["term"]
        if request is None:
            return "unknown"
        if term > request.term:
            return "stale_term"
        if not request.round.pre_vote and term < request.term:  # the voter did not adopt the higher term
            return "unknown" if request.disrupts else "has_leader"
        at_once = message.place.time_ns - request.place.time_ns <= _LATE_NS
        return self._own_reason(request, voter, candidate, at_once)

    def _own_reason(self, request: Request, voter: Server, candidate: Server, at_once: bool) -> RefusalReason:
        """Infer the reason for a refusal from the voter's state.

        Most of that state is reliable only if the voter responded immediately.
        """
        real = not request.round.pre_vote
        if at_once and real and self._is_installing(request, voter):
            return "busy"
        if at_once and self._is_no_voter(request, voter):
            return "not_a_voter"
        if real and self._vote(voter, request.term) not in (None, candidate):
            return "already_voted"
        if not at_once:
            return "unknown"
        if not real and not request.disrupts and self._knows_leader(voter):
            return "has_leader"
        last = self._logs.last(voter)
        return "log_behind" if last is not None and last > request.last else "unknown"

    def _is_installing(self, request: Request, voter: Server) -> bool:
        """Whether the voter has an unacknowledged snapshot, which explains a refusal during a leadership transfer.

        The usual reasons do not apply. A transfer overrides leader stickiness. The target's log cannot be out of date
        either, because the target has the leader's whole log, whereas the voter needed a snapshot.
        """
        snapshot = self._snapshots.get(voter)
        if snapshot is None or not request.disrupts:
            return False
        leader, last_index, place = snapshot
        sent_by_last = request.round.cause == "transfer" and leader is request.round.leader
        return sent_by_last and place < request.place and last_index > self._logs.highest(voter)

    def _is_no_voter(self, request: Request, voter: Server) -> bool:
        """Whether the voter's own configuration excludes it from voting.

        Returns False if the voter would have refused anyway because it has a leader: that reason takes precedence.
        """
        if not request.disrupts and self._knows_leader(voter):
            return False
        return self._membership.is_no_voter(voter, self._logs.highest(voter))

    def _knows_leader(self, voter: Server) -> bool:
        """Whether the voter is a leader or a follower. A candidate no longer counts as an earlier term's leader."""
        term = self._terms.current(voter)
        leads = self._leaders.leads(voter, term) and self._campaigned.get(voter, 0) <= term
        return leads or voter in self._following

    def campaigns(self, server: Server) -> int:
        """Return the highest term that a server campaigned for; 0 if it has become a follower since."""
        return 0 if server in self._following else self._campaigned.get(server, 0)

    def forget(self, before_ns: int) -> None:
        """Drop the rounds that ended before `before_ns`, and the votes of their terms."""
        self._rounds = [round_ for round_ in self._rounds if _last_of(round_) >= before_ns]
        kept = {round_.term for round_ in self._rounds}
        least = max(self._campaigned.values(), default=0) - _TERMS_KEPT
        by_term: list[dict[int, Any]] = [*self._latest.values(), *self._votes.values()]
        for of_term in by_term:
            for term in [term for term in of_term if term < least and term not in kept]:
                del of_term[term]
        self.rejections[:] = [entry for entry in self.rejections if entry[2].place.time_ns >= before_ns]

    def elections(self, end: Place, paths: Paths, since_ns: int | None = None) -> tuple[Election, ...]:
        """Return the rounds in capture order; with `since_ns`, only the recent ones.

        `end` is the end of the capture.
        """
        rounds = sorted(tail_since(self._rounds, _last_of, since_ns), key=_first_of)
        for round_ in rounds:
            if round_.term in self._changed:
                self._cache.invalidate(round_)
        found = self._cache.get(
            rounds, repeat(True, len(rounds)), lambda round_: self._election(round_, end, paths), since_ns
        )
        if since_ns is not None:
            self._is_polled = True
            self._changed = {election.term for election in found if election.outcome == "unknown"}
        return tuple(found)

    @property
    def first_rebuilt(self) -> Election | None:
        """The earliest election that has changed since the previous poll."""
        return self._cache.first_rebuilt

    def _election(self, round_: Round, end: Place, paths: Paths) -> Election:
        outcome, last = self._outcome(round_)
        if outcome == "abandoned" and end.time_ns - round_.first.time_ns < _PENDING_NS:
            outcome = "unknown"
        return Election(
            round_.term,
            round_.candidate.name,
            round_.pre_vote,
            _names(round_.requests),
            _names(round_.granted),
            tuple(Refusal(voter.name, reason) for voter, reason in round_.refused) if round_.refused else (),
            _names(round_.unread),
            outcome,
            max(last.time_ns - round_.first.time_ns, 0) / 1e9,
            round_.cause,
            round_.first,
            None if round_.leader is None else round_.leader.name,
            None if round_.silence_ns < 0 else round_.silence_ns / 1e9,
            _retransmissions(round_, paths),
            last,
        )

    def _outcome(self, round_: Round) -> tuple[ElectionOutcome, Place]:
        candidate = round_.candidate.resolved
        if round_.pre_vote:
            real = self._last_round(round_.candidate, round_.term, False)
            is_last = round_ is self._last_round(round_.candidate, round_.term, True)
            if real is not None and real.cause != "transfer" and is_last:  # a transfer needs no pre-vote
                return "won", max(real.first, round_.first)
            return ("lost" if round_.refused else "abandoned"), round_.last
        first = self._leaders.first_of(round_.term)
        if first is not None:
            leader, place = first
            return ("won", max(place, round_.first)) if leader.resolved is candidate else ("lost", round_.last)
        rivals = any(
            round_.term in of_term and not pre_vote and rival.resolved is not candidate
            for (rival, pre_vote), of_term in self._latest.items()
        )
        if rivals and (round_.granted or any(reason == "already_voted" for _, reason in round_.refused)):
            return "split", round_.last
        return ("lost" if round_.refused else "abandoned"), round_.last


def _is_retry(round_: Round, before: Round) -> bool:
    """Whether the election timer started this round, and not a won pre-vote, a transfer or queued requests."""
    is_late = round_.first.time_ns - before.first.time_ns > _QUEUED_NS
    return is_late and round_.pre_vote == before.pre_vote and round_.cause != "transfer"


def _answered(waiting: Sequence[Request], fields: Mapping[str, int]) -> Request | None:
    """Return the pending request that a result with these fields most likely answers."""
    flag, term = fields.get("pre_vote"), fields.get("term")
    if len(waiting) == 1:
        return waiting[0] if flag is None or waiting[0].round.pre_vote == flag else None
    fitting = [r for r in waiting if flag is None or r.round.pre_vote == flag]
    exact = [r for r in fitting if r.term == term]
    if exact and (flag or fields.get("vote_granted")):
        return min(exact, key=_closed_connections_of)  # a granted vote carries the term of its request
    # A voter adopts a higher term, unless it refuses because it has a leader.
    possible = [r for r in fitting if r.term <= (term or 0)]
    return min(possible or fitting, key=_closed_connections_of, default=None)


def _names(servers: Sequence[Server]) -> tuple[ServerName, ...]:
    """Return the servers' names, without the duplicates that result from merging servers."""
    return _shared(*map(_name_of, servers)) if servers else ()


@lru_cache
def _shared(*names: ServerName) -> tuple[ServerName, ...]:
    """Return the distinct names as an interned tuple. In an election storm, the same servers vote in every round."""
    return tuple(dict.fromkeys(names))


_name_of = attrgetter("name")
_first_of = attrgetter("first")


def _closed_connections_of(request: Request) -> int:
    return request.closed_connections


def _last_of(round_: Round) -> int:
    return max(round_.asked_ns, round_.last.time_ns)


def _retransmissions(round_: Round, paths: Paths) -> int:
    """Count the TCP retransmissions from the previous leader to the candidate during the silence."""
    if round_.leader is None or round_.silence_ns < 0:
        return 0
    end = round_.first.time_ns
    return paths.retransmissions(round_.leader, round_.candidate, end - round_.silence_ns, end)
