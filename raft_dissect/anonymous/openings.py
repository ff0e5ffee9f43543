"""Keep the bytes that identify a non-Raft stream: an HTTP header, dqlite's protocol word, TLS record headers."""

from __future__ import annotations

import re
from array import array
from typing import TYPE_CHECKING

from raft_dissect import wire
from raft_dissect.streams.tls_records import next_record
from raft_dissect.tls import records

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.values import Place

_PROTOCOL_WORD, _REQUEST_HEAD = 8, 8
_HTTP_END = b"\r\n\r\n"
_HTTP_START = re.compile(rb"HTTP/1\.[01] \d{3} |HTTP/1\.|[A-Z]+ /?")
_HELLOS = (1, 2)
_ALERT_LEVELS = (1, 2)
_ALERT_LENGTH, _HELLO_HEAD = 2, 4


class Openings:
    """The reassembly sink for one stream. Call `pieces` at the end for the result."""

    __slots__ = ("_first", "_found", "_headers", "_next", "_partial", "_records", "_start", "has_start", "is_tls")

    def __init__(self) -> None:
        self.has_start = False
        self._first: bytearray | None = bytearray()  # the first bytes, until they show the protocol
        self._start = 0  # their position
        self._found: list[tuple[int, bytes]] = []
        self._next: int | None = None  # position of the next TLS record, if the chain of records is unbroken
        self._partial = b""  # an incomplete header at that position
        self._records, self._headers = array("q"), bytearray()
        self.is_tls = False
        """Whether a TLS record was confirmed by its content or its boundary. A header alone could be any data."""

    def start(self, position: int) -> None:  # noqa: ARG002 - a Sink
        """Record that the SYN was captured."""
        self.has_start = True

    def midway(self) -> None:
        """Record that the capture starts mid-stream, without the SYN."""

    def data(self, chunk: Chunk) -> None:
        """Process the next bytes."""
        if self._first is not None:
            if not self._first:
                self._start = chunk.position
            self._first += chunk.data
            self._recognise()
        if self._next is not None:
            self._follow_records(chunk, self._next)
        elif records.is_record(chunk.data):
            self._follow_records(chunk, chunk.position)
        elif (self.is_tls or not self.has_start) and (at := next_record(chunk.data)) is not None:
            self._follow_records(chunk, chunk.position + at)

    def hole(self, position: int, size: int, before: Place, place: Place, cut: bool) -> None:  # noqa: ARG002 - a Sink
        """Record a gap in the stream."""
        self._first = None
        if self._next is not None and self._next < position + size:
            self._next, self._partial = None, b""

    def pieces(self) -> Iterator[tuple[int, bytes]]:
        """Yield (position, bytes) for the parts of the stream that are kept."""
        if self.is_tls:
            for number, position in enumerate(self._records):
                yield position, bytes(self._headers[number * records.HEADER : (number + 1) * records.HEADER])
        yield from self._found

    def _recognise(self) -> None:
        while self._first:
            first = bytes(self._first)
            opening = wire.recognise(first)
            if opening.kind == "more":
                return
            if opening.kind not in ("http", "upgrade"):
                self._first = None
                if opening.kind == "dqlite_client":
                    # Mid-stream, a result row with one integer looks like this opening, and copying a header would leak
                    # its value.
                    self._found.append((self._start, first[: _PROTOCOL_WORD + _REQUEST_HEAD * self.has_start]))
                elif opening.kind == "tls" and self.has_start:
                    self.is_tls = records.is_record(first)
                return
            self._found.append((self._start, http_head(first[: opening.length - len(_HTTP_END)])))
            self._start += opening.length
            self._first = self._first[opening.length :] if opening.kind == "http" else None  # dqlite may follow

    def _follow_records(self, chunk: Chunk, start: int) -> None:
        is_chained = self._next is not None
        data = self._partial + chunk.data[start + len(self._partial) - chunk.position :]
        at = 0
        while records.is_record(header := data[at : at + records.HEADER]):
            length = int.from_bytes(header[3:], "big")
            self._records.append(start + at)
            self._headers += header
            at += records.HEADER
            if plain := _plain_start(header[0], length, data[at : at + _HELLO_HEAD]):
                self._found.append((start + at, plain))
            self.is_tls |= is_chained or bool(plain) or start + at + length == chunk.end
            at += length
            is_chained = True
        is_unbroken = is_chained and len(header) < records.HEADER
        self._next, self._partial = (start + at, header) if is_unbroken else (None, b"")


def _plain_start(kind: int, length: int, content: bytes) -> bytes:
    """Keep an unencrypted alert, and the type and length of a TLS hello, because they show why a handshake failed."""
    if kind == records.ALERT and length == _ALERT_LENGTH and content and content[0] in _ALERT_LEVELS:
        return content[:_ALERT_LENGTH]
    is_hello = kind == records.HANDSHAKE and len(content) == _HELLO_HEAD and content[0] in _HELLOS
    return content if is_hello and int.from_bytes(content[1:], "big") == length - _HELLO_HEAD else b""


def http_head(head: bytes) -> bytes:
    """Rebuild an HTTP header of the same length, keeping only the method or the status code."""
    start = _HTTP_START.match(head)
    assert start is not None  # `wire.recognise` accepts no other HTTP headers
    version = b"" if head.startswith(b"HTTP/") else b" HTTP/1.1"
    return (start[0].ljust(len(head) - len(version), b"x") + version)[: len(head)] + _HTTP_END
