"""Replication rates, per second of leadership."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import Leadership, ReplicationFact

_MIN_SECONDS = 0.01
"""The shortest interval for which a rate is computed, since a single burst gives no meaningful rate.

The value is below any heartbeat interval.
"""


def leading_seconds(fact: ReplicationFact, leaders: Sequence[Leadership]) -> float:
    """Return how many seconds the sender was leader between its first and its last request."""
    first, last = fact.place.time_ns, fact.last.time_ns
    led = sum(
        max(0, min(last, leadership.last.time_ns) - max(first, leadership.first.time_ns))
        for leadership in leaders
        if leadership.leader == fact.leader
    )
    return (led or last - first) / 1e9


def data_unknown(fact: ReplicationFact) -> bool:
    """Whether entries were sent but their data was not captured, as with a short snaplen."""
    return bool(fact.entries) and not fact.bytes


def per_second(amount: int, seconds: float) -> float | None:
    """Return a rate, or None if the interval is too short."""
    return amount / seconds if seconds >= _MIN_SECONDS else None


def rate(amount: float | None, unknown: str = "-") -> str:
    """Format a rate, such as 0.25, 12.5 or 1,250."""
    if amount is None:
        return unknown
    return f"{amount:,.0f}" if amount >= 100 else f"{amount:.3g}"
