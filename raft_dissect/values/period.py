"""A part of the time of a capture: what was before it tells only who is who, what comes after it is not read."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import Packet, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.values.capture_time import Item
    from raft_dissect.values.selection import Moment

_ALWAYS = 2**62


class Period:
    """The time from one moment to before another."""

    def __init__(self, begin: Moment | None, end: Moment | None, grace_ns: int = 0) -> None:
        """Without `begin` it begins with the capture, without `end` it ends with it, else so much later."""
        self._grace_ns = grace_ns
        self._begin, self._end = begin, end
        self._begin_ns, self._end_ns = 0, _ALWAYS
        self.has_begun = begin is None
        """Whether the last item that was given is in it."""
        self.first_ns: int | None = None
        """The first time of the capture, in nanoseconds since the epoch; None before the first packet."""
        self.newest_ns = 0
        """The latest time that was read."""

    def cut(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield what comes before its end; no block is partly in it."""
        for item in items:
            if isinstance(item, PacketBlock):
                self._learn(item.columns.times[item.begin], item.columns.newest(item.begin, item.end))
                yield from self._parts(item)
            elif isinstance(item, (Packet, ProcessEvent, TimePassed)):
                self._learn(item.time_ns, item.time_ns)
                self.has_begun = self.has_begun or item.time_ns >= self._begin_ns
                if item.time_ns < self._end_ns:
                    yield item
                elif not isinstance(item, Packet):
                    yield TimePassed(self._end_ns - 1)  # the recording lasted to the end of the period
            else:
                yield item
            if self.newest_ns >= self._end_ns:
                return

    def inside(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield only what is in it, of the same capture read another time."""
        again = Period(self._begin, self._end, self._grace_ns)
        return (item for item in again.cut(items) if again.has_begun)

    def _learn(self, first_ns: int, newest_ns: int) -> None:
        if self.first_ns is None:
            self.first_ns = first_ns
            if self._begin is not None:
                self._begin_ns = self._begin.nanoseconds(first_ns)
            if self._end is not None:
                self._end_ns = self._end.nanoseconds(first_ns) + self._grace_ns
        self.newest_ns = max(self.newest_ns, newest_ns)

    def _parts(self, block: PacketBlock) -> Iterator[PacketBlock]:
        begin = block.begin
        if not self.has_begun:
            begin = _first_from(block, begin, self._begin_ns)
            if begin > block.begin:
                yield block.part(block.begin, begin)
            self.has_begun = begin < block.end
        end = _first_from(block, begin, self._end_ns) if self.newest_ns >= self._end_ns else block.end
        if end > begin:
            yield block if end - begin == len(block) else block.part(begin, end)


def _first_from(block: PacketBlock, begin: int, time_ns: int) -> int:
    """The first row from one on that is not before a time, or the end of the block."""
    times = block.columns.times
    return next((row for row in range(begin, block.end) if times[row] >= time_ns), block.end)
