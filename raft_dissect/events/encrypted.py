"""Emits events for clusters without readable Raft messages, because TLS keys are missing or no Raft traffic flows."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.encrypted.discovery import EncryptedClusters
from raft_dissect.events.certain import Horizon
from raft_dissect.events.kinds import ClusterEvent, EstimatedLeader
from raft_dissect.events.missing import AbsenceEvents
from raft_dissect.observed.heartbeats import OVERDUE_NS
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.encrypted.analysis import EncryptedAnalysis
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.dissection import Dissection
    from raft_dissect.events.findings import FindingEvents
    from raft_dissect.observed.observations import Observations
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic
    from raft_dissect.values.batches import MessageBatch

POLL_NS = SECOND_NS
_IDLE_NS = 60 * SECOND_NS
"""Polling slows down after this long with only heartbeats. All timeouts used in the diagnosis are shorter than this."""
_MAX_INTERVAL_NS = 3600 * SECOND_NS
"""Even an idle cluster is polled this often, because its round-trip times may change."""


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


class EncryptedPace:
    """The polling schedule. It depends only on the packets, so a file yields the same events as the live capture."""

    def __init__(self, observations: Observations) -> None:
        self._observations = observations
        self._heartbeats = observations.heartbeats
        self._changes = 0, 0
        self._poll_ns = 0
        self._active_ns = 0
        """The time of the latest poll that followed any activity other than heartbeats."""

    def note(self, batch: MessageBatch) -> None:
        """Process a batch. Any traffic other than the expected heartbeats restores the normal polling interval."""
        changes = self._observations.changes, self._observations.clients.changed_ns
        if batch.others or changes != self._changes or not self._heartbeats.only_heartbeats:
            self._changes = changes
            self.cancel()

    def cancel(self) -> None:
        """Stop tracking the expected heartbeats until the next poll, which restores the normal polling interval."""
        self._heartbeats.expect([], 0)

    def due_ns(self) -> int:
        """Return the time before which `is_due` need not be called, as long as the heartbeats continue."""
        return self._heartbeats.due_ns()

    def is_due(self, now_ns: int) -> bool:
        """Whether a poll is due at this tick."""
        if self._heartbeats.is_overdue(now_ns):
            self.cancel()
        if not self._heartbeats.senders:
            self._poll_ns = min(self._poll_ns, now_ns + -now_ns % POLL_NS)
        return now_ns >= self._poll_ns

    def polled(self, now_ns: int, traffic: EncryptedTraffic | None, *, is_settled: bool) -> None:
        """Schedule the next poll. `is_settled` is true if the current poll found no ongoing outage or finding."""
        if not is_settled or not self._heartbeats.senders:
            self._active_ns = now_ns
        next_ns = now_ns + max(POLL_NS, min(now_ns - self._active_ns - _IDLE_NS, _MAX_INTERVAL_NS))
        self._poll_ns = next_ns - next_ns % POLL_NS
        links = () if traffic is None or not is_settled else traffic.links.values()
        senders = (connection.sent for link in links for connection in link.connections.open)
        self._heartbeats.expect([sent for sent in senders if now_ns - sent.last_ns < OVERDUE_NS], self._poll_ns)
