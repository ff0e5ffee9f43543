"""Rebuild the fixed IP headers, both in packets and where ICMP errors quote them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.streams.checksum import checksum

if TYPE_CHECKING:
    from raft_dissect.anonymous.pseudonyms import Names

ICMP, TCP, UDP, ICMPV6 = 1, 6, 17, 58
IPV4_HEADER, IPV6_HEADER = 20, 40
UDP_WITHOUT_CHECKSUM = 6
"""Size of the port and length fields of a UDP header.

The checksum that follows is excluded, because it depends on the payload and the addresses.
"""


def sized(data: bytes, size: int) -> bytes:
    """Truncate `data` to `size` bytes, or pad it with zeros."""
    return data[:size].ljust(size, b"\0")


def ipv4_header(data: bytes, names: Names) -> bytes:
    """Rebuild the IPv4 header at the start of `data`, with zeros for its options; empty if there is none."""
    if len(data) < IPV4_HEADER or data[0] >> 4 != 4:
        return b""
    length = (data[0] & 15) * 4
    if length < IPV4_HEADER or 0 < int.from_bytes(data[2:4], "big") < length:
        return b""
    rest = sized(names.host(data[12:16]) + names.host(data[16:20]), length - 12)
    return data[:10] + (checksum(data[:10] + rest) if any(data[10:12]) else bytes(2)) + rest


def ipv6_header(data: bytes, names: Names) -> bytes:
    """Rebuild the IPv6 header at the start of `data`; empty if there is none.

    The flow label is zero, because hosts compute it from the addresses.
    """
    if len(data) < IPV6_HEADER or data[0] >> 4 != 6:
        return b""
    return bytes([data[0], data[1] & 0xF0, 0, 0]) + data[4:8] + names.host(data[8:24]) + names.host(data[24:40])
