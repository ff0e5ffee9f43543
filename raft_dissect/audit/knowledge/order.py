"""Causal order across connections: which messages a server cannot have received before it sent another."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.audit.knowledge.coverage import ClusterCoverage
    from raft_dissect.values import Place

SLACK_NS = 100_000_000
"""The allowance for undetectable clock skew between the capture times of two connections."""
_OF_ONE_FAULT = 2
"""One wrong response is noted at most twice: by its index, and by its number."""
_LATE_NS = 1_000_000_000
"""The clock skew that is assumed if the capture has out-of-order timestamps."""


class Order:
    """Orders the messages that two servers exchange on their separate connections.

    Suppose that an incoming message passes the capture point after an outgoing message. The server then cannot have
    received the incoming message before it sent the outgoing one, wherever the capture point is. The two directions may
    be captured with different clocks, so a margin is added.
    """

    def __init__(self, connections: ClusterCoverage) -> None:
        self._connections = connections
        self._inverted: list[tuple[int | None, int | None]] = []

    def note_inversion(self, follower: int, leader: int) -> None:
        """Record a response that was captured before its request."""
        if len(self._inverted) <= _OF_ONE_FAULT:
            self._inverted.append((follower, leader))

    def is_exact(self, follower: int | None = None, leader: int | None = None) -> bool:
        """Whether the packet order can be taken literally, which is enough for a suspect.

        Bad timestamps show up as many responses before their requests. One of the given pair is what is being judged.
        """
        inverted = self._inverted
        is_one_fault = inverted.count((follower, leader)) == len(inverted) <= _OF_ONE_FAULT
        return self._connections.is_clean and is_one_fault

    def latest_ns(self, sent_at: Place, sender: int, other: int, slack_ns: int = SLACK_NS) -> int | None:
        """Return the latest capture time of any message from `other` that `sender` may have received by `sent_at`.

        The time is in nanoseconds since the epoch; None if unknown.
        """
        margin_ns = self._margin_ns(sender, other)
        return None if margin_ns is None else sent_at.time_ns + margin_ns + slack_ns

    def known_ns(self, sent_ns: int, sender: int, other: int) -> int | None:
        """Return the capture time up to which `sender` had certainly received `other`'s messages at `sent_ns`."""
        margin_ns = self._margin_ns(sender, other)
        return None if margin_ns is None else sent_ns - margin_ns

    def is_too_late(
        self, received_at: Place, sent_at: Place, sender: int, other: int, slack_ns: int = SLACK_NS
    ) -> bool:
        """Whether `sender` certainly sent the message at `sent_at` before receiving the one at `received_at`."""
        latest_ns = self.latest_ns(sent_at, sender, other, slack_ns)
        return latest_ns is not None and received_at.time_ns > latest_ns

    def _margin_ns(self, sender: int, other: int) -> int | None:
        """Return the minimum delay that proves that a message in the reverse direction came later; None if unknown.

        A clock offset between the two directions shows up in the TCP round-trip time. Packets that were captured late
        show up as decreasing timestamps.
        """
        spreads = [
            coverage.stream.round_trips.spread()
            for coverage in self._connections.between(sender, other)
            if coverage.stream.round_trips is not None
        ]
        trips = [spread.min for spread in spreads if spread is not None]
        if not trips:
            return None
        unordered_ns = self._connections.unordered_ns
        return max(int(min(trips)), max(_LATE_NS, 2 * unordered_ns) if unordered_ns else 0)
