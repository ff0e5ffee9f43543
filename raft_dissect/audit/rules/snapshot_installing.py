"""SN rules on installation: snapshots arrive in full and are acknowledged, without disrupting the cluster."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.snapshots import answers
from raft_dissect.audit.rule import Rule
from raft_dissect.util.bounded import put
from raft_dissect.util.units import NEVER_NS, duration
from raft_dissect.values.steady import STEADY_FIELDS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.audit.knowledge.snapshots import SentSnapshot
    from raft_dissect.audit.step import Step
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.values import Diagnostic, Place, StreamEnd

HEARTBEATS = Rule(
    "SN-04",
    "Heartbeats continue during a snapshot installation",
    "warning",
    "If a follower takes more than three heartbeat intervals to respond to a snapshot, the leader sends it "
    "AppendEntries within that time.",
    "C-Raft since 0.10.1",
    "InstallSnapshot, its response or later messages from the leader, and the heartbeat interval.",
    "The interval is inferred. Only the snapshot's connection is checked, starting at the end of the snapshot.",
    "Leader 1 sent nothing to server 2 for 2.3 s after the snapshot up to index 40 (heartbeat interval: 100 ms).",
    "No data loss. The follower can start an election, which stalls clients.",
    fault="No heartbeats during a snapshot installation",
)
COMPLETE = Rule(
    "SN-05",
    "Snapshot transfers complete",
    "warning",
    "No connection ends in the middle of an InstallSnapshot.",
    "C-Raft sends a snapshot as one message, and cannot resume it",
    "InstallSnapshot.",
    "Skipped if the capture ends first or has missing packets.",
    "The snapshot from leader 1 to server 2 was interrupted after 40,000 of 65,632 bytes: its connection was reset.",
    "The follower cannot catch up until another snapshot arrives in full.",
    fault="Snapshot transfer interrupted",
)
ANSWER = Rule(
    "SN-06",
    "A snapshot's acknowledgement covers its last index",
    "warning",
    "A follower accepts a snapshot with a last_log_index of at least the snapshot's last_index.",
    "C-Raft; cowsql responds with 0 to a snapshot that it already has",
    "InstallSnapshot with no AppendEntries outstanding, and a response before the next AppendEntries; or a response "
    "that covers the snapshot.",
    "Responses do not identify their request, so a lower index counts only if no other request is outstanding.",
    "Server 2 accepted the snapshot up to index 40 from leader 1 (frame 881) with last_log_index 12.",
    "The leader assumes that the follower has data that it lacks.",
    fault="Snapshot acknowledged with too low an index",
)
INSTALLING = Rule(
    "SN-08",
    "A follower does not campaign while installing a snapshot",
    "warning",
    "A follower sends no RequestVote between receiving a snapshot and accepting it.",
    "C-Raft since 0.17.1",
    "InstallSnapshot, and its acknowledgement on a connection that was already open.",
    "A request within the first heartbeat interval may predate the snapshot's arrival. Snapshots with TCP "
    "retransmissions may have arrived late, and are skipped.",
    "Server 2 requested votes 1.2 s after it was sent the snapshot up to index 40 (frame 881), and before it accepted "
    "it (frame 902).",
    "A server with an outdated log can disrupt the leader, which stalls clients.",
    fault="Election started during a snapshot installation",
)
_FEW_INTERVALS = 3
_MAX_KNOWN = 256
"""Maximum number of server pairs whose outstanding requests are tracked; the oldest are evicted first."""
_ENDS = {"fin": "its connection was closed", "rst": "its connection was reset", "reused": "its connection was replaced"}


class SnapshotInstallingRules(Group):
    steady_fields = STEADY_FIELDS

    def begin(self) -> None:
        self._waiting: dict[tuple[int, int], list[int]] = {}  # the term, and its number of unanswered AppendEntries
        self._cut: tuple[Coverage, Diagnostic] | None = None

    def max_bypass_ns(self, step: Step) -> int | None:
        if step.sender is None or step.receiver is None:
            return None
        is_request = step.type == table.APPEND_ENTRIES
        pair = (step.sender, step.receiver) if is_request else (step.receiver, step.sender)
        last = self.knowledge.snapshots.last(*pair)
        over = last is None or (last.appends is not None and not self.knowledge.snapshots.pending(*pair))
        return NEVER_NS if over else None

    def bypassed(self, step: Step, times: int) -> None:
        is_request = step.type == table.APPEND_ENTRIES
        pair = (step.sender, step.receiver) if is_request else (step.receiver, step.sender)
        waiting = self._waiting.get((pair[0] or 0, pair[1] or 0))
        if waiting is not None and waiting[0] == step.term:
            waiting[1] = max(0, waiting[1] + (times if is_request else -times))

    def install_snapshot(self, step: Step) -> None:
        if step.sender is None or step.receiver is None:
            self.judge.skip(ANSWER, "unknown_server")
        elif "conf_index" not in step.fields:
            self.judge.skip(ANSWER, "cut_short")
        elif step.message.missing == 0:
            self.judge.hold(COMPLETE)
        else:
            self.judge.skip(COMPLETE, "cut_short")

    def append_entries(self, step: Step) -> None:
        if step.sender is None or step.receiver is None or step.term is None:
            return
        pair = step.sender, step.receiver
        waiting = self._waiting.get(pair)
        if waiting is None or waiting[0] != step.term:
            put(self._waiting, pair, [step.term, 1], _MAX_KNOWN)
        else:
            waiting[1] += 1

    def append_entries_result(self, step: Step) -> None:
        fields = step.fields
        if step.sender is None or step.receiver is None or step.term is None:
            return
        if "last_log_index" not in fields:
            return
        pair = step.receiver, step.sender
        waiting = self._waiting.get(pair) or [step.term, 0]
        if self.knowledge.snapshots.any and self._answers_snapshot(step, pair, waiting):
            return
        if waiting[1] and waiting[0] == step.term:
            waiting[1] -= 1

    def _answers_snapshot(self, step: Step, pair: tuple[int, int], waiting: list[int]) -> bool:
        """Check a response against the unanswered snapshots, and return whether it answers one."""
        pending = self.knowledge.snapshots.pending(*pair)
        answered = [transfer for transfer in pending if answers(step, transfer)]
        for transfer in answered:
            self.judge.later(partial(self._over, transfer, *pair), step.place)
        if answered and not step.fields["rejected"] and step.term == answered[0].term:
            self.judge.hold_times(ANSWER, len(answered))
        elif pending and not answered:
            self._accepts(step, pending, waiting[1] if waiting[0] == step.term else 1)
        return bool(answered)

    def _accepts(self, step: Step, pending: list[SentSnapshot], waiting: int) -> None:
        """Report an acknowledgement below the snapshot's last index, unless it may answer another request."""
        index = step.fields["last_log_index"]
        if len(pending) != 1 or waiting or step.fields["rejected"] or not index:
            return
        transfer = pending[0]
        if transfer.appends is not None or transfer.term != step.term or step.place < transfer.place:
            return
        if not (transfer.coverage.from_start and transfer.coverage.lost is None and step.coverage.lost is None):
            self.judge.skip(ANSWER, "gap" if transfer.coverage.from_start else "begun_midway")
            return
        self.judge.find(
            ANSWER,
            step.place,
            f"Server {step.sender} accepted the snapshot up to index {transfer.last_index} from leader "
            f"{step.receiver} (frame {transfer.place.frame}) with last_log_index {index}.",
            step.subject(index),
            evidence=(transfer.place,),
            about=(step.term, transfer.last_index),
        )

    def _over(self, transfer: SentSnapshot, leader: int, follower: int) -> None:
        """Run the deferred checks of a snapshot whose response has arrived."""
        if transfer.answered is None or transfer.response_coverage is None:
            return
        if not transfer.whole:
            self.judge.skip(INSTALLING, "cut_short")
            return
        self._silence(transfer, leader, follower, transfer.answered)
        if transfer.answer == "installed":
            self._campaign(transfer, transfer.answered, transfer.response_coverage, leader, follower)

    def _silence(self, transfer: SentSnapshot, leader: int, follower: int, until: Place) -> None:
        """Check that the leader sent heartbeats while it waited for the response to a snapshot.

        The period ends at the response, or at the leader's last message if that is earlier.
        """
        heartbeat = self.knowledge.timers.heartbeat_ns(leader)
        if heartbeat is None:
            self.judge.skip(HEARTBEATS, "unknown_timers")
            return
        leadership = self.knowledge.leader_terms.of(leader, transfer.term)
        if leadership is None:
            self.judge.skip(HEARTBEATS, "forgotten")
            return
        last_ns = min(until.time_ns, leadership.last.time_ns)
        next_ns = last_ns if transfer.appends is None else min(transfer.appends.time_ns, last_ns)
        allowed = _FEW_INTERVALS * heartbeat
        if last_ns - transfer.place.time_ns <= allowed:
            return
        coverage = transfer.coverage
        if coverage.lost is not None and coverage.lost.time_ns >= transfer.place.time_ns:
            self.judge.skip(HEARTBEATS, "gap")
        elif next_ns - transfer.place.time_ns <= allowed or (
            coverage.end is not None and coverage.end.time_ns <= next_ns
        ):
            self.judge.hold(HEARTBEATS)
        else:
            self.judge.find(
                HEARTBEATS,
                transfer.place,
                f"Leader {leader} sent nothing to server {follower} for "
                f"{duration((next_ns - transfer.place.time_ns) / 1e9)} after the snapshot up to index "
                f"{transfer.last_index} (heartbeat interval: {duration(heartbeat / 1e9)}).",
                Subject(leader, follower, transfer.term, transfer.last_index),
                about=(transfer.term, transfer.last_index),
            )

    def _campaign(
        self, transfer: SentSnapshot, answered: Place, coverage: Coverage, leader: int, follower: int
    ) -> None:
        campaigned = transfer.campaigned
        resent = transfer.coverage.resent
        if resent is not None and resent.time_ns >= transfer.first.time_ns:
            return
        if campaigned is None or campaigned >= answered:
            self.judge.hold(INSTALLING)
            return
        heartbeat = self.knowledge.timers.heartbeat_ns(leader)
        if heartbeat is None:
            self.judge.skip(INSTALLING, "unknown_timers")
        elif coverage.first > transfer.place:
            self.judge.skip(INSTALLING, "other_direction")
        elif campaigned.time_ns - transfer.place.time_ns <= heartbeat:
            self.judge.hold(INSTALLING)
        else:
            self.judge.find(
                INSTALLING,
                campaigned,
                f"Server {follower} requested votes {duration((campaigned.time_ns - transfer.place.time_ns) / 1e9)} "
                f"after it was sent the snapshot up to index {transfer.last_index} (frame {transfer.place.frame}), "
                f"and before it accepted it (frame {answered.frame}).",
                Subject(follower, leader, transfer.term, transfer.last_index),
                evidence=(transfer.place, answered),
                about=(transfer.term, transfer.last_index),
            )

    def diagnostic(self, coverage: Coverage, diagnostic: Diagnostic) -> None:
        """Remember an unfinished snapshot for the call to `closed` that follows on the same connection."""
        message = diagnostic.message
        if diagnostic.kind == "unfinished" and message is not None and message.type == table.INSTALL_SNAPSHOT:
            self._cut = coverage, diagnostic

    def closed(self, coverage: Coverage, place: Place, reason: StreamEnd) -> None:
        cut, self._cut = self._cut, None
        if cut is None or cut[0] is not coverage or cut[1].message is None:
            return
        message, rest = cut[1].message, cut[1].size
        if reason not in _ENDS:
            self.judge.skip(COMPLETE, "capture_end")
        elif message.missing != rest and message.payload_length is not None:
            self.judge.skip(COMPLETE, "gap")
        elif coverage.sender is None or coverage.receiver is None:
            self.judge.skip(COMPLETE, "unknown_server")
        else:
            total = 16 + message.preamble.header_length + (message.payload_length or 0)
            progress = f" after {total - rest:,} of {total:,} bytes" if rest is not None else " in its header"
            self.judge.find(
                COMPLETE,
                message.place,
                f"The snapshot from leader {coverage.sender} to server {coverage.receiver} was interrupted{progress}: "
                f"{_ENDS[reason]}.",
                Subject(
                    coverage.sender, coverage.receiver, message.fields.get("term"), message.fields.get("last_index")
                ),
                evidence=(message.first, place),
            )

    def end(self, facts: ClusterFacts) -> None:
        """Check the heartbeats after snapshots that never got a response."""
        if facts.end is None:
            return
        for leader, follower, transfer in self.knowledge.snapshots.unanswered():
            if transfer.whole:
                self._silence(transfer, leader, follower, facts.end)
