"""dqlite client connections: synthetic ones, and real ones that are parsed without the engine."""

from __future__ import annotations

import struct
from collections import defaultdict
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.capture import open_capture
from raft_dissect.streams import Engine
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.values import Packet
from raft_dissect.values.clients import ClientExchange
from raft_dissect.wire.client_codec import encode_request, encode_response
from tests.support.build.packets import Connection, capture
from tests.support.captures import block
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.values.clients import ClientEvent

CLIENTS = TEST_DATA / "clients"
LXD = str(CLIENTS / "lxd.pcap")
"""A running LXD whose connections predate the capture."""
KINDS = str(CLIENTS / "kinds-of-statements.pcap")
"""One statement of each kind, sent to a dqlite 1.18.6 node."""
LOST = str(CLIENTS / "leadership-lost.pcap")
"""A statement whose leader was partitioned while it waited."""
LOCKED = str(CLIENTS / "locked.pcap")
"""Two clients of three dqlite 1.11.1 nodes. One holds the write lock and blocks the other."""
DONE = 2**64 - 1
MORE = 0xEEEEEEEEEEEEEEEE


class StreamMessage(NamedTuple):
    """A message as found in a stream."""

    type: int
    schema: int
    body: bytes


def stream_messages(file: str, port: int) -> list[tuple[list[StreamMessage], list[StreamMessage]]]:
    """The requests and responses of each client connection to a port. The capture must be complete and in order."""
    streams: dict[bytes, bytes] = defaultdict(bytes)
    with open_capture([file]) as opened:
        for packet in opened:
            segment = decode_segment(packet) if isinstance(packet, Packet) else None
            if isinstance(segment, Segment):
                streams[segment.key] += segment.data
    found = []
    for key, data in streams.items():
        if int.from_bytes(key[-2:], "big") == port:
            back = streams[key[4:8] + key[:4] + key[-2:] + key[-4:-2]]
            begun = 8 if data[:8] == struct.pack("<Q", 1) else 0
            if data[begun + 4 : begun + 5] != b"\x0b":
                found.append((_messages(data[begun:]), _messages(back)))
    return found


def _messages(data: bytes) -> list[StreamMessage]:
    messages = []
    while data:
        words, type_, schema, _ = struct.unpack_from("<IBBH", data)
        messages.append(StreamMessage(type_, schema, data[8 : 8 + words * 8]))
        data = data[8 + words * 8 :]
    return messages


def client_events(packets: Iterable[Packet], **options: Any) -> list[ClientEvent]:
    """The engine's client events, which must be the same for single packets and for one block."""
    packets = list(packets)
    engine, in_block = Engine(clients=True, **options), Engine(clients=True, **options)
    for packet in packets:
        engine.feed(packet)
    in_block.feed_block(block(packets))
    engine.close()
    in_block.close()
    events = engine.take_clients()
    assert summarized(in_block.take_clients()) == summarized(events)
    return events


def summarized(events: Iterable[ClientEvent]) -> list[tuple[Any, ...]]:
    """Exchanges as plain values: names, bodies, packets."""
    return [
        (event.request.name, event.request.body, event.request.first, event.is_last)
        + ((event.response.name, event.response.body, event.response.place) if event.response is not None else ())
        for event in events
        if isinstance(event, ClientExchange)
    ]


def names(events: Iterable[ClientEvent]) -> list[tuple[str, str | None]]:
    """Each request with the response to it."""
    exchanges = (event for event in events if isinstance(event, ClientExchange))
    return [
        (exchange.request.name, exchange.response.name if exchange.response is not None else None)
        for exchange in exchanges
    ]


class Dialogue:
    """A client and a server that take turns; `frames` are the packets so far."""

    def __init__(self, *, opened: bool = True, connection: Connection | None = None) -> None:
        self.connection = connection or Connection()
        self.frames = self.connection.opening() if opened else []
        self._sent = self._received = 0
        if opened:
            self.send(struct.pack("<Q", 1))

    def send(self, data: bytes, sizes: Sequence[int] = (1448,)) -> Dialogue:
        """The client sends bytes, in segments of these sizes."""
        for packet in self.connection.segments(data, sizes, self._sent):
            self.frames.append(packet)
        self._sent += len(data)
        return self

    def answer(self, data: bytes, size: int = 1448) -> Dialogue:
        """The server sends bytes."""
        for start in range(0, len(data), size):
            piece = data[start : start + size]
            self.frames.append(self.connection.reply(self._received, piece, received=self._sent))
            self._received += len(piece)
        return self

    def execute(self, sql: str, changed: int = 1, **fields: Any) -> Dialogue:
        """A statement that is executed."""
        self.send(encode_request("EXEC_SQL", {"database": 0, "sql": sql, **fields}))
        return self.answer(encode_response("RESULT", {"last_insert_id": 1, "rows_affected": changed}))

    def fail(self, sql: str, code: int, message: str) -> Dialogue:
        """A statement that fails."""
        self.send(encode_request("EXEC_SQL", {"database": 0, "sql": sql}))
        return self.answer(encode_response("FAILURE", {"code": code, "message": message}))

    def packets(self) -> list[Packet]:
        return capture(self.frames)
