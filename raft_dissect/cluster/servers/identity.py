"""Identifies the sender and receiver of each stream, from handshakes, configurations and inference."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.directory import Directory, Identity
from raft_dissect.values import Message, StreamOpened
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from raft_dissect import wire
    from raft_dissect.cluster.facts import KnownBy
    from raft_dissect.values import Endpoint, Event, Stream
    from raft_dissect.values.members import MemberList

_UNKNOWN = Identity()
_SHARED_LOOPBACK = ("127.0.0.1", "::1")
"""The default source address of all loopback connections. Proxies use it too, so it does not identify a server."""


class Identities:
    """Enters handshakes, configurations and vote requests into a directory, and looks up the ends of streams in it.

    The sender is identified by the id in its handshake. The receiver sends nothing on the stream, so it is identified
    by matching the destination address against the addresses that servers advertise or that configurations list. That
    lookup can fail, because addresses may be host names or lead through proxies. The receiver is then assumed to be the
    only server that connects from the destination host. This fallback does not apply between servers on the same host.
    """

    def __init__(self) -> None:
        self.directory = Directory()
        self._addresses: dict[int, str] = {}
        self._candidates: dict[int, int] = {}  # stream number: the id in its vote requests, or from `paired`
        self._cache: dict[tuple[int, bool], Identity] = {}
        self._members: MemberList | None = None
        self.changes = 0
        """Incremented whenever a mapping changes, so that callers can invalidate their caches."""

    def learn(self, event: Event) -> None:
        """Record whatever an event shows about the servers."""
        if isinstance(event, Message):
            self.message(event)
            for number in event.changes:
                self.configuration(event.change(number) or ())
        elif isinstance(event, StreamOpened):
            self.opened(event.stream)

    def opened(self, stream: Stream) -> None:
        handshake = stream.handshake
        if handshake is None:
            return
        if handshake.address:
            self._learn(handshake.id, handshake.address, "handshake")
        self.sends_from(stream.source.host, handshake.id)

    def message(self, message: Message) -> None:
        type_ = message.preamble.type
        if type_ == table.REQUEST_VOTE:
            if message.stream.handshake is not None or message.stream.number in self._candidates:
                return
            candidate = message.fields.get("candidate_id")
            if candidate:
                self._candidates[message.stream.number] = candidate
                self._cache.pop((message.stream.number, True), None)
                self.changes += 1
                self.sends_from(message.stream.source.host, candidate)
        elif type_ == table.INSTALL_SNAPSHOT and message.configuration:
            self.configuration(message.configuration)

    def configuration(self, servers: Iterable[wire.ConfigurationServer]) -> None:
        for server in servers:
            if self.knows(server.address):
                identity = Identity(server.id, server.address, "configuration")
                self.directory.advertises(identity, server.address, is_current=False)
            else:
                self.joined(server)

    def listed(self, members: MemberList | None) -> None:
        """Record the ids and the resolved DNS names of a member list."""
        if members is not None and members is not self._members:
            self._members = members
            self.directory.resolves(members.members)
            self._cache.clear()
            self.changes += 1

    def traced(self, hosts: Sequence[str]) -> None:
        """Record the addresses of a traced process."""
        if self.directory.traced(hosts):
            self._cache.clear()
            self.changes += 1

    def paired(self, stream: Stream, id_: int, address: str) -> None:
        """Record the inferred sender of one stream. Behind NAT, other streams from its host have other senders."""
        self._candidates[stream.number] = id_
        self._cache.pop((stream.number, True), None)
        self.changes += 1
        if id_ not in self._addresses:
            self._learn(id_, address, "inferred")

    def joined(self, server: wire.ConfigurationServer) -> None:
        """Record a new member, which replaces any previous server at its address."""
        self._learn(server.id, server.address, "configuration")

    def forget(self, open_streams: Collection[int]) -> None:
        """Drop the cached identities of closed streams."""
        self._candidates = {number: id_ for number, id_ in self._candidates.items() if number in open_streams}
        self._cache = {key: identity for key, identity in self._cache.items() if key[0] in open_streams}

    def knows(self, address: str) -> bool:
        return self.directory.advertised(address) is not None

    @property
    def addresses(self) -> Mapping[int, str]:
        """The advertised address of each known server, by id."""
        return self._addresses

    def sender(self, stream: Stream) -> Identity:
        handshake = stream.handshake
        if handshake is not None:
            return Identity(handshake.id, handshake.address or self._addresses.get(handshake.id), "handshake")
        key = (stream.number, True)
        if key not in self._cache:
            self._cache[key] = self._infer_sender(stream)
        return self._cache[key]

    def receiver(self, stream: Stream) -> Identity:
        key = (stream.number, False)
        if key not in self._cache:
            known = self.directory.advertised(str(stream.destination))
            self._cache[key] = known or self._at_host(stream.destination, stream)
        return self._cache[key]

    def _infer_sender(self, stream: Stream) -> Identity:
        candidate = self._candidates.get(stream.number)
        if candidate is not None:
            return Identity(candidate, self._addresses.get(candidate), "inferred")
        if stream.source.host in _SHARED_LOOPBACK:
            return _UNKNOWN
        return self._at_host(stream.source, stream)

    def _at_host(self, end: Endpoint, stream: Stream) -> Identity:
        """Return the only server that connects from a host or listens on it; otherwise an unknown identity."""
        ids = () if self.directory.is_within_host(stream) else self.directory.stated_on(end.host)
        id_ = next(iter(ids)) if len(ids) == 1 else None
        return Identity(id_, self._addresses.get(id_), "inferred") if isinstance(id_, int) else _UNKNOWN

    def _learn(self, id_: int, address: str, known_by: KnownBy) -> None:
        identity = Identity(id_, address, known_by)
        if self.directory.advertised(address) != identity:
            self.directory.advertises(identity, address, is_current=True)
            self._addresses[id_] = address
            self._cache.clear()
            self.changes += 1

    def sends_from(self, host: str, id_: int) -> None:
        """Record that the server with an id connects from a host."""
        if self.directory.sends(id_, host, is_stated=True):
            self._cache.clear()
            self.changes += 1
