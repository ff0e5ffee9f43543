"""Which server is at an address of the network, and which one was there before it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_place, split
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ServerName, Unreached
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.values import Place, Stream


class Tenants:
    """Learns from the streams of Raft where servers are."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self.changes = 0
        """Counts the changes to the result of `places`."""
        self._hosts: dict[str, dict[Server, None]] = {}  # the servers whose connections come from a host
        self._listeners: dict[str, Server] = {}  # by the address to which Raft was sent
        self._places: dict[Server, list[tuple[str, str]]] = {}
        """Hosts and ports at which each said that it listens, the present ones last."""

    def stream(self, stream: Stream, sender: Server, receiver: Server) -> None:
        """Take note of who is at the ends of a stream."""
        listener = self._listeners.get(str(stream.destination))
        self.changes += listener is not receiver or sender not in self._hosts.get(stream.source.host, ())
        self._hosts.setdefault(stream.source.host, {})[sender] = None
        self._listeners[str(stream.destination)] = receiver
        address = "" if stream.handshake is None else stream.handshake.address
        port = split(address)[1] if is_place(address) else ""
        if port.isdecimal():
            place = stream.source.host, port
            places = self._places.get(sender, [])
            if place not in places[-1:]:
                self._places[sender] = [*(one for one in places if one != place), place]

    def places(self) -> tuple[dict[ServerName, set[str]], dict[ServerName, set[str]]]:
        """Return the addresses at which each server listens, and the hosts that it connects from."""
        addresses: dict[ServerName, set[str]] = {}
        hosts: dict[ServerName, set[str]] = {}
        for server in self._servers.all():
            advertised = (address for address in server.addresses if is_place(address) and address != server.host)
            addresses[server.name] = {address for address in advertised if address not in self._listeners}
        for address, server in self._listeners.items():
            addresses.setdefault(server.name, set()).add(address)
        for host, servers in self._hosts.items():
            for server in servers:
                hosts.setdefault(server.name, set()).add(host)
        return addresses, hosts

    def on(self, host: str) -> Server | None:
        """The only server on a host."""
        servers = {server.resolved for server in self._hosts.get(host, ())}
        if not servers:
            servers = {s for s in self._servers.all() for a in s.addresses if split(a)[0] == host}
            servers |= {s.resolved for address, s in self._listeners.items() if split(address)[0] == host}
        return servers.pop() if len(servers) == 1 else None

    def listener(self, address: Endpoint, then: Place | None = None) -> Server | None:
        """The server that listens at an address, or did so then: who was made a member later was not there before."""
        text = str(address)
        known = self._listeners.get(text)
        if known is not None:
            found: Server | None = known.resolved
        else:
            found = next((server for server in self._servers.all() if text in server.addresses), None)
        if then is None or found is None or not found.is_new or found.was_there(then):
            return found
        return self._former(found, text)

    def name_at(self, host: str, port: int | None = None) -> ServerName | None:
        """How the server at an address is called, or without a port the only one on a host; None if it is not known.

        Who is looked for at a port at which others of the cluster listen is one of them, though it was never seen.
        """
        server = self.on(host) if port is None else self.listener(Endpoint(host, port))
        if server is None and port is not None and any(one.endswith(f":{port}") for one in self._listeners):
            tenant = self.on(host)  # one that was only seen to send has no known address yet
            is_placed = tenant is None or any(
                split(address)[0] != address and is_place(address) for address in tenant.addresses
            )
            return host if tenant is None or is_placed else tenant.name
        return None if server is None else server.name

    def gone_from(self, host: str, port: int | None) -> Server | None:
        """The server that had said that it listens at a host and port, or on a host, and says another place now."""
        server = self.on(host) if port is None else self.listener(Endpoint(host, port))
        places = [] if server is None else self._places.get(server, [])
        left = places[:-1] if port is not None else [one for one in places if one[0] != places[-1][0]]
        return server if any(one[0] == host and port in (None, int(one[1])) for one in left) else None

    def as_it_was(self, unreached: tuple[Unreached, ...]) -> tuple[Unreached, ...]:
        """The same, without blaming a new member for what had befallen the server that was at its address before."""
        new = {one.name: one for one in self._servers.all() if one.is_new}
        if not any(one.receiver in new for one in unreached):
            return unreached
        return tuple(self._of_former(one, new.get(one.receiver)) for one in unreached)

    def _of_former(self, unreached: Unreached, new: Server | None) -> Unreached:
        """The same, of the server that was looked for before a new one was made a member at its address."""
        if new is None or new.was_there(unreached.last):
            return unreached
        address = unreached.address
        former = self._former(new, address)
        host = split(address)[0] if address.count(":") == 1 or address.startswith("[") else address
        return unreached._replace(receiver=host if former is None else former.name, back=unreached.back or new.added)

    def _former(self, new: Server, address: str) -> Server | None:
        """Another server that was at the address of a new member; None if its id is not known."""
        return next((one for one in self._servers.all() if one is not new and address in one.addresses), None)
