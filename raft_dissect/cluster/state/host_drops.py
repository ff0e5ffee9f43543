"""What the kernel of an inspected host says about the segments that it drops. No capture can show the reason."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import BLOCKED_NS, MIN_LOSSES, MIN_REFUSALS, RECENT_NS
from raft_dissect.values.host import RULES

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.facts.hosts import Attempts, HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import EvidenceKind
    from raft_dissect.values.host import HostFacts, PeerDrops

_CURRENT_INSPECTIONS = 3
"""Drops still go on if their count has grown within so many inspections. TCP repeats a SYN after 1, 3 and 7 s."""


def recent_drops(view: HostView) -> Iterator[PeerDrops]:
    """Yield the drops since the oldest of a view's inspections, with the increase as their `segments`."""
    return _since(view.earlier[0] if view.earlier else view.facts, view.facts)


def with_dropped_handshakes(attempts: Attempts, view: HostView, evidence: Evidence) -> Attempts:
    """Add the members with which no connection opens, because the host keeps dropping the handshakes."""
    blocked = [(name, drops) for name, drops in view.drops if _blocks(name, drops, view, evidence)]
    is_self_blocked = any(name == view.server for name, _ in blocked)
    blocked = [found for found in blocked if found[0] != view.server]
    inbound = (name for name, drops in blocked if drops.is_at_own_port)
    dialled = [(name, drops.is_inbound) for name, drops in blocked if not drops.is_at_own_port]
    return attempts._replace(
        is_self_blocked=is_self_blocked,
        failing=tuple(dict.fromkeys((*attempts.failing, *inbound))),
        ignored=tuple(dict.fromkeys((*attempts.ignored, *(name for name, is_response in dialled if is_response)))),
        dropped_locally=tuple(
            dict.fromkeys((*attempts.dropped_locally, *(name for name, is_response in dialled if not is_response)))
        ),
    )


def with_filtered_peers(attempts: Attempts, view: HostView, evidence: Evidence) -> Attempts:
    """Add the peers whose segments the host's rules keep dropping. Such a rule may spare handshakes, or a few."""
    inbound, since_ns = _filtered(view, is_inbound=True), evidence.end.time_ns - BLOCKED_NS
    unsent = (
        name
        for name in _filtered(view, is_inbound=False)
        if not (view.responds(name) or evidence.at_port(name, "sent", view.server).first_from(since_ns))
    )
    return attempts._replace(
        filtered=inbound,
        failing=tuple(dict.fromkeys((*attempts.failing, *inbound))),
        dropped_locally=tuple(dict.fromkeys((*attempts.dropped_locally, *unsent))),
    )


def hindered_peers(view: HostView) -> set[ServerName]:
    """Return the peers to which a connection of this host has just lost a segment to a rule. It may be a probe's."""
    current = {drops.address for drops in _current_drops(view) if drops.cause in RULES and not drops.is_at_own_port}
    return {name for name, drops in view.drops if drops.address in current and name != view.server}


def _filtered(view: HostView, *, is_inbound: bool) -> tuple[ServerName, ...]:
    """Return the peers that keep losing segments to a rule. Outbound ones count only on the host's own connections."""

    def counts(drops: PeerDrops) -> bool:
        return drops.cause in RULES and drops.is_inbound == is_inbound and (is_inbound or not drops.is_at_own_port)

    current = {drops.address for drops in _current_drops(view) if counts(drops)}
    totals: Counter[ServerName] = Counter()
    for name, drops in view.drops:
        if name != view.server and drops.address in current and counts(drops):
            totals[name] += drops.segments
    return tuple(name for name, segments in totals.items() if segments >= MIN_LOSSES)


def _blocks(peer: ServerName, drops: PeerDrops, view: HostView, evidence: Evidence) -> bool:
    """Whether drops of handshakes go on, and none succeeds. Only a cgroup's filter spares the probes."""
    if (own := view.server) is None or not drops.is_handshake or drops.segments < MIN_REFUSALS:
        return False
    listener, client = (own, peer) if drops.is_at_own_port else (peer, own)
    # A capture has inbound SYN-ACKs before they are dropped.
    success: EvidenceKind = "greeted" if drops.is_inbound and listener == peer else "accepted"
    accepted = evidence.at_port(listener, success, client).first_from(evidence.end.time_ns - RECENT_NS)
    is_probed = view.responds(listener) and listener == peer and drops.cause != "cgroup"
    return any(found[:-1] == drops[:-1] for found in _current_drops(view)) and not (accepted or is_probed)


def _current_drops(view: HostView) -> Iterator[PeerDrops]:
    return _since(view.earlier[-_CURRENT_INSPECTIONS:][0] if view.earlier else view.facts, view.facts)


def _since(before: HostFacts, after: HostFacts) -> Iterator[PeerDrops]:
    totals = {found[:-1]: found.segments for found in before.drops}
    increases = (found._replace(segments=found.segments - totals.get(found[:-1], 0)) for found in after.drops)
    return (found for found in increases if found.segments > 0)
