"""ARP, neighbour discovery and ICMP packets."""

from __future__ import annotations

import socket
import struct

from tests.support.build.packets import (
    ethernet,
    ipv4,
    ipv6,
)

ONE, TWO, ROUTER = "10.0.0.1", "10.0.0.2", "10.0.0.9"
ONE_6, TWO_6, ROUTER_6 = "fd00::1", "fd00::2", "fd00::9"


def arp(operation: int, sender: str, target: str, tags: bytes = b"") -> bytes:
    """A broadcast frame with an ARP packet for Ethernet and IPv4 (RFC 826)."""
    fixed = struct.pack(">HHBBH", 1, 0x0800, 6, 4, operation)
    hosts = bytes(6) + socket.inet_aton(sender) + bytes(6) + socket.inet_aton(target)
    return bytes.fromhex("ffffffffffff 020000000001") + tags + b"\x08\x06" + fixed + hosts


def neighbour(kind: int, sender: str, target: str) -> bytes:
    """A neighbour solicitation (135) or advertisement (136) (RFC 4861, sections 4.3 and 4.4)."""
    return ethernet(ipv6(sender, "ff02::1", struct.pack(">BBHI", kind, 0, 0, 0) + packed(target), protocol=58))


def packed(host: str) -> bytes:
    return socket.inet_pton(socket.AF_INET6, host)


def icmp(kind: int, code: int, about: bytes, last: int = 0) -> bytes:
    """An ICMP message of the router; `last` is the second half of its second word (RFC 792, RFC 1191)."""
    return ethernet(ipv4(ROUTER, ONE, struct.pack(">BBHHH", kind, code, 0, 0, last) + about, protocol=1))


def icmpv6(kind: int, code: int, about: bytes, word: int = 0) -> bytes:
    """An ICMPv6 message of the router (RFC 4443)."""
    return ethernet(ipv6(ROUTER_6, ONE_6, struct.pack(">BBHI", kind, code, 0, word) + about, protocol=58))


ASKED, ANSWERED = arp(1, ONE, TWO), arp(2, TWO, ONE)
ASKED_6, ANSWERED_6 = neighbour(135, ONE_6, TWO_6), neighbour(136, TWO_6, TWO_6)
