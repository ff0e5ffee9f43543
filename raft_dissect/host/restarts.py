"""Dates a server's recent restarts by the files of its Raft log, so that no service manager has to be asked.

A running server prepares its next segments long before it closes the current one. Only a start leaves it without any.
A segment that was created after its predecessor was closed is therefore the first one of a new process.
"""

from __future__ import annotations

import ctypes
import os
import struct
from contextlib import suppress
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.disk.segments import NAME
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

_MAX_SEGMENTS = 32
_SHORT_BYTES = 4 << 20
"""Half of a segment. A longer one may have been closed because it was full."""
_AT_FDCWD, _AT_SYMLINK_NOFOLLOW, _STATX_BTIME = -100, 0x100, 0x800
_STATX = struct.Struct("=I76xqI164x")
"""The mask of the valid fields and the birth time in `struct statx`. Portable builds of Python lack `os.statx`."""


class SegmentFile(NamedTuple):
    """What the file system knows about a segment. Times are nanoseconds since the epoch."""

    created_ns: int
    modified_ns: int
    """For a closed segment, when it was closed."""
    size: int

    @property
    def was_open(self) -> bool:
        """Whether a server appended to it. A bootstrap, a recovery, a truncation and a copy write a file at once."""
        return self.modified_ns - self.created_ns > SECOND_NS


def restart_times(folder: str, started_ns: int) -> tuple[int, ...]:
    """Return when the server of a Raft directory was restarted, oldest first; `started_ns` is its process's start.

    Empty if this is its first process, or if the file system has no birth times. Processes that stored no entry are
    missed, and so are those whose segments a snapshot has replaced.
    """
    with suppress(OSError, AttributeError):  # a segment was renamed meanwhile, or the C library has no statx()
        names = sorted(filter(NAME.fullmatch, os.listdir(folder)), key=_position)[-_MAX_SEGMENTS:]
        return restarts_in([_segment_file(os.path.join(folder, name)) for name in names], started_ns)
    return ()


def restarts_in(segments: Sequence[SegmentFile], started_ns: int) -> tuple[int, ...]:
    """Return the restarts that a log's segments show, given in the order of their entries."""
    firsts = [
        segment.created_ns
        for before, segment in pairwise(segments)
        if before.was_open and segment.was_open
        if before.size < _SHORT_BYTES and before.modified_ns <= segment.created_ns
    ]
    earlier_ns = started_ns - SECOND_NS  # the start of a process is known less precisely than the times of files
    if not any(segment.created_ns < earlier_ns for segment in segments):
        return ()
    earlier = sorted(time_ns for time_ns in firsts if time_ns < earlier_ns)
    # Several for one process mean that its library creates segments in another way.
    return (*earlier, started_ns) if len(firsts) - len(earlier) <= 1 else (started_ns,)


def _position(name: str) -> tuple[bool, int]:
    first, _, last = name.partition("-")
    return (True, int(last)) if first == "open" else (False, int(first))


def _segment_file(path: str) -> SegmentFile:
    result = ctypes.create_string_buffer(_STATX.size)
    failed = ctypes.CDLL(None).statx(_AT_FDCWD, os.fsencode(path), _AT_SYMLINK_NOFOLLOW, _STATX_BTIME, result)
    valid, seconds, nanoseconds = _STATX.unpack(result.raw)
    if failed or not valid & _STATX_BTIME:
        raise OSError(f"{path} has no birth time")
    status = os.lstat(path)
    return SegmentFile(seconds * SECOND_NS + nanoseconds, status.st_mtime_ns, status.st_size)
