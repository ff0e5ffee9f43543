"""Reads the age and the retransmissions of a server's connections, which show trouble from before the capture.

Source: sock_diag(7), linux/inet_diag.h and linux/tcp.h. Nothing is sent to the network.
"""

from __future__ import annotations

import socket
import struct
from contextlib import closing, suppress
from typing import TYPE_CHECKING

from raft_dissect.capture.interfaces.netlink import NetlinkSocket, attribute
from raft_dissect.values.host import PeerHistory

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.capture.processes.finding import Ends

_SOCK_DIAG, _BY_FAMILY, _INFO, _ESTABLISHED = 4, 20, 2, 1
_REQUEST = struct.Struct("!BBB5xHH16s16s4x8s")
"""`struct inet_diag_req_v2`: family, protocol, extensions, both ports, both addresses and the cookie."""
_NO_COOKIE = b"\xff" * 8
_RESPONSE = struct.Struct("=xB70x")
"""`struct inet_diag_msg`: the state."""
_TCP_INFO = struct.Struct("=44xI4xI44xI52xI")
"""`struct tcp_info` of Linux 4.6: milliseconds since data was sent and received, retransmissions, and data segments."""


def peer_history(address: str, connections: Sequence[Ends]) -> PeerHistory | None:
    """Sum up all connections with one member's host. Call this in their network namespace.

    Return None if there are none, or if the kernel does not describe each of them.
    """
    with suppress(OSError, struct.error, ValueError), closing(NetlinkSocket(_SOCK_DIAG)) as kernel:
        sent, received, retransmitted, segments = zip(*(_tcp_info(kernel, ends) for ends in connections), strict=True)
        return PeerHistory(address, max(*sent, *received), sum(segments), sum(retransmitted))
    return None


def _tcp_info(kernel: NetlinkSocket, ends: Ends) -> tuple[int, ...]:
    family = socket.AF_INET6 if ":" in ends.remote[0] else socket.AF_INET
    packed = (socket.inet_pton(family, host) for host, _ in (ends.local, ends.remote))
    ports = ends.local[1], ends.remote[1]
    request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << (_INFO - 1), *ports, *packed, _NO_COOKIE)
    response = kernel.query(_BY_FAMILY, request)
    if _RESPONSE.unpack_from(response) != (_ESTABLISHED,):  # the lookup falls back to the listening socket
        raise ConnectionError("the connection has been closed")
    return _TCP_INFO.unpack_from(attribute(response, _RESPONSE.size, _INFO))
