"""Parse link-layer headers, up to the network header."""

from __future__ import annotations

ETHERTYPE_IPV4 = 0x0800
ETHERTYPE_IPV6 = 0x86DD
_VLAN_TAGS = (0x8100, 0x88A8, 0x9100)
_MPLS = (0x8847, 0x8848)
_PPPOE_SESSION = 0x8864
_PPP_PROTOCOLS = {0x0021: ETHERTYPE_IPV4, 0x0057: ETHERTYPE_IPV6}
_CUT = "cut link header"

LINK_TYPES: dict[int, str] = {
    0: "null",
    1: "ethernet",
    12: "raw",
    14: "raw",
    101: "raw",
    108: "loop",
    113: "linux_sll",
    228: "ipv4",
    229: "ipv6",
    276: "linux_sll2",
}
"""The supported LINKTYPE_ numbers. Some systems write 12 or 14 for raw IP."""
BY_VERSION = -1
OFFSETS: dict[str, tuple[int, int]] = {
    "null": (4, BY_VERSION),
    "ethernet": (14, 12),
    "raw": (0, BY_VERSION),
    "loop": (4, BY_VERSION),
    "linux_sll": (16, 14),
    "ipv4": (0, BY_VERSION),
    "linux_sll2": (20, 0),
}
"""The offsets of the network header and of the ethertype (if any), by link type."""
COOKED = {113: (2, 6), 276: (8, 12)}
"""The link types of Linux's device `any`, with the offsets of the hardware type and of the sender's address."""
_ETHERNET_DEVICE = b"\x00\x01"

Network = tuple[int, int]
"""The offset of a header, and its ethertype."""


def network_layer(link_type: int, data: bytes) -> Network | str:
    """Locate the network header of a packet, or return a short reason why it has none."""
    link = LINK_TYPES.get(link_type)
    if link is None:
        return f"link type {link_type}"
    if link == "ethernet":
        return ethernet(data, 0)
    if link == "linux_sll":
        return _after_tags(data, 14)
    if link == "linux_sll2":
        return (20, int.from_bytes(data[:2], "big")) if len(data) >= 20 else _CUT
    return ip_by_version(data, 4 if link in ("null", "loop") else 0)


def macs(link_type: int, data: bytes) -> tuple[bytes, bytes]:
    """Return a frame's source and destination MAC address. Each is empty if the link header lacks it."""
    if link_type not in COOKED:
        return (data[6:12], data[:6]) if LINK_TYPES.get(link_type) == "ethernet" else (b"", b"")
    hardware_at, source_at = COOKED[link_type]
    return data[source_at : source_at + 6] if data.startswith(_ETHERNET_DEVICE, hardware_at) else b"", b""


def ethernet(data: bytes, offset: int) -> Network | str:
    """Locate the network header after the Ethernet header at `offset`."""
    return _after_tags(data, offset + 12)


def ip_by_version(data: bytes, offset: int) -> Network | str:
    """Identify the IP header at `offset` by its version nibble, because AF_INET6 differs between systems."""
    if len(data) <= offset:
        return _CUT
    version = data[offset] >> 4
    return offset, {4: ETHERTYPE_IPV4, 6: ETHERTYPE_IPV6}.get(version, version)


def below_network(data: bytes, offset: int, ethertype: int) -> Network | str:
    """Skip the VLAN tags, MPLS labels (RFC 3032) or PPPoE header (RFC 2516) that `ethertype` announces at `offset`.

    VLAN tags occur here after a link header with its own ethertype field, such as SLL2.
    """
    if ethertype in _VLAN_TAGS:
        return _after_tags(data, offset + 2)
    if ethertype in _MPLS:
        return _after_labels(data, offset)
    if ethertype == _PPPOE_SESSION:
        protocol = int.from_bytes(data[offset + 6 : offset + 8], "big")
        inner = _PPP_PROTOCOLS.get(protocol)
        return f"PPP protocol 0x{protocol:04x}" if inner is None else (offset + 8, inner)
    return f"ethertype 0x{ethertype:04x}"


def _after_tags(data: bytes, offset: int) -> Network | str:
    """Skip 802.1Q and 802.1ad tags, up to the ethertype."""
    while len(data) >= offset + 2:
        ethertype = data[offset] << 8 | data[offset + 1]
        if ethertype not in _VLAN_TAGS:
            return offset + 2, ethertype
        offset += 4
    return _CUT


def _after_labels(data: bytes, offset: int) -> Network | str:
    """Skip MPLS labels up to the bottom of the stack.

    MPLS has no protocol field, so the payload is assumed to be IP.
    """
    while len(data) >= offset + 4:
        bottom = data[offset + 2] & 1
        offset += 4
        if bottom:
            return ip_by_version(data, offset)
    return _CUT
