"""Exports the most recent part of a ring as captures, whether or not a recorder is running."""

from __future__ import annotations

import os
from contextlib import ExitStack, contextmanager, suppress
from itertools import groupby
from typing import TYPE_CHECKING

from raft_dissect.recorder.chunks import Extent, read_chunks
from raft_dissect.recorder.ring import read_segments

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.recorder.directory import Directory
    from raft_dissect.recorder.ring import Segment


class Stretch:
    """Consecutive segments without a gap. Each becomes its own capture, because a gap would look like an outage."""

    def __init__(self, segments: Sequence[tuple[Segment, int]]) -> None:
        self._segments = segments
        self.end_ns = segments[-1][0].extent.last_ns
        self.extent = Extent()
        """The extent of the data that `chunks` has yielded so far."""
        self.damaged: list[Segment] = []
        """The segments that `chunks` could not read completely."""

    def chunks(self) -> Iterator[bytes]:
        """Yield the pieces of a gzip-compressed pcapng file."""
        for segment, descriptor in self._segments:
            before = self.extent.size
            for chunk in read_chunks(descriptor):
                self.extent = self.extent.followed_by(chunk.extent)
                yield chunk.data
            if self.extent.size - before < segment.extent.size:
                self.damaged.append(segment)


@contextmanager
def open_stretches(directory: Directory, last_ns: int | None) -> Iterator[list[Stretch]]:
    """Open the segments that cover the requested recent duration, newest stretch first. Raises OSError.

    The open segments stay readable even if a running recorder deletes them.
    """
    with ExitStack() as stack:
        opened, span_ns = [], 0
        for segment in reversed(read_segments(directory)):
            if segment.extent.size and (last_ns is None or span_ns < last_ns):
                with suppress(FileNotFoundError):
                    descriptor = os.open(segment.path, os.O_RDONLY)
                    stack.callback(os.close, descriptor)
                    opened.append((segment, descriptor))
                    span_ns += segment.extent.span_ns
        yield [Stretch([*group][::-1]) for _, group in groupby(opened, lambda pair: pair[0].run)]
