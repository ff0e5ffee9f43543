"""Compares the members' addresses with the routes of a host and the sockets of its server."""

from __future__ import annotations

from contextlib import closing, suppress
from ipaddress import IPv6Address
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.capture.interfaces.netlink import RouteSocket
from raft_dissect.capture.processes.finding import KNOWN, WILDCARDS, tcp_sockets
from raft_dissect.host.connections import (
    gap_wait_ms,
    handshake_wait_ms,
    has_unacknowledged_data,
    peer_history,
    silence_ms,
)
from raft_dissect.host.probes import ip_addresses
from raft_dissect.host.routes import with_routes
from raft_dissect.host.stored_members import entry_of
from raft_dissect.util.addresses import canonical, is_link_local, is_loopback, port_number, split
from raft_dissect.values import Endpoint, Member
from raft_dissect.values.host import RECENT_SECONDS, STALLED_MS, HostFacts, LostSource, ReceiveGap, StalledHandshake

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.capture.processes.finding import Ends
    from raft_dissect.values.host import PeerHistory

_MAX_CALLERS = 200
_MAX_HISTORIES = 16
_DAD_FAILED = 0x08
"""IFA_F_DADFAILED of linux/if_addr.h."""


def with_addresses(facts: HostFacts, server: LocalServer | None) -> HostFacts:
    """Add the facts that need the members' IP addresses. Call this in the server's network namespace."""
    with closing(RouteSocket()) as routes:

        def is_local(host: str) -> bool:
            route = routes.route(host)
            return route is not None and route.is_local

        if (own := _own(facts, server, is_local)) is None:
            return facts
        hosts = [canonical(host) for host in ip_addresses(own)]
        facts = facts._replace(own=own, has_address=any(map(is_local, hosts)) if hosts else None)
        here = _local_members(own, facts.members, is_local)
        if facts.has_address is False:
            instead = next((member.address for member in here), None)
            facts = facts._replace(address_instead=instead, is_duplicate=not _duplicates().isdisjoint(hosts))
        else:
            facts = facts._replace(shadowed=tuple(member.address for member in here if not _has_listener(member)))
        facts = with_routes(facts, routes, [*filter(is_local, hosts)])
        if server is None or facts.process is None:
            return facts
        listeners = [ends.local for ends in server.sockets if ends.is_listening]
        ports = {port for _, port in listeners}
        connections = [ends for ends in server.sockets if not ends.is_listening]
        remote = {ends.remote[0] for ends in connections if not is_local(ends.remote[0])}
        # In a VRF, the lookup finds none of the host's addresses.
        lost_sources = _lost_sources(facts.members, connections, is_local) if facts.has_address else ()
    shares_host = any(member != own and {*ip_addresses(member)} & {*hosts} for member in facts.members)
    # An unknown program may be behind a proxy, and a translated address may have another port.
    may_be_translated = bool(ports) and (server.name not in KNOWN or facts.has_address is False)
    callers = [str(Endpoint(*ends.remote)) for ends in connections if ends.local[1] in ports]
    is_covered = any(_served(own, server)) if hosts else split(own.address)[1] in map(str, ports)
    with_others = [ends for ends in connections if ends.remote[0] in remote]
    process = facts.process._replace(
        is_listening=is_covered or may_be_translated,
        other_listeners=() if is_covered else tuple(str(Endpoint(*listener)) for listener in listeners),
        peers=tuple(member.address for member in facts.members if remote & {*map(canonical, ip_addresses(member))}),
        histories=_histories(facts.members, with_others),
        stalled_handshakes=tuple(_stalled_handshakes(facts.members, connections)),
        idle_spares=tuple(_idle_spares(facts.members, connections)),
        gaps=tuple(_gaps(facts.members, with_others)),
        lost_sources=lost_sources,
        callers=tuple(callers) if len(callers) <= _MAX_CALLERS else (),
        is_contacted=shares_host
        or any(ends.local[1] in ports and ends.remote[0] != ends.local[0] for ends in connections),
    )
    return facts._replace(process=process, is_bound_to_address=any(host in hosts for host, _ in listeners))


def _duplicates() -> set[str]:
    """Return the IPv6 addresses that failed duplicate address detection. `ip address` still lists them."""
    with suppress(OSError):
        rows = [line.split() for line in Path("/proc/thread-self/net/if_inet6").read_bytes().splitlines()]
        return {canonical(str(IPv6Address(int(row[0], 16)))) for row in rows if int(row[4], 16) & _DAD_FAILED}
    return set()


def _with_host(member: Member, connections: Sequence[Ends]) -> list[Ends]:
    hosts = {*map(canonical, ip_addresses(member))}
    return [ends for ends in connections if ends.remote[0] in hosts]


def _histories(members: Sequence[Member], connections: Sequence[Ends]) -> tuple[PeerHistory, ...]:
    replicas = [member for member in members if member.role != "spare"][:_MAX_HISTORIES]
    return tuple(filter(None, (peer_history(member.address, _with_host(member, connections)) for member in replicas)))


def _idle_spares(members: Sequence[Member], connections: Sequence[Ends]) -> Iterator[str]:
    spares = (member for member in members if member.role == "spare")
    return (spare.address for spare in spares if silence_ms(_with_host(spare, connections)) >= 1000 * RECENT_SECONDS)


def _gaps(members: Sequence[Member], connections: Sequence[Ends]) -> Iterator[ReceiveGap]:
    gaps = (ReceiveGap(member.address, gap_wait_ms(_with_host(member, connections))) for member in members)
    return (gap for gap in gaps if gap.wait_ms >= STALLED_MS)


def _stalled_handshakes(members: Sequence[Member], connections: Sequence[Ends]) -> Iterator[StalledHandshake]:
    for member in members:
        if (wait_ms := handshake_wait_ms(_dialled(member, connections))) >= STALLED_MS:
            yield StalledHandshake(member.address, wait_ms)


def _lost_sources(
    members: Sequence[Member], connections: Sequence[Ends], is_local: Callable[[str], bool]
) -> tuple[LostSource, ...]:
    """Return the connections that are stuck on a removed address. An idle one delays nothing, and times out."""
    dialled = [(member, ends) for member in members for ends in _dialled(member, connections)]
    removed = {host for host in {ends.local[0] for _, ends in dialled} if not (is_link_local(host) or is_local(host))}
    stuck = ((member, ends) for member, ends in dialled if ends.local[0] in removed and has_unacknowledged_data(ends))
    return tuple(dict.fromkeys(LostSource(member.address, ends.local[0]) for member, ends in stuck))


def _dialled(member: Member, connections: Sequence[Ends]) -> list[Ends]:
    listeners = {(canonical(host), port_number(member.address)) for host in ip_addresses(member)}
    return [ends for ends in connections if ends.remote in listeners]


def _own(facts: HostFacts, server: LocalServer | None, is_local: Callable[[str], bool]) -> Member | None:
    """Identify the local server by its files, or else by its listening address."""
    if facts.own is not None or server is None:
        return facts.own and (entry_of(facts.own, facts.members) or facts.own)
    candidates = {*facts.members}
    if not candidates and facts.has_lost_directory:
        ends = (found.local for found in server.sockets if found.local[0] not in WILDCARDS)
        candidates = {Member(str(Endpoint(*local)), None) for local in ends if not is_loopback(local[0])}
    listening = [member for member in candidates if any(map(is_local, _served(member, server)))]
    return listening[0] if len(listening) == 1 else None


def _local_members(own: Member, members: Sequence[Member], is_local: Callable[[str], bool]) -> Iterator[Member]:
    """Yield the other members whose addresses lead to this host, and to the port of `own`. Every host has loopback."""
    port = split(own.address)[1]
    for member in members:
        hosts = (canonical(host) for host in ip_addresses(member) if not is_loopback(host))
        if {*member.hosts} != {*own.hosts} and split(member.address)[1] == port and any(map(is_local, hosts)):
            yield member


def _has_listener(member: Member) -> bool:
    """Whether a socket in this network namespace is bound to exactly a member's address, as its server's would be."""
    addresses = {(canonical(host), port_number(member.address)) for host in ip_addresses(member)}
    return any(ends.is_listening and ends.local in addresses for ends in tcp_sockets("self").values())


def _served(member: Member, server: LocalServer) -> Iterator[str]:
    """Yield the IP addresses of a member that match one of the server's listening sockets."""
    port = split(member.address)[1]
    bound = {ends.local[0] for ends in server.sockets if ends.is_listening and str(ends.local[1]) == port}
    return (host for host in ip_addresses(member) if canonical(host) in bound or bound & WILDCARDS)
