"""Determines what to capture for a local server: its process, network namespace, interfaces and ports."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.selection import select_server, title
from raft_dissect.capture.detection.servers import find_servers
from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.interfaces.namespaces import has_other_network, network_of
from raft_dissect.capture.interfaces.netlink import LOOPBACK_INDEX, RouteSocket
from raft_dissect.capture.interfaces.sources import ANY
from raft_dissect.capture.processes.finding import WILDCARDS, program_of
from raft_dissect.capture.processes.succession import FollowedServer
from raft_dissect.util.addresses import canonical, is_literal
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.values import MemberList


class Sources(NamedTuple):
    """The capture sources for one local server."""

    server: LocalServer
    namespace: int | None
    """The PID of a process whose network namespace contains the interfaces; None for our own namespace."""
    interfaces: list[str]
    """The interfaces between the server and its peers, or `any` if no peer is known or a peer has no route."""
    ports: list[int] | None
    """The Raft ports of the server and its peers; None if they are not certain."""

    @property
    def members(self) -> MemberList | None:
        """The member list that the server has stored, if it is usable."""
        return None if self.server.stored is None else self.server.stored.members

    def followed(self, log: Callable[[str], object]) -> FollowedServer:
        """Identify the server for tracing. `log` receives a line when its process exits or is replaced."""
        server = self.server
        listeners = {ends.local for ends in server.sockets if ends.is_listening and ends.local[1] in server.ports}
        # A process can rename itself, but always starts under the name of the file that was executed.
        programs = {server.name, program_of(server.pid)} - {""}
        return FollowedServer(server.pid, server.name, sorted(programs), sorted(listeners), log)

    def describe(self) -> str:
        """Describe the server and its sources in a phrase, for use in a message."""
        ports, stored = self.server.ports, self.server.stored
        where = f"{', '.join(self.interfaces)}{'' if self.namespace is None else ' in its network namespace'}"
        if stored is None:
            members = "no member list"
        elif stored.members is None:
            members = f"ignored {stored.path} ({stored.problem})"
        else:
            members = f"{counted(len(stored.members.members), 'member')} in {stored.path}"
        return f"{title(self.server)}, port {', '.join(map(str, ports))}, interface {where}, {members}"


def detect_sources(pid: int | None = None, ports: Collection[int] | None = None) -> Sources:
    """Find the local server and determine what to capture, from /proc, its member list and the routing table.

    If there are several servers, `pid` or `ports` selects one. `pid` may also be a process that is not recognised as a
    server. Raises SelectionError if there is no server or more than one, UnavailableError if inspecting it is not
    permitted, and CaptureError if `pid` cannot be a server.
    """
    return sources_of(select_server(find_servers(), pid, ports), ports)


def sources_of(server: LocalServer, ports: Collection[int] | None) -> Sources:
    """Determine what to capture for a server. Raises CaptureError if its process has exited."""
    try:
        namespace = server.pid if has_other_network(server.pid) else None
    except OSError as error:
        raise CaptureError(title(server), "the process has exited") from error
    raft_ports = _raft_ports(server, ports)
    with network_of(namespace), closing(RouteSocket()) as routes:
        interfaces = _interfaces(server, raft_ports, routes)
    return Sources(server, namespace, interfaces, raft_ports)


def _raft_ports(server: LocalServer, given: Collection[int] | None) -> list[int] | None:
    if server.member_addresses:
        return sorted({*(given or ()), *server.ports, *(port for _, port in server.member_addresses)})
    if given:
        return sorted(given)
    # Without a member list, the port is certain only if the server listens on and connects to just one port.
    own = set(server.ports)
    dialled = {ends.remote[1] for ends in server.sockets if ends.local[1] not in own}
    return server.ports if len(own | dialled) == 1 else None


def _interfaces(server: LocalServer, ports: Collection[int] | None, routes: RouteSocket) -> list[str]:
    """Look up the routes to the peers. A peer that is listed by host name is found from its connection, not by DNS."""
    connections = [ends for ends in server.sockets if not ends.is_listening]
    dialled = [ends.remote for ends in connections if ends.local[1] not in server.ports]
    addresses = {address for address in dialled if ports is None or address[1] in ports}
    addresses.update(address for address in server.member_addresses if is_literal(address[0]))
    peers = {host for host, port in addresses if not _is_own(server, host, port, routes)}
    found = [routes.route(peer) for peer in peers]
    # Policy routing may send the responses on an accepted connection through another interface.
    found += [routes.route(ends.remote[0], ends.local[0]) for ends in connections if ends.remote[0] in peers]
    links = routes.links()
    names = {link.ifindex: link.name for link in links}
    interfaces = {names.get(route.ifindex, ANY) if route else ANY for route in found}
    if not interfaces or ANY in interfaces:
        return [ANY]
    own = {ends.local[0] for ends in server.sockets if ends.local[1] in server.ports} - WILDCARDS
    inbound = _inbound(peers, own, routes)
    return sorted(interfaces | {link.name for link in links if link.ifindex in inbound and link.is_up})


def _inbound(peers: Collection[str], own: Collection[str], routes: RouteSocket) -> set[int]:
    """Return the devices on which the peers' packets may arrive, whichever device leads to them.

    Linux answers ARP requests on every interface, and accepts packets for all its addresses on each.
    """
    devices = {routes.device_of(host) or LOOPBACK_INDEX for host in own}
    devices.update(*map(routes.parallel_devices, peers))
    with suppress(OSError):
        hosts = {*map(canonical, peers)}
        devices.update(entry.ifindex for entry in routes.neighbours() if entry.mac and canonical(entry.host) in hosts)
    return devices - {LOOPBACK_INDEX}


def _is_own(server: LocalServer, host: str, port: int, routes: RouteSocket) -> bool:
    """Whether an address is the server's own. Servers on one host may use the same port on different addresses."""
    bound = {ends.local[0] for ends in server.sockets if ends.is_listening and ends.local[1] == port}
    route = routes.route(host)
    return host in bound or (not bound.isdisjoint(WILDCARDS) and route is not None and route.is_local)
