"""The encrypted heartbeats that a reader expects, so that it need not poll while nothing else arrives."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.values.activity import Activity

OVERDUE_NS = 1_100_000_000
"""A sender is overdue after this long. A check every 100 ms then notices each pause that `Activity` records."""
_last_ns = attrgetter("last_ns")


class ExpectedHeartbeats:
    """Set by the reader, and checked by the stream engine."""

    __slots__ = ("is_met", "senders", "until_ns")

    def __init__(self) -> None:
        self.senders: list[Activity] = []
        """The directions that repeat one small TLS record. The engine holds this list, so change it in place."""
        self.is_met = True
        """False once any other TLS record has arrived."""
        self.until_ns = 0
        """When the reader polls in any case."""

    def expect(self, senders: list[Activity], until_ns: int) -> None:
        """Replace the expectation; without senders nothing is expected."""
        self.senders[:], self.until_ns, self.is_met = senders, until_ns, True

    def is_overdue(self, now_ns: int) -> bool:
        """Whether a sender has paused."""
        return any(now_ns - sender.last_ns >= OVERDUE_NS for sender in self.senders)

    def due_ns(self) -> int:
        """Return when the reader must check next, unless all senders continue; 0 if nothing is expected."""
        if not self.senders:
            return 0
        return min(self.until_ns, min(map(_last_ns, self.senders)) + OVERDUE_NS)
