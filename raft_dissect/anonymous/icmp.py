"""Rebuild ICMP and neighbour discovery messages, keeping the type, code, MTU, and the quoted addresses and ports."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.anonymous import ip
from raft_dissect.anonymous.pseudonyms import SOLICITED_NODE
from raft_dissect.streams.checksum import checksum

if TYPE_CHECKING:
    from raft_dissect.anonymous.pseudonyms import Names

_HEADER = 8
_ERRORS, _ERRORS_V6 = (3, 5, 11, 12), (1, 2, 3, 4)
"""The ICMP error types, which quote the packet that caused the error."""
_FRAGMENTATION_NEEDED, _TOO_BIG = b"\x03\x04", 2
_SOLICITATION, _ADVERTISEMENT = 135, 136
_ADVERTISEMENT_FLAGS = 0xE0
_TARGET_END = 24
_LINK_ADDRESS_OPTIONS = (b"\x01\x01", b"\x02\x01")
_QUOTED = {ip.TCP: 8, ip.UDP: ip.UDP_WITHOUT_CHECKSUM}
"""Number of bytes kept of a quoted transport header: the ports, plus the TCP sequence number or the UDP length."""


def icmpv4(message: bytes, names: Names) -> bytes:
    """Rebuild an ICMP message. The second word is kept only if it is an MTU: in a redirect, it is a gateway address."""
    if len(message) < _HEADER:
        return b""
    body = bytes(2) + (message[6:8] if message.startswith(_FRAGMENTATION_NEEDED) else bytes(2))
    quoted = message[_HEADER:]
    if message[0] in _ERRORS and (header := ip.ipv4_header(quoted, names)):
        is_first_fragment = not int.from_bytes(header[6:8], "big") & 0x1FFF
        body += header + quoted[len(header) :][: _QUOTED.get(header[9], 0) * is_first_fragment]
    return message[:2] + checksum(message[:2] + body) + body


def icmpv6(message: bytes, hosts: bytes, names: Names) -> bytes:
    """Rebuild an ICMPv6 message; `hosts` are the pseudonyms of its source and destination."""
    if len(message) < _HEADER:
        return b""
    body = b""
    quoted = message[_HEADER:]
    if message[0] in (_SOLICITATION, _ADVERTISEMENT) and len(message) >= _TARGET_END:
        flags = ip.sized(bytes([message[4] & _ADVERTISEMENT_FLAGS]), 4)
        body = flags + names.host(quoted[:16]) + _neighbour_options(message[_TARGET_END:], names)
    elif message[0] in _ERRORS_V6 and (header := ip.ipv6_header(quoted, names)):
        mtu = message[4:8] if message[0] == _TOO_BIG else bytes(4)
        body = mtu + header + quoted[len(header) :][: _QUOTED.get(header[6], 0)]
    pseudo_header = hosts + len(message).to_bytes(4, "big") + ip.ICMPV6.to_bytes(4, "big")
    return message[:2] + checksum(pseudo_header + message[:2] + body) + body


def solicited_group(destination: bytes, message: bytes, names: Names) -> bytes:
    """Return the solicited-node address of the target's pseudonym; empty unless this is a multicast solicitation."""
    if not destination.startswith(SOLICITED_NODE) or len(message) < _TARGET_END or message[0] != _SOLICITATION:
        return b""
    return SOLICITED_NODE + names.host(message[_HEADER:_TARGET_END])[len(SOLICITED_NODE) :]


def _neighbour_options(data: bytes, names: Names) -> bytes:
    """Keep a link-layer address, which hosts send as the first option."""
    if len(data) < 8 or not data.startswith(_LINK_ADDRESS_OPTIONS):
        return b""
    return data[:2] + names.mac(data[2:8])
