"""The history of one cluster in the full-screen view: its leaders and its traffic rates."""

from __future__ import annotations

from collections import deque
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.live.screen.picture import ClusterPicture, LeaderSpan, Rates, ServerRow
from raft_dissect.live.screen.sampling import RecentMessages
from raft_dissect.report.health import verdict
from raft_dissect.util.addresses import split
from raft_dissect.util.escape import visible
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from raft_dissect.cluster.facts import AbsenceKind, ServerName
    from raft_dissect.cluster.state.server_states import ClusterState, ServerState
    from raft_dissect.report.names import ServerNames
    from raft_dissect.results.condition import Condition
    from raft_dissect.util.percentiles import Histogram

_MAX_SPANS = 500
_SECONDS = 60
"""Length of the rate history."""
_SILENT_NS = 300_000_000
"""A gap in the leader's messages of at least this length counts as a period without a leader."""
_MEAN = 5
"""Seconds over which a rate is averaged."""


class Rate:
    """The growth rate of a counter, from one sample per second."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int]] = deque(maxlen=_SECONDS + 1)

    def is_due(self, now_ns: int) -> bool:
        return not self._samples or now_ns - self._samples[-1][0] >= SECOND_NS

    def note(self, now_ns: int, count: int) -> None:
        if self._samples and count < self._samples[-1][1]:
            self._samples.clear()  # the counter was reset
        self._samples.append((now_ns, count))

    def per_second(self) -> float | None:
        """Return the mean rate over the last few seconds; None before the second sample."""
        recent = list(self._samples)[-_MEAN - 1 :]
        return _growth(recent[0], recent[-1]) if len(recent) > 1 else None

    def trend(self) -> tuple[float, ...]:
        """Return the rate for each recent second."""
        return tuple(_growth(before, after) for before, after in pairwise(self._samples))


def _growth(before: tuple[int, int], after: tuple[int, int]) -> float:
    seconds = (after[0] - before[0]) / SECOND_NS
    return (after[1] - before[1]) / seconds if seconds > 0 else 0.0


class History:
    def __init__(self, key: int, names: ServerNames) -> None:
        self.key = key
        self.recent = RecentMessages()
        self._names = names
        self._leader_spans: deque[LeaderSpan] = deque(maxlen=_MAX_SPANS)
        self._messages = Rate()
        self._entries = Rate()
        self._acks: dict[ServerName, tuple[float, float]] = {}
        self._commits: tuple[float, float] | None = None
        self._leader_seen_ns = 0
        """The time of the last message from the most recent leader."""

    def picture(
        self, state: ClusterState, condition: Condition | None, now_ns: int, *, estimated: bool
    ) -> ClusterPicture:
        self._rename(state.servers)
        self._note_leader(state, now_ns, is_unknown=condition is None or condition.state != "no_leader")
        if self._messages.is_due(now_ns):
            self._sample(state, now_ns)
        absences = {} if condition is None else {absence.server: absence.kind for absence in condition.absences}
        ids = {} if condition is None else {row.server: row.id for row in condition.table}
        findings = () if condition is None else condition.findings
        return ClusterPicture(
            self.key,
            state.parts,
            state.number,
            state.leader,
            state.term,
            tuple(self._row(server, absences.get(server.name), ids.get(server.name)) for server in state.servers),
            tuple(self._leader_spans),
            Rates(
                self._messages.per_second(),
                self._entries.per_second(),
                self._messages.trend(),
                self._commits,
            ),
            self.recent.all(),
            condition=condition,
            verdict="" if condition is None else verdict(condition, self._names),
            findings=tuple((finding.severity, visible(self._names.named(finding.text))) for finding in findings),
            estimated=estimated,
        )

    def _rename(self, servers: Sequence[ServerState]) -> None:
        """Replace the host addresses of past leaders with their server ids, where the ids have become known."""
        names = {server.name for server in servers}
        for number, leader_span in enumerate(self._leader_spans):
            if isinstance(leader_span.leader, str) and leader_span.leader not in names:
                ids = [server.name for server in servers if _is_at(server, leader_span.leader)]
                if len(ids) == 1:
                    self._leader_spans[number] = leader_span._replace(leader=ids[0])

    def _note_leader(self, state: ClusterState, now_ns: int, *, is_unknown: bool) -> None:
        """Record the current leader. The previous leader's span ends at its last message."""
        row = next((server for server in state.servers if server.name == state.leader), None)
        leader, term = (None, None) if row is None else (row.name, row.term)
        last = self._leader_spans[-1] if self._leader_spans else None
        if last is None or (last.leader, last.term) != (leader, term):
            silent = last is not None and last.leader is not None and now_ns - self._leader_seen_ns >= _SILENT_NS
            if silent:
                self._leader_spans.append(LeaderSpan(self._leader_seen_ns, None, None, is_unknown and leader is None))
            if not silent or leader is not None:
                self._leader_spans.append(LeaderSpan(now_ns, leader, term, is_unknown and leader is None))
        elif leader is None:  # the latest evidence applies to the whole leaderless span
            self._leader_spans[-1] = last._replace(is_unknown=is_unknown)
        if row is not None:
            self._leader_seen_ns = max(row.last_message_ns or row.seen_ns or 0, self._leader_spans[-1].begin_ns)

    def _sample(self, state: ClusterState, now_ns: int) -> None:
        """Update the rates and latencies. This is expensive, so it runs once a second."""
        self._messages.note(now_ns, sum(sum(traffic.messages.values()) for traffic in state.traffic))
        commits = [server.commit for server in state.servers if server.commit is not None]
        if commits:
            self._entries.note(now_ns, max(commits))
        acks = ((pair.follower, _quantiles(pair.ack)) for pair in state.pairs if pair.leader == state.leader)
        self._acks = {follower: ack for follower, ack in acks if ack is not None}
        times = [times for leader, times in state.commits if leader == state.leader]
        self._commits = _quantiles(times[0]) if times else None

    def _row(self, server: ServerState, absence: AbsenceKind | None, listed_id: int | None) -> ServerRow:
        return ServerRow(
            server.name,
            self._names.short(server.name),
            server.address,
            server.state,
            None if server.role is None else str(server.role),
            server.term,
            server.last_index,
            server.commit,
            server.behind,
            server.seen_ns,
            self._acks.get(server.name),
            absence,
            listed_id,
        )


def _is_at(server: ServerState, host: str) -> bool:
    return isinstance(server.name, int) and split(server.address)[0] == host


def _quantiles(times: Histogram) -> tuple[float, float] | None:
    spread = times.spread(1e9)
    return None if spread is None else (spread.p50, spread.p99)


class Histories:
    def __init__(self, make: Callable[[int], History]) -> None:
        """`make` creates the history of a new cluster from its key."""
        self._make = make
        self._latest: dict[int, History] = {}

    def of(self, states: Sequence[ClusterState]) -> list[History]:
        """Return the history of each cluster. A merged cluster continues the history of its first part."""
        keys = [min(state.parts) for state in states]
        self._latest = {key: self._latest.get(key) or self._make(key) for key in keys}
        return [self._latest[key] for key in keys]
