"""The interface between a TCP stream and the parsers of its protocols."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

MAX_INSPECTED = 256 * 1024
"""Bytes at the start of a message that are buffered at most; the header of 16,000 entries fits."""


class Part(NamedTuple):
    """A parser's result for the message at the start of some bytes, which may end before or after it does."""

    kept: bytes
    """Replaces the start of the message; the rest becomes zero."""
    size: int | None
    """Bytes of the whole message; None to be called again with more of it."""
    then: Parser | None = None
    """The parser of the following messages, if the protocol changes."""


Parser = Callable[[bytes, int], "Part | None"]
"""Takes bytes and the offset of a message in them. Returns None if no message of its protocol starts there."""
