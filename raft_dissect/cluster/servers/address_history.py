"""Collects the bindings of a cluster's directory from its Raft streams."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.directory import Binding, Directory
from raft_dissect.util.addresses import is_place, split
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.values import Place, Stream


class AddressHistory:
    """Learns the servers' addresses from their Raft streams."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._changes = 0
        self._directory: tuple[object, Directory] | None = None
        self._by_name: dict[ServerName | None, Server] = {}
        self._hosts: dict[str, dict[Server, None]] = {}  # the servers that connect from each host
        self._listeners: dict[str, Server] = {}  # by destination address
        self._places: dict[Server, list[tuple[str, str]]] = {}
        """The hosts and ports that each server has advertised, with the current address last."""

    def stream(self, stream: Stream, sender: Server, receiver: Server) -> None:
        """Record the servers at both ends of a stream."""
        listener = self._listeners.get(str(stream.destination))
        self._changes += listener is not receiver or sender not in self._hosts.get(stream.source.host, ())
        self._hosts.setdefault(stream.source.host, {})[sender] = None
        self._listeners[str(stream.destination)] = receiver
        address = "" if stream.handshake is None else stream.handshake.address
        port = split(address)[1] if is_place(address) else ""
        if port.isdecimal():
            place = stream.source.host, port
            places = self._places.get(sender, [])
            if place not in places[-1:]:
                self._places[sender] = [*(other for other in places if other != place), place]

    def directory(self) -> Directory:
        """Return the addresses at which each server listens, and the hosts that it connects from."""
        servers = self._servers.all()
        known = self._changes, self._servers.identified, [(s.name, s.joined, len(s.addresses)) for s in servers]
        if self._directory is None or known != self._directory[0]:
            self._directory = known, Directory([server.name for server in servers], self._bindings(servers))
            self._by_name = {server.name: server for server in servers}
        return self._directory[1]

    def _bindings(self, servers: Iterable[Server]) -> Iterator[Binding]:
        for address, server in self._listeners.items():
            yield Binding(server.name, address, "listens", "connection", server.resolved.joined)
        for server in servers:
            for address in server.addresses:
                if is_place(address) and address != server.host:
                    yield Binding(server.name, address, "listens", "advertisement", server.joined)
        yield from (Binding(server.name, host, "sends_from") for host, own in self._hosts.items() for server in own)

    def on(self, host: str) -> Server | None:
        """Return the server on a host; None unless there is exactly one."""
        name = self.directory().sender(host)
        return self._by_name.get(name)

    def listener(self, address: Endpoint, then: Place | None = None) -> Server | None:
        """Return the server that listens at an address. If `then` is given, ignore members that were added later."""
        name = self.directory().listener(str(address), then)
        return self._by_name.get(name)

    def gone_from(self, host: str, port: int | None) -> Server | None:
        """Return the server that used to advertise this address or host, and now advertises another; otherwise None."""
        server = self.on(host) if port is None else self.listener(Endpoint(host, port))
        places = [] if server is None else self._places.get(server, [])
        left = places[:-1] if port is not None else [other for other in places if other[0] != places[-1][0]]
        return server if any(other[0] == host and port in (None, int(other[1])) for other in left) else None
