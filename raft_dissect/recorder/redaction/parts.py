"""The interface between a TCP stream and the parsers of its protocols."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

MAX_INSPECTED = 256 * 1024
"""Maximum bytes buffered from the start of a message; enough for a header with 16,000 entries."""


class Part(NamedTuple):
    """A parser's result for the first message in its input. The input may be shorter or longer than the message."""

    kept: bytes
    """The bytes that replace the start of the message; the rest is zeroed."""
    size: int | None
    """Size of the whole message in bytes; None if the parser needs more input."""
    then: Parser | None = None
    """The parser of the following messages, if the protocol changes."""


Parser = Callable[[bytes, int], "Part | None"]
"""Takes a buffer and the offset of a message. Returns None if no message of the parser's protocol starts there."""
