"""Measure how often segments had to be retransmitted."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import PathEvent, PathFact, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Loss
    from raft_dissect.values.host import PeerHistory

LOSSY_SECONDS = 3
"""Losses in so many different seconds are more than one burst."""
_STALLING_RATE = 0.25
"""At this rate, TCP's backoff stalls some connections for seconds."""
_MAX_RETRIES = 15
"""Linux retransmits this often on a blocked link, and then gives up."""


def loss_rate(losses: Sequence[Loss], least_seconds: int) -> float | None:
    """Return the fraction of lost segments; None if it is ordinary, or if too few different seconds had a loss.

    One outage, or one overflowing queue, loses a whole window at once.
    """
    measured = [loss.segments for loss in losses if loss.segments]
    rate = len(measured) / max(sum(measured), 1)
    # The rate of a few gaps is biased upwards. The unbiased estimate counts one gap less; a single gap counts half.
    unbiased = rate * (1 - 1 / max(len(measured), 2))
    return rate if _is_lossy(unbiased, (loss.place for loss in losses), least_seconds) else None


def retransmitted(paths: Sequence[PathFact], period_ns: range) -> list[Place]:
    """Return the retransmissions in a period; none if their share of all paths is ordinary, or if they are one burst.

    Unlike `loss_rate`, this counts lost ACKs too, and needs no second loss on the same connection.
    """
    events = (event for path in paths for event in path.events if event.kind == "retransmissions")
    places = [place for event in events for place in _moments(event) if place.time_ns in period_ns]
    rate = sum(path.retransmissions for path in paths) / max(sum(path.segments for path in paths), 1)
    return places if _is_lossy(rate, places, LOSSY_SECONDS) else []


def _moments(event: PathEvent) -> list[Place]:
    """Return the first and the last retransmission of a series. If it is long, add one time for each final second.

    A series has no pause of more than a second, so each of those seconds had a retransmission.
    """
    last_ns, step_ns = event.last.time_ns, thresholds.TOGETHER_NS
    is_long = last_ns - event.place.time_ns >= LOSSY_SECONDS * step_ns
    between = (Place(last_ns - seconds * step_ns, 0) for seconds in range(1, LOSSY_SECONDS) if is_long)
    return [event.place, *between, event.last]


def _is_lossy(rate: float, places: Iterable[Place], least_seconds: int) -> bool:
    seconds = {place.time_ns // thresholds.TOGETHER_NS for place in places}
    return len(seconds) >= least_seconds and rate >= thresholds.MIN_LOSS_RATE


def has_heavy_loss(history: PeerHistory) -> bool:
    """Whether a kernel's totals show random loss that stalls connections. Its count of segments may have wrapped."""
    return max(_MAX_RETRIES, _STALLING_RATE * history.segments) < history.retransmissions < history.segments


def may_be_own_loss(
    name: ServerName, peer: ServerName, period_ns: tuple[int, int], evidence: Evidence, hosts: Sequence[HostView]
) -> bool:
    """Whether a server's own link may have stalled its connections with a peer in a period.

    That takes heavy loss on two of its other links, or on the only one: in or just before the period, or according to
    its inspected host. A capture needs seconds to measure what the kernel already knows.
    """
    first_ns, last_ns = period_ns
    period = range(first_ns - thresholds.STABLE_NS, last_ns + 1)
    by_peer: dict[ServerName, list[Loss]] = {}
    for client, listener, route in evidence.contacts:
        if name in (client, listener) and peer not in (client, listener):
            losses = by_peer.setdefault(listener if client == name else client, [])
            losses += (loss for loss in route.losses if loss.place.time_ns in period)
    least_seconds = LOSSY_SECONDS - bool(evidence.drops.within(period.start, last_ns))  # a drop may hide one
    lossy = {other for other, losses in by_peer.items() if (loss_rate(losses, least_seconds) or 0) >= _STALLING_RATE}
    lossy.update(other for view in hosts if view.server == name for other in view.lossy_peers if other != peer)
    return len(lossy) > 1 or (bool(lossy) and lossy.issuperset(by_peer))
