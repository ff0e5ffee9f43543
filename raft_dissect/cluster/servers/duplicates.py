"""Servers that speak from two hosts at the same time: a copy of one runs elsewhere under its id."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import TwoHosts

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Place, Stream

_MOST = 100
_ON_ITS_WAY_NS = 1_000_000_000
"""Nanoseconds for which what a host sent before may still arrive."""


class _Double:
    """A connection that a server opened, though its last one was from another host, which may be gone."""

    __slots__ = ("host", "is_proven", "old", "place", "segments", "server")

    def __init__(self, server: Server, old: Stream, host: str, place: Place) -> None:
        self.server = server
        self.old = old
        self.segments = old.segments
        self.host = host
        self.place = place
        self.is_proven = False
        """Whether something came on the old one afterwards."""


class Doubles:
    """Compares where the connections of each server come from."""

    def __init__(self) -> None:
        self._last: dict[Server, Stream] = {}
        self._found: list[_Double] = []

    def opened(self, stream: Stream, sender: Server, place: Place) -> None:
        """A server speaks on a stream for the first time."""
        old = self._last.get(sender)
        if old is stream:
            return
        if old is not None and old.source.host != stream.source.host:
            self._found = [*self._found[-_MOST:], _Double(sender, old, stream.source.host, place)]
        self._last[sender] = stream

    def closed(self, stream: Stream, last: Place) -> None:
        """A stream is over; `last` is where anything last came on it."""
        for double in self._found:
            if double.old is stream and last.time_ns > double.place.time_ns + _ON_ITS_WAY_NS:
                double.is_proven = True

    def facts(self) -> tuple[TwoHosts, ...]:
        """Each server and pair of hosts once."""
        found: dict[tuple[Server, frozenset[str]], TwoHosts] = {}
        for one in self._found:
            hosts = one.old.source.host, one.host
            if one.server.resolved.id is not None and (one.is_proven or one.old.segments > one.segments + 1):
                found.setdefault((one.server.resolved, frozenset(hosts)), TwoHosts(one.server.name, hosts, one.place))
        return tuple(found.values())
