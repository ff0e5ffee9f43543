"""Follows the message boundaries in one direction of a TCP connection, without delaying any segment."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.recorder.redaction import openings, raft
from raft_dissect.recorder.redaction.parts import MAX_INSPECTED

if TYPE_CHECKING:
    from raft_dissect.recorder.redaction.parts import Parser

_MASK = 0xFFFFFFFF
_HALF = 1 << 31
_MAX_CURSORS = 8


class _Cursor:
    """The parser's state at the end of a run of consecutive bytes. A hole starts another run."""

    __slots__ = ("head", "is_confirmed", "messages", "next", "parser", "seen", "skip")

    def __init__(self, sequence: int, parser: Parser | None) -> None:
        self.next = sequence
        self.seen = 0
        """Length of the run in bytes."""
        self.parser = parser
        """None while framing is lost."""
        self.head = b""
        """The start of a message whose size is not known yet."""
        self.skip = 0
        """Remaining bytes of the current message, all of which are zeroed."""
        self.messages = 0
        self.is_confirmed = parser is not None
        """Whether framing is confirmed: it began at the SYN, or has held for two messages."""

    def ahead(self, sequence: int) -> int:
        """Return the distance from the end of the run to a sequence number; negative for earlier numbers."""
        return (sequence - self.next + _HALF & _MASK) - _HALF

    def advance(self, size: int) -> None:
        self.next = self.next + size & _MASK
        self.seen += size

    def skip_missing(self, size: int) -> None:
        """Skip bytes that were not captured."""
        self.advance(size)
        if size > self.skip:
            self.lose()
        else:
            self.skip -= size

    def lose(self) -> None:
        self.parser, self.head, self.skip, self.messages, self.is_confirmed = None, b"", 0, 0, False


class Flow:
    """Redacts the segments of one direction, in whatever order they arrive."""

    __slots__ = ("_cursors", "_protocol", "_to_lower_port")

    def __init__(self, *, to_lower_port: bool, first: int | None = None) -> None:
        """`first` is the sequence number of the first byte, if the SYN was seen."""
        self._to_lower_port = to_lower_port
        self._cursors = [] if first is None else [_Cursor(first & _MASK, openings.opening)]
        self._protocol: Parser | None = None

    @property
    def buffered(self) -> int:
        """Number of buffered bytes of incomplete headers."""
        return sum(len(cursor.head) for cursor in self._cursors)

    def redact(self, sequence: int, data: bytes, length: int) -> bytes:
        """Return the start of a segment's redacted payload. `data` is the captured part of its `length` bytes."""
        cursor = self._cursor(sequence, length)
        ahead, kept = cursor.ahead(sequence), b""
        if ahead > 0:
            cursor.skip_missing(ahead)
        elif ahead < 0:
            # A retransmission. Its first copy had the headers, so it is not worth the risk of a search.
            kept = self._feed(_Cursor(sequence, None), data[:-ahead], may_search=False)
            if length <= -ahead:
                return kept
            kept, data, length = kept.ljust(min(-ahead, len(data)), b"\0"), data[-ahead:], length + ahead
        kept += self._feed(cursor, data, may_search=True)
        cursor.advance(len(data))
        if length > len(data):
            cursor.skip_missing(length - len(data))
        if cursor.is_confirmed and cursor.parser is not openings.opening:
            self._protocol = cursor.parser
        return kept

    def _cursor(self, sequence: int, length: int) -> _Cursor:
        """Return the run that a segment continues, or else the run that it repeats, or else a new run."""
        repeated = None
        for cursor in self._cursors:
            ahead = cursor.ahead(sequence)
            if -length < ahead <= cursor.skip:
                return cursor
            if -min(cursor.seen, _HALF >> 1) <= ahead < 0:
                repeated = cursor
        if repeated is not None:
            return repeated
        self._cursors = [_Cursor(sequence, None), *self._cursors[: _MAX_CURSORS - 1]]
        return self._cursors[0]

    def _feed(self, cursor: _Cursor, data: bytes, *, may_search: bool) -> bytes:
        if not cursor.is_confirmed and cursor.skip and raft.starts_message(data):
            cursor.lose()  # the guess was wrong, and could otherwise swallow gigabytes
        if cursor.skip >= len(data):
            cursor.skip -= len(data)
            return b""
        earlier, at = len(cursor.head), cursor.skip
        data, cursor.head, cursor.skip = cursor.head + data, b"", 0
        kept, may_guess = bytearray(), not at and not earlier
        while at < len(data):
            part = None if cursor.parser is None else cursor.parser(data, at)
            if part is None or (part.size is None and len(data) - at > MAX_INSPECTED):
                at = self._resynchronize(cursor, data, at, may_guess=may_guess and not at, may_search=may_search)
                may_guess = False
                continue
            kept += bytes(at - len(kept)) + part.kept[: len(data) - at if part.size is None else part.size]
            if part.size is None:
                cursor.head = data[at:]
                break
            at += part.size
            cursor.parser = part.then or cursor.parser
            cursor.messages += 1
            cursor.is_confirmed = cursor.is_confirmed or cursor.messages > 1
        cursor.skip = max(at - len(data), 0)
        return bytes(kept[earlier : len(data)])

    def _resynchronize(self, cursor: _Cursor, data: bytes, at: int, *, may_guess: bool, may_search: bool) -> int:
        """Find a parser for the bytes from an offset on. Return the offset where parsing resumes, or the end."""
        cursor.lose()
        if may_guess:
            cursor.parser = openings.at_start(data, self._protocol, to_lower_port=self._to_lower_port)
            if cursor.parser is not None:
                return 0
        found = openings.search(data, at + 1, self._protocol) if may_search else None
        if found is None:
            return len(data)
        at, cursor.parser = found
        return at
