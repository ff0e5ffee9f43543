"""The values of dqlite's client protocol between the stages: what a client asked, and what it was answered."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.wire import client_codec
from raft_dissect.wire.client_table import FAILURE, REQUESTS, RESPONSES

if TYPE_CHECKING:
    from raft_dissect.values.messages import Place, Stream, StreamEnd

_NAMES: dict[bool, dict[int, str]] = {
    True: {message.number: message.name for message in REQUESTS},
    False: {message.number: message.name for message in RESPONSES},
}


class ClientMessage:
    """One request of a client, or one response to it; `fields` are decoded when somebody asks for them."""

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
        """Numbers of its first and its last packet in the order in which the engine took them."""
        self.first = first
        """Where its first byte was seen."""
        self.place = first
        """Where it was complete: the last packet that was needed."""
        self.position = -1
        """Of its first byte in the stream, as TCP counts; -1 while that is not known."""
        self.is_request = True
        self.type = type_
        """Its number in the head; requests and responses have numbers of their own."""
        self.schema = schema
        self.body = body
        """What there is of the body, up to the first missing byte."""
        self.missing = 0
        """Bytes of the body that the capture does not have, and those behind them that are of no use."""
        self.tail = b""
        """If bytes are `missing`: the last 8 bytes of the body, as far as the capture has them."""
        self._fields: dict[str, Any] | None = None

    @property
    def name(self) -> str:
        """The name of the request or the response, such as EXEC_SQL."""
        return _NAMES[self.is_request].get(self.type, str(self.type))

    @property
    def fields(self) -> dict[str, Any]:
        """The fields by the names in the table; of a message that is cut, those that are there.

        Raises MalformedError when a whole body is not what the table says.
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
    """A request with a response to it."""

    request: ClientMessage
    response: ClientMessage | None
    """None when the capture has none: it lacks those bytes, or the connection or the capture ended before."""
    is_last: bool
    """Whether nothing more answers the request; only rows come in several responses."""

    @property
    def place(self) -> Place:
        """Where it was complete."""
        return self.request.place if self.response is None else self.response.place


class ClientClosed(NamedTuple):
    """The connection of a client ended."""

    stream: Stream
    """From the client to the server."""
    place: Place
    reason: StreamEnd


class ClientGap(NamedTuple):
    """Bytes of a client's connection that the capture does not have: statements may be missing there."""

    stream: Stream
    """The direction that they are missing from."""
    place: Place
    """The first packet behind them."""
    size: int | None
    """Bytes; None when nobody knows."""


ClientEvent = ClientExchange | ClientClosed | ClientGap
"""What the stream engine gives of client connections when it is asked for them."""
