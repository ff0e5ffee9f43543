"""REPL rules on followers' responses to AppendEntries."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import GRACE_NS, Subject
from raft_dissect.audit.knowledge.pairs import MAX_PAIRS
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.verdicts import NO_DEFECT
from raft_dissect.util.bounded import put
from raft_dissect.util.units import duration
from raft_dissect.values import Place
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table
from raft_dissect.wire.releases import COWSQL, Versions, layouts_of

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.leader_terms import LeaderTerm, SentState
    from raft_dissect.audit.knowledge.pairs import Pair
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason

REQUESTED = Rule(
    "REPL-01",
    "A follower rejects only indexes that it was sent",
    "warning",
    "A nonzero `rejected` is the prev_log_index of an AppendEntries, or the last_index of an InstallSnapshot, that "
    "this leader sent to this follower.",
    "Raft 5.3; observed in all releases",
    "A rejection, and all connections from the leader to the follower.",
    "A request can be captured after its response, so the verdict is deferred. The rule is skipped if requests may be "
    "missing. A violation once the follower has responded in the term, when no older request can be pending.",
    "Server 3 rejected index 40, which leader 1 never sent to it.",
    "Replication to the follower can stall, leaving new entries with one replica fewer.",
    fault="Follower rejected an index that was not sent",
)
STORED = Rule(
    "REPL-02",
    "A follower persists the entries that it receives",
    "warning",
    "`rejected` is not prev_log_index + 1, which is how canonical/raft reports a failed disk write.",
    "observed in canonical/raft and dqlite, all releases",
    "A rejection, and all connections from the leader to the follower.",
    "Reported only if the leader sent entries directly after the preceding index, and no request may be missing.",
    "Server 3 failed to persist the entries after index 39 from leader 1 (frame 881) and rejected index 40.",
    "New entries have one replica fewer while disk writes fail.",
    fault="Follower failed to persist entries",
)
HINT = Rule(
    "REPL-03",
    "A rejection reports where the follower's log ends",
    "error",
    "In a rejection of a current-term request, last_log_index is below `rejected`. For an earlier term's request it "
    "is not below the acknowledged index (only a note, since leaders ignore it).",
    "cowsql/raft v0.20.0 and later; other releases can report a higher index",
    "A rejection and its request.",
    "Only a warning for other releases, where this is legal but slow (B8). The index has a different meaning in "
    "rejections of snapshots and of earlier terms' requests.",
    "Server 3 rejected index 40 in term 3, but reported last_log_index 44.",
    "No data loss. The follower catches up slowly, and new entries have one replica fewer until then.",
    ("EL-12", "LM-04"),
    fault="Wrong last_log_index in a rejection",
)
CHECKED = Rule(
    "REPL-05",
    "A follower acknowledges only entries that it was sent",
    "error",
    "An acknowledged last_log_index does not exceed the highest index that the term's leader sent to this follower, "
    "as an entry, as prev_log_index or in a snapshot.",
    "Raft 5.3: only matching entries count as replicated",
    "Responses, and all requests from the leader to the follower in that term.",
    "The verdict is deferred to allow for late packets. If a request may be missing, the finding is a suspect, and is "
    "reported only if the leader's later requests end below the acknowledged index. canonical/raft, and cowsql/raft "
    "before v0.20.0, acknowledge their last index whether or not it was verified (B1). Releases before "
    "v0.18.0 and cowsql/raft v0.20.0 to v0.22.0 can report a finished write in a later term than its request.",
    "Server 2 acknowledged index 45 in term 3, but leader 1 had only sent it entries up to 40.",
    "The leader counts a replica that does not exist, so one more failure can lose committed entries.",
    fault="Follower acknowledged entries that were not sent",
)
RESPONDS = Rule(
    "REPL-08",
    "A follower responds to AppendEntries",
    "note",
    "A follower responds to AppendEntries within three seconds. Without TCP retransmissions in that time, the "
    "requests were delivered and the finding is a warning.",
    "observed in all releases, except during a snapshot installation or after a term change",
    "The connections in both directions between leader and follower.",
    "Requires a later message from the follower on the same connection. Skipped while a snapshot is in flight.",
    "Server 3 did not respond for 3 s to AppendEntries from leader 1 in term 3.",
    "New entries have one replica fewer. Commits stop if a majority is unresponsive.",
    fault="No response to AppendEntries",
)
_COWSQL = 2
"""The preamble version of responses and votes in cowsql/raft v0.20.0 and later."""

_MATCHING = layouts_of(Versions(COWSQL, "v0.22.1"))
"""The wire formats of cowsql/raft releases that are known to report a finished write only in its leader's term."""
_ADDRESSES = 2**40
"""Indexes this large look like memory addresses."""


class _FollowerState:
    """A follower's outstanding request in a leader's latest term."""

    __slots__ = ("scheduled", "term", "waiting")

    def __init__(self, term: int) -> None:
        self.term = term
        self.waiting: Step | None = None
        """The first request since the last response."""
        self.scheduled = False
        """Whether a deferred check is scheduled."""


class ResponseRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._followers: dict[tuple[int, int], _FollowerState] = {}  # by leader and follower

    def append_entries_result(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            self.judge.skip(CHECKED, "unknown_server")
        elif step.term is not None:
            self._result(step, step.receiver, step.sender, step.term)

    def max_bypass_ns(self, step: Step) -> int | None:  # noqa: ARG002  # the hook's signature
        return GRACE_NS

    def bypassed(self, step: Step, times: int) -> None:  # noqa: ARG002  # the hook's signature
        state = self._followers.get((step.receiver or 0, step.sender or 0))
        if step.type == table.APPEND_ENTRIES_RESULT and state is not None:
            state.waiting = None

    def append_entries(self, step: Step) -> None:
        """Start waiting for a response. Also handles InstallSnapshot."""
        leader, follower, term = step.sender, step.receiver, step.term
        if leader is None or follower is None:
            self.judge.skip(RESPONDS, "unknown_server")
            return
        if term is None:
            return
        state = self._followers.get((leader, follower))
        if state is None or state.term < term:
            state = _FollowerState(term)
            self._followers.pop((leader, follower), None)
            put(self._followers, (leader, follower), state, MAX_PAIRS)
        if state.term == term and state.waiting is None:
            state.waiting = step
            self._wait(state, leader, follower)

    install_snapshot = append_entries

    def _result(self, step: Step, leader: int, follower: int, term: int) -> None:
        rejected, last = step.fields.get("rejected"), step.fields.get("last_log_index")
        state = self._followers.get((leader, follower))
        if state is not None and state.term <= term:
            if state.waiting is None or not self._was_silent(step, state.waiting, leader, follower):
                self.judge.hold(RESPONDS)
            state.waiting = None
        if rejected is None or last is None:
            self.judge.skip_all("cut_short", REQUESTED, STORED, HINT, CHECKED)
        elif rejected:
            self._rejection(step, leader, follower, rejected, last)
        else:
            self._checked(step, leader, follower, term, last)

    def _rejection(self, step: Step, leader: int, follower: int, rejected: int, last: int) -> None:
        pair = self.knowledge.pairs.of(leader, follower)
        if pair is not None and pair.prev_indexes.place(rejected) is not None:
            self.judge.hold(REQUESTED)
            self.judge.hold(STORED)
        else:
            is_current = step.sent is not None and step.sent.last_response is not None
            self.judge.later(partial(self._check_unknown_index, step, leader, follower, is_current), step.place)
        if step.sent is not None:
            self._hint(step, leader, follower, rejected, last)
        elif last:
            self._stale_hint(step, follower, last)

    def _hint(self, step: Step, leader: int, follower: int, rejected: int, last: int) -> None:
        if self.judge.holds(HINT, last < rejected):
            return
        sent = self.knowledge.leader_terms.sent(leader, follower, step.term)
        request = None if sent is None else sent.previous.place(rejected)
        if sent is None or request is None or rejected == sent.snapshot:
            self.judge.skip(HINT, "earlier_history")
            return
        old = step.version < _COWSQL
        self.judge.find(
            HINT,
            step.place,
            f"Server {follower} rejected index {rejected} in term {step.term}, but reported last_log_index {last}.",
            step.subject(rejected),
            sure=step.sure,
            severity="warning" if old else None,
            evidence=(request,),
            about=step.term,
        )

    def _stale_hint(self, step: Step, follower: int, last: int) -> None:
        """Check last_log_index in the rejection of a stale request; cowsql sets this field to 0."""
        known = None if step.term is None else self.knowledge.durable.has(follower, step.term)
        if known is not None and last < known[0].log_index:
            why, place = f"although it had acknowledged index {known[0].log_index}", known[1].place
        elif last >= _ADDRESSES:
            why, place = "which is implausibly high", None
        else:
            return
        where = "" if place is None else f" (frame {place.frame})"
        self.judge.find(
            HINT,
            step.place,
            f"Server {follower} rejected a request from an earlier term with last_log_index {last}, {why}{where}.",
            step.subject(last),
            severity="note",
            evidence=(place,),
            about="stale",
        )

    def _check_unknown_index(self, step: Step, leader: int, follower: int, is_current: bool) -> None:
        """Run the deferred check of a rejected index that the leader was not known to have sent.

        `is_current` means that the follower has already responded in this term.
        """
        rejected = step.fields["rejected"]
        pair = self.knowledge.pairs.of(leader, follower)
        request = None if pair is None else pair.prev_indexes.place(rejected)
        if request is not None and not self._is_later(request, step):
            self.judge.hold(REQUESTED)
            self.judge.hold(STORED)
            return
        reason = self._missing_requests(step, pair, leader, follower)
        entries_sent = None if pair is None else pair.entry_prev_indexes.place(rejected - 1)
        connections = self.knowledge.connections
        is_whole = all(coverage.from_start for coverage in connections.between(leader, follower))
        is_fresh = is_current or (step.sent is not None and self.knowledge.from_bootstrap)
        is_error = entries_sent is None and is_whole and bool(is_fresh)
        if pair is None or (connections.excuses(reason) if is_error else reason is not None):
            self.judge.skip_all(reason or "other_direction", REQUESTED, STORED)
            return
        if entries_sent is None:
            rule = REQUESTED
            message = f"Server {follower} rejected index {rejected}, which leader {leader} never sent to it."
            self.judge.hold(STORED)
        else:
            rule = STORED
            message = (
                f"Server {follower} failed to persist the entries after index {rejected - 1} from leader {leader} "
                f"(frame {entries_sent.frame}) and rejected index {rejected}."
            )
            self.judge.hold(REQUESTED)
        is_clear = request is None or (
            connections.is_clean and self.knowledge.order.is_too_late(request, step.place, follower, leader)
        )
        is_error = is_error and (is_clear or self.knowledge.order.is_exact())
        self.judge_for(reason).find(
            rule,
            step.place,
            message,
            step.subject(rejected),
            sure=is_clear and step.sure,
            severity="error" if is_error else None,
            evidence=(entries_sent,),
            about=step.term,
        )

    def _is_later(self, request: Place, step: Step) -> bool:
        """Whether `request` was certainly sent after the response `step`."""
        assert step.sender is not None
        assert step.receiver is not None
        return self.knowledge.order.is_too_late(request, step.place, step.sender, step.receiver, 0)

    def _missing_requests(self, step: Step, pair: Pair | None, leader: int, follower: int) -> Reason | None:
        """Return the reason why the capture may lack requests before the response `step`, or None."""
        assert step.term is not None
        if pair is None or pair.lowest_term is None:
            return "other_direction"
        if pair.truncated_request is not None:
            return "cut_short"
        if pair.forgotten:
            return "forgotten"
        connections, terms = self.knowledge.connections, self.knowledge.terms
        return connections.missing_in_term(terms, leader, follower, min(step.term, pair.lowest_term), step.place)

    def _checked(self, step: Step, leader: int, follower: int, term: int, last: int) -> None:
        if step.sent is not None and last <= step.sent.highest:
            self.judge.hold(CHECKED)
        else:
            if step.sent is not None:
                self.knowledge.order.note_inversion(follower, leader)
            self.judge.later(partial(self._unchecked, step, leader, follower, term, last), step.place)

    def _unchecked(self, step: Step, leader: int, follower: int, term: int, last: int) -> None:
        """Run the deferred check of an acknowledgement for entries that the leader was not known to have sent."""
        sent, pair = self.knowledge.leader_terms.sent(leader, follower, term), self.knowledge.pairs.of(leader, follower)
        end = -1 if sent is None else sent.highest
        if sent is not None and last <= end:
            self._acknowledges_early(step, sent, leader, follower, term, last)
            return
        if sent is None or pair is None:
            self._without_request(step, leader, follower, term, last)
            return
        leadership, reason = (
            self.knowledge.leader_terms.of(leader, term),
            self._missing_entries(step, pair, leader, follower, last),
        )
        behind = (
            leadership is not None
            and _has_acked_own_term(step, leadership, pair, last)
            and self._ends_below_later(step, sent, last)
        )
        if not behind and self.lacks_evidence(CHECKED, reason):
            return
        old = step.version < _COWSQL
        message = (
            f"Server {follower} acknowledged index {last} in term {term}, but leader {leader} had only sent it "
            f"entries up to {end}."
        )
        if old and not (leadership is not None and _has_acked_own_term(step, leadership, pair, last)):
            message += " Its release acknowledges its last index without verifying it."
        sure = reason is None and step.sure and leadership is not None and leadership.sure
        self.judge_for(None if behind else reason).find(
            CHECKED, step.place, message, step.subject(last), sure=sure, evidence=(sent.end_place,), about=term
        )

    def _without_request(self, step: Step, leader: int, follower: int, term: int, last: int) -> None:
        """Check an acknowledgement in a term in which its receiver sent this server no request."""
        knowledge = self.knowledge
        pair, previous = knowledge.pairs.of(leader, follower), knowledge.leader_terms.previous(follower, term)
        has_write = previous is not None and previous[0].leader == leader and _was_pending(previous[1], step, last)
        reports_late = "features" not in step.fields or (step.version >= _COWSQL and not step.layouts <= _MATCHING)
        if not last or (pair is not None and pair.empty_prefix_term is not None) or (has_write and reports_late):
            self.judge.hold(CHECKED)  # it can belong to a request of an earlier term
            return
        if knowledge.snapshots.last(leader, follower) is not None and step.version >= _COWSQL:
            self.judge.hold(CHECKED)  # B22
            return
        connections = knowledge.connections.between(leader, follower)
        reason: Reason | None = "other_direction"
        if connections:
            first = min(coverage.first for coverage in connections)
            reason = knowledge.connections.missing_since(leader, follower, first, step.place)
        is_seen = knowledge.from_bootstrap or any(
            coverage.lowest_term is not None and coverage.lowest_term < term for coverage in connections
        )
        if term <= knowledge.leader_terms.forgotten or (pair is None and knowledge.pairs.forgets):
            reason = "forgotten"
        elif pair is not None and pair.truncated_request is not None:
            reason = "cut_short"
        elif connections and not is_seen:
            reason = "earlier_history"
        if not self.lacks_evidence(CHECKED, reason):
            message = (
                f"Server {follower} acknowledged index {last} in term {term}, but server {leader} sent it no request "
                f"in that term."
            )
            sure = step.sure and all(coverage.from_start for coverage in connections)
            self.judge_for(reason).find(
                CHECKED, step.place, message, step.subject(last), sure=sure, about=term, cause=NO_DEFECT
            )

    def _acknowledges_early(
        self, step: Step, sent: SentState, leader: int, follower: int, term: int, last: int
    ) -> None:
        """Check an acknowledgement that was captured before the entry that it covers."""
        leadership, pair = self.knowledge.leader_terms.of(leader, term), self.knowledge.pairs.of(leader, follower)
        order, first = self.knowledge.order, sent.ends.reached(last)
        # The follower may already have had an earlier leader's entry.
        own = leadership is not None and leadership.terms.get(last) == term
        late = first is not None and order.is_too_late(first, step.place, follower, leader)
        is_early = late or (
            first is not None
            and order.is_too_late(first, step.place, follower, leader, 0)
            and order.is_exact(follower, leader)
        )
        if leadership is None or pair is None or first is None or not own or not is_early or last <= sent.snapshot:
            self.judge.hold(CHECKED)
            return
        certain = self._missing_entries(step, pair, leader, follower, last) is None
        if self.judge.holds(CHECKED, not certain and not self._ends_below_later(step, sent, last)):
            return
        self.judge.find(
            CHECKED,
            step.place,
            f"Server {follower} acknowledged index {last} in term {term} before leader {leader} sent that entry "
            f"(frame {first.frame}).",
            step.subject(last),
            sure=late and certain and step.sure and leadership.sure,
            evidence=(first,),
            about=term,
            cause=NO_DEFECT,  # defect B1 covers only entries that the follower already had
        )

    def _ends_below_later(self, step: Step, sent: SentState, last: int) -> bool:
        """Whether requests sent after the acknowledgement still have a last log index below `last`."""
        order = self.knowledge.order
        return any(
            order.is_too_late(place, step.place, step.sender or 0, step.receiver or 0)
            for place in sent.ends.before(last)
        )

    def _missing_entries(self, step: Step, pair: Pair, leader: int, follower: int, last: int) -> Reason | None:
        """Return the reason why the follower may have received entries that are not in the capture, or None."""
        assert step.term is not None
        if pair.empty_prefix_term is not None and pair.empty_prefix_term < step.term:
            return "unknown_release"
        if pair.truncated_request is not None:
            return "cut_short"
        connections, terms = self.knowledge.connections, self.knowledge.terms
        reason = connections.missing_in_term(terms, leader, follower, step.term, step.place)
        refusal = pair.refusals.get(step.term)
        if reason is None or refusal is None or refusal.log_index > last or refusal.place > step.place:
            return reason
        request = pair.prev_indexes.place(refusal.log_index)
        # The follower can only have received the rejected index after that request.
        return reason if request is None else connections.missing_since(leader, follower, request, step.place)

    # Missing responses

    def _wait(self, state: _FollowerState, leader: int, follower: int) -> None:
        """Schedule a check of the outstanding request, unless one is already scheduled for this follower."""
        if state.waiting is not None and not state.scheduled:
            state.scheduled = True
            check = partial(self._silent, state, state.waiting, leader, follower)
            self.judge.remind(check, state.waiting.place, 2 * GRACE_NS)

    def _was_silent(self, step: Step, request: Step, leader: int, follower: int) -> bool:
        """Report the response `step` if it came too late, and return whether it did."""
        elapsed_ns = step.place.time_ns - request.place.time_ns
        if elapsed_ns <= GRACE_NS or self.knowledge.snapshots.pending(leader, follower) or step.term != request.term:
            return False
        if request.coverage.end is not None or step.coverage.first >= request.place:
            return False  # one of the two connections was not open throughout
        if any(
            coverage.lost is not None and coverage.lost >= request.place
            for coverage in (step.coverage, request.coverage)
        ):
            return False
        received = request.coverage.resent is None or request.coverage.resent < request.place
        self._report_late(request, follower, leader, elapsed_ns, step.place, received=received)
        return True

    def _report_late(
        self,
        request: Step,
        follower: int,
        leader: int,
        elapsed_ns: int,
        until: Place | None = None,
        *,
        received: bool = False,
    ) -> None:
        self.judge.find(
            RESPONDS,
            request.place,
            f"Server {follower} did not respond for {duration(elapsed_ns / 1e9)} to {request.message.name} from leader "
            f"{leader} in term {request.term}.",
            Subject(follower, leader, request.term, None),
            severity="warning" if received else None,
            evidence=(until,),
            about=request.term,
        )

    def _silent(self, state: _FollowerState, step: Step, leader: int, follower: int) -> None:
        """Report the request `step` if it still has no response. This is a deferred check."""
        state.scheduled = False
        if state.waiting is not step:
            self._wait(state, leader, follower)
            return
        state.waiting = None
        assert step.term is not None
        terms, connections = self.knowledge.terms, self.knowledge.connections
        if self.knowledge.snapshots.pending(leader, follower) or terms.current(follower) > step.term:
            return
        if step.coverage.end is not None:
            self.judge.skip(RESPONDS, "capture_end")
            return
        until = Place(step.place.time_ns + GRACE_NS, step.place.frame, step.place.file)
        if self.judge.skips(RESPONDS, connections.missing_since(follower, leader, step.place, until)):
            return
        self._report_late(step, follower, leader, GRACE_NS)


def _was_pending(sent: SentState, step: Step, last: int) -> bool:
    """Whether the write of entry `last` may have been unfinished before the response `step`."""
    return sent.acknowledged is None or sent.acknowledged > step.place or sent.matched < max(last, sent.highest)


def _has_acked_own_term(step: Step, leadership: LeaderTerm, pair: Pair, last: int) -> bool:
    """Whether the follower has already acknowledged an entry of this term.

    If it has, the rest of its log cannot contain entries from earlier terms.
    """
    return leadership.own is not None and any(
        ack.term == step.term and leadership.own <= ack.log_index < last and ack.place < step.place
        for ack in pair.acked_last
    )
