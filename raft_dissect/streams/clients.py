"""Detect the connections of dqlite clients, and pass their bytes to the client protocol parser."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.streams.client_sides import ClientSide
from raft_dissect.streams.directions import CLIENT, OPENING, OTHER, FramerState
from raft_dissect.streams.exchanges import ClientConnection
from raft_dissect.streams.framing import Framer
from raft_dissect.values import Diagnostic
from raft_dissect.wire.client_table import MAX_BODY
from raft_dissect.wire.table import DQLITE_HANDSHAKE

if TYPE_CHECKING:
    from raft_dissect.streams.framing import FramerOptions
    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.values import Event, Place, Stream, StreamEnd
    from raft_dissect.values.clients import ClientEvent, ClientMessage

_PROTOCOL = DQLITE_HANDSHAKE[0].size
_MAX_FAST_PATH_BYTES = 64 * 1024
"""Maximum buffered bytes per connection on the fast path."""


class ClientFramer(Framer):
    """A framer that also parses dqlite's client protocol."""

    __slots__ = ("_side",)

    def __init__(self, stream: Stream, options: FramerOptions, events: list[Event]) -> None:
        super().__init__(stream, options, events)
        self._side: ClientSide | None = None

    def listen(self, connection: ClientConnection) -> ClientSide:
        """Create the parser for this direction of `connection`."""
        self._side = ClientSide(self.stream, connection)
        return self._side

    @property
    def allows_fast_path(self) -> bool:
        """Like `Framer.allows_fast_path`, but a large backlog needs the slow path, which enforces the memory limits."""
        return self.buffered < _MAX_FAST_PATH_BYTES if self.state == CLIENT else super().allows_fast_path

    @property
    def buffered(self) -> int:
        """Number of buffered bytes."""
        return len(self._buffer) + (self._side.held if self._side is not None else 0)

    def data(self, chunk: Chunk) -> bool:
        was_opening = self.state == OPENING
        is_suspicious = False
        if self.state != CLIENT:
            is_suspicious = super().data(chunk)
            self._route()
        if self._side is not None and not was_opening:
            self._side.data(chunk)
            if self._side.oversized is not None:
                self._report_oversized(self._side, self._side.oversized)
            if self.kind == "unknown":
                self._recognise()
        return is_suspicious

    def hole(self, position: int, size: int, before: Place, place: Place, cut: bool) -> None:
        if self.state != CLIENT:
            super().hole(position, size, before, place, cut)
            self._route()
        if self._side is not None:
            self._side.hole(size, place)
            if not cut:
                self._side.connection.report_gap(self._side, size, place)

    def give_up(self) -> None:
        if self.state != CLIENT:
            super().give_up()
            self._route()
        if self._side is not None:
            self._side.give_up()

    def mark_undecryptable(self, before: Place, place: Place, reason: str) -> None:
        if self.state != CLIENT:
            super().mark_undecryptable(before, place, reason)
        if self._side is not None:
            self._side.give_up()
            self._side.connection.report_gap(self._side, None, place)

    def end(self, place: Place, reason: StreamEnd) -> None:
        if self.state != CLIENT:
            super().end(place, reason)
        if self._side is not None:
            self._side.connection.end(place, reason)

    def _report_oversized(self, side: ClientSide, message: ClientMessage) -> None:
        side.oversized = None
        if side.connection.client is None:
            return  # the connection may carry another protocol
        what = "request" if side.connection.client is side else "response"
        length = len(message.body) + message.missing
        detail = f"a client {what} of {length:,} bytes is over the limit of {MAX_BODY >> 20} MiB: the rest is not read"
        self._events.append(Diagnostic("limit", message.first, self.stream, None, message.missing, detail))

    def _ignore(self) -> None:
        """Stop looking for Raft, and pass the bytes read so far to the client protocol parser."""
        chunks = self._read_so_far() if self.state == OPENING else []
        super()._ignore()
        if self._side is None:
            return
        if self.kind == "dqlite_client" and chunks:
            self._side.connection.recognise(self._side)
        for chunk in chunks:
            self._side.data(chunk)

    def _read_so_far(self) -> list[Chunk]:
        """Drain the buffer into its original chunks, omitting a client's initial protocol version."""
        self._buffer.drop(_PROTOCOL if self.kind == "dqlite_client" else 0)
        chunks = []
        while self._buffer:
            chunks.append(self._buffer.take(len(self._buffer)))
        return chunks

    def _route(self) -> None:
        """Route further bytes to the client protocol parser, unless the stream is known to be Raft or TLS."""
        if self.kind in ("raft", "tls"):
            self._side = None
        elif self.state == OTHER and self._side is not None:
            self._follow()

    def _recognise(self) -> None:
        """Stop looking for Raft once this is known to be a client's connection."""
        if self._side is not None and self._side.connection.client is not None:
            self.kind = "dqlite_client"
            self._ignore()
            self._follow()

    def _follow(self) -> None:
        """Send further bytes to the client protocol parser. Once the kind is known, the fast path does so directly."""
        self.state = CLIENT
        if self.kind != "unknown":
            self.listener = self._side


def join(forth: FramerState, back: FramerState, events: list[ClientEvent]) -> None:
    """Connect the framers of both directions of a connection. Its client events are appended to `events`."""
    assert isinstance(forth, ClientFramer)
    assert isinstance(back, ClientFramer)
    connection = ClientConnection(events)
    one, other = forth.listen(connection), back.listen(connection)
    one.peer, other.peer = other, one
