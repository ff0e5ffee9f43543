"""Link, IP and tunnel headers, rebuilt from an allow-list."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.anonymous import icmp, ip, tcp
from raft_dissect.streams.link import ETHERTYPE_IPV4, ETHERTYPE_IPV6, LINK_TYPES
from raft_dissect.streams.segments import Fragment, Segment, decode_segment

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.values import Packet

    Payloads = Callable[[Segment | Fragment, Packet], bytes]
    """Returns the anonymized payload of a TCP segment or an IP fragment."""

_ARP, _PPPOE, _BRIDGED = 0x0806, 0x8864, 0x6558
_VLAN = (0x8100, 0x88A8, 0x9100)
_MPLS = (0x8847, 0x8848)
_BY_VERSION = {4: ETHERTYPE_IPV4, 6: ETHERTYPE_IPV6}
_BY_PPP_PROTOCOL = {b"\x00\x21": ETHERTYPE_IPV4, b"\x00\x57": ETHERTYPE_IPV6}
_BY_IP_PROTOCOL = {4: ETHERTYPE_IPV4, 41: ETHERTYPE_IPV6}
_ARP_FOR_IPV4 = b"\x08\x00\x06\x04\x00"
"""Protocol type, both address lengths, and the high byte of the operation."""
_ARP_LENGTH = 28
_FAMILIES = {number.to_bytes(4, order) for number in (2, 10, 24, 28, 30) for order in ("little", "big")}
"""The values of AF_INET and AF_INET6 in a BSD loopback header. AF_INET6 varies by operating system."""
_IPV6_GROUP_MAC = b"\x33\x33"
_IPV6_EXTENSIONS = (0, 43, 60)
_IPV6_FRAGMENT, _GRE = 44, 47
_GRE_OPTIONAL = 0xB0
"""The GRE flags for the checksum, the key and the sequence number. Each of these optional fields adds 4 bytes."""
_VXLAN_PORTS, _GENEVE_PORT = (4789, 8472), 6081
VXLAN_VALID = 0x08
_MAX_HEADERS = 32
_MAX_LINK_PADDING = 26
"""Maximum size of Ethernet padding: that of a minimum-size frame that holds only an IP header."""


def rewrite(packet: Packet, names: Names, payloads: Payloads) -> bytes:
    """Return the anonymized bytes of a packet, with the same captured length as the original."""
    return ip.sized(_Layers(packet, names, payloads).link(), len(packet.data))


def no_payload(_part: Segment | Fragment, _packet: Packet) -> bytes:
    """The `Payloads` that leaves every payload zero."""
    return b""


class _Layers:
    """Walks the headers of one packet.

    Each method takes the offset of a header, and returns the anonymized bytes from there on. The result ends early at
    the first unknown protocol. VLAN ids, MPLS labels, session ids and tunnel keys become zero.
    """

    def __init__(self, packet: Packet, names: Names, payloads: Payloads) -> None:
        self._packet = packet
        self._data = packet.data  # truncated to the innermost IP packet so far, to exclude link padding
        self._names = names
        self._payloads = payloads
        self._depth = 0
        self._valid_headers = 0  # ARP and IP headers seen

    def link(self) -> bytes:
        data, link = self._data, LINK_TYPES.get(self._packet.link_type)
        if link is None:
            return b""
        if link == "ethernet":
            return self._ethernet(0)
        if link == "linux_sll":
            address = self._cooked_address(self._number(4), 6)
            return data[:6] + address + data[14:16] + self._network(self._number(14), 16)
        if link == "linux_sll2":
            address = self._cooked_address(self._number(11, 1), 12)
            return data[:2] + bytes(2) + data[4:12] + address + self._network(self._number(0), 20)
        if link in ("null", "loop"):
            return (data[:4] if data[:4] in _FAMILIES else bytes(4)) + self._ip(4)
        return self._ip(0)

    def _number(self, at: int, size: int = 2) -> int:
        return int.from_bytes(self._data[at : at + size], "big")

    def _mac(self, at: int) -> bytes:
        return self._names.mac(ip.sized(self._data[at : at + 6], 6))

    def _cooked_address(self, length: int, at: int) -> bytes:
        """Rebuild the link address of a Linux cooked header.

        Only MAC addresses are kept, because tunnel devices put an IP address in this field.
        """
        return ip.sized(self._mac(at) if length == 6 else b"", 8)

    def _ethernet(self, at: int) -> bytes:
        data, ethertype = self._data, self._number(at + 12)
        network = self._network(ethertype, at + 14)
        destination = self._mac(at)
        if ethertype == ETHERTYPE_IPV6 and network and data.startswith(_IPV6_GROUP_MAC, at):
            destination = _IPV6_GROUP_MAC + network[36:40]  # RFC 2464, section 7
        return destination + self._mac(at + 6) + data[at + 12 : at + 14] + network

    def _network(self, ethertype: int, at: int) -> bytes:
        data = self._data
        self._depth += 1
        if self._depth > _MAX_HEADERS:
            return b""
        if ethertype == ETHERTYPE_IPV4:
            return self._ipv4(at)
        if ethertype == ETHERTYPE_IPV6:
            return self._ipv6(at)
        if ethertype == _ARP:
            return self._arp(at)
        if ethertype in _VLAN:
            return bytes(2) + data[at + 2 : at + 4] + self._network(self._number(at + 2), at + 4)
        if ethertype in _MPLS:
            return self._mpls(at)
        if ethertype == _PPPOE and (inner := _BY_PPP_PROTOCOL.get(data[at + 6 : at + 8])):
            return b"\x11\0\0\0" + data[at + 4 : at + 8] + self._network(inner, at + 8)
        return b""

    def _ip(self, at: int) -> bytes:
        return self._network(_BY_VERSION.get(self._number(at, 1) >> 4, 0), at)

    def _mpls(self, at: int) -> bytes:
        if not self._number(at + 2, 1) & 1:
            return bytes(4) + self._network(_MPLS[0], at + 4)
        # MPLS has no protocol field, and the MAC address in a pseudowire can look like the start of an IP header.
        at += 4
        length = self._number(at + 2) if self._number(at, 1) >> 4 == 4 else ip.IPV6_HEADER + self._number(at + 4)
        is_ip = 0 <= self._packet.original_length - at - length <= _MAX_LINK_PADDING
        return b"\0\0\1\0" + (self._ip(at) if is_ip else b"")

    def _arp(self, at: int) -> bytes:
        data = self._data
        if len(data) < at + _ARP_LENGTH or not data.startswith(_ARP_FOR_IPV4, at + 2):
            return b""
        self._valid_headers += 1
        ends = (self._mac(end) + self._names.host(data[end + 6 : end + 10]) for end in (at + 8, at + 18))
        return data[at : at + 8] + b"".join(ends)

    def _ipv4(self, at: int) -> bytes:
        header = ip.ipv4_header(self._data[at : at + ip.IPV4_HEADER], self._names)
        if not header:
            return b""
        self._enter(at, self._number(at + 2))
        if int.from_bytes(header[6:8], "big") & 0x3FFF:
            return header + self._fragment()
        return header + self._transport(header[9], at + len(header), header[12:20])

    def _ipv6(self, at: int) -> bytes:
        original = self._data[at : at + ip.IPV6_HEADER]
        header = ip.ipv6_header(original, self._names)
        if not header:
            return b""
        length = self._number(at + 4)
        self._enter(at, length and ip.IPV6_HEADER + length)
        data, protocol, start = self._data, header[6], at + ip.IPV6_HEADER
        extensions = bytearray()
        while protocol in _IPV6_EXTENSIONS and len(data) >= start + 2:
            size = (data[start + 1] + 1) * 8
            extensions += ip.sized(data[start : start + 2], size)
            protocol, start = data[start], start + size
        if protocol == _IPV6_FRAGMENT:
            fragment = data[start : start + 1] + b"\0" + data[start + 2 : start + 8]
            return header + extensions + fragment + self._fragment()
        if protocol == ip.ICMPV6 and (group := icmp.solicited_group(original[24:], data[start:], self._names)):
            header = header[:24] + group
        return header + extensions + self._transport(protocol, start, header[8:])

    def _enter(self, at: int, length: int) -> None:
        """Restrict the data to the current IP packet, unless `length` is 0, as it is with segmentation offload."""
        self._valid_headers += 1
        if length:
            self._data = self._data[: at + length]

    def _fragment(self) -> bytes:
        fragment = decode_segment(self._packet)
        return self._payloads(fragment, self._packet) if isinstance(fragment, Fragment) else b""

    def _transport(self, protocol: int, at: int, hosts: bytes) -> bytes:
        """Rebuild the transport layer.

        `hosts` holds the source and destination pseudonyms, which the checksum needs.
        """
        if protocol == ip.TCP:
            segment = decode_segment(self._packet)
            if not isinstance(segment, Segment) or segment.tcp != at:
                return b""
            return tcp.segment(segment, hosts, self._payloads(segment, self._packet))
        if protocol == ip.ICMP:
            return icmp.icmpv4(self._data[at:], self._names)
        if protocol == ip.ICMPV6:
            return icmp.icmpv6(self._data[at:], hosts, self._names)
        if protocol == ip.UDP:
            return ip.sized(self._data[at : at + ip.UDP_WITHOUT_CHECKSUM], 8) + self._udp_payload(at)
        if protocol == _GRE:
            return self._gre(at)
        return self._network(_BY_IP_PROTOCOL.get(protocol, 0), at)

    def _udp_payload(self, udp: int) -> bytes:
        port, at = self._number(udp + 2), udp + 8
        first = self._number(at, 1)
        if port in _VXLAN_PORTS and first & VXLAN_VALID:
            return self._tunnel(ip.sized(bytes([VXLAN_VALID]), 8), _BRIDGED, at)
        if port == _GENEVE_PORT and first >> 6 == 0:
            header = ip.sized(bytes([first, 0]) + self._data[at + 2 : at + 4], 8 + 4 * first)
            return self._tunnel(header, self._number(at + 2), at)
        return b""

    def _gre(self, at: int) -> bytes:
        flags = self._number(at, 1) & _GRE_OPTIONAL
        header = ip.sized(bytes([flags, 0]) + self._data[at + 2 : at + 4], 4 + 4 * flags.bit_count())
        return self._tunnel(header, self._number(at + 2), at)

    def _tunnel(self, header: bytes, ethertype: int, at: int) -> bytes:
        """Rebuild a tunnel.

        The port number alone is not enough: without a valid inner ARP or IP header, this is user data.
        """
        before, start = self._valid_headers, at + len(header)
        inner = self._ethernet(start) if ethertype == _BRIDGED else self._network(ethertype, start)
        return header + inner if self._valid_headers > before else b""
