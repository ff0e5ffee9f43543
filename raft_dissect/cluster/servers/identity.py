"""Identifies the sender and receiver of each stream, from handshakes, configurations and inference."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.addresses import split
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from raft_dissect import wire
    from raft_dissect.cluster.facts import KnownBy
    from raft_dissect.values import Endpoint, Message, Stream


class Identity(NamedTuple):
    """The identity of the server at one end of a stream, as far as it is known."""

    id: int | None = None
    address: str | None = None
    """The address that the server advertises."""
    known_by: KnownBy | None = None


_UNKNOWN = Identity()
_SHARED_LOOPBACK = ("127.0.0.1", "::1")
"""The default source address of all loopback connections. Proxies use it too, so it does not identify a server."""


class Identities:
    """Maps streams to server ids, using handshakes, configurations and vote requests.

    The sender is identified by the id in its handshake. The receiver sends nothing on the stream, so it is identified
    by matching the destination address against the addresses that servers advertise or that configurations list. That
    lookup can fail, because addresses may be host names or lead through proxies. The receiver is then assumed to be the
    only server that connects from the destination host. This fallback does not apply between servers on the same host.
    """

    def __init__(self) -> None:
        self._by_address: dict[str, Identity] = {}
        self._by_host: dict[str, set[int]] = {}
        self._listeners: dict[str, dict[str, int]] = {}  # host: the id at each of its addresses
        self._addresses: dict[int, str] = {}
        self._candidates: dict[int, int] = {}  # stream number: the candidate id in its vote requests
        self._cache: dict[tuple[int, bool], Identity] = {}
        self.changes = 0
        """Incremented whenever a mapping changes, so that callers can invalidate their caches."""

    def opened(self, stream: Stream) -> None:
        handshake = stream.handshake
        if handshake is None:
            return
        if handshake.address:
            self._learn(handshake.id, handshake.address, "handshake")
        self._add_host(stream.source.host, handshake.id)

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
                self._add_host(message.stream.source.host, candidate)
        elif type_ == table.INSTALL_SNAPSHOT and message.configuration:
            self.configuration(message.configuration)

    def configuration(self, servers: Iterable[wire.ConfigurationServer]) -> None:
        for server in servers:
            if server.address not in self._by_address:
                self._learn(server.id, server.address, "configuration")

    def joined(self, server: wire.ConfigurationServer) -> None:
        """Record a new member, which replaces any previous server at its address."""
        self._learn(server.id, server.address, "configuration")

    def forget(self, open_streams: Collection[int]) -> None:
        """Drop the cached identities of closed streams."""
        self._candidates = {number: id_ for number, id_ in self._candidates.items() if number in open_streams}
        self._cache = {key: identity for key, identity in self._cache.items() if key[0] in open_streams}

    def knows(self, address: str) -> bool:
        return address in self._by_address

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
            known = self._by_address.get(str(stream.destination))
            self._cache[key] = known or self._at_host(stream.destination, stream.source)
        return self._cache[key]

    def _infer_sender(self, stream: Stream) -> Identity:
        candidate = self._candidates.get(stream.number)
        if candidate is not None:
            return Identity(candidate, self._addresses.get(candidate), "inferred")
        if stream.source.host in _SHARED_LOOPBACK:
            return _UNKNOWN
        return self._at_host(stream.source, stream.destination)

    def _at_host(self, end: Endpoint, other: Endpoint) -> Identity:
        """Return the only server that connects from a host or listens on it; otherwise an unknown identity."""
        host = end.host
        if host == other.host:
            return _UNKNOWN
        ids = self._by_host.get(host) or set(self._listeners.get(host, {}).values())
        if len(ids) != 1:
            return _UNKNOWN
        (id_,) = ids
        return Identity(id_, self._addresses.get(id_), "inferred")

    def _learn(self, id_: int, address: str, known_by: KnownBy) -> None:
        identity = Identity(id_, address, known_by)
        if self._by_address.get(address) != identity:
            self._by_address[address] = identity
            self._listeners.setdefault(split(address)[0], {})[address] = id_
            self._addresses[id_] = address
            self._cache.clear()
            self.changes += 1

    def _add_host(self, host: str, id_: int) -> None:
        ids = self._by_host.setdefault(host, set())
        if id_ not in ids:
            ids.add(id_)
            self._cache.clear()
            self.changes += 1
