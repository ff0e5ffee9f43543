"""EL rules on candidates: they are voters, pre-vote first, and send every voter the same request."""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import kept
from raft_dissect.util.quorum import majority
from raft_dissect.values.steady import GOING_ON
from raft_dissect.wire.releases import CANONICAL, COWSQL, DQLITE, Versions, layouts_of

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.reigns import ShownReign
    from raft_dissect.audit.knowledge.votes import Asked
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
"""Layouts of the releases that skip the pre-vote after TimeoutNow."""
_MAX_TOLD = 64
"""TimeoutNow messages retained per receiver."""


class CandidateRules(Group):
    going_on = GOING_ON

    def begin(self) -> None:
        self._told: dict[int, deque[tuple[int, Place]]] = {}  # TimeoutNow terms, by receiver

    def timeout_now(self, step: Step) -> None:
        if step.known and step.term is not None:
            told = kept(self._told, step.receiver or 0, partial(deque, maxlen=_MAX_TOLD))
            told.append((step.term, step.place))

    def request_vote(self, step: Step) -> None:
        asked = step.asked
        if asked is None:
            reason: Reason = "unknown_server" if step.sender is None else "cut_short"
            self.judge.skip_all(reason, SAME_REQUESTS, DISRUPTS, VOTERS)
            return
        if asked.disrupt and not step.idle:
            self.judge.later(partial(self._disrupts, asked, step.layouts), asked.place, 2 * GRACE_NS)
        self.judge.later(partial(self._asks_as_voter, asked), asked.place)
        if not step.real:
            return
        round_ = self.knowledge.votes.round(asked.candidate, asked.term)
        if round_ is not None:
            self._same(asked, next(iter(round_.asked.values())))
        elif not self.knowledge.votes.forgotten(asked.term):
            self.judge.later(partial(self._stands, asked), asked.place, 2 * GRACE_NS)

    def _same(self, asked: Asked, other: Asked) -> None:
        if asked.last is None or other.last is None:
            self.judge.skip(SAME_REQUESTS, "cut_short")
        elif (asked.last, asked.disrupt) == (other.last, other.disrupt):
            self.judge.hold(SAME_REQUESTS)
        else:
            self.judge.find(
                SAME_REQUESTS,
                asked.place,
                f"Server {asked.candidate} reported different last entries in term {asked.term}: {_entry(asked)} to "
                f"server {asked.voter}, but {_entry(other)} to server {other.voter} (frame {other.place.frame}).",
                Subject(asked.candidate, asked.voter, asked.term),
                evidence=(other.place,),
                about=asked.term,
            )

    def _stands(self, asked: Asked) -> None:
        """Deferred check of a real vote request, once its pre-votes have been captured."""
        if not asked.disrupt and self.knowledge.votes.any_pre_votes:
            self._pre_vote_first(asked)

    def _pre_vote_first(self, asked: Asked) -> None:
        candidate, term = asked.candidate, asked.term
        if self._followed(candidate, term - 1) is None:
            return
        if any(self._skips_pre_vote(real) for real in self.knowledge.votes.asked_in(candidate, term)):
            self._may_not_ask(PRE_VOTE_FIRST, asked, " without a pre-vote")
            return
        voters = self.knowledge.configurations.voters(-1 if asked.last is None else asked.last[1])
        if not voters:
            self.judge.skip(PRE_VOTE_FIRST, "unknown_voters")
            return
        missing = [voter for voter in voters if voter != candidate and not self._pre_granted(voter, asked)]
        granted = len(voters) - len(missing)
        if self.judge.holds(PRE_VOTE_FIRST, granted >= majority(len(voters))):
            return
        pre = self.knowledge.votes.round(candidate, term, pre_vote=True)
        since = asked.place if pre is None else min(pre.first, asked.place)
        if self.judge.skips(PRE_VOTE_FIRST, self.knowledge.lines.misses_any(missing, candidate, since, asked.place)):
            return
        why = f", although only {granted} of {len(voters)} voters (itself included) granted its pre-vote"
        self._may_not_ask(PRE_VOTE_FIRST, asked, why)

    def _skips_pre_vote(self, real: Asked) -> bool:
        """Whether the candidate certainly sent this voter no pre-vote since last responding to its leader.

        A round goes to all voters, so one voter is enough. The connection to it must have been open throughout.
        """
        candidate, voter, term = real.candidate, real.voter, real.term
        if voter is None or self.knowledge.votes.asked(candidate, voter, term, pre_vote=True) is not None:
            return False
        reign = self._followed(candidate, term - 1)
        heard = None if reign is None else reign.sent[candidate].heard
        if heard is None or real.line.first >= heard:
            return False
        until = real.place._replace(time_ns=real.place.time_ns - 1)
        return self.knowledge.lines.hides_since(candidate, voter, heard, until) is None

    def _may_not_ask(self, rule: Rule, asked: Asked, why: str, *, sure: bool = True) -> None:
        text = f"Server {asked.candidate} requested votes in term {asked.term}{why}."
        subject = Subject(asked.candidate, None, asked.term)
        self.judge.find(rule, asked.place, text, subject, sure=sure and asked.sure, about=asked.term)

    def _pre_granted(self, voter: int, asked: Asked) -> bool:
        """Whether the voter may have granted a pre-vote before this request."""
        votes = self.knowledge.votes
        if votes.pre_granted(voter, asked.candidate, asked.term):
            return True
        pre = votes.asked(asked.candidate, voter, asked.term, pre_vote=True)
        # A response without the pre-vote flag is ambiguous, so assume that it was a grant.
        return pre is not None and votes.unflagged(voter, asked.candidate)

    def _followed(self, server: int, term: int) -> ShownReign | None:
        """Return the leadership of `term` if the server responded to that leader, else None."""
        reign = self.knowledge.reigns.first(term)
        sent = None if reign is None else reign.sent.get(server)
        return reign if sent is not None and sent.heard is not None else None

    def _disrupts(self, asked: Asked, layouts: frozenset[str]) -> None:
        if asked.pre_vote:
            known = bool(layouts) and layouts <= _DIRECT
            self.judge.find(
                DISRUPTS,
                asked.place,
                f"Server {asked.candidate} requested pre-votes in term {asked.term} with disrupt_leader. A heartbeat "
                "from the leader can abort the transfer.",
                Subject(asked.candidate, None, asked.term),
                sure=asked.sure,
                severity="error" if known else "warning",
                about=("pre-vote", asked.term),
            )
            return
        if self.judge.holds(DISRUPTS, any(term < asked.term for term, _ in self._told.get(asked.candidate, ()))):
            return
        reign = self._followed(asked.candidate, asked.term - 1)
        if reign is None:
            self.judge.skip(DISRUPTS, "begun_midway")
            return
        sent = reign.sent[asked.candidate]
        reason = self.knowledge.lines.misses(reign.leader, asked.candidate, sent.first.time_ns, asked.place)
        if self.judge.skips(DISRUPTS, reason):
            return
        why = f" with disrupt_leader, although leader {reign.leader} of term {reign.term} sent it no TimeoutNow"
        self._may_not_ask(DISRUPTS, asked, why, sure=reign.sure)

    def _asks_as_voter(self, asked: Asked) -> None:
        if asked.last is None:
            self.judge.skip(VOTERS, "cut_short")
            return
        known = self.knowledge.configurations.voters(asked.last[1])
        if not known:
            self.judge.skip(VOTERS, "unknown_voters")
            return
        voters = self.knowledge.voters(asked.last)
        if asked.voter is not None and asked.candidate in voters and asked.voter not in voters:
            self.judge.find(
                VOTERS,
                asked.place,
                f"Server {asked.candidate} requested a vote in term {asked.term} from server {asked.voter}, which is "
                "not a voter in the candidate's configuration.",
                Subject(asked.candidate, asked.voter, asked.term),
                sure=asked.sure,
                about=("asked", asked.term),
            )
        elif asked.candidate in known:
            self.judge.hold(VOTERS)
        elif not voters:
            self.judge.skip(VOTERS, "unknown_voters")
        else:
            self.judge.find(
                VOTERS,
                asked.place,
                f"Server {asked.candidate} requested votes in term {asked.term}, but is not a voter in its own "
                "configuration.",
                Subject(asked.candidate, None, asked.term),
                severity="warning",
                about="candidate",
            )


def _entry(asked: Asked) -> str:
    last = asked.last or (0, 0)
    return f"entry {last[1]} of term {last[0]}" + (" with disrupt_leader" if asked.disrupt else "")
