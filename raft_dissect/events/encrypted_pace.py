"""Decides when to poll encrypted clusters: every second, and less often while only heartbeats arrive."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.heartbeats import OVERDUE_NS
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from raft_dissect.observed.observations import Observations
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic
    from raft_dissect.values.batches import MessageBatch

POLL_NS = SECOND_NS
_IDLE_NS = 60 * SECOND_NS
"""Polling slows down after this long with only heartbeats. All timeouts used in the diagnosis are shorter than this."""
_MAX_INTERVAL_NS = 3600 * SECOND_NS
"""Even an idle cluster is polled this often, because its round-trip times may change."""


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
