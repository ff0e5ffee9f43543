"""One side of a client's connection: puts together the messages that it says.

Requests and responses alternate. So a message begins where its sender begins to speak, which is how framing is found in
a connection that began before the capture, and behind missing bytes.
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
"""Bytes that a message costs beside its body while it waits."""


class Speaker:
    """One side of a connection: puts its messages together."""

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
        "heard",
        "heard_bytes",
        "oversized",
        "peer",
        "stream",
    )

    def __init__(self, stream: Stream, connection: ClientConnection) -> None:
        self.stream = stream
        self.connection = connection
        self.peer = self
        self.heard: deque[ClientMessage] = deque()
        """Whole messages that are not paired yet."""
        self.heard_bytes = 0
        self.oversized: ClientMessage | None = None
        """The last message that was truncated at `MAX_BODY`, until somebody has reported it."""
        self._in_step = False  # whether the next byte is known to begin a message
        self._head = b""  # of the next message, as long as its end is missing
        self._begun = 0  # number of the packet with its first byte
        self._first: Place
        self._position = -1  # of that byte
        self._message: ClientMessage | None = None  # whose body is coming
        self._parts: list[bytes] = []
        self._size = 0  # bytes in them
        self._remaining = 0  # bytes of the body that are still to come

    @property
    def held(self) -> int:
        """Bytes that wait for others; a request that waits for its response is not worth counting."""
        return self._size + (self.heard_bytes if len(self.heard) > 1 else 0)

    def data(self, chunk: Chunk) -> None:
        """Take the next bytes."""
        if not self.take(chunk.position, chunk.data, chunk.order, chunk.place):
            self._pieces(chunk)

    def take(self, position: int, content: bytes, order: int, place: Place) -> bool:
        """Take the next bytes if they are a whole message, or its head or body alone, as nearly always."""
        size = len(content)
        message = self._message
        if len(self.heard) > 1:
            return False  # much may wait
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
        else:  # Go sends the body in a packet of its own
            self._message, self._remaining = message, words * _WORD
        return True

    def hole(self, size: int, place: Place) -> None:
        """Know that so many bytes are missing here."""
        message = self._message
        if message is None or size > self._remaining:
            self._lose()
            return
        message.missing += self._remaining  # nothing behind the hole can be found
        self._remaining -= size
        message.missing -= self._remaining
        message.tail = b""
        if not self._remaining:
            self._complete(message.ended, place)

    def give_up(self) -> None:
        """Drop what waits for others."""
        self._lose()
        self.heard.clear()
        self.heard_bytes = 0

    def take_heard(self) -> ClientMessage:
        """Take the first message that was not paired yet."""
        message = self.heard.popleft()
        self.heard_bytes -= len(message.body) + _COST
        return message

    def _pieces(self, chunk: Chunk) -> None:
        position, content, _, order, place = chunk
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
        """Begin the message whose head is there, if it is one."""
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
        """Take a message, if it is one: what begins in the midst of a stream must be sound."""
        if not self._in_step and not message.missing and not (is_request(message) or is_response(message)):
            return
        self._in_step = True
        self.heard.append(message)
        self.heard_bytes += len(message.body) + _COST
        self.connection.pair(self)

    def _drop(self) -> None:
        self._message = None
        self._parts = []
        self._size = 0
        self._remaining = 0

    def _lose(self) -> None:
        """The next message begins at some later segment."""
        self._drop()
        self._head = b""
        self._in_step = False


def _can_begin(words: int, type_: int, schema: int, extra: int) -> bool:
    """Whether a message can have this head."""
    return words > 0 and type_ in _TYPES and schema in _SCHEMAS and not extra


def is_request(message: ClientMessage) -> bool:
    """Whether a message decodes to its last byte as a request."""
    return _decodes(decode_request, message)


def is_response(message: ClientMessage) -> bool:
    return _decodes(decode_response, message)


def _decodes(decode: Callable[[int, int, bytes], object], message: ClientMessage) -> bool:
    try:
        decode(message.type, message.schema, message.body)
    except MalformedError:
        return False
    return True
