"""Reads how the host would send packets to the other members. Nothing is sent."""

from __future__ import annotations

from collections import Counter
from contextlib import closing, suppress
from functools import cache
from typing import TYPE_CHECKING

from raft_dissect.capture.interfaces.netlink import LOOPBACK_INDEX, RouteSocket
from raft_dissect.host.cards import cards, has_carrier
from raft_dissect.host.counters import conntrack_percent, kernel_counters
from raft_dissect.host.probes import ip_addresses
from raft_dissect.util.addresses import MAC_BYTES, canonical

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.capture.interfaces.netlink import Link, Neighbour
    from raft_dissect.values.host import HostFacts


def local_hosts(hosts: Iterable[str]) -> set[str]:
    """Return those IP addresses that lead to the current network namespace itself."""
    with closing(RouteSocket()) as routes:
        return {host for host in {*hosts} if (route := routes.route(host)) and route.is_local}


def with_routes(facts: HostFacts, routes: RouteSocket, own_hosts: Sequence[str]) -> HostFacts:
    """Add the members whose paths are missing or unusual. Without `own_hosts`, the server may use another table."""
    if not own_hosts:
        return facts
    links, neighbours = [], []
    with suppress(OSError):
        links, neighbours = routes.links(), routes.neighbours()
    devices = {link.ifindex: link for link in links}

    @cache
    def is_dead(ifindex: int) -> bool:
        return ifindex in devices and not has_carrier(devices[ifindex], links)

    own_devices = {*map(routes.device_of, own_hosts)}
    own_links = [link for link in links if link.ifindex in own_devices]
    facts = _with_neighbours(facts, neighbours, [link.mac for link in own_links])
    on_link = {canonical(entry.host) for entry in neighbours if any(entry.mac)}  # these need no gateway
    unrouted, diverted, gateways, used = {}, [], [], {*own_devices}
    for member in facts.members:
        hosts = [canonical(host) for host in ip_addresses(member) if "%" not in host]
        found = [route for host in hosts for source in (None, *own_hosts) if (route := routes.route(host, source))]
        if hosts and all(not route.is_local and is_dead(route.ifindex) for route in found):
            unrouted[member.address] = bool(found)
        is_routed = on_link.isdisjoint(hosts) and any(route.gateway for route in found)
        is_direct = any(route.is_local or (route.ifindex in own_devices and not route.gateway) for route in found)
        if found and not (is_routed or is_direct):
            diverted.append(member.address)
        gateways += [route.gateway for route in found if route.gateway]
        used |= {route.ifindex for route in found}
    return facts._replace(
        macs=_macs([link for link in links if link.ifindex in used]),
        is_loopback_down=is_dead(LOOPBACK_INDEX),
        unrouted=tuple(unrouted),
        lacks_carrier=bool(unrouted) and all(unrouted.values()),
        diverted=tuple(diverted),
        silent_gateway=_first_unresolved(gateways, neighbours),
        counters=kernel_counters(_with_card(own_links[0], links)) if own_links else None,
        conntrack_percent=conntrack_percent(),
    )


def _macs(links: Sequence[Link]) -> tuple[int, ...]:
    return tuple(sorted({int.from_bytes(link.mac, "big") for link in links if len(link.mac) == MAC_BYTES} - {0}))


def _with_card(device: Link, links: Sequence[Link]) -> Link:
    """Return a device's only card, with the errors of both. Of several cards, any may be unused."""
    card, *others = cards(device, links)
    if others or card == device:
        return device
    return card._replace(errors=card.errors + device.errors)  # a lost carrier may propagate, and would count twice


def _first_unresolved(hosts: Sequence[str], neighbours: Sequence[Neighbour]) -> str | None:
    """Return the first host whose ARP or IPv6 neighbour entry is incomplete or has failed."""
    unresolved = {entry.host for entry in neighbours if entry.is_unresolved}
    return next((host for host in hosts if host in unresolved), None)


def _with_neighbours(facts: HostFacts, neighbours: Sequence[Neighbour], own_macs: Sequence[bytes]) -> HostFacts:
    """Add the members with a static entry, and those whose MAC address this host or another member's has too."""
    entries = {canonical(entry.host): entry for entry in neighbours if any(entry.mac)}
    hosts = ((member.address, canonical(host)) for member in facts.members for host in ip_addresses(member)[:1])
    known = {address: entries[host] for address, host in hosts if host in entries}
    macs = Counter([*own_macs, *(entry.mac for entry in {*known.values()})])
    return facts._replace(
        static_neighbours=tuple(address for address, entry in known.items() if entry.is_static),
        sharing_mac=tuple(address for address, entry in known.items() if macs[entry.mac] > 1),
    )
