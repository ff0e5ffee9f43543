"""Detect random packet loss between servers, and decide which stalls it explains."""

from __future__ import annotations

from collections import Counter
from math import lgamma, log
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import LinkFault
from raft_dissect.cluster.network.loss_rates import loss_rate
from raft_dissect.cluster.state.backlogs import is_congested

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, PathFact, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Loss
    from raft_dissect.values import Place

_IMPROBABLE = 10
"""A link delivers this many times its mean number of segments per loss in a row with a probability below 0.005 %."""
_RECOVERED_SEGMENTS = _IMPROBABLE / thresholds.MIN_LOSS_RATE
_ORDINARY_LOSS_RATE, _SIGNIFICANCE = 0.005, 0.002
"""A path through the internet may lose this fraction. A lossy link must be this unlikely at that rate."""
_MISSING_LOSSES = 5
"""A link with the same rate shows none of so many expected losses with a probability below 1 %."""
_CONGESTION_LOSS_RATE = 0.05
"""TCP finds the capacity of a slow link by overflowing its queue, which loses up to about this fraction."""


def lossy_links(facts: ClusterFacts, evidence: Evidence) -> list[LinkFault]:
    """Return the links that lost a noticeable share of their segments at random."""
    by_link: dict[tuple[ServerName, ServerName], list[Loss]] = {}
    for client, listener, route in evidence.contacts:
        for loss in () if listener in facts.strangers else route.losses:
            if evidence.since_ns <= loss.place.time_ns <= evidence.end.time_ns:
                by_link.setdefault((client, listener) if loss.by_client else (listener, client), []).append(loss)
    found = (_lossy(*link, run, evidence.end) for link, losses in by_link.items() for run in _runs(sorted(losses)))
    return [fault for fault in found if fault and not (_is_overflow(fault, facts) or _is_overshoot(fault, evidence))]


def _runs(losses: Sequence[Loss]) -> list[list[Loss]]:
    """Split losses where the link recovered, so that its good periods do not dilute the rate of a bad one."""
    runs: list[list[Loss]] = [[]]
    for loss in losses:
        if loss.segments < _RECOVERED_SEGMENTS:
            runs[-1].append(loss)
        else:
            runs.append([loss._replace(segments=0)])
    return runs


def _lossy(sender: ServerName, receiver: ServerName, losses: Sequence[Loss], end: Place) -> LinkFault | None:
    losses = _from_onset(losses)
    if (rate := loss_rate(losses, thresholds.MIN_LOSSES)) is None or _may_be_chance(losses):
        return None
    first, last = losses[0].place, losses[-1].place
    span_ns = last.time_ns - first.time_ns
    is_over = end.time_ns - last.time_ns > max(thresholds.LOSSY_STALL_NS, 10 * span_ns // len(losses))
    return LinkFault(sender, receiver, "loss", first, last, last if is_over else None, len(losses), loss_rate=rate)


def _may_be_chance(losses: Sequence[Loss]) -> bool:
    """Whether ordinary loss can produce gaps as short as these. On brief connections, only short gaps are complete.

    The probability of k or more events is at most m ** k / k! if m are expected.
    """
    gaps = [loss.segments for loss in losses if loss.segments]
    return len(gaps) * log(_ORDINARY_LOSS_RATE * sum(gaps)) - lgamma(len(gaps) + 1) > log(_SIGNIFICANCE)


def _from_onset(losses: Sequence[Loss]) -> Sequence[Loss]:
    """Omit the first few losses if the link then delivered too much for its later rate. Any link has stray losses."""
    for index in reversed(range(1, min(thresholds.MIN_LOSSES, len(losses)))):
        rest = [losses[index]._replace(segments=0), *losses[index + 1 :]]
        if losses[index].segments * (loss_rate(rest, thresholds.MIN_LOSSES) or 0) >= _IMPROBABLE:
            return rest
    return losses


def _is_overflow(loss: LinkFault, facts: ClusterFacts) -> bool:
    """Whether a bulk transfer explains the loss: it is low, or so high that random loss would stall the transfer."""
    rate = loss.loss_rate or 0
    if rate > _CONGESTION_LOSS_RATE:
        return rate > 1 / 2 and is_congested(facts, loss.sender, loss.receiver, loss.place)
    bulk = (backlog for backlog in facts.backlogs if backlog.evidence in ("saturated", "snapshots"))
    return any((backlog.leader, backlog.follower) == loss[:2] and backlog.place <= loss.place for backlog in bulk)


def _is_overshoot(loss: LinkFault, evidence: Evidence) -> bool:
    """Whether a bulk transfer lost segments only as it began, as slow start does, and then ran for longer without."""
    first_ns, last_ns = loss.place.time_ns, loss.last.time_ns
    latest = (held.saturation for route in evidence.routes(loss.receiver, loss.sender) for held in route.open)
    runs = (run for current in latest if current for run in (current, current.finished))
    begun = (run for run in runs if run and 0 <= first_ns - run.first.time_ns <= thresholds.TOGETHER_NS)
    return any(min(run.last_ns, evidence.end.time_ns) - last_ns > last_ns - first_ns for run in begun)


def lossless_peers(facts: ClusterFacts, name: ServerName) -> list[ServerName]:
    """Return the peers that lost nothing while a server's other links did, which clears that server's own interface.

    An interface can lose packets in one direction only, so the traffic must flow as on a lossy link.
    """
    faults = [fault for fault in facts.link_faults if fault.kind == "loss" and name in fault[:2]]
    paths = [path for path in facts.paths if name in path[:2]]
    lossy = {end for link in (*faults, *(path for path in paths if path.retransmissions)) for end in link[:2]}
    expected: Counter[ServerName] = Counter()
    for path in (path for path in paths if not lossy.issuperset(path[:2])):
        is_outbound = path.sender == name
        peer = path.receiver if is_outbound else path.sender
        alike = (fault for fault in faults if (fault.sender == name) == is_outbound)
        expected[peer] += round(max((_expected_losses(facts, path, peer, fault) for fault in alike), default=0))
    return sorted((peer for peer, count in expected.items() if count >= _MISSING_LOSSES), key=str)


def _expected_losses(facts: ClusterFacts, path: PathFact, peer: ServerName, fault: LinkFault) -> float:
    """Return how many segments a path with steady traffic would have lost during a fault, at the fault's rate."""
    first_ns, last_ns = path.place.time_ns, (facts.last_seen(peer) or path.place).time_ns
    shared_ns = min(last_ns, fault.last.time_ns) - max(first_ns, fault.place.time_ns)
    return (fault.loss_rate or 0) * path.segments * shared_ns / (last_ns - first_ns) if shared_ns > 0 else 0


def is_lossy(losses: Iterable[LinkFault], names: set[ServerName], first: Place, last: Place) -> bool:
    """Whether random packet loss at a server, or between two servers, explains a stall from `first` to `last`.

    Loss explains a long stall only if other segments kept getting through.
    """
    stall_ns = thresholds.LOSSY_STALL_NS
    return any(
        names <= {loss.sender, loss.receiver}
        and loss.place.time_ns - stall_ns <= first.time_ns
        and last.time_ns <= max(loss.last, first).time_ns + stall_ns
        and first.time_ns <= loss.last.time_ns + stall_ns
        for loss in losses
    )


def has_lossy_leader(facts: ClusterFacts, place: Place) -> bool:
    """Whether a link of the leader was losing packets at a time. Its links outside the capture may then do so too."""
    leader, losses = facts.leader_at(place), (fault for fault in facts.link_faults if fault.kind == "loss")
    return leader is not None and is_lossy(losses, {leader.leader}, place, place)
