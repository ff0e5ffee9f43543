"""Supplies the facts about clusters without readable Raft messages, and decides when they are needed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.encrypted.discovery import EncryptedClusters
from raft_dissect.cluster.inspected import current
from raft_dissect.cluster.thresholds import UNANSWERED_NS
from raft_dissect.events.pace import is_remark
from raft_dissect.observed.activity import OVERDUE_NS
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.encrypted.discovery import Unreadable
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.reach import Reachability
    from raft_dissect.dissection import Dissection
    from raft_dissect.observed.activity import Activity
    from raft_dissect.values.batches import MessageBatch

POLL_NS = SECOND_NS
_IDLE_NS = 60 * SECOND_NS
"""Polling slows down after this long with only heartbeats. All timeouts used in the diagnosis are shorter than this."""
_MAX_INTERVAL_NS = 3600 * SECOND_NS
"""Even an idle cluster is polled this often, because its round-trip times may change."""
_MAX_BUSY_INTERVAL_NS = 5 * SECOND_NS
"""Clients that keep a cluster busy for minutes, without any fault, cause a poll only this often."""


class Estimates:
    """The estimated clusters and their polling schedule: once a second, and less often while they are idle.

    The schedule depends only on the packets, so a file yields the same events as the live capture.
    """

    def __init__(self, dissection: Dissection) -> None:
        self._dissection = dissection
        self._observations = dissection.observations
        self._heartbeats = dissection.observations.heartbeats
        self._found = EncryptedClusters()
        self.facts: dict[Unreadable, ClusterFacts] = {}
        """The result of the latest `update`."""
        self._updated_ns = 0
        self._changes = 0, 0
        self._poll_ns = 0
        self._active_ns = 0
        """The time of the latest poll that followed any activity other than heartbeats."""
        self._senders: list[Activity] = []
        """The Raft connections that were in use at the latest poll; empty if that poll found a fault."""
        self._busy_ns = self._busy_poll_ns = 0
        """Since when every poll has followed other activity, but found no fault; and the next poll if that lasts."""

    def note(self, batch: MessageBatch) -> None:
        """Process a batch. Any traffic other than the expected heartbeats restores the normal polling interval."""
        self._found.feed(batch)
        changes = self._observations.changes, self._observations.clients.changed_ns
        has_events = not all(is_remark(event) for _, event in batch.others)
        if has_events:
            self._senders = []
        if has_events or changes != self._changes or not self._heartbeats.only_heartbeats:
            self._changes = changes
            self._heartbeats.expect([], 0)

    def update(self, now_ns: int) -> None:
        """Find the clusters, and their facts at `now_ns`."""
        inspected = self.inspected(self._found.reach, now_ns)
        present = self._found.present(self._observations, self._dissection.encrypted, inspected, now_ns)
        self.facts, self._updated_ns = {analysis: analysis.facts(now_ns) for analysis in present}, now_ns

    def inspected(self, reach: Reachability, now_ns: int) -> Inspected | None:
        """Return the inspections of the hosts that are being watched. A single one would not show a fault's end."""
        if not self._dissection.inspections:
            return None
        latest = self._dissection.inspections.values()
        watched = (found for found in latest if found.first != found.place or found.place.time_ns >= now_ns)
        return current(watched, self._observations, reach, now_ns)

    def second_inspection_ns(self) -> int:
        """Return when a host's second inspection is due, which may explain a silence; 0 if none is awaited."""
        single = (found.place.time_ns for found in self._dissection.inspections.values() if found.first == found.place)
        return max((time_ns + UNANSWERED_NS for time_ns in single), default=0)

    def refresh(self, now_ns: int) -> None:
        """Update the facts for a display once a second, even when no poll is due."""
        if self.facts and self._updated_ns // POLL_NS < now_ns // POLL_NS:
            self.update(now_ns)

    def stop(self) -> None:
        """Drop the estimates, because readable Raft messages have arrived."""
        self.facts = {}
        self._heartbeats.expect([], 0)

    def forget(self, before_ns: int) -> None:
        """Drop the history before `before_ns` (nanoseconds since the epoch)."""
        self._found.forget(before_ns)
        self._dissection.forget(before_ns)

    def due_ns(self) -> int:
        """Return the time before which `is_due` need not be called, as long as the heartbeats continue."""
        return self._heartbeats.due_ns()

    def is_due(self, now_ns: int) -> bool:
        """Whether a poll is due at this tick."""
        if self._heartbeats.is_overdue(now_ns):
            self._heartbeats.expect([], 0)
        if not self._heartbeats.senders:
            if any(now_ns - sender.last_ns >= OVERDUE_NS for sender in self._senders):
                self._senders = []
            earliest_ns = max(now_ns, self._busy_poll_ns) if self._senders else now_ns
            self._poll_ns = min(self._poll_ns, earliest_ns + -earliest_ns % POLL_NS)
        return now_ns >= self._poll_ns

    def polled(self, now_ns: int, *, is_settled: bool) -> None:
        """Schedule the next poll. `is_settled` is true if the current poll found no ongoing outage or finding."""
        is_idle = is_settled and bool(self._heartbeats.senders)
        if not is_idle:
            self._active_ns = now_ns
        if is_idle or not is_settled or not self._senders:
            self._busy_ns = now_ns
        self._busy_poll_ns = now_ns + min((now_ns - self._busy_ns - _IDLE_NS) // 10, _MAX_BUSY_INTERVAL_NS)
        next_ns = now_ns + max(POLL_NS, min(now_ns - self._active_ns - _IDLE_NS, _MAX_INTERVAL_NS))
        next_ns = max(next_ns, self._busy_poll_ns)
        self._poll_ns = next_ns - next_ns % POLL_NS
        traffic = self._dissection.encrypted
        links = () if traffic is None or not is_settled else traffic.links.values()
        senders = (connection.sent for link in links for connection in link.connections.open)
        self._senders = [sent for sent in senders if now_ns - sent.last_ns < OVERDUE_NS]
        self._heartbeats.expect(self._senders, self._poll_ns)
