"""EL rules on candidates: a candidate is a voter, runs a pre-vote first, and sends every voter the same request."""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import get_or_create
from raft_dissect.util.quorum import majority
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire.releases import CANONICAL, COWSQL, DQLITE, Versions, layouts_of

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerm
    from raft_dissect.audit.knowledge.votes import VoteRequest
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.values import Place

SAME_REQUESTS = Rule(
    "EL-05",
    "A candidate sends every voter the same request",
    "warning",
    "All RequestVote messages from one candidate in one term, pre-votes excepted, have the same last entry and the "
    "same disrupt_leader.",
    "observed in all releases: one round per term, sent at once",
    "Two RequestVote messages from one candidate in one term.",
    "Pre-votes can be repeated within a term with a different log, so they are not compared.",
    "Server 2 reported different last entries in term 9: entry 40 of term 7 to server 3, but entry 44 of term 7 to "
    "server 1 (frame 881).",
    "Voters can elect a server whose actual log they would reject.",
    fault="Inconsistent vote requests",
)
PRE_VOTE_FIRST = Rule(
    "EL-07",
    "A pre-vote precedes each election",
    "warning",
    "With pre-vote enabled, a follower of the previous term's leader requests votes only after a majority granted its "
    "pre-vote, unless disrupt_leader is set.",
    "thesis 9.6",
    "The configuration and all messages from the voters to the candidate; or one already open connection that carries "
    "the candidate's vote request.",
    "After a failed election a candidate retries without a pre-vote, so only former followers are checked.",
    "Server 3 requested votes in term 9, although only 1 of 5 voters (itself included) granted its pre-vote.",
    "No data loss. A server that cannot win disrupts the leader, and clients stall.",
    fault="Election without a pre-vote majority",
)
DISRUPTS = Rule(
    "EL-08",
    "disrupt_leader requires a TimeoutNow",
    "error",
    "A server sets disrupt_leader only after it was sent TimeoutNow in a lower term, and since v0.11.3 never in a "
    "pre-vote.",
    "thesis 4.2.3",
    "All messages that the previous term's leader sent to the candidate.",
    "Any TimeoutNow from a lower term satisfies the rule. A pre-vote with disrupt_leader is only a warning unless the "
    "release is known to be v0.11.3 or later.",
    "Server 3 requested votes in term 9 with disrupt_leader, although leader 1 of term 8 sent it no TimeoutNow.",
    "No data loss. The leader is disrupted needlessly, and clients stall.",
    fault="Invalid use of disrupt_leader",
)
VOTERS = Rule(
    "EL-10",
    "Only voters take part in elections",
    "error",
    "A server that is a non-voter in its own configuration neither grants votes nor (a warning) requests them. A "
    "candidate requests votes only from voters.",
    "thesis 4.2",
    "The configuration, and the extent of the server's log.",
    "A server uses the configuration in its own log, so its log must be known: from its acknowledgements, or from the "
    "last entry in its vote request if that entry is committed.",
    "Server 4 requested votes in term 9, but is not a voter in its own configuration.",
    "Votes from non-voters let a minority elect a second leader, and the two leaders can commit different data.",
    fault="Non-voter involved in an election",
)
_DIRECT = layouts_of(Versions(CANONICAL, "v0.11.3"), Versions(DQLITE), Versions(COWSQL))
"""The wire formats of releases that skip the pre-vote after TimeoutNow."""
_MAX_TIMEOUTS = 64
"""Maximum number of TimeoutNow messages to retain per receiver."""


class CandidateRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._timeouts: dict[int, deque[tuple[int, Place]]] = {}  # TimeoutNow terms, by receiver

    def timeout_now(self, step: Step) -> None:
        if step.known and step.term is not None:
            timeouts = get_or_create(self._timeouts, step.receiver or 0, partial(deque, maxlen=_MAX_TIMEOUTS))
            timeouts.append((step.term, step.place))

    def request_vote(self, step: Step) -> None:
        request = step.vote_request
        if request is None:
            reason: Reason = "unknown_server" if step.sender is None else "cut_short"
            self.judge.skip_all(reason, SAME_REQUESTS, DISRUPTS, VOTERS)
            return
        if request.disrupt and not step.idle:
            self.judge.later(partial(self._disrupts, request, step.layouts), request.place, 2 * GRACE_NS)
        self.judge.later(partial(self._check_voters, request), request.place)
        if not step.real:
            return
        round_ = self.knowledge.votes.round(request.candidate, request.term)
        if round_ is not None:
            self._same(request, next(iter(round_.requests.values())))
        elif not self.knowledge.votes.forgotten(request.term):
            self.judge.later(partial(self._check_candidacy, request), request.place, 2 * GRACE_NS)

    def _same(self, request: VoteRequest, other: VoteRequest) -> None:
        if request.last is None or other.last is None:
            self.judge.skip(SAME_REQUESTS, "cut_short")
        elif (request.last, request.disrupt) == (other.last, other.disrupt):
            self.judge.hold(SAME_REQUESTS)
        else:
            self.judge.find(
                SAME_REQUESTS,
                request.place,
                f"Server {request.candidate} reported different last entries in term {request.term}: "
                f"{_entry(request)} to server {request.voter}, but {_entry(other)} to server {other.voter} (frame "
                f"{other.place.frame}).",
                Subject(request.candidate, request.voter, request.term),
                evidence=(other.place,),
                about=request.term,
            )

    def _check_candidacy(self, request: VoteRequest) -> None:
        """Check a real vote request. The check is deferred until the preceding pre-votes have been captured."""
        if not request.disrupt and self.knowledge.votes.any_pre_votes:
            self._pre_vote_first(request)

    def _pre_vote_first(self, request: VoteRequest) -> None:
        candidate, term = request.candidate, request.term
        if self._followed(candidate, term - 1) is None:
            return
        if any(self._skips_pre_vote(real) for real in self.knowledge.votes.requests_in(candidate, term)):
            self._report(PRE_VOTE_FIRST, request, " without a pre-vote")
            return
        voters = self.knowledge.configurations.voters(-1 if request.last is None else request.last[1])
        if not voters:
            self.judge.skip(PRE_VOTE_FIRST, "unknown_voters")
            return
        missing = [voter for voter in voters if voter != candidate and not self._pre_granted(voter, request)]
        granted = len(voters) - len(missing)
        if self.judge.holds(PRE_VOTE_FIRST, granted >= majority(len(voters))):
            return
        pre = self.knowledge.votes.round(candidate, term, pre_vote=True)
        since = request.place if pre is None else min(pre.first, request.place)
        if self.judge.skips(
            PRE_VOTE_FIRST, self.knowledge.connections.missing_from_any(missing, candidate, since, request.place)
        ):
            return
        why = f", although only {granted} of {len(voters)} voters (itself included) granted its pre-vote"
        self._report(PRE_VOTE_FIRST, request, why)

    def _skips_pre_vote(self, real: VoteRequest) -> bool:
        """Whether the candidate has certainly sent this voter no pre-vote since it last responded to its leader.

        A candidate sends its pre-vote requests to all voters, so checking one voter is enough. The connection to that
        voter must have been open for the whole period.
        """
        candidate, voter, term = real.candidate, real.voter, real.term
        if voter is None or self.knowledge.votes.request_to(candidate, voter, term, pre_vote=True) is not None:
            return False
        leadership = self._followed(candidate, term - 1)
        last_response = None if leadership is None else leadership.sent[candidate].last_response
        if last_response is None or real.coverage.first >= last_response:
            return False
        until = real.place._replace(time_ns=real.place.time_ns - 1)
        return self.knowledge.connections.missing_since(candidate, voter, last_response, until) is None

    def _report(self, rule: Rule, request: VoteRequest, why: str, *, sure: bool = True) -> None:
        text = f"Server {request.candidate} requested votes in term {request.term}{why}."
        subject = Subject(request.candidate, None, request.term)
        self.judge.find(rule, request.place, text, subject, sure=sure and request.sure, about=request.term)

    def _pre_granted(self, voter: int, request: VoteRequest) -> bool:
        """Whether the voter may have granted a pre-vote before this request."""
        votes = self.knowledge.votes
        if votes.pre_granted(voter, request.candidate, request.term):
            return True
        pre = votes.request_to(request.candidate, voter, request.term, pre_vote=True)
        # A response without the pre-vote flag is ambiguous, so assume that it was a grant.
        return pre is not None and votes.unflagged(voter, request.candidate)

    def _followed(self, server: int, term: int) -> LeaderTerm | None:
        """Return the leadership of `term` if the server responded to that leader, else None."""
        leadership = self.knowledge.leader_terms.first(term)
        sent = None if leadership is None else leadership.sent.get(server)
        return leadership if sent is not None and sent.last_response is not None else None

    def _disrupts(self, request: VoteRequest, layouts: frozenset[str]) -> None:
        if request.pre_vote:
            known = bool(layouts) and layouts <= _DIRECT
            self.judge.find(
                DISRUPTS,
                request.place,
                f"Server {request.candidate} requested pre-votes in term {request.term} with disrupt_leader. A "
                "heartbeat from the leader can abort the transfer.",
                Subject(request.candidate, None, request.term),
                sure=request.sure,
                severity="error" if known else "warning",
                about=("pre-vote", request.term),
            )
            return
        if self.judge.holds(
            DISRUPTS, any(term < request.term for term, _ in self._timeouts.get(request.candidate, ()))
        ):
            return
        leadership = self._followed(request.candidate, request.term - 1)
        if leadership is None:
            self.judge.skip(DISRUPTS, "begun_midway")
            return
        sent = leadership.sent[request.candidate]
        reason = self.knowledge.connections.missing_between(
            leadership.leader, request.candidate, sent.first.time_ns, request.place
        )
        if self.judge.skips(DISRUPTS, reason):
            return
        why = (
            f" with disrupt_leader, although leader {leadership.leader} of term {leadership.term} sent it no TimeoutNow"
        )
        self._report(DISRUPTS, request, why, sure=leadership.sure)

    def _check_voters(self, request: VoteRequest) -> None:
        if request.last is None:
            self.judge.skip(VOTERS, "cut_short")
            return
        known = self.knowledge.configurations.voters(request.last[1])
        if not known:
            self.judge.skip(VOTERS, "unknown_voters")
            return
        voters = self.knowledge.voters(request.last)
        if request.voter is not None and request.candidate in voters and request.voter not in voters:
            self.judge.find(
                VOTERS,
                request.place,
                f"Server {request.candidate} requested a vote in term {request.term} from server {request.voter}, "
                "which is not a voter in the candidate's configuration.",
                Subject(request.candidate, request.voter, request.term),
                sure=request.sure,
                about=("asked", request.term),
            )
        elif request.candidate in known:
            self.judge.hold(VOTERS)
        elif not voters:
            self.judge.skip(VOTERS, "unknown_voters")
        else:
            self.judge.find(
                VOTERS,
                request.place,
                f"Server {request.candidate} requested votes in term {request.term}, but is not a voter in its own "
                "configuration.",
                Subject(request.candidate, None, request.term),
                severity="warning",
                about="candidate",
            )


def _entry(request: VoteRequest) -> str:
    last = request.last or (0, 0)
    return f"entry {last[1]} of term {last[0]}" + (" with disrupt_leader" if request.disrupt else "")
