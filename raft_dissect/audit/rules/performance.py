"""LIVE rules on replication that need the whole capture: commit latency, lag, silent followers and idle traffic.

None of these rules has severity `error`.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.audit.group import Group
from raft_dissect.audit.judge import Subject
from raft_dissect.audit.knowledge.timers import TIMEOUT_NOTE
from raft_dissect.audit.rule import Rule
from raft_dissect.audit.words import id_of, server
from raft_dissect.diagnosis.words import capital, seconds_between
from raft_dissect.util.units import SECOND_NS, counted, duration, size
from raft_dissect.values.steady import STEADY_FIELDS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import (
        ClusterFacts,
        ReplicationFact,
        ServerName,
        Silence,
        Snapshot,
    )

LATENCY = Rule(
    "LIVE-06",
    "Commit latency",
    "chat",
    "Measures each leader's commit latency.",
    "Raft 5.3",
    "Entries, and the leader's commit index in later messages.",
    "Times are measured at the capture point. The lower bound is the later of the majority's acknowledgement and the "
    "last message with a lower commit index. The upper bound is the first message that covers the entry, which may be "
    "the next heartbeat.",
    "Commit latency of leader 1: p50 between 1.2 ms and 3.1 ms, p95 at most 9 ms.",
    "None. Every write takes at least this long.",
    fault="Commit latency",
)
LAG = Rule(
    "LIVE-07",
    "Followers catch up",
    "warning",
    "A follower's lag does not grow through all four quarters of the capture to more than 64 entries. After an "
    "interrupted snapshot, replication resumes when the follower reconnects.",
    "Raft 5.3; C-Raft before 0.10.0 never resends a snapshot",
    "AppendEntries and responses, or an interrupted snapshot and the connections that follow it.",
    "The peak lag must rise in every quarter, and the last sample must be the highest.",
    "The lag of server 3 behind leader 1 grew to 900 entries, after peaks of 120, 350 and 600.",
    "New entries have one replica fewer, and the follower may need a snapshot.",
    ("REPL-08", "REPL-09"),
    fault="Follower does not catch up",
)
SILENT = Rule(
    "LIVE-08",
    "Followers stay responsive",
    "warning",
    "A follower whose host acknowledges AppendEntries at the TCP level responds within an election timeout.",
    "Raft 5.3",
    "AppendEntries with TCP ACKs, and another follower's responses to the same leader.",
    "A follower that stops responding is detected after 2 s. One that never responds is reported only if the capture "
    "has the responses of another follower. " + TIMEOUT_NOTE,
    "Server 3 responded to none of 40 requests from leader 1 in 4 s.",
    "New entries have one replica fewer. Commits stop if a majority is unresponsive.",
    ("REPL-08",),
    fault="Unresponsive follower",
)
IDLE = Rule(
    "LIVE-13",
    "Idle traffic",
    "chat",
    "Measures each leader's heartbeat traffic.",
    "Raft 5.2",
    "Heartbeats.",
    "Sizes count Raft messages only, without TCP or TLS overhead.",
    "When idle, leader 1 sends 128 B to 2 followers every 100 ms (1.25 KiB/s).",
    "None. This is the network load without clients.",
    fault="Idle traffic",
)
_GROWN = 64
_QUARTERS = 4
_FEW_REQUESTS = 3
_HEARTBEAT_BYTES = 64
"""Size of an AppendEntries without entries."""


class PerformanceRules(Group):
    steady_fields = STEADY_FIELDS

    def end(self, facts: ClusterFacts) -> None:
        _, timeout = facts.election_timeout_bounds
        for pair in facts.replication:
            self._lags(pair)
            self._responses(facts, pair, timeout)
        for silence in facts.silences:
            self._silence(facts, silence, timeout)
        self._snapshots(facts)
        self._commits(facts)
        self._idle(facts)

    def _lags(self, pair: ReplicationFact) -> None:
        most = list(_quarters(pair))
        if len(most) < _QUARTERS or not pair.answered:
            self.judge.skip(LAG, "capture_end" if pair.answered else "other_direction")
            return
        last = pair.behind
        grows = all(before < after for before, after in pairwise(most)) and pair.lag[-1].entries == most[-1]
        if last is None or last.entries <= _GROWN or not grows:
            self.judge.hold(LAG)
            return
        before = ", ".join(map(str, most[:-2])) + f" and {most[-2]}"
        self.judge.find(
            LAG,
            last.place,
            f"The lag of server {pair.follower} behind leader {pair.leader} grew to {last.entries} entries, "
            f"after peaks of {before}.",
            Subject(id_of(pair.follower), id_of(pair.leader)),
        )

    def _snapshots(self, facts: ClusterFacts) -> None:
        last = {(transfer.leader, transfer.follower): transfer for transfer in facts.snapshots}
        for snapshot in last.values():
            if snapshot.outcome == "cut":
                self._cut(facts, snapshot)

    def _cut(self, facts: ClusterFacts, snapshot: Snapshot) -> None:
        """Check that replication resumes when a follower reconnects after an interrupted snapshot."""
        pair = snapshot.leader, snapshot.follower
        path = next((link for link in facts.paths if (link.sender, link.receiver) == pair), None)
        sent = next((progress for progress in facts.replication if (progress.leader, progress.follower) == pair), None)
        opened = [] if path is None else [event for event in path.events if event.kind == "opened"]
        back = next((event.place for event in opened if event.place > snapshot.started), None)
        leadership = next(
            (tenure for tenure in facts.leaders if (tenure.leader, tenure.term) == (pair[0], snapshot.term)), None
        )
        _, timeout = facts.election_timeout_bounds
        if back is None or leadership is None or (sent is not None and sent.last > back):
            return
        if timeout is None or seconds_between(back, leadership.last) <= timeout:
            self.judge.skip(LAG, "unknown_timers" if timeout is None else "capture_end")
            return
        self.judge.find(
            LAG,
            snapshot.started,
            f"{capital(server(pair[1]))} cannot catch up: its snapshot from leader {pair[0]} was interrupted, and "
            f"nothing was sent in the {duration(seconds_between(back, leadership.last))} after it reconnected (frame "
            f"{back.frame}).",
            Subject(id_of(pair[1]), id_of(pair[0]), snapshot.term, snapshot.last_index),
            evidence=(back,),
            about="snapshot",
        )

    def _responses(self, facts: ClusterFacts, pair: ReplicationFact, timeout: float | None) -> None:
        if any((silence.leader, silence.follower) == (pair.leader, pair.follower) for silence in facts.silences):
            return  # each silence has its own verdict
        if pair.answered:
            self.judge.hold(SILENT)
        elif timeout is None:
            self.judge.skip(SILENT, "unknown_timers")
        elif not _is_silent(facts, pair):
            self.judge.skip(SILENT, "other_direction")
        elif self.knowledge.holes.overlap_sender(pair.place.time_ns, pair.last.time_ns, id_of(pair.follower)):
            self.judge.skip(SILENT, "gap")
        elif pair.requests < _FEW_REQUESTS or seconds_between(pair.place, pair.last) <= timeout:
            self.judge.skip(SILENT, "capture_end")
        else:
            self.judge.find(
                SILENT,
                pair.last,
                f"{capital(server(pair.follower))} responded to none of {counted(pair.requests, 'request')} from "
                f"leader {pair.leader} in {duration(seconds_between(pair.place, pair.last))}.",
                Subject(id_of(pair.follower), id_of(pair.leader)),
                evidence=(pair.place,),
            )

    def _silence(self, facts: ClusterFacts, silence: Silence, timeout: float | None) -> None:
        """Check a follower that stopped responding."""
        if timeout is None:
            self.judge.skip(SILENT, "unknown_timers")
        elif silence.seconds <= timeout:
            self.judge.hold(SILENT)
        elif not _was_acknowledged(facts, silence):
            self.judge.skip(SILENT, "other_direction")
        elif self.knowledge.holes.overlap_sender(*_span(silence), id_of(silence.follower)):
            self.judge.skip(SILENT, "gap")
        else:
            self.judge.find(
                SILENT,
                silence.place,
                f"{capital(server(silence.follower))} did not respond to leader {silence.leader} for "
                f"{duration(silence.seconds)}, although its host kept sending TCP ACKs.",
                Subject(id_of(silence.follower), id_of(silence.leader), silence.term),
                evidence=(silence.ended,),
            )

    def _commits(self, facts: ClusterFacts) -> None:
        for leader, pairs in _by_leader(facts.replication).items():
            least, most = pairs[0].commit_at_least_seconds, pairs[0].commit_at_most_seconds
            if least is None or most is None:
                self.judge.skip(LATENCY, "capture_end")
                continue
            stores = (
                f"Server {pair.follower} persists entries in {duration(pair.store_seconds.p50)}"
                + ("" if pair.network_seconds is None else f" (network: {duration(pair.network_seconds)})")
                for pair in pairs
                if pair.store_seconds is not None
            )
            self.judge.find(
                LATENCY,
                pairs[0].place,
                ". ".join(
                    (
                        f"Commit latency of leader {leader}: p50 between {duration(least.p50)} and "
                        f"{duration(most.p50)}, p95 at most {duration(most.p95)}",
                        *stores,
                    )
                )
                + ".",
                Subject(id_of(leader)),
            )

    def _idle(self, facts: ClusterFacts) -> None:
        for leader, pairs in _by_leader(facts.replication).items():
            heartbeat = self.knowledge.timers.heartbeat_ns(id_of(leader))
            if heartbeat is None:
                self.judge.skip(IDLE, "unknown_timers")
                continue
            total = _HEARTBEAT_BYTES * len(pairs)
            self.judge.find(
                IDLE,
                pairs[0].place,
                f"When idle, leader {leader} sends {size(total)} to {counted(len(pairs), 'follower')} every "
                f"{duration(heartbeat / SECOND_NS)} ({size(round(total * SECOND_NS / heartbeat))}/s).",
                Subject(id_of(leader)),
            )


def _was_acknowledged(facts: ClusterFacts, silence: Silence) -> bool:
    """Whether the follower's host sent TCP ACKs for the leader's requests while the follower was silent."""
    pair = silence.leader, silence.follower
    if not any((path.sender, path.receiver) == pair and path.round_trip_seconds for path in facts.paths):
        return False
    first_ns, last_ns = _span(silence)
    failures = (
        failure for failure in facts.unreached if failure.receiver == silence.follower and failure.kind != "untaken"
    )
    return not any(failure.place.time_ns <= last_ns and first_ns <= failure.last.time_ns for failure in failures)


def _span(silence: Silence) -> tuple[int, int]:
    """Return the start and the end of a silence, in nanoseconds since the epoch."""
    return silence.since_ns, silence.since_ns + round(silence.seconds * SECOND_NS)


def _quarters(pair: ReplicationFact) -> Iterator[int]:
    """Yield the follower's peak lag in each quarter of the period in which it was observed."""
    if not pair.lag:
        return
    first, last = pair.lag[0].place.time_ns, pair.lag[-1].place.time_ns + 1
    most: dict[int, int] = {}
    for lag in pair.lag:
        quarter = (lag.place.time_ns - first) * _QUARTERS // (last - first)
        most[quarter] = max(lag.entries, most.get(quarter, 0))
    yield from (most[quarter] for quarter in sorted(most))


def _by_leader(pairs: Iterable[ReplicationFact]) -> dict[ServerName, list[ReplicationFact]]:
    found: dict[ServerName, list[ReplicationFact]] = {}
    for pair in pairs:
        found.setdefault(pair.leader, []).append(pair)
    return found


def _is_silent(facts: ClusterFacts, pair: ReplicationFact) -> bool:
    """Whether a follower sent no response, and the capture would have shown one.

    A response would have been visible if the follower's host acknowledged the requests, and the capture contains other
    followers' responses to the same leader.
    """
    if pair.answered:
        return False
    acknowledged = any(
        path.round_trip_seconds is not None
        for path in facts.paths
        if (path.sender, path.receiver) == (pair.leader, pair.follower)
    )
    others = any(other.answered for other in facts.replication if other.leader == pair.leader)
    return acknowledged and others
