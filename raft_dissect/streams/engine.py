"""Turns packets into events: tracks connections, reassembles their streams, and frames the messages in them."""

from __future__ import annotations

from collections import Counter, deque
from heapq import heapify, heappop, heappush
from itertools import count
from typing import TYPE_CHECKING

from raft_dissect.streams import payload
from raft_dissect.streams.checksum import tcp_header
from raft_dissect.streams.connections import Connection, eviction_key, new_direction, reuses_ports
from raft_dissect.streams.directions import UNKNOWN, Direction, Host, within_payloads
from raft_dissect.streams.fastpath import NEVER, FastPath
from raft_dissect.streams.fragments import Fragments
from raft_dissect.streams.framing import FramerOptions
from raft_dissect.streams.link import COOKED
from raft_dissect.streams.notices import Notices
from raft_dissect.streams.observer import Observer
from raft_dissect.streams.payload import Samples
from raft_dissect.streams.reassembly import FAR, MAX_PENDING, Chunk, follows
from raft_dissect.streams.segments import (
    ACK,
    FIN,
    RST,
    SYN,
    Fragment,
    Segment,
    decode_segment,
    endpoints_of,
    host_of,
    ports_of,
    reverse_key,
)
from raft_dissect.streams.senders import Senders
from raft_dissect.streams.statistics import Statistics
from raft_dissect.streams.transport import Transport
from raft_dissect.util.reprs import brief
from raft_dissect.values import STREAM_KINDS, Arrival, Diagnostic, Place, Stream
from raft_dissect.values.batches import MessageBatch
from raft_dissect.wire import LAYOUTS

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from raft_dissect.values import Event, Packet, ProcessEvent, StreamEnd, Undecrypted
    from raft_dissect.values.batches import PacketBlock
    from raft_dissect.values.clients import ClientEvent

GRACE_NS = 1_000_000_000
"""Nanoseconds of capture time by which a packet may be late.

Bytes that the receiver has acknowledged can still arrive only if the capture is out of order, so their hole is skipped
this long after the ACK. A connection is closed this long after its RST.
"""
LOSING_GRACE_NS = 10_000_000
"""The grace period while the capture is known to drop packets.

The missing bytes were probably dropped, and waiting for them costs time in which more packets are dropped.
"""
LINGER_NS = 240_000_000_000
"""Nanoseconds of capture time for which a closed connection, or an unanswered SYN, is remembered.

This is twice the maximum segment lifetime (RFC 9293, section 3.4.1).
"""
MAX_HELD = 32 * 1024 * 1024
"""Maximum total bytes that all streams may buffer while they wait for missing data."""
MAX_CONNECTIONS = 50_000
"""Maximum number of tracked connections, at about 4 KiB each. A port scan opens many empty ones."""
_REPLY_PACKETS = 32
"""TCP sends ten segments without an ACK, and a capture of `any` may have each three times."""

_new_tuple = tuple.__new__  # twice as fast as the constructor of a named tuple
_MAX_TICKS = 3000
"""Maximum number of ticks of capture time that one batch may span."""
_MAX_WAITING = 6
"""Timers per connection above which stale timers are purged. An open connection has at most four."""


class Engine:
    """Turns packets, in the order of the capture, into messages and other events.

    Args:
        ports: The TCP ports that carry Raft, at either end. None recognizes Raft by its content on any port.
        layout: The layout of the wire table to prefer when a message is ambiguous.
        keep_payload: Attach its payload to every message, up to `largest_payload` bytes (default: 64 MiB).
        hash_payload: Attach the SHA-256 of its payload to every message.
        digest_data: Attach the CRC-32 of each entry, or of the snapshot.
        samples: Keep the payloads of the first messages with new entries in any case, up to this many bytes in total.
        clients: Also decode the messages of dqlite's clients; see `take_clients`.
        by_position: Use TCP positions as stream offsets; see `position`.
        large_payloads: Returns the consumer of a payload that is too large to keep.

    Raises ValueError for a layout or a port that does not exist.
    """

    def __init__(
        self,
        ports: Collection[int] | None = None,
        *,
        layout: str | None = None,
        keep_payload: bool = False,
        largest_payload: int | None = None,
        hash_payload: bool = False,
        digest_data: bool = False,
        samples: int = 0,
        clients: bool = False,
        by_position: bool = False,
        large_payloads: payload.LargePayloads | None = None,
    ) -> None:
        if layout is not None and layout not in {known.label for known in LAYOUTS}:
            raise ValueError(f"unknown layout {layout!r}; choose from {', '.join(known.label for known in LAYOUTS)}")
        if ports is not None and not all(0 < port < 65536 for port in ports):
            raise ValueError(f"TCP ports must be 1 to 65535, not {sorted(ports)}")
        self.statistics = Statistics()
        self._ports = frozenset(ports) if ports is not None else None
        kept = Samples(0)
        largest = (largest_payload or payload.MAX_KEPT) if keep_payload else 0
        self._options = FramerOptions(
            layout, largest, hash_payload, digest_data, kept, clients, by_position, large_payloads
        )
        self._events: list[Event] = []
        self._clients: list[ClientEvent] = []
        self._fragments = Fragments(self.statistics.skipped, self._events)
        self._observer = Observer(ports or ())
        self.observations = self._observer.observations
        """The evidence about hosts and connections, independent of their payload."""
        self._transport = Transport(self._events, self._observer)
        self._senders = Senders(self.observations)
        self._notices = Notices(self._events, self._last_seen_ns, self.observations, self._senders)
        self._hosts: dict[bytes, Host] = {}
        self._fast = FastPath(
            layout,
            self._take_slow_path,
            self._framed,
            self._reordered,
            self.observations.heartbeats,
            digest_data,
            keep_payload,
        )
        self._fast.max_held = MAX_HELD
        self.turns = self._fast.turns
        """Tracks dqlite client activity without decoding the messages."""
        self.observations.clients = self.turns.activity
        self.sample(samples)
        self._directions = self._fast.directions
        self._batch = MessageBatch(layout, digest_entries=digest_data, keep_payload=keep_payload)
        self._block: PacketBlock | None = None
        self._before_slow_path: Callable[[int], None] | None = None
        self._opened = 0
        self._waiting: list[tuple[int, int, Connection, Direction | None]] = []  # timers: a heap by time, then age
        self._waits = count()
        self._losing_until = 0
        self._lingering: deque[tuple[int, bytes, Connection]] = deque()  # with the key of one direction
        self._forgot = False
        self._has_process = False
        self._unended: dict[bytes, Direction] = {}
        """The directions that can still carry data. Under churn, most of `_directions` only linger."""
        self._within_payloads: list[Direction] | None = None
        """The directions inside a payload, or None after a packet or timer. Idle ticks need not scan for them."""

    def __repr__(self) -> str:
        return brief(self, packets=self.statistics.packets)

    def sample(self, room: int) -> None:
        """Keep the payloads of the next messages with new entries, up to the given total number of bytes."""
        self._options.samples.room = room
        self._fast.samples = self._options.samples if room else None

    def feed(self, packet: Packet) -> Sequence[Event]:
        """Process one packet on the slow path, and return the events that it completes."""
        self._count_packets(1, len(packet.data), packet.time_ns)
        self._fast.now = max(self._fast.now, packet.time_ns)
        self._packet(packet)
        self.statistics.last_ns = self._fast.now
        return self._take_events()

    def feed_block(self, block: PacketBlock, before_slow_path: Callable[[int], None] | None = None) -> MessageBatch:
        """Process a block of packets, and return their events. The batch is valid until the engine is fed again.

        `before_slow_path` is called with the index of each packet that may change `directions`, before it does so.
        """
        self._before_slow_path = before_slow_path
        batch, _ = self.feed_until(block, NEVER)
        self._before_slow_path = None
        return batch

    def feed_until(
        self, block: PacketBlock, until_ns: int, every_ns: int = 0, latest_ns: int = NEVER
    ) -> tuple[MessageBatch, int]:
        """Process the packets before the given time. Return their events and the first unprocessed packet's index.

        If `every_ns` is given, that time is a tick of this interval. The batch then continues over further ticks while
        only whole, consecutive messages or expected heartbeats arrive, and no timer expires, but not beyond the first
        tick at or after `latest_ns`.
        """
        batch, fast = self._batch, self._fast
        batch.begin(block.buffer, block.file)
        if not len(block):
            return batch, block.end
        limit_ns = until_ns
        if every_ns:
            due = min(fast.due, latest_ns, until_ns + _MAX_TICKS * every_ns)
            limit_ns = max(until_ns, due + -due % every_ns)
        fast.stop_at(until_ns, limit_ns, every_ns)
        columns = block.columns
        if block.losing:
            self._losing_until = columns.times[block.end - 1] + GRACE_NS
        self._block = block
        end = fast.run(block, batch)
        self._block = None
        self._count_packets(end - block.begin, columns.size(block.begin, end), columns.times[block.begin])
        self.statistics.last_ns = fast.now
        return batch, end

    @property
    def timer_ns(self) -> int:
        """When the next timer expires, in nanoseconds since the epoch."""
        return self._fast.due

    def pass_time(self, time_ns: int) -> Sequence[Event]:
        """Advance the capture time without a packet, and return the events of the timers that expire."""
        self._fast.now = max(self._fast.now, time_ns)
        if self._fast.now >= self._fast.due:
            self._run_timers()
        return self._take_events()

    def feed_process(self, event: ProcessEvent) -> Sequence[Event]:
        """Return the events of the timers that expire before a process event, followed by the event itself."""
        self._has_process = True
        earlier = self.pass_time(event.time_ns)
        self.recorded_until(event.time_ns)
        return [*earlier, event]

    def recorded_until(self, time_ns: int) -> None:
        """Extend a recording to the given time, so that it covers the silence after its last packet or event."""
        if self._has_process or self.statistics.packets:
            self._count_packets(0, 0, time_ns)
            self._fast.now = self.statistics.last_ns = max(self._fast.now, time_ns)

    def end_clear_text(self, sealed: Undecrypted) -> Sequence[Event]:
        """Note that one direction of a connection is no longer decrypted, and return the resulting events."""
        direction = self._directions.get(sealed.key)
        if direction is not None and not direction.ended:
            direction.catch_up()
            direction.framer.mark_undecryptable(sealed.before, sealed.place, sealed.reason)
            self._count_held(direction)
            direction.connection.update_fast_mode()
        return self._take_events()

    @property
    def directions(self) -> dict[bytes, Direction]:
        """Both directions of each tracked connection, by the key of their segments. Do not modify it."""
        return self._directions

    def position(self, segment: Segment) -> tuple[Stream, int] | None:
        """Return the stream of the segment that was fed last, and the position of its first byte.

        A position is a sequence number that does not wrap. With `by_position`, offsets are positions too.
        """
        direction = self._directions.get(segment.key)
        if direction is None:
            return None
        return direction.stream, direction.reassembly.position(segment.sequence) + bool(segment.flags & SYN)

    def take_clients(self) -> list[ClientEvent]:
        """Return the events of dqlite's clients since the last call; none without `clients`."""
        events, self._clients[:] = self._clients[:], ()
        return events

    def arriving(self) -> list[Arrival]:
        """Return the messages whose payload is still arriving, each with the bytes received so far."""
        if self._within_payloads is None:
            self._within_payloads = within_payloads(self._unended)
        found = []
        for direction in self._within_payloads:
            message = direction.framer.arriving
            if message is not None:
                direction.catch_up()
                found.append(Arrival(message, (message.payload_length or 0) - direction.framer.remaining))
        return found

    def tls_ports(self) -> Counter[int]:
        """Count the TLS connections to each port. Unlike `statistics`, this includes open connections.

        Ports with readable Raft are left out, because their TLS connections carry another protocol.
        """
        found, read = self._ports_by_content()
        return Counter({port: count for port, count in found.items() if port not in read})

    def unread_beside_raft(self) -> int:
        """Count the TLS connections to ports with readable Raft. These connections may hide Raft messages."""
        found, read = self._ports_by_content()
        return sum(count for port, count in found.items() if port in read)

    def _ports_by_content(self) -> tuple[Counter[int], set[int]]:
        """Return the number of TLS connections to each port, and the ports with readable Raft."""
        open_ = [connection for connection in self._connections() if not connection.closed]
        found = self.statistics.tls_ports + Counter(connection.port for connection in open_ if connection.kind == "tls")
        read = self.statistics.raft_ports.union(connection.port for connection in open_ if connection.kind == "raft")
        return found, read

    def close(self) -> Sequence[Event]:
        """End the capture: close every stream, and return the events of the data that was still buffered."""
        self._waiting.clear()
        self._lingering.clear()
        self._unended.clear()
        self._fragments.close()
        connections = self._connections()
        self._fast.forget()  # first, so that each connection's memory is free for the events of the next
        for connection in connections:
            self._end(connection, "capture_end")
            connection.forget()
        self._batch.begin(b"", 0)  # free the last block, so that later stages can reuse its memory
        return self._take_events()

    def _connections(self) -> dict[Connection, None]:
        """Return all tracked connections, in the order in which they were opened."""
        return dict.fromkeys(direction.connection for direction in self._directions.values())

    def _count_packets(self, packets: int, size: int, time_ns: int) -> None:
        self._within_payloads = None
        statistics = self.statistics
        statistics.packets += packets
        statistics.bytes += size
        if statistics.first_ns is None:
            statistics.first_ns = time_ns

    def _take_slow_path(self, index: int) -> None:
        """Process a packet of the current block that the fast path has declined."""
        assert self._block is not None
        if self._before_slow_path is not None:
            self._before_slow_path(index)
        self._fast.end_at_tick()
        self._packet(self._block.packet(index))
        self._fill()

    def _framed(self, direction: Direction, is_suspicious: bool) -> None:
        """Follow up after the fast path has passed bytes to a framer, which may have found them suspicious."""
        self._fast.end_at_tick()
        if is_suspicious:
            self._verify_chunk(direction)
        direction.connection.update_fast_mode()
        self._count_held(direction)
        self._fill()

    def _reordered(self, direction: Direction) -> None:
        """Follow up after the fast path has passed an out-of-order segment to the reassembly."""
        self._fast.end_at_tick()
        place = direction.last
        self._enforce_limits(direction, place)
        self._after(direction, place)
        direction.connection.update_fast_mode()
        self._fill()

    def _verify_chunk(self, direction: Direction) -> None:
        """Verify the checksum of a direction's last packet, which the fast path has processed."""
        block = self._block
        assert block is not None
        segment = decode_segment(block.packet(direction.last_frame - block.frame + block.begin))
        assert isinstance(segment, Segment)
        end = direction.reassembly.next
        chunk = Chunk(end - segment.length, segment.data, end, self._fast.order, direction.last)
        direction.reassembly.verify(chunk, tcp_header(segment))

    def _fill(self) -> None:
        for event in self._take_events():
            self._batch.add(event)

    def _packet(self, packet: Packet) -> None:
        if len(packet.data) < packet.original_length:
            self.statistics.cut_packets += 1
        if self._fast.now >= self._fast.due:
            self._run_timers()
        found: Segment | Fragment | str | None = decode_segment(packet)
        if isinstance(found, Fragment):
            found = self._fragments.segment(found, packet)
        if isinstance(found, Segment):
            self._with_headers(packet, found)
        elif found is not None:
            self.statistics.skipped[found] += 1
            self._notices.feed(packet)

    def _take_events(self) -> Sequence[Event]:
        if not self._events:
            return ()
        events = self._events[:]
        self._events.clear()
        for event in events:
            if isinstance(event, Diagnostic):
                self._count_diagnostic(event)
        return events

    def _count_diagnostic(self, diagnostic: Diagnostic) -> None:
        if diagnostic.kind == "gap":
            self.statistics.gaps += 1
        elif diagnostic.kind == "malformed":
            self.statistics.malformed += 1
        elif diagnostic.kind == "unfinished":
            self.statistics.unfinished += 1

    def _with_headers(self, packet: Packet, segment: Segment) -> None:
        """Process a segment, and what the headers below it show about its sender."""
        known = self._directions.get(segment.key)
        is_first = known is None
        needs_headers = is_first or segment.flags & (RST | SYN)
        is_traceroute = needs_headers and self._senders.feed(packet, segment, is_first)
        if known is not None and known.connection.reply_wait:
            known.connection.reply_wait -= 1
            if known is known.connection.back:
                known.connection.reply_wait = 0
                self._senders.feed_reply(packet)
        self._segment(segment, _new_tuple(Place, (packet.time_ns, packet.frame, packet.file)))
        opened = self._directions.get(segment.key) if is_first else None  # a memory limit may have dropped it
        if opened is None:
            return
        connection = opened.connection
        connection.is_traceroute = bool(is_traceroute)
        if packet.link_type in COOKED and not connection.ignored:  # the fast path skips ignored ones regardless
            connection.reply_wait = _REPLY_PACKETS
            connection.update_fast_mode()

    def _segment(self, segment: Segment, place: Place) -> None:
        direction, flags = self._directions.get(segment.key), segment.flags
        if direction is None or (flags & SYN and reuses_ports(direction, segment)):
            direction = self._open(segment.key, direction, place)
        elif flags & SYN and self._transport.is_syn_after_refusal(direction, segment, place):
            direction = self._open(segment.key, direction, place, direction.connection.there.stream.number)
        connection = direction.connection
        if (flags & SYN or (segment.length and connection.client is None)) and segment.is_probe:
            connection.ignore_as_probe()
            self._notices.probed(direction.stream.source, direction.stream.destination, place.time_ns)
        elif connection.ignored and (segment.length or flags & RST):
            self._notices.probe_answered(direction, segment, place)
        elif flags & (ACK | RST) == RST:
            self._observer.bare_reset(direction, place)
        # A traced process also sees a connection end on a timeout, which does not prove that the peer is up.
        if not (flags & (FIN | RST) and segment.has_synthesized_header and self.observations.sees_tcp):
            direction.host.note_packet(place)
        direction.catch_up()
        if flags & SYN:
            direction.reassembly.start(segment.sequence)
        elif not connection.ignored and direction.reassembly.is_far(segment.sequence):
            self._stray(direction, segment, place)
            return
        if not connection.ignored and not connection.closed:
            self._take(direction, segment, place)

    def _take(self, direction: Direction, segment: Segment, place: Place) -> None:
        flags = segment.flags
        connection = direction.connection
        connection.note_origin(segment)
        if flags & SYN or connection.is_asking:
            self._transport.answers(direction, segment, place)
            if connection.is_asking:
                self._linger(connection)
                self._await_answer(connection)
        self._observer.segment(direction, segment, place)
        if flags & ACK:
            direction.peer.reassembly.acknowledge(segment.acknowledgement)
        if flags & ACK and not direction.stream.synthesized:
            self._transport.acknowledges(direction.peer, segment, place)
        if not flags & (SYN | FIN | RST) and segment.has_zero_window:
            self._transport.zero_window(direction, segment, place)
        if segment.length:
            self._payload(direction, segment, place)
        if flags & (FIN | RST):
            self._transport.ends(direction, segment, place)
        if flags & FIN and direction.fin == UNKNOWN:
            direction.fin = direction.reassembly.position(segment.sequence) + segment.length
            direction.fin_place = place
        if flags & RST and connection.reset is None:
            connection.reset = place
            self._wait_for(connection, None)
        self._after(connection.there, place)
        self._after(connection.back, place)
        connection.update_fast_mode()

    def _await_answer(self, connection: Connection) -> None:
        """Set a timer for the time by which the sender of a SYN will have given up, unless one is already set."""
        if not connection.awaited and not connection.given_up:
            connection.awaited = True
            # `--process` writes a SYN with its original time once the first message follows, which may be much later.
            self._set_timer(max(self._transport.given_up_ns(connection), self._fast.now + GRACE_NS), connection, None)

    def _wait_for(self, connection: Connection, direction: Direction | None) -> None:
        """Set a timer to skip the holes of a direction or, if no direction is given, to end a reset connection."""
        now = self._fast.now
        grace = LOSING_GRACE_NS if direction is not None and now <= self._losing_until else GRACE_NS
        self._set_timer(now + grace, connection, direction)

    def _set_timer(self, time_ns: int, connection: Connection, direction: Direction | None) -> None:
        if len(self._waiting) >= _MAX_WAITING * MAX_CONNECTIONS:
            self._waiting = [item for item in self._waiting if not item[2].closed]
            heapify(self._waiting)
        heappush(self._waiting, (time_ns, next(self._waits), connection, direction))
        self._set_due()

    def _linger(self, connection: Connection) -> None:
        """Set a timer to forget a connection once no more of its segments can arrive."""
        if not connection.lingers:
            connection.lingers = True
            if len(self._lingering) >= 2 * MAX_CONNECTIONS:
                self._lingering = deque([item for item in self._lingering if self._is_tracked(item[1], item[2])])
            self._lingering.append((self._fast.now + LINGER_NS, connection.there.key, connection))
            self._set_due()

    def _set_due(self) -> None:
        waiting = self._waiting[0][0] if self._waiting else NEVER
        lingering = self._lingering[0][0] if self._lingering else NEVER
        self._fast.due = min(waiting, lingering, NEVER)

    def _stray(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Process a segment whose sequence number cannot belong to this connection.

        Late segments of the previous connection and isolated stray segments are ignored. Two consecutive stray segments
        start a new connection whose SYN was not captured.
        """
        sequence, stray, stray_place = segment.sequence, direction.stray, direction.stray_place
        if not segment.length or (direction.former != UNKNOWN and follows(direction.former, sequence, -FAR)):
            return
        if stray is None or not follows(stray.sequence, sequence, 1):
            direction.stray = segment if self._fast.held <= MAX_HELD else None
            direction.stray_place = place
            self._count_held(direction)
            direction.connection.update_fast_mode()
            return
        direction = self._open(segment.key, direction, stray_place)
        self._take(direction, stray, stray_place)
        self._take(direction, segment, place)

    def _payload(self, direction: Direction, segment: Segment, place: Place) -> None:
        self._fast.order += 1
        before = direction.last
        reassembly = direction.reassembly
        position = reassembly.position(segment.sequence) + (1 if segment.flags & SYN else 0)
        self._transport.data(direction, segment, position, place)
        self._observer.payload(direction, segment, position, place)
        direction.seen(place)
        direction.stray = None
        chunk = Chunk(position, segment.data, position + segment.length, self._fast.order, place)
        is_new = position >= reassembly.next
        reassembly.receive(chunk, segment, before)
        if is_new and not direction.framer.is_raft:
            self._member_list(direction, chunk)
            self.turns.feed_payload(direction, segment.data, 0, len(segment.data))
        self._enforce_limits(direction, place)

    def _enforce_limits(self, direction: Direction, place: Place) -> None:
        self._count_held(direction)
        if self._fast.held > MAX_HELD:
            self._free_buffers(place)
        if direction.reassembly.limit_reached:
            self._limit(direction, f"more than {MAX_PENDING} bytes are buffered behind a gap", MAX_PENDING)

    def _member_list(self, direction: Direction, chunk: Chunk) -> None:
        found = self._fast.member_lists.take(direction, chunk.position, chunk.data)
        if found is not None:
            self._events.append(found)

    def _free_buffers(self, place: Place) -> None:
        """Skip the holes of the streams with the largest buffers, until half of MAX_HELD is free."""
        for direction in sorted(self._directions.values(), key=lambda direction: direction.held, reverse=True):
            if self._fast.held <= MAX_HELD // 2:
                break
            direction.reassembly.flush(UNKNOWN, place, direction.last)
            direction.framer.give_up()
            direction.stray = None
            self._count_held(direction)
            direction.connection.update_fast_mode()
            self._limit(direction, f"more than {MAX_HELD} bytes are buffered across all streams", MAX_HELD)

    def _limit(self, direction: Direction, detail: str, size: int) -> None:
        if not direction.limited:
            direction.limited = True
            detail += "; stopped waiting for the missing data"
            self._events.append(Diagnostic("limit", direction.last, direction.stream, None, size, detail))

    def _count_held(self, direction: Direction) -> None:
        held = direction.reassembly.pending_bytes + direction.framer.buffered
        if direction.stray is not None:
            held += len(direction.stray.data)
        self._fast.held += held - direction.held
        direction.held = held

    def _after(self, direction: Direction, place: Place) -> None:
        """End a stream that has reached its FIN, and set the timer for a hole that the receiver has acknowledged."""
        reassembly = direction.reassembly
        if direction.fin != UNKNOWN and reassembly.next == direction.fin and not direction.ended:
            self._end_direction(direction, place, "fin")
            if direction.peer.ended:
                self._linger(direction.connection)
        if not direction.waiting and reassembly.is_overdue:
            direction.waiting = True
            direction.acknowledged = reassembly.acknowledged
            self._wait_for(direction.connection, direction)

    def _run_timers(self) -> None:
        """Run the timers that have expired."""
        self._within_payloads = None
        while self._waiting and self._waiting[0][0] <= self._fast.now:
            _, _, connection, direction = heappop(self._waiting)
            if connection.closed:
                continue
            if direction is None:
                connection.awaited = False
                self._expire(connection)
                continue
            direction.waiting = False
            is_midway = direction.reassembly.next == UNKNOWN
            around = direction.reassembly.uncaptured(direction.acknowledged)
            if around is not None and not self._has_process:
                self._observer.uncaptured(direction, *around)
            direction.reassembly.give_up(direction.acknowledged)
            if is_midway:
                self._transport.sees_acknowledgements |= self._fast.sees_acknowledgements
                self._transport.unconfirmed(direction)
            self._transport.ended(connection)
            self._count_held(direction)
            self._after(direction, direction.last)
            connection.update_fast_mode()
        while self._lingering and self._lingering[0][0] <= self._fast.now:
            _, key, connection = self._lingering.popleft()
            if self._is_tracked(key, connection):
                self._end_linger(connection)
        self._set_due()

    def _expire(self, connection: Connection) -> None:
        """End a connection that was reset, or report that its SYN got no response."""
        now = self._fast.now
        if connection.reset is not None and connection.reset.time_ns + GRACE_NS <= now:
            self._end(connection, "rst")
            self._linger(connection)
        elif connection.is_asking and self._transport.given_up_ns(connection) <= now:
            self._transport.over(connection, now)
        elif connection.is_asking:
            self._await_answer(connection)

    def _is_tracked(self, key: bytes, connection: Connection) -> bool:
        """Whether a key still belongs to this connection."""
        direction = self._directions.get(key)
        return direction is not None and direction.connection is connection

    def _end_linger(self, connection: Connection) -> None:
        """Forget a connection that has ended, or whose SYN was not retransmitted."""
        connection.lingers = False
        if connection.is_over or (connection.is_asking and connection.again.time_ns <= self._fast.now - LINGER_NS):
            self._drop(connection, "limit")
        elif connection.is_asking:
            self._linger(connection)

    def _drop(self, connection: Connection, reason: StreamEnd) -> None:
        self._end(connection, reason)
        for direction in connection.directions:
            self._directions.pop(direction.key, None)  # a connection to itself has one key for both directions
        connection.forget()

    def _open(self, key: bytes, old: Direction | None, place: Place, number: int | None = None) -> Direction:
        """Open a connection, and end the `old` one with the same key. `number` reuses a stream number."""
        if old is not None:
            self._end(old.connection, "reused")
        elif len(self._directions) >= 2 * MAX_CONNECTIONS:
            self._forget(place)
        if number is None:
            number = self._opened * 2
            self._opened += 1
        source, destination = endpoints_of(key)
        back_key = reverse_key(key)
        there = new_direction(key, Stream(number, source, destination), self._options, self._events, place)
        back = new_direction(back_key, Stream(number + 1, destination, source), self._options, self._events, place)
        if self._options.clients:
            from raft_dissect.streams.clients import join  # imported lazily: few runs need it

            join(there.framer, back.framer, self._clients)
        if old is not None:
            there.former = old.reassembly.next
            back.former = old.peer.reassembly.next
            old.connection.forget()
        there.host, back.host = self._host(there), self._host(back)
        ignored = self._ports is not None and self._ports.isdisjoint(ports_of(key))
        Connection(there, back, ignored, place).update_fast_mode()
        self._directions[back_key] = self._unended[back_key] = back
        self._directions[key] = self._unended[key] = there  # a connection to itself has one key for both directions
        return there

    def _host(self, direction: Direction) -> Host:
        """Return the shared state of a direction's sender."""
        if len(self._hosts) > 2 * MAX_CONNECTIONS:
            self._hosts = {host_of(key): known.host for key, known in self._directions.items()}
        address = host_of(direction.key)
        return self._hosts.get(address) or self._hosts.setdefault(address, Host())

    def _last_seen_ns(self, address: bytes) -> int | None:
        """Return the time of a host's last segment, in nanoseconds since the epoch."""
        host = self._hosts.get(address)
        return None if host is None else host.last_seen_ns or None

    def _forget(self, place: Place) -> None:
        """Evict half of the connections, starting with closed ones and then those that do not carry Raft."""
        known = sorted(self._connections(), key=eviction_key)
        for connection in known[: len(known) // 2]:
            self._drop(connection, "limit")
        if not self._forgot:
            self._forgot = True
            detail = f"more than {MAX_CONNECTIONS} connections; the longest idle ones are no longer tracked"
            self._events.append(Diagnostic("limit", place, None, None, None, detail))

    def _end(self, connection: Connection, reason: StreamEnd) -> None:
        if connection.closed:
            return
        connection.closed = True
        if reason != "capture_end":
            self._observer.over(connection.there)
        if not connection.ignored:
            self._transport.over(connection, self._fast.now)
        for direction in connection.directions:
            direction.catch_up()
            direction.reassembly.flush(direction.fin, direction.fin_place, direction.last)
            self._transport.ended(connection)
            if not direction.ended:
                place, own_reason = _ending(direction, reason)
                self._end_direction(direction, place, own_reason)
            direction.stray = None
            self._count_held(direction)
        connection.update_fast_mode()
        if not connection.ignored:
            self._count_connection(connection)

    def _end_direction(self, direction: Direction, place: Place, reason: StreamEnd) -> None:
        direction.ended = True
        self._unended.pop(direction.key, None)
        direction.framer.end(place, reason)

    def _count_connection(self, connection: Connection) -> None:
        kind = connection.kind
        self.statistics.streams[kind] += 1
        if kind == "tls":
            self.statistics.tls_ports[connection.port] += 1
        elif kind == "raft":
            self.statistics.raft_ports.add(connection.port)
        if self._ports is None or kind in ("raft", "dqlite_client", "empty"):
            return
        detail = f"a connection on a Raft port carries {STREAM_KINDS[kind]}"
        self._events.append(Diagnostic("not_raft", connection.first, connection.there.stream, None, None, detail))


def _ending(direction: Direction, reason: StreamEnd) -> tuple[Place, StreamEnd]:
    """Return where and why a direction ends, if its connection is ended for `reason`."""
    if direction.fin != UNKNOWN:
        return direction.fin_place, "fin"
    reset = direction.connection.reset
    return (direction.last, reason) if reset is None else (reset, "rst")
