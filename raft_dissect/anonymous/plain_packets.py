"""The fast path for packets: rebuild plain TCP segments directly from the columns of a block.

A plain segment was captured completely, and has no IP options, extension headers or fragmentation. It may have VLAN
tags and one VXLAN tunnel. The result is the same as that of `packets.rewrite`, which handles all other packets.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.anonymous import ip, packets, tcp
from raft_dissect.streams import link, tunnels
from raft_dissect.util import bounded, octets
from raft_dissect.values.batches import PacketBlock, PacketColumns

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from raft_dissect.anonymous.overlay import Overlay
    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.values import Packet

# Private names are C constants in the compiled build.
_BY_VERSION, _IPV4, _IPV6, _VLAN = link.BY_VERSION, link.ETHERTYPE_IPV4, link.ETHERTYPE_IPV6, 0x8100
_TCP, _UDP = ip.TCP, ip.UDP
_IPV4_HEADER, _IPV6_HEADER, _TCP_HEADER = ip.IPV4_HEADER, ip.IPV6_HEADER, 20
_UDP_WITHOUT_CHECKSUM = ip.UDP_WITHOUT_CHECKSUM
_PLAIN_IPV4 = 0x45
"""Version 4, and a header of five words: no options."""
_MAX_TAGS = 2
_VXLAN_PORT, _LINUX_VXLAN_PORT = tunnels.VXLAN_PORTS
_VXLAN_VALID = packets.VXLAN_VALID
_VXLAN_HEADERS = 30
"""Bytes of the UDP, VXLAN and inner Ethernet headers."""
_TCP_CHECKSUM = 16
_STAMP_OPTION, _STAMP_SIZE = 0x0101080A, 12
"""The start and the size of TCP options that consist of two NOPs and the timestamps."""


class PlainPackets:
    """Builds each packet in a zero-filled buffer, from a template and the allowed fields of IP, UDP and TCP.

    The template holds the link headers, tunnel headers and addresses. `packets.rewrite` builds it from the first packet
    that has the same bytes in all these places, so `names` sees every address.
    """

    __slots__ = (
        "_columns",
        "_ethertype_at",
        "_link_type",
        "_names",
        "_network",
        "_network_at",
        "_outer",
        "_protocol",
        "_start",
        "_template",
        "_templates",
        "end",
        "hosts",
        "payload",
        "tcp",
    )

    def __init__(self, names: Names) -> None:
        self._names = names
        self._columns = PacketColumns()
        self._templates: dict[tuple[int, bytes, bytes, bytes], bytes] = {}
        self._link_type = -1
        self._network_at = self._ethertype_at = 0
        # The rest describes the packet that was parsed last. Offsets refer to the buffer of its block.
        self._template = b""
        self._start = self._outer = self._network = self._protocol = 0  # `_outer` is -1 without a tunnel
        self.tcp = self.payload = self.end = 0
        self.hosts = b""
        """The original source and destination address."""

    def parse(self, block: PacketBlock, index: int) -> bool:
        """Locate the headers of a packet, and return whether it is a plain segment."""
        if block.link_type != self._link_type:
            self._link_type = block.link_type
            offsets = link.OFFSETS.get(link.LINK_TYPES.get(block.link_type, ""), (-1, _BY_VERSION))
            self._network_at, self._ethertype_at = offsets
        data, start, length = block.buffer, block.columns.starts[index], block.columns.captured[index]
        self._start, self._outer, self.end = start, -1, start + length
        if self._network_at < 0 or length != block.columns.originals[index] or not self._parse_link(data):
            return False
        below, tunnel = octets.part(data, start, self._network - start), b""
        if self._protocol == _UDP:
            tunnel = self._parse_vxlan(data)
        if self._protocol != _TCP or self.tcp + _TCP_HEADER > self.end:
            return False
        self.payload = self.tcp + (data[self.tcp + 12] >> 4) * 4
        if not self.tcp + _TCP_HEADER <= self.payload <= self.end:
            return False
        key = self._link_type, below, tunnel, self.hosts
        template = self._templates.get(key)
        if template is None:
            template = packets.rewrite(block.packet(index), self._names, packets.no_payload)[: self.tcp - start]
            bounded.put(self._templates, key, template)
        self._template = template
        return True

    def _parse_link(self, data: bytes) -> bool:
        at = self._start + self._network_at
        if at + _IPV4_HEADER > self.end:
            return False
        if self._ethertype_at == _BY_VERSION:
            return self._parse_ip(data, at, _IPV6 if data[at] >> 4 == 6 else _IPV4)
        ethertype = octets.u16be(data, self._start + self._ethertype_at)
        for _ in range(_MAX_TAGS):
            if ethertype == _VLAN:
                ethertype = octets.u16be(data, at + 2)
                at += 4
        return self._parse_ip(data, at, ethertype)

    def _parse_ip(self, data: bytes, at: int, ethertype: int) -> bool:
        """Parse an IP header, and exclude link padding from the packet. A length of 0 means segmentation offload."""
        size = _IPV4_HEADER if ethertype == _IPV4 else _IPV6_HEADER
        if at + size > self.end:
            return False
        if ethertype == _IPV4 and data[at] == _PLAIN_IPV4 and not octets.u16be(data, at + 6) & 0x3FFF:
            length, protocol, hosts = octets.u16be(data, at + 2), data[at + 9], 12
        elif ethertype == _IPV6 and data[at] >> 4 == 6:
            length, protocol, hosts = octets.u16be(data, at + 4), data[at + 6], 8
            length = length and length + size
        else:
            return False
        if at + length > self.end or (not length and self._outer >= 0):
            return False
        if length:
            self.end = at + length
        self._network, self._protocol, self.tcp = at, protocol, at + size
        self.hosts = octets.part(data, at + hosts, size - hosts)
        return True

    def _parse_vxlan(self, data: bytes) -> bytes:
        """Parse the inner IP header, if there is one. Return the bytes of the tunnel that select the template."""
        udp, hosts = self.tcp, self.hosts
        inner = udp + _VXLAN_HEADERS
        if inner > self.end or not data[udp + 8] & _VXLAN_VALID:
            return b""
        self._outer = self._network
        port = octets.u16be(data, udp + 2)
        if port in (_VXLAN_PORT, _LINUX_VXLAN_PORT) and self._parse_ip(data, inner, octets.u16be(data, inner - 2)):
            return hosts + octets.part(data, udp + 8, _VXLAN_HEADERS - 8)
        return b""

    def rewritten(
        self,
        block: PacketBlock,
        overlays: Mapping[int, Overlay],
        streams: Sequence[int],
        positions: Sequence[int],
        other: Callable[[Packet], bytes],
    ) -> PacketBlock:
        """Return the anonymized packets of a block, valid until the next call.

        `streams` and `positions` locate the payload of each frame. `other` rebuilds the packets that are not plain.
        """
        old, new = block.columns, self._columns
        while new.room < len(block):
            new.grow()
        out = bytearray(old.size(block.begin, block.end))
        to = 0
        for index in range(block.begin, block.end):
            row, length = index - block.begin, old.captured[index]
            new.starts[row], new.captured[row] = to, length
            new.originals[row], new.times[row] = old.originals[index], old.times[index]
            if self.parse(block, index):
                shift, frame = to - self._start, block.frame + row
                overlay = overlays.get(streams[frame - 1]) if self.end > self.payload else None
                if overlay is not None:
                    overlay.read_into(out, self.payload + shift, positions[frame - 1], self.end - self.payload)
                self._write_headers(out, shift, block.buffer)
            else:
                octets.copy(out, to, other(block.packet(index)), 0, length)
            to += length
        result = PacketBlock(new, 0, len(block), bytes(out), block.link_type, block.frame, block.file)
        result.is_from_process = block.is_from_process
        return result

    def _write_headers(self, out: bytearray, shift: int, data: bytes) -> None:
        """Write the headers of the parsed packet after its payload. `shift` converts offsets of `data` to `out`."""
        octets.copy(out, self._start + shift, self._template, 0, len(self._template))
        if self._outer >= 0:
            udp = self._network - _VXLAN_HEADERS
            _write_ip(out, self._outer + shift, data, self._outer)
            octets.copy(out, udp + shift, data, udp, _UDP_WITHOUT_CHECKSUM)
        _write_ip(out, self._network + shift, data, self._network)
        octets.copy(out, self.tcp + shift, data, self.tcp, _TCP_CHECKSUM)
        options, size = self.tcp + _TCP_HEADER, self.payload - self.tcp - _TCP_HEADER
        if size == _STAMP_SIZE and octets.u32be(data, options) == _STAMP_OPTION:
            octets.copy(out, options + shift, data, options, size)
        elif size:
            octets.copy(out, options + shift, tcp.options(octets.part(data, options, size)), 0, size)
        if octets.u16be(data, self.tcp + _TCP_CHECKSUM):
            hosts, size = len(self.hosts), self.end - self.tcp
            total = octets.word_sum(out, self.tcp + shift - hosts, hosts + size) + _TCP + size + self._is_damaged(data)
            octets.put_u16be(out, self.tcp + shift + _TCP_CHECKSUM, (0xFFFF - total % 0xFFFF) % 0xFFFF)

    def _is_damaged(self, data: bytes) -> bool:
        """Like `checksum.is_damaged`, for the parsed packet."""
        checksum, size = octets.u16be(data, self.tcp + _TCP_CHECKSUM) % 0xFFFF, self.end - self.tcp
        hosts = octets.word_sum(self.hosts, 0, len(self.hosts)) + _TCP
        if checksum in (hosts % 0xFFFF, (hosts + size) % 0xFFFF):
            return False
        return (hosts + size + octets.word_sum(data, self.tcp, size)) % 0xFFFF != 0


def _write_ip(out: bytearray, to: int, data: bytes, at: int) -> None:
    """Write the fields that `ip.ipv4_header` and `ip.ipv6_header` keep, over those of the template."""
    if data[at] != _PLAIN_IPV4:
        octets.put_u16be(out, to, octets.u16be(data, at) & 0xFFF0)
        octets.copy(out, to + 4, data, at + 4, 4)
        return
    octets.copy(out, to, data, at, 10)
    octets.put_u16be(out, to + 10, 0)
    if octets.u16be(data, at + 10):
        octets.put_u16be(out, to + 10, (0xFFFF - octets.word_sum(out, to, _IPV4_HEADER)) % 0xFFFF)
