"""Processes the ordinary segments of known connections, and their messages, directly from the columns of a block.

All other packets go to the engine's slow path, one by one. Both paths update the same state in the same way, so the
result does not depend on which path handles a packet.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from raft_dissect.observed import observations
from raft_dissect.streams import directions as state
from raft_dissect.streams import link as link_layers
from raft_dissect.streams import member_lists, plausibility, reassembly, segments, tunnels
from raft_dissect.streams.checksum import TcpHeader
from raft_dissect.streams.reassembly import Chunk
from raft_dissect.streams.turns import ClientTurns
from raft_dissect.util import octets
from raft_dissect.values.batches import WORDS
from raft_dissect.values.messages import Message, Place
from raft_dissect.wire import Preamble, table

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.observed.activity import ExpectedHeartbeats
    from raft_dissect.streams.directions import Direction
    from raft_dissect.streams.payload import Samples
    from raft_dissect.values.batches import MessageBatch, PacketBlock

COMPILED = not __file__.endswith(".py")

# Private names are C constants in the compiled build.
_NOTHING, _NO_DATA = state.NOTHING, state.NO_DATA
_IN_ORDER, _IGNORED = state.IN_ORDER, state.IGNORED
_MESSAGES, _PAYLOAD, _OTHER, _CLIENT = state.MESSAGES, state.PAYLOAD, state.OTHER, state.CLIENT
_UNKNOWN = state.UNKNOWN
_NO_STAMP = segments.NO_STAMP
_FAR = reassembly.FAR
_MIN_IDLE_NS, _MAX_IDLE_NS = observations.MIN_IDLE_NS, observations.MAX_IDLE_NS
_VXLAN_PORT, _LINUX_VXLAN_PORT = tunnels.VXLAN_PORTS
_SERVERS, _TYPE_AT = member_lists.SERVERS, member_lists.TYPE_AT

NEVER = state.NEVER
_IPV4, _IPV6, _VLAN = 0x0800, 0x86DD, 0x8100
_PLAIN_IPV4 = 0x45
"""Version 4, and a header of five words: no options."""
_TCP, _UDP = 6, 17
_VXLAN_HEADERS = 30
"""Bytes of the UDP, VXLAN and inner Ethernet headers."""
_MAX_WRAPPERS = 4
"""Maximum number of VLAN tags and tunnel headers to skip; the slow path accepts more."""
_IPV4_HEADER, _IPV6_HEADER, _TCP_HEADER = 20, 40, 20
"""Bytes of headers without options."""
_CONTROL = 23
"""FIN, SYN, RST and ACK."""
_SYN = 2
_ACK = 16
_MASK = 0xFFFFFFFF
_HALF = 1 << 31
_new_tuple = tuple.__new__
"""Creates a named tuple without the Python call of its constructor."""

_BY_VERSION = link_layers.BY_VERSION
_IPV4_HEADERS = struct.Struct(">BxHHHxB2x12sIIBBH").unpack_from
"""IPv4 and TCP: version, total length, identification, fragment bits, protocol, key, then as with IPv6."""
_IPV6_HEADERS = struct.Struct(">BxxxHBx36sIIBBH").unpack_from
"""IPv6 and TCP: version, length, protocol, key, sequence, acknowledgement, words, flags, window."""
_STAMP = struct.Struct(">II").unpack_from
_STAMPED_WORDS = 8 << 4
_WORDS_WITH_SACK = 11 << 4
"""Size in words of a TCP header with timestamps and one SACK block, which the slow path must handle."""
_SACK, _THIRD_OPTION = 5, 22
"""The kind of the SACK option, and its offset in a header that has no other option: Linux puts two NOPs before it."""
_STAMP_OPTION = 0x0101080A
"""The start of a timestamps option that is the only option, as in `Segment.stamp`."""

_PREAMBLE = 16
_PREAMBLE_AND_WORDS = _PREAMBLE + 40
_APPEND_ENTRIES = table.APPEND_ENTRIES
_WORD = 8
_FIXED_WORDS = 40
"""Bytes of an AppendEntries header before its entries."""
_ENTRY = 16
_CHANGE = table.CHANGE
_MAX_ENTRIES = 1 << 20
_LARGE_PAYLOAD = plausibility.LARGE_PAYLOAD
_ALWAYS_ZERO = 0xFFF8FFF8
"""Bits that are zero in a preamble's first word: the type and version are below 8, and the other bits are reserved."""
_START = struct.Struct("<IIQ").unpack_from
_WORDS = [struct.Struct(f"<{count}Q").unpack_from for count in range(6)]
_ENTRIES = struct.Struct("<8xB3xI").iter_unpack
_LAST_SLOT = 1023
"""The last index of the direction cache, and its bit mask."""


def _ordinary_shapes() -> bytes:
    """Return a table of the messages that a known release sends and whose header consists only of 64-bit words.

    The index is `type | version << 3 | words << 6`. AppendEntries, whose length varies, is listed with 0 words.
    """
    shapes = bytearray(1 << 9)
    for message in table.MESSAGES:
        for form in message.forms:
            words, rest = divmod(sum(field.size for field in form.fields), _WORD)
            if message.number == table.APPEND_ENTRIES:
                shapes[message.number | form.version << 3] = 1
            elif message.number not in (table.INSTALL_SNAPSHOT, *table.RESERVED) and words <= WORDS and not rest:
                shapes[message.number | form.version << 3 | words << 6] = 1
    return bytes(shapes)


_ORDINARY = _ordinary_shapes()


class FastPath:
    """Processes blocks of packets, and shares the directions and the current time with the engine.

    There are three callbacks. `slow` receives the index of each packet that the fast path cannot handle. `framed`
    receives a direction whose framer was given in-order bytes, and whether those bytes are implausible. `reordered`
    receives a direction whose out-of-order segment did more than join the queue or continue a payload.
    """

    __slots__ = (
        "_batch",
        "_data",
        "_digest_entries",
        "_framed",
        "_heartbeats",
        "_keep_payload",
        "_layout",
        "_limit",
        "_reordered",
        "_slots",
        "_slow",
        "_until",
        "directions",
        "due",
        "every",
        "held",
        "max_held",
        "member_lists",
        "now",
        "order",
        "samples",
        "sees_acknowledgements",
        "turns",
    )

    def __init__(
        self,
        layout: str | None,
        slow: Callable[[int], None],
        framed: Callable[[Direction, bool], None],
        reordered: Callable[[Direction], None],
        heartbeats: ExpectedHeartbeats,
        digest_entries: bool = False,
        keep_payload: bool = False,
    ) -> None:
        self._layout = layout
        self._keep_payload = keep_payload
        self._digest_entries = digest_entries
        self._slow = slow
        self._framed = framed
        self._reordered = reordered
        self._heartbeats = heartbeats
        self.directions: dict[bytes, Direction] = {}
        """Both directions of each connection, by key."""
        self.now = -NEVER
        """The latest time of any packet, in nanoseconds since the Unix epoch."""
        self.due = NEVER
        """When the engine's next timer expires."""
        self.held = self.max_held = 0
        """The bytes buffered by all directions, and the limit above which the engine must release memory."""
        self.sees_acknowledgements = False
        """Whether the fast path has seen an ACK for payload; `Transport` records this for the slow path."""
        self.order = 0
        """Counts the packets that became a `Chunk`."""
        self.samples: Samples | None = None
        """While the sample budget lasts, messages with entries go to the framer, which keeps their payload."""
        self._limit = NEVER
        """Packets from this time on are left for another run."""
        self._until = NEVER
        """`_limit`, or an earlier time at which the expected heartbeats are checked."""
        self.every = 0
        """Nanoseconds between the ticks of capture time; 0 if ticks are disabled."""
        self.turns = ClientTurns()
        """Receives the payload that is not Raft."""
        self.member_lists = member_lists.MemberLists()
        self._slots: list[Direction | None] = [None] * (_LAST_SLOT + 1)

    def stop_at(self, tick_ns: int, limit_ns: int, every_ns: int) -> None:
        """Let the next run end at a tick, or continue up to `limit_ns` while only ordinary traffic arrives."""
        self._limit, self.every = limit_ns, every_ns
        self._until = tick_ns if self._heartbeats.senders else limit_ns

    def run(self, block: PacketBlock, batch: MessageBatch) -> int:  # noqa: C901 - calls would dominate its cost
        """Process the packets of a block into a batch, and return the index of the first unprocessed packet."""
        slow = self._slow
        begin, end = block.begin, block.end
        link = link_layers.LINK_TYPES.get(block.link_type, "")
        network, type_at = link_layers.OFFSETS.get(link, (len(block.buffer), _BY_VERSION))
        least = network + _IPV4_HEADER + _TCP_HEADER
        data = block.buffer
        self._data = data
        self._batch = batch
        frame = block.frame - begin
        columns = block.columns
        starts, lengths, originals, times = columns.starts, columns.captured, columns.originals, columns.times
        directions = self.directions
        now = self.now
        for index in range(begin, end):
            time_ns = times[index]
            if time_ns >= self._until and not self._extend(time_ns):
                return index
            if time_ns > now:
                now = self.now = time_ns
            elif time_ns < now:
                self.end_at_tick()
            length = lengths[index]
            if length < least or length != originals[index] or now >= self.due:
                slow(index)
                continue
            start = starts[index]
            at = start + network
            stop = start + length
            if type_at != _BY_VERSION:
                ethertype = data[start + type_at] << 8 | data[start + type_at + 1]
            else:
                ethertype = _IPV6 if data[at] >> 4 == 6 else _IPV4
            if not ((ethertype == _IPV4 and data[at + 9] == _TCP) or (ethertype == _IPV6 and data[at + 6] == _TCP)):
                at = self._unwrap(at, stop, ethertype)
                if at < 0:
                    slow(index)
                    continue
                ethertype = _IPV6 if data[at] >> 4 == 6 else _IPV4
            if ethertype == _IPV6 and at + _IPV6_HEADER + _TCP_HEADER <= stop:
                version, total, protocol, key, sequence, acknowledgement, words, flags, window = _IPV6_HEADERS(data, at)
                identification = 0
                direction = directions.get(key)
                plain = version >> 4 == 6 and protocol == _TCP
                total = total + _IPV6_HEADER if total else 0
                transport = at + _IPV6_HEADER
            elif ethertype != _IPV4:
                slow(index)
                continue
            elif COMPILED:
                fields = octets.u64be(data, at + 2)
                total = fields >> 48
                identification = fields >> 32 & 0xFFFF
                plain = data[at] == _PLAIN_IPV4 and not fields & 0x3FFF0000 and fields & 0xFF == _TCP
                fields = octets.u64be(data, at + 20)
                sequence = fields & _MASK
                direction = self._find(octets.u64be(data, at + 12), fields >> 32, at + 12)
                fields = octets.u64be(data, at + 28)
                acknowledgement = fields >> 32
                words = fields >> 24 & 0xFF
                flags = fields >> 16 & 0xFF
                window = fields & 0xFFFF
                transport = at + _IPV4_HEADER
            else:
                (
                    version, total, identification, fragment, protocol, key,
                    sequence, acknowledgement, words, flags, window,
                ) = _IPV4_HEADERS(data, at)  # fmt: skip
                direction = directions.get(key)
                plain = version == _PLAIN_IPV4 and not fragment & 0x3FFF and protocol == _TCP
                transport = at + _IPV4_HEADER
            payload = transport + (words >> 4) * 4
            if total:
                plain = plain and at + total <= stop
                stop = at + total
            if direction is None or not plain or payload < transport + _TCP_HEADER or payload > stop:
                slow(index)
                continue
            fast_mode = direction.fast_mode
            if fast_mode == _IGNORED and not flags & _SYN:
                continue
            if (
                fast_mode == _NOTHING
                or flags & _CONTROL != direction.usual_flags
                or not window
                or words >= _WORDS_WITH_SACK
                or (words >= _STAMPED_WORDS and data[transport + _THIRD_OPTION] == _SACK)  # without timestamps
                or (direction.files is not None and block.file not in direction.files)
            ):
                slow(index)
                continue
            expected = direction.reassembly.next
            is_next = sequence == expected & _MASK or expected == _UNKNOWN
            is_reordered = (
                payload != stop and direction.may_reorder and (direction.reassembly.pending_bytes != 0 or not is_next)
            )
            if not is_reordered and (not is_next or (payload != stop and fast_mode != _IN_ORDER)):
                slow(index)
                continue
            if is_reordered and (sequence - expected + _FAR) & _MASK > 2 * _FAR:
                slow(index)
                continue
            peer = direction.peer
            if (
                (payload == stop or not is_next)
                and time_ns - peer.last_ns > _MIN_IDLE_NS
                and _MIN_IDLE_NS < time_ns - max(direction.last_ns, peer.last_ns) < _MAX_IDLE_NS
            ):
                slow(index)  # a keep-alive, its response, or a late retransmission
                continue
            known = peer.reassembly.next
            if flags & _ACK and known != _UNKNOWN:
                acknowledged = known + ((acknowledgement - known + _HALF) & _MASK) - _HALF
                if (acknowledged > known or peer.reassembly.pending_bytes) and not self._early_ack(peer, acknowledged):
                    slow(index)
                    continue
                if not self.sees_acknowledgements:
                    self.sees_acknowledgements = peer.stream.segments > 0
                if acknowledged > peer.reassembly.acknowledged:
                    peer.reassembly.acknowledged = acknowledged
                if peer.timed != _UNKNOWN and acknowledged >= peer.timed:
                    peer.end_timing(time_ns)
            host = direction.host
            host.last_seen_ns = time_ns
            if direction.usual_flags:  # a synthesized packet does not prove that the data reached the wire
                host.activity.note(time_ns, frame + index, block.file)
            if not host.back_ns:
                host.back_ns = time_ns
                host.back_frame = frame + index
                host.back_file = block.file
            if is_reordered:
                place = _new_tuple(Place, (time_ns, frame + index, block.file))
                if not self._reorder(direction, sequence, identification, transport, payload, stop, place):
                    slow(index)
            elif payload != stop:
                direction.stream.segments += 1
                direction.sent = expected
                expected += stop - payload
                direction.reassembly.next = expected
                if identification:
                    direction.identification = identification
                else:
                    direction.stamp = self._stamp(transport, words)
                direction.last_ns = time_ns
                direction.last_frame = frame + index
                direction.last_file = block.file
                direction.activity.note(time_ns, frame + index, block.file)
                if direction.records is not None:
                    self._records(direction, direction.sent, payload, stop)
                if time_ns >= direction.timed_from:
                    direction.begin_timing(expected, time_ns)
                self._payload(direction, payload, stop)
        return end

    def end_at_tick(self) -> None:
        """End the run at the next tick, because something other than whole, consecutive messages has arrived."""
        if self.every:
            self._limit = min(self._limit, self.now - self.now % self.every + self.every)
            self._until = min(self._until, self._limit)
            if self._batch.ordinary < 0:
                self._batch.ordinary = self._batch.rows

    def _extend(self, time_ns: int) -> bool:
        """Continue the run past the given time unless an expected heartbeat is overdue. Return whether it continues."""
        if time_ns < self._limit:
            self._until = min(self._limit, self._heartbeats.due_ns())
        return time_ns < self._until

    def forget(self) -> None:
        """Drop all connections."""
        self.directions.clear()
        self._slots = [None] * len(self._slots)

    def _unwrap(self, at: int, stop: int, ethertype: int) -> int:
        """Skip VLAN tags and tunnel headers. Return the offset of the IP header that precedes TCP, or -1."""
        data = self._data
        for _ in range(_MAX_WRAPPERS + 1):
            if at + _IPV4_HEADER + _TCP_HEADER > stop:
                break
            if ethertype == _VLAN:
                ethertype = data[at + 2] << 8 | data[at + 3]
                at += 4
                continue
            if ethertype == _IPV4 and data[at] == _PLAIN_IPV4 and not (data[at + 6] & 0x3F or data[at + 7]):
                protocol, inner = data[at + 9], at + _IPV4_HEADER
            elif ethertype == _IPV6 and data[at] >> 4 == 6:
                protocol, inner = data[at + 6], at + _IPV6_HEADER
            else:
                break
            if protocol == _TCP:
                return at
            if inner + _VXLAN_HEADERS > stop:
                break
            if protocol == _UDP and (data[inner + 2] << 8 | data[inner + 3]) in (_VXLAN_PORT, _LINUX_VXLAN_PORT):
                at = inner + _VXLAN_HEADERS
                ethertype = data[at - 2] << 8 | data[at - 1]
                continue
            found = tunnels.inside(protocol, data, inner)
            if isinstance(found, str):
                break
            at, ethertype = found
        return -1

    def _early_ack(self, sender: Direction, acknowledged: int) -> bool:
        """Prepare for an ACK while bytes of the sender are missing. Return False if the slow path must take it."""
        known = sender.reassembly.next
        if not sender.may_reorder or not -_FAR <= acknowledged - known <= _FAR:
            return False
        if sender.reassembly.pending_bytes and max(acknowledged, sender.reassembly.acknowledged) > known:
            if not sender.waiting:
                return False  # the engine sets the timer that skips the hole
            if sender.timed != _UNKNOWN and acknowledged >= sender.timed:
                sender.give_up_timing()  # the capture may lack the first ACK too
        return True

    def _reorder(
        self, direction: Direction, sequence: int, identification: int, transport: int, at: int, stop: int, place: Place
    ) -> bool:
        """Process a segment that is out of order or follows a hole. Return False if it needs the slow path."""
        queue, time_ns, frame, file = direction.reassembly, place.time_ns, place.frame, place.file
        position = queue.position(sequence)
        end = position + stop - at
        stamp = self._stamp(transport, self._data[transport + 12])
        is_new = not queue.has(position, end)
        later = direction.is_sent_later(position, stop - at, identification, stamp, time_ns, file)
        if not is_new and (later or stop - at == 1 or direction.records is not None):
            return False  # a retransmission or a keep-alive
        direction.count_out_of_order(position, end, identification, stamp, is_new, later)
        direction.catch_up()
        pending = queue.pending_bytes
        before = None if pending else direction.last
        direction.last_ns, direction.last_frame, direction.last_file = time_ns, frame, file
        if is_new:
            if position > queue.next and not pending:
                direction.activity.bridge(time_ns)
            direction.activity.note(time_ns, frame, file)
            if direction.records is not None:
                self._records(direction, position, at, stop)
        self.order += 1
        chunk = Chunk(position, self._data[at:stop], end, self.order, place)
        chunk.header = _new_tuple(TcpHeader, (direction.key[:-4], self._data[transport:at]))
        has_framed = queue.take(chunk, before)
        direction.held += queue.pending_bytes - pending
        self.held += queue.pending_bytes - pending
        is_overdue = queue.pending_bytes != 0 and queue.acknowledged > queue.next
        if has_framed or self.held > self.max_held or (is_overdue and not direction.waiting):
            self._reordered(direction)
        return True

    def _find(self, hosts: int, ports: int, at: int) -> Direction | None:
        """Look up a direction by its addresses and ports, which are also at offset `at` of the buffer."""
        slot = (hosts % 8191 + ports % 8179 * 3) & _LAST_SLOT
        direction = self._slots[slot]
        if (
            direction is not None
            and direction.ports == ports
            and direction.hosts == hosts
            and direction.fast_mode != _NOTHING
        ):
            return direction
        direction = self.directions.get(self._data[at : at + 12])
        if direction is not None:
            self._slots[slot] = direction
        return direction

    def _stamp(self, transport: int, words: int) -> int:
        """Return the timestamp of the TCP header at an offset of the buffer, or NO_STAMP."""
        if words & 0xF0 != _STAMPED_WORDS:
            return _NO_STAMP
        if COMPILED:
            option = octets.u32be(self._data, transport + 20)
            stamp = octets.u32be(self._data, transport + 24)
        else:
            option, stamp = _STAMP(self._data, transport + 20)
        return stamp if option == _STAMP_OPTION else _NO_STAMP

    def _payload(self, direction: Direction, at: int, stop: int) -> None:  # noqa: C901 - as in `run`
        """Process the next bytes of a stream."""
        framer = direction.framer
        if framer.state >= _OTHER:
            if framer.state == _CLIENT:
                self._client_bytes(direction, at, stop)
            if self.turns.feed_payload(direction, self._data, at, stop):
                self.end_at_tick()
            if (stop - at > _TYPE_AT and self._data[at + _TYPE_AT] == _SERVERS) or direction.in_member_list:
                self._member_list(direction, at, stop)
            return
        if framer.state == _PAYLOAD:
            remaining = framer.remaining
            if stop - at < remaining:
                if framer.sink is not None:
                    framer.sink.feed(self._data[at:stop])
                framer.remaining = remaining - (stop - at)
                direction.passed = True
                return
            if framer.sink is not None:
                framer.sink.feed(self._data[at : at + remaining])
            at += remaining
            self._complete(direction)
        if at < stop:
            at = self._messages(direction, at, stop)
        if at < stop:
            self._rest(direction, at, stop)

    def _records(self, direction: Direction, position: int, at: int, stop: int) -> None:
        """Pass the payload of the direction's last packet to its TLS record follower."""
        records = direction.records
        assert records is not None
        time_ns, frame, file = direction.last_ns, direction.last_frame, direction.last_file
        if not records.segment(position, stop - at, self._data, at, stop, time_ns, frame, file):
            self.end_at_tick()

    def _member_list(self, direction: Direction, at: int, stop: int) -> None:
        """Process a segment that may be part of a dqlite member list response."""
        found = self.member_lists.take(direction, direction.reassembly.next - (stop - at), self._data[at:stop])
        if found is not None:
            self.end_at_tick()
            self._batch.add(found)

    def _complete(self, direction: Direction) -> None:
        """Finish the message whose payload has just ended."""
        framer = direction.framer
        framer.remaining = 0
        framer.state = _MESSAGES
        direction.passed = False
        if framer.sink is not None:
            framer.sink.finish()
            framer.sink = None
        message = framer.message
        if message is not None:
            framer.message = None
            message.place = direction.last
            self._batch.add(message)

    def _messages(self, direction: Direction, at: int, stop: int) -> int:  # noqa: C901 - as above
        """Parse ordinary messages from offset `at` on, and return the offset after the last one."""
        data, batch = self._data, self._batch
        before = direction.reassembly.next - direction.framer.origin - stop
        if direction.framer.origin == _UNKNOWN:
            before = _UNKNOWN - _MASK - stop
        largest = len(data)
        while stop - at >= _PREAMBLE:
            if at + _PREAMBLE_AND_WORDS > largest:
                break
            if COMPILED:
                head = octets.u32le(self._data, at)
                reserved = octets.u32le(self._data, at + 4)
                size = octets.u64le(self._data, at + 8)
            else:
                head, reserved, size = _START(data, at)
            header = at + _PREAMBLE
            if reserved or head & _ALWAYS_ZERO or size > largest or header + size > stop:
                break
            term = first = second = third = fourth = payload = 0
            if head & 7 == _APPEND_ENTRIES:
                if size < _FIXED_WORDS:
                    break
                if COMPILED:
                    term = octets.u64le(self._data, header)
                    first = octets.u64le(self._data, header + 8)
                    second = octets.u64le(self._data, header + 16)
                    third = octets.u64le(self._data, header + 24)
                    fourth = octets.u64le(self._data, header + 32)
                else:
                    term, first, second, third, fourth = _WORDS[5](data, header)
                if fourth > _MAX_ENTRIES or not _ORDINARY[head & 7 | head >> 13]:
                    break
                if size not in (_FIXED_WORDS + fourth * _ENTRY, _FIXED_WORDS + _WORD + fourth * _ENTRY):
                    break
                if fourth:
                    if self._keep_payload:
                        break  # only the framer can retain payloads
                    if self.samples is not None:
                        if self.samples.room:
                            break
                        self.samples = None
                    payload = self._sizes(header + _FIXED_WORDS, fourth)
                    if payload < 0:
                        break
            elif size <= _FIXED_WORDS and not size & 7 and _ORDINARY[head & 7 | head >> 13 | size << 3]:
                if COMPILED:
                    term = octets.u64le(self._data, header)
                    first = octets.u64le(self._data, header + 8) if size > 8 else 0
                    second = octets.u64le(self._data, header + 16) if size > 16 else 0
                    third = octets.u64le(self._data, header + 24) if size > 24 else 0
                    fourth = octets.u64le(self._data, header + 32) if size > 32 else 0
                else:
                    term, first, second, third, fourth = (*_WORDS[size >> 3](data, header), 0, 0, 0, 0)[:5]
            else:
                break
            end = header + size + payload
            if end > stop:
                if (fourth and self._digest_entries) or payload > _LARGE_PAYLOAD:
                    break
                self._begin(direction, head, header, size, payload, end - stop, before + at)
                return stop
            row = batch.rows
            if row == batch.room:
                batch.grow()
            batch.rows = row + 1
            batch.streams[row] = direction.stream
            batch.shapes[row] = head | size << 32
            batch.headers[row] = header
            batch.offsets[row] = max(before + at, -1)
            batch.frames[row] = direction.last_frame
            batch.times[row] = direction.last_ns
            batch.payloads[row] = payload
            batch.word0[row] = term
            batch.word1[row] = first
            batch.word2[row] = second
            batch.word3[row] = third
            batch.word4[row] = fourth
            at = end
        return at

    def _sizes(self, at: int, entries: int) -> int:
        """Return the total size of the entries whose headers start at `at`; -1 if one is a configuration change."""
        total = 0
        if COMPILED:
            for entry in range(at, at + entries * _ENTRY, _ENTRY):
                if self._data[entry + 8] == _CHANGE:
                    return -1
                total += octets.u32le(self._data, entry + 12)
            return total
        for kind, size in _ENTRIES(self._data[at : at + entries * _ENTRY]):
            if kind == _CHANGE:
                return -1
            total += size
        return total

    def _begin(
        self, direction: Direction, head: int, header: int, size: int, payload: int, remaining: int, offset: int
    ) -> None:
        """Begin a message whose last bytes are still to come."""
        framer = direction.framer
        preamble = Preamble(head & 7, head >> 16, size, True)
        place = direction.last
        message = Message(direction.stream, offset if offset >= 0 else None, place, preamble, self._layout)
        message.header = self._data[header : header + size]
        message.payload_length = payload
        framer.message = message
        framer.remaining = remaining
        framer.state = _PAYLOAD

    def _rest(self, direction: Direction, at: int, stop: int) -> None:
        """Pass an unusual message or an incomplete header to the framer."""
        is_suspicious = self._frame(direction, at, stop)
        if not direction.framer.is_raft:
            self.turns.feed_payload(direction, self._data, at, stop)
        self._framed(direction, is_suspicious)

    def _client_bytes(self, direction: Direction, at: int, stop: int) -> None:
        """Pass the bytes of a dqlite client connection to its listener, bypassing the framer if nothing is buffered."""
        listener = direction.framer.listener
        if listener is not None and not direction.held:
            self.order += 1
            position = direction.reassembly.next - (stop - at)
            if listener.take(position, self._data[at:stop], self.order, direction.last):
                return
        is_suspicious = self._frame(direction, at, stop)
        if direction.held or direction.framer.buffered:
            self._framed(direction, is_suspicious)

    def _frame(self, direction: Direction, at: int, stop: int) -> bool:
        """Pass bytes to the framer, and return whether they are implausible."""
        position = direction.reassembly.next - (stop - at)
        data = self._data[at:stop]
        self.order += 1
        chunk = Chunk(position, data, position + len(data), self.order, direction.last)
        return direction.framer.data(chunk)
