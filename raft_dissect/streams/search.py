"""Resynchronize a stream that has lost framing, by searching for the next message."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect import wire
from raft_dissect.streams.plausibility import FIRST_CHECK_BYTES, MAX_SOUGHT_HEADER, can_begin
from raft_dissect.wire import table

if TYPE_CHECKING:
    from raft_dissect.streams.buffer import Buffer
    from raft_dissect.streams.gaps import Gaps

_PREAMBLE = table.PREAMBLE_LENGTH
_TERM = 8
"""Size in bytes of the term, with which every header starts."""
_TYPES, _VERSIONS = (
    b"".join(rb"\x%02x" % number for number in sorted(numbers))
    for numbers in (table.MESSAGE_NAMES.keys() - table.RESERVED, table.VERSIONS)
)
_PREAMBLE_PATTERN = re.compile(rb"(?=[%s]\0[%s]\0{5}.{4}\0{4})" % (_TYPES, _VERSIONS), re.DOTALL)
"""Matches wherever a valid preamble with a header below 4 GiB can start. It is cheap to search for."""
_ZEROS_AT = 3
_PREAMBLE_ZEROS = bytes(5)
"""Zero bytes that every preamble has at `_ZEROS_AT`. Searching for them first is much faster."""
_SHORT = frozenset(table.MESSAGE_NAMES) - {table.APPEND_ENTRIES, table.INSTALL_SNAPSHOT}
"""Short messages without entries or a configuration, which are hard to distinguish from arbitrary integers."""

Judgement = Literal["none", "cut", "unconfirmed", "message"]
"""The verdict on a candidate: not a message, a truncated header, tentative until confirmed, or certain."""


class Found(NamedTuple):
    """A candidate message at the start of the buffer."""

    preamble: wire.Preamble
    judgement: Judgement


class Search:
    """Searches a buffer for a self-consistent message, and accepts it only if the following bytes confirm it.

    Another preamble or the end of a segment must follow. A short message could be any array of integers, such as
    database page numbers, so it needs another consistent message after it. In a stream that is known to be Raft, a gap
    or the end of the stream is enough.
    """

    __slots__ = ("_begin", "_buffer", "_gaps", "_hint", "_hint_term", "_judged", "cut_end", "skipped")

    def __init__(self, buffer: Buffer, gaps: Gaps) -> None:
        self._buffer = buffer
        self._gaps = gaps  # also knows whether the stream is Raft
        self._begin = 0  # leading bytes of the buffer that start no message
        self._judged = 0  # header bytes of the candidate that passed the checks
        self._hint = -1  # position after the last truncated segment that started like a message
        self._hint_term = b""  # its term
        self.cut_end = -1
        """Position after the bytes that the snaplen has just cut off; -1 if they are missing for another reason."""
        self.skipped = 0
        """Bytes skipped since framing was lost."""

    def begin(self, skipped: int = 0, known: int = 0) -> None:
        """Restart after the first `known` bytes of the buffer. `skipped` bytes were already skipped before it."""
        self._begin = known
        self._judged = 0
        self.skipped = skipped

    def next(self, final: bool) -> Found | None:
        """Advance the buffer to the next candidate, and judge it; None if more bytes are needed.

        `final` means that no more bytes will follow the buffer.
        """
        content = self._buffer.content
        zeros = content.find(_PREAMBLE_ZEROS, self._begin + _ZEROS_AT)
        match = _PREAMBLE_PATTERN.search(content, zeros - _ZEROS_AT) if zeros >= 0 else None
        start = match.start() if match else max(len(content) - _PREAMBLE + 1, 0)
        if start or self._begin:
            self._judged = 0
        self.skipped += start
        self._buffer.drop(start)
        self._begin = 0
        preamble = wire.decode_preamble(content) if match else None
        judgement = None if preamble is None else self._judge(preamble, final)
        if preamble is None or judgement is None:
            return None
        if judgement == "none":
            self._begin = 1
        return Found(preamble, judgement)

    def follows(self, type_: int, end: int, final: bool) -> bool | None:
        """Whether the bytes at buffer offset `end` confirm that a message ended there; None if more are needed."""
        if type_ not in _SHORT:
            return self._buffer.is_boundary(self._buffer.position + end) or self._preamble_follows(end, final)
        content = self._buffer.content
        preamble = wire.decode_preamble(content, end)
        if preamble is None:
            begins = can_begin(bytes(content[end:]))
            return begins and self._gaps.is_raft if final else (None if begins else False)
        start = end + _PREAMBLE
        header = bytes(content[start : start + min(preamble.header_length, FIRST_CHECK_BYTES)])
        if not wire.is_consistent(preamble, header):
            return False
        if final or len(header) >= min(preamble.header_length, FIRST_CHECK_BYTES):
            return True
        return None

    def _judge(self, preamble: wire.Preamble, final: bool) -> Judgement | None:
        """Judge the candidate at the start of the buffer; None if more bytes are needed."""
        size = _PREAMBLE + preamble.header_length
        if preamble.header_length > MAX_SOUGHT_HEADER or not self._is_header_consistent(preamble, final):
            return "none"
        content = self._buffer.content
        if len(content) < size:
            if not final:
                return None
            return "cut" if self._is_cut_header_accepted() else "none"
        payload = wire.payload_length(preamble.type, bytes(content[_PREAMBLE:size]))
        if size + payload > len(content):
            return "unconfirmed"
        follows = self.follows(preamble.type, size + payload, final)
        return None if follows is None else "message" if follows else "none"

    def _is_header_consistent(self, preamble: wire.Preamble, final: bool) -> bool:
        """Check growing prefixes of the candidate's header. A partial header is rechecked when its size has doubled."""
        content = self._buffer.content
        available = min(len(content) - _PREAMBLE, preamble.header_length)
        if not final and available < min(preamble.header_length, self._judged * 2):
            return True
        size = 0
        while True:
            size = min(max(size * 2, self._judged, FIRST_CHECK_BYTES), available)
            if not wire.is_consistent(preamble, bytes(content[_PREAMBLE : _PREAMBLE + size])):
                return False
            if size == available:
                self._judged = available
                return True

    def _is_cut_header_accepted(self) -> bool:
        """Whether to accept the truncated header at the start of the buffer.

        The header must start a segment that the snaplen truncated. Unless the stream is known to be Raft, there must
        also have been another such header, either in the previous segment or with the same term.
        """
        buffer = self._buffer
        if self.cut_end < 0 or not buffer.begins_segment:
            return False
        term = bytes(buffer.content[_PREAMBLE : _PREAMBLE + _TERM])
        is_accepted = (
            self._gaps.is_raft or buffer.position == self._hint or (len(term) == _TERM and term == self._hint_term)
        )
        self._hint, self._hint_term = self.cut_end, term
        return is_accepted

    def _preamble_follows(self, end: int, final: bool) -> bool | None:
        """Whether a preamble starts at buffer offset `end`; None if more bytes are needed."""
        content = self._buffer.content
        preamble = wire.decode_preamble(content, end)
        if preamble is not None:
            return preamble.reserved_zero and wire.is_plausible(preamble.type, preamble.version, preamble.header_length)
        return can_begin(bytes(content[end:])) if final else None
