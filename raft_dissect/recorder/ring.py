"""The ring buffer: numbered segment files. The oldest are deleted to stay within the duration and size limits."""

from __future__ import annotations

import errno
import os
import re
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.recorder.chunks import Extent, extent_of
from raft_dissect.recorder.directory import append, create_file, on_disk
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.recorder.chunks import Chunk
    from raft_dissect.recorder.directory import Directory

_NAME = re.compile(r"(\d{10})-(\d{10})\.pcapng\.gz", re.ASCII)
_SEGMENT_NS = 30 * SECOND_NS
_MIN_SEGMENTS = 16
"""The ring's size and duration are split into at least this many segments, so that deleting one loses little."""


class Segment(NamedTuple):
    """One file of the ring. Each is a self-contained capture."""

    path: Path
    number: int
    run: int
    """The number of the first segment since the recorder started or resumed. A run has no gaps."""
    extent: Extent
    occupied: int
    """Bytes on disk, including a torn chunk at the end."""


def read_segments(directory: Directory) -> list[Segment]:
    """Return the segments of a ring, oldest first. Raises OSError."""
    segments = []
    for path in sorted(directory.ring.iterdir()):
        if name := _NAME.fullmatch(path.name):
            with suppress(FileNotFoundError):  # a running recorder has just deleted the file
                occupied = on_disk(path.stat().st_size)
                segments.append(Segment(path, int(name[1]), int(name[2]), extent_of(path), occupied))
    return segments


class Ring:
    """Appends chunks to the newest segment. Segments of earlier runs count towards the size and duration limits.

    The duration limit applies to recorded time, not age, so that the traffic before a crash survives the downtime.
    """

    def __init__(self, directory: Directory, keep_ns: int, max_size: int) -> None:
        self._directory = directory
        self._keep_ns = keep_ns
        self._max_size = self._limit = max_size
        self._segments = deque(read_segments(directory))
        self._number = max((segment.number for segment in self._segments), default=0)
        self._run: int | None = None
        self._file: int | None = None
        self._trim(0)

    @property
    def size(self) -> int:
        """Bytes on disk."""
        return sum(segment.occupied for segment in self._segments)

    @property
    def span_ns(self) -> int:
        """The recorded time that the ring holds."""
        return sum(segment.extent.span_ns for segment in self._segments)

    def current_run(self) -> list[Segment]:
        """The most recent segments that have no gap between them."""
        return [segment for segment in self._segments if segment.run == self._run]

    def is_segment_due(self) -> bool:
        """Whether the next chunk starts a segment, and must therefore begin with a file header."""
        return self._file is None

    def append(self, chunk: Chunk) -> None:
        """Store a chunk. Raises OSError, after which the next chunk starts a new run."""
        try:
            self._append(chunk)
        except OSError:
            self.close()
            raise

    def make_room(self, size: int) -> None:
        """Delete the oldest segments, except the newest one, until `size` bytes can be written. Raises OSError."""
        while len(self._segments) > 1 and self._directory.space().usable < size:
            self._segments[0].path.unlink(missing_ok=True)
            self._segments.popleft()

    def close(self) -> None:
        """End the run."""
        self._end_segment()
        self._run = None

    def _append(self, chunk: Chunk) -> None:
        space, size = self._directory.space(), on_disk(chunk.extent.size)
        # When free space nears the reserve, the ring stops growing. Recording stops only if other programs keep filling
        # the disk.
        is_low_on_space = space.usable - size < space.reserve
        self._limit = min(self._limit, max(self.size, space.reserve // 2)) if is_low_on_space else self._max_size
        space.require(size)
        self._trim(size)
        if self.size + size > self._max_size:
            raise OSError(errno.EFBIG, "--max-size is too small for this traffic")
        if self._file is None:
            self._file = self._begin_segment()
        segment = self._segments[-1]
        append(self._file, segment.extent.size, chunk.data)
        extent = segment.extent.followed_by(chunk.extent)
        self._segments[-1] = segment._replace(extent=extent, occupied=on_disk(extent.size))
        max_span_ns = min(_SEGMENT_NS, self._keep_ns // _MIN_SEGMENTS)
        if extent.size >= self._limit // _MIN_SEGMENTS or abs(extent.last_ns - extent.first_ns) >= max_span_ns:
            self._end_segment()

    def _begin_segment(self) -> int:
        self._number += 1
        self._run = self._run or self._number
        path = self._directory.ring / f"{self._number:010}-{self._run:010}.pcapng.gz"
        file = create_file(path)
        self._segments.append(Segment(path, self._number, self._run, Extent(), 0))
        return file

    def _end_segment(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            with suppress(OSError):
                os.close(file)

    def _trim(self, needed: int) -> None:
        """Delete the oldest segments until the new bytes fit, and any segments beyond the duration limit."""
        size, span_ns = self.size + needed, self.span_ns
        while len(self._segments) > (self._file is not None):
            oldest = self._segments[0]
            if oldest.extent.size and size <= self._limit and span_ns - oldest.extent.span_ns < self._keep_ns:
                break
            oldest.path.unlink(missing_ok=True)
            self._segments.popleft()
            size, span_ns = size - oldest.occupied, span_ns - oldest.extent.span_ns
