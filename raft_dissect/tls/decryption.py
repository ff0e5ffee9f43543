"""Decrypt TLS connections with tshark, replacing each packet's payload with plaintext ahead of the stream engine.

The engine sees the same addresses, flags, frames and times, with sequence numbers that count plaintext bytes.
Connections that cannot be decrypted pass through unchanged. If decryption stops mid-connection, an `Undecrypted` item
reports that.
"""

from __future__ import annotations

import struct
import time
from collections import Counter, deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.tshark import TsharkError, TsharkProcess
from raft_dissect.streams.directions import UNKNOWN
from raft_dissect.streams.fragments import Fragments
from raft_dissect.streams.reassembly import Chunk, Reassembly
from raft_dissect.streams.segments import (
    ACK,
    FIN,
    NO_STAMP,
    RST,
    SYN,
    Fragment,
    Segment,
    decode_segment,
    ports_of,
    reverse_key,
)
from raft_dissect.tls import records
from raft_dissect.tls.keylog import Secrets
from raft_dissect.tls.rewriting import Positions, rewritten
from raft_dissect.values import Packet, Place, TimePassed, TlsSecrets, Undecrypted
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.capture.running_time import Item
    from raft_dissect.capture.tshark import Answer
    from raft_dissect.tls.keylog import KeyLog

GRACE_NS = 1_000_000_000
"""How long to wait for a reordered packet, in capture time. The stream engine uses the same grace period."""
MAX_CONNECTIONS = 50_000
MAX_SENT_BYTES = 2 * 1024 * 1024 * 1024
"""Maximum bytes sent to one tshark process. Its memory use grows by roughly the amount of data that it decrypts."""
SECRETS_WAIT_NS = 500_000_000
"""How long after a handshake to wait for its secrets, if the key log is still being written."""
_POLL_SECONDS = 0.02
_MAX_HELD = 64
_MAX_QUEUED = 64
_PREFERENCES = (
    "tcp.analyze_sequence_numbers:FALSE",
    "tls.desegment_ssl_application_data:TRUE",
    "tls.desegment_ssl_records:TRUE",
    "tls.debug_file:",
    "tls.keylog_file:",
)
_CLIENT_PORT, _TLS_PORT = 40000, 443
_SERVER = bytes((192, 0, 2, 1))
_IP_SIZE = _TCP_SIZE = 20
_HANDSHAKE_RECORDS = 16
"""The key log is rechecked for missing secrets during this many initial records of each direction."""

# Connection states.
_UNDECIDED = 0
_CLEAR = 1  # not TLS
_ENCRYPTED = 2  # TLS that cannot be decrypted
_OPEN = 3  # TLS that is decrypted


class _Slot:
    """A packet of a decrypted connection, and the results for the records that it completes."""

    __slots__ = ("before", "direction", "next", "notices", "packet", "position", "results", "segment")

    def __init__(self, packet: Packet, segment: Segment, direction: _Decrypted, position: int) -> None:
        self.packet = packet
        self.segment = segment
        self.direction = direction
        self.position = position
        """Stream position of its first ciphertext byte."""
        self.before = direction.reassembly.next
        """The next expected position before this packet."""
        self.next = self.before
        """The next expected position after this packet."""
        self.results: list[_Result] = []
        self.notices: list[Undecrypted] = []


class _Result(NamedTuple):
    """The result of decrypting one record."""

    direction: _Decrypted
    end: int
    """Stream position after the record."""
    kind: int
    data: bytes | None
    """The plaintext; None if decryption failed."""


class _Decrypted:
    """One direction of a connection. It also acts as the sink for that direction's TCP reassembly."""

    def __init__(self, decryption: Decryption, key: bytes) -> None:
        self._decryption = decryption
        self.key = key
        self.reassembly = Reassembly(self)
        self.peer = self
        self.connection: _Connection
        self.stream: records.RecordStream | None = None
        self.positions: Positions | None = None
        self.fed = 0
        """Bytes sent to tshark."""
        self.records = 0
        self.queue: list[records.Record] = []
        """Records that are held until the other side has sent its first record."""
        self.backlog: list[_Result] = []
        """Results that arrived with a packet of the other direction."""
        self.fin = UNKNOWN
        """Position of a FIN, which can arrive before the data that precedes it."""
        self.waiting = False
        self.acknowledged = UNKNOWN
        self.last = Place(0, 0)
        """The last in-order packet with data."""
        self.newest: tuple[int, ...] = ()
        """The position, length, IP identification and TCP timestamp of the last rewritten packet with data."""
        self.fin_given = False
        self.ended = False
        """Whether no more records are sent to tshark."""
        self.failed = False
        """Whether tshark failed to decrypt a record."""

    def is_copy(self, slot: _Slot) -> bool:
        """Record a packet, and return whether it is a capture duplicate. Filler would pass for a retransmission."""
        segment, previous = slot.segment, self.newest
        if not segment.length or (not segment.identification and segment.stamp == NO_STAMP):
            return False
        self.newest = slot.position, segment.length, segment.identification, segment.stamp
        return self.newest == previous

    def renumber(self, sequence: int) -> int:
        """Convert a sequence number on the wire to its plaintext position."""
        position = self.reassembly.position(sequence)
        return position if self.positions is None else self.positions.clear(position)

    # Callbacks of the reassembly

    def start(self, position: int) -> None:
        """Record the start of the stream."""

    def midway(self) -> None:
        self._decryption.end(self, self.last, "the start of its handshake is missing from the capture")

    def data(self, chunk: Chunk) -> None:
        self.last = chunk.place
        if self.ended:
            return
        if self.stream is None:
            self.stream = records.RecordStream(chunk.position)
            self.positions = Positions(chunk.position)
        try:
            for record in self.stream.feed(chunk.data):
                self._decryption.record(self, record)
        except records.NotTlsError:
            self._decryption.end(self, chunk.place, "it no longer carries TLS")

    def hole(
        self,
        position: int,  # noqa: ARG002 - a Sink
        size: int,
        before: Place,
        place: Place,
        cut: bool,
    ) -> None:
        """Stop decrypting at a gap.

        Decrypting a record requires its TLS sequence number, which is unknown after an unknown number of lost records.
        """
        if cut:
            reason = f"the snaplen cut off {size} bytes of TLS"
        else:
            reason = f"{size} bytes of TLS are missing from the capture"
        self._decryption.end(self, before, reason, place)


class _Connection:
    def __init__(self, forth: _Decrypted, back: _Decrypted, number: int) -> None:
        self.forth, self.back = forth, back
        forth.peer, back.peer = back, forth
        forth.connection = back.connection = self
        self.number = number
        self.state = _UNDECIDED
        self.client: _Decrypted | None = None
        self.random: bytes | None = None
        self.lines: set[bytes] = set()
        """The key log lines that tshark already has."""
        self.held: list[tuple[Packet, Segment]] = []
        """Packets that arrived before the first byte of the stream."""
        self.has_failed = False


class Decryption:
    """Decrypts the connections whose secrets are known.

    `log` is the user's key log; without one, only secrets embedded in the capture are used. If `ports` are given,
    connections on other ports pass through unchanged.
    """

    def __init__(self, log: KeyLog | None, ports: Collection[int] | None = None) -> None:
        self._log = log
        self._secrets = Secrets() if log is None else log.secrets
        self._ports = frozenset(ports) if ports is not None else None
        self._refresh = log.refresh if log is not None and log.grows else None
        self.required = log is not None
        """Whether the user asked for decryption, which makes a missing tshark an error."""
        self._directions: dict[bytes, _Decrypted] = {}
        self._fragments = Fragments(Counter(), [])
        self._tshark: TsharkProcess | None = None
        self._given = 0
        self.without_tshark: TsharkError | None = None
        """The reason why tshark is unavailable; set only if there are secrets to decrypt with."""
        self._asked: dict[int, tuple[_Slot, _Decrypted, records.Record]] = {}
        self._slot: _Slot | None = None
        self._notices: list[Undecrypted] = []
        self._waiting: deque[tuple[int, _Decrypted]] = deque()
        self._now = -(2**63)
        self._place = Place(0, 0)
        self._order = 0
        self._numbers = 0
        self.counts: Counter[str] = Counter()
        """TLS connections by outcome: decrypted, without_secret, without_tshark, begun_midway, failed."""
        self.failure: str | None = None
        """The reason why the first failed connection could not be decrypted."""
        self._removed = 0

    def add(self, secrets: TlsSecrets) -> None:
        self._secrets.add(secrets.lines)

    def take_removed(self) -> int:
        """Return the bytes of TLS overhead that were removed since the last call."""
        removed, self._removed = self._removed, 0
        return removed

    def feed(self, item: Item) -> Iterator[Item]:
        """Yield the item, with its packets decrypted where possible."""
        if isinstance(item, PacketBlock):
            yield from self._block(item)
        elif isinstance(item, Packet):
            items = self._packet(item)
            self._ask()
            yield from self._built(items)
        else:
            if isinstance(item, TimePassed):
                self._now = max(self._now, item.time_ns)
                self._settle()
                yield from self._take_notices()
            yield item

    def close(self) -> Iterator[Item]:
        """End the capture, and yield everything that is still held."""
        for direction in list(self._directions.values()):
            held, direction.connection.held = direction.connection.held, []
            yield from (packet for packet, _ in held)
            direction.reassembly.flush(UNKNOWN, self._place, direction.last)
        yield from self._take_notices()
        self._directions.clear()

    def stop(self) -> None:
        """Stop tshark and close the key log."""
        if self._tshark is not None:
            self._tshark.close()
            self._tshark = None
        if self._log is not None:
            self._log.close()

    def _take_notices(self) -> list[Undecrypted]:
        notices, self._notices = self._notices, []
        return notices

    def _block(self, block: PacketBlock) -> Iterator[Item]:
        """Decrypt a block. Unchanged packets are passed on as slices of the original block."""
        found: list[tuple[int, list[_Slot | Packet | Undecrypted]]] = []
        for index in range(block.begin, block.end):
            packet = block.packet(index)
            items = self._packet(packet)
            if len(items) != 1 or items[0] is not packet:
                found.append((index, items))
        self._ask()
        return block.replacing((index, self._built(items)) for index, items in found)

    def _built(self, items: list[_Slot | Packet | Undecrypted]) -> Iterator[Item]:
        for item in items:
            if isinstance(item, _Slot):
                yield self._clear(item)
                yield from item.notices
            else:
                yield item

    # Packets to records

    def _packet(self, packet: Packet) -> list[_Slot | Packet | Undecrypted]:
        """Return the items for a packet: the packet itself, a slot for tshark's result, or nothing if it is held."""
        self._now = max(self._now, packet.time_ns)
        self._place = Place(packet.time_ns, packet.frame, packet.file)
        self._settle()
        found: object = decode_segment(packet)
        if isinstance(found, Fragment):
            found = self._fragments.segment(found, packet)
        earlier = self._take_notices()
        if not isinstance(found, Segment) or (self._ports is not None and self._ports.isdisjoint(ports_of(found.key))):
            return [*earlier, packet]
        items = self._segment(packet, found)
        return [*earlier, *items]

    def _segment(self, packet: Packet, segment: Segment) -> list[_Slot | Packet | Undecrypted]:
        direction = self._directions.get(segment.key)
        if direction is None or (segment.flags & SYN and _starts_new_connection(direction, segment)):
            if not segment.flags & SYN and not segment.length:
                return [packet]
            direction = self._open(segment.key)
        connection = direction.connection
        if segment.flags & SYN:
            direction.reassembly.start(segment.sequence)
        if connection.state == _UNDECIDED:
            self._decide(direction, packet, segment)
        if connection.state == _UNDECIDED:
            if not segment.length:
                return [packet]
            connection.held.append((packet, segment))
            if len(connection.held) <= _MAX_HELD:
                return []
            connection.state = _CLEAR
            return self._released(connection)
        held = self._released(connection)
        if connection.state == _OPEN and not segment.flags & SYN:
            return [*held, self._take(direction, packet, segment)]
        return [*held, packet]

    def _released(self, connection: _Connection) -> list[_Slot | Packet | Undecrypted]:
        held, connection.held = connection.held, []
        if connection.state != _OPEN:
            return [packet for packet, _ in held]
        return [self._take(self._directions[segment.key], packet, segment) for packet, segment in held]

    def _open(self, key: bytes) -> _Decrypted:
        if len(self._directions) >= 2 * MAX_CONNECTIONS:
            self._forget()
        back_key = reverse_key(key)
        forth, back = _Decrypted(self, key), _Decrypted(self, back_key)
        self._numbers += 1
        _Connection(forth, back, self._numbers)
        self._directions[back_key] = back
        self._directions[key] = forth
        return forth

    def _forget(self) -> None:
        """Evict half of the connections, oldest first. Decrypted connections are evicted last."""
        known = sorted(self._directions.items(), key=lambda item: item[1].connection.state == _OPEN)
        for key, _ in known[: len(known) // 2]:
            del self._directions[key]

    def _decide(self, direction: _Decrypted, packet: Packet, segment: Segment) -> None:
        """Decide from its first bytes whether a connection is TLS with known secrets."""
        if not segment.length:
            return
        connection, reassembly = direction.connection, direction.reassembly
        known = reassembly.origin != UNKNOWN
        if known and reassembly.position(segment.sequence) != reassembly.origin:
            return
        if segment.flags & SYN or not records.is_begin(segment.data):
            connection.state = _CLEAR
            if not known and records.is_record(segment.data):
                connection.state = _ENCRYPTED
                self.counts["begun_midway"] += 1
            return
        if not known:
            reassembly.start(segment.sequence - 1)
        random = records.client_random(segment.data)
        if random is not None:
            connection.client = direction
            self._identify(connection, random, packet.time_ns)
        elif len(segment.data) > records.HEADER and segment.data[records.HEADER] == records.SERVER_HELLO:
            connection.client = direction.peer
            connection.state = _OPEN
        else:
            connection.client = direction
            connection.state = _OPEN

    def _identify(self, connection: _Connection, random: bytes, time_ns: int) -> None:
        connection.random = random
        while self._refresh is not None and not self._secrets.is_complete(random):
            self._refresh()
            if time.time_ns() - time_ns > SECRETS_WAIT_NS or self._secrets.is_complete(random):
                break
            time.sleep(_POLL_SECONDS)
        if not self._secrets.of(random):
            connection.state = _ENCRYPTED
            self.counts["without_secret"] += 1
            return
        if not self._has_tshark():
            connection.state = _ENCRYPTED
            self.counts["without_tshark"] += 1
            return
        connection.state = _OPEN
        self.counts["decrypted"] += 1

    def _has_tshark(self) -> bool:
        """Start tshark if needed, and return whether it is running."""
        if self._tshark is None and self.without_tshark is None:
            try:
                self._tshark = TsharkProcess("decrypted", _PREFERENCES)
            except TsharkError as error:
                if self.required:
                    raise
                self.without_tshark = error
        return self._tshark is not None

    def _take(self, direction: _Decrypted, packet: Packet, segment: Segment) -> _Slot:
        reassembly = direction.reassembly
        if segment.flags & ACK:
            direction.peer.reassembly.acknowledge(segment.acknowledgement)
        if reassembly.next == UNKNOWN and segment.length and records.is_begin(segment.data):
            reassembly.start(segment.sequence - 1)
        slot = self._slot = _Slot(packet, segment, direction, reassembly.position(segment.sequence))
        place = Place(packet.time_ns, packet.frame, packet.file)
        if segment.length and not reassembly.is_far(segment.sequence):
            self._order += 1
            position = slot.position
            chunk = Chunk(position, segment.data, position + segment.length, self._order, place)
            reassembly.receive(chunk, segment, direction.last)
        slot.next = reassembly.next
        if segment.flags & FIN:
            direction.fin = slot.position + segment.length
        for either in (direction, direction.peer):
            if not either.waiting and either.reassembly.is_overdue:
                either.waiting = True
                either.acknowledged = either.reassembly.acknowledged
                self._waiting.append((self._now + GRACE_NS, either))
        slot.notices += self._take_notices()
        self._slot = None
        return slot

    def _settle(self) -> None:
        """Give up on missing segments whose grace period has expired."""
        while self._waiting and self._waiting[0][0] <= self._now:
            _, direction = self._waiting.popleft()
            direction.waiting = False
            direction.reassembly.give_up(direction.acknowledged)

    # Records to plaintext

    def record(self, direction: _Decrypted, record: records.Record) -> None:
        connection = direction.connection
        if connection.random is None and direction is connection.client:
            random = records.client_random(record.data)
            if random is not None:
                self._identify(connection, random, self._now)
            if connection.state != _OPEN:
                return
        is_first_flight = direction is connection.client and not direction.fed
        if not is_first_flight and not direction.peer.fed:
            if len(direction.queue) < _MAX_QUEUED:
                direction.queue.append(record)
            return
        self._send_record(direction, record)
        queue, direction.peer.queue = direction.peer.queue, []
        for other in queue:
            self._send_record(direction.peer, other)

    def _send_record(self, direction: _Decrypted, record: records.Record) -> None:
        assert self._tshark is not None
        connection = direction.connection
        direction.records += 1
        if direction.records <= _HANDSHAKE_RECORDS:
            self._send_secrets(connection)
        packet = _packet(connection.number, direction is connection.client, direction.fed, record.data)
        direction.fed += len(record.data)
        self._given += len(record.data)
        number = self._tshark.packet(packet, len(packet))
        if self._slot is not None:
            self._asked[number] = self._slot, direction, record

    def _send_secrets(self, connection: _Connection) -> None:
        """Send tshark any of a connection's secrets that it does not have yet."""
        random = connection.random
        assert self._tshark is not None
        assert random is not None
        if self._refresh is not None and not self._secrets.is_complete(random):
            self._refresh()
        lines = set(self._secrets.of(random)) - connection.lines
        if lines:
            self._tshark.secrets(sorted(lines))
            connection.lines |= lines

    def _ask(self) -> None:
        """Have tshark decrypt the queued records, and assign the results to their packets."""
        if not self._asked or self._tshark is None:
            return
        answers: dict[int, list[Answer]] = {}
        for answer in self._tshark.ask():
            answers.setdefault(answer.packet, []).append(answer)
        for number, (slot, direction, record) in self._asked.items():
            found = answers.get(number, ())
            data: bytes | None = b"".join(answer.data for answer in found)
            if any(answer.kind == "U" for answer in found):
                data = None
            slot.results.append(_Result(direction, record.end, record.kind, data))
        self._asked.clear()
        if self._given > MAX_SENT_BYTES:
            self._renew()

    def _renew(self) -> None:
        """Restart tshark to free its memory. Existing connections can no longer be decrypted afterwards."""
        reason = f"limit: tshark was restarted after {self._given} bytes; only new connections are decrypted"
        for direction in self._directions.values():
            self.end(direction, direction.last, reason)
        if self._tshark is not None:
            self._tshark.close()
            self._tshark = None
        self._given = 0

    def _clear(self, slot: _Slot) -> Packet:
        """Return the slot's packet with its plaintext."""
        direction, segment = slot.direction, slot.segment
        positions = direction.positions
        begin = positions.next if positions is not None else slot.position
        results, direction.backlog = [*direction.backlog, *slot.results], []
        payload = b"".join(self._content(result, slot) for result in results)
        is_copy = direction.is_copy(slot)
        if positions is None and direction.positions is not None:
            begin = direction.positions.base
        elif not payload and positions is not None and not is_copy:
            begin, payload = self._without_new_plaintext(slot, positions)
        fin = direction.fin != UNKNOWN and (direction.ended or slot.next >= direction.fin)
        fin = fin and (bool(segment.flags & FIN) or not direction.fin_given)
        direction.fin_given |= fin
        if positions is not None and (fin or segment.flags & RST):
            positions.forget()
        packet = rewritten(slot.packet, segment, begin, direction.peer.renumber, payload, fin=fin)
        self._removed += len(slot.packet.data) - len(packet.data)
        return packet

    def _content(self, result: _Result, slot: _Slot) -> bytes:
        """Return a record's plaintext for this packet.

        Plaintext of the opposite direction is deferred until the next packet in that direction.
        """
        direction = result.direction
        if direction.failed:
            return b""
        if result.data is None:
            direction.failed = True
            self._end_at(direction, slot)
            return b""
        if direction is not slot.direction:
            direction.backlog.append(result)
            return b""
        assert direction.positions is not None
        if result.data:
            direction.positions.add(result.end, len(result.data))
        return result.data

    def _without_new_plaintext(self, slot: _Slot, positions: Positions) -> tuple[int, bytes]:
        """Return the position of a packet without new plaintext, and filler bytes if it is a retransmission."""
        size = slot.segment.length
        end = slot.position + size
        is_old = size and end <= slot.before and (size > 1 or end < slot.before)
        stop = positions.clear(end)
        begin = min(positions.clear(slot.position), stop - 2)
        if not is_old or begin < positions.base:
            return positions.next, b""
        return begin, bytes(stop - begin)

    def _end_at(self, direction: _Decrypted, slot: _Slot) -> None:
        place = Place(slot.packet.time_ns, slot.packet.frame, slot.packet.file)
        reason = f"tshark could not decrypt the TLS record that ends in frame {place.frame}"
        if not direction.ended:
            slot.notices.insert(0, Undecrypted(direction.key, place, place, reason))
            direction.ended = True
            self._count_failure(direction.connection, reason)

    def end(self, direction: _Decrypted, before: Place, reason: str, place: Place | None = None) -> None:
        """Stop decrypting a direction. `before` and `place` are the packets around the missing data."""
        if direction.ended or direction.connection.state != _OPEN:
            return
        direction.ended = True
        self._notices.append(Undecrypted(direction.key, before, place or self._place, reason))
        self._count_failure(direction.connection, reason)
        if not direction.fed:
            self.end(direction.peer, before, reason, place)  # the handshake needs both sides

    def _count_failure(self, connection: _Connection, reason: str) -> None:
        """Count a connection as failed if none of it was decrypted, since no other diagnostic would report it."""
        sides = connection.forth, connection.back
        if any(side.positions is not None and side.positions.total for side in sides) or connection.has_failed:
            return
        connection.has_failed = True
        self.counts["decrypted"] -= 1
        self.counts["failed"] += 1
        self.failure = self.failure or reason


def _starts_new_connection(direction: _Decrypted, segment: Segment) -> bool:
    """Whether a SYN starts a new connection with the same addresses and ports."""
    if direction.reassembly.contradicts_start(segment.sequence):
        return True
    of_client = not segment.flags & ACK and direction.reassembly.origin == UNKNOWN
    return of_client and direction.peer.reassembly.is_midway


def _packet(connection: int, from_client: bool, sequence: int, data: bytes) -> bytes:
    """Build a synthetic packet with one record for tshark. Each connection gets its own client address."""
    client = struct.pack(">IHH", 0x0A000000 + connection, _CLIENT_PORT, _TLS_PORT)
    host = client[:4]
    hosts = host + _SERVER if from_client else _SERVER + host
    ports = client[4:] if from_client else client[6:] + client[4:6]
    total = _IP_SIZE + _TCP_SIZE + len(data)
    around = struct.pack(">BBHHHBBH", 0x45, 0, total, 0, 0, 64, 6, 0) + hosts
    return around + ports + struct.pack(">IIBBHHH", sequence + 1 & 0xFFFFFFFF, 0, 0x50, 0x18, 0xFFFF, 0, 0) + data
