"""Detects a server id that is in use on two hosts at once, as happens when a server is cloned."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import TwoHosts

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Place, Stream

_MAX_HOST_CHANGES = 100
_IN_FLIGHT_NS = 1_000_000_000
"""Packets from the previous host may still arrive for this long."""


class _HostChange(NamedTuple):
    """A server connected from a different host than before, so it has either moved or been cloned."""

    server: Server
    old: Stream
    host: str
    place: Place

    @property
    def is_clone(self) -> bool:
        """Whether the old connection carried new data afterwards. That it stayed open proves nothing."""
        observed = self.old.observed
        return observed is not None and observed.sent.last_ns > self.place.time_ns + _IN_FLIGHT_NS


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

    def facts(self) -> tuple[TwoHosts, ...]:
        """Return one fact for each duplicated server and pair of hosts."""
        found: dict[tuple[Server, frozenset[str]], TwoHosts] = {}
        for change in self._found:
            hosts = change.old.source.host, change.host
            if change.server.resolved.id is not None and change.is_clone:
                found.setdefault(
                    (change.server.resolved, frozenset(hosts)), TwoHosts(change.server.name, hosts, change.place)
                )
        return tuple(found.values())
