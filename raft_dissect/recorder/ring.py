"""The ring buffer: numbered segment files. The oldest are deleted to stay within the duration and size limits."""

from __future__ import annotations

import errno
import os
import re
import stat
from collections import deque
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.recorder.chunks import Extent, extent_of
from raft_dissect.recorder.directory import append, create_file, entries_of, on_disk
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
    is_torn: bool = False
    """Whether the file ends with bytes that are not a complete chunk."""

    def is_continued_by(self, other: Segment) -> bool:
        """Whether nothing is missing between the end of this segment and the start of another."""
        return (other.run, other.number) == (self.run, self.number + 1) and not self.is_torn

    def is_unchanged(self) -> bool:
        """Whether the file still exists, and has its recorded size."""
        with suppress(OSError):
            size = self.path.lstat().st_size
            return on_disk(size) == self.occupied if self.is_torn else size == self.extent.size
        return False


def read_segments(directory: Directory) -> list[Segment]:
    """Return the segments of a ring, oldest first. An unreadable one has an empty extent. Raises OSError."""
    return [segment for path in entries_of(directory.ring) if (segment := _read_segment(path)) is not None]


def _read_segment(path: Path) -> Segment | None:
    name, found, extent = _NAME.fullmatch(path.name), None, Extent()
    with suppress(FileNotFoundError):  # a running recorder has just deleted the file
        found = path.lstat()
    if name is None or found is None or not stat.S_ISREG(found.st_mode):
        return None
    with suppress(OSError):
        extent = extent_of(path)
    return Segment(path, int(name[1]), int(name[2]), extent, on_disk(found.st_size), extent.size < found.st_size)


class Ring:
    """Appends chunks to the newest segment. Segments of earlier runs count towards the size and duration limits.

    The duration limit applies to recorded time, not age, so that the traffic before a crash survives the downtime.
    """

    def __init__(self, directory: Directory, keep_ns: int, max_size: int) -> None:
        self.directory = directory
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
        run: list[Segment] = []
        for segment in reversed(self._segments):
            if not (segment.is_continued_by(run[-1]) if run else segment.run == self._run):
                break
            run.append(segment)
        return run[::-1]

    def repair(self, *, is_thorough: bool = False) -> bool:
        """Recover from files or folders that another program has removed or changed, and return whether it had to.

        Call this only between chunks, because it can make a new segment due. Older segments are checked only once per
        segment, or if `is_thorough`. Raises the errors of `Directory.repair`.
        """
        has_changed = self.directory.repair()
        count = len(self._segments) if has_changed or is_thorough or self._file is None else 1
        changed = [segment for segment in islice(reversed(self._segments), count) if not segment.is_unchanged()]
        if changed:
            if changed[0] is self._segments[-1]:
                self.close()
            found = (_read_segment(segment.path) if segment in changed else segment for segment in self._segments)
            self._segments = deque(filter(None, found))
        return has_changed or bool(changed)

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
        while len(self._segments) > 1 and self.directory.space().usable < size:
            self._segments[0].path.unlink(missing_ok=True)
            self._segments.popleft()

    def close(self) -> None:
        """End the run."""
        self._end_segment()
        self._run = None

    def _append(self, chunk: Chunk) -> None:
        space, size = self.directory.space(), on_disk(chunk.extent.size)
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
        path = self.directory.ring / f"{self._number:010}-{self._run:010}.pcapng.gz"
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
