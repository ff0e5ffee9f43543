"""Tracks which server is at each network address, and which one was there before."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.directory import Binding, Directory
from raft_dissect.util.addresses import is_place, split
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ServerName, Unreached
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.values import Place, Stream


class AddressHistory:
    """Learns the servers' addresses from their Raft streams."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self.changes = 0
        """Incremented whenever the result of `directory` changes."""
        self._hosts: dict[str, dict[Server, None]] = {}  # the servers that connect from each host
        self._listeners: dict[str, Server] = {}  # by destination address
        self._places: dict[Server, list[tuple[str, str]]] = {}
        """The hosts and ports that each server has advertised, with the current address last."""

    def stream(self, stream: Stream, sender: Server, receiver: Server) -> None:
        """Record the servers at both ends of a stream."""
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
                self._places[sender] = [*(other for other in places if other != place), place]

    def directory(self) -> Directory:
        """Return the addresses at which each server listens, and the hosts that it connects from."""
        servers = self._servers.all()
        bindings = [
            Binding(server.name, address, "listens")
            for server in servers
            for address in server.addresses
            if is_place(address) and address != server.host and address not in self._listeners
        ]
        bindings += [Binding(server.name, address, "listens") for address, server in self._listeners.items()]
        bindings += [Binding(server.name, host, "sends_from") for host, own in self._hosts.items() for server in own]
        return Directory([server.name for server in servers], bindings)

    def on(self, host: str) -> Server | None:
        """Return the server on a host; None unless there is exactly one."""
        servers = {server.resolved for server in self._hosts.get(host, ())}
        if not servers:
            servers = {s for s in self._servers.all() for a in s.addresses if split(a)[0] == host}
            servers |= {s.resolved for address, s in self._listeners.items() if split(address)[0] == host}
        return servers.pop() if len(servers) == 1 else None

    def listener(self, address: Endpoint, then: Place | None = None) -> Server | None:
        """Return the server that listens at an address. If `then` is given, ignore members that were added later."""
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
        """Return the name of the server at an address, or of the only server on a host; None if it is unknown.

        An unknown destination that uses the same port as the known members is assumed to be a member, and is named
        after its host.
        """
        server = self.on(host) if port is None else self.listener(Endpoint(host, port))
        if server is None and port is not None and any(address.endswith(f":{port}") for address in self._listeners):
            occupant = self.on(host)  # a server that was seen only as a sender has no known address yet
            is_placed = occupant is None or any(
                split(address)[0] != address and is_place(address) for address in occupant.addresses
            )
            return host if occupant is None or is_placed else occupant.name
        return None if server is None else server.name

    def gone_from(self, host: str, port: int | None) -> Server | None:
        """Return the server that used to advertise this address or host, and now advertises another; otherwise None."""
        server = self.on(host) if port is None else self.listener(Endpoint(host, port))
        places = [] if server is None else self._places.get(server, [])
        left = places[:-1] if port is not None else [other for other in places if other[0] != places[-1][0]]
        return server if any(other[0] == host and port in (None, int(other[1])) for other in left) else None

    def reattributed(self, unreached: tuple[Unreached, ...]) -> tuple[Unreached, ...]:
        """Attribute failures that predate a new member to the previous server at its address."""
        new = {server.name: server for server in self._servers.all() if server.is_new}
        if not any(failure.receiver in new for failure in unreached):
            return unreached
        return tuple(self._of_former(failure, new.get(failure.receiver)) for failure in unreached)

    def _of_former(self, unreached: Unreached, new: Server | None) -> Unreached:
        """Reattribute one failure to the previous server, if it ended before `new` was added."""
        if new is None or new.was_there(unreached.last):
            return unreached
        address = unreached.address
        former = self._former(new, address)
        host = split(address)[0]
        return unreached._replace(receiver=host if former is None else former.name, back=unreached.back or new.added)

    def _former(self, new: Server, address: str) -> Server | None:
        """Return the previous server at a new member's address; None if its id is unknown."""
        return next(
            (server for server in self._servers.all() if server is not new and address in server.addresses), None
        )
