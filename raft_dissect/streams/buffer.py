"""A buffer for the unparsed bytes of a stream, which remembers the packet that carried each byte."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.streams.reassembly import Chunk

if TYPE_CHECKING:
    from raft_dissect.values import Place

_NONE: deque[tuple[int, int, Place]] = deque(maxlen=0)
"""Shared by all empty buffers, because nearly all buffers are empty and an empty deque takes 760 bytes."""
_EMPTY = bytearray()
"""Shared in the same way, and never written to."""


class Buffer:
    __slots__ = ("_segments", "content", "position")

    def __init__(self) -> None:
        self.content = _EMPTY
        self.position = 0
        """Stream position of the first byte."""
        self._segments = _NONE  # position, order and place of each packet's bytes

    def __len__(self) -> int:
        return len(self.content)

    @property
    def end(self) -> int:
        """Stream position after the last byte."""
        return self.position + len(self.content)

    @property
    def begins_segment(self) -> bool:
        """Whether the buffer starts at a segment boundary."""
        return self._segments[0][0] == self.position

    @property
    def place(self) -> Place:
        """The packet that carried the first byte."""
        return self._segments[0][2]

    @property
    def last(self) -> Place:
        """The packet that carried the last byte."""
        return self._segments[-1][2]

    def add(self, chunk: Chunk, used: int) -> None:
        """Append a chunk, except for its first `used` bytes."""
        if not self.content:
            self.position = chunk.position + used
            self._segments, self.content = deque(), bytearray()
        self._segments.append((chunk.position, chunk.order, chunk.place))
        self.content += chunk.data[used:]

    def drop(self, size: int) -> None:
        """Remove `size` bytes from the start."""
        del self.content[:size]
        self.position += size
        segments = self._segments
        if not self.content:
            segments = self._segments = _NONE
            self.content = _EMPTY
        while len(segments) > 1 and segments[1][0] <= self.position:
            segments.popleft()

    def clear(self) -> None:
        if self.content is not _EMPTY:
            self.drop(len(self.content))

    def retract(self, position: int) -> int:
        """Discard the bytes from `position` on, and return the position of the next expected byte."""
        del self.content[max(position - self.position, 0) :]
        while self._segments and (not self.content or self._segments[-1][0] >= position):
            self._segments.pop()
        return self.end

    def is_boundary(self, position: int) -> bool:
        """Whether a segment starts or ends at `position`."""
        return position == self.end or any(segment[0] == position for segment in self._segments)

    def packets(self, size: int) -> list[tuple[int, Place]]:
        """Return the order and `Place` of each packet that carried some of the first `size` bytes."""
        end = self.position + size
        return [(order, place) for position, order, place in self._segments if position < end]

    def take(self, most: int) -> Chunk:
        """Remove and return the bytes of the first packet, up to `most`."""
        _, order, place = self._segments[0]
        end = self._segments[1][0] if len(self._segments) > 1 else self.end
        begin = self.position
        data = bytes(self.content[: min(most, end - begin)])
        self.drop(len(data))
        return Chunk(begin, data, begin + len(data), order, place)
