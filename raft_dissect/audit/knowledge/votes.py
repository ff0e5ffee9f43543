"""Matches vote requests with their responses, which travel on a different connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from raft_dissect.util.bounded import kept, of_term, put
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import ClusterCoverage, Coverage
    from raft_dissect.audit.knowledge.order import Order
    from raft_dissect.audit.step import Step
    from raft_dissect.values import Place

K = TypeVar("K")
V = TypeVar("V")
_MAX_CANDIDATES = 256
"""Rounds, and voters, retained per term."""
_MAX_ASKED = 128
"""Requests retained per round, and grants per voter and term."""
_MAX_LATE = 16
_MAX_REQUESTS = 512
"""Requests retained per connection. Beyond that, responses can no longer be matched by position."""


class Asked:
    """A RequestVote message."""

    __slots__ = ("candidate", "disrupt", "last", "line", "place", "pre_vote", "sure", "term")

    def __init__(self, step: Step, candidate: int, term: int) -> None:
        fields = step.fields
        self.candidate = candidate
        self.line: Coverage = step.line
        self.term = term
        self.pre_vote = bool(fields.get("pre_vote"))
        self.disrupt = bool(fields.get("disrupt_leader"))
        self.last = (fields["last_log_term"], fields["last_log_index"]) if "last_log_term" in fields else None
        """(term, index) of the candidate's last entry; None if it was truncated."""
        self.place: Place = step.place
        self.sure: bool = step.sure and fields.get("candidate_id") == candidate
        """Whether the sender is certainly identified, and candidate_id matches it."""

    @property
    def voter(self) -> int | None:
        """The recipient. It may be identified only later, since the first requests precede the voter's handshake."""
        return self.line.receiver


class VoteAnswer:
    """A RequestVoteResult message."""

    __slots__ = ("candidate", "granted", "layouts", "line", "number", "place", "pre_vote", "sure", "term", "voter")

    def __init__(self, step: Step, voter: int, candidate: int, term: int) -> None:
        fields = step.fields
        self.voter = voter
        self.candidate = candidate
        self.term = term
        self.granted = bool(fields["vote_granted"])
        self.pre_vote = bool(fields["pre_vote"]) if "pre_vote" in fields else None
        """None if the message has no pre-vote flag, as in all releases before v0.11.3."""
        self.line: Coverage = step.line
        self.number: int = step.line.voted
        """Its position among the vote responses on its connection, from 0."""
        self.place: Place = step.place
        self.sure: bool = step.sure
        """Whether the voter is certainly identified."""
        self.layouts: frozenset[str] = step.layouts
        """The voter's possible wire formats."""


class Round:
    """One candidate's vote requests, or pre-vote requests, in one term."""

    def __init__(self, asked: Asked) -> None:
        self.candidate = asked.candidate
        self.term = asked.term
        self.pre_vote = asked.pre_vote
        self.first = asked.place
        self.asked: dict[int, Asked] = {}
        """By stream number. A repeated pre-vote replaces the earlier one."""
        self.last = asked.last
        """The highest (term, index) given as the last entry in these requests."""

    def add(self, asked: Asked) -> None:
        if asked.place < self.first:
            self.first = asked.place
        if asked.line.number in self.asked or len(self.asked) < _MAX_ASKED:
            self.asked[asked.line.number] = asked
        if asked.last != self.last:
            self.last = max((one.last for one in self.asked.values() if one.last is not None), default=None)

    @property
    def sure(self) -> bool:
        return any(asked.sure for asked in self.asked.values())


_NO_ROUNDS: dict[tuple[int, bool], Round] = {}
_NO_GRANTS: dict[int, list[VoteAnswer]] = {}


class Votes:
    def __init__(self, lines: ClusterCoverage, order: Order) -> None:
        self._lines = lines
        self._order = order
        self._rounds: dict[int, dict[tuple[int, bool], Round]] = {}  # by term, and candidate and pre-vote
        self._forgotten = -1  # the highest term evicted from `_rounds` or `_granted`
        self._granted: dict[int, dict[int, list[VoteAnswer]]] = {}  # by term and voter
        self._pre_granted: dict[tuple[int, int], int] = {}  # by voter and candidate: the lowest term
        self._pre_asked: dict[int, Asked] = {}  # by stream number: the last pre-vote
        self._unflagged: dict[tuple[int, int], Place] = {}  # by voter and candidate
        self._pre_voters: dict[int, None] = {}
        self._numbers: dict[Step, int] = {}  # positions of responses whose receiver is unidentified

    def message(self, step: Step) -> None:
        if step.type == table.REQUEST_VOTE:
            asked = step.asked
            if len(step.line.asked) <= _MAX_REQUESTS:
                step.line.asked.append(asked)
            if asked is None:
                if step.sender is not None:
                    put(self._pre_voters, step.sender, None)
            elif not step.idle:
                self._ask(asked)
        elif step.type == table.REQUEST_VOTE_RESULT:
            answer = step.answer
            if answer is None:
                put(self._numbers, step, step.line.voted, _MAX_LATE)
            step.line.voted += 1
            if answer is not None and answer.granted:
                self._grant(answer)

    def message_late(self, step: Step) -> None:
        """Process a response whose receiver has since been identified."""
        number = self._numbers.pop(step, None)
        answer = None if number is None else answer_of(step)
        if answer is not None and answer.granted and number is not None:
            answer.number = number
            self._grant(answer)

    def _ask(self, asked: Asked) -> None:
        if asked.pre_vote:
            put(self._pre_voters, asked.candidate, None)
            put(self._pre_asked, asked.line.number, asked)
        rounds = self._rounds.get(asked.term) or self._of_term(self._rounds, asked.term)
        key = asked.candidate, asked.pre_vote
        if key not in rounds:
            put(rounds, key, Round(asked), _MAX_CANDIDATES)
        rounds[key].add(asked)

    def _grant(self, answer: VoteAnswer) -> None:
        if answer.pre_vote:
            if not self.pre_granted(answer.voter, answer.candidate, answer.term):
                put(self._pre_granted, (answer.voter, answer.candidate), answer.term)
            return
        if answer.pre_vote is None:
            put(self._unflagged, (answer.voter, answer.candidate), answer.place)
        voters = self._granted.get(answer.term) or self._of_term(self._granted, answer.term)
        granted = voters.get(answer.voter) or kept(voters, answer.voter, list, _MAX_CANDIDATES)
        if len(granted) < _MAX_ASKED:
            granted.append(answer)

    def round(self, candidate: int, term: int, *, pre_vote: bool = False) -> Round | None:
        return self._rounds.get(term, _NO_ROUNDS).get((candidate, pre_vote))

    def asked(self, candidate: int, voter: int, term: int, *, pre_vote: bool = False) -> Asked | None:
        round_ = self._rounds.get(term, _NO_ROUNDS).get((candidate, pre_vote))
        for asked in () if round_ is None else round_.asked.values():
            if asked.line.receiver == voter:
                return asked
        return None

    def asked_in(self, candidate: int, term: int) -> list[Asked]:
        """Return the candidate's real vote requests in a term, one per connection."""
        round_ = self.round(candidate, term)
        return [] if round_ is None else list(round_.asked.values())

    def electorate(self, candidate: int, term: int) -> frozenset[int]:
        """Return the candidate and the recipients of its real vote requests; empty with fewer than two recipients.

        These are a subset of the voters in its configuration. Some requests may not have been captured, so this
        supports a suspect but not a violation.
        """
        others = set()
        for asked in self.asked_in(candidate, term):
            if asked.line.receiver is None:
                return frozenset()
            others.add(asked.line.receiver)
        return frozenset({candidate, *others}) if len(others) > 1 else frozenset()

    def forgotten(self, term: int) -> bool:
        """Whether the requests or grants of this term may have been evicted."""
        return term <= self._forgotten

    def _of_term(self, known: dict[int, dict[K, V]], term: int) -> dict[K, V]:
        found, forgotten = of_term(known, term)
        if forgotten > self._forgotten:
            self._forgotten = forgotten
        return found

    def pre_asked(self, candidate: int, voter: int) -> Asked | None:
        lines = self._lines.between(candidate, voter)
        found = (self._pre_asked.get(line.number) for line in lines)
        return max((asked for asked in found if asked is not None), default=None, key=lambda asked: asked.place)

    def asked_unread(self, candidate: int, voter: int) -> bool:
        """Whether any vote request from the candidate to the voter was truncated."""
        return any(None in line.asked for line in self._lines.between(candidate, voter))

    def pre_granted(self, voter: int, candidate: int, term: int) -> bool:
        """Whether the voter granted a flagged pre-vote in `term` or earlier. Some releases send their own term."""
        lowest = self._pre_granted.get((voter, candidate))
        return lowest is not None and lowest <= term

    @property
    def any_pre_votes(self) -> bool:
        """Whether any server requested a pre-vote. Pre-vote is a cluster-wide setting."""
        return bool(self._pre_voters)

    def unflagged(self, voter: int, candidate: int) -> bool:
        """Whether the voter sent the candidate a grant without a pre-vote flag."""
        return (voter, candidate) in self._unflagged

    def granted(self, voter: int, term: int) -> list[VoteAnswer]:
        """Return the voter's responses that certainly grant a real vote in `term`."""
        granted = self._granted.get(term, _NO_GRANTS).get(voter, ())
        return [answer for answer in granted if answer.pre_vote is False or self.is_pre_vote(answer) is False]

    def grants(self, candidate: int, voter: int, term: int) -> VoteAnswer | None:
        """Return a response that may grant the candidate a real vote in `term`; None if there is none."""
        for answer in self._granted.get(term, _NO_GRANTS).get(voter, ()):
            if answer.candidate == candidate and (answer.pre_vote is False or not self.is_pre_vote(answer)):
                return answer
        return None

    def is_pre_vote(self, answer: VoteAnswer) -> bool | None:
        """Whether a response belongs to a pre-vote; None if that is ambiguous."""
        if answer.pre_vote is not None:
            return answer.pre_vote
        if not self._lost(answer) and answer.candidate not in self._pre_voters:
            return False
        kinds = {asked.pre_vote for asked in self._meant(answer)}
        return kinds.pop() if len(kinds) == 1 else None

    def request(self, answer: VoteAnswer) -> Asked | None:
        """Return the request that a response belongs to, by position; None if that is ambiguous."""
        meant = self._meant(answer)
        return meant[0] if len(meant) == 1 else None

    def _meant(self, answer: VoteAnswer) -> list[Asked]:
        """Return the requests that a response may belong to, by position; empty if unknown.

        A server responds in request order. With one fully captured connection in each direction, the match is one to
        one. With more, requests may have been lost, so any later request that had already been sent is a candidate.
        """
        asking = sorted(self._lines.between(answer.candidate, answer.voter), key=_first)
        answering = sorted(self._lines.between(answer.voter, answer.candidate), key=_first)
        if self._lost(answer) or any(len(line.asked) > _MAX_REQUESTS for line in asking):
            return []
        requests = [asked for line in asking for asked in line.asked]
        number = answer.number + sum(line.voted for line in answering[: answering.index(answer.line)])
        if len(asking) == len(answering) == 1:
            return [asked for asked in requests[number : number + 1] if asked is not None]
        known = [asked for asked in requests[number:] if asked is not None]
        if len(known) < len(requests[number:]):
            return []
        return [asked for asked in known if self._may_answer(answer, asked)]

    def _may_answer(self, answer: VoteAnswer, asked: Asked) -> bool:
        """Whether a response can belong to a request. A real vote is granted in its request's term."""
        if self._order.is_too_late(asked.place, answer.place, answer.voter, answer.candidate):
            return False
        return asked.pre_vote or not answer.granted or asked.term == answer.term

    def _lost(self, answer: VoteAnswer) -> bool:
        """Whether messages between the two servers may be missing."""
        asking = self._lines.between(answer.candidate, answer.voter)
        answering = self._lines.between(answer.voter, answer.candidate)
        forgets = self._lines.forgets
        if forgets(answer.candidate, answer.voter) or forgets(answer.voter, answer.candidate):
            return True
        return not asking or not all(line.from_start and line.lost is None for line in (*asking, *answering))


def _first(line: Coverage) -> Place:
    return line.first


def asked_by(step: Step) -> Asked | None:
    """Parse a vote request; None if its sender is unknown or it is truncated."""
    if step.sender is None or step.term is None or not (step.whole or "pre_vote" in step.fields):
        return None
    return Asked(step, step.sender, step.term)


def answer_of(step: Step) -> VoteAnswer | None:
    """Parse a vote response, before it is recorded; None if either server is unknown or it is truncated."""
    if step.sender is None or step.receiver is None or step.term is None or "vote_granted" not in step.fields:
        return None
    return VoteAnswer(step, step.sender, step.receiver, step.term)
