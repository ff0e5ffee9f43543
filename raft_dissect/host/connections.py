"""Reads the age, losses, stalls and round-trip time of a server's connections, which show earlier trouble.

Source: sock_diag(7), linux/inet_diag.h and linux/tcp.h. Nothing is sent to the network.
"""

from __future__ import annotations

import math
import socket
import struct
import sys
from contextlib import closing, suppress
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.interfaces.netlink import NetlinkSocket, attribute
from raft_dissect.values.host import PeerHistory

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.capture.processes.finding import Ends

_SOCK_DIAG, _BY_FAMILY, _INFO, _MEMORY = 4, 20, 2, 7
_ESTABLISHED, _SYN_SENT = 1, 2
_REQUEST = struct.Struct("!BBB5xHH16s16s4x8s")
"""`struct inet_diag_req_v2`: family, protocol, extensions, both ports, both addresses and the cookie."""
_NO_COOKIE = b"\xff" * 8
_MESSAGE_BYTES = 72
"""The size of `struct inet_diag_msg`, which precedes the attributes."""
_TCP_INFO = struct.Struct("=44xI4xI12xI28xI52xI")
"""`struct tcp_info` of Linux 4.6: milliseconds since data was sent and received, the smoothed round-trip time in
microseconds, retransmissions, and data segments."""
_ACTIVE_MS = 5000
"""An idle connection keeps an old round-trip time."""
_DUPLICATES = slice(216, 220)
"""`tcpi_dsack_dups` of Linux 4.19: the retransmissions that the peer reported as unnecessary."""
_RECOVERIES, _RECOVERY_MS = slice(242, 244), slice(244, 248)
"""`tcpi_total_rto_recoveries` and `tcpi_total_rto_time` of Linux 6.7."""
_SENDING = struct.Struct("=BxBxB19xI8xI60xI40xI")
"""`struct tcp_info`: the fields of `_Sending`, except the window."""
_WINDOW = slice(228, 232)
"""`tcpi_snd_wnd` of Linux 5.4: the peer's receive window."""
_MIN_FAILURES = 2
_EXCHANGE = struct.Struct("=44xI4xI64xQ24xII")
"""`struct tcp_info`: the fields of `_Exchange`."""
_HELLO_BYTES = range(200, 4096)
"""The size of a ClientHello. Without TLS, the first write is shorter, and a Raft connection never receives data."""
_MIN_SEGMENT_BYTES = 1200
_STATE = slice(1, 2)
_UNREAD = slice(56, 60)
"""`idiag_rqueue` in `struct inet_diag_msg`: the bytes that have arrived in order, and that the process has not read."""
_UNACKNOWLEDGED = slice(60, 64)
"""`idiag_wqueue`: the bytes that the process has written, and that the peer has not acknowledged."""
_QUEUED = slice(0, 4)
"""`SK_MEMINFO_RMEM_ALLOC`: the memory of all received segments, including those behind a gap."""
_RECEIVING = struct.Struct("=B51xII")
"""`struct tcp_info`: the state, and the milliseconds since data arrived in order, and since an ACK did."""


class _Sending(NamedTuple):
    state: int
    timeouts: int
    backoff: int
    """How often the timer has doubled. A full queue on this host does not double it."""
    in_flight: int
    retransmitted: int
    """The segments in flight whose latest retransmission has left TCP without an error."""
    retransmissions: int
    """All attempts, including the failed ones."""
    unsent_bytes: int


class _Exchange(NamedTuple):
    sent_ms: int
    """The time since data was last sent."""
    received_ms: int
    acknowledged_bytes: int
    segments_in: int
    """The data segments, including those that arrived out of order."""
    segments_out: int

    @property
    def silent_ms(self) -> float:
        """The time since data was last received. The kernel counts from the start of a connection that had none."""
        return self.received_ms if self.segments_in else math.inf

    @property
    def awaits_server_hello(self) -> bool:
        """Whether the peer's host has acknowledged one write of a ClientHello's size, and has sent no data."""
        is_one_write = self.segments_out <= 1 + self.acknowledged_bytes // _MIN_SEGMENT_BYTES
        return is_one_write and self.acknowledged_bytes in _HELLO_BYTES and not self.segments_in


class _TcpInfo(NamedTuple):
    sent_ms: int
    received_ms: int
    round_trip_us: int
    retransmissions: int
    segments: int
    stalls: int = 0
    stalled_ms: int = 0


def peer_history(address: str, connections: Sequence[Ends]) -> PeerHistory | None:
    """Sum up all connections with one member's host. Call this in their network namespace.

    Return None if there are none, or if the kernel does not describe each of them.
    """
    with suppress(OSError, struct.error, ValueError), closing(NetlinkSocket(_SOCK_DIAG)) as kernel:
        found = [_tcp_info(kernel, ends) for ends in connections]
        # One old stall inflates the average of a connection that sends rarely, so the busiest one decides.
        busiest = max((info for info in found if info.sent_ms < _ACTIVE_MS), key=attrgetter("segments"), default=None)
        worst = max(found, key=attrgetter("stalled_ms"))  # one outage stalls all connections at once
        return PeerHistory(
            address=address,
            quiet_ms=max(max(info.sent_ms, info.received_ms) for info in found),
            segments=sum(info.segments for info in found),
            retransmissions=sum(info.retransmissions for info in found),
            round_trip_ms=0 if busiest is None else busiest.round_trip_us // 1000,
            stalls=worst.stalls,
            stalled_ms=worst.stalled_ms,
        )
    return None


def handshake_wait_ms(connections: Sequence[Ends]) -> int:
    """Return how long some connections to one listener have awaited a TLS handshake; 0 if none does.

    A handshake counts only if none of them has received data since. Call this in their network namespace.
    """
    found = _exchanges(connections)
    answered_ms = min((exchange.silent_ms for exchange in found), default=0)
    waits = (exchange.sent_ms for exchange in found if exchange.awaits_server_hello)
    return max((wait_ms for wait_ms in waits if wait_ms < answered_ms), default=0)


def silence_ms(connections: Sequence[Ends]) -> float:
    """Return the time since any of some connections received data; infinite if none ever has, and 0 if unknown.

    Call this in their network namespace.
    """
    return min((exchange.silent_ms for exchange in _exchanges(connections)), default=0)


def gap_wait_ms(connections: Sequence[Ends]) -> int:
    """Return how long some connection has awaited a missing segment from a peer that still responds; 0 if none does.

    Call this in their network namespace.
    """
    if connections:
        with suppress(OSError), closing(NetlinkSocket(_SOCK_DIAG)) as kernel:
            return max(_gap_wait_ms(kernel, ends) for ends in connections)
    return 0


def _gap_wait_ms(kernel: NetlinkSocket, ends: Ends) -> int:
    with suppress(OSError, struct.error, ValueError):
        message = _describe(kernel, ends, _INFO, _MEMORY)
        state, data_ms, ack_ms = _RECEIVING.unpack_from(attribute(message, _MESSAGE_BYTES, _INFO))
        has_gap = any(attribute(message, _MESSAGE_BYTES, _MEMORY)[_QUEUED]) and not any(message[_UNREAD])
        return data_ms if state == _ESTABLISHED and has_gap and ack_ms < _ACTIVE_MS else 0
    return 0


def _exchanges(connections: Sequence[Ends]) -> list[_Exchange]:
    if connections:
        with suppress(OSError), closing(NetlinkSocket(_SOCK_DIAG)) as kernel:
            return [exchange for ends in connections if (exchange := _exchange(kernel, ends))]
    return []


def _exchange(kernel: NetlinkSocket, ends: Ends) -> _Exchange | None:
    with suppress(OSError, struct.error, ValueError):
        data = _query(kernel, ends)
        return _Exchange(*_EXCHANGE.unpack_from(data)) if data[:1] == bytes([_ESTABLISHED]) else None
    return None


def has_unacknowledged_data(ends: Ends) -> bool:
    """Whether a connection holds data for its peer; False if it is unknown. Call this in its network namespace."""
    with suppress(OSError, ValueError), closing(NetlinkSocket(_SOCK_DIAG)) as kernel:
        message = _describe(kernel, ends)
        return message[_STATE] == bytes([_ESTABLISHED]) and any(message[_UNACKNOWLEDGED])
    return False


def unsent(connections: Sequence[Ends]) -> list[Ends]:
    """Return the connections whose packets this host fails to send. Call this in their network namespace.

    An outbound firewall rule, a routing rule and a missing route all return an error to TCP. Loss elsewhere does not.
    """
    with suppress(OSError), closing(NetlinkSocket(_SOCK_DIAG)) as kernel:
        return [ends for ends in connections if _fails_to_send(kernel, ends)]
    return []


def _fails_to_send(kernel: NetlinkSocket, ends: Ends) -> bool:
    with suppress(OSError, struct.error, ValueError):
        data = _query(kernel, ends)
        found = _Sending(*_SENDING.unpack_from(data))
        if found.state == _SYN_SENT:
            # A timeout without an attempt means that the previous copy is still queued, as for an ARP reply.
            return found.retransmissions >= max(found.timeouts, _MIN_FAILURES) and not found.retransmitted
        is_held = found.unsent_bytes > 0 and not found.in_flight and any(data[_WINDOW])
        return is_held and found.backoff >= _MIN_FAILURES
    return False


def _tcp_info(kernel: NetlinkSocket, ends: Ends) -> _TcpInfo:
    data = _query(kernel, ends)
    if data[:1] != bytes([_ESTABLISHED]):  # the lookup falls back to the listening socket
        raise ConnectionError("the connection has been closed")
    # The fields that an older kernel lacks count as 0.
    unnecessary, *stalls = (int.from_bytes(data[at], sys.byteorder) for at in (_DUPLICATES, _RECOVERIES, _RECOVERY_MS))
    info = _TcpInfo(*_TCP_INFO.unpack_from(data), *stalls)
    return info._replace(retransmissions=max(info.retransmissions - unnecessary, 0))


def _query(kernel: NetlinkSocket, ends: Ends) -> bytes:
    """Return a connection's `struct tcp_info`."""
    return attribute(_describe(kernel, ends, _INFO), _MESSAGE_BYTES, _INFO)


def _describe(kernel: NetlinkSocket, ends: Ends, *attributes: int) -> bytes:
    """Return a connection's `struct inet_diag_msg`, followed by attributes."""
    family = socket.AF_INET6 if ":" in ends.remote[0] else socket.AF_INET
    packed = (socket.inet_pton(family, host) for host, _ in (ends.local, ends.remote))
    ports = ends.local[1], ends.remote[1]
    wanted = sum(1 << (number - 1) for number in attributes)
    return kernel.query(_BY_FAMILY, _REQUEST.pack(family, socket.IPPROTO_TCP, wanted, *ports, *packed, _NO_COOKIE))
