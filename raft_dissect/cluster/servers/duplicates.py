"""Detects a server id that is in use on two hosts at once, as happens when a server is cloned."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import TwoHosts

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Place, Stream

_MAX_HOST_CHANGES = 100
_IN_FLIGHT_NS = 1_000_000_000
"""Packets from the previous host may still arrive for this long."""


class _HostChange:
    """A server connected from a different host than before, so it has either moved or been cloned."""

    __slots__ = ("host", "is_proven", "old", "place", "segments", "server")

    def __init__(self, server: Server, old: Stream, host: str, place: Place) -> None:
        self.server = server
        self.old = old
        self.segments = old.segments
        self.host = host
        self.place = place
        self.is_proven = False
        """Whether the old connection carried traffic afterwards."""


class DuplicateDetector:
    """Compares the source hosts of each server's consecutive connections."""

    def __init__(self) -> None:
        self._last: dict[Server, Stream] = {}
        self._found: list[_HostChange] = []

    def opened(self, stream: Stream, sender: Server, place: Place) -> None:
        """Record that a server is using a stream."""
        old = self._last.get(sender)
        if old is stream:
            return
        if old is not None and old.source.host != stream.source.host:
            self._found = [*self._found[-_MAX_HOST_CHANGES:], _HostChange(sender, old, stream.source.host, place)]
        self._last[sender] = stream

    def closed(self, stream: Stream, last: Place) -> None:
        """Record the end of a stream; `last` is its last packet."""
        for duplicate in self._found:
            if duplicate.old is stream and last.time_ns > duplicate.place.time_ns + _IN_FLIGHT_NS:
                duplicate.is_proven = True

    def facts(self) -> tuple[TwoHosts, ...]:
        """Return one fact for each duplicated server and pair of hosts."""
        found: dict[tuple[Server, frozenset[str]], TwoHosts] = {}
        for change in self._found:
            hosts = change.old.source.host, change.host
            if change.server.resolved.id is not None and (
                change.is_proven or change.old.segments > change.segments + 1
            ):
                found.setdefault(
                    (change.server.resolved, frozenset(hosts)), TwoHosts(change.server.name, hosts, change.place)
                )
        return tuple(found.values())
