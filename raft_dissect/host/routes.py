"""Reads how the host would send packets to the other members. Nothing is sent."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.host.probes import ip_addresses
from raft_dissect.util.addresses import canonical

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.capture.interfaces.netlink import RouteSocket
    from raft_dissect.values.host import HostFacts

_LOWER_UP = 0x10000
"""IFF_LOWER_UP: the link has a carrier."""
_LOOPBACK_INDEX = 1


def with_routes(facts: HostFacts, routes: RouteSocket, own_hosts: Sequence[str]) -> HostFacts:
    """Add the members whose paths are missing or unusual. Without `own_hosts`, the server may use another table."""
    if not own_hosts:
        return facts
    dead: set[int] = set()
    static: set[str] = set()
    with suppress(OSError):
        dead = {link.ifindex for link in routes.links() if not link.flags & _LOWER_UP}
        static = {*map(canonical, routes.static_neighbours())}
    own_devices = {*map(routes.device_of, own_hosts)}
    unrouted, diverted, pinned = {}, [], []
    for member in facts.members:
        hosts = [canonical(host) for host in ip_addresses(member) if "%" not in host]
        found = [route for host in hosts for source in (None, *own_hosts) if (route := routes.route(host, source))]
        if hosts and all(route.ifindex in dead and not route.is_local for route in found):
            unrouted[member.address] = bool(found)
        if found and not any(route.is_local or route.has_gateway or route.ifindex in own_devices for route in found):
            diverted.append(member.address)
        if static.intersection(hosts):
            pinned.append(member.address)
    return facts._replace(
        is_loopback_down=_LOOPBACK_INDEX in dead,
        unrouted=tuple(unrouted),
        lacks_carrier=bool(unrouted) and all(unrouted.values()),
        diverted=tuple(diverted),
        static_neighbours=tuple(pinned),
    )
