"""Synthesizes TCP packets from a process's reads and writes, using the addresses of the real connection.

Like packets captured at their sender, they have no checksums. Data is not acknowledged, since no ACK was observed.
"""

from __future__ import annotations

import socket
import struct
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.interfaces.ring_scan import LINK_COOKED, LINK_ETHERNET, LINK_RAW, RingColumns
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.processes.finding import Address
    from raft_dissect.values import ProcessEvent

FIN, SYN, RST, PUSH, ACK = 1, 2, 4, 8, 16
_TCP = struct.Struct(">HHIIBBHHH")
_IPV4 = struct.Struct(">BBHHHBBH4s4s")
_IPV6 = struct.Struct(">IHBB16s16s")
_NUMBER, _TTL = 6, 64
_WINDOW = 65535
_ETHERTYPES = {4: b"\x08\x00", 6: b"\x86\xdd"}
_AROUND_ETHERTYPE = {LINK_ETHERNET: (bytes(12), b""), LINK_COOKED: (b"", bytes(6) + b"\xff\xfe" + bytes(10))}
"""The link-layer header bytes before and after the ethertype. Addresses are zero; SLL2 uses ARPHRD_NONE."""
_MAX_HOSTS = 1024
_OLDEST_NS = 5_000_000_000
"""The maximum age of a packet's timestamp, relative to the newest packet.

A packet that was buffered until its connection was identified keeps its original time, but is clamped to this age. A
larger jump back in time would look like a clock change.
"""


AROUND_RECORD = (22, 29, 21)
"""The overhead of a TLS record in bytes: TLS 1.3; TLS 1.2 with AES-GCM; TLS 1.2 with ChaCha20."""


class OnWire(NamedTuple):
    """The position of some plaintext in its encrypted TCP stream."""

    offset: int
    """Encrypted bytes that the process had transferred in this direction since tracing began."""
    is_end: bool
    """Whether the record ends at `offset`, as for received data; otherwise it starts there."""
    back: int
    """Encrypted bytes that the process had transferred in the other direction."""


class Packets:
    """Collects the packets of the next block."""

    needs_wire_offsets = False
    """Whether `put` uses `on_wire`."""

    def __init__(self, received: dict[int, int], link_type: int) -> None:
        """`received` counts the packets of each interface; `link_type` is raw IP, Ethernet or Linux SLL2."""
        self.link_type = link_type
        self._events: list[tuple[int, ProcessEvent]] = []
        """Each event, with the number of packets that precede it."""
        self._received = received
        self._columns = RingColumns()
        self._pieces: list[bytes] = []
        self._size = 0
        self.count = 0
        self.newest_ns = 0
        """The latest packet time since the last clock change."""

    def put(
        self,
        interface: int,
        time_ns: int,
        source: Address,
        destination: Address,
        flags: int,
        sequence: int,
        *,
        acknowledgement: int = 0,
        data: bytes = b"",
        missing: int = 0,
        on_wire: OnWire | None = None,  # noqa: ARG002 - for subclasses that see the real packets
    ) -> None:
        """Add a TCP segment whose `data` is followed by `missing` skipped bytes; sequence numbers wrap at 32 bits."""
        ports = source[1], destination[1]
        numbers = sequence & 0xFFFFFFFF, acknowledgement & 0xFFFFFFFF
        tcp = _TCP.pack(*ports, *numbers, _TCP.size // 4 << 4, flags, _WINDOW, 0, 0)
        packet = _ip_header(source[0], destination[0], len(tcp) + len(data) + missing) + tcp + data
        self.add_ip(interface, time_ns, packet, missing)

    def rule_out(self, local: Address, remote: Address) -> None:
        """Note that a TCP connection is not forwarded to or from a UNIX socket. That matters only to a merger."""

    def put_event(self, event: ProcessEvent) -> None:
        """Add a process event after the packets that were added so far."""
        self._events.append((self.count, event))

    @property
    def is_empty(self) -> bool:
        return not self.count and not self._events

    def add_ip(self, interface: int, time_ns: int, packet: bytes, missing: int = 0) -> None:
        """Add and count an IP packet of a process; `missing` bytes of it were not captured."""
        if self.link_type != LINK_RAW:
            before, after = _AROUND_ETHERTYPE[self.link_type]
            packet = before + _ETHERTYPES[packet[0] >> 4] + after + packet
        self._received[interface] = self._received.get(interface, 0) + 1
        self.add(interface, time_ns, packet, len(packet) + missing)

    def add(self, interface: int, time_ns: int, packet: bytes, original_length: int = 0) -> None:
        """Add a packet unchanged. `original_length` is its length before any truncation."""
        columns, row, length = self._columns, self.count, len(packet)
        if row == columns.room:
            columns.grow()
        columns.starts[row] = self._size
        columns.captured[row] = length
        columns.originals[row] = max(original_length, length)
        columns.interfaces[row] = interface
        if time_ns >= self.newest_ns:
            columns.times[row] = self.newest_ns = time_ns
        else:
            columns.times[row] = max(time_ns, self.newest_ns - _OLDEST_NS)
        self._pieces.append(packet)
        self._size += length
        self.count += 1

    def take(self, frame: int, link_type: int, file: int = 0) -> Iterator[PacketBlock | ProcessEvent]:
        """Yield the items added since the last call, numbered after `frame`. They are valid until the next `put`."""
        block = PacketBlock(self._columns, 0, self.count, b"".join(self._pieces), link_type, frame + 1, file)
        events, self._events = self._events, []
        self._pieces.clear()
        self._size = self.count = begin = 0
        for row, event in events:
            if row > begin:
                yield block.part(begin, row)
            begin = row
            yield event._replace(place=event.place._replace(frame=frame + row))
        if begin < block.end:
            yield block.part(begin, block.end)


def _ip_header(source: str, destination: str, length: int) -> bytes:
    hosts = _packed(source), _packed(destination)
    if ":" in source:
        return _IPV6.pack(6 << 28, length, _NUMBER, _TTL, *hosts)
    return _IPV4.pack(4 << 4 | _IPV4.size // 4, 0, _IPV4.size + length, 0, 0, _TTL, _NUMBER, 0, *hosts)


@lru_cache(maxsize=_MAX_HOSTS)
def _packed(host: str) -> bytes:
    return socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)
