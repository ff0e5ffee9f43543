"""Attributes dropped segments to the members. Those of other hosts, and forwarded ones, are left out."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.host.probes import ip_addresses
from raft_dissect.host.routes import local_hosts
from raft_dissect.util.addresses import canonical, port_number
from raft_dissect.values.host import PeerDrops

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.host.drops.counter import DroppedFlow
    from raft_dissect.values.host import DropCause, HostFacts

_MAX_DROPS = 64
"""A record of host facts has a limited size."""


def with_drops(facts: HostFacts, flows: Sequence[DroppedFlow]) -> HostFacts:
    """Add the drops. Call this in the server's network namespace, after `with_addresses`."""
    if not flows:
        return facts
    local = local_hosts(host for flow in flows for host in (flow.source, flow.destination))
    return facts._replace(drops=peer_drops(facts, flows, local))


def peer_drops(facts: HostFacts, flows: Sequence[DroppedFlow], local: Collection[str]) -> tuple[PeerDrops, ...]:
    """Return the totals for each member, direction and cause. `local` has the addresses of this host.

    The local server is among the members, because its application connects to its address.
    """
    if facts.own is None:
        return ()
    totals: Counter[tuple[str, DropCause, bool, bool, bool]] = Counter()
    for flow in (flow for flow in flows if flow.source in local or flow.destination in local):
        is_inbound = flow.destination in local
        remote, is_at_own_port = flow.source if is_inbound else flow.destination, is_inbound == flow.is_to_port
        candidates = facts.members
        if remote in local:  # only the listening end shows which of this host's servers is meant
            remote, candidates = flow.destination if flow.is_to_port else flow.source, (facts.own,)
        for peer in (member for member in candidates if remote in map(canonical, ip_addresses(member))):
            if flow.port == port_number((facts.own if is_at_own_port else peer).address):
                totals[peer.address, flow.cause, is_inbound, is_at_own_port, flow.is_handshake] += flow.segments
    return tuple(PeerDrops(*key, segments) for key, segments in totals.most_common(_MAX_DROPS))
