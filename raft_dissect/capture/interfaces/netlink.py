"""Queries the kernel for links, routes and neighbours. Nothing is sent to the network.

Source: rtnetlink(7), linux/netlink.h and linux/rtnetlink.h.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import sys
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

LOOPBACK_INDEX = 1
NESTED = 0x8000
"""NLA_F_NESTED: the value of this attribute is a list of attributes."""
_HEADER = struct.Struct("=IHHII")
_LINK = struct.Struct("=xxHiI4x")
"""`struct ifinfomsg`: hardware type, index and flags."""
_ROUTE = struct.Struct("=BBB4xBI")
"""`struct rtmsg`: family, prefix lengths of destination and source, type and flags."""
_NEIGHBOUR = struct.Struct("=B3xiH2x")
"""`struct ndmsg`: family, index of the device and state."""
_NEXT_HOP = struct.Struct("=H2xi")
"""`struct rtnexthop`: length and index of the device."""
_ATTRIBUTE = struct.Struct("=HH")
_INTEGER = struct.Struct("=i")
_ERROR, _DONE, _GET_LINK, _GET_ROUTE, _GET_NEIGHBOUR = 2, 3, 18, 26, 30
_REQUEST, _ACK, _DUMP = 0x1, 0x4, 0x300
_INTERRUPTED = 0x10
"""NLM_F_DUMP_INTR: the table changed during the dump, which may therefore be incomplete."""
_DUMP_ATTEMPTS = 10
_LINK_MAC, _LINK_NAME, _LINK_STATISTICS, _LINK_CARRIER_LOSSES, _NEIGHBOUR_MAC = 1, 3, 23, 48, 2
_LINK_PARENT, _LINK_MASTER, _LINK_INFO, _LINK_PARENT_NAMESPACE, _INFO_KIND = 5, 10, 18, 37, 1
_ERROR_COUNTS = slice(32, 40), slice(40, 48)
"""`rx_errors` and `tx_errors` in `struct rtnl_link_stats64`."""
_DESTINATION, _SOURCE, _OUTPUT_INTERFACE, _GATEWAY, _MULTIPATH, _VIA = 1, 2, 4, 5, 9, 18
_FAMILY_BYTES, _IPV4_BYTES = 2, 4
"""`struct rtvia` has a family before the address, because an IPv4 route can have an IPv6 gateway."""
_UP = 1
"""IFF_UP of linux/if.h."""
_LOCAL = 2
_TABLE_ENTRY = 0x2000
"""RTM_F_FIB_MATCH: return the matching entry, which names the device of a local address instead of loopback."""
_INCOMPLETE, _FAILED, _NO_ARP, _PERMANENT = 0x01, 0x20, 0x40, 0x80
_BUFFER = 65536


class Link(NamedTuple):
    """A network device."""

    name: str
    ifindex: int
    flags: int
    """IFF_ bits."""
    hardware: int
    """An ARPHRD_ number."""
    mac: bytes = b""
    carrier_losses: int = 0
    """How often its link has gone down. Linux counts this since 4.16."""
    errors: int = 0
    """The frames that it failed to receive or to send, not counting those that were dropped on purpose."""
    kind: str = ""
    """The driver of a virtual device, such as `bridge`; empty for hardware."""
    parent: int = 0
    """The index of the device on which it was created, or of its peer; 0 if this namespace has none."""
    master: int = 0
    """The index of the bridge or bond of which it is a port; 0 if it is none."""

    @property
    def is_up(self) -> bool:
        """Whether the device is enabled, with or without a carrier."""
        return bool(self.flags & _UP)


class Neighbour(NamedTuple):
    """A host on a local link."""

    host: str
    mac: bytes
    """Empty while it is unresolved."""
    is_static: bool
    """Whether the MAC address is configured, so that it is never resolved."""
    is_unresolved: bool
    """Whether the kernel's requests for the MAC address have failed, or still await a response."""
    ifindex: int


class Route(NamedTuple):
    """The path of packets to one address."""

    ifindex: int
    is_local: bool
    """Whether the address belongs to this network namespace."""
    gateway: str | None = None
    """The address of the next hop, unless that is the destination itself."""


class NetlinkSocket:
    """Queries the network namespace in which it was opened, even after the process leaves it. Needs no privileges."""

    def __init__(self, protocol: int) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)

    def close(self) -> None:
        self._socket.close()

    def query(self, kind: int, body: bytes) -> bytes:
        """Return the body of the only response to a request; raises OSError."""
        ((_, response),) = self._request(kind, _ACK, body)
        return response

    def dump(self, kind: int, body: bytes) -> Iterator[bytes]:
        """Yield the body of each entry of a table; raises OSError. Close the socket if some are left unread."""
        return (response for _, response in self._request(kind, _DUMP, body))

    def _request(self, kind: int, flags: int, body: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield the flags and the body of each response; raises OSError."""
        self._socket.send(_HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | flags, 0, 0) + body)
        while True:
            data, at = self._socket.recv(_BUFFER), 0
            while at < len(data):
                length, response, response_flags, _, _ = _HEADER.unpack_from(data, at)
                if at + length > len(data):
                    raise OSError(errno.EMSGSIZE, os.strerror(errno.EMSGSIZE))
                if response in (_ERROR, _DONE):
                    if number := -_INTEGER.unpack_from(data, at + _HEADER.size)[0]:
                        raise OSError(number, os.strerror(number))
                    return
                yield response_flags, data[at + _HEADER.size : at + length]
                at += _aligned(length)


class RouteSocket(NetlinkSocket):
    """Queries links, routes and neighbours."""

    def __init__(self) -> None:
        super().__init__(socket.NETLINK_ROUTE)

    def links(self) -> list[Link]:
        """All devices, ordered by index."""
        for _ in range(_DUMP_ATTEMPTS):
            responses = list(self._request(_GET_LINK, _DUMP, bytes(_LINK.size)))
            if not any(flags & _INTERRUPTED for flags, _ in responses):
                break
        return sorted((_link(body) for _, body in responses), key=lambda link: link.ifindex)

    def route(self, destination: str, source: str | None = None) -> Route | None:
        """The route between two IP addresses; None if there is none, or if `destination` is a host name."""
        return self._route(destination, source, 0)

    def device_of(self, address: str) -> int | None:
        """The index of the device that has a local IP address; None if there is none."""
        entry = self._route(address, None, _TABLE_ENTRY)
        return entry.ifindex if entry and entry.is_local else None

    def parallel_devices(self, destination: str) -> list[int]:
        """The indexes of the devices of a multipath route; empty if the destination has only one next hop."""
        hops = attribute(self._look_up(destination, None, _TABLE_ENTRY), _ROUTE.size, _MULTIPATH)
        found = []
        while hops:
            length, ifindex = _NEXT_HOP.unpack_from(hops)
            found.append(ifindex)
            hops = hops[_aligned(length) :]
        return found

    def neighbours(self) -> list[Neighbour]:
        """The entries of the ARP and IPv6 neighbour tables; raises OSError."""
        return [
            Neighbour(
                socket.inet_ntop(family, attribute(body, _NEIGHBOUR.size, _DESTINATION)),
                attribute(body, _NEIGHBOUR.size, _NEIGHBOUR_MAC),
                bool(state & _PERMANENT),
                bool(state & (_INCOMPLETE | _FAILED)),
                ifindex,
            )
            for body in self.dump(_GET_NEIGHBOUR, bytes(_NEIGHBOUR.size))
            for family, ifindex, state in [_NEIGHBOUR.unpack_from(body)]
            if family in (socket.AF_INET, socket.AF_INET6)
            if not state & _NO_ARP  # an interface without ARP gives every neighbour its own MAC address
        ]

    def _look_up(self, destination: str, source: str | None, flags: int) -> bytes:
        """The kernel's message about a route; empty if there is none."""
        family = socket.AF_INET6 if ":" in destination else socket.AF_INET
        try:
            address = socket.inet_pton(family, destination)
            bits = 8 * len(address)
            request = _ROUTE.pack(family, bits, bits if source else 0, 0, flags) + packed(_DESTINATION, address)
            if source:
                request += packed(_SOURCE, socket.inet_pton(family, source))
            return self.query(_GET_ROUTE, request)
        except OSError:
            return b""

    def _route(self, destination: str, source: str | None, flags: int) -> Route | None:
        body = self._look_up(destination, source, flags)
        interface = attribute(body, _ROUTE.size, _OUTPUT_INTERFACE)
        if not interface:
            return None
        hop = attribute(body, _ROUTE.size, _GATEWAY) or attribute(body, _ROUTE.size, _VIA)[_FAMILY_BYTES:]
        gateway = socket.inet_ntop(socket.AF_INET if len(hop) == _IPV4_BYTES else socket.AF_INET6, hop) if hop else None
        return Route(_INTEGER.unpack(interface)[0], _ROUTE.unpack_from(body)[3] == _LOCAL, gateway)


def _link(body: bytes) -> Link:
    hardware, ifindex, flags = _LINK.unpack_from(body)
    statistics = attribute(body, _LINK.size, _LINK_STATISTICS)

    def number(wanted: int) -> int:
        return int.from_bytes(attribute(body, _LINK.size, wanted), sys.byteorder)

    return Link(
        name=os.fsdecode(attribute(body, _LINK.size, _LINK_NAME).rstrip(b"\0")),
        ifindex=ifindex,
        flags=flags,
        hardware=hardware,
        mac=attribute(body, _LINK.size, _LINK_MAC),
        carrier_losses=number(_LINK_CARRIER_LOSSES),
        errors=sum(int.from_bytes(statistics[count], sys.byteorder) for count in _ERROR_COUNTS),
        kind=os.fsdecode(attribute(attribute(body, _LINK.size, _LINK_INFO), 0, _INFO_KIND).rstrip(b"\0")),
        parent=0 if attribute(body, _LINK.size, _LINK_PARENT_NAMESPACE) else number(_LINK_PARENT),
        master=number(_LINK_MASTER),
    )


def packed(kind: int, value: bytes) -> bytes:
    """One attribute of a request, with its padding."""
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value.ljust(_aligned(len(value)), b"\0")


def attribute(body: bytes, at: int, wanted: int) -> bytes:
    """The value of one attribute in the list that begins at an offset; empty if the attribute is missing."""
    while at < len(body):
        length, kind = _ATTRIBUTE.unpack_from(body, at)
        if kind & ~NESTED == wanted:
            return body[at + _ATTRIBUTE.size : at + length]
        at += _aligned(length)
    return b""


def _aligned(length: int) -> int:
    return (length + 3) & ~3
