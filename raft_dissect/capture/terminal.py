"""Repair captures that were piped through a terminal, as with `docker run -t`.

The terminal inserts a CR before each LF, and mixes tcpdump's messages into the data. Both changes are reversible.
"""

from __future__ import annotations

import re
from functools import partial
from io import BytesIO
from typing import TYPE_CHECKING

from raft_dissect.capture.formats import reader_class
from raft_dissect.values import CaptureProblem

if TYPE_CHECKING:
    from raft_dissect.capture.stream import Readable

_BEFORE = rb"(?:(?:tcpdump: |dropped privs to )[^\n]{1,200}\n)*"
_NUMBER = rb"\d{1,20} packets? "
_AFTER = rb"(?:\^C)?%scaptured\n%sreceived by filter\n(?:%sdropped by [a-z]{1,20}\n)+" % ((_NUMBER,) * 3)
_LONGEST = 300
"""Maximum size in bytes of tcpdump's closing statistics."""
_PARTIAL_AFTER = rb"(?:\^C?)?(?:\d[\da-z \n]*)?\Z"
"""Matches what may be the start of tcpdump's closing statistics, at the end of the data read so far."""


def is_only_banner(head: bytes) -> bool:
    """Whether `head` consists only of tcpdump's start-up messages, with the capture still to come."""
    return bool(head) and not _without_beginning(head.replace(b"\r\n", b"\n"))


def went_through_terminal(head: bytes) -> bool:
    """Whether `head` is a valid start of a capture only after the terminal's changes are undone."""
    if b"\n" not in head or head.count(b"\n") != head.count(b"\r\n"):
        return False
    return _is_damaged(head) and not _is_damaged(_undone(head))


def _undone(data: bytes) -> bytes:
    stream = FromTerminal(BytesIO(data))
    return b"".join(iter(partial(stream.read, len(data)), b""))


def _without_beginning(data: bytes) -> bytes:
    messages = re.match(_BEFORE, data)
    return data[messages.end() :] if messages else data


def _is_damaged(head: bytes) -> bool:
    """Whether `head` is not the start of a capture, or contains damage."""
    reader = reader_class(head)
    if reader is None:
        return True
    parser = reader()
    items = [*parser.feed(head), *parser.close()]
    return any(isinstance(item, CaptureProblem) and item.kind == "file_damaged" for item in items)


class FromTerminal:
    """A stream that restores the original bytes of a capture that was piped through a terminal."""

    def __init__(self, source: Readable) -> None:
        self._source = source
        self._last = b""  # a trailing CR, whose LF may follow
        self._ahead = b""  # held back, because it may be part of tcpdump's messages
        self._has_begun = False

    def read(self, size: int, /) -> bytes:
        """Return the next bytes; empty at the end."""
        while data := self._source.read(size):
            data = self._last + data
            self._last = data[-1:] if data.endswith(b"\r") else b""
            self._take(data[: len(data) - len(self._last)].replace(b"\r\n", b"\n"))
            begun = re.search(_PARTIAL_AFTER, self._ahead[-_LONGEST:])
            if given := self._give(0 if begun is None else len(begun[0])):
                return given
        self._take(self._last)
        self._last = b""
        return self._give(0)

    def _take(self, data: bytes) -> None:
        if not self._has_begun:
            data, self._has_begun = _without_beginning(data), True
        self._ahead = re.sub(_AFTER, b"", self._ahead + data)

    def _give(self, kept: int) -> bytes:
        end = max(len(self._ahead) - kept, 0)
        given, self._ahead = self._ahead[:end], self._ahead[end:]
        return given
