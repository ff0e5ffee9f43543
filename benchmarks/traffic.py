"""Building blocks of the benchmark captures: a small cluster's messages in Ethernet, IPv4 and TCP."""

from __future__ import annotations

import struct
import sys
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from raft_dissect import wire  # the checkout must be found first
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterator

    Packets = Iterator[tuple[bytes, int]]
    """Packets, each with the number of messages that end in it."""

PORT = 9001
MSS = 1448
OFFLOAD = 64_000
LEADER = 1
FOLLOWERS = (2, 3)
LAYOUT = "c-0.18.0"
TERM = 2
SYN, PUSH_ACK, ACK, SYN_ACK, FIN_ACK = 2, 24, 16, 18, 17
_IP = struct.Struct(">BBHHHBBH4s4s")
_TCP = struct.Struct(">HHIIBBHHH")


def host_of(server: int) -> bytes:
    """The address of a server."""
    return bytes((10, 0, 0, server))


class Flow:
    """One connection from one host to another, which carries data one way."""

    def __init__(self, sender: bytes, receiver: bytes, port: int, sequence: int) -> None:
        self._out = sender + receiver, port, PORT
        self._back = receiver + sender, PORT, port
        self._sequence = sequence

    def syn(self) -> bytes:
        """The packet that opens the connection."""
        return self.packet(b"", SYN)

    def syn_ack(self) -> bytes:
        """The receiver's SYN-ACK."""
        return tcp_packet(*self._back, 0, self._sequence, SYN_ACK, b"")

    def packet(self, data: bytes, flags: int = PUSH_ACK) -> bytes:
        """A packet with the next bytes of the stream."""
        sequence = self._sequence
        self._sequence = (sequence + (len(data) or (flags == SYN))) & 0xFFFFFFFF
        return tcp_packet(*self._out, sequence, 1, flags, data)

    def at(self, offset: int, data: bytes) -> bytes:
        """A packet `offset` bytes ahead of the stream's position, which does not advance."""
        return tcp_packet(*self._out, (self._sequence + offset) & 0xFFFFFFFF, 1, PUSH_ACK, data)

    def acknowledgement(self) -> bytes:
        """The receiver's acknowledgement of all that was sent."""
        return tcp_packet(*self._back, 1, self._sequence, ACK, b"")


def tcp_packet(ends: bytes, source: int, destination: int, sequence: int, ack: int, flags: int, data: bytes) -> bytes:
    """One packet; `ends` are the source and destination address."""
    tcp = _TCP.pack(source, destination, sequence, ack, 0x50, flags, 65535, 0, 0)
    return _lower_headers(ends, len(data)) + tcp + data


@lru_cache(maxsize=64)
def _lower_headers(ends: bytes, size: int) -> bytes:
    """The Ethernet and IP headers for `size` bytes of payload."""
    ethernet = b"\x02\0\0\0\0" + ends[7:8] + b"\x02\0\0\0\0" + ends[3:4] + b"\x08\0"
    # With segmentation offload, the length field is 0.
    length = 40 + size if size < 65_000 else 0
    return ethernet + _IP.pack(0x45, 0, length, 0, 0x4000, 64, 6, 0, ends[:4], ends[4:])


class Cluster:
    """The traffic between leader 1 and two followers."""

    def __init__(self) -> None:
        pairs = [(LEADER, f) for f in FOLLOWERS] + [(f, LEADER) for f in FOLLOWERS]
        self.flows = {
            (sender, receiver): Flow(
                host_of(sender), host_of(receiver), 40_000 + number, 1_000_000 * sender + 1000 * receiver
            )
            for number, (sender, receiver) in enumerate(pairs)
        }
        self.index = 1
        """The leader's last log index."""

    def opening(self) -> Packets:
        """The start of all connections, up to their handshakes."""
        for (sender, _), flow in self.flows.items():
            yield flow.syn(), 0
            yield flow.packet(handshake(sender)), 0

    def append(self, data: bytes) -> bytes:
        """An AppendEntries message with the last entry of the log, or a heartbeat."""
        before = self.index - bool(data)
        fields = {"term": TERM, "prev_log_index": before, "prev_log_term": TERM, "leader_commit": before}
        entries = [(TERM, table.COMMAND, data)] if data else []
        return wire.encode_message(table.APPEND_ENTRIES, fields, layout=LAYOUT, entries=entries)

    def result(self) -> bytes:
        """An AppendEntriesResult message: the follower has the whole log."""
        fields = {"term": TERM, "last_log_index": self.index}
        return wire.encode_message(table.APPEND_ENTRIES_RESULT, fields, layout=LAYOUT)


def handshake(server: int) -> bytes:
    """The handshake of a server."""
    return wire.encode_handshake("raft", server, f"10.0.0.{server}:{PORT}")


def snapshot(index: int, block: bytes, size: int, segment: int) -> Iterator[bytes]:
    """The segments of an InstallSnapshot whose payload repeats `block` up to `size` bytes."""
    servers = [wire.ConfigurationServer(id_, f"10.0.0.{id_}:{PORT}", table.VOTER) for id_ in (LEADER, *FOLLOWERS)]
    fields = {"term": TERM, "last_index": index, "last_term": TERM, "conf_index": 1}
    empty, short = (
        wire.encode_message(table.INSTALL_SNAPSHOT, fields, layout=LAYOUT, configuration=servers, data=data)
        for data in (b"", b"x")
    )
    # The payload is never built in memory. Its size field is the word in which these two messages differ.
    word = next(at for at, (one, other) in enumerate(zip(empty, short, strict=False)) if one != other)
    head = empty[:word] + struct.pack("<Q", size) + empty[word + 8 :]
    block += block[:segment]
    yield head + block[: min(size, segment - len(head))]
    for start in range(segment - len(head), size, segment):
        begin = start % (len(block) - segment)
        yield block[begin : begin + min(segment, size - start)]


def small_messages(messages: int) -> Packets:
    """Small messages: each in a packet of its own, each acknowledged by another packet.

    Every entry goes to both followers, and every fourth pair of messages to them is a pair of heartbeats.
    """
    cluster = Cluster()
    yield from cluster.opening()
    for number in range(messages):
        follower = FOLLOWERS[number // 2 % 2]
        heartbeat = number // 4 % 4 == 0
        if number % 2 == 0:
            cluster.index += number % 4 == 0 and not heartbeat
            flow, message = cluster.flows[LEADER, follower], cluster.append(b"" if heartbeat else b"command!")
        else:
            flow, message = cluster.flows[follower, LEADER], cluster.result()
        yield flow.packet(message), 1
        yield flow.acknowledgement(), 0
