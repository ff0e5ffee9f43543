"""Record what the link and IP headers of a packet show about its sender: its MAC address and its distance.

Only the first packet of each connection and the resets are examined, so established connections cost nothing. A
capture of `any` has no destination MAC addresses. There, the first packet in the other direction shows the next hop.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.hardware import Claim
from raft_dissect.observed.hops import INITIAL_TTLS, Delivery
from raft_dissect.streams.link import ETHERTYPE_IPV4, ETHERTYPE_IPV6, macs, network_layer
from raft_dissect.streams.segments import RST, SYN, host_of, host_text, ports_of
from raft_dissect.util.bounded import put
from raft_dissect.values import Place

if TYPE_CHECKING:
    from raft_dissect.observed.observations import Observations
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Packet

_TRACEROUTE_TTL = 30
"""The highest TTL that `traceroute` and `mtr` try by default."""
_MAX_TRACEROUTES = 1000
_LAYOUTS = {ETHERTYPE_IPV4: (8, 12, 4), ETHERTYPE_IPV6: (7, 8, 16)}
"""The offsets of the TTL and of the source address in an IP header, and the size of an address."""
_new_tuple = tuple.__new__  # twice as fast as the constructor of a named tuple


class _OuterHeader:
    """The outermost IP header of a packet."""

    __slots__ = ("destination", "destination_mac", "source", "source_mac", "ttl")

    def __init__(self, ttl: int, source: bytes, destination: bytes, link_macs: tuple[bytes, bytes]) -> None:
        self.ttl, self.source, self.destination = ttl, source, destination
        self.source_mac = link_macs[0]
        """Empty unless the link is Ethernet."""
        self.destination_mac = link_macs[1]
        """Also empty in a capture of `any`."""


class Senders:
    """Examines the headers below TCP, and adds the results to the observations."""

    def __init__(self, observed: Observations) -> None:
        self._observed = observed
        self._traceroutes: dict[bytes, None] = {}  # the keys of the latest SYNs with a low TTL
        self._sees_resolution = False  # whether ARP or neighbour discovery passes the capture filter
        self._next_hops: dict[bytes, bytes] = {}  # by the addresses of a sender and a receiver

    def feed(self, packet: Packet, segment: Segment, is_first: bool) -> bool:
        """Learn from a connection's first packet, its SYN-ACK or a reset. Return whether it is a traceroute's SYN."""
        header = _outer_header(packet)
        ttl = None if header is None else self._note_delivery(header, segment)
        if not is_first:
            return False
        if segment.flags & SYN:
            self._observed.hardware.confirm(host_text(host_of(segment.key)), packet.time_ns)
        if header and header.source_mac:
            self._note_macs(header, packet, segment)
        if ttl is None or ttl > _TRACEROUTE_TTL or segment.flags != SYN:
            self._traceroutes.pop(segment.key, None)  # its port may be reused
            return False
        put(self._traceroutes, segment.key, None, _MAX_TRACEROUTES)
        return True

    def feed_reply(self, packet: Packet) -> None:
        """Learn from a connection's first packet in the other direction, if the capture has no destination MACs."""
        if header := _outer_header(packet):
            self._note_next_hop(header.destination, header.source, header.source_mac, packet)

    def is_traceroute(self, key: bytes) -> bool:
        """Whether the latest connection with a `Segment.key` began with the SYN of a traceroute."""
        return key in self._traceroutes

    def claim(self, host: bytes, mac: bytes, place: Place, *, is_unsolicited: bool) -> None:
        """Record that ARP or neighbour discovery tied an IP address to a MAC address."""
        self._sees_resolution = True
        self._claim(host, mac, place, is_unsolicited=is_unsolicited, is_reply=not is_unsolicited)

    def _claim(self, host: bytes, mac: bytes, place: Place, *, is_unsolicited: bool, is_reply: bool) -> None:
        if any(host) and any(mac):
            claim = Claim(place, mac.hex(":"), is_unsolicited, is_reply)
            self._observed.changes += self._observed.hardware.note(host_text(host), claim)

    def _note_delivery(self, header: _OuterHeader, segment: Segment) -> int | None:
        """Record the TTL of a packet, and return it; None if it is inside a tunnel, or may not be the original.

        A packet with traced plaintext has a new IP header, and no MAC address. A SYN has no plaintext.
        """
        is_original = not segment.has_synthesized_header and (any(header.source_mac) or segment.flags & SYN)
        if not is_original or header.source != host_of(segment.key):
            return None
        host, delivery = host_text(header.source), _new_tuple(Delivery, (header.ttl, header.source_mac))
        if segment.flags & RST:
            self._observed.deliveries.note_reset(host, ports_of(segment.key)[0], delivery)
        else:
            self._observed.deliveries.note(host, delivery)
        return header.ttl

    def _note_macs(self, header: _OuterHeader, packet: Packet, segment: Segment) -> None:
        """Learn MAC addresses from a connection, whose ARP reply may predate the capture."""
        mac = header.source_mac.hex(":")
        self._observed.hardware.note_sent(mac, host_text(header.destination))
        if header.destination_mac != header.source_mac:  # an interface without ARP addresses every frame to itself
            self._note_next_hop(header.source, header.destination, header.destination_mac, packet)
        # A reset may come from any host that wrongly receives the packets for this address.
        if header.ttl in INITIAL_TTLS and not segment.flags & RST and any(header.source_mac):
            host, sources = host_text(header.source), self._observed.sources
            if sources.mac_of(host) != mac:
                sources.note(host, Claim(Place(packet.time_ns, packet.frame, packet.file), mac, is_unsolicited=False))

    def _note_next_hop(self, sender: bytes, host: bytes, mac: bytes, packet: Packet) -> None:
        """Record the MAC address to which the packets for a host go.

        Without ARP, only this shows a change. It must be the same sender's, because another may use a gateway.
        """
        has_changed = not self._sees_resolution and self._next_hops.get(sender + host, mac) != mac
        put(self._next_hops, sender + host, mac)
        if has_changed or host_text(host) not in self._observed.hardware.claims:
            place = Place(packet.time_ns, packet.frame, packet.file)
            self._claim(host, mac, place, is_unsolicited=False, is_reply=False)


def _outer_header(packet: Packet) -> _OuterHeader | None:
    """The packet has been decoded as far as TCP or a fragment, so its IP header is complete."""
    data, found = packet.data, network_layer(packet.link_type, packet.data)
    if isinstance(found, str) or found[1] not in _LAYOUTS:
        return None
    offset, (ttl_at, source_at, size) = found[0], _LAYOUTS[found[1]]
    source_at += offset
    source, destination = data[source_at : source_at + size], data[source_at + size : source_at + 2 * size]
    return _OuterHeader(data[offset + ttl_at], source, destination, macs(packet.link_type, data))
