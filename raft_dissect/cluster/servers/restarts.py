"""Detects server restarts from the way in which a server's connections close and reopen."""

from __future__ import annotations

from bisect import bisect_left, insort
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.tail import tail_since
from raft_dissect.util.addresses import is_literal, split

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Endpoint, Place, Stream, StreamEnd

_MAX_ENDED = 64
"""Maximum number of closed connections retained per server until the server opens a new connection."""


class _ConnectionEnd(NamedTuple):
    """The end of a connection that a server had opened."""

    destination: Endpoint
    receiver: Server
    place: Place


class _Connections:
    def __init__(self) -> None:
        self.open: set[int] = set()
        """The numbers of the server's open outgoing streams."""
        self.taken: dict[int, Place] = {}
        """The start of each open incoming stream, by stream number."""
        self.closed: list[_ConnectionEnd] = []
        """The connections that the server itself has closed since it last opened one."""
        self.place: Place | None = None
        """A suspected restart, which is confirmed if all streams in `unsettled` turn out to have ended earlier."""
        self.unsettled: set[int] = set()
        self.proven: list[Place] = []

    def absorb(self, other: _Connections) -> None:
        self.open |= other.open
        self.taken |= other.taken
        self.closed += other.closed
        self.unsettled |= other.unsettled
        self.place = self.place or other.place
        self.proven = sorted(self.proven + other.proven)

    def was_started(self, place: Place) -> bool:
        number = bisect_left(self.proven, place)
        return place in self.proven[number : number + 1]


class Restarts:
    """Detects restarts, based on the fact that only a process exit ends all of a server's connections.

    A running server closes a connection in only two cases: after a failed write, which follows a reset by the peer, and
    when the peer's address changes.

    A server has therefore restarted if it closed connections with FIN, all its other connections in both directions
    ended too, and it then opens a new connection with a handshake. A close that was not captured proves nothing. A
    close by a proxy proves nothing either, because a proxy closes one side whenever the other side closes.
    """

    def __init__(self) -> None:
        self._servers: dict[Server, _Connections] = {}
        self._ended: dict[int, Place] = {}
        """The first FIN or RST of each half-closed stream, by stream number."""

    def mark_open(self, stream: Stream, sender: Server, receiver: Server, place: Place) -> None:
        """Record that two servers have an open connection at a packet. Its start may not have been captured."""
        self._of(sender).open.add(stream.number)
        if stream.number not in self._ended:
            self._of(receiver).taken.setdefault(stream.number, place)

    def is_connected(self, server: Server) -> bool:
        """Whether a connection that a server opened has not been closed or reset by either side."""
        return any(number not in self._ended for number in self._of(server).open)

    def closed(self, stream: Stream, sender: Server, receiver: Server, place: Place, reason: StreamEnd) -> None:
        self.left(stream, receiver, place)
        connections = self._of(sender)
        connections.open.discard(stream.number)
        # A running server also closes a connection after its peer did, so such a close is no evidence of an exit.
        if self._ended.pop(stream.number, place) >= place and reason == "fin":
            connections.closed.append(_ConnectionEnd(stream.destination, receiver, place))
            del connections.closed[:-_MAX_ENDED]
        self._settle(connections, stream, place)

    def left(self, stream: Stream, receiver: Server, place: Place) -> None:
        """Record that either side closed or reset a connection to `receiver`."""
        self._ended.setdefault(stream.number, place)
        connections = self._of(receiver)
        connections.taken.pop(stream.number, None)
        self._settle(connections, stream, place)

    def opened(self, stream: Stream, sender: Server, receiver: Server, place: Place) -> bool:
        """Record a new connection, and return whether it proves that its sender restarted."""
        connections = self._of(sender)
        # An exiting process may have sent the SYN before it closed its other connections.
        asked = place if stream.opening is None else stream.opening.asked
        ended = [end for end in connections.closed if end.place <= asked]
        moved = len(ended) == 1 and ended[0].receiver is receiver and ended[0].destination != stream.destination
        proves = False
        if ended and not moved and _is_direct(stream):
            last = max(end.place for end in ended)
            taken = {number for number, begun in connections.taken.items() if begun < last}
            connections.place, connections.unsettled = place, (connections.open | taken) - {stream.number}
            proves = self._prove(connections)
        connections.closed.clear()
        connections.open.add(stream.number)
        self._of(receiver).taken[stream.number] = place
        return proves

    def _settle(self, connections: _Connections, stream: Stream, place: Place) -> None:
        """Record the end of a stream. A stream that outlives a suspected restart disproves the restart."""
        if stream.number not in connections.unsettled:
            return
        connections.unsettled.discard(stream.number)
        # A reset is reported with a delay, so that the data before it is not lost. Compare packet positions, not the
        # order of the events.
        if connections.place is not None and place > connections.place:
            connections.place = None
        self._prove(connections)

    def _prove(self, connections: _Connections) -> bool:
        if connections.place is None or connections.unsettled:
            return False
        insort(connections.proven, connections.place)
        connections.place = None
        return True

    def _of(self, server: Server) -> _Connections:
        """Return a server's connections, including those of servers that were merged into it."""
        server = server.resolved
        connections = self._servers.get(server)
        if connections is None:
            connections = self._servers[server] = _Connections()
        if server.has_absorbed:
            for other in [known for known in self._servers if known.merged is server]:
                connections.absorb(self._servers.pop(other))
        return connections

    def forget(self, before_ns: int) -> None:
        self._ended = {number: place for number, place in self._ended.items() if place.time_ns >= before_ns}
        for connections in self._servers.values():
            connections.proven = [place for place in connections.proven if place.time_ns >= before_ns]

    def proven(self, server: int, place: Place) -> bool:
        """Whether `place` is the first packet after a restart of the server with this id."""
        restarted = (item for item in self._servers.items() if item[1].proven)
        return any(known.resolved.id == server and of.was_started(place) for known, of in restarted)

    def places(self, since_ns: int | None = None) -> dict[Server, tuple[Place, ...]]:
        """Return the first packet after each restart, by server; with `since_ns`, only the recent ones."""
        found: dict[Server, list[Place]] = {}
        for server, connections in self._servers.items():
            if connections.proven:
                found.setdefault(server.resolved, []).extend(tail_since(connections.proven, _time_of, since_ns))
        return {server: tuple(sorted(places)) for server, places in found.items()}


def _time_of(place: Place) -> int:
    return place.time_ns


def _is_direct(stream: Stream) -> bool:
    """Whether a server connects from the address that it advertises. A host name is assumed to match."""
    host = "" if stream.handshake is None else split(stream.handshake.address)[0]
    return host == stream.source.host or not is_literal(host)
