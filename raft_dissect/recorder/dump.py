"""Exports the most recent part of a ring as captures, whether or not a recorder is running."""

from __future__ import annotations

import os
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple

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


class OpenRing(NamedTuple):
    stretches: list[Stretch]
    """Newest first."""
    unreadable: list[Segment]
    """The segments in the requested period that have data, but no chunk."""


@contextmanager
def open_ring(directory: Directory, last_ns: int | None) -> Iterator[OpenRing]:
    """Open the segments that cover the requested recent duration. Raises OSError.

    The open segments stay readable even if a running recorder deletes them.
    """
    with ExitStack() as stack:
        groups: list[list[tuple[Segment, int]]] = []
        unreadable, span_ns = [], 0
        segments = read_segments(directory)
        for segment in reversed(segments):
            if last_ns is not None and span_ns >= last_ns:
                break
            if not segment.extent.size:
                if segment.is_torn and segment is not segments[-1]:  # the last one may be getting its first chunk
                    unreadable.append(segment)
                continue
            with suppress(FileNotFoundError):
                descriptor = os.open(segment.path, os.O_RDONLY)
                stack.callback(os.close, descriptor)
                if not groups or not segment.is_continued_by(groups[-1][-1][0]):
                    groups.append([])
                groups[-1].append((segment, descriptor))
                span_ns += segment.extent.span_ns
        yield OpenRing([Stretch(group[::-1]) for group in groups], unreadable)
