"""Assemble the messages of one direction of a client connection.

Requests and responses alternate, so a message starts whenever the sending side changes. This restores framing after a
gap, and in a connection that began before the capture.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.values.clients import ClientMessage
from raft_dissect.wire.client_codec import HEAD, decode_request, decode_response
from raft_dissect.wire.client_table import CLIENT_HEAD_LENGTH, MAX_BODY, REQUEST_NUMBERS, RESPONSE_NUMBERS
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.streams.exchanges import ClientConnection
    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.values import Place, Stream

_TYPES = frozenset(REQUEST_NUMBERS.values()) | frozenset(RESPONSE_NUMBERS.values())
_SCHEMAS = (0, 1)
_HEAD = CLIENT_HEAD_LENGTH
_WORD = 8
_unpack_head = HEAD.unpack_from
_COST = 512
"""Overhead in bytes charged for each queued message."""


class ClientSide:
    """Assembles the messages that one side of a connection sends."""

    __slots__ = (
        "_begun",
        "_first",
        "_head",
        "_in_step",
        "_message",
        "_parts",
        "_position",
        "_remaining",
        "_size",
        "connection",
        "oversized",
        "peer",
        "stream",
        "unpaired",
        "unpaired_bytes",
    )

    def __init__(self, stream: Stream, connection: ClientConnection) -> None:
        self.stream = stream
        self.connection = connection
        self.peer = self
        self.unpaired: deque[ClientMessage] = deque()
        """Complete messages that have not been paired yet."""
        self.unpaired_bytes = 0
        self.oversized: ClientMessage | None = None
        """The last message that was truncated at `MAX_BODY`, until it has been reported."""
        self._in_step = False  # whether the next byte is known to start a message
        self._head = b""  # incomplete header of the next message
        self._begun = 0  # position in the capture of the packet with that header's first byte
        self._first: Place
        self._position = -1  # stream position of that byte
        self._message: ClientMessage | None = None  # the message whose body is being received
        self._parts: list[bytes] = []
        self._size = 0  # total bytes in `_parts`
        self._remaining = 0  # body bytes still expected

    @property
    def held(self) -> int:
        """Number of buffered bytes. A single request that awaits its response is not counted."""
        return self._size + (self.unpaired_bytes if len(self.unpaired) > 1 else 0)

    def data(self, chunk: Chunk) -> None:
        """Process the next bytes."""
        if not self.take(chunk.position, chunk.data, chunk.order, chunk.place):
            self._pieces(chunk)

    def take(self, position: int, content: bytes, order: int, place: Place) -> bool:
        """Consume the bytes if they are exactly one message, header or body. Return whether they were consumed."""
        size = len(content)
        message = self._message
        if len(self.unpaired) > 1:
            return False  # a backlog needs the engine's memory limits
        if message is not None:
            if size != self._remaining or self._size or message.missing:
                return False
            message.body, message.place, message.ended = content, place, order
            self._message, self._remaining = None, 0
            self._whole(message)
            return True
        if self._head or size < _HEAD:
            return False
        words, type_, schema, extra = _unpack_head(content)
        if size not in (_HEAD, _HEAD + words * _WORD) or not _can_begin(words, type_, schema, extra):
            return False
        message = ClientMessage(self.stream, order, place, type_, schema, content[_HEAD:])
        message.position = position
        if size > _HEAD:
            self._whole(message)
        else:  # Go sends the body in a separate packet
            self._message, self._remaining = message, words * _WORD
        return True

    def hole(self, size: int, place: Place) -> None:
        """Record that the next `size` bytes are missing."""
        message = self._message
        if message is None or size > self._remaining:
            self._lose()
            return
        message.missing += self._remaining  # the body after the gap cannot be parsed
        self._remaining -= size
        message.missing -= self._remaining
        message.tail = b""
        if not self._remaining:
            self._complete(message.ended, place)

    def give_up(self) -> None:
        """Drop all buffered data."""
        self._lose()
        self.unpaired.clear()
        self.unpaired_bytes = 0

    def take_unpaired(self) -> ClientMessage:
        """Remove and return the oldest unpaired message."""
        message = self.unpaired.popleft()
        self.unpaired_bytes -= len(message.body) + _COST
        return message

    def _pieces(self, chunk: Chunk) -> None:
        position, content, order, place = chunk.position, chunk.data, chunk.order, chunk.place
        end = position + len(content)
        while content:
            if self._message is None:
                if not self._head:
                    self._begun, self._first, self._position = order, place, end - len(content)
                taken = _HEAD - len(self._head)
                self._head += content[:taken]
                content = content[taken:]
                if len(self._head) == _HEAD and not self._begin():
                    return
                continue
            part = content[: self._remaining]
            content = content[self._remaining :]
            self._remaining -= len(part)
            self._keep(part)
            if not self._remaining:
                self._complete(order, place)

    def _begin(self) -> bool:
        """Start a message from the buffered header, and return whether the header is valid."""
        words, type_, schema, extra = HEAD.unpack(self._head)
        self._head = b""
        if not _can_begin(words, type_, schema, extra):
            self._lose()
            return False
        self._message = ClientMessage(self.stream, self._begun, self._first, type_, schema)
        self._message.position = self._position
        self._remaining = words * _WORD
        return True

    def _keep(self, part: bytes) -> None:
        message = self._message
        assert message is not None
        kept = b"" if message.missing else part[: MAX_BODY - self._size]
        if kept:
            self._parts.append(kept)
            self._size += len(kept)
        if len(kept) < len(part):
            message.missing += len(part) - len(kept)
            message.tail = (message.tail + part[-_WORD:])[-_WORD:]

    def _complete(self, order: int, place: Place) -> None:
        message = self._message
        assert message is not None
        message.body = b"".join(self._parts)
        message.place, message.ended = place, order
        if message.missing and self._size == MAX_BODY:
            self.oversized = message
        self._drop()
        self._whole(message)

    def _whole(self, message: ClientMessage) -> None:
        """Queue a complete message. Until framing is established, the message is accepted only if it can be decoded."""
        if not self._in_step and not message.missing and not (is_request(message) or is_response(message)):
            return
        self._in_step = True
        self.unpaired.append(message)
        self.unpaired_bytes += len(message.body) + _COST
        self.connection.pair(self)

    def _drop(self) -> None:
        self._message = None
        self._parts = []
        self._size = 0
        self._remaining = 0

    def _lose(self) -> None:
        """Mark framing as lost. The next message must start at a later segment."""
        self._drop()
        self._head = b""
        self._in_step = False


def _can_begin(words: int, type_: int, schema: int, extra: int) -> bool:
    """Whether a message can have this header."""
    return words > 0 and type_ in _TYPES and schema in _SCHEMAS and not extra


def is_request(message: ClientMessage) -> bool:
    """Whether a message decodes completely as a request."""
    return _decodes(decode_request, message)


def is_response(message: ClientMessage) -> bool:
    return _decodes(decode_response, message)


def _decodes(decode: Callable[[int, int, bytes], object], message: ClientMessage) -> bool:
    try:
        decode(message.type, message.schema, message.body)
    except MalformedError:
        return False
    return True
