"""Check whether two packets travel in opposite directions between the same two peers."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from scapy.layers.inet import TCP

from raft_dissect.util import addresses
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from scapy.packet import Packet

    from raft_dissect.layers.base import Raft
    from raft_dissect.values import Stream

_SEQUENCE_NUMBERS = 1 << 32


class _Route(NamedTuple):
    source_host: str
    advertised: str | None
    """The sender's own address, if its handshake was seen."""
    destination: Endpoint


def may_be_result(result: Raft, request: Raft) -> bool:
    """Whether `result` is addressed to the server that sent `request`; true if either lacks addresses.

    Each server sends on its own connection, so source ports cannot be used for matching.
    """
    back, forth = _route(result), _route(request)
    return back is None or forth is None or _are_opposite(back, forth)


def is_return_path(back: Stream, forth: Stream) -> bool:
    """Whether one stream carries the results for the requests that were sent on another stream."""
    return _are_opposite(_route_of(back), _route_of(forth))


def may_be_response(response: Raft, request: Raft) -> bool:
    """Whether `response` is the next data that the server sent on the TCP connection of `request`.

    Returns True if either packet has no TCP layer.
    """
    back, forth = _segment(response), _segment(request)
    if back is None or forth is None:
        return True
    is_reverse = (_hosts(back), back.sport, back.dport) == (_hosts(forth)[::-1], forth.dport, forth.sport)
    # The ACK test matches later segments with rows; the sequence test also matches a reassembled request.
    return is_reverse and bool(
        back.seq == forth.ack or back.ack == (forth.seq + len(forth.payload)) % _SEQUENCE_NUMBERS
    )


def _route(layer: Raft) -> _Route | None:
    if layer.evidence is not None:
        return _route_of(layer.evidence.stream)
    segment = _segment(layer)
    if segment is None or not (hosts := _hosts(segment)):
        return None
    source, destination = hosts
    return _Route(source, None, Endpoint(destination, segment.dport))


def _route_of(stream: Stream) -> _Route:
    return _Route(stream.source.host, stream.handshake.address if stream.handshake else None, stream.destination)


def _are_opposite(back: _Route, forth: _Route) -> bool:
    return _is_sent_by(back, forth.destination) and _is_sent_by(forth, back.destination)


def _is_sent_by(route: _Route, server: Endpoint) -> bool:
    """Whether the sender is the server that listens at an endpoint."""
    if route.destination == server:
        return False
    if route.advertised:
        host, port = addresses.split(route.advertised)
        if (host, port) == (server.host, str(server.port)):
            return True
        if route.source_host == route.destination.host or addresses.is_loopback(route.source_host):
            # The servers share this host, so only the advertised address distinguishes them.
            return not addresses.is_literal(host) and port == str(server.port)
    return route.source_host == server.host


def _segment(layer: Packet) -> TCP | None:
    below = layer.underlayer
    while below is not None and not isinstance(below, TCP):
        below = below.underlayer
    return below


def _hosts(segment: TCP) -> tuple[str, ...]:
    """Return the source and destination hosts; empty if there is no IP layer."""
    network = segment.underlayer
    while network is not None and "src" not in network.fieldtype:  # IPv6 extension headers
        network = network.underlayer
    return () if network is None else (network.src, network.dst)
