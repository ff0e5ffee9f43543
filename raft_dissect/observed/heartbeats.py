"""Expected heartbeats in encrypted traffic, which let the analysis skip polling while only heartbeats arrive."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.observed.activity import Activity

OVERDUE_NS = 1_100_000_000
"""A sender is overdue after this much silence.

With this value, a check every 100 ms detects every pause that `Activity` records.
"""


class ExpectedHeartbeats:
    """The heartbeats that the analysis expects. The stream engine checks incoming TLS records against them."""

    __slots__ = ("only_heartbeats", "senders", "until_ns")

    def __init__(self) -> None:
        self.senders: list[Activity] = []
        """The TCP directions that repeatedly send the same size of small TLS record.

        The stream engine holds a reference to this list, so modify it in place.
        """
        self.only_heartbeats = True
        """False once a TLS record other than an expected heartbeat has arrived."""
        self.until_ns = 0
        """The time at which the analysis polls even if only heartbeats have arrived."""

    def expect(self, senders: list[Activity], until_ns: int) -> None:
        """Replace the expected heartbeats. An empty `senders` list means that none are expected."""
        self.senders[:], self.until_ns, self.only_heartbeats = senders, until_ns, True

    def is_overdue(self, now_ns: int) -> bool:
        """Whether any sender has been silent for at least `OVERDUE_NS`."""
        return any(now_ns - sender.last_ns >= OVERDUE_NS for sender in self.senders)

    def due_ns(self) -> int:
        """Return the time of the next poll, assuming that no further heartbeat arrives; 0 if none is expected."""
        if not self.senders:
            return 0
        last_ns = self.until_ns - OVERDUE_NS
        for sender in self.senders:  # faster than `min`, and runs for every round of heartbeats
            if sender.last_ns < last_ns:
                last_ns = sender.last_ns
        return last_ns + OVERDUE_NS
