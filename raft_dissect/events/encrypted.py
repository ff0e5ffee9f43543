"""Emits events for clusters without readable Raft messages, because TLS keys are missing or no Raft traffic flows."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.encrypted.discovery import EncryptedClusters
from raft_dissect.events.certain import Horizon
from raft_dissect.events.encrypted_pace import POLL_NS, EncryptedPace
from raft_dissect.events.kinds import ClusterEvent, EstimatedLeader
from raft_dissect.events.missing import AbsenceEvents

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.encrypted.analysis import EncryptedAnalysis
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.dissection import Dissection
    from raft_dissect.events.findings import FindingEvents
    from raft_dissect.values.batches import MessageBatch


class EncryptedCluster:
    """The events emitted so far for one estimated cluster, and its facts at the latest poll."""

    def __init__(self, facts: ClusterFacts) -> None:
        from raft_dissect.events.findings import FindingEvents  # imported lazily: start-up time

        self.facts = facts
        self.findings: FindingEvents = FindingEvents()
        self.missing = AbsenceEvents()
        self.leader_ns = 0
        """When the last emitted leadership began."""

    @property
    def is_settled(self) -> bool:
        """Whether there is no ongoing server outage or finding that the passage of time alone could confirm or end."""
        is_absent = any(absence.ended is None for absence in self.facts.absences)
        return self.facts.confirmed and not is_absent and not self.findings.is_pending


class EncryptedWatch:
    """Polls the estimated clusters once a second of capture time, and less often while they are idle."""

    def __init__(self, dissection: Dissection, *, has_view: bool) -> None:
        self._dissection = dissection
        self._has_view = has_view
        self._found = EncryptedClusters()
        self.clusters: dict[EncryptedAnalysis, EncryptedCluster] = {}
        self.pace = EncryptedPace(dissection.observations)

    def note(self, batch: MessageBatch) -> None:
        """Record the failed connection attempts in a batch."""
        self._found.feed(batch)
        self.pace.note(batch)

    def stop(self) -> list[FindingEvents]:
        """Drop the estimates, because readable Raft messages have arrived, and return their findings."""
        findings = [cluster.findings for cluster in self.clusters.values()]
        self.clusters.clear()
        self.pace.cancel()
        return findings

    def poll(self, now_ns: int, complete_ns: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Yield the events that have become certain. Before `complete_ns`, the capture may have dropped packets."""
        if not self.pace.is_due(now_ns) and not is_last:
            if self._has_view:
                self._refresh(now_ns)
            return
        known, self.clusters = self.clusters, {}
        for number, analysis in enumerate(self._present(now_ns)):
            facts = analysis.facts(now_ns)
            cluster = self.clusters[analysis] = known.get(analysis) or EncryptedCluster(facts)
            cluster.facts = facts
            for leadership in facts.leaders:
                if leadership.first.time_ns > cluster.leader_ns:
                    cluster.leader_ns = leadership.first.time_ns
                    yield ClusterEvent("leader_estimated", leadership.first, EstimatedLeader(leadership.leader), number)
            for event in cluster.missing.events(facts, Horizon(now_ns, complete_ns)) if facts.confirmed else ():
                yield ClusterEvent(event.kind, event.place, event.fact, number)
            yield from cluster.findings.poll(facts, analysis.evidence(now_ns), number, is_last=is_last)
        is_settled = bool(self.clusters) and all(cluster.is_settled for cluster in self.clusters.values())
        self.pace.polled(now_ns, self._dissection.encrypted, is_settled=is_settled)

    def _present(self, now_ns: int) -> list[EncryptedAnalysis]:
        return self._found.present(self._dissection.observations, self._dissection.encrypted, now_ns)

    def _refresh(self, now_ns: int) -> None:
        """Update the facts shown in live views once a second, even when no poll is due."""
        ends = (cluster.facts.end for cluster in self.clusters.values())
        if any(end is not None and end.time_ns // POLL_NS < now_ns // POLL_NS for end in ends):
            for analysis in self._present(now_ns):
                if analysis in self.clusters:
                    self.clusters[analysis].facts = analysis.facts(now_ns)

    def forget(self, before_ns: int) -> None:
        """Drop the history before `before_ns` (nanoseconds since the epoch)."""
        self._found.forget(before_ns)
        self._dissection.forget(before_ns)
