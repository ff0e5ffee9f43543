"""The first pass over a capture, which builds the anonymized content of each TCP stream."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import defaultdict
from functools import partial
from heapq import merge
from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.anonymous import clients, messages
from raft_dissect.anonymous.identifiers import Identifiers
from raft_dissect.anonymous.openings import Openings
from raft_dissect.anonymous.payloads import Payloads
from raft_dissect.content.writes import SAMPLES
from raft_dissect.streams import Engine
from raft_dissect.streams.directions import UNKNOWN
from raft_dissect.streams.member_lists import response_size
from raft_dissect.streams.reassembly import Chunk, Reassembly
from raft_dissect.streams.segments import SYN
from raft_dissect.values import Diagnostic, Message, Place, StreamOpened
from raft_dissect.values.clients import ClientExchange, ClientMessage
from raft_dissect.wire.client_codec import HEAD
from raft_dissect.wire.table import PREAMBLE_LENGTH

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.anonymous.messages import Part
    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Event, Packet, Stream
    from raft_dissect.wire import Handshake

_NO_STREAM = -1
_MAX_HANDSHAKE = 8192
_MAX_PENDING = 32 * 1024 * 1024
"""Maximum bytes buffered behind gaps, across all streams. Beyond this limit, the gaps are skipped."""


class Streams:
    """Consumes every packet once. After `close` and `name` have been called, it provides each segment's new payload."""

    def __init__(self, seen: Names) -> None:
        """`seen` collects the addresses inside messages."""
        self._seen = seen
        self._engine = Engine(digest_data=True, samples=SAMPLES, clients=True, by_position=True)
        self._identifiers = Identifiers()
        self._payloads = Payloads(self._identifiers)
        self._overlays: defaultdict[int, Overlay] = defaultdict(Overlay)
        self._with_addresses: list[tuple[int, int, Callable[[Names], bytes]]] = []
        self._unverified: list[tuple[int, int, int, bytes]] = []  # client messages: stream, start, end, new bytes
        self._handshakes: dict[int, tuple[int, Handshake]] = {}  # not written yet, with their positions
        self._broken_handshakes: dict[int, tuple[int, str]] = {}  # likewise, with the malformed part
        self._openings: dict[int, tuple[Reassembly, Openings]] = {}
        self._pending = 0
        self._members = MemberResponses()
        self._streams, self._starts, self._ends = array("q"), array("q"), array("q")  # by packet

    def feed(self, packet: Packet, segment: Segment | None) -> None:
        """Process the next packet, and the TCP segment that it completes."""
        events = self._engine.feed(packet)
        found = None if segment is None else self._engine.position(segment)
        stream, start, end = _NO_STREAM, 0, 0
        if segment is not None and found is not None:
            stream, start, end = found[0].number, found[1], found[1] + segment.length
            chunk = Chunk(start, segment.data, end, packet.frame, Place(packet.time_ns, packet.frame))
            self._reassemble(stream, chunk, segment)
            if segment.data and (members := self._members.take(found[0], chunk)):
                self._client_message(members)
        self._streams.append(stream)
        self._starts.append(start)
        self._ends.append(end)
        self._take(events)

    def close(self) -> dict[str, int]:
        """End the first pass; return the number of connections by protocol."""
        self._take(self._engine.close())
        self._skip_gaps()
        for stream, (_, openings) in self._openings.items():
            if openings.has_start:
                self._put_handshake(stream)
            for position, data in openings.pieces():
                self._put(stream, position, data)
        self._openings.clear()
        for stream, position, data in self._payloads.pieces():
            self._put(stream, position, data)
        self._put_unverified()
        return dict(self._engine.statistics.streams)

    def name(self, names: Names) -> None:
        """Write the parts of the streams that contain addresses, now that their pseudonyms are known."""
        for stream, position, build in self._with_addresses:
            self._put(stream, position, build(names))

    def payload(self, frame: int, size: int) -> bytes:
        """Return the first `size` anonymized bytes of the segment that `frame` completes. Frame numbers start at 1."""
        overlay = self._overlays.get(self._streams[frame - 1])
        return bytes(size) if overlay is None else overlay.read(self._starts[frame - 1], size)

    def _reassemble(self, stream: int, chunk: Chunk, segment: Segment) -> None:
        """Reassemble the data that the engine skips: HTTP headers and TLS records."""
        if not segment.length and not segment.flags & SYN:
            return
        if stream not in self._openings:
            openings = Openings()
            self._openings[stream] = Reassembly(openings), openings
        reassembly, openings = self._openings[stream]
        if segment.flags & SYN and reassembly.next == UNKNOWN:
            reassembly.next = chunk.position
            openings.start(chunk.position)
        if segment.length and not reassembly.is_far(segment.sequence):
            self._pending -= reassembly.pending_bytes
            reassembly.receive(chunk, segment, chunk.place)
            self._pending += reassembly.pending_bytes
        if self._pending > _MAX_PENDING:
            self._skip_gaps()

    def _skip_gaps(self) -> None:
        for reassembly, _ in self._openings.values():
            while reassembly.is_waiting:
                reassembly.skip_hole()
        self._pending = 0

    def _put(self, stream: int, position: int, part: Part) -> None:
        if isinstance(part, bytes):
            self._overlays[stream].put(position, part)
        else:
            part(self._seen)
            self._with_addresses.append((stream, position, part))

    def _take(self, events: Iterable[Event]) -> None:
        for event in events:
            if isinstance(event, Message):
                self._message(event)
            elif isinstance(event, Diagnostic):
                self._diagnostic(event)
            elif isinstance(event, StreamOpened) and event.stream.handshake is not None and event.offset is not None:
                self._handshakes[event.stream.number] = event.offset, event.stream.handshake
        for exchange in self._engine.take_clients():
            if isinstance(exchange, ClientExchange):
                if exchange.is_last:
                    self._client_message(exchange.request)
                if exchange.response is not None:
                    self._client_message(exchange.response)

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
        for boundaries in (self._starts, self._ends):
            unmatched.difference_update(zip(self._streams, boundaries, strict=True))
        for stream, start, end, data in self._unverified:
            if (stream, start) not in unmatched and (stream, end) not in unmatched:
                self._put(stream, start, data)


class MemberResponses:
    """Consumes the segments of all streams, in capture order."""

    def __init__(self) -> None:
        self._partial: dict[int, tuple[int, bytes]] = {}  # by stream number: position and bytes so far

    def take(self, stream: Stream, chunk: Chunk) -> ClientMessage | None:
        """Return the response that `chunk` completes, provided that it starts and ends on segment boundaries."""
        position, content = self._partial.pop(stream.number, (0, b""))
        if position + len(content) != chunk.position:
            position, content = chunk.position, b""
        content += chunk.data
        size = response_size(content)
        if size > len(content):
            self._partial[stream.number] = position, content
        if size != len(content):
            return None
        _, type_, schema, _ = HEAD.unpack_from(content)
        message = ClientMessage(stream, chunk.order, chunk.place, type_, schema, content[HEAD.size :])
        message.position, message.is_request = position, False
        return message


class Overlay:
    """Accepts pieces in any order.

    Segment payloads are always read from the overlay, so retransmissions stay consistent.
    """

    __slots__ = ("_data", "_offsets", "_runs", "_sizes", "_starts")

    def __init__(self) -> None:
        self._data = bytearray()
        self._starts, self._offsets, self._sizes = array("q"), array("q"), array("I")  # one element per piece
        self._runs = array("q")  # indexes of pieces that start before the previous one ends

    def put(self, position: int, data: bytes) -> None:
        """Add a piece. A piece that lies inside another one is dropped."""
        data = data.rstrip(b"\0")
        if not data:
            return
        if self._starts and position < self._starts[-1] + self._sizes[-1]:
            self._runs.append(len(self._starts))
        self._starts.append(position)
        self._offsets.append(len(self._data))
        self._sizes.append(len(data))
        self._data += data

    def read(self, position: int, size: int) -> bytes:
        """Return `size` bytes starting at `position`."""
        if self._runs:
            self._sort()
        out = bytearray(size)
        first = max(bisect_right(self._starts, position) - 1, 0)
        for piece in range(first, bisect_right(self._starts, position + size - 1)):
            at, offset = self._starts[piece] - position, self._offsets[piece]
            begin, end = max(at, 0), min(at + self._sizes[piece], size)
            if begin < end:
                out[begin:end] = self._data[offset + begin - at : offset + end - at]
        return bytes(out)

    def _sort(self) -> None:
        """Sort the pieces by merging their ascending runs.

        `sorted` would need 80 bytes per piece, for millions of pieces.
        """
        runs = (range(*bounds) for bounds in pairwise([0, *self._runs, len(self._starts)]))
        order, end = array("I"), -1
        for piece in merge(*runs, key=self._starts.__getitem__):
            if self._starts[piece] + self._sizes[piece] > end:
                order.append(piece)
                end = self._starts[piece] + self._sizes[piece]
        for column in (self._starts, self._offsets, self._sizes):
            column[:] = array(column.typecode, map(column.__getitem__, order))
        del self._runs[:]
