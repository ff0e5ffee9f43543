"""Tests whether full-sized TCP segments reach a member. A path that drops them still passes handshakes and heartbeats.

The test is a TLS handshake whose ClientHello is padded to one full-sized segment and a short one. TCP negotiates the
segment size as it does for Raft, so MSS clamping and path MTU discovery take effect.
"""

from __future__ import annotations

import socket
import ssl
import struct
from contextlib import suppress

from raft_dissect.values.host import PROBE_WINDOW

_CONNECT_SECONDS = 0.9
"""Linux retransmits a SYN after a second, and a path that needs that proves nothing."""
_SECONDS = 1.5
"""Enough for `_RETRANSMISSIONS` at a round-trip time of 100 ms."""
_RETRANSMISSIONS = 3
_MTUS = range(1280, 16_000)
"""A smaller one would change the window that marks the SYN. A larger one is that of loopback."""
_MTU_OPTIONS = {socket.AF_INET: (socket.IPPROTO_IP, 14), socket.AF_INET6: (socket.IPPROTO_IPV6, 24)}
"""The socket options IP_MTU and IPV6_MTU."""
_TCP_INFO = struct.Struct("=28xI68xI16xQ")
"""`struct tcp_info`: selectively acknowledged segments, retransmissions, and acknowledged bytes."""
_RESET_ON_CLOSE = struct.pack("=ii", 1, 0)
_PADDING = "x" * 99
"""An application protocol that no server selects. Each entry takes a further byte for its length."""


def failing_mtu(family: socket.AddressFamily, address: tuple[str, int], context: ssl.SSLContext) -> int | None:
    """Return the route's MTU in bytes if the path drops full-sized segments; None if it does not, or if unknown.

    This changes the ALPN protocols of `context`.
    """
    with suppress(OSError, struct.error), socket.socket(family) as connection:
        if (mtu := _route_mtu(family, address)) not in _MTUS:
            return None
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, PROBE_WINDOW)
        connection.settimeout(_CONNECT_SECONDS)
        connection.connect(address)
        segment = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG)
        context.set_alpn_protocols(["http/1.1", *[_PADDING] * (segment // (len(_PADDING) + 1))])
        connection.settimeout(_SECONDS)
        with context.wrap_socket(connection, do_handshake_on_connect=False) as secured:
            return mtu if _is_stuck(secured) else None
    return None


def _route_mtu(family: socket.AddressFamily, address: tuple[str, int]) -> int:
    """Connecting a UDP socket sends nothing."""
    with socket.socket(family, socket.SOCK_DGRAM) as datagrams:
        datagrams.connect(address)
        return datagrams.getsockopt(*_MTU_OPTIONS[family])


def _is_stuck(connection: ssl.SSLSocket) -> bool:
    """Whether the peer has acknowledged the short segment, but no copy of the full-sized one before it."""
    with suppress(TimeoutError):
        connection.do_handshake()
        return False
    # Otherwise the kernel would keep retransmitting for minutes, and later captures would take that for Raft's.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    selective, retransmissions, acknowledged = _TCP_INFO.unpack(info)
    return bool(selective and retransmissions >= _RETRANSMISSIONS and acknowledged <= 1)  # the SYN may count as one
