"""Opens capture files and standard input, and merges them by time into one capture."""

from __future__ import annotations

import heapq
from itertools import chain
from typing import TYPE_CHECKING

from raft_dissect.capture.borrowed import BorrowedFile
from raft_dissect.capture.deduplication import Deduplicator
from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.source import STANDARD_INPUT, CaptureFile, is_pipe
from raft_dissect.util.reprs import brief
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import CaptureProblem, Packet, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence
    from typing import Self

    from raft_dissect.capture.borrowed import BinaryFile
    from raft_dissect.capture.records import Item
    from raft_dissect.values import ClockDifference


def open_capture(paths: Sequence[str | BinaryFile], *, follow: bool = False) -> Capture:
    """Open the files at `paths` as one capture; `-` is standard input.

    An open binary file is read from its current position, and is left open. Raises TypeError for a text file.

    Every file is opened and its format checked before this returns. Raises `CaptureError` for the first file that is
    missing, unreadable, empty or not a capture.

    With `follow`, a single uncompressed regular file is tailed, even if it is still empty, and each packet is yielded
    within 0.2 s of being written. Following ends when the file is removed or `stop_following` is called. If the file
    shrinks, it ends with a `CaptureProblem`. Standard input and pipes end as usual. `follow` raises `CaptureError` for
    several files, or for a compressed file.
    """
    origins = [path if isinstance(path, str) else BorrowedFile(path) for path in paths]
    sources = [CaptureFile(origin, index, follow=follow) for index, origin in enumerate(origins)]
    if follow and len(paths) > 1:
        raise CaptureError(sources[1].path, "only one file can be followed; leave this one out")
    if paths.count(STANDARD_INPUT) > 1:
        raise CaptureError(STANDARD_INPUT, "it can be read only once; name it once")
    try:
        for source in sources:
            source.open(keep_open=len(sources) == 1)
    except BaseException:
        for source in sources:
            source.close()
        raise
    return Capture(sources)


def last_time(paths: Sequence[str]) -> int | None:
    """Return the end time of a capture, in nanoseconds since the epoch; None if the capture cannot be read twice."""
    if any(map(is_pipe, paths)):
        return None
    try:
        with open_capture(paths) as capture:
            times = (
                item.columns.newest(item.begin, item.end) if isinstance(item, PacketBlock) else item.time_ns
                for item in capture.blocks()
                if isinstance(item, (PacketBlock, ProcessEvent, TimePassed))
            )
            return max(times, default=None)
    except CaptureError:
        return None  # the next reader reports the error


class Capture:
    """A capture made of one or more files. It is a context manager, and can be iterated over once.

    It yields every `Packet`, and a `CaptureProblem` wherever a file is damaged or truncated. Several files are merged
    by capture time, after correcting clock skew. The packets of one file keep their order regardless of their times,
    and ties go to the earlier file. A file is opened only when the merge reaches it, so a rotation can have any number
    of files.
    """

    def __init__(self, sources: Sequence[CaptureFile]) -> None:
        self._sources = sources
        self.clocks: tuple[ClockDifference, ...] = ()
        """The clock skews that were detected between the files."""
        self._items = sources[0].items() if len(sources) == 1 else self._merged()
        self._packets = _one_by_one(self._items)

    def __repr__(self) -> str:
        return brief(self, "files")

    @property
    def files(self) -> list[str]:
        """The paths as they were given; `Packet.file` is an index into this list."""
        return [source.path for source in self._sources]

    @property
    def ports(self) -> list[int] | None:
        """The Raft ports to which the recordings were restricted; None unless every file lists its ports."""
        listed = [source.ports for source in self._sources]
        return sorted({port for ports in listed for port in ports}) if all(listed) else None

    @property
    def size(self) -> int | None:
        """Total size of the files on disk in bytes; None if any file is being followed or is not a regular file."""
        sizes = [source.size for source in self._sources if source.size is not None]
        return sum(sizes) if len(sizes) == len(self._sources) else None

    @property
    def bytes_read(self) -> int:
        """Bytes read so far, before decompression, so that they are comparable with `size`."""
        return sum(source.bytes_read for source in self._sources)

    def __iter__(self) -> Iterator[Packet | CaptureProblem]:
        return self._packets

    def blocks(self) -> Iterator[Item]:
        """Yield packet blocks, TLS secrets and process events. A block is valid until the next item is requested."""
        return self._items

    def _merged(self) -> Generator[Item]:
        from raft_dissect.capture.clocks import clock_differences, corrected  # imported lazily: rarely needed

        self.clocks = clock_differences(self._sources)
        items = [source.items() for source in self._sources]
        for clock in self.clocks:
            for index in clock.files:
                self._sources[index].first_time_ns -= clock.ahead_ns
                items[index] = corrected(items[index], index, clock)
        return _merge(self._sources, items)

    def stop_following(self) -> None:
        """Stop following the file within 0.2 s. This is safe to call from a signal handler or another thread."""
        for source in self._sources:
            source.stop_following()

    def close(self) -> None:
        self._packets.close()
        self._items.close()
        for source in self._sources:
            source.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _one_by_one(items: Iterator[Item]) -> Generator[Packet | CaptureProblem]:
    for item in items:
        if isinstance(item, PacketBlock):
            yield from item
        elif isinstance(item, (Packet, CaptureProblem)):
            yield item


def _merge(sources: Sequence[CaptureFile], all_items: Sequence[Generator[Item]]) -> Generator[Item]:
    """Merge the items of all sources by time, preserving the order within each source."""
    no_item: Item | None = None
    turns = [
        (source.first_time_ns, source.index, items, no_item) for source, items in zip(sources, all_items, strict=True)
    ]
    heapq.heapify(turns)
    deduplicator = Deduplicator()
    while turns:
        time_ns, index, items, item = heapq.heappop(turns)
        end_of_turn = turns[0][:2] if turns else (NEVER_NS, 0)
        for current in items if item is None else chain((item,), items):
            if isinstance(current, (ProcessEvent, TimePassed)) and (current.time_ns, index) > end_of_turn:
                heapq.heappush(turns, (current.time_ns, index, items, current))
                break
            if not isinstance(current, PacketBlock):
                yield current
                continue
            begin, time_ns = _in_turn(current, end_of_turn, index)
            if begin > current.begin:
                part = current.part(current.begin, begin)
                yield from deduplicator.choose(part) if part.is_from_process else (part,)
            if begin < current.end:
                heapq.heappush(turns, (time_ns, index, items, current.part(begin, current.end)))
                break
        else:
            deduplicator.end(index)


def _in_turn(block: PacketBlock, end_of_turn: tuple[int, int], source: int) -> tuple[int, int]:
    """Return the row and time of the first packet in `block` that must wait for packets from another source."""
    times = block.columns.times
    time_ns = 0
    for index in range(block.begin, block.end):
        time_ns = times[index]
        if (time_ns, source) > end_of_turn:
            return index, time_ns
    return block.end, time_ns
