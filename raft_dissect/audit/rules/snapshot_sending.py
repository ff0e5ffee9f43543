"""SN rules on sending snapshots: leaders do not send unnecessary snapshots."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.group import Group
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import put
from raft_dissect.util.units import duration
from raft_dissect.values.steady import STEADY_FIELDS

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.snapshots import SentSnapshot
    from raft_dissect.audit.step import Step
    from raft_dissect.audit.verdicts import Reason
    from raft_dissect.values import Place

AGAIN = Rule(
    "SN-02",
    "A snapshot is not resent before its response",
    "warning",
    "Without a response, a leader does not resend a snapshot on the same connection within 30 seconds, C-Raft's "
    "install-snapshot timeout.",
    "C-Raft since 0.10.1; earlier releases have a shorter timeout or none",
    "InstallSnapshot, and the connection that would carry its response.",
    "TCP reassembly can delay a response, so the verdict is deferred by three seconds.",
    "Leader 1 resent the snapshot up to index 40 to server 2 after 3 ms, without a response to the first copy (frame "
    "881).",
    "No data loss. The whole database is transferred again.",
    fault="Snapshot resent before a response",
)
RESPONSIVE = Rule(
    "SN-03",
    "Snapshots go only to responsive servers",
    "warning",
    "A leader sends a second snapshot on a connection only if the follower has sent something since it opened, and "
    "within the last election timeout.",
    "C-Raft since 0.11.2",
    "Two InstallSnapshot messages of one term on a connection captured from its start, and either the follower's "
    "connection or another follower's responses.",
    "The first snapshot may have been queued before the connection opened. The election timeout is assumed to be ten "
    "heartbeat intervals. The verdict is deferred by three seconds, and requires that a response would have been "
    "captured.",
    "Leader 1 sent server 2 a second snapshot (the first in frame 881), with no message from it since frame 870.",
    "No data loss. Transferring the whole database wastes bandwidth.",
    fault="Snapshot resent to an unresponsive server",
)
TRAILING = Rule(
    "SN-09",
    "A slightly lagging follower needs no snapshot",
    "note",
    "A follower is sent a snapshot only if it is more than 128 entries behind the snapshot's last index. Every "
    "release retains at least that many by default.",
    "C-Raft's snapshot_trailing",
    "InstallSnapshot, and an earlier rejection from the follower in the same term.",
    "A rejection's last_log_index can be too low but never too high, so the lag is never underestimated.",
    "Server 2 was sent a snapshot up to index 140, although it lacked only 40 of those entries.",
    "No data loss. The whole database is transferred where a few entries would suffice.",
    fault="Unnecessary snapshot",
)
_TIMEOUT_NS = 30_000_000_000
_SHORT_LOG = 128
_MAX_KNOWN = 256
"""Maximum number of server pairs whose last rejection is retained; the oldest are evicted first."""


class _Rejection(NamedTuple):
    """A follower's last rejection of AppendEntries."""

    term: int
    last: int
    """The follower's last entry."""
    rejected: int


class SnapshotSendingRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._hints: dict[tuple[int, int], _Rejection] = {}  # by follower and leader

    def install_snapshot(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            self.judge.skip_all("unknown_server", AGAIN, RESPONSIVE, TRAILING)
            return
        if "conf_index" not in step.fields:
            self.judge.skip_all("cut_short", AGAIN, RESPONSIVE, TRAILING)
            return
        before = self.knowledge.snapshots.last(step.sender, step.receiver)
        self._again(step, before, step.sender, step.receiver)
        if before is None or (before.term, before.last_index) != (step.term, step.fields["last_index"]):
            self._trailing(step, step.sender, step.receiver)

    def append_entries_result(self, step: Step) -> None:
        fields = step.fields
        if step.sender is None or step.receiver is None or step.term is None:
            return
        if "last_log_index" in fields and fields["rejected"]:
            rejection = _Rejection(step.term, fields["last_log_index"], fields["rejected"])
            put(self._hints, (step.sender, step.receiver), rejection, _MAX_KNOWN)

    def _again(self, step: Step, before: SentSnapshot | None, leader: int, follower: int) -> None:
        if before is None or before.term != step.term:
            self.judge.hold(AGAIN)
            return
        same = before.fields == step.fields and before.coverage is step.coverage
        if not same or before.answered is not None or step.message.first.time_ns - before.place.time_ns > _TIMEOUT_NS:
            self.judge.hold(AGAIN)
        else:
            rejection = self._hints.get((follower, leader))
            asked_for = rejection is not None and rejection.rejected == before.last_index and before.appends is None
            self.judge.later(partial(self._repeated, step, before, leader, follower, asked_for), step.place)
        if before.coverage is step.coverage:
            self._check_responsive(step, before, leader, follower)

    def _check_responsive(self, step: Step, before: SentSnapshot, leader: int, follower: int) -> None:
        if not step.coverage.from_start:
            self.judge.skip(RESPONSIVE, "begun_midway")
            return
        opened = step.coverage.first
        connections = self.knowledge.connections.between(follower, leader)
        last_seen = max((coverage.last for coverage in connections if coverage.messages), default=opened)
        timeout = self.knowledge.timers.election_ns(leader)
        if last_seen <= opened or (timeout is not None and step.message.first.time_ns - last_seen.time_ns > timeout):
            since = max(last_seen, opened)
            self.judge.later(partial(self._check_unresponsive, step, before, leader, follower, since), step.place)
        else:
            self.judge.hold(RESPONSIVE)

    def _repeated(self, step: Step, before: SentSnapshot, leader: int, follower: int, asked_for: bool) -> None:
        """Run the deferred check of a resent snapshot.

        `asked_for` means that the follower had rejected the snapshot's last index.
        """
        if before.answered is not None and before.answered.time_ns <= step.message.first.time_ns:
            self.judge.hold(AGAIN)
            return
        if self.judge.skips(AGAIN, self._missing_in_period(follower, leader, before.place.time_ns)):
            return
        elapsed = duration(max(step.message.first.time_ns - before.place.time_ns, 0) / 1e9)
        self.judge.find(
            AGAIN,
            step.place,
            f"Leader {leader} resent the snapshot up to index {before.last_index} to server {follower} after "
            f"{elapsed}, without a response to the first copy (frame {before.place.frame}).",
            step.subject(before.last_index),
            severity="note" if asked_for else None,
            evidence=(before.place,),
            about=(step.term, before.last_index),
            cause="B28" if asked_for else "",
        )

    def _check_unresponsive(self, step: Step, before: SentSnapshot, leader: int, follower: int, since: Place) -> None:
        reason = self._missing_in_period(follower, leader, since.time_ns)
        if reason == "other_direction" and self._others_respond(leader, follower, step, since.time_ns):
            reason = None
        if self.judge.skips(RESPONSIVE, reason):
            return
        self.judge.find(
            RESPONSIVE,
            step.place,
            f"Leader {leader} sent server {follower} a second snapshot (the first in frame {before.place.frame}), "
            f"with no message from it since frame {since.frame}.",
            step.subject(before.last_index),
            evidence=(since, before.place),
            about=step.term,
        )

    def _missing_in_period(self, follower: int, leader: int, since_ns: int) -> Reason | None:
        """Return the reason why the capture may lack the follower's responses after `since_ns`, or None."""
        if self.knowledge.connections.forgets(follower, leader, since_ns):
            return "forgotten"
        connections = [
            coverage
            for coverage in self.knowledge.connections.between(follower, leader)
            if coverage.messages and (coverage.end is None or coverage.end.time_ns >= since_ns)
        ]
        if not connections:
            return "other_direction"
        if any(coverage.lost is not None and coverage.lost.time_ns >= since_ns for coverage in connections):
            return "gap"
        return None

    def _others_respond(self, leader: int, follower: int, step: Step, since_ns: int) -> bool:
        """Whether a response from this follower would have been captured.

        This is assumed if the capture contains both this follower's TCP ACKs and other followers' responses.
        """
        leadership = self.knowledge.leader_terms.of(leader, step.term or 0)
        acknowledges = step.coverage.stream.round_trips is not None
        return (
            acknowledges
            and leadership is not None
            and any(
                sent.acknowledged is not None and sent.acknowledged.time_ns >= since_ns
                for other, sent in leadership.sent.items()
                if other != follower
            )
        )

    def _trailing(self, step: Step, leader: int, follower: int) -> None:
        hint = self._hints.get((follower, leader))
        if hint is None or hint.term != step.term:
            connections = self.knowledge.connections.between(follower, leader)
            self.judge.skip(TRAILING, "earlier_history" if connections else "other_direction")
            return
        last = step.fields["last_index"]
        behind = last - hint.last
        if self.judge.holds(TRAILING, behind > _SHORT_LOG):
            return
        self.judge.find(
            TRAILING,
            step.place,
            f"Server {follower} was sent a snapshot up to index {last}, although it "
            + (f"lacked only {behind} of those entries." if behind > 0 else f"had entries up to {hint.last}."),
            step.subject(last),
        )
