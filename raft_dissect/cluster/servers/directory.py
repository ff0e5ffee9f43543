"""The directory of a cluster: which server listens at, or connects from, each address, and since when.

Observations are keyed by address, and facts by server. Every translation between the two goes through this table,
whether the servers were identified from Raft messages or estimated from TLS. `state/addressing.py` finds the periods in
which an address is not known to lead to its server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.addresses import canonical, split
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from raft_dissect.cluster.facts import ServerName, Unreached
    from raft_dissect.values.members import Member


class Binding(NamedTuple):
    """One address of a server."""

    server: ServerName
    address: str
    """`host:port` if the server listens there, where the host may be a DNS name; otherwise a source host."""
    use: Literal["listens", "sends_from"]
    basis: Literal["connection", "advertisement"] = "connection"
    """A captured connection outranks the address in a handshake or a configuration."""
    first: Place | None = None
    """When the server joined the cluster, which ends its predecessor's binding; None if that was before the capture."""


class Directory:
    """Answers queries on the bindings of one cluster. A host without a known server is named by its address."""

    def __init__(self, servers: Iterable[ServerName], bindings: Iterable[Binding]) -> None:
        self._addresses: dict[ServerName, set[str]] = {name: set() for name in servers}
        self._hosts: dict[ServerName, set[str]] = {name: set() for name in self._addresses}
        self._listeners: dict[str, list[Binding]] = {}  # the strongest binding first
        self._senders: dict[str, set[ServerName]] = {}
        self._joined: dict[ServerName, Place | None] = {}
        occupants: dict[str, set[ServerName]] = {}
        for binding in sorted(bindings, key=_strength, reverse=True):
            name, address, host = binding.server, binding.address, binding.address
            if binding.use == "listens":
                known, host = self._listeners.setdefault(address, []), split(address)[0]
                known.append(binding)
                self._joined[name] = binding.first
                if known[0].basis != binding.basis:
                    continue
                self._addresses.setdefault(name, set()).add(address)
            else:
                self._senders.setdefault(host, set()).add(name)
            self._hosts.setdefault(name, set()).add(host)
            occupants.setdefault(host, set()).add(name)
        self.by_host: Mapping[str, ServerName] = {host: n.pop() for host, n in occupants.items() if len(n) == 1}
        """The server on each host that runs exactly one."""
        ports = {split(address)[1] for address in self._listeners}
        self.ports = {int(port) for port in ports if port.isdecimal() and len(port) < 6}

    def hosts(self, name: ServerName) -> Collection[str]:
        """Return the hosts on which a server listens or from which it connects."""
        return self._hosts.get(name) or [str(name)]

    def addresses(self, name: ServerName) -> Collection[str]:
        """Return the addresses at which a server listens; if none is known, the cluster's ports on its hosts."""
        known = self._addresses.get(name)
        return known or [str(Endpoint(host, port)) for host in self.hosts(name) for port in self.ports]

    def on(self, host: str) -> ServerName:
        """Return the server on a host."""
        return self.by_host.get(host, host)

    def sender(self, host: str) -> ServerName | None:
        """Return the only server that connects from a host, or else the only one there; None if there are several."""
        senders = self._senders.get(host, ())
        return next(iter(senders)) if len(senders) == 1 else self.by_host.get(host)

    def listener(self, address: str, time: Place | None = None) -> ServerName | None:
        """Return the server that was known to listen at `host:port` at a time, by default now; None if none was."""
        bindings = self._listeners.get(address, ())
        return next((found.server for found in bindings if not (time and found.first and time < found.first)), None)

    def at(self, address: str) -> ServerName | None:
        """Like `listener`, but assume that a member listens wherever a host has a port of the cluster."""
        if address in self._listeners:
            return self.listener(address)
        host, port = split(address)
        return self.on(host) if port.isdecimal() and int(port) in self.ports else None

    def tried(self, host: str, port: int | None) -> ServerName | None:
        """Return the server that an attempt to reach an address was meant for; without a port, the one on the host."""
        if port is None:
            return self.sender(host)
        address, occupant = str(Endpoint(host, port)), self.sender(host)
        if address in self._listeners or port not in self.ports:
            return self.listener(address)
        # A server that was seen only as a sender has no known address yet.
        return host if occupant is None or self._addresses[occupant] else occupant

    def dated(self, failures: Sequence[Unreached]) -> tuple[Unreached, ...]:
        """Attribute the failures that predate a new member to the previous server at its address."""
        return tuple(map(self._dated, failures) if any(self._joined.values()) else failures)

    def _dated(self, failure: Unreached) -> Unreached:
        joined = self._joined.get(failure.receiver)
        if joined is None or failure.last >= joined:
            return failure
        former = self.listener(failure.address, failure.last)
        return failure._replace(receiver=former or split(failure.address)[0], back=failure.back or joined)

    def find(self, member: Member) -> ServerName | None:
        """Return the known server that an entry of a member list denotes, by id, address or resolved DNS name."""
        if member.id in self._hosts:
            return member.id
        hosts = (self.by_host.get(host) for host in hosts_of(member))
        return self.listener(member.address) or next(filter(None, hosts), None)


def _strength(binding: Binding) -> tuple[bool, Place]:
    return binding.basis == "connection", binding.first or Place(0, 0)


def hosts_of(member: Member) -> tuple[str, ...]:
    """Return a member's host in the notation of packets, followed by the addresses that its DNS name resolves to."""
    return tuple(map(canonical, (split(member.address)[0], *(member.resolved or ()))))
