"""Reads the TCP connections whose addresses this host's NAT rules have changed. Needs root; sends nothing.

Source: linux/netfilter/nfnetlink_conntrack.h and net/netfilter/nf_internals.h.
"""

from __future__ import annotations

import socket
import struct
from contextlib import closing, suppress
from itertools import islice, product
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.interfaces.netlink import NESTED, NetlinkSocket, attribute, packed
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

_SETTINGS = Path("/proc/sys/net/netfilter")
_NETFILTER, _GET = 12, 0x101
_HEADER = struct.Struct("B3x")
"""`struct nfgenmsg`: the family."""
_ORIGINAL, _REPLY, _STATUS, _PROTOCOL_INFO, _TIMEOUT, _FILTER = 1, 2, 3, 4, 7, 25
_HOSTS, _PORTS, _PROTOCOL, _SOURCE_PORT, _DESTINATION_PORT = 1, 2, 1, 2, 3
_HOST_KINDS: dict[int, tuple[int, int]] = {socket.AF_INET: (1, 2), socket.AF_INET6: (3, 4)}
"""The attributes of the source and the destination."""
_TCP_INFO, _TCP_STATE, _ORIGINAL_FIELDS = 1, 1, 1
_BY_PROTOCOL_AND_PORT = 1 << 3 | 1 << 5
_SEEN_REPLY, _NAT = 1 << 1, 1 << 4 | 1 << 5
_STATES = "syn_sent", "syn_recv", "established", "fin_wait", "close_wait", "last_ack", "time_wait", "close"
"""The TCP states, numbered from 1."""
_UNACKNOWLEDGED = "unacknowledged"
"""The timeout of a connection that was already open when tracking began, until a response arrives."""
_MAX_ENTRIES = 10_000
"""Before Linux 5.8, the kernel ignores the filter, and lists its whole table."""


class Translation(NamedTuple):
    """One connection that NAT has changed, from `source` to `new_source`, or from `dialled` to `target`."""

    source: str
    dialled: Endpoint
    new_source: str
    target: Endpoint
    is_answered: bool
    idle_seconds: int
    """The time since its last packet, rounded up. A retransmitted SYN may not count."""


def translations(ports: Iterable[int]) -> list[Translation]:
    """Return the translated connections to some ports in the current network namespace; none if they are unreadable.

    The kernel keeps no entry for a connection that is refused, or whose SYN this host drops.
    """
    with suppress(OSError, ValueError, struct.error):
        if _setting("count"):  # without a table, the query would make the kernel load connection tracking
            timeouts = {name: _setting(f"tcp_timeout_{name}") for name in (*_STATES, _UNACKNOWLEDGED)}
            return [found for query in product(_HOST_KINDS, ports) for found in _listed(*query, timeouts)]
    return []


def _setting(name: str) -> int:
    return int((_SETTINGS / f"nf_conntrack_{name}").read_text())


def _listed(family: int, port: int, timeouts: Mapping[str, int]) -> Iterator[Translation]:
    with closing(NetlinkSocket(_NETFILTER)) as kernel:
        for entry in islice(kernel.dump(_GET, _request(family, port)), _MAX_ENTRIES):
            status = _number(entry, _STATUS)
            is_answered = bool(status & _SEEN_REPLY)
            if status & _NAT and (timer := _timer(entry, is_answered=is_answered)):
                (source, dialled), (target, back) = _ends(entry, _ORIGINAL, family), _ends(entry, _REPLY, family)
                idle_seconds = timeouts[timer] - _number(entry, _TIMEOUT)
                yield Translation(source.host, dialled, back.host, target, is_answered, idle_seconds)


def _timer(entry: bytes, *, is_answered: bool) -> str | None:
    """Return the name of the timeout that an entry's last packet has started; None unless it is one of TCP."""
    state = dict(enumerate(_STATES, 1)).get(_number(entry, _PROTOCOL_INFO, _TCP_INFO, _TCP_STATE))
    return _UNACKNOWLEDGED if state == "established" and not is_answered else state


def _request(family: int, port: int) -> bytes:
    ports = packed(_PROTOCOL, bytes([socket.IPPROTO_TCP])) + packed(_DESTINATION_PORT, struct.pack("!H", port))
    fields = packed(_ORIGINAL_FIELDS, struct.pack("=I", _BY_PROTOCOL_AND_PORT))
    original = packed(NESTED | _ORIGINAL, packed(NESTED | _PORTS, ports))
    return _HEADER.pack(family) + original + packed(NESTED | _FILTER, fields)


def _ends(entry: bytes, direction: int, family: int) -> list[Endpoint]:
    """Return the source and the destination of the packets in one direction."""
    return [
        Endpoint(
            socket.inet_ntop(family, _value(entry, direction, _HOSTS, host)), _number(entry, direction, _PORTS, port)
        )
        for host, port in zip(_HOST_KINDS[family], (_SOURCE_PORT, _DESTINATION_PORT), strict=True)
    ]


def _value(entry: bytes, *path: int) -> bytes:
    value = entry[_HEADER.size :]
    for kind in path:
        value = attribute(value, 0, kind)
    return value


def _number(entry: bytes, *path: int) -> int:
    return int.from_bytes(_value(entry, *path), "big")
