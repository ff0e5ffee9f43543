"""The same traffic as production networks carry it: inside TLS or VXLAN, or as other capture tools record it.

Each wrapper takes Ethernet, IPv4 and TCP without options, loss or reordering, as `traffic.py` makes them.
"""

from __future__ import annotations

import struct
from functools import lru_cache
from heapq import merge
from itertools import islice
from typing import TYPE_CHECKING

import shapes
from traffic import ACK, FIN_ACK, LEADER, MSS, PORT, PUSH_ACK, SYN, SYN_ACK, host_of, tcp_packet

if TYPE_CHECKING:
    from collections.abc import Iterator

    from shapes import Timed

LINUX_SLL2 = 276
"""The link type of `tcpdump -i any`."""
_IP, _TCP, _PAYLOAD = 14, 34, 54
"""Offsets in a packet."""
_OPENING = 100
"""Packets that a capture without handshakes lacks."""
_CHANGE_CIPHER, _HANDSHAKE, _APPLICATION_DATA = 20, 22, 23
_AEAD = 17
"""Bytes that TLS 1.3 adds to the content of a record."""
_LARGEST_RECORD = 16 * 1024
_PUSH = 8
_DAY = 86_400_000_000
"""Microseconds."""


def _record(size: int, kind: int = _APPLICATION_DATA) -> bytes:
    return struct.pack(">BHH", kind, 0x0303, size) + b"\xa5" * size


@lru_cache(maxsize=16)
def _sealed(size: int) -> bytes:
    """The TLS 1.3 records for `size` bytes of plaintext."""
    return b"".join(_record(min(size - start, _LARGEST_RECORD) + _AEAD) for start in range(0, size, _LARGEST_RECORD))


def in_tls(packets: Timed) -> Timed:
    """Each message as TLS records, in a capture that began after the handshakes. Pure ACKs are kept."""
    sequences: dict[bytes, int] = {}
    unsent: dict[bytes, int] = {}
    for time, packet, completed in islice(packets, _OPENING, None):
        hosts, (source, destination) = packet[26:_TCP], struct.unpack_from(">HH", packet, _TCP)
        key, reverse = packet[26:38], hosts[4:] + hosts[:4] + packet[36:38] + packet[_TCP:36]
        if len(packet) == _PAYLOAD:
            yield time, tcp_packet(hosts, source, destination, 1, sequences.get(reverse, 1), ACK, b""), 0
            continue
        unsent[key] = unsent.get(key, 0) + len(packet) - _PAYLOAD
        stream = _sealed(unsent.pop(key)) if completed else b""
        for start in range(0, len(stream), MSS):
            data, sequence = stream[start : start + MSS], sequences.get(key, 1)
            sequences[key] = (sequence + len(data)) & 0xFFFFFFFF
            yield time, tcp_packet(hosts, source, destination, sequence, 1, PUSH_ACK, data), 0


def tls_clients(count: int) -> Timed:
    """Encrypted heartbeats, and ten clients a second that connect to the leader, send one request and close."""
    clients = (packet for number in range(count) for packet in _client(number, number * 100_000))
    return merge(in_tls(shapes.days((count * 100_000 + 20_000_000) / _DAY)), clients, key=lambda item: item[0])


def _client(number: int, time: int) -> Timed:
    hosts, port = bytes((10, 0, 1, number % 200 + 1)) + host_of(LEADER), 20_000 + number % 40_000
    ends = {True: (hosts, port, PORT), False: (hosts[4:] + hosts[:4], PORT, port)}
    sequences = {True: number * 100_000 & 0x7FFFFFFF, False: 7}
    for step, (by_client, flags, data) in enumerate(_exchange()):
        yield (
            time + 100 * step,
            tcp_packet(*ends[by_client], sequences[by_client], sequences[not by_client], flags, data),
            0,
        )
        sequences[by_client] += len(data) or flags != ACK


def _exchange() -> Iterator[tuple[bool, int, bytes]]:
    """Sender, flags and payload of a TLS 1.3 handshake with a client certificate, a leader probe, and the close."""
    cipher = _record(1, _CHANGE_CIPHER)
    yield from ((True, SYN, b""), (False, SYN_ACK, b""), (True, ACK, b""))
    yield True, PUSH_ACK, _record(250, _HANDSHAKE)
    yield False, PUSH_ACK, _record(122, _HANDSHAKE) + cipher + b"".join(map(_record, (23, 62, 600, 120, 53)))
    yield True, PUSH_ACK, cipher + b"".join(map(_record, (600, 120, 53)))
    yield from ((True, PUSH_ACK, _sealed(8)) for _ in range(3))
    yield False, PUSH_ACK, _sealed(32)
    yield True, PUSH_ACK, _sealed(2)
    yield from ((True, FIN_ACK, b""), (False, FIN_ACK, b""), (True, ACK, b""))


def in_vxlan(packets: Timed) -> Timed:
    """Each packet inside VXLAN, as Flannel sends it."""
    for time, packet, completed in packets:
        hosts = bytes((10, 1, 0, packet[29], 10, 1, 0, packet[33]))
        outer = struct.pack(">BBHHHBBH", 0x45, 0, 36 + len(packet), 0, 0, 64, 17, 0) + hosts
        tunnel = struct.pack(">HHHHII", 50_000, 8472, 16 + len(packet), 0, 8 << 24, 256)
        yield time, packet[:_IP] + outer + tunnel + packet, completed


def on_any_interface(packets: Timed) -> Timed:
    """Each packet with the header of `LINUX_SLL2`."""
    for time, packet, completed in packets:
        yield time, struct.pack(">HHIHBB8s", 0x0800, 0, 2, 1, 0, 6, packet[6:12]) + packet[_IP:], completed


def from_process(packets: Timed) -> Timed:
    """Each packet as `--process` synthesizes it from a system call: data lack the ACK flag."""
    for time, packet, completed in packets:
        has_data = len(packet) > _PAYLOAD
        yield time, packet[:47] + bytes([_PUSH]) + packet[48:] if has_data else packet, completed
