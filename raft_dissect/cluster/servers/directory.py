"""The directory of a cluster: which server listens at, or connects from, each address.

Observations are keyed by address, and facts by server. Every translation between the two goes through this table,
whether the servers were identified from Raft messages or estimated from TLS. `state/rebindings.py` finds the periods in
which an address no longer leads to its server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.util.addresses import canonical, split
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.values.members import Member


class Binding(NamedTuple):
    """One address of a server."""

    server: ServerName
    address: str
    """`host:port` if the server listens there, where the host may be a DNS name; otherwise a source host."""
    use: Literal["listens", "sends_from"]


class Directory:
    """Answers queries on the bindings of one cluster. A host without a known server is named by its address."""

    def __init__(self, servers: Iterable[ServerName], bindings: Iterable[Binding]) -> None:
        self._addresses: dict[ServerName, set[str]] = {name: set() for name in servers}
        self._hosts: dict[ServerName, set[str]] = {name: set() for name in self._addresses}
        self._listeners: dict[str, ServerName] = {}
        occupants: dict[str, set[ServerName]] = {}
        for name, address, use in bindings:
            host = split(address)[0] if use == "listens" else address
            self._hosts.setdefault(name, set()).add(host)
            occupants.setdefault(host, set()).add(name)
            if use == "listens":
                self._addresses.setdefault(name, set()).add(address)
                self._listeners[address] = name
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

    def at(self, address: str) -> ServerName | None:
        """Return the server that listens at `host:port`; None if no server of this cluster uses that port."""
        if address in self._listeners:
            return self._listeners[address]
        host, port = split(address)
        return self.on(host) if port.isdecimal() and int(port) in self.ports else None

    def find(self, member: Member) -> ServerName | None:
        """Return the known server that an entry of a member list denotes, by id, address or resolved DNS name."""
        if member.id in self._hosts:
            return member.id
        hosts = (self.by_host.get(host) for host in hosts_of(member))
        return self._listeners.get(member.address) or next(filter(None, hosts), None)


def hosts_of(member: Member) -> tuple[str, ...]:
    """Return a member's host in the notation of packets, followed by the addresses that its DNS name resolves to."""
    return tuple(map(canonical, (split(member.address)[0], *(member.resolved or ()))))
