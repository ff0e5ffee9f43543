"""What is said on the connections of a capture, without what is private: where it stands in each stream."""

from __future__ import annotations

from array import array
from bisect import bisect_right
from functools import partial
from hashlib import blake2b
from secrets import token_bytes
from typing import TYPE_CHECKING

from raft_dissect.anonymous import clients, messages
from raft_dissect.anonymous.openings import Openings
from raft_dissect.anonymous.pages import Pages, is_readable
from raft_dissect.anonymous.pseudonyms import Words
from raft_dissect.content.writes import SAMPLES
from raft_dissect.streams import Engine
from raft_dissect.streams.payload import Samples
from raft_dissect.values import Diagnostic, Message, StreamOpened
from raft_dissect.values.clients import ClientExchange

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.anonymous.messages import Part
    from raft_dissect.anonymous.pseudonyms import Names
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Event, Packet
    from raft_dissect.values.clients import ClientMessage

_NOWHERE = -1
_PREAMBLE = 16
_DIGEST = 16
_WITH_ADDRESSES = ("ADD", "SERVER", "SERVERS")
"""Requests and responses that name servers."""


class Kept:
    """The bytes of one stream that are written; all others are zeros."""

    __slots__ = ("_pieces", "_starts")

    def __init__(self) -> None:
        self._starts: list[int] = []
        self._pieces: list[bytearray] = []

    def put(self, position: int, data: bytes) -> None:
        """Write bytes at a position; what is written later stands above what was there."""
        if self._starts and self._starts[-1] + len(self._pieces[-1]) == position:
            self._pieces[-1] += data
            return
        number = bisect_right(self._starts, position)
        self._starts.insert(number, position)
        self._pieces.insert(number, bytearray(data))

    def cut(self, position: int, size: int) -> bytes:
        """So many bytes from a position on."""
        out = bytearray(size)
        number = max(bisect_right(self._starts, position) - 1, 0)
        while number < len(self._starts) and self._starts[number] < position + size:
            at = self._starts[number] - position
            piece = self._pieces[number][max(-at, 0) : size - at]
            out[max(at, 0) : max(at, 0) + len(piece)] = piece
            number += 1
        return bytes(out)


class Conversations:
    """Reads a capture once; then gives for each of its packets what it is to carry."""

    def __init__(self, seen: Names) -> None:
        """`seen` is told all names."""
        self._seen = seen
        self._secret = token_bytes()
        self._engine = Engine(keep_payload=True, clients=True, by_position=True)
        self._words = Words()
        self._kept: dict[int, Kept] = {}
        self._samples = Samples(SAMPLES)
        self._pages = Pages(self._words)
        self._commands: dict[bytes, bytes] = {}  # those that the report looks into, by their digests
        self._named: list[tuple[int, int, Callable[[Names], bytes]]] = []
        self._openings: dict[int, Openings] = {}
        self._streams = array("q")  # by packet
        self._positions = array("q")

    def feed(self, packet: Packet, segment: Segment | None) -> None:
        """Take the next packet, and the TCP segment that is complete with it."""
        events = self._engine.feed(packet)
        found = self._engine.position(segment) if segment is not None and segment.data else None
        stream, position = (_NOWHERE, 0) if found is None else (found[0].number, found[1])
        self._streams.append(stream)
        self._positions.append(position)
        if segment is not None and found is not None:
            for at, data in self._openings.setdefault(stream, Openings()).look(position, segment.data):
                self._put(stream, at, data)
        for event in events:
            self._event(event)
        self._hear()

    def close(self) -> dict[str, int]:
        """Know that there are no more packets; give how many connections carried what."""
        for event in self._engine.close():
            self._event(event)
        self._hear()
        return dict(self._engine.statistics.streams)

    def name(self, names: Names) -> None:
        """Write all names."""
        for stream, position, make in self._named:
            self._put(stream, position, make(names))

    def carried(self, frame: int, size: int) -> bytes:
        """The first bytes of the segment that is complete with a packet; those count from 1."""
        kept = self._kept.get(self._streams[frame - 1])
        return bytes(size) if kept is None else kept.cut(self._positions[frame - 1], size)

    def _put(self, stream: int, position: int, part: Part) -> None:
        if isinstance(part, bytes):
            self._kept.setdefault(stream, Kept()).put(position, part)
        else:
            part(self._seen)
            self._named.append((stream, position, part))

    def _event(self, event: Event) -> None:
        if isinstance(event, Diagnostic) and event.message is not None:
            event = event.message  # one that the capture ends in
        if isinstance(event, StreamOpened) and event.stream.handshake is not None and event.offset is not None:
            self._put(
                event.stream.number, event.offset, partial(messages.handshake, event.stream.handshake, self._digest)
            )
        elif isinstance(event, Message) and event.offset is not None:
            for at, part in messages.header(event, self._digest):
                self._put(event.stream.number, event.offset + at, part)
            begin = event.offset + _PREAMBLE + event.preamble.header_length
            is_sample = self._samples.take(event)
            for at, part in messages.payload(event, self._digest, lambda data: self._command(data, is_sample)):
                self._put(event.stream.number, begin + at, part)

    def _hear(self) -> None:
        """Take what clients have asked, and what they were answered."""
        for event in self._engine.take_clients():
            if isinstance(event, ClientExchange):
                for message in (event.request if event.is_last else None, event.response):
                    if message is not None:
                        self._client_message(message)

    def _client_message(self, message: ClientMessage) -> None:
        make = partial(clients.message, message, self._words)
        has_addresses = message.name in _WITH_ADDRESSES
        self._put(message.stream.number, message.position, make if has_addresses else make(self._seen))

    def _command(self, data: bytes, is_sample: bool) -> bytes:
        """What stands for a command: its digest, or where the report looks into it, one that changes other content."""
        digest = self._digest(data)
        if is_sample and is_readable(data):
            self._commands[digest] = self._pages.command(data)
        return self._commands.get(digest, digest[: len(data)])

    def _digest(self, data: bytes) -> bytes:
        return blake2b(data, key=self._secret, digest_size=_DIGEST).digest()
