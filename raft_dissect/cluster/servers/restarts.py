"""Which servers were started anew, as the ends and the beginnings of their connections prove."""

from __future__ import annotations

from bisect import bisect_left, insort
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.tail import lately
from raft_dissect.util.addresses import is_literal, split

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Endpoint, Place, Stream, StreamEnd

_MAX_ENDED = 64
"""Connections of a server that ended, and that are remembered until it opens the next one."""


class _Ended(NamedTuple):
    """The end of a connection that a server had opened."""

    destination: Endpoint
    receiver: Server
    place: Place


class _Connections:
    def __init__(self) -> None:
        self.open: set[int] = set()
        """Numbers of the streams on which it may speak still."""
        self.taken: dict[int, Place] = {}
        """When others opened those on which they may speak to it still, by the numbers of their streams."""
        self.closed: list[_Ended] = []
        """Those that it closed itself since it opened one."""
        self.place: Place | None = None
        """When it opened one after it had closed others: a restart, if those of `doubt` had ended by then, too."""
        self.doubt: set[int] = set()
        self.proven: list[Place] = []

    def absorb(self, other: _Connections) -> None:
        self.open |= other.open
        self.taken |= other.taken
        self.closed += other.closed
        self.doubt |= other.doubt
        self.place = self.place or other.place
        self.proven = sorted(self.proven + other.proven)

    def was_started(self, place: Place) -> bool:
        number = bisect_left(self.proven, place)
        return place in self.proven[number : number + 1]


class Restarts:
    """Finds restarts by what only the end of a process does: to end all of its connections.

    A running server never closes a connection of its own accord, with two exceptions: when writing to it failed, which
    is after the other side has reset it, and when the other server is found at another address (protocol document
    section 1.1). So it was started anew when it had closed connections with FIN, all others that it had then ended as
    well, those that others had opened too, and it then opens one with a handshake. An end that is not in the capture
    proves nothing, and a forwarder proves nothing about the server behind it: it closes when the other side does.
    """

    def __init__(self) -> None:
        self._servers: dict[Server, _Connections] = {}
        self._ended: dict[int, Place] = {}
        """When either side began to end a connection, by the number of its stream, until both have."""

    def speaks(self, stream: Stream, sender: Server) -> None:
        """A server has an open connection, whose beginning may not have been captured."""
        self._of(sender).open.add(stream.number)

    def closed(self, stream: Stream, sender: Server, receiver: Server, place: Place, reason: StreamEnd) -> None:
        self.left(stream, receiver, place)
        connections = self._of(sender)
        connections.open.discard(stream.number)
        # Who runs closes as well what the other side has closed.
        if self._ended.pop(stream.number, place) >= place and reason == "fin":
            connections.closed.append(_Ended(stream.destination, receiver, place))
            del connections.closed[:-_MAX_ENDED]
        self._settle(connections, stream, place)

    def left(self, stream: Stream, receiver: Server, place: Place) -> None:
        """Either end of a connection to a server was closed or reset."""
        self._ended.setdefault(stream.number, place)
        connections = self._of(receiver)
        connections.taken.pop(stream.number, None)
        self._settle(connections, stream, place)

    def opened(self, stream: Stream, sender: Server, receiver: Server, place: Place) -> bool:
        """A server opened a connection; say whether that proves that it was started anew."""
        connections = self._of(sender)
        # Who ends may have asked for a connection before, and waits for the answer.
        asked = place if stream.opening is None else stream.opening.asked
        ended = [end for end in connections.closed if end.place <= asked]
        moved = len(ended) == 1 and ended[0].receiver is receiver and ended[0].destination != stream.destination
        proves = False
        if ended and not moved and _is_direct(stream):
            last = max(end.place for end in ended)
            taken = {number for number, begun in connections.taken.items() if begun < last}
            connections.place, connections.doubt = place, (connections.open | taken) - {stream.number}
            proves = self._prove(connections)
        connections.closed.clear()
        connections.open.add(stream.number)
        self._of(receiver).taken[stream.number] = place
        return proves

    def _settle(self, connections: _Connections, stream: Stream, place: Place) -> None:
        """A connection has ended that may have gone on after the others of its server."""
        if stream.number not in connections.doubt:
            return
        connections.doubt.discard(stream.number)
        # A reset is told late, so that what came before it is not lost.
        if connections.place is not None and place > connections.place:
            connections.place = None
        self._prove(connections)

    def _prove(self, connections: _Connections) -> bool:
        if connections.place is None or connections.doubt:
            return False
        insort(connections.proven, connections.place)
        connections.place = None
        return True

    def _of(self, server: Server) -> _Connections:
        """Those of a server, with those of others that turned out to be this one."""
        server = server.resolved
        connections = self._servers.get(server)
        if connections is None:
            connections = self._servers[server] = _Connections()
        for other in [known for known in self._servers if known.merged is not None and known.resolved is server]:
            connections.absorb(self._servers.pop(other))
        return connections

    def forget(self, before_ns: int) -> None:
        self._ended = {number: place for number, place in self._ended.items() if place.time_ns >= before_ns}
        for connections in self._servers.values():
            connections.proven = [place for place in connections.proven if place.time_ns >= before_ns]

    def proven(self, server: int, place: Place) -> bool:
        """Whether the server with an id was started anew, and a place is in its first packets after that."""
        return any(known.resolved.id == server and of.was_started(place) for known, of in self._servers.items())

    def places(self, since_ns: int | None = None) -> dict[Server, tuple[Place, ...]]:
        """By server that was started anew: the first packets after each time, or after the last since a time."""
        found: dict[Server, list[Place]] = {}
        for server, connections in self._servers.items():
            if connections.proven:
                found.setdefault(server.resolved, []).extend(lately(connections.proven, _time_of, since_ns))
        return {server: tuple(sorted(places)) for server, places in found.items()}


def _time_of(place: Place) -> int:
    return place.time_ns


def _is_direct(stream: Stream) -> bool:
    """Whether a server connects from the address that it advertises, as far as that is an address and not a name."""
    host = "" if stream.handshake is None else split(stream.handshake.address)[0]
    return host == stream.source.host or not is_literal(host)
