"""The directory of a cluster: which server listens at, or connects from, each address, and since when.

Observations are keyed by address, and facts by server. Every translation between the two goes through this table,
whether the servers were identified from Raft messages or estimated from TLS. `state/addressing.py` finds the periods in
which an address is not known to lead to its server.
"""

from __future__ import annotations

from collections import Counter
from functools import cached_property
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import TwoHosts
from raft_dissect.util.addresses import canonical, is_literal, is_loopback, port_number, split
from raft_dissect.util.bounded import put
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import KnownBy, ServerName, Unreached
    from raft_dissect.observed.observations import Observations
    from raft_dissect.values import Place, Stream
    from raft_dissect.values.members import Member

_MAX_SOURCES = 256
"""Maximum number of periods retained per server."""
_IN_FLIGHT_NS = SECOND_NS
"""Packets from a server's previous host may still arrive for this long."""
_host_of = attrgetter("host")


class Identity(NamedTuple):
    """The identity of the server at one end of a stream, as far as it is known."""

    id: int | None = None
    address: str | None = None
    """The address that the server advertises."""
    known_by: KnownBy | None = None


class _Source:
    """A period in which a server connected to one peer from one host."""

    __slots__ = ("first", "host", "port", "stream")

    def __init__(self, host: str, port: int | None, first: Place, stream: Stream) -> None:
        self.host = host
        self.port = port
        """The listening port in its handshakes."""
        self.first = first
        self.stream = stream
        """The latest connection."""


class _Index(NamedTuple):
    """The bindings by server, and what follows from all of them together."""

    listeners: dict[str, ServerName]
    addresses: dict[ServerName, set[str]]
    hosts: dict[ServerName, set[str]]
    occupants: dict[str, set[ServerName]]
    by_host: dict[str, ServerName]
    ports: set[int]


class Directory:
    """The bindings of one cluster. A host without a known server is named by its address."""

    def __init__(self) -> None:
        self._listeners: dict[str, ServerName] = {}  # by the destination of a connection
        self._advertised: dict[str, dict[str, list[Identity]]] = {}  # by host and address, the current one first
        self._senders: dict[str, dict[ServerName, bool]] = {}  # by host: whether the server stated its id from there
        self._sources: dict[ServerName, list[_Source]] = {}  # oldest first
        self._added: dict[ServerName, Place] = {}
        self._dns_names: dict[str, str] = {}  # by host
        self.listed: Sequence[Member] = ()
        """The member list of the user or of an inspected host."""
        self._listed_on: dict[str, Member] = {}  # by host
        self._process_hosts: dict[str, tuple[str, ...]] = {}  # by each of them
        self.shared: set[str] = set()
        """The hosts without a listener from which several servers send. They identify none of them."""
        self.changes = 0
        """Incremented whenever a binding changes, so that callers can invalidate their caches."""

    # Recording

    def listens(self, name: ServerName, address: str) -> None:
        """Bind the destination of a connection, which outranks the addresses in handshakes and configurations."""
        if self._listeners.get(address) != name:
            self._listeners[address] = name
            self._changed()

    def advertises(self, identity: Identity, address: str, *, is_current: bool) -> None:
        """Bind the address in a handshake or a configuration. The host may be a DNS name."""
        known = self._advertised.setdefault(split(address)[0], {}).setdefault(address, [])
        others = [other for other in known if other.id != identity.id]
        if is_current or others == known:
            known[:] = [identity, *others] if is_current else [*others, identity]
            self._changed()

    def resolves(self, members: Sequence[Member]) -> None:
        """Bind the ids and the unambiguous DNS names of a member list. This is the weakest kind of binding."""
        self.listed = members
        self._changed()
        users = Counter(host for member in members for host in set(hosts_of(member)))
        self._listed_on = {host: member for member in members for host in hosts_of(member) if users[host] == 1}
        self._dns_names = {
            host: name for name, *hosts in map(hosts_of, members) for host in hosts if users[host] == 1 and host != name
        }

    def traced(self, hosts: Sequence[str]) -> bool:
        """Bind the addresses of one process to each other, and return whether that is new.

        Addresses that have exchanged Raft messages stay apart: a wildcard listener can inherit a peer's address.
        """
        own = tuple(host for host in hosts if not is_loopback(host))
        new = [host for host in own if self._process_hosts.get(host, (host,)) != own]
        sources = (source for known in self._sources.values() for source in known if source.host in own)
        if not new or any(source.stream.destination.host in own for source in sources):
            return False
        for host in new:
            put(self._process_hosts, host, own)
        return True

    def sends(self, name: ServerName, host: str, *, is_stated: bool = False) -> bool:
        """Bind a source host, and return whether that is new. `is_stated` means that a message has the server's id."""
        senders = self._senders.setdefault(host, {})
        is_new = name not in senders or is_stated > senders[name]
        if is_new:
            senders[name] = is_stated
            self._changed()
        return is_new

    def connected(self, stream: Stream, sender: ServerName, receiver: ServerName, place: Place) -> None:
        """Bind both ends of a Raft stream. `place` is the first packet that shows the stream."""
        host, port = stream.source.host, stream.handshake and port_number(stream.handshake.address)
        self.listens(receiver, str(stream.destination))
        self.sends(sender, host)
        sources = self._sources.setdefault(sender, [])
        last = next((each for each in reversed(sources) if each.stream.destination == stream.destination), None)
        if last is not None and (last.host, last.port) == (host, port):
            last.stream = stream
        else:
            sources.append(_Source(host, port, place, stream))
            del sources[:-_MAX_SOURCES]

    def add(self, name: ServerName, place: Place) -> None:
        """Record when a server was added to the cluster, which ends the bindings of its predecessor."""
        self._added[name] = place

    def rename(self, old: ServerName, new: ServerName) -> None:
        """Give the bindings of a server that was known only by its address to its new name."""
        self._listeners = {address: new if name == old else name for address, name in self._listeners.items()}
        for senders in self._senders.values():
            if senders.pop(old, None) is not None:
                senders.setdefault(new, False)
        sources = [*self._sources.pop(old, ()), *self._sources.get(new, ())]
        self._sources[new] = sorted(sources, key=attrgetter("first"))
        self._changed()

    def _changed(self) -> None:
        self.changes += 1
        self.__dict__.pop("_index", None)

    # What the servers state

    def advertised(self, address: str) -> Identity | None:
        """Return the server that has an address according to handshakes and configurations."""
        return next(iter(self._advertisers(address)), None)

    def stated_on(self, host: str) -> set[ServerName | None]:
        """Return the servers that stated their id from a host; else those that advertise it; else its process's."""
        advertised = self._advertised.get(host) or self._advertised.get(self._dns_names.get(host, host), {})
        own = self._stated_from([host]) or {known[0].id for known in advertised.values()}
        return own or self._stated_from(self.same_process(host))

    def same_process(self, host: str) -> Sequence[str]:
        """Return all addresses of the traced process that uses this one; empty if it has no other."""
        return self._process_hosts.get(host, ())

    def has_listener(self, host: str) -> bool:
        """Whether a server is listed at a host, or known to listen there."""
        return host in self._listed_on or any(split(address)[0] == host for address in self._index.listeners)

    def listed_on(self, host: str) -> Member | None:
        """Return the only member that is listed at a host."""
        return self._listed_on.get(host)

    def is_within_host(self, stream: Stream) -> bool:
        """Whether a stream may join two servers on one host. If only one is listed there, it has dialled itself."""
        host = stream.source.host
        if host != stream.destination.host:
            return False
        ports = {port_number(member.address) for member in self.listed if host in hosts_of(member)}
        return is_loopback(host) or ports != {stream.destination.port}

    def _stated_from(self, hosts: Sequence[str]) -> set[ServerName | None]:
        own = (host for host in hosts if host not in self.shared)
        return {name for host in own for name, is_stated in self._senders.get(host, {}).items() if is_stated}

    def resolved(self, name: ServerName) -> list[str]:
        """Return the hosts of a server's DNS name and of its process, unless another server is known to be there."""
        return [host for host in (*self._dns_names, *self._process_hosts) if self.stated_on(host) == {name}]

    # From servers to addresses

    @property
    def ports(self) -> Collection[int]:
        """The ports at which the servers listen."""
        return self._index.ports

    def hosts(self, name: ServerName) -> Collection[str]:
        """Return the hosts on which a server listens or from which it connects."""
        return self._index.hosts.get(name) or [str(name)]

    def is_multihomed(self, name: ServerName) -> bool:
        """Whether a server uses several IP addresses."""
        return sum(map(is_literal, self.hosts(name))) > 1

    def addresses(self, name: ServerName) -> Collection[str]:
        """Return the addresses at which a server listens; if none is known, the cluster's ports on its hosts."""
        known = self._index.addresses.get(name)
        return known or [str(Endpoint(host, port)) for host in self.hosts(name) for port in self.ports]

    def listens_elsewhere(self, name: ServerName, host: str) -> str | None:
        """Return the address at which the peers expect a server, if none of its addresses is on the given host."""
        known = self._index.addresses.get(name, ())
        return None if any(host in (address, split(address)[0]) for address in known) else min(known, default=None)

    def duplicates(self) -> Iterator[TwoHosts]:
        """Yield each id that two hosts used at once.

        A server has one connection to each peer, even if it has several addresses. The older of two connections must
        have carried new data: that it stayed open proves nothing.
        """
        for name, sources in self._sources.items():
            if len(set(map(_host_of, sources))) == 1:
                continue
            latest: dict[Endpoint, _Source] = {}
            pairs = set()
            for new in sources if isinstance(name, int) else ():
                old, latest[new.stream.destination] = latest.get(new.stream.destination, new), new
                sent_ns = 0 if old.stream.observed is None else old.stream.observed.sent.last_ns
                pair = frozenset((old.host, new.host))
                if len(pair) > 1 and pair not in pairs and sent_ns > new.first.time_ns + _IN_FLIGHT_NS:
                    pairs.add(pair)
                    yield TwoHosts(name, (old.host, new.host), new.first)

    # From addresses to servers

    @property
    def by_host(self) -> Mapping[str, ServerName]:
        """The server on each host that runs exactly one."""
        return self._index.by_host

    def on(self, host: str) -> ServerName:
        """Return the server on a host."""
        return self.by_host.get(host, host)

    def sender(self, host: str) -> ServerName | None:
        """Return the only server that connects from a host, or else the only one there; None if there are several."""
        senders = self._senders.get(host, ())
        return next(iter(senders)) if len(senders) == 1 else self.by_host.get(host)

    def listener(self, address: str, time: Place | None = None) -> ServerName | None:
        """Return the server that was known to listen at `host:port` at a time, by default now; None if none was."""
        names = (self._listeners.get(address), *(identity.id for identity in self._advertisers(address)))
        return next((name for name in names if name and not (time and time < (self._joined(name) or time))), None)

    def at(self, address: str) -> ServerName | None:
        """Like `listener`, but assume that a member listens wherever a host has a port of the cluster."""
        if address in self._index.listeners:
            return self._index.listeners[address]
        return self.on(split(address)[0]) if port_number(address) in self.ports else None

    def tried(self, observations: Observations, host: str, port: int | None) -> ServerName | None:
        """Return the server that an attempt to reach an address was meant for; without a port, the one on the host."""
        occupant = self.sender(host)
        if port is None:
            return occupant or (host if self._is_expected(host, observations) else None)
        address = str(Endpoint(host, port))
        listener = self.listener(address) or self._index.listeners.get(address)
        if listener is not None or port not in self.ports:
            return listener
        # A server that was seen only as a sender has no known address yet, or only a DNS name.
        known = () if occupant is None else self._index.addresses.get(occupant, ())
        return host if occupant is None or any(is_literal(split(address)[0]) for address in known) else occupant

    def _is_expected(self, host: str, observations: Observations) -> bool:
        """Whether a host without Raft traffic is a member: it is listed with the servers, or they connect to it."""
        occupied = self._index.occupants
        if host in occupied:
            return False
        routes = (observations.routes.get(str(Endpoint(host, port)), ()) for port in self.ports)
        listed = () if observations.supplied_members is None else observations.supplied_members.members
        is_listed = any(host in hosts_of(member) for member in listed) and any(map(self.find, listed))
        return is_listed or any(client in clients for clients in routes for client in occupied)

    def gone_from(self, host: str, port: int | None) -> ServerName | None:
        """Return the server that used to advertise this address or host, and now advertises another; otherwise None."""
        name = self.sender(host) if port is None else self.listener(str(Endpoint(host, port)))
        sources = [] if name is None else [source for source in self._sources.get(name, ()) if source.port]
        here = [source for source in sources if source.host == host and port in (None, source.port)]
        return name if here and max(sources, key=attrgetter("stream.number")) not in here else None

    def find(self, member: Member) -> ServerName | None:
        """Return the known server that an entry of a member list denotes, by id, address or resolved DNS name."""
        on_host = next(filter(None, map(self.by_host.get, filter(is_literal, hosts_of(member)))), None)
        stated = member.id if member.id in self._index.hosts else self.listener(member.address)
        # An id that is bound only to a DNS name has no packets, while the address of that name may have.
        is_placed = stated is not None and any(map(is_literal, self.hosts(stated)))
        return stated if is_placed or (stated and not isinstance(on_host, str)) else on_host

    def dated(self, failures: Sequence[Unreached]) -> tuple[Unreached, ...]:
        """Attribute the failures that predate a new member to the previous server at its address."""
        return tuple(map(self._dated, failures) if self._added else failures)

    def _dated(self, failure: Unreached) -> Unreached:
        joined = self._joined(failure.receiver)
        if joined is None or failure.last >= joined:
            return failure
        former = self.listener(failure.address, failure.last)
        return failure._replace(receiver=former or split(failure.address)[0], back=failure.back or joined)

    def _joined(self, name: ServerName) -> Place | None:
        """Return when a server was added; None if that was not captured, or if it or its host had connected before."""
        added, sources = self._added.get(name), self._sources.get(name)
        return None if added and sources and sources[0].first < added else added

    def _advertisers(self, address: str) -> Sequence[Identity]:
        return self._advertised.get(split(address)[0], {}).get(address, ())

    @cached_property
    def _index(self) -> _Index:
        occupants = {host: set(names) for host, names in self._senders.items()}
        index = _Index(listeners={}, addresses={}, hosts={}, occupants=occupants, by_host={}, ports=set())
        bindings = [*self._listeners.items()]
        for host, addresses in self._advertised.items():
            for address, id_ in ((address, each.id or 0) for address, known in addresses.items() for each in known):
                index.hosts[id_] = set()
                if address not in self._listeners and address != host:  # LXD's placeholder `1` has no port
                    bindings.append((address, id_))
        for address, name in (*bindings, *self._only_listed(bindings)):
            index.listeners.setdefault(address, name)
            index.addresses.setdefault(name, set()).add(address)
            occupants.setdefault(split(address)[0], set()).add(name)
        for host, names in occupants.items():
            for name in names:
                index.hosts.setdefault(name, set()).add(host)
            if len(names) == 1:
                (index.by_host[host],) = names
        index.ports.update(filter(None, map(port_number, index.listeners)))
        return index

    def _only_listed(self, bindings: Sequence[tuple[str, ServerName]]) -> Iterator[tuple[str, ServerName]]:
        """Yield the listed address of each server that is known only by its id, unless a known server is there.

        That is a sender without an address, or a silent member whose configuration has a DNS name.
        """
        if not self.listed:
            return
        occupied = {*self._senders, *(split(address)[0] for address, _ in bindings)}
        if occupied.isdisjoint(host for member in self.listed for host in hosts_of(member)):
            return  # small ids repeat in other clusters
        senders, bound = {name for names in self._senders.values() for name in names}, {name for _, name in bindings}
        placed = {name for address, name in bindings if is_literal(split(address)[0])}
        unbound = (senders - bound) | (bound - placed - senders)
        for member in self.listed:
            hosts, port = [*filter(is_literal, hosts_of(member))], port_number(member.address)
            if member.id and member.id in unbound and port and occupied.isdisjoint(hosts):
                yield from ((str(Endpoint(host, port)), member.id) for host in hosts)


def hosts_of(member: Member) -> tuple[str, ...]:
    """Return a member's host in the notation of packets, followed by the addresses that its DNS name resolves to."""
    return tuple(map(canonical, (split(member.address)[0], *(member.resolved or ()))))
