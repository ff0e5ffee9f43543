"""The first pass over a capture, which builds the anonymized content of each TCP stream."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from raft_dissect.anonymous import clients, messages
from raft_dissect.anonymous.identifiers import Identifiers
from raft_dissect.anonymous.overlay import Overlay
from raft_dissect.anonymous.payloads import Payloads
from raft_dissect.anonymous.plain_clients import PlainClients
from raft_dissect.anonymous.plain_messages import PlainMessages
from raft_dissect.anonymous.plain_packets import PlainPackets
from raft_dissect.anonymous.positions import Positions
from raft_dissect.content.writes import SAMPLES
from raft_dissect.streams import Engine
from raft_dissect.values import Diagnostic, Message, StreamOpened
from raft_dissect.wire.table import PREAMBLE_LENGTH

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.anonymous.messages import Part
    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Event, Packet
    from raft_dissect.values.batches import MessageBatch, PacketBlock
    from raft_dissect.values.clients import ClientMessage
    from raft_dissect.wire import Handshake

_MAX_HANDSHAKE = 8192


class Streams:
    """Consumes every packet once. After `close` and `name` have been called, it provides each segment's new payload."""

    def __init__(self, seen: Names, segment_of: Callable[[Packet], Segment | None]) -> None:
        """`seen` collects the addresses. `segment_of` collects those of a packet, and returns what it completes."""
        self._seen = seen
        self._segment_of = segment_of
        self._engine = Engine(digest_data=True, samples=SAMPLES, clients=True, by_position=True)
        self._identifiers = Identifiers()
        self._payloads = Payloads(self._identifiers)
        self._overlays: defaultdict[int, Overlay] = defaultdict(Overlay)
        self._with_addresses: list[tuple[int, int, Callable[[Names], bytes]]] = []
        self._unverified: list[tuple[int, int, int, bytes]] = []  # client messages: stream, start, end, new bytes
        self._handshakes: dict[int, tuple[int, Handshake]] = {}  # not written yet, with their positions
        self._broken_handshakes: dict[int, tuple[int, str]] = {}  # likewise, with the malformed part
        self._positions = Positions(self._engine, self._client_message)
        self._plain_clients = PlainClients(self._overlays, self._identifiers, self._client_message)
        self._plain_packets = PlainPackets(seen)
        self._plain_messages = PlainMessages(self._overlays, self._payloads, self._handshakes, self._broken_handshakes)

    def feed(self, packet: Packet) -> None:
        """Process the next packet."""
        events = self._engine.feed(packet)
        self._positions.add(packet, self._segment_of(packet))
        self._take(events)

    def feed_block(self, block: PacketBlock) -> None:
        """Process the next packets, with the same result as `feed`."""
        index = block.begin

        def add_positions(end: int) -> None:
            nonlocal index
            while (index := self._positions.add_plain(self._plain_packets, block, index, end)) < end:
                packet = block.packet(index)
                self._positions.add(packet, self._segment_of(packet))
                index += 1

        batch = self._engine.feed_block(block, add_positions)
        add_positions(block.end)
        row = 0
        for end, event in batch.others:
            self._rows(batch, row, end)
            self._event(event)
            row = end
        self._rows(batch, row, batch.rows)
        self._take(())

    def close(self) -> dict[str, int]:
        """End the first pass; return the number of connections by protocol."""
        self._take(self._engine.close())
        self._positions.skip_gaps()
        for stream, (_, openings) in self._positions.openings.items():
            if openings.has_start:
                self._put_handshake(stream)
            for position, data in openings.pieces():
                self._overlays[stream].put(position, data)
        self._positions.openings.clear()
        for stream, position, data in self._payloads.pieces():
            self._overlays[stream].put(position, data)
        self._put_unverified()
        return dict(self._engine.statistics.streams)

    def name(self, names: Names) -> None:
        """Write the parts of the streams that contain addresses, now that their pseudonyms are known."""
        for stream, position, build in self._with_addresses:
            self._put(stream, position, build(names))

    def payload(self, frame: int, size: int) -> bytes:
        """Return the first `size` anonymized bytes of the segment that `frame` completes. Frame numbers start at 1."""
        out = bytearray(size)
        if overlay := self._overlays.get(self._positions.streams[frame - 1]):
            overlay.read_into(out, 0, self._positions.starts[frame - 1], size)
        return bytes(out)

    def rewritten(self, block: PacketBlock, plain: PlainPackets, other: Callable[[Packet], bytes]) -> PacketBlock:
        """Return the anonymized packets of a block, valid until the next call; see `PlainPackets.rewritten`."""
        return plain.rewritten(block, self._overlays, self._positions.streams, self._positions.starts, other)

    def _put(self, stream: int, position: int, part: Part) -> None:
        if isinstance(part, bytes):
            self._overlays[stream].put(position, part)
        else:
            part(self._seen)
            self._with_addresses.append((stream, position, part))

    def _rows(self, batch: MessageBatch, row: int, end: int) -> None:
        while (row := self._plain_messages.take(batch, row, end)) < end:
            self._message(batch.message(row))
            row += 1

    def _event(self, event: Event) -> None:
        if isinstance(event, Message):
            self._message(event)
        elif isinstance(event, Diagnostic):
            self._diagnostic(event)
        elif isinstance(event, StreamOpened) and event.stream.handshake is not None and event.offset is not None:
            self._handshakes[event.stream.number] = event.offset, event.stream.handshake

    def _take(self, events: Iterable[Event]) -> None:
        """Process events, and then the messages of clients."""
        for event in events:
            self._event(event)
        self._plain_clients.take(self._engine.take_clients())

    def _diagnostic(self, diagnostic: Diagnostic) -> None:
        stream, offset, malformed = diagnostic.stream, diagnostic.offset, diagnostic.malformed
        if diagnostic.message is not None:  # the stream ended inside this message
            self._message(diagnostic.message)
        elif stream is not None and offset is not None and malformed and malformed.part in ("protocol", "address"):
            self._broken_handshakes[stream.number] = offset, malformed.part

    def _message(self, message: Message) -> None:
        if message.offset is None:
            return
        stream = message.stream.number
        self._put_handshake(stream)
        if stream in self._broken_handshakes:
            start, wrong = self._broken_handshakes.pop(stream)
            self._put(stream, start, messages.broken_handshake(wrong, min(message.offset - start, _MAX_HANDSHAKE)))
        for at, part in messages.header(message):
            self._put(stream, message.offset + at, part)
        payload = message.offset + PREAMBLE_LENGTH + message.preamble.header_length
        for position, part in self._payloads.take(message, payload):
            self._put(stream, position, part)

    def _put_handshake(self, stream: int) -> None:
        """Write a pending handshake, once a SYN or a following message confirms that it is not other data."""
        if stream in self._handshakes:
            position, handshake = self._handshakes.pop(stream)
            self._put(stream, position, partial(messages.handshake, handshake))

    def _client_message(self, message: ClientMessage) -> None:
        stream, start = message.stream.number, message.position
        part = clients.whole(message, self._identifiers)
        if part is not None:
            self._put(stream, start, part)
        else:
            end = start + clients.length(message)
            self._unverified.append((stream, start, end, clients.beginning(message, self._identifiers)))

    def _put_unverified(self) -> None:
        """Write the client messages that cannot be decoded, but only if they start and end on segment boundaries.

        After a gap, an integer in a row can look like a message header, and its value would then leak as the message
        length.
        """
        unmatched = {(stream, at) for stream, start, end, _ in self._unverified for at in (start, end)}
        for boundaries in (self._positions.starts, self._positions.ends) if unmatched else ():
            unmatched.difference_update(zip(self._positions.streams, boundaries, strict=True))
        for stream, start, end, data in self._unverified:
            if (stream, start) not in unmatched and (stream, end) not in unmatched:
                self._put(stream, start, data)
