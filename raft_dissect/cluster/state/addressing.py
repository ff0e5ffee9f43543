"""Determine when an address did not lead to its server: address conflicts and changed addresses.

A refused connection normally proves that a process is down, and a lost segment that a link is blocked. Neither holds if
another host has taken the address, or if the server has moved.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.moves import moves
from raft_dissect.util.addresses import split

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.hardware import Claim
    from raft_dissect.values import Place

_MIN_CHANGES = 2
"""Minimum number of MAC address changes that indicates a conflict. A single change may mean that the server moved."""
_LOST = ("unanswered", "unacknowledged")
_SETTLED_NS = 60 * thresholds.TOGETHER_NS
"""Linux verifies a neighbour's address within this time, so a conflict that is quiet for longer is over."""


class Conflict(NamedTuple):
    """A period in which a server's IP address resolved to another host."""

    server: ServerName
    host: str
    changes: tuple[Claim, ...]
    """The packets that changed the MAC address; empty if that happened before the capture."""
    macs: tuple[str, ...]
    """The MAC addresses, in order of first appearance."""
    begun: Place
    ended: Place | None
    holder: ServerName | None = None
    """The other server whose host has the address, if that is known."""


class AddressChange(NamedTuple):
    """A server whose MAC address is now associated with a different IP address."""

    lost: Unreached
    """The latest failed attempts at its old address."""
    host: str
    claim: Claim
    is_proven: bool
    """False while the host may just have two addresses."""


class Rebinding(NamedTuple):
    """A period in which an address did not lead to its server, so that failures there say nothing about the process."""

    servers: frozenset[ServerName]
    """The server, and the name of its former address if that counts as a server of its own."""
    first: Place
    last: Place


def rebindings(facts: ClusterFacts, evidence: Evidence) -> Iterator[Rebinding]:
    """Yield the periods in which another host had a server's address, or the server had moved."""
    if not facts.unreached:
        return
    for conflict in conflicts(facts, evidence):
        yield Rebinding(frozenset([conflict.server]), conflict.begun, conflict.ended or evidence.end)
    for change in address_changes(facts, evidence):
        yield Rebinding(frozenset([change.lost.receiver]), min(change.claim.place, change.lost.place), evidence.end)
    for server, lost in moves(facts):
        if not lost.elsewhere:
            yield Rebinding(frozenset([server.name, lost.receiver]), lost.place, evidence.end)
            continue
        # Once a handshake has shown the new address, attempts at the old one are no longer attributed to the server.
        # Refusals before that handshake are those of a restart.
        for early in facts.unreached:
            is_old = split(early.address)[0] == split(lost.address)[0] and early.receiver == lost.receiver
            if is_old and early.kind in _LOST and not (early.ended or early.elsewhere):
                yield Rebinding(frozenset([server.name]), early.place, early.last)


def conflicts(facts: ClusterFacts, evidence: Evidence) -> Iterator[Conflict]:
    """Yield the IP addresses whose MAC address changed and whose connections then failed.

    A change of MAC address without failed connections is harmless.
    """
    for name in _names(facts):
        for host in evidence.hosts(name):
            claims = evidence.claims(host)
            changes = _changes(claims)
            failures = [
                failure for failure in facts.unreached if changes and name in (failure.sender, failure.receiver)
            ]
            flapping = _changes([claim for claim in claims if claim.is_unsolicited])
            if len(flapping) >= _MIN_CHANGES and any(failure.last >= claims[0].place for failure in failures):
                begun: Place | None = min(changes[0].place, *(failure.place for failure in failures))
            else:
                begun = next((c.place for c in changes if _broke_connections(name, c.place, failures, evidence)), None)
            if begun is not None:
                macs, last = tuple(dict.fromkeys(claim.mac for claim in claims)), changes[-1].place
                yield Conflict(name, host, tuple(changes), macs, begun, _recovery(name, last, evidence))
            elif claims and (
                found := _two_senders(name, host, facts, evidence) or _on_a_peer(name, host, facts, evidence)
            ):
                yield found


def _two_senders(name: ServerName, host: str, facts: ClusterFacts, evidence: Evidence) -> Conflict | None:
    """Return a conflict if a server connects from one MAC address, and the responses go to another and are lost."""
    claims = evidence.claims(host)
    pairs = (
        (sending, claim) for sending in evidence.source_claims(host) for claim in claims if claim.mac != sending.mac
    )
    pair = min(pairs, key=max, default=None)
    if pair is None:
        return None
    (sending, receiving), first_ns = pair, max(pair).place.time_ns
    is_announced = any(claim.is_unsolicited and claim.mac == receiving.mac for claim in claims)
    peers = [listener for client, listener, _ in evidence.visits if client == name != listener]
    # A host with several interfaces also sends from another MAC address, but its connections work.
    working = [evidence.at_port(peer, "served", name).first_from(first_ns + thresholds.TOGETHER_NS) for peer in peers]
    working.append(evidence.raft_from(name).sustained_from(first_ns, thresholds.BLOCKED_NS))
    ended = min(filter(None, working), default=None)
    period = first_ns - thresholds.IN_FLIGHT_NS, (ended or evidence.end).time_ns
    own = [lost for lost in facts.unreached if name in (lost.sender, lost.receiver) and lost.last.time_ns >= first_ns]
    # The other host resets each handshake, which the server itself sees as a timeout.
    resets = sum(len(evidence.at_port(peer, "brief", name).starts(*period)) for peer in peers)
    timeouts = [lost for lost in own if is_announced and lost.sender == name and lost.kind == "unanswered"]
    early = sum(lost.times for lost in timeouts if lost.place.time_ns + thresholds.BLOCKED_NS <= period[1])
    if not own or not ((resets and ended is None) or max(resets, early) >= thresholds.MIN_REFUSALS):
        return None
    # Each peer has its own neighbour table, so the conflict lasts until the server reaches all of them.
    is_over = all(lost.last.time_ns <= period[1] + thresholds.RETRY_NS for lost in timeouts)
    return Conflict(name, host, (), (sending.mac, receiving.mac), own[0].place, ended if is_over else None)


def _on_a_peer(name: ServerName, host: str, facts: ClusterFacts, evidence: Evidence) -> Conflict | None:
    """Return a conflict if the host that refuses a server's connections is that of another, running server."""
    refusals = [lost for lost in facts.unreached if lost.receiver == name and lost.kind == "refused"]
    if not refusals or facts.last_seen(name) is not None:
        return None
    mac = evidence.claims(host)[-1].mac
    local = {
        server.name: claim.mac
        for server in facts.servers
        if server.name != name
        for other in evidence.hosts(server.name)
        if other != host and _subnet(other) == _subnet(host)  # otherwise that member may be a router
        for claim in evidence.source_claims(other)[-1:]
    }
    # With ipvlan or proxy ARP, all servers share one MAC address.
    holders = [other for other, known in local.items() if known == mac]
    if len(holders) != 1 or len(local) < 2:
        return None
    return Conflict(name, host, (), (mac,), refusals[0].place, None, holders[0])


def _subnet(host: str) -> str:
    """Return an IP address without its last part."""
    return host.rpartition(":" if ":" in host else ".")[0]


def _names(facts: ClusterFacts) -> list[ServerName]:
    return list(dict.fromkeys([*(server.name for server in facts.servers), *(s.receiver for s in facts.unreached)]))


def _changes(claims: Sequence[Claim]) -> list[Claim]:
    return [claim for before, claim in pairwise(claims) if claim.mac != before.mac]


def _broke_connections(name: ServerName, change: Place, failures: Sequence[Unreached], evidence: Evidence) -> bool:
    """Whether a server worked until a MAC address change, and its connections failed right afterwards."""
    time_ns = change.time_ns
    is_sudden = any(0 <= failure.place.time_ns - time_ns <= thresholds.RETRY_NS for failure in failures)
    closed = (end for link in evidence.links(name) for end in link.connections.ended(time_ns))
    has_exited = any(0 <= time_ns - end.place.time_ns <= evidence.timing.following_ns for end in closed)
    was_working = evidence.raft_from(name).within(time_ns - evidence.timing.following_ns, time_ns) is not None
    return is_sudden and was_working and not has_exited


def _recovery(name: ServerName, last_change: Place, evidence: Evidence) -> Place | None:
    back = evidence.raft_from(name).sustained_from(last_change.time_ns, thresholds.BLOCKED_NS)
    return back if evidence.end.time_ns - last_change.time_ns > _SETTLED_NS else None


def address_changes(facts: ClusterFacts, evidence: Evidence) -> Iterator[AddressChange]:
    """Yield the IP address changes that are evident from MAC addresses but not yet from Raft traffic."""
    recently_ns, moved = evidence.end.time_ns - thresholds.RECENT_NS, {lost.receiver for _, lost in moves(facts)}
    failures = (lost for lost in facts.unreached if lost.ended is None and lost.last.time_ns >= recently_ns)
    # A host keeps sending from a removed IPv6 address, and its peers retransmit for a while before they ask for it.
    current = (lost for lost in failures if lost.kind == "unresolved" or (lost.kind in _LOST and lost.alive))
    latest = {lost.receiver: lost for lost in sorted(current, key=lambda lost: lost.kind == "unresolved")}
    for name, lost in latest.items():
        if name not in moved and (change := _address_change(lost, facts, evidence)):
            yield change


def _address_change(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> AddressChange | None:
    old = split(lost.address)[0]
    macs = [claim.mac for claim in evidence.claims(old)[-1:]]
    hosts = [host for mac in macs for host in evidence.clients_at(mac) if host != old]
    # With ipvlan or proxy ARP, all servers share one MAC address.
    peers = (server for server in facts.servers if server.name != lost.receiver)
    if any(
        split(address)[0] in hosts for server in peers if evidence.routes(server.name) for address in server.addresses
    ):
        return None
    first = min(failure.place for failure in facts.unreached if failure.receiver == lost.receiver and not failure.ended)
    for host in hosts:
        claim = max((*evidence.claims(host), *evidence.source_claims(host)), default=None)
        sent, before_ns = evidence.packets_from(host), first.time_ns - thresholds.TOGETHER_NS
        if claim is None or not (claim.place > first or sent.first_from(first.time_ns)):
            continue
        is_new = sent.last_until(before_ns) is None and evidence.packets_from(old).last_until(before_ns) is not None
        if lost.kind == "unresolved" or is_new or old in evidence.clients_at(macs[0]):
            return AddressChange(lost, host, claim, is_proven=lost.kind == "unresolved" or is_new)
    return None


def with_sought_members(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Move the unanswered neighbour requests that are meant for a member from `unresolved` to `unreached`.

    No SYN follows such a request, so it may be for any service. It counts if the address is listed, or if it is the
    only one that the peers of a candidate ask for while none of them ever connects to that candidate.
    """
    recently_ns = evidence.end.time_ns - thresholds.RECENT_NS
    orphans = [server.name for server in facts.servers if _is_orphan(server.name, evidence)]
    sought = {
        failure.receiver
        for failure in (facts.unresolved if len(orphans) == 1 else ())
        if failure.last.time_ns >= recently_ns and evidence.raft_from(orphans[0], failure.sender).first_from(0)
    }
    own = [lost for lost in facts.unresolved if {lost.receiver} == sought or evidence.is_listed(lost.receiver)]
    return facts._replace(
        unreached=tuple(sorted((*facts.unreached, *own), key=lambda failure: failure.place)),
        unresolved=tuple(failure for failure in facts.unresolved if failure not in own),
    )


def _is_orphan(name: ServerName, evidence: Evidence) -> bool:
    """Whether a server only requests votes, from an address that is neither listed nor tried."""
    sent, timing = evidence.raft_from(name), evidence.timing
    since_ns = evidence.end.time_ns - 2 * timing.campaign_ns
    is_candidate = sent.first_from(since_ns) and not sent.sustained_from(since_ns, timing.following_ns)
    return bool(is_candidate) and not evidence.routes(name) and not evidence.is_listed(name)
