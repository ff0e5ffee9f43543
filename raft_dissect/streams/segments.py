"""Parse a captured packet into a TCP segment or an IP fragment. No state is kept between packets."""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.streams.link import ETHERTYPE_IPV4, ETHERTYPE_IPV6, below_network, network_layer
from raft_dissect.streams.tunnels import inside
from raft_dissect.values import Endpoint
from raft_dissect.values.host import PROBE_MSS, PROBE_PADDING, PROBE_WINDOW

if TYPE_CHECKING:
    from raft_dissect.streams.link import Network
    from raft_dissect.values import Packet

_IPV6_EXTENSIONS = (0, 43, 60)
"""Hop-by-hop, routing and destination options: 8 bytes, and 8 more per unit of their length byte."""
_IPV6_FRAGMENT = 44
_IPV4_LENGTH = 4
_TCP = 6
_MAX_NESTING = 8
"""Maximum link, tunnel and label headers before the TCP header."""
_unpack_numbers = struct.Struct(">II").unpack_from
_ETHERNET = 1
_USUAL_NETWORK = 14, ETHERTYPE_IPV4
"""IPv4 directly after an Ethernet header."""
_IPV4_HEADER = struct.Struct(">BBHHHBBH")
_IPV6_HEADER = struct.Struct(">IHBB")
_TTL = 64
_LARGEST = 0xFFFF

FIN, SYN, RST, ACK = 1, 2, 4, 16
NO_STAMP = -1
_NO_OPERATION, _SACK, _TIMESTAMPS = 1, 5, 8
_STAMPED_WORDS = 8
_STAMP_OPTION = b"\x01\x01\x08\x0a"
"""Two bytes of padding, and the option's kind and length (RFC 7323, appendix A)."""
_PROBE_OPTION = b"\x02\x04" + PROBE_MSS.to_bytes(2, "big")
_PROBE_WINDOW = PROBE_WINDOW.to_bytes(2, "big")
_PROBE_PADDING = PROBE_PADDING.encode()


def opens_probe(header: bytes) -> bool:
    """Whether a TCP header is that of a probe's SYN. Linux puts the maximum segment size first among the options."""
    is_marked = header[20:24] == _PROBE_OPTION or header[14:16] == _PROBE_WINDOW
    return is_marked and header[12] >> 4 > 5 and header[13] & (SYN | ACK) == SYN


class Segment:
    """One TCP segment as it was captured. It is not a named tuple, so that compiled code reads its fields directly."""

    __slots__ = ("acknowledgement", "data", "flags", "identification", "key", "length", "packet", "sequence", "tcp")

    def __init__(self, packet: bytes, hosts: bytes, tcp: int, end: int, identification: int) -> None:
        """`tcp` and `end` are the offsets at which the segment starts and ends. Its flags must have been captured."""
        start = tcp + (packet[tcp + 12] >> 4) * 4
        self.key = hosts + packet[tcp : tcp + 4]
        """Addresses and ports of the direction: source and destination host, then source and destination port."""
        numbers: tuple[int, int] = _unpack_numbers(packet, tcp + 4)
        self.sequence, self.acknowledgement = numbers
        self.flags = packet[tcp + 13]
        """FIN, SYN, RST and ACK bits of the TCP header."""
        self.data = packet[start:end]
        """The captured part of the payload."""
        self.length = end - start
        """Payload size on the wire. It exceeds `len(data)` if the snaplen truncated the packet."""
        self.packet = packet
        """The whole packet, for access to further header fields."""
        self.tcp = tcp
        """Offset of the TCP header in the packet."""
        self.identification = identification
        """The IPv4 identification, which Linux increments for each packet of a connection; 0 if there is none."""

    def following(self, previous: Segment) -> Segment:
        """Return a copy whose `sequence` and `length` also cover the directly preceding segment."""
        joined = Segment(self.packet, self.key[:-4], self.tcp, len(self.packet), self.identification)
        joined.data, joined.sequence, joined.length = self.data, previous.sequence, previous.length + self.length
        return joined

    @property
    def is_probe(self) -> bool:
        """Whether this is the SYN of a probe of `health`, or its full-sized segment.

        After the SYN, the window alone could be that of any connection.
        """
        if self.flags & SYN:
            return opens_probe(self.packet[self.tcp : self.tcp + 24])
        return self.packet[self.tcp + 14 : self.tcp + 16] == _PROBE_WINDOW and _PROBE_PADDING in self.data

    @property
    def has_zero_window(self) -> bool:
        """Whether the receive window is zero; False if the snaplen cut it off."""
        return self.packet[self.tcp + 14 : self.tcp + 16] == b"\0\0"

    @property
    def has_synthesized_header(self) -> bool:
        """Whether the header looks like those of `live --process`: no identification or options, and maximum window."""
        if self.identification:
            return False
        packet, tcp = self.packet, self.tcp
        return packet[tcp + 14 : tcp + 16] == b"\xff\xff" and packet[tcp + 12] == 0x50

    @property
    def is_synthesized(self) -> bool:
        """Whether the segment was certainly synthesized from a system call. Such segments lack the ACK flag."""
        return not self.flags & (SYN | ACK) and self.has_synthesized_header

    @property
    def stamp(self) -> int:
        """The TCP timestamp value, if that is the only option, as Linux normally writes it; otherwise NO_STAMP."""
        option = self.packet[self.tcp + 20 : self.tcp + 28]
        alone = self.packet[self.tcp + 12] >> 4 == _STAMPED_WORDS and option[:4] == _STAMP_OPTION
        return int.from_bytes(option[4:], "big") if alone and len(option) == 8 else NO_STAMP

    @property
    def echoed_stamp(self) -> int:
        """The timestamp of the segment that this one acknowledges (RFC 7323); NO_STAMP if it has none."""
        option = self._option(_TIMESTAMPS)
        return int.from_bytes(option[4:], "big") if len(option) == 8 else NO_STAMP

    @property
    def sack(self) -> int | None:
        """The sequence number at which its first selective acknowledgement starts (RFC 2018); None without one."""
        option = self._option(_SACK)
        return int.from_bytes(option[:4], "big") if len(option) >= 8 else None

    @property
    def reports_duplicate(self) -> bool:
        """Whether the segment reports that bytes arrived twice (D-SACK, RFC 2883)."""
        sack = self.sack
        return sack is not None and 0 < (self.acknowledgement - sack) % (1 << 32) < 1 << 31

    @property
    def sack_offsets(self) -> range:
        """The offset of each SACK block in the TCP header. A block is two sequence numbers."""
        begin, end = self._find_option(_SACK)
        return range(begin, end - 7, 8)

    def _option(self, kind: int) -> bytes:
        """The value of a TCP option; empty if it is absent or was not captured."""
        begin, end = self._find_option(kind)
        return self.packet[self.tcp + begin : self.tcp + end]

    def _find_option(self, kind: int) -> tuple[int, int]:
        """Where the captured part of an option's value begins and ends in the TCP header."""
        options = self.packet[self.tcp + 20 : self.tcp + (self.packet[self.tcp + 12] >> 4) * 4]
        at = 0
        while at + 1 < len(options) and options[at]:
            length = 1 if options[at] == _NO_OPERATION else max(options[at + 1], 2)
            if options[at] == kind:
                return 20 + at + 2, 20 + min(at + length, len(options))
            at += length
        return 0, 0


class Fragment(NamedTuple):
    """One fragment of an IP packet as it was captured."""

    key: bytes
    """Identifies the fragmented packet: hosts, identification and, for IPv4, the protocol."""
    header: bytes
    """The IP header. For IPv6 it excludes extension headers, and names the protocol of the fragmented payload."""
    offset: int
    """Offset of this fragment in the packet's payload."""
    more: bool
    """The "more fragments" flag."""
    data: bytes
    """The captured part of the fragment's payload."""
    length: int
    """Payload size on the wire."""


def reverse_key(key: bytes) -> bytes:
    host = (len(key) - 4) // 2
    return key[host : 2 * host] + key[:host] + key[-2:] + key[-4:-2]


def host_of(key: bytes) -> bytes:
    """Return the source address of a direction."""
    return key[: (len(key) - 4) // 2]


def ports_of(key: bytes) -> tuple[int, int]:
    """Source and destination port of a direction."""
    return key[-4] << 8 | key[-3], key[-2] << 8 | key[-1]


@lru_cache(maxsize=1024)
def _listener(host: bytes, port: int) -> Endpoint:
    """Return one object for all connections to a port."""
    return Endpoint(host_text(host), port)


def endpoints_of(key: bytes) -> tuple[Endpoint, Endpoint]:
    """Return the source and destination of a direction."""
    host = (len(key) - 4) // 2
    source_port, destination_port = ports_of(key)
    return Endpoint(host_text(key[:host]), source_port), _listener(key[host : 2 * host], destination_port)


def ip_header(hosts: bytes, length: int, identification: int = 0) -> bytes:
    """Build an IP header for a TCP segment of `length` bytes. An oversized length is written as 0, as with offload."""
    if len(hosts) > 2 * _IPV4_LENGTH:
        return _IPV6_HEADER.pack(6 << 28, length if length <= _LARGEST else 0, _TCP, _TTL) + hosts
    total = length + _IPV4_HEADER.size + len(hosts)
    return _IPV4_HEADER.pack(0x45, 0, total if total <= _LARGEST else 0, identification, 0, _TTL, _TCP, 0) + hosts


@lru_cache(maxsize=1024)
def host_text(host: bytes) -> str:
    """An address in its usual text form. Recent addresses share one string, to save memory."""
    if len(host) == _IPV4_LENGTH:
        return ".".join(map(str, host))
    import socket  # imported lazily: few captures have IPv6

    return socket.inet_ntop(socket.AF_INET6, host)


def decode_segment(packet: Packet) -> Segment | Fragment | str:
    """Return the packet's TCP segment or IP fragment, or a short reason why it has neither."""
    data, end = bytes(packet.data), packet.original_length
    is_usual = packet.link_type == _ETHERNET and data.startswith(b"\x08\x00", 12)
    found: Segment | Fragment | Network | str = _USUAL_NETWORK if is_usual else network_layer(packet.link_type, data)
    for _ in range(_MAX_NESTING):
        if isinstance(found, (Segment, str, Fragment)):
            return found
        offset, ethertype = found
        if ethertype == ETHERTYPE_IPV4:
            found = _ipv4(data, offset, end)
        elif ethertype == ETHERTYPE_IPV6:
            found = _ipv6(data, offset, end)
        else:
            found = below_network(data, offset, ethertype)
    return found if isinstance(found, (str, Segment, Fragment)) else "headers nested too deeply"


def _ipv4(data: bytes, offset: int, original_length: int) -> Segment | Fragment | Network | str:
    if len(data) < offset + 20:
        return "cut IP header"
    header_length = (data[offset] & 15) * 4
    if data[offset] >> 4 != 4 or header_length < 20:
        return "broken IP header"
    if (data[offset + 6] << 8 | data[offset + 7]) & 0x3FFF:
        return _ipv4_fragment(data, offset, header_length)
    if data[offset + 9] != _TCP:
        return inside(data[offset + 9], data, offset + header_length)
    total = data[offset + 2] << 8 | data[offset + 3]
    # With segmentation offload the length field is 0, and the segment extends to the end of the packet.
    end = offset + total if total else original_length
    identification = data[offset + 4] << 8 | data[offset + 5]
    return _tcp(data, offset + header_length, end, data[offset + 12 : offset + 20], identification)


def _ipv4_fragment(data: bytes, offset: int, header_length: int) -> Fragment:
    """RFC 791, section 3.1: the offset counts units of 8 bytes."""
    header = data[offset : offset + header_length]
    flags = header[6] << 8 | header[7]
    start, end = offset + header_length, offset + (header[2] << 8 | header[3])
    key = header[12:20] + header[4:6] + header[9:10]
    return Fragment(key, header, (flags & 0x1FFF) * 8, bool(flags & 0x2000), data[start:end], end - start)


def _ipv6(data: bytes, offset: int, original_length: int) -> Segment | Fragment | Network | str:
    if len(data) < offset + 40:
        return "cut IP header"
    length = data[offset + 4] << 8 | data[offset + 5]
    end = offset + 40 + length if length else original_length
    protocol = data[offset + 6]
    hosts = data[offset + 8 : offset + 40]
    outer = offset
    offset += 40
    while protocol in _IPV6_EXTENSIONS and len(data) >= offset + 2:
        protocol = data[offset]
        offset += (data[offset + 1] + 1) * 8
    if protocol == _IPV6_FRAGMENT:
        return _ipv6_fragment(data, outer, offset, end)
    if protocol != _TCP:
        return inside(protocol, data, offset)
    return _tcp(data, offset, end, hosts, 0)


def _ipv6_fragment(data: bytes, outer: int, offset: int, end: int) -> Fragment | str:
    """RFC 8200, section 4.5. An atomic fragment (RFC 6946) is returned as a fragment that is already complete."""
    start = offset + 8
    if len(data) < start:
        return "cut IP header"
    position = data[offset + 2] << 8 | data[offset + 3]
    hosts = data[outer + 8 : outer + 40]
    key = hosts + data[offset + 4 : start]
    header = data[outer : outer + 6] + data[offset : offset + 1] + data[outer + 7 : outer + 8] + hosts
    return Fragment(key, header, position & 0xFFF8, bool(position & 1), data[start:end], end - start)


def _tcp(data: bytes, offset: int, end: int, hosts: bytes, identification: int) -> Segment | str:
    """Parse the segment at `offset`. `end` is the end of the IP packet on the wire, before link-layer padding."""
    if len(data) < offset + 14:
        return "cut TCP header"
    if not 20 <= (data[offset + 12] >> 4) * 4 <= end - offset:
        return "broken TCP header"
    return Segment(data, hosts, offset, end, identification)
