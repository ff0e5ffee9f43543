"""Byte streams that support peeking."""

from __future__ import annotations

from typing import Protocol


class Readable(Protocol):
    def read(self, size: int, /) -> bytes:
        """Return up to about `size` bytes as soon as any are available; empty at the end."""


class RawFile(Protocol):
    """An unbuffered file."""

    def fileno(self) -> int:
        """Return the file descriptor."""

    def read(self, size: int, /) -> bytes | None:
        """Return up to `size` bytes; None if none are available yet, and empty at the end."""

    def close(self) -> None:
        """Close the file."""


_PIECE = 16 * 1024
"""Read size for peeking. A pipe returns fewer bytes if no more are available."""


class PeekableStream:
    """A stream that can show its next bytes without consuming them, and counts the bytes read."""

    def __init__(self, source: Readable) -> None:
        self._source = source
        self._ahead = b""
        self.bytes_read = 0

    def peek(self, size: int) -> bytes:
        """Return at least `size` bytes, or all that are left, without consuming them."""
        while len(self._ahead) < size:
            data = self._source.read(max(size, _PIECE))
            if not data:
                break
            self._ahead += data
        return self._ahead

    def skip(self, size: int) -> None:
        """Consume `size` bytes, or all that are left."""
        while size and self.peek(1):
            count = min(size, len(self._ahead))
            self._ahead = self._ahead[count:]
            self.bytes_read += count
            size -= count

    def read(self, size: int, /) -> bytes:
        if self._ahead:
            data, self._ahead = self._ahead, b""
        else:
            data = self._source.read(size)
        self.bytes_read += len(data)
        return data
