"""Tests whether full-sized TCP segments reach a member. A path that drops them still passes handshakes and heartbeats.

The test is a TLS handshake whose ClientHello is padded to full-sized segments and a short one. TCP negotiates the
segment size as it does for Raft, so MSS clamping and path MTU discovery take effect.
"""

from __future__ import annotations

import select
import socket
import ssl
import struct
from contextlib import suppress

from raft_dissect.values.host import PROBE_PADDING, PROBE_WINDOW

_CONNECT_SECONDS = 0.9
"""Linux retransmits a SYN after a second, and a path that needs that proves nothing."""
_SECONDS = 1.5
"""Enough for `_RETRANSMISSIONS` at a round-trip time of 100 ms."""
_RETRANSMISSIONS = 3
_MTUS = range(1280, 16_000)
"""A smaller one would change the window that marks the SYN. A larger one is that of loopback."""
_ENTRY_BYTES = len(PROBE_PADDING) + 1
_MIN_ENTRIES = 6
"""OpenSSL itself pads a ClientHello of under 512 bytes, which hides its size."""
_MTU_OPTIONS = {socket.AF_INET: (socket.IPPROTO_IP, 14), socket.AF_INET6: (socket.IPPROTO_IPV6, 24)}
"""The socket options IP_MTU and IPV6_MTU."""
_TCP_INFO = struct.Struct("=24xII36xI28xI16xQ")
"""`struct tcp_info`: segments in flight, those with a SACK, round-trip time, retransmissions, bytes acknowledged."""
_IDLE_LINK_MICROSECONDS = 20_000
"""A full queue on this host would refuse large packets too, but would also have delayed the SYN."""
_RESET_ON_CLOSE = struct.pack("=ii", 1, 0)


def failing_mtu(
    family: socket.AddressFamily, address: tuple[str, int], context: ssl.SSLContext, *, completes: bool
) -> int | None:
    """Return the route's MTU in bytes if the path drops full-sized segments; None if it does not, or if unknown.

    This changes the ALPN protocols of `context`. `completes` is whether to finish the handshake. LXD logs an unfinished
    one. go-dqlite ends a finished one with an alert, which releases that lack this probe take for a bad certificate.
    """
    with suppress(OSError, struct.error), socket.socket(family) as connection:
        if (mtu := _route_mtu(family, address)) not in _MTUS:
            return None
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, PROBE_WINDOW)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.settimeout(_CONNECT_SECONDS)
        connection.connect(address)
        _pad(context, connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG))
        with context.wrap_socket(connection, do_handshake_on_connect=False) as secured:
            if not _gets_response(secured):
                return mtu if _is_stuck(secured) else None
            if completes:
                secured.settimeout(_SECONDS)
                secured.do_handshake()
    return None


def _pad(context: ssl.SSLContext, segment: int) -> None:
    """Make the last segment of the ClientHello short enough for any path. Post-quantum keys alone fill 1,200 bytes."""
    protocols, hello = ["http/1.1", *[PROBE_PADDING] * _MIN_ENTRIES], ssl.MemoryBIO()
    context.set_alpn_protocols(protocols)
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), hello).do_handshake()
    entries = -hello.pending % segment // _ENTRY_BYTES + 2
    context.set_alpn_protocols([*protocols, *[PROBE_PADDING] * entries])


def _route_mtu(family: socket.AddressFamily, address: tuple[str, int]) -> int:
    """Connecting a UDP socket sends nothing."""
    with socket.socket(family, socket.SOCK_DGRAM) as datagrams:
        datagrams.connect(address)
        return datagrams.getsockopt(*_MTU_OPTIONS[family])


def _gets_response(connection: ssl.SSLSocket) -> bool:
    """Send the ClientHello, and wait for the response without reading it."""
    connection.setblocking(False)
    # The handshake would continue at once if the response were already there.
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
    with suppress(ssl.SSLWantReadError):
        connection.do_handshake()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
    waiting = select.poll()
    waiting.register(connection, select.POLLIN)
    return bool(waiting.poll(1000 * _SECONDS))


def _is_stuck(connection: ssl.SSLSocket) -> bool:
    """Whether the peer has acknowledged the short segment, but no copy of the full-sized one before it.

    If the first hop is a virtual link, such as a container's, it refuses the segment, which TCP then holds as unsent.
    """
    # Otherwise the kernel would keep retransmitting for minutes, and later captures would take that for Raft's.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    in_flight, selective, round_trip, retransmissions, acknowledged = _TCP_INFO.unpack(info)
    is_lost = selective > 0 and retransmissions >= _RETRANSMISSIONS
    is_refused = not in_flight and round_trip < _IDLE_LINK_MICROSECONDS
    return bool(acknowledged <= 1 and (is_lost or is_refused))  # the SYN may count as one
