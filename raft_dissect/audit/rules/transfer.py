"""LT rules on leadership transfers: TimeoutNow goes to one up-to-date voter, which starts an election."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.knowledge.electorate import BASES, LIST_WAIT_NS
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.verdicts import NO_DEFECT
from raft_dissect.util.bounded import put
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values.steady import STEADY_FIELDS

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.values import Place, StreamEnd

TO_VOTER = Rule(
    "LT-01",
    "The transfer target is another voter",
    "error",
    "TimeoutNow goes to a voter other than the leader.",
    "thesis 3.10",
    "TimeoutNow, and the configuration.",
    "The configuration at TimeoutNow's last index is used or, if that is unknown, vote requests or a member list, "
    "which make the finding a suspect. EL-01 checks that the sender is the term's leader.",
    "Leader 1 sent TimeoutNow in term 3 to server 4, which is not a voter.",
    "No data loss. The transfer fails, and clients stall until then.",
    fault="Invalid target of a leadership transfer",
)
CAUGHT_UP = Rule(
    "LT-02",
    "The transfer target has caught up",
    "warning",
    "The target acknowledges TimeoutNow's last index in the leader's term.",
    "thesis 3.10; releases since v0.18.0, cowsql since v0.22.0",
    "TimeoutNow, and all responses from the target to the leader.",
    "An acknowledgement that crosses TimeoutNow in flight is accepted, because a target that campaigns before "
    "persisting the entry never sends one. Skipped if responses may be missing. A violation if canonical/raft or "
    "dqlite has not even sent that entry. A correct cowsql/raft leader can start a transfer at any acknowledgement "
    "(replicationUpdate compares the match index with the response, not with the log).",
    "Leader 1 sent TimeoutNow in term 3 to server 2, which had not acknowledged entry 44.",
    "No data loss as long as voters reject a shorter log. The transfer fails, and clients stall until then.",
    fault="Transfer target had not caught up",
)
FOLLOWED = Rule(
    "LT-03",
    "The transfer target starts an election",
    "warning",
    "After TimeoutNow, the target sends the leader a real RequestVote with a higher term and disrupt_leader.",
    "thesis 3.10",
    "TimeoutNow, and all later messages from the target to the leader.",
    "The verdict is deferred for the duration of an election. Skipped if messages may be missing.",
    "Server 2 ignored TimeoutNow from leader 1 in term 3: it had acknowledged only up to entry 40 of 44.",
    "No data loss. The leader accepts no writes until it abandons the transfer.",
    ("LT-02",),
    fault="Transfer target did not start a valid election",
)
NO_ENTRIES = Rule(
    "LT-04",
    "No new entries during a transfer",
    "warning",
    "For three heartbeat intervals after TimeoutNow, the leader sends the target no entries beyond TimeoutNow's last "
    "index.",
    "thesis 3.10",
    "TimeoutNow, and later AppendEntries on the same connection.",
    "A transfer is abandoned only after an election timeout, which is longer than three heartbeat intervals.",
    "Leader 1 sent entry 45 to server 2 in term 3, 120 ms after TimeoutNow with last index 44 (frame 881).",
    "No data loss. The target falls behind again, and the transfer can fail.",
    ("LT-02",),
    fault="New entries during a leadership transfer",
)
ONE_TARGET = Rule(
    "LT-05",
    "One transfer target at a time",
    "error",
    "A leader does not send TimeoutNow to two servers within one heartbeat interval.",
    "thesis 3.10",
    "Two TimeoutNow messages from one leader in one term.",
    "A transfer is abandoned only after an election timeout. Retransmissions distort the timing, so each TimeoutNow "
    "must follow the previous message on its connection within 1.5 heartbeat intervals.",
    "Leader 1 sent TimeoutNow in term 3 to server 3 only 10 ms after sending it to server 2 (frame 881).",
    "No data loss. The two targets can split the vote, which stalls clients.",
    fault="Concurrent leadership transfers",
)
_MAX = 1024
"""Maximum number of transfers to retain."""
_WAIT = 5
"""How long the capture must continue after TimeoutNow, in heartbeat intervals. A target campaigns immediately."""
_CAMPAIGN_WAIT = 30
"""How long the target may take to send its vote request, in heartbeat intervals."""


class Handover(NamedTuple):
    """A TimeoutNow message."""

    leader: int
    target: int
    term: int
    last: tuple[int, int] | None
    """(term, index) of the leader's last entry."""
    place: Place
    since: int | None
    """Nanoseconds since the previous message on the same connection; None if there was no previous message."""
    sure: bool

    def subject(self) -> Subject:
        """Return the subject of findings about this transfer."""
        return Subject(self.leader, self.target, self.term, None if self.last is None else self.last[1])


class TransferRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._latest: dict[tuple[int, int], Handover] = {}  # by leader and term
        self._on: dict[int, Handover] = {}  # by stream number
        self._new_entries: dict[Handover, tuple[Place, int]] = {}  # the first later AppendEntries with new entries
        self._cut: dict[int, int] = {}  # by candidate: the term of its last request with truncated flags
        self._candidacies: dict[
            int, dict[int, bool]
        ] = {}  # by candidate and term: whether a real vote request had disrupt_leader

    def request_vote(self, step: Step) -> None:
        if step.fields.get("disrupt_leader") or not step.whole:
            self._record_candidacy(step)

    def append_entries(self, step: Step) -> None:
        if self._on:
            self._appends(step)

    def max_bypass_ns(self, step: Step) -> int | None:
        return None if step.coverage.number in self._on else NEVER_NS

    def timeout_now(self, step: Step) -> None:
        if step.sender is None or step.receiver is None or step.term is None:
            reason: Reason = "cut_short" if step.known else "unknown_server"
            self.judge.skip_all(reason, TO_VOTER, CAUGHT_UP, FOLLOWED, NO_ENTRIES, ONE_TARGET)
            return
        fields, place = step.fields, step.place
        last = (fields["last_log_term"], fields["last_log_index"]) if "last_log_term" in fields else None
        since = place.time_ns - step.coverage.last.time_ns if step.coverage.messages else None
        handover = Handover(step.sender, step.receiver, step.term, last, place, since, step.sure)
        other = self._latest.get((step.sender, step.term))
        put(self._latest, (step.sender, step.term), handover, _MAX)
        put(self._on, step.coverage.number, handover, _MAX)
        self.judge.later(partial(self._one_target, handover, other), place)
        self.judge.later(partial(self._to_voter, handover), place)
        if not self._is_unsent(step, handover):
            self.judge.later(partial(self._caught_up, handover), place)
        self.judge.later(partial(self._check_no_entries, handover, step.coverage), place, 2 * GRACE_NS)
        heartbeat = self.knowledge.timers.pace_ns(step.sender)
        wait_ns = GRACE_NS if heartbeat is None else max(GRACE_NS, _CAMPAIGN_WAIT * heartbeat)
        self.judge.later(partial(self._followed, handover), place, wait_ns)

    def _one_target(self, handover: Handover, other: Handover | None) -> None:
        if other is None or other.target == handover.target:
            self.judge.hold(ONE_TARGET)
            return
        heartbeat = self.knowledge.timers.pace_ns(handover.leader)
        elapsed = abs(handover.place.time_ns - other.place.time_ns)
        waited = [transfer.since for transfer in (handover, other)]
        if heartbeat is None or any(since is None or since > 3 * heartbeat // 2 for since in waited):
            self.judge.skip(ONE_TARGET, "unknown_timers")
        elif elapsed > heartbeat:
            self.judge.hold(ONE_TARGET)
        else:
            after = f"only {elapsed / 1e6:.0f} ms after sending it to server {other.target} (frame {other.place.frame})"
            self._sent_to(f"server {handover.target} {after}", ONE_TARGET, handover, other)

    def _sent_to(
        self,
        target_text: str,
        rule: Rule,
        handover: Handover,
        other: Handover | None = None,
        *,
        sure: bool = True,
        reason: Reason | None = None,
    ) -> None:
        """Report a wrong transfer target; `other` is the conflicting transfer, if any."""
        text = f"Leader {handover.leader} sent TimeoutNow in term {handover.term} to {target_text}."
        sure = sure and handover.sure and (other is None or other.sure)
        evidence = () if other is None else (other.place,)
        subject = handover.subject()
        self.judge_for(reason).find(
            rule, handover.place, text, subject, sure=sure, evidence=evidence, about=handover.term
        )

    def _to_voter(self, handover: Handover, *, final: bool = False) -> None:
        target, index = handover.target, -1 if handover.last is None else handover.last[1]
        electorate, now_ns = self.knowledge.electorate, handover.place.time_ns
        asked = self.knowledge.votes.request_to(handover.leader, target, handover.term) is not None
        if target == handover.leader:
            self._sent_to("itself", TO_VOTER, handover)
        elif voters := self.knowledge.configurations.voters(index):
            if not self.judge.holds(TO_VOTER, target in voters):
                self._sent_to(f"server {target}, which is not a voter", TO_VOTER, handover)
        elif asked:
            self.judge.hold(TO_VOTER)
        elif (basis := electorate.against(target, index, now_ns)) == "list" and not final:
            self.judge.remind(partial(self._to_voter, handover, final=True), handover.place, LIST_WAIT_NS)
        elif basis is not None:
            what = f"server {target}, which is not a voter according to {BASES[basis]}"
            self._sent_to(what, TO_VOTER, handover, sure=False)
        else:
            presumed = electorate.voters(index, now_ns)
            if not self.judge.holds(TO_VOTER, presumed is not None and target in presumed.ids):
                self.judge.skip(TO_VOTER, "unknown_voters")

    def _is_unsent(self, step: Step, handover: Handover) -> bool:
        """Report a TimeoutNow whose last entry the same connection has not carried, and return whether it is one."""
        coverage, sent = step.coverage, step.sent
        if handover.last is None or sent is None or coverage.ends.term != step.term or coverage.lost is not None:
            return False
        if handover.last[1] <= max(sent.highest, sent.matched) or not self.knowledge.log_ends.sends_all(step):
            return False
        self.judge.find(
            CAUGHT_UP,
            step.place,
            f"Leader {handover.leader} sent TimeoutNow with last index {handover.last[1]} in term {handover.term} to "
            f"server {handover.target}, but had only sent it entries up to {sent.highest}.",
            handover.subject(),
            sure=step.sure,
            severity="error",
            evidence=(sent.end_place,),
            about=handover.term,
            cause=NO_DEFECT,
        )
        return True

    def _check_no_entries(self, handover: Handover, coverage: Coverage) -> None:
        heartbeat = self.knowledge.timers.pace_ns(handover.leader)
        if heartbeat is None or handover.last is None:
            self.judge.skip(NO_ENTRIES, "unknown_timers" if heartbeat is None else "cut_short")
            return
        new_entries = self._new_entries.get(handover)
        elapsed = None if new_entries is None else new_entries[0].time_ns - handover.place.time_ns
        if new_entries is not None and elapsed is not None and 0 <= elapsed <= 3 * heartbeat:
            self.judge.find(
                NO_ENTRIES,
                new_entries[0],
                f"Leader {handover.leader} sent entry {new_entries[1]} to server {handover.target} in term "
                f"{handover.term}, {elapsed / 1e6:.0f} ms after TimeoutNow with last index {handover.last[1]} (frame "
                f"{handover.place.frame}).",
                Subject(handover.leader, handover.target, handover.term, new_entries[1]),
                evidence=(handover.place,),
                about=handover.term,
            )
        elif coverage.lost is not None and coverage.lost >= handover.place:
            self.judge.skip(NO_ENTRIES, "gap")
        else:
            self.judge.hold(NO_ENTRIES)

    def _matched(self, handover: Handover) -> int:
        """Return the highest index that the target acknowledged; -1 if none."""
        sent = self.knowledge.leader_terms.sent(handover.leader, handover.target, handover.term)
        return -1 if sent is None else sent.matched

    def _lacked(self, handover: Handover, index: int) -> bool:
        """Whether the target acknowledged a lower index after TimeoutNow, and had not acknowledged `index` before."""
        pair = self.knowledge.pairs.of(handover.leader, handover.target)
        until_ns = self.knowledge.order.latest_ns(handover.place, handover.leader, handover.target, 0)
        if pair is None or until_ns is None:
            return False
        return pair.lacked(handover.term, index, until_ns)

    def _caught_up(self, handover: Handover) -> None:
        if handover.last is None:
            self.judge.skip(CAUGHT_UP, "cut_short")
            return
        index, place = handover.last[1], handover.place
        lacked = self._lacked(handover, index)
        if self.judge.holds(CAUGHT_UP, self._matched(handover) >= index and not lacked):
            return
        leadership = self.knowledge.leader_terms.of(handover.leader, handover.term)
        if leadership is None:
            self.judge.skip(CAUGHT_UP, "forgotten")
            return
        began = min(leadership.first, place)
        reason = self.knowledge.connections.missing_between(handover.target, handover.leader, began.time_ns, place)
        if not lacked and self.lacks_evidence(CAUGHT_UP, reason):
            return
        self._sent_to(
            f"server {handover.target}, which had not acknowledged entry {index}",
            CAUGHT_UP,
            handover,
            reason=None if lacked else reason,
        )

    def _record_candidacy(self, step: Step) -> None:
        if step.sender is None or step.term is None:
            return
        if "disrupt_leader" not in step.fields:
            put(self._cut, step.sender, step.term, _MAX)
            return
        terms = self._candidacies.get(step.sender, {})
        real = not step.fields.get("pre_vote")
        put(terms, step.term, terms.get(step.term, False) or real, _MAX)
        put(self._candidacies, step.sender, terms, _MAX)

    def _followed(self, handover: Handover) -> None:
        candidacies = [
            real for term, real in self._candidacies.get(handover.target, {}).items() if term > handover.term
        ]
        if self.judge.holds(FOLLOWED, any(candidacies)):
            return
        place, target = handover.place, handover.target
        heartbeat = self.knowledge.timers.pace_ns(handover.leader)
        until = place._replace(time_ns=place.time_ns + (GRACE_NS if heartbeat is None else _WAIT * heartbeat))
        reason = self.knowledge.connections.missing_between(target, handover.leader, place.time_ns, until)
        if self._cut.get(target, -1) > handover.term:
            reason = "cut_short"
        if self.judge.skips(FOLLOWED, reason):
            return
        if candidacies:
            message = f"only requested pre-votes after TimeoutNow from leader {handover.leader} in term {handover.term}"
        else:
            message = f"ignored TimeoutNow from leader {handover.leader} in term {handover.term}{self._why(handover)}"
        self.judge.find(FOLLOWED, place, f"Server {target} {message}.", handover.subject(), about=handover.term)

    def _why(self, handover: Handover) -> str:
        if handover.last is None:
            return ""
        index = handover.last[1]
        pair = self.knowledge.pairs.of(handover.leader, handover.target)
        before = () if pair is None else (ack for ack in pair.acked_last if ack.place <= handover.place)
        matched = max((ack.log_index for ack in before if ack.term == handover.term), default=-1)
        voters = self.knowledge.configurations.voters(index)
        if voters and handover.target not in voters:
            return ": it is not a voter"
        if -1 < matched < index:
            return f": it had acknowledged only up to entry {matched} of {index}"
        return ""

    def _appends(self, step: Step) -> None:
        handover = self._on.get(step.coverage.number)
        if handover is None or step.term != handover.term or step.ends is None or handover.last is None:
            return
        if step.fields.get("n_entries") and step.ends > handover.last[1] and handover not in self._new_entries:
            put(self._new_entries, handover, (step.place, step.ends), _MAX)

    def closed(self, coverage: Coverage, place: Place, reason: StreamEnd) -> None:
        del place, reason
        self._on.pop(coverage.number, None)
