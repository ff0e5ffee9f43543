"""Requests, responses and connection events of dqlite's client protocol, as passed between stages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.util.reprs import brief
from raft_dissect.wire import client_codec
from raft_dissect.wire.client_table import FAILURE, REQUESTS, RESPONSES

if TYPE_CHECKING:
    from raft_dissect.values.messages import Place, Stream, StreamEnd

_NAMES: dict[bool, dict[int, str]] = {
    True: {message.number: message.name for message in REQUESTS},
    False: {message.number: message.name for message in RESPONSES},
}


class ClientMessage:
    """One client request or one response. `fields` are decoded on first access."""

    __slots__ = (
        "_fields",
        "begun",
        "body",
        "ended",
        "first",
        "is_request",
        "missing",
        "place",
        "position",
        "schema",
        "stream",
        "tail",
        "type",
    )

    def __init__(self, stream: Stream, begun: int, first: Place, type_: int, schema: int, body: bytes = b"") -> None:
        self.stream = stream
        self.begun = self.ended = begun
        """Ordinals of the first and the last packet, in the order in which the engine processed them."""
        self.first = first
        """The packet with the first byte."""
        self.place = first
        """The packet that completed the message."""
        self.position = -1
        """TCP stream position of the first byte; -1 while unknown."""
        self.is_request = True
        self.type = type_
        """The type number from the header. Requests and responses are numbered separately."""
        self.schema = schema
        self.body = body
        """The body, up to the first missing byte."""
        self.missing = 0
        """Number of body bytes that were not captured, plus the undecodable bytes after the gap."""
        self.tail = b""
        """If `missing` is not zero, the captured part of the last 8 bytes of the body."""
        self._fields: dict[str, Any] | None = None

    def __repr__(self) -> str:
        return brief(self, "name", "is_request", frame=self.place.frame, bytes=len(self.body))

    @property
    def name(self) -> str:
        """The name of the request or the response, such as EXEC_SQL."""
        return _NAMES[self.is_request].get(self.type, str(self.type))

    @property
    def fields(self) -> dict[str, Any]:
        """The fields, keyed by their names in the wire table. A truncated message has only the captured fields.

        Raises MalformedError if a complete body does not match the table.
        """
        if self._fields is None:
            if self.missing:
                self._fields = client_codec.decode_cut(self.is_request, self.type, self.schema, self.body)
            else:
                decode = client_codec.decode_request if self.is_request else client_codec.decode_response
                self._fields = decode(self.type, self.schema, self.body)
        return self._fields

    @property
    def is_failure(self) -> bool:
        return self.type == FAILURE and not self.is_request


class ClientExchange(NamedTuple):
    """A request and one response to it."""

    request: ClientMessage
    response: ClientMessage | None
    """None if the response was not captured, or if the connection or the capture ended before it arrived."""
    is_last: bool
    """Whether this is the final response to the request. Only query results can span several responses."""

    @property
    def place(self) -> Place:
        """The packet that completed the exchange."""
        return self.request.place if self.response is None else self.response.place


class ClientClosed(NamedTuple):
    """A client connection ended."""

    stream: Stream
    """The client-to-server stream."""
    place: Place
    reason: StreamEnd


class ClientGap(NamedTuple):
    """A gap in a client connection: bytes were not captured, so statements may be missing."""

    stream: Stream
    """The direction that has the gap."""
    place: Place
    """The first packet after the gap."""
    size: int | None
    """Size of the gap in bytes; None if unknown."""


ClientEvent = ClientExchange | ClientClosed | ClientGap
"""The events that the stream engine emits for client connections when client dissection is enabled."""
