"""The current state of each cluster, decoded or estimated, with the same `Condition` that `health` prints."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.state.server_states import ClusterState, ServerState
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.live.availability import Availability, AvailabilityTracker
from raft_dissect.results.condition import condition
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.audit.builder import AuditBuilder
    from raft_dissect.cluster import Analysis
    from raft_dissect.cluster.facts import ClusterFacts, ServerFact
    from raft_dissect.cluster.state.server_states import State
    from raft_dissect.diagnosis import Finding
    from raft_dissect.events import Watch
    from raft_dissect.live.unaudited import NullAudit
    from raft_dissect.results.condition import Condition

_POLL_NS = SECOND_NS


class PolledClusters(NamedTuple):
    """The fields of `LiveState` with the same names."""

    clusters: tuple[ClusterState, ...]
    conditions: dict[int, Condition]
    availability: dict[int, Availability]


class ClusterPoller:
    """Reads the servers' counters on every call, and evaluates the cluster conditions once a second."""

    def __init__(self, audit: AuditBuilder | NullAudit, watch: Watch, ports: Collection[int]) -> None:
        """`ports` are the ports that are known to carry Raft."""
        self._audit = audit
        self._watch = watch
        self._ports = ports
        self._polled_ns = 0
        self._cache: dict[Analysis, tuple[object, Condition | None]] = {}
        """The cached conditions. Each is stored with the cluster's leader and servers, and expires if those change."""
        self._trackers: dict[object, AvailabilityTracker] = {}
        """By decoded or estimated analysis."""

    def poll(self, now_ns: int, *, is_last: bool) -> PolledClusters:
        """Return the present state of the clusters. Each leader is taken from the condition."""
        if is_last or not 0 <= now_ns - self._polled_ns < _POLL_NS:
            self._polled_ns, self._cache = now_ns, {}
        found = dict(self._decoded(now_ns)) or dict(self._estimated(now_ns))
        self._trackers = {source: tracker for source, tracker in self._trackers.items() if source in found}
        return PolledClusters(
            tuple(state if present is None else _completed(state, present) for state, present in found.values()),
            {state.number: present for state, present in found.values() if present is not None},
            {found[source][0].number: tracker.present for source, tracker in self._trackers.items()},
        )

    def _decoded(self, now_ns: int) -> Iterator[tuple[object, tuple[ClusterState, Condition | None]]]:
        for number, (analysis, parts) in enumerate(zip(self._audit.present(), self._audit.parts(), strict=True)):
            state = analysis.state(now_ns)
            if state is not None:
                yield analysis, (state._replace(number=number, parts=parts), self._condition(analysis, state, now_ns))

    def _condition(self, analysis: Analysis, state: ClusterState, now_ns: int) -> Condition | None:
        """Return the cluster's condition; None before its first message."""
        key = state.leader, [server.name for server in state.servers]
        cached_key, found = self._cache.get(analysis, (None, None))
        if found is None or key != cached_key:
            facts = analysis.facts(now_ns, since_ns=now_ns)
            if facts is not None:
                causes = [cause for cause in self._watch.root_causes(analysis) if not _is_outdated(cause, facts, state)]
                found = condition(facts, causes, self._ports)
                self._track(analysis, facts, found, now_ns)
            self._cache[analysis] = key, found
        return found

    def _estimated(self, now_ns: int) -> Iterator[tuple[object, tuple[ClusterState, Condition | None]]]:
        clusters = {} if self._watch.estimated is None else self._watch.estimated.facts
        for number, (analysis, facts) in enumerate(clusters.items()):
            found = condition(facts, self._watch.root_causes(analysis), self._ports)
            self._track(analysis, facts, found, now_ns)
            servers = tuple(_estimated_server(server, facts, found) for server in facts.servers)
            yield analysis, (ClusterState(None, None, servers, (), (), (), number, frozenset([number])), found)

    def _track(self, source: object, facts: ClusterFacts, found: Condition, now_ns: int) -> None:
        if source not in self._trackers:
            self._trackers[source] = AvailabilityTracker(now_ns)
        self._trackers[source].update(facts, found, now_ns)


def _is_outdated(finding: Finding, facts: ClusterFacts, state: ClusterState) -> bool:
    """Whether a finding is outdated because a leader was elected or a server returned since the last poll."""
    if finding.ended is not None:
        return False
    if KINDS[finding.kind].subject == "absence":
        return not any(absence.ended is None and absence.server in finding.servers for absence in facts.absences)
    return finding.kind == "no_leader" and state.leader is not None


def _estimated_server(server: ServerFact, facts: ClusterFacts, found: Condition) -> ServerState:
    """Estimate a server's state. Encrypted traffic reveals the followers, but neither terms nor indexes."""
    seen_ns = (server.last_seen and server.last_seen.time_ns) or None
    is_recent = (
        seen_ns is not None and facts.end is not None and facts.end.time_ns - seen_ns <= facts.timing.following_ns
    )
    is_absent = any(absence.server == server.name for absence in found.absences)
    return ServerState(
        name=server.name,
        address=server.addresses[0] if server.addresses else str(server.name),
        state="follower" if found.leader is not None and is_recent and not is_absent else "unknown",
        role=None,
        term=None,
        last_index=None,
        commit=None,
        behind=None,
        last_message_ns=None,
        seen_ns=seen_ns,
    )


def _completed(cluster: ClusterState, found: Condition) -> ClusterState:
    """Return the cluster state with the condition's leader as its only one, and with the roles of a member list."""
    leader, roles = found.leader, {row.server: row.role for row in found.table}

    def state(server: ServerState) -> State:
        return "leader" if server.name == leader else "unknown" if server.state == "leader" else server.state

    servers = tuple(
        server._replace(state=state(server), role=roles.get(server.name) if server.role is None else server.role)
        for server in cluster.servers
    )
    return cluster._replace(leader=leader, servers=servers)
