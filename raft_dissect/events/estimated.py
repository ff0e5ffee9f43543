"""The events of clusters whose Raft messages cannot be read: TLS without keys, or no Raft traffic at all."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.estimated.discovery import EstimatedClusters
from raft_dissect.events.certain import Horizon
from raft_dissect.events.kinds import ClusterEvent, EstimatedLeader
from raft_dissect.events.missing import AbsenceEvents
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.estimated.analysis import EstimatedAnalysis
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.dissection import Dissection
    from raft_dissect.events.findings import FindingEvents
    from raft_dissect.values.batches import MessageBatch

_POLL_NS = SECOND_NS


class EstimatedCluster:
    """The events emitted so far for one estimated cluster, and its facts at the latest poll."""

    def __init__(self, facts: ClusterFacts) -> None:
        from raft_dissect.events.findings import FindingEvents  # imported late to keep start-up fast

        self.facts = facts
        self.findings: FindingEvents = FindingEvents()
        self.missing = AbsenceEvents()
        self.leader_ns = 0
        """When the last emitted leadership began."""


class EstimatedWatch:
    """Polls the estimated clusters once a second of capture time."""

    def __init__(self, dissection: Dissection) -> None:
        self._dissection = dissection
        self._found = EstimatedClusters()
        self.clusters: dict[EstimatedAnalysis, EstimatedCluster] = {}
        self._due_ns = 0

    def note(self, batch: MessageBatch) -> None:
        """Record the failed connection attempts in a batch."""
        self._found.feed(batch)

    def poll(self, now_ns: int, complete_ns: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Yield the events that have become certain. Before `complete_ns`, the capture may have dropped packets."""
        if now_ns < self._due_ns and not is_last:
            return
        self._due_ns = now_ns - now_ns % _POLL_NS + _POLL_NS
        known, self.clusters = self.clusters, {}
        for number, analysis in enumerate(
            self._found.present(self._dissection.observations, self._dissection.encrypted, now_ns)
        ):
            facts = analysis.facts(now_ns)
            cluster = self.clusters[analysis] = known.get(analysis) or EstimatedCluster(facts)
            cluster.facts = facts
            for leadership in facts.leaders:
                if leadership.first.time_ns > cluster.leader_ns:
                    cluster.leader_ns = leadership.first.time_ns
                    yield ClusterEvent("leader_estimated", leadership.first, EstimatedLeader(leadership.leader), number)
            for event in cluster.missing.events(facts, Horizon(now_ns, complete_ns)) if facts.confirmed else ():
                yield ClusterEvent(event.kind, event.place, event.fact, number)
            yield from cluster.findings.poll(facts, analysis.evidence(now_ns), number, is_last=is_last)

    def forget(self, before_ns: int) -> None:
        """Drop the history before `before_ns` (nanoseconds since the epoch)."""
        self._found.forget(before_ns)
        self._dissection.forget(before_ns)
