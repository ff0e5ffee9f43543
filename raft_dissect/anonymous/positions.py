"""Find the stream position of each packet, and collect the content that the engine skips."""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING

from raft_dissect.anonymous.openings import Openings
from raft_dissect.streams import member_lists, segments
from raft_dissect.streams.checksum import TcpHeader, tcp_header
from raft_dissect.streams.directions import UNKNOWN
from raft_dissect.streams.reassembly import Chunk, Reassembly
from raft_dissect.util import octets
from raft_dissect.util.bounded import trim
from raft_dissect.values import Place
from raft_dissect.values.clients import ClientMessage
from raft_dissect.wire.client_codec import HEAD

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.anonymous.plain_packets import PlainPackets
    from raft_dissect.streams import Engine
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Packet
    from raft_dissect.values.batches import PacketBlock
    from raft_dissect.values.messages import Stream

_NO_STREAM = -1
_MAX_PENDING = 32 * 1024 * 1024
"""Maximum bytes buffered behind gaps, across all streams. Beyond this limit, the gaps are skipped."""
_MAX_STRAYS = 512
_SYN, _SERVERS, _TYPE_AT = segments.SYN, member_lists.SERVERS, member_lists.TYPE_AT
_NOWHERE = Place(0, 0)
"""The place of every chunk. Only positions matter here."""


class Positions:
    """Consumes every packet once, after the engine has processed it and before it opens or drops a connection."""

    __slots__ = (
        "_directions",
        "_engine",
        "_on_members",
        "_partial",
        "_pending",
        "_strays",
        "ends",
        "openings",
        "starts",
        "streams",
    )

    def __init__(self, engine: Engine, on_members: Callable[[ClientMessage], None]) -> None:
        """`on_members` receives dqlite's member list responses."""
        self._engine, self._directions = engine, engine.directions
        self._on_members = on_members
        self._partial: dict[int, tuple[int, bytes]] = {}  # member lists by stream number: position and bytes so far
        self._pending = 0
        self._strays: dict[bytes, tuple[int, Segment]] = {}
        """By direction, the index and the segment that the engine holds, because it may begin a new connection."""
        self.openings: dict[int, tuple[Reassembly, Openings]] = {}
        """By stream number."""
        self.streams, self.starts, self.ends = array("q"), array("q"), array("q")
        """For each packet, the stream number and the positions of its payload."""

    def add(self, packet: Packet, segment: Segment | None) -> None:
        """Process the next packet, and the TCP segment that it completes."""
        index = len(self.streams)
        self._append(_NO_STREAM, 0, 0)
        direction = None if segment is None else self._directions.get(segment.key)
        if segment is None or direction is None:
            return
        if direction.stray is None and (held := self._strays.pop(segment.key, None)) and not segment.flags & _SYN:
            self._locate(*held)
        elif direction.stray is not None and direction.stray_place.frame == packet.frame:
            self._strays[segment.key] = index, segment
            trim(self._strays, _MAX_STRAYS)
        self._locate(index, segment)

    def _locate(self, index: int, segment: Segment) -> None:
        """Assign a packet to the stream that its direction has now."""
        found = self._engine.position(segment)
        assert found is not None  # the caller has found the direction
        (stream, start), is_syn = found, bool(segment.flags & _SYN)
        self.streams[index], self.starts[index], self.ends[index] = stream.number, start, start + segment.length
        if segment.length or is_syn:
            chunk = Chunk(start, segment.data, start + segment.length, index + 1, _NOWHERE)
            chunk.header = tcp_header(segment)
            self._take(stream, chunk, segment.sequence, is_syn)

    def add_plain(self, plain: PlainPackets, block: PacketBlock, index: int, end: int) -> int:
        """Process the packets from `index` to `end` like `add`; return the index of the first that requires `add`."""
        data = block.buffer
        while index < end and plain.parse(block, index):
            tcp, size = plain.tcp, plain.end - plain.payload
            key = plain.hosts + octets.part(data, tcp, 4)
            direction = self._directions.get(key)
            if direction is None or data[tcp + 13] & _SYN or direction.stray is not None or key in self._strays:
                break
            sequence, reassembly = octets.u32be(data, tcp + 4), direction.reassembly
            start = reassembly.position(sequence)
            self._append(direction.stream.number, start, start + size)
            if size:
                frame = block.frame + index - block.begin
                chunk = Chunk(start, octets.part(data, plain.payload, size), start + size, frame, _NOWHERE)
                chunk.header = tuple.__new__(TcpHeader, (plain.hosts, octets.part(data, tcp, plain.payload - tcp)))
                self._take(direction.stream, chunk, sequence, False)
            index += 1
        return index

    def skip_gaps(self) -> None:
        """Stop waiting for missing segments."""
        for reassembly, _ in self.openings.values():
            while reassembly.is_waiting:
                reassembly.skip_hole()
        self._pending = 0

    def _append(self, stream: int, start: int, end: int) -> None:
        self.streams.append(stream)
        self.starts.append(start)
        self.ends.append(end)

    def _take(self, stream: Stream, chunk: Chunk, sequence: int, is_syn: bool) -> None:
        """Reassemble the data that the engine skips: HTTP headers, TLS records and member lists."""
        if stream.number not in self.openings:
            openings = Openings()
            self.openings[stream.number] = Reassembly(openings), openings
        reassembly, openings = self.openings[stream.number]
        if is_syn and reassembly.next == UNKNOWN:
            reassembly.next = chunk.position
            openings.start(chunk.position)
        if chunk.end > chunk.position and (reassembly.next == chunk.position or not reassembly.is_far(sequence)):
            self._pending -= reassembly.pending_bytes
            reassembly.take(chunk, _NOWHERE)
            self._pending += reassembly.pending_bytes
        if self._pending > _MAX_PENDING:
            self.skip_gaps()
        data = chunk.data
        if (len(data) > _TYPE_AT and data[_TYPE_AT] == _SERVERS) or (data and stream.number in self._partial):
            self._member_list(stream, chunk)

    def _member_list(self, stream: Stream, chunk: Chunk) -> None:
        """Pass on the response that `chunk` completes, provided that it starts and ends on segment boundaries."""
        position, content = self._partial.pop(stream.number, (0, b""))
        if position + len(content) != chunk.position:
            position, content = chunk.position, b""
        content += chunk.data
        size = member_lists.response_size(content)
        if size > len(content):
            self._partial[stream.number] = position, content
        if size == len(content):
            _, type_, schema, _ = HEAD.unpack_from(content)
            message = ClientMessage(stream, chunk.order, chunk.place, type_, schema, content[HEAD.size :])
            message.position, message.is_request = position, False
            self._on_members(message)
