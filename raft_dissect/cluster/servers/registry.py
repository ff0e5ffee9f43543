"""The registry of a cluster's servers, including those whose ids are not known yet."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Literal

from raft_dissect import wire
from raft_dissect.cluster.facts import ServerFact
from raft_dissect.cluster.servers.identity import Identities
from raft_dissect.cluster.servers.restarts import Restarts
from raft_dissect.cluster.servers.second_addresses import SecondAddresses
from raft_dissect.util.addresses import split
from raft_dissect.util.bounded import put
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import KnownBy, ServerName
    from raft_dissect.cluster.servers.directory import Identity
    from raft_dissect.values import Endpoint, HostNotice, Message, Place, Stream, TransportEvent


Shape = tuple[int, int, int, bool]
"""The features that distinguish wire formats: type, version, header length, and whether unused bytes are set."""


_DIRECT: dict[KnownBy, int] = {"inferred": 0, "configuration": 1, "handshake": 2}


def shape_of(preamble: wire.Preamble, stale: bool) -> Shape:
    """Return the shape of a message. `stale` is true for AppendEntries whose unused bytes are not zero."""
    length = 0 if preamble.type == table.APPEND_ENTRIES else preamble.header_length
    return (preamble.type, preamble.version, length, stale)


class Server:
    """One server, identified by its id, or by its host until the id is known."""

    __slots__ = (
        "_shapes",
        "addresses",
        "first_seen",
        "handshake",
        "has_absorbed",
        "host",
        "id",
        "known_by",
        "labels",
        "last_seen",
        "merged",
        "name",
        "resolved",
        "roles",
        "sending_host",
    )

    def __init__(self, host: str) -> None:
        self.host = host
        self.id: int | None = None
        self.merged: Server | None = None
        """The server that this one was merged into."""
        self.has_absorbed = False
        self.resolved = self
        """Like `merged`, but this server if it was never merged."""
        self.name: ServerName = host
        """The name used in facts: the server's id if known, otherwise its host."""
        self.addresses: list[str] = []
        self.roles: list[str | int] = []
        self.handshake: str | None = None
        self.sending_host: str | None = None
        self.known_by: KnownBy | None = None
        self.first_seen: Place | None = None
        self.last_seen: Place | None = None
        self._shapes: set[Shape] = set()
        self.labels: frozenset[str] = frozenset()
        """The wire formats that match the server's messages; empty if no message narrows them down."""

    def absorb(self, other: Server) -> None:
        """Merge a server without an id into this one, which has an id. Merges therefore never form a chain."""
        other.merged = other.resolved = self
        other.name = self.name
        self.has_absorbed = True
        self.known(other.known_by)
        self.sending_host = self.sending_host or other.sending_host
        for place in (other.first_seen, other.last_seen):
            if place is not None:
                self._seen_at(place)
        if other.labels:
            self._learn_layouts(other._shapes, other.labels)

    def known(self, known_by: KnownBy | None) -> None:
        """Record how the server's id was learned. The most direct source takes precedence."""
        if known_by is not None and (self.known_by is None or _DIRECT[known_by] > _DIRECT[self.known_by]):
            self.known_by = known_by

    def seen(self, message: Message) -> None:
        self._seen_at(message.place)
        preamble, header = message.preamble, message.header
        shape = shape_of(preamble, preamble.type == table.APPEND_ENTRIES and any(header[-8:]))
        if shape not in self._shapes and not message.partial:
            self._learn_layouts({shape}, wire.writers(preamble, header))

    def has_sent_shape(self, shape: Shape) -> bool:
        """Whether the server has already sent this message shape. A repeat cannot narrow down its release further."""
        return shape in self._shapes

    def _seen_at(self, place: Place) -> None:
        if self.first_seen is None or self.last_seen is None:
            self.first_seen = self.last_seen = place
        elif place > self.last_seen:
            self.last_seen = place
        elif place < self.first_seen:
            self.first_seen = place

    def _learn_layouts(self, shapes: set[Shape], layouts: frozenset[str]) -> None:
        self._shapes |= shapes
        both = self.labels & layouts if self.labels else layouts
        if not both and layouts:
            # No release sends both shapes, so the server was upgraded. Only its current format counts.
            self._shapes = set(shapes)
            both = layouts
        self.labels = both

    def fact(self, addresses: Sequence[str], restarts: tuple[Place, ...]) -> ServerFact:
        """Return a `ServerFact` for this server, with the given addresses and restarts."""
        return ServerFact(
            self.name,
            tuple(addresses),
            tuple(self.roles),
            self.family,
            _releases(self.labels),
            self.first_seen,
            self.last_seen,
            None if self.id is None else self.known_by,
            restarts,
            self.sending_host,
        )

    @property
    def family(self) -> Literal["canonical", "cowsql", "dqlite", "unknown"]:
        """The Raft implementation, inferred from the wire format."""
        is_cowsql = _are_cowsql(self.labels)
        if is_cowsql is None:
            return "unknown"
        if is_cowsql:
            return "cowsql"
        return "dqlite" if self.handshake == "dqlite" else "canonical"


@cache
def _are_cowsql(labels: frozenset[str]) -> bool | None:
    """Whether all the wire formats belong to cowsql; None if there are no formats, or only some belong to cowsql."""
    found = {label.startswith("w-") for label in labels}
    return found.pop() if len(found) == 1 else None


@cache
def _releases(labels: frozenset[str]) -> str:
    """Describe the releases that use the given wire formats, as one range per lineage."""
    layouts = [layout for layout in table.LAYOUTS if layout.label in labels]
    ranges: dict[str, table.Releases] = {}
    for releases in (releases for layout in layouts for releases in layout.releases):
        known = ranges.setdefault(releases.lineage, releases)
        ranges[releases.lineage] = known._replace(last=releases.last)
    return ", ".join(map(str, ranges.values()))


class Servers:
    """Finds the server at each end of a stream, and keeps one object per server."""

    def __init__(self) -> None:
        self.identities = Identities()
        self.directory = self.identities.directory
        self.second_addresses = SecondAddresses(self.identities)
        self.restarts = Restarts()
        self._by_id: dict[int, Server] = {}
        self._unknown: dict[str, Server] = {}
        self._senders: dict[int, Server] = {}  # by stream number
        self._receivers: dict[int, Server] = {}
        self._routes: dict[object, tuple[object, Server, Server]] = {}
        """The ends of the latest connection with each handshake, source and destination, and the bindings' version."""
        self.identified = 0
        """Incremented when a server known only by its host gets an id, so that callers can invalidate cached names."""

    def facts(self, since_ns: int | None = None) -> tuple[ServerFact, ...]:
        """Return the facts of all servers; with `since_ns`, they include only the recent restarts."""
        restarts = self.restarts.places(since_ns)
        servers = self.all()
        facts = tuple(server.fact(self.addresses_of(server), restarts.get(server, ())) for server in servers)
        if all(server.handshake != "dqlite" for server in servers):
            return facts
        # Plain C-Raft cannot talk to dqlite, so one handshake also settles the servers that connected earlier.
        return tuple(fact._replace(family="dqlite") if fact.family == "canonical" else fact for fact in facts)

    def addresses_of(self, server: Server) -> Sequence[str]:
        """Return the addresses that a server advertised, oldest first; otherwise where it is expected, or its host."""
        if server.addresses or server.id is None:
            return server.addresses or [server.host]
        return [self.directory.listens_elsewhere(server.id, server.host) or server.host]

    def forget(self, before_ns: int, open_streams: Collection[int]) -> None:
        """Drop the restarts before `before_ns`, and the cached senders and receivers of closed streams."""
        self._senders = {number: server for number, server in self._senders.items() if number in open_streams}
        self._receivers = {number: server for number, server in self._receivers.items() if number in open_streams}
        self.identities.forget(open_streams)
        self.restarts.forget(before_ns)

    def all(self) -> list[Server]:
        """Return all servers, those with an id first."""
        return [*(self._by_id[id_] for id_ in sorted(self._by_id)), *self._unknown.values()]

    def known(self, name: ServerName | None) -> Server | None:
        return self._by_id.get(name) if isinstance(name, int) else self._unknown.get(name or "")

    def role(self, configured: wire.ConfigurationServer) -> Server:
        """Record a server's address and role from a configuration, and return the server."""
        self.identities.configuration([configured])
        host = split(configured.address)[0]
        server = self._identified(configured.id, host, configured.address)
        server.known("configuration")
        if configured.address not in server.addresses:
            server.addresses.append(configured.address)
        if server.roles[-1:] != [configured.role_name]:
            server.roles.append(configured.role_name)
        return server

    def traced(self, hosts: Sequence[str]) -> None:
        """Record that all connections of a traced process belong to one server, whatever their addresses."""
        self.identities.traced(hosts)
        for host in filter(self._unknown.__contains__, hosts):
            ids = [id_ for id_ in self._by_id if {id_} == self.directory.stated_on(host)]
            if ids:
                self._identified(ids[0], host, host)

    def learn(self, message: Message) -> None:
        """Record what a message shows about the identity of servers."""
        if message.stream.handshake is None:
            self.second_addresses.connected(message.stream, message.place)
        self.identities.message(message)
        for stream in self.second_addresses.message(message) if self.directory.listed else ():
            self.sender(stream)  # names the sender before its listening address becomes a second server

    def transport(self, event: TransportEvent) -> None:
        """Record a connection that has ended, or could not be opened."""
        if event.kind in ("closed", "reset"):
            self.restarts.left(event.stream, self.receiver(event.stream), event.place)
        elif event.kind in ("refused", "unanswered", "asking"):
            self.second_addresses.failed(event.stream.destination.host, event.stream.destination.port)

    def notice(self, notice: HostNotice) -> None:
        """Record ARP or ICMP evidence that a host cannot be reached."""
        if notice.kind != "too_big":  # small packets still pass
            self.second_addresses.failed(notice.host, notice.port)

    def opened(self, stream: Stream, place: Place) -> tuple[Server, Server]:
        """Record a stream's handshake, and return its sender and receiver."""
        route = stream.handshake, stream.source.host, stream.destination
        version = self.directory.changes, self.identities.changes, len(self._unknown)
        known = self._routes.get(route)
        if known is not None and known[0] == version and known[1].sending_host == stream.source.host:
            _, self._senders[stream.number], self._receivers[stream.number] = known  # a reconnect changes no binding
            return known[1:]
        self.second_addresses.connected(stream, place)
        self.identities.opened(stream)
        sender, receiver = self.sender(stream), self.receiver(stream)
        if not self._unknown:
            put(self._routes, route, (version, sender, receiver))
        return sender, receiver

    def sender(self, stream: Stream) -> Server:
        known = self._senders.get(stream.number)
        if known is not None:
            return known
        server = self._server(self.identities.sender(stream), self._source_name(stream))
        server.sending_host = stream.source.host
        if stream.handshake is not None:
            server.handshake = stream.handshake.kind
        return self._remember(stream, True, server)

    def mark_open(self, stream: Stream, place: Place) -> None:
        """Record that a stream carried a message, and so is open even if its start was not captured."""
        if stream.handshake is None:
            self.restarts.mark_open(stream, self.sender(stream), self.receiver(stream), place)

    def receiver(self, stream: Stream) -> Server:
        known = self._receivers.get(stream.number)
        if known is not None:
            return known
        name = self._name_of(stream.destination, stream, ephemeral=False)
        if (source := self._in_same_process(name)) != name and not self.directory.has_listener(source):
            self._rename(source, name)
        return self._remember(stream, False, self._server(self.identities.receiver(stream), name))

    def _source_name(self, stream: Stream) -> str:
        return self._in_same_process(self._name_of(stream.source, stream, ephemeral=True))

    def _in_same_process(self, host: str) -> str:
        """Return the name that the traced process at a host already has; otherwise that host."""
        return next(filter(self._unknown.__contains__, (host, *self.directory.same_process(host))), host)

    def _rename(self, source: str, listener: str) -> None:
        """Name a server without an id after its listening address, which has only now been seen."""
        server = self._unknown[listener] = self._unknown.pop(source)
        server.host = server.name = listener
        self.directory.rename(source, listener)
        self.identified += 1

    def names(self, stream: Stream) -> tuple[ServerName, ServerName]:
        """Return the names of a stream's sender and receiver, without registering any server."""
        sender, receiver = self.identities.sender(stream).id, self.identities.receiver(stream).id
        return (
            self._source_name(stream) if sender is None else sender,
            self._name_of(stream.destination, stream, ephemeral=False) if receiver is None else receiver,
        )

    def _remember(self, stream: Stream, sends: bool, server: Server) -> Server:
        if server.id is not None:
            (self._senders if sends else self._receivers)[stream.number] = server
        return server

    def _server(self, identity: Identity, host: str) -> Server:
        if identity.id is None:
            return self._unknown.setdefault(host, Server(host))
        server = self._identified(identity.id, host, identity.address or host)
        server.known(identity.known_by)
        if identity.address and identity.address not in server.addresses:
            server.addresses.append(identity.address)
        return server

    def _aliases(self, id_: int, host: str, address: str) -> list[str]:
        names = host, address, str(self.directory.listener(address)), *self.directory.resolved(id_)
        return [name for name in names if name not in self.directory.shared]

    def _identified(self, id_: int, host: str, address: str) -> Server:
        """Return the server with an id, and merge into it any server that was known only by its host or address."""
        server = self._by_id.get(id_)
        for name in self._aliases(id_, host, address) if self._unknown else ():
            unknown = self._unknown.pop(name, None)
            if unknown is None:
                continue
            self.identified += 1
            self.directory.rename(name, id_)
            if (source := unknown.sending_host or name) != name and source in self.directory.same_process(name):
                self.identities.sends_from(source, id_)
            if server is None:
                server = unknown
                server.name = id_
            else:
                server.absorb(unknown)
        if server is None:
            server = Server(host)
        server.id = server.name = id_
        self._by_id[id_] = server
        return server

    def _name_of(self, end: Endpoint, stream: Stream, *, ephemeral: bool) -> str:
        """Return a name for a server whose id is unknown. If servers share a host, the name includes the port."""
        if self.directory.is_within_host(stream) or end.host.startswith("127."):
            return f"{end} (sender)" if ephemeral else str(end)
        return end.host
