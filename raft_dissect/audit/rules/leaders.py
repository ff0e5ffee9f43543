"""EL rules on leaders: each term has at most one leader, which won a majority and has all committed entries."""

from __future__ import annotations

from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.knowledge.electorate import BASES
from raft_dissect.audit.knowledge.order import SLACK_NS
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import put, put_term
from raft_dissect.util.quorum import majority
from raft_dissect.values.steady import STEADY_FIELDS

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.votes import Round, VoteResponse
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.values import Place

ONE_LEADER = Rule(
    "EL-01",
    "At most one leader per term",
    "error",
    "All AppendEntries, InstallSnapshot and TimeoutNow messages of one term come from one server.",
    "Raft 5.2: Election Safety",
    "Leader messages with known senders.",
    "Packet order does not matter. If a sender's id is inferred, the finding is a suspect.",
    "Server 1 (frame 881) and server 3 both acted as leader in term 9.",
    "The two leaders can commit different entries at the same index, so data is lost or databases diverge.",
    ("EL-02", "EL-03", "EL-06", "EL-10", "EL-11", "MEM-06", "MON-01"),
    fault="Two leaders in one term",
)
MAJORITY = Rule(
    "EL-11",
    "A leader is elected by a majority",
    "error",
    "A server becomes leader only after a majority of the voters, itself included, voted for it in that term.",
    "Raft 5.2",
    "The voters, and their responses to the leader. If the voters come from vote requests or a member list, the "
    "finding is a suspect: more voters could be outside the capture.",
    "A vote counts as missing if the voter refused it, voted otherwise, or had its connection captured throughout. A "
    "vote captured after the leader's first AppendEntries to that voter is not counted. A leader without an election "
    "is reported if its connection to a voter was open since a lower term.",
    "Server 3 became leader of term 9 with only 2 of 5 votes (its own included).",
    "Another server can also win the term, and the two leaders can commit different data.",
    fault="Leader elected without a majority",
)
COMPLETE = Rule(
    "EL-12",
    "A leader has all committed entries",
    "error",
    "The last entry in a leader's vote request is at least as recent as every entry committed in a lower term.",
    "Raft 5.4: Leader Completeness",
    "The leader's RequestVote, and commit indexes from leaders of lower terms.",
    "A commit index on the wire is a lower bound, and terms establish the order. MON-04 covers a candidate that "
    "understates its own log.",
    "Server 3 was elected in term 9 with a log that ends at entry 40 of term 7, but entry 44 of term 8 was committed "
    "in term 8 (frame 881).",
    "Committed entries are deleted, so confirmed writes are lost.",
    ("CM-02", "CM-03", "CM-04", "EL-04", "EL-11", "MON-04", "REPL-05", "EL-01"),
    fault="Leader lacks committed entries",
)
STEPS = Rule(
    "EL-13",
    "Terms increase at a plausible rate",
    "warning",
    "A server's term rises by no more than the number of elections that fit in the elapsed time.",
    "Raft 5.2",
    "Two messages from one server, and the heartbeat interval.",
    "Each election is assumed to take at least one heartbeat interval. The limit allows for elections that the "
    "capture does not show.",
    "Server 3 reached term 900 only 2.0 s after term 9 (frame 881), too fast for that many elections.",
    "None by itself. A term near the maximum value would prevent all further elections.",
    fault="Implausible term jump",
)
_SERVERS = 16
"""The number of servers outside the capture that are assumed to be able to raise the term by campaigning."""


class LeaderRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._leaders: dict[int, int] = {}  # by term
        self._seen: dict[int, tuple[int, Place]] = {}  # by server: its highest term, and where it first appeared
        self._highest = 0

    def message(self, step: Step) -> None:
        server, term = step.sender, step.term
        if server is None or term is None or not step.real:
            return
        seen = self._seen.get(server)
        if seen is not None and term <= seen[0]:
            return
        if term > self._highest:
            self._steps(step, seen, term)
            self._highest = term
        put(self._seen, server, (term, step.place))

    def _steps(self, step: Step, seen: tuple[int, Place] | None, term: int) -> None:
        if self.judge.holds(STEPS, term <= self._highest + 1 and self._highest > 0):
            return
        heartbeat = self.knowledge.timers.shortest_ns()
        elapsed = 0 if seen is None else step.place.time_ns - seen[1].time_ns
        if seen is None or not heartbeat or elapsed < 0:
            self.judge.skip(STEPS, "earlier_history" if seen is None else "unknown_timers")
            return
        before, place = seen
        if self.judge.holds(STEPS, term - before <= (elapsed // heartbeat + 2) * (len(self._seen) + _SERVERS)):
            return
        self.judge.find(
            STEPS,
            step.place,
            f"Server {step.sender} reached term {term} only {elapsed / 1e9:.1f} s after term {before} (frame "
            f"{place.frame}), too fast for that many elections.",
            step.subject(),
            evidence=(place,),
        )

    def append_entries(self, step: Step) -> None:
        """Record the sender as leader of its term. Also handles InstallSnapshot and TimeoutNow."""
        if step.sender is None or step.term is None:
            self.judge.skip(ONE_LEADER, "unknown_server" if step.sender is None else "cut_short")
            return
        leader, term = step.sender, step.term
        first = self._leaders.get(term)
        if first is None:
            put_term(self._leaders, term, leader)
            is_elected = self.knowledge.votes.round(leader, term) is not None  # then `end` is not used
            end = 0 if is_elected else max(step.fields.get("prev_log_index", 0), self.knowledge.leader_terms.end)
            self.judge.later(partial(self._elected, leader, term, step.place, end), step.place, 2 * GRACE_NS)
        if first is None or first == leader:
            self.judge.hold(ONE_LEADER)
            return
        other = self.knowledge.leader_terms.of(first, term)
        is_alone = step.ends is not None and self.knowledge.configurations.voters(step.ends) == {leader}
        where = "" if other is None else f" (frame {other.first.frame})"
        self.judge.find(
            ONE_LEADER,
            step.place,
            f"Server {first}{where} and server {leader} both acted as leader in term {term}.",
            Subject(leader, first, term),
            sure=step.sure and other is not None and other.sure,
            evidence=() if other is None else (other.first,),
            about=term,
            cause="B27" if is_alone else "",
        )

    install_snapshot = append_entries
    timeout_now = append_entries

    def _is_unelected(self, leader: int, term: int, place: Place, end: int) -> bool:
        """Report a leader that did not ask a voter to which it was connected throughout, and return whether it is one.

        `end` is the highest index that the leader can have had.
        """
        knowledge = self.knowledge
        silent = [
            coverage
            for coverage in knowledge.connections.of(leader)
            if _lacks_request(coverage, term, place) and knowledge.electorate.is_voter(coverage.receiver or 0, end)
        ]
        if not silent or knowledge.votes.forgotten(term):
            return False
        coverage = max(silent, key=attrgetter("highest_term"))
        reason: Reason | None = None if coverage.highest_term >= term else "capture_end"
        if knowledge.connections.excuses(reason):
            return False
        message = (
            f"Server {leader} acted as leader of term {term} without an election: it never asked voter "
            f"{coverage.receiver} for its vote."
        )
        subject = Subject(leader, None, term)
        self.judge_for(reason).find(MAJORITY, place, message, subject, sure=coverage.unbroken, about=term)
        return True

    def _elected(self, leader: int, term: int, place: Place, end: int) -> None:
        round_ = self.knowledge.votes.round(leader, term)
        last = None if round_ is None else round_.last
        if round_ is None and self._is_unelected(leader, term, place, end):
            return
        if round_ is None or last is None:
            self.judge.skip_all("earlier_history" if round_ is None else "cut_short", MAJORITY, COMPLETE)
        else:
            leadership = self.knowledge.leader_terms.of(leader, term)
            sure = round_.sure and leadership is not None and leadership.sure
            self._majority(round_, place, last[1], sure)
            self._complete(leader, term, place, last, round_.first, sure)

    def _majority(self, round_: Round, place: Place, end: int, sure: bool) -> None:
        knowledge, leader, term = self.knowledge, round_.candidate, round_.term
        found = knowledge.electorate.of_round(round_)
        if found is None:
            self.judge.skip(MAJORITY, "unknown_voters")
            return
        voters, silent = found
        size = len(voters.ids) + silent
        needed = majority(size)
        # Roles may have changed since a list was made, so every server that was asked counts.
        others = (voters.ids | knowledge.electorate.polled(end) if voters.basis == "list" else voters.ids) - {leader}
        grants = {voter: knowledge.votes.grants(leader, voter, term) for voter in others}
        own = leader in voters.ids or voters.basis != "configuration"
        given = [grant for grant in grants.values() if grant is not None]
        late = [grant for grant in given if self._is_late(grant, 0)]
        granted = own + len(given) - (sum(self._is_late(grant, SLACK_NS) for grant in late) if late else 0)
        is_clear = granted < needed
        if late and not is_clear and knowledge.order.is_exact():
            granted = own + len(given) - len(late)
        if self.judge.holds(MAJORITY, granted >= needed):
            return
        since = min(round_.first, place)
        reasons = [self._missing_vote(round_, voter, since, place) for voter, grant in grants.items() if grant is None]
        unidentified = any(each.voted for each in knowledge.connections.unidentified())
        reasons += ["unknown_server" if unidentified else "capture_end"] * silent
        reason = knowledge.connections.deciding(reasons, needed - granted)
        if round_.first > place and voters.basis != "configuration":
            reason = "earlier_history"  # only delayed requests of the election were captured
        if self.lacks_evidence(MAJORITY, "forgotten" if knowledge.votes.forgotten(term) else reason):
            return
        source = "" if voters.basis == "configuration" else f" The voters are taken from {BASES[voters.basis]}."
        self.judge_for(reason).find(
            MAJORITY,
            place,
            f"Server {leader} became leader of term {term} with only {granted} of {size} votes (its own "
            f"included).{source}",
            Subject(leader, None, term),
            sure=sure and is_clear and voters.basis == "configuration",
            evidence=(round_.first,),
            about=term,
        )

    def _missing_vote(self, round_: Round, voter: int, since: Place, until: Place) -> Reason | None:
        """Return the reason why the capture may lack a voter's grant, or None."""
        connections, leader = self.knowledge.connections, round_.candidate
        if self.knowledge.votes.withheld(leader, voter, round_.term) or connections.apart(leader, voter, since):
            return None
        return connections.missing_from_any((voter,), leader, since, until)

    def _is_late(self, grant: VoteResponse, slack_ns: int) -> bool:
        """Whether the vote was granted only after the leader's first message to that voter."""
        leader, voter = grant.candidate, grant.voter
        sent = self.knowledge.leader_terms.sent(leader, voter, grant.term)
        if sent is None or grant.place <= sent.first:
            return False
        return self.knowledge.order.is_too_late(grant.place, sent.first, leader, voter, slack_ns)

    def _complete(
        self, leader: int, term: int, place: Place, last: tuple[int, int], requested_at: Place, sure: bool
    ) -> None:
        committed = self.knowledge.log.committed_before(term)
        if committed is None:
            return
        if self.judge.holds(COMPLETE, last[1] >= committed.log_index and last[0] >= committed.term):
            return
        own = self.knowledge.durable.has(leader, term)
        if own is not None and last < own[0].position:
            return
        self.judge.find(
            COMPLETE,
            place,
            f"Server {leader} was elected in term {term} with a log that ends at entry {last[1]} of term {last[0]}, "
            f"but entry {committed.log_index} of term {committed.term} was committed in term {committed.leader_term} "
            f"(frame {committed.place.frame}).",
            Subject(leader, None, term, committed.log_index),
            sure=sure,
            evidence=(requested_at, committed.place),
            about=term,
        )


def _lacks_request(coverage: Coverage, term: int, place: Place) -> bool:
    """Whether a connection was open from a lower term until `place`, and carried no real vote request of `term`."""
    if coverage.lowest_term is None or coverage.lowest_term >= term or coverage.lowest_place > place:
        return False
    if coverage.lost is not None or coverage.forgets_requests or (coverage.end is not None and coverage.end < place):
        return False
    return all(request is not None and (request.term != term or request.pre_vote) for request in coverage.vote_requests)
