"""Insert the plaintext recorded in a process into the encrypted packets that carried it.

The packets keep their headers and timestamps, which preserves the evidence about the network: round-trip times,
retransmissions, and which side closed. Plaintext is emitted in synthesized packets if no matching packet arrives in
time, or if it did not cross a captured interface.
"""

from __future__ import annotations

import socket
import struct
from functools import lru_cache
from heapq import heappop, heappush
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.processes.packets import AROUND_RECORD, PUSH, Packets
from raft_dissect.streams.directions import is_later
from raft_dissect.streams.segments import ACK, FIN, NO_STAMP, RST, SYN, Segment, decode_segment, reverse_key
from raft_dissect.tls.rewriting import Positions, rewritten_ip
from raft_dissect.util.bounded import trim
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import ProcessEvent

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.processes.finding import Address
    from raft_dissect.capture.processes.packets import OnWire
    from raft_dissect.tls.bulk import BulkTransfers
    from raft_dissect.values import Packet
    from raft_dissect.values.batches import PacketBlock

HOLD_NS = 500_000_000
"""How long a packet is held to wait for its plaintext, and vice versa."""
_SAME_NS = 50_000_000
"""Maximum time between a packet on the interface and the read or write of its content in the process."""
_SETTLED_NS = HOLD_NS // 2
"""The age of a packet at which all of its process records have arrived, but none has been released yet."""
_MAX_CANDIDATES = 16
"""Maximum number of candidate alignments kept. One is enough if no packet was delayed."""
_MAX_CONNECTIONS = 4096
MAX_QUEUED = 48 << 20
"""Memory limit in bytes for held packets and records. Above it, the oldest are released early."""
_ITEM_BYTES = 600
"""The memory overhead of a held item in bytes, excluding its data."""
_MAX_UNPLACED = 32
_MAX_PLAINTEXT = 128 << 10
"""Maximum bytes of plaintext that one packet can complete. This is exceeded only if the capture dropped packets."""
_BLOCK_PACKETS, _BLOCK_BYTES = 1024, 1 << 20
_FLAGS_OFFSET = 13
_MASK = 0xFFFFFFFF
_FAR_AWAY = 1 << 31


class _Captured(NamedTuple):
    """A packet captured on an interface."""

    packet: Packet
    segment: Segment | None
    interface: int


class _Record:
    """One read, write or connection event of a process, numbered like a TCP segment."""

    __slots__ = (
        "acknowledgement",
        "data",
        "direction",
        "flags",
        "is_emitted",
        "is_late",
        "missing",
        "on_wire",
        "place",
        "time_ns",
    )

    def __init__(
        self,
        direction: _Direction,
        time_ns: int,
        flags: int,
        sequence: int,
        acknowledgement: int,
        data: bytes,
        on_wire: OnWire | None,
    ) -> None:
        self.direction = direction
        self.time_ns = time_ns
        self.flags = flags
        self.place = sequence - 1
        """Offset of its first byte in the direction's plaintext."""
        self.acknowledgement = acknowledgement
        self.data = data
        self.on_wire = on_wire
        self.is_emitted = self.is_late = False
        self.missing = 0
        """The number of skipped bytes after `data`."""

    @property
    def size(self) -> int:
        return len(self.data) + self.missing

    @property
    def may_be_unsent(self) -> bool:
        """Whether a later packet may carry this record. That of a record which the process has read came before it."""
        return self.on_wire is not None and not self.on_wire.is_end and self.direction.is_carried

    def is_due(self, end: int) -> bool:
        """Whether a packet that ends at wire offset `end` carries or completes some of this record."""
        return self.on_wire is not None and self.on_wire.offset < end + self.on_wire.is_end

    @property
    def wire_end(self) -> int:
        """The earliest wire offset by which the whole record has been sent; 0 if unknown."""
        return 0 if self.on_wire is None else self.on_wire.offset + (0 if self.on_wire.is_end else self.size)

    def split(self, end: int) -> _Record | None:
        """Detach the part that was sent before wire offset `end`; None if that part is the whole record."""
        if self.on_wire is None or self.wire_end <= end:
            return None
        size = end - self.on_wire.offset
        head = _Record(
            self.direction, self.time_ns, self.flags, self.place + 1, self.acknowledgement, self.data[:size], None
        )
        self.place, self.data, self.on_wire = self.place + size, self.data[size:], self.on_wire._replace(offset=end)
        return head


class _Direction:
    """One direction of a connection that is recorded in a process."""

    def __init__(self, source: Address, destination: Address, interface: int) -> None:
        self.source, self.destination = source, destination
        self.interface = interface
        self.back = self
        self.is_new = self.is_opened = False
        """Whether the process saw the connection start, and whether its SYN was captured."""
        self.ended_ns = NEVER_NS
        """When the process saw the connection end. This identifies the closing side better than the packets do."""
        self.first = 1
        """Sequence number of the first plaintext byte."""
        self.begin: int | None = None
        """Sequence number of the first wire byte that the process counted; None until it is known."""
        self.passed: int | None = None
        """Sequence number of the last segment that was emitted as ciphertext, until an ACK of it is emitted."""
        self.seen = 0
        """Wire offset after the latest packet."""
        self.newest = 0, NO_STAMP
        """The IP identification and the TCP timestamp of that packet."""
        self.next: int | None = None
        """Plaintext offset after the emitted data; None until some is emitted."""
        self.waiting: list[_Record] = []
        """Plaintext that has not been emitted yet, in either a real or a synthesized packet."""
        self._since = self._marked = 0
        self._positions = Positions(0)
        self._unplaced: list[tuple[int, Segment]] = []
        """Packets, with their times, that can be used to determine the alignment."""
        self._may_begin: set[tuple[int, int]] = set()

    @property
    def is_carried(self) -> bool:
        """Whether both directions are aligned, so that plaintext can be matched to packets."""
        return self.begin is not None and self.back.begin is not None

    def open(self, first: int) -> None:
        """Set the first sequence number, from the SYN."""
        self.is_opened = True
        self.first = self.begin = first

    def takes_last_ack(self, response: Segment) -> bool:
        """Whether a packet is the first bare ACK of the emitted ciphertext, which would otherwise seem to be lost."""
        if self.passed is None or self.is_carried or response.length or response.flags != ACK:
            return False
        is_acknowledged = 0 < response.acknowledgement - self.passed & _MASK < _FAR_AWAY
        self.passed = None if is_acknowledged else self.passed
        return is_acknowledged

    def note(self, time_ns: int, segment: Segment) -> None:
        """Keep a packet for alignment. Duplicates are skipped, and the segments of one write are joined."""
        last_ns, last = self._unplaced[-1] if self._unplaced else (0, None)
        if last is not None and not _is_pushed(last) and segment.sequence == last.sequence + last.length & _MASK:
            self._unplaced[-1] = last_ns, segment.following(last)
        elif (last is None or last.sequence != segment.sequence) and len(self._unplaced) < _MAX_UNPLACED:
            self._unplaced.append((time_ns, segment))

    def align(self, until_ns: int) -> bool:
        """Determine the sequence number at which the process began counting, from the packets up to `until_ns`.

        Each packet is matched with the plaintext of compatible length that is nearest in time, and two matches must
        agree. Returns true if there is nothing left to examine.
        """
        while self._unplaced and self._unplaced[0][0] <= until_ns and self.begin is None:
            place = self._candidate_alignment(*self._unplaced.pop(0))
            if place in self._may_begin:
                self.begin, self.back.begin = place
            elif place is not None:
                self._may_begin = {place, *list(self._may_begin)[:_MAX_CANDIDATES]}
        if self.begin is not None:
            self._unplaced.clear()
        return not self._unplaced

    def _candidate_alignment(self, time_ns: int, segment: Segment) -> tuple[int, int] | None:
        """Return the alignment of both directions, assuming the packet carries the nearest compatible plaintext."""
        near = [
            (abs(time_ns - record.time_ns), number)
            for number, record in enumerate(self.waiting)
            if segment.length - len(record.data) in AROUND_RECORD
        ]
        apart_ns, number = min(near, default=(NEVER_NS, 0))
        if apart_ns >= _SAME_NS:
            return None
        on_wire, *others = (record.on_wire for record in self.waiting[number : number + 2])
        if on_wire is None or on_wire in others:  # unknown, or one read spans several records
            return None
        begin = segment.sequence + segment.length * on_wire.is_end - on_wire.offset
        return begin & _MASK, segment.acknowledgement - on_wire.back & _MASK

    def place(self, sequence: int) -> int:
        """Convert a sequence number near the latest one to a wire offset."""
        ahead = sequence - (self.begin or 0) - self.seen & _MASK
        return self.seen + (ahead - _MASK - 1 if ahead > _MASK >> 1 else ahead)

    def clear(self, place: int) -> int:
        """Convert a wire offset to a plaintext offset."""
        return self._since + self._positions.interpolated(max(place, 0))

    def renumber(self, sequence: int) -> int:
        """Convert a sequence number on the wire to that of the plaintext, without wrapping it."""
        return self.first + self.clear(self.place(sequence))

    def unfit(self, end: int) -> list[_Record]:
        """Return the records that are due at wire offset `end`, but cannot go into the packet that ends there.

        A packet holds contiguous bytes, so the result includes every record up to the last skipped or dropped byte.
        """
        count = size = 0
        expected = self.next
        for number, record in enumerate(self.waiting, 1):
            if not record.is_due(end):
                break
            size += record.size
            if record.missing or size > _MAX_PLAINTEXT or expected not in (None, record.place):
                count = number
            expected = record.place + record.size
        return self.waiting[:count]

    def take_plaintext(self, end: int) -> bytes:
        """Consume and return the plaintext carried by a packet that ends at wire offset `end`."""
        self.seen = end
        data = b""
        while self.waiting:
            record = self.waiting[0]
            if not record.is_due(end) or self.next not in (None, record.place):
                break  # the record belongs to a later packet, or earlier plaintext was lost
            if (head := record.split(end)) is not None:
                record = head
                self.waiting.insert(0, head)
            data += record.data
            self.consume(record)
        return data

    def consume(self, record: _Record) -> None:
        """Mark plaintext as emitted, in either a real or a synthesized packet."""
        record.is_emitted = True
        self.waiting.remove(record)
        if self.next is None:
            self.next = self._since = record.place
        end = record.place + record.size
        # Plaintext without a captured packet is placed after all packets so far, so their ACKs and retransmissions do
        # not cover it. Ciphertext is never shorter than its plaintext, which bounds a record whose offset is unknown.
        self._marked = max(self._marked + record.size * (record.on_wire is None), self.seen, record.wire_end)
        self._positions.add(self._marked, end - self.next)
        self.next = end


class PlaintextMerger(Packets):
    """Merges packets from interfaces with plaintext from processes, and emits packets in time order."""

    needs_wire_offsets = True

    def __init__(self, received: dict[int, int], processes: int, link_type: int) -> None:
        """`received` counts packets per interface. `processes` is the file index for synthesized packets."""
        super().__init__(received, link_type)
        self._processes = processes
        self._directions: dict[bytes, _Direction] = {}
        self._opened: dict[bytes, int] = {}
        """The first sequence number of each direction whose SYN was captured."""
        self._passed: dict[bytes, int] = {}
        """One sequence number for each direction whose ciphertext was emitted before its plaintext was known."""
        self._ruled_out: dict[bytes, None] = {}
        """The directions whose data the process passes to no UNIX socket, and takes from none."""
        self._unaligned: dict[_Direction, None] = {}
        """The directions whose alignment is still unknown."""
        self._queue: list[tuple[int, int, int, _Captured | _Record | ProcessEvent]] = []
        """A heap of (release time, arrival number, memory in bytes, held item)."""
        self._queued = 0
        self._order = self._now_ns = 0
        self._link_type, self._file = link_type, 0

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
        on_wire: OnWire | None = None,
    ) -> None:
        """Queue a record from a process. Sequence numbers are relative, as if the connection had just started."""
        key = _key(source, destination)
        direction = self._directions.get(key)
        if direction is None or (flags & SYN and not flags & ACK):
            direction = self._begin(key, source, destination, interface, is_new=bool(flags & SYN))
        record = _Record(direction, time_ns, flags, sequence, acknowledgement, data, on_wire)
        record.missing = missing
        if data:
            direction.waiting.append(record)
        if flags & (FIN | RST):
            direction.ended_ns = direction.back.ended_ns = min(direction.ended_ns, time_ns)
        self._wait(time_ns + HOLD_NS, record, len(data))

    def rule_out(self, local: Address, remote: Address) -> None:
        self._ruled_out |= dict.fromkeys((_key(local, remote), _key(remote, local)))
        trim(self._ruled_out, 2 * _MAX_CONNECTIONS)

    def put_event(self, event: ProcessEvent) -> None:
        self._wait(event.time_ns + HOLD_NS, event)

    def hold(self, packet: Packet, interface: int, bulk: BulkTransfers | None = None) -> None:
        """Queue a packet from an interface, unless it has no plaintext and `bulk` skips it."""
        found = decode_segment(packet)
        segment = found if isinstance(found, Segment) else None
        if segment is not None:
            direction = self._directions.get(segment.key)
            # Only a server that has shown some plaintext is known to pass its Raft traffic through UNIX sockets.
            is_ruled_out = segment.key in self._ruled_out and bool(self._directions)
            if direction is None and bulk is not None and bulk.skips(segment, is_ruled_out=is_ruled_out):
                return
            if segment.flags & SYN:
                self._opened[segment.key] = segment.sequence + 1 & _MASK
                self._passed.pop(segment.key, None)
                trim(self._opened, 2 * _MAX_CONNECTIONS)
                if direction is not None and direction.is_new:
                    direction.open(self._opened[segment.key])
            elif direction is not None and direction.begin is None and segment.length:
                direction.note(packet.time_ns, segment)
                self._unaligned[direction] = None
        self._wait(packet.time_ns + HOLD_NS, _Captured(packet, segment, interface), 2 * len(packet.data))

    def released(self, now_ns: int) -> Iterator[PacketBlock | ProcessEvent]:
        """Yield the packets that have been held for so long that no more plaintext can arrive for them.

        `now_ns` is the time up to which all packets from the interfaces have arrived.
        """
        is_set_back = now_ns < self._now_ns - HOLD_NS
        self._now_ns = now_ns
        for direction in list(self._unaligned):
            if direction.align(now_ns - _SETTLED_NS):
                del self._unaligned[direction]
        while self._queue and ((is_full := self._queued > MAX_QUEUED) or is_set_back or self._queue[0][0] <= now_ns):
            if self.count >= _BLOCK_PACKETS or self._size >= _BLOCK_BYTES:
                yield from self._rest()
            until_ns, _, memory, item = heappop(self._queue)
            self._queued -= memory
            if isinstance(item, _Captured):
                yield from self._pass(item)
            elif isinstance(item, ProcessEvent):
                super().put_event(item)
            elif item.is_emitted:
                continue
            elif item.may_be_unsent and not item.is_late and not is_full:
                item.is_late = True
                self._wait(until_ns + HOLD_NS, item, len(item.data))
            else:
                yield from self._synthesize(item)
        yield from self._rest()

    @property
    def is_full(self) -> bool:
        """Whether `released` must be called before more items are added."""
        return self._queued > MAX_QUEUED

    def discard(self) -> tuple[int, int]:
        """Empty the queue. Return the number of items, and a time that precedes all of them, in epoch nanoseconds."""
        count, oldest_ns = len(self._queue), self._queue[0][0] - 2 * HOLD_NS if self._queue else NEVER_NS
        self._queue, self._queued = [], 0
        return count, oldest_ns

    def _wait(self, until_ns: int, item: _Captured | _Record | ProcessEvent, size: int = 0) -> None:
        self._order += 1
        self._queued += size + _ITEM_BYTES
        heappush(self._queue, (until_ns, self._order, size + _ITEM_BYTES, item))

    def _begin(self, key: bytes, source: Address, destination: Address, interface: int, *, is_new: bool) -> _Direction:
        direction, back = _Direction(source, destination, interface), _Direction(destination, source, interface)
        direction.back, back.back = back, direction
        for current, current_key in ((direction, key), (back, reverse_key(key))):
            self._directions[current_key] = current
            current.is_new = is_new
            if current_key in self._passed:  # the clear text must not look like a retransmission of that ciphertext
                current.passed = self._passed.pop(current_key)
                current.first = current.passed + _FAR_AWAY & _MASK
            elif is_new and current_key in self._opened:
                current.open(self._opened[current_key])
        trim(self._directions, 2 * _MAX_CONNECTIONS)
        return direction

    def _pass(self, captured: _Captured) -> Iterator[PacketBlock | ProcessEvent]:
        """Emit a packet from an interface, substituting its plaintext if a process recorded any."""
        packet, segment, interface = captured
        direction = None if segment is None else self._directions.get(segment.key)
        if segment is None or direction is None or segment.flags & SYN or direction.back.takes_last_ack(segment):
            yield from self._block(packet.link_type, packet.file)
            self.add(interface, packet.time_ns, packet.data, packet.original_length)
            if segment is not None and segment.length:
                self._passed[segment.key] = segment.sequence
                self._passed[reverse_key(segment.key)] = segment.acknowledgement
                trim(self._passed, 2 * _MAX_CONNECTIONS)
        elif (
            direction.is_carried
            and packet.time_ns < direction.ended_ns
            and not (segment.flags & RST and direction.ended_ns < NEVER_NS)
        ):
            place = direction.place(segment.sequence)
            if segment.length:
                for record in direction.unfit(place + segment.length):
                    yield from self._synthesize(record)
            if self._link_type != self.link_type or self._file != packet.file:
                yield from self._block(self.link_type, packet.file)
            is_cut = len(packet.data) < packet.original_length
            self.add_ip(direction.interface, packet.time_ns, _in_clear(direction, segment, place), int(is_cut))

    def _synthesize(self, record: _Record) -> Iterator[PacketBlock | ProcessEvent]:
        """Emit a process's record in a synthesized packet."""
        direction = record.direction
        if (record.flags & SYN and direction.is_opened) or (record.flags == ACK and direction.is_carried):
            return  # the real packets already show this
        if record.flags & (FIN | RST):
            for current in (*direction.waiting, *direction.back.waiting):
                yield from self._synthesize(current)
        if record.data:
            direction.consume(record)
        yield from self._block(self.link_type, self._processes)
        ends = direction.source, direction.destination
        answer = direction.back.first + record.acknowledgement - 1 if record.flags & ACK else 0
        sequence = direction.first + record.place
        super().put(
            direction.interface,
            record.time_ns,
            *ends,
            record.flags,
            sequence,
            acknowledgement=answer,
            data=record.data,
            missing=record.missing,
        )

    def _block(self, link_type: int, file: int) -> Iterator[PacketBlock | ProcessEvent]:
        """Flush the current block if the next packet has a different link type or file."""
        if (link_type, file) != (self._link_type, self._file):
            yield from self._rest()
            self._link_type, self._file = link_type, file

    def _rest(self) -> Iterator[PacketBlock | ProcessEvent]:
        return self.take(0, self._link_type, self._file)


def _in_clear(direction: _Direction, segment: Segment, place: int) -> bytes:
    """Return the IP packet of the segment at wire offset `place`, with its ciphertext replaced by plaintext."""
    end = place + segment.length
    begin, data = direction.next or 0, b""
    if end > direction.seen:
        data, direction.newest = direction.take_plaintext(end), (segment.identification, segment.stamp)
        begin = (direction.next or 0) - len(data)
    elif _is_retransmission(direction, segment):
        stop = direction.clear(end)
        begin = max(direction.clear(0), min(direction.clear(place), stop - 2))
        data = bytes(stop - begin)
    elif place == direction.seen - 1 and segment.flags == ACK:
        begin = direction.clear(direction.seen) - 1  # a keep-alive, which must not look like a response
    fin = bool(segment.flags & FIN) and direction.ended_ns == NEVER_NS
    return rewritten_ip(segment, direction.first + begin, direction.back.renumber, data, fin=fin)


def _is_retransmission(direction: _Direction, segment: Segment) -> bool:
    """Whether a segment with old bytes was sent again. It may be a keep-alive, or merely have been overtaken."""
    return segment.length > 1 and is_later(segment.identification, segment.stamp, *direction.newest, 0) is not False


def _is_pushed(segment: Segment) -> bool:
    """Whether a segment has the PSH flag, which Linux sets on the last segment of each write."""
    return bool(segment.packet[segment.tcp + _FLAGS_OFFSET] & PUSH)


@lru_cache(maxsize=256)
def _key(source: Address, destination: Address) -> bytes:
    """Return the key of a direction, in the format of `Segment.key`."""
    hosts = source[0], destination[0]
    family = socket.AF_INET6 if ":" in source[0] else socket.AF_INET
    return b"".join(socket.inet_pton(family, host) for host in hosts) + struct.pack(">HH", source[1], destination[1])
