"""Puts what a process has told of a connection into the packets that carried it, which are encrypted.

They keep their headers and times, and so what they say of the network: round trips, retransmissions, who has closed the
connection. What no packet brings in time goes in packets of its own, as all does that passed no interface.
"""

from __future__ import annotations

import socket
import struct
from heapq import heappop, heappush
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.processes.packets import AROUND_RECORD, Packets
from raft_dissect.streams.segments import ACK, FIN, RST, SYN, Segment, decode_segment, reverse_key
from raft_dissect.tls.rewriting import Positions, rewritten
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import ProcessEvent

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.processes.finding import Address
    from raft_dissect.capture.processes.packets import OnWire
    from raft_dissect.values import Packet
    from raft_dissect.values.batches import PacketBlock

HOLD_NS = 500_000_000
"""How long packets wait for it to be known what is in them, and what is known for the packets that carry it."""
_SAME_NS = 50_000_000
"""A packet passes an interface so long before or after its process has read or written its content, at most."""
_TOLD_NS = HOLD_NS // 2
"""After so long all that the process says of a packet is here, and still waits."""
_MOST_PLACES = 16
"""At which the process may have begun to count; one is enough where no packet was delayed."""
_MOST_CONNECTIONS = 4096
_MASK = 0xFFFFFFFF
_FAR_AWAY = 1 << 31


class _Captured(NamedTuple):
    """A packet of an interface."""

    packet: Packet
    segment: Segment | None
    interface: int


class _Told:
    """A packet that is made of the words of a process."""

    __slots__ = ("acknowledgement", "data", "flags", "is_late", "is_said", "on_wire", "place", "time_ns", "way")

    def __init__(
        self,
        way: _Way,
        time_ns: int,
        flags: int,
        sequence: int,
        acknowledgement: int,
        data: bytes,
        on_wire: OnWire | None,
    ) -> None:
        self.way = way
        self.time_ns = time_ns
        self.flags = flags
        self.place = sequence - 1
        """Of its first byte among those of the connection."""
        self.acknowledgement = acknowledgement
        self.data = data
        self.on_wire = on_wire
        self.is_said = self.is_late = False

    @property
    def wire_end(self) -> int:
        """The earliest position on the wire at which all of it has passed; 0 if that is unknown."""
        return 0 if self.on_wire is None else self.on_wire.offset + (0 if self.on_wire.is_end else len(self.data))

    def split(self, end: int) -> _Told | None:
        """Detach the part that was sent before a position on the wire; None if that is all of it."""
        if self.on_wire is None or self.wire_end <= end:
            return None
        size = end - self.on_wire.offset
        head = _Told(self.way, self.time_ns, self.flags, self.place + 1, self.acknowledgement, self.data[:size], None)
        self.place, self.data, self.on_wire = self.place + size, self.data[size:], self.on_wire._replace(offset=end)
        return head


class _Way:
    """One direction of a connection that a process tells."""

    def __init__(self, source: Address, destination: Address, interface: int) -> None:
        self.source, self.destination = source, destination
        self.interface = interface
        self.back = self
        self.is_new = self.is_opened = False
        """Whether its SYN was captured."""
        self.ended_ns = NEVER_NS
        """When the process has seen the connection end, which says better than TCP who has ended it."""
        self.first = 1
        """Number of sequence of the first byte in clear."""
        self.begin: int | None = None
        """The same of the first byte on the wire that the process has counted, once that is known."""
        self.seen = 0
        """Place on the wire behind the last packet."""
        self.next: int | None = None
        """Place in clear behind what was said, once something was."""
        self.waiting: list[_Told] = []
        """What has been said neither in a packet that carried it nor in one of its own."""
        self._since = self._marked = 0
        self._positions = Positions(0)
        self._unplaced: list[tuple[int, Segment]] = []
        """Packets with their times that may show where it began to count."""
        self._may_begin: set[tuple[int, int]] = set()

    @property
    def is_carried(self) -> bool:
        """Whether it is known which packets bring what."""
        return self.begin is not None and self.back.begin is not None

    def open(self, first: int) -> None:
        """Know the number of the first byte, from the SYN."""
        self.is_opened = True
        self.first = self.begin = first

    def note(self, time_ns: int, segment: Segment) -> None:
        """Remember a packet as long as it is not known where the process began to count; its copies say nothing new."""
        if not self._unplaced or self._unplaced[-1][1].sequence != segment.sequence:
            self._unplaced.append((time_ns, segment))

    def align(self, until_ns: int) -> bool:
        """Learn where the process began to count, from the packets up to a time for which all its words are here.

        It takes two that say the same, each by the words that are nearest and as long as a record in it. Give whether
        there is nothing more to look at.
        """
        while self._unplaced and self._unplaced[0][0] <= until_ns and self.begin is None:
            place = self._place_by_words(*self._unplaced.pop(0))
            if place in self._may_begin:
                self.begin, self.back.begin = place
            elif place is not None:
                self._may_begin = {place, *list(self._may_begin)[:_MOST_PLACES]}
        return not self._unplaced or self.begin is not None

    def _place_by_words(self, time_ns: int, segment: Segment) -> tuple[int, int] | None:
        """Where the process began to count in both directions, if its nearest words are those in a packet."""
        near = [
            (abs(time_ns - told.time_ns), number)
            for number, told in enumerate(self.waiting)
            if segment.length - len(told.data) in AROUND_RECORD
        ]
        apart_ns, number = min(near, default=(NEVER_NS, 0))
        if apart_ns >= _SAME_NS:
            return None
        on_wire, *others = (told.on_wire for told in self.waiting[number : number + 2])
        if on_wire is None or on_wire in others:  # it is not known, or what was read at once goes on
            return None
        begin = segment.sequence + segment.length * on_wire.is_end - on_wire.offset
        return begin & _MASK, segment.acknowledgement - on_wire.back & _MASK

    def place(self, sequence: int) -> int:
        """The place on the wire of a number of sequence, which is near to the newest one."""
        ahead = sequence - (self.begin or 0) - self.seen & _MASK
        return self.seen + (ahead - _MASK - 1 if ahead > _MASK >> 1 else ahead)

    def clear(self, place: int) -> int:
        """The place in clear of one on the wire."""
        return self._since + self._positions.interpolated(max(place, 0))

    def bring(self, end: int) -> bytes:
        """What a packet has brought that ends at this place on the wire."""
        self.seen = end
        data = b""
        while self.waiting:
            told = self.waiting[0]
            is_here = told.on_wire is not None and told.on_wire.offset < end + told.on_wire.is_end
            if not is_here or self.next not in (None, told.place):
                break  # it comes later, or the process's words before it are lost
            if (head := told.split(end)) is not None:
                told = head
                self.waiting.insert(0, head)
            data += told.data
            self.say(told)
        return data

    def say(self, told: _Told) -> None:
        """Know that something is said, one way or the other."""
        told.is_said = True
        self.waiting.remove(told)
        if self.next is None:
            self.next = self._since = told.place
        end = told.place + len(told.data)
        # What no packet has carried yet lies after all that were seen: their ACKs and retransmissions do not cover it.
        self._marked = max(self._marked, self.seen, told.wire_end)
        self._positions.add(self._marked, end - self.next)
        self.next = end


class Carrying(Packets):
    """Takes packets of interfaces and the words of processes, and gives packets in the order of their times."""

    asks_where = True

    def __init__(self, received: dict[int, int], processes: int, link_type: int) -> None:
        """`received` counts the packets of each interface; `processes` is the file of those that processes make."""
        super().__init__(received, link_type)
        self._processes = processes
        self._ways: dict[bytes, _Way] = {}
        self._opened: dict[bytes, int] = {}
        """Number of the first byte of each direction whose SYN was captured."""
        self._passed: dict[bytes, int] = {}
        """A sequence number of each direction whose ciphertext was passed on before its clear text was known."""
        self._unaligned: dict[_Way, None] = {}
        """Those of which it is not known where the process began to count."""
        self._queue: list[tuple[int, int, _Captured | _Told | ProcessEvent]] = []
        """What waits, by the time until which it does."""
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
        on_wire: OnWire | None = None,
    ) -> None:
        """Take what a process has told, as one would number it who has seen the connection from its begin on."""
        key = _key(source, destination)
        way = self._ways.get(key)
        if way is None or (flags & SYN and not flags & ACK):
            way = self._begin(key, source, destination, interface, is_new=bool(flags & SYN))
        told = _Told(way, time_ns, flags, sequence, acknowledgement, data, on_wire)
        if data:
            way.waiting.append(told)
        if flags & (FIN | RST):
            way.ended_ns = way.back.ended_ns = min(way.ended_ns, time_ns)
        self._wait(time_ns + HOLD_NS, told)

    def put_event(self, event: ProcessEvent) -> None:
        self._wait(event.time_ns + HOLD_NS, event)

    def hold(self, packet: Packet, interface: int) -> None:
        """Take a packet of an interface."""
        found = decode_segment(packet)
        segment = found if isinstance(found, Segment) else None
        if segment is not None:
            way = self._ways.get(segment.key)
            if segment.flags & SYN:
                self._opened[segment.key] = segment.sequence + 1 & _MASK
                self._passed.pop(segment.key, None)
                _bound(self._opened)
                if way is not None and way.is_new:
                    way.open(self._opened[segment.key])
            elif way is not None and way.begin is None and segment.length:
                way.note(packet.time_ns, segment)
                self._unaligned[way] = None
        self._wait(packet.time_ns + HOLD_NS, _Captured(packet, segment, interface))

    def released(self, now_ns: int) -> Iterator[PacketBlock | ProcessEvent]:
        """Give all packets that have waited for so long that nothing new can be learned of them.

        `now_ns` is the time up to which the packets of the interfaces are here.
        """
        is_set_back = now_ns < self._now_ns - HOLD_NS
        self._now_ns = now_ns
        for way in list(self._unaligned):
            if way.align(now_ns - _TOLD_NS):
                del self._unaligned[way]
        while self._queue and (is_set_back or self._queue[0][0] <= now_ns):
            until_ns, _, item = heappop(self._queue)
            if isinstance(item, _Captured):
                yield from self._pass(item)
            elif isinstance(item, ProcessEvent):
                super().put_event(item)
            elif item.on_wire is not None and item.way.is_carried and not item.is_late:
                item.is_late = True
                self._wait(until_ns + HOLD_NS, item)
            elif not item.is_said:
                yield from self._say(item)
        yield from self._rest()

    def _wait(self, until_ns: int, item: _Captured | _Told | ProcessEvent) -> None:
        self._order += 1
        heappush(self._queue, (until_ns, self._order, item))

    def _begin(self, key: bytes, source: Address, destination: Address, interface: int, *, is_new: bool) -> _Way:
        way, back = _Way(source, destination, interface), _Way(destination, source, interface)
        way.back, back.back = back, way
        for each, its_key in ((way, key), (back, reverse_key(key))):
            self._ways[its_key] = each
            each.is_new = is_new
            if its_key in self._passed:  # the clear text must not look like a retransmission of that ciphertext
                each.first = self._passed.pop(its_key) + _FAR_AWAY & _MASK
            elif is_new and its_key in self._opened:
                each.open(self._opened[its_key])
        _bound(self._ways)
        return way

    def _pass(self, captured: _Captured) -> Iterator[PacketBlock | ProcessEvent]:
        """Give a packet of an interface, with what it has brought if a process has told that."""
        packet, segment, interface = captured
        way = None if segment is None else self._ways.get(segment.key)
        if segment is None or way is None or segment.flags & SYN:
            yield from self._block(packet.link_type, packet.file)
            self.add(interface, packet.time_ns, packet.data, packet.original_length)
            if segment is not None and segment.length:
                self._passed[segment.key] = segment.sequence
                self._passed[reverse_key(segment.key)] = segment.acknowledgement
                _bound(self._passed)
        elif way.is_carried and packet.time_ns < way.ended_ns and not (segment.flags & RST and way.ended_ns < NEVER_NS):
            yield from self._block(self.link_type, packet.file)
            clear = _in_clear(way, packet, segment)
            self.add_ip(way.interface, clear.time_ns, clear.data, clear.original_length - len(clear.data))

    def _say(self, told: _Told) -> Iterator[PacketBlock | ProcessEvent]:
        """Say in a packet of its own what a process has told."""
        way = told.way
        if (told.flags & SYN and way.is_opened) or (told.flags == ACK and way.is_carried):
            return  # real packets do that
        if told.flags & (FIN | RST):
            for each in (*way.waiting, *way.back.waiting):
                yield from self._say(each)
        if told.data:
            way.say(told)
        yield from self._block(self.link_type, self._processes)
        ends = way.source, way.destination
        answer = way.back.first + told.acknowledgement - 1 if told.flags & ACK else 0
        sequence = way.first + told.place
        super().put(way.interface, told.time_ns, *ends, told.flags, sequence, acknowledgement=answer, data=told.data)

    def _block(self, link_type: int, file: int) -> Iterator[PacketBlock | ProcessEvent]:
        """Give what there is, if the next packet cannot be in the same block."""
        if (link_type, file) != (self._link_type, self._file):
            yield from self._rest()
            self._link_type, self._file = link_type, file

    def _rest(self) -> Iterator[PacketBlock | ProcessEvent]:
        return self.take(0, self._link_type, self._file)


def _in_clear(way: _Way, packet: Packet, segment: Segment) -> Packet:
    """A packet with what it has brought."""
    back, place = way.back, way.place(segment.sequence)
    end = place + segment.length
    begin, data = way.next or 0, b""
    if end > way.seen:
        data = way.bring(end)
        begin = (way.next or 0) - len(data)
    elif segment.length > 1:  # it was sent again; a single byte keeps a connection alive
        stop = way.clear(end)
        begin = max(way.clear(0), min(way.clear(place), stop - 2))
        data = bytes(stop - begin)
    acknowledged = back.clear(back.place(segment.acknowledgement)) if segment.flags & ACK else 0
    fin = bool(segment.flags & FIN) and way.ended_ns == NEVER_NS
    return rewritten(packet, segment, way.first + begin, back.first + acknowledged, data, fin=fin)


def _key(source: Address, destination: Address) -> bytes:
    """What packets of a direction have in common, as segments say it."""
    hosts = source[0], destination[0]
    family = socket.AF_INET6 if ":" in source[0] else socket.AF_INET
    return b"".join(socket.inet_pton(family, host) for host in hosts) + struct.pack(">HH", source[1], destination[1])


def _bound(known: dict[bytes, int] | dict[bytes, _Way]) -> None:
    while len(known) > 2 * _MOST_CONNECTIONS:
        del known[next(iter(known))]
