"""Matches vote requests with their responses, which travel on a different connection."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.knowledge.terms import evict_terms
from raft_dissect.util.bounded import of_term, put
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import ClusterCoverage, Coverage
    from raft_dissect.audit.knowledge.order import Order
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

_MAX_CANDIDATES = 256
"""Maximum number of rounds, and of voters, to retain per term."""
_MAX_PER_ROUND = 128
"""Maximum number of requests to retain per round, and of granted votes per voter and term."""
_MAX_LATE = 16


class VoteRequest:
    """A RequestVote message."""

    __slots__ = ("candidate", "coverage", "disrupt", "last", "place", "pre_vote", "sure", "term")

    def __init__(self, step: Step, candidate: int, term: int) -> None:
        fields = step.fields
        self.candidate = candidate
        self.coverage: Coverage = step.coverage
        self.term = term
        self.pre_vote = bool(fields.get("pre_vote"))
        self.disrupt = bool(fields.get("disrupt_leader"))
        self.last = (fields["last_log_term"], fields["last_log_index"]) if "last_log_term" in fields else None
        """(term, index) of the candidate's last entry; None if it was truncated."""
        self.place: Place = step.place
        self.sure: bool = step.sure and fields.get("candidate_id") == candidate
        """Whether the sender is identified with certainty, and candidate_id matches the sender's id."""

    @property
    def voter(self) -> int | None:
        """The recipient, which may be unidentified at first, since early requests precede the voter's handshake."""
        return self.coverage.receiver


class VoteResponse:
    """A RequestVoteResult message."""

    __slots__ = ("candidate", "coverage", "granted", "layouts", "number", "place", "pre_vote", "sure", "term", "voter")

    def __init__(self, step: Step, voter: int, candidate: int, term: int) -> None:
        fields = step.fields
        self.voter = voter
        self.candidate = candidate
        self.term = term
        self.granted = bool(fields["vote_granted"])
        self.pre_vote = bool(fields["pre_vote"]) if "pre_vote" in fields else None
        """None if the message has no pre-vote flag, as in all releases before v0.11.3."""
        self.coverage: Coverage = step.coverage
        self.number: int = step.coverage.voted
        """The zero-based position of this response among the vote responses on its connection."""
        self.place: Place = step.place
        self.sure: bool = step.sure
        """Whether the voter is identified with certainty."""
        self.layouts: frozenset[str] = step.layouts
        """The voter's possible wire formats."""


class Round:
    """One candidate's vote requests, or pre-vote requests, in one term."""

    __slots__ = ("candidate", "first", "last", "pre_vote", "requests", "term")

    def __init__(self, request: VoteRequest) -> None:
        self.candidate = request.candidate
        self.term = request.term
        self.pre_vote = request.pre_vote
        self.first = request.place
        self.requests: dict[int, VoteRequest] = {}
        """The requests by stream number. A repeated pre-vote request replaces the earlier one."""
        self.last = request.last
        """The highest (term, index) that these requests give for the candidate's last entry."""

    def add(self, request: VoteRequest) -> None:
        if request.place < self.first:
            self.first = request.place
        if request.coverage.number in self.requests or len(self.requests) < _MAX_PER_ROUND:
            self.requests[request.coverage.number] = request
        if request.last == self.last:
            request.last = self.last  # one tuple for the whole round
        else:
            self.last = max((other.last for other in self.requests.values() if other.last is not None), default=None)

    @property
    def disrupts(self) -> bool:
        return any(request.disrupt for request in self.requests.values())

    @property
    def sure(self) -> bool:
        return any(request.sure for request in self.requests.values())


_NO_ROUNDS: dict[tuple[int, bool], Round] = {}
_NO_GRANTS: dict[int, tuple[VoteResponse, ...]] = {}


class Votes:
    def __init__(self, connections: ClusterCoverage, order: Order) -> None:
        self._connections = connections
        self._order = order
        self._rounds: dict[int, dict[tuple[int, bool], Round]] = {}  # by term, then by (candidate, pre-vote)
        self._forgotten = -1  # the highest term evicted from `_rounds` or `_granted`
        self._granted: dict[int, dict[int, tuple[VoteResponse, ...]]] = {}  # by term and voter
        self._pre_granted: dict[tuple[int, int], tuple[int, int]] = {}  # by voter and candidate: the range of terms
        self._last_pre_votes: dict[int, VoteRequest] = {}  # by stream number: the last pre-vote
        self._unflagged: dict[tuple[int, int], Place] = {}  # by voter and candidate
        self._pre_voters: dict[int, None] = {}
        self._numbers: dict[Step, int] = {}  # positions of responses whose receiver is unidentified

    def message(self, step: Step) -> None:
        if step.type == table.REQUEST_VOTE:
            request = step.vote_request
            step.coverage.add_request(request)
            if request is None:
                if step.sender is not None:
                    put(self._pre_voters, step.sender, None)
            elif not step.idle:
                self._add_request(request)
        elif step.type == table.REQUEST_VOTE_RESULT:
            response = step.vote_response
            if response is None:
                put(self._numbers, step, step.coverage.voted, _MAX_LATE)
            step.coverage.count_vote(step.fields.get("pre_vote"))
            if response is not None and response.granted:
                self._grant(response)

    def message_late(self, step: Step) -> None:
        """Process a response whose receiver has since been identified."""
        number = self._numbers.pop(step, None)
        response = None if number is None else parse_response(step)
        if response is not None and response.granted and number is not None:
            response.number = number
            self._grant(response)

    def _add_request(self, request: VoteRequest) -> None:
        if request.pre_vote:
            put(self._pre_voters, request.candidate, None)
            put(self._last_pre_votes, request.coverage.number, request)
        rounds = self._rounds.get(request.term) or self._of_term(self._rounds, request.term)
        key = request.candidate, request.pre_vote
        if key not in rounds:
            put(rounds, key, Round(request), _MAX_CANDIDATES)
        rounds[key].add(request)

    def _grant(self, response: VoteResponse) -> None:
        if response.pre_vote:
            pair, term = (response.voter, response.candidate), response.term
            lowest, highest = self._pre_granted.get(pair, (term, term))
            put(self._pre_granted, pair, (min(lowest, term), max(highest, term)))
            return
        if response.pre_vote is None:
            put(self._unflagged, (response.voter, response.candidate), response.place)
        voters = self._granted.get(response.term) or self._of_term(self._granted, response.term)
        granted = voters.get(response.voter, ())
        if len(granted) < _MAX_PER_ROUND:
            put(voters, response.voter, (*granted, response), _MAX_CANDIDATES)

    def round(self, candidate: int, term: int, *, pre_vote: bool = False) -> Round | None:
        return self._rounds.get(term, _NO_ROUNDS).get((candidate, pre_vote))

    def request_to(self, candidate: int, voter: int, term: int, *, pre_vote: bool = False) -> VoteRequest | None:
        round_ = self._rounds.get(term, _NO_ROUNDS).get((candidate, pre_vote))
        for request in () if round_ is None else round_.requests.values():
            if request.coverage.receiver == voter:
                return request
        return None

    def requests_in(self, candidate: int, term: int) -> list[VoteRequest]:
        """Return the candidate's real vote requests in a term, one per connection."""
        round_ = self.round(candidate, term)
        return [] if round_ is None else list(round_.requests.values())

    def withheld(self, candidate: int, voter: int, term: int) -> bool:
        """Whether the voter's own messages show that no uncaptured response gave the candidate its vote in `term`."""
        if self.has_voted_otherwise(candidate, voter, term):
            return True
        outgoing, incoming = self._connections.between(candidate, voter), self._connections.between(voter, candidate)
        if self.request_to(candidate, voter, term) is None or self._may_miss(candidate, voter):
            return False
        if any(coverage.forgets_requests for coverage in outgoing):
            return False
        return sum(coverage.voted for coverage in incoming) >= sum(len(each.vote_requests) for each in outgoing)

    def has_voted_otherwise(self, candidate: int, voter: int, term: int) -> bool:
        """Whether the voter voted for itself, or for a server other than the candidate, in `term`."""
        return self.round(voter, term) is not None or any(
            response.candidate != candidate for response in self.granted(voter, term)
        )

    def forgotten(self, term: int) -> bool:
        """Whether the requests or grants of this term may have been evicted."""
        return term <= self._forgotten

    def _of_term[K, V](self, known: dict[int, dict[K, V]], term: int) -> dict[K, V]:
        servers = 0
        for round_ in next(reversed(self._rounds.values()), _NO_ROUNDS).values():
            if len(round_.requests) > servers:
                servers = len(round_.requests)
        evicted = evict_terms(known, servers)
        found, forgotten = of_term(known, term)
        self._forgotten = max(self._forgotten, evicted, forgotten)
        return found

    def last_pre_vote(self, candidate: int, voter: int) -> VoteRequest | None:
        connections = self._connections.between(candidate, voter)
        found = (self._last_pre_votes.get(coverage.number) for coverage in connections)
        return max(
            (request for request in found if request is not None), default=None, key=lambda request: request.place
        )

    def has_truncated_request(self, candidate: int, voter: int) -> bool:
        """Whether any vote request from the candidate to the voter was truncated."""
        return any(None in coverage.vote_requests for coverage in self._connections.between(candidate, voter))

    def pre_granted(self, voter: int, candidate: int, term: int) -> bool:
        """Whether the voter may have granted the candidate a pre-vote that counts for `term`.

        A candidate accepts grants with its current term, which is one lower. Some releases respond with their own term.
        """
        terms = self._pre_granted.get((voter, candidate))
        return terms is not None and terms[0] <= term <= terms[1] + 1

    def may_have_pre_vote(self, candidate: int) -> bool:
        """Whether any captured response may have granted the candidate a pre-vote, in any term."""
        return bool(self._numbers) or any(to == candidate for _, to in (*self._pre_granted, *self._unflagged))

    @property
    def any_pre_votes(self) -> bool:
        """Whether any server requested a pre-vote. Pre-vote is a cluster-wide setting."""
        return bool(self._pre_voters)

    def unflagged(self, voter: int, candidate: int) -> bool:
        """Whether the voter sent the candidate a grant without a pre-vote flag."""
        return (voter, candidate) in self._unflagged

    def granted(self, voter: int, term: int) -> list[VoteResponse]:
        """Return the voter's responses that certainly grant a real vote in `term`."""
        granted = self._granted.get(term, _NO_GRANTS).get(voter, ())
        return [response for response in granted if response.pre_vote is False or self.is_pre_vote(response) is False]

    def rival_grant(self, response: VoteResponse) -> VoteResponse | None:
        """Return the same voter's first real vote in the same term that answers another candidate's request."""
        for other in self._granted.get(response.term, _NO_GRANTS).get(response.voter, ()):
            if (
                other.candidate != response.candidate
                and self.is_pre_vote(other) is False
                and self.request_to(other.candidate, other.voter, other.term) is not None
            ):
                return other
        return None

    def grants(self, candidate: int, voter: int, term: int) -> VoteResponse | None:
        """Return a response that may have granted the candidate a real vote in `term`; None if there is none."""
        for response in self._granted.get(term, _NO_GRANTS).get(voter, ()):
            if response.candidate == candidate and (response.pre_vote is False or not self.is_pre_vote(response)):
                return response
        return None

    def is_pre_vote(self, response: VoteResponse) -> bool | None:
        """Whether a response belongs to a pre-vote; None if that is ambiguous."""
        if response.pre_vote is not None:
            return response.pre_vote
        if not self._may_miss(response.candidate, response.voter) and response.candidate not in self._pre_voters:
            return False
        kinds = {request.pre_vote for request in self._possible_requests(response)}
        return kinds.pop() if len(kinds) == 1 else None

    def request(self, response: VoteResponse) -> VoteRequest | None:
        """Return the request that a response answers, matched by position; None if the match is ambiguous."""
        possible = self._possible_requests(response)
        return possible[0] if len(possible) == 1 else None

    def _possible_requests(self, response: VoteResponse) -> list[VoteRequest]:
        """Return the requests that a response may answer, matched by position; empty if unknown.

        A server responds to requests in order. With one fully captured connection in each direction, requests and
        responses match one to one. With more connections, requests may have been lost, so the response may also answer
        any later request that had already been sent.
        """
        outgoing = sorted(self._connections.between(response.candidate, response.voter), key=_first)
        incoming = sorted(self._connections.between(response.voter, response.candidate), key=_first)
        if self._may_miss(response.candidate, response.voter) or any(
            coverage.forgets_requests for coverage in outgoing
        ):
            return []
        requests = [request for coverage in outgoing for request in coverage.vote_requests]
        number = response.number + sum(coverage.voted for coverage in incoming[: incoming.index(response.coverage)])
        if len(outgoing) == len(incoming) == 1:
            return [request for request in requests[number : number + 1] if request is not None]
        known = [request for request in requests[number:] if request is not None]
        if len(known) < len(requests[number:]):
            return []
        return [request for request in known if self._can_match(response, request)]

    def _can_match(self, response: VoteResponse, request: VoteRequest) -> bool:
        """Whether a response can answer a request. A real vote is always granted in the term of its request."""
        if self._order.is_too_late(request.place, response.place, response.voter, response.candidate):
            return False
        return request.pre_vote or not response.granted or request.term == response.term

    def _may_miss(self, candidate: int, voter: int) -> bool:
        """Whether messages between the two servers may be missing."""
        outgoing, incoming = self._connections.between(candidate, voter), self._connections.between(voter, candidate)
        if self._connections.forgets(candidate, voter) or self._connections.forgets(voter, candidate):
            return True
        return not outgoing or not all(
            coverage.from_start and coverage.lost is None for coverage in (*outgoing, *incoming)
        )


def _first(coverage: Coverage) -> Place:
    return coverage.first


def parse_request(step: Step) -> VoteRequest | None:
    """Parse a vote request; None if its sender is unknown or it is truncated."""
    if step.sender is None or step.term is None or not (step.whole or "pre_vote" in step.fields):
        return None
    return VoteRequest(step, step.sender, step.term)


def parse_response(step: Step) -> VoteResponse | None:
    """Parse a vote response before it is recorded; None if it is truncated or either server is unknown."""
    if step.sender is None or step.receiver is None or step.term is None or "vote_granted" not in step.fields:
        return None
    return VoteResponse(step, step.sender, step.receiver, step.term)
