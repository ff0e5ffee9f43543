"""Restrict a capture to a time range.

Earlier packets are used only to identify servers, and later ones are not read.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.values import Packet, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.capture.running_time import Item
    from raft_dissect.values.selection import Moment

_ALWAYS = 2**62


class Period:
    """A half-open time range within a capture."""

    def __init__(self, begin: Moment | None, end: Moment | None, grace_ns: int = 0) -> None:
        """`begin` and `end` default to the start and end of the capture. `grace_ns` is added to an explicit `end`."""
        self._grace_ns = grace_ns
        self._begin, self._end = begin, end
        self._begin_ns, self._end_ns = 0, _ALWAYS
        self.has_begun = begin is None
        """Whether the most recently yielded item is inside the period."""
        self.first_ns: int | None = None
        """The capture's first timestamp, in nanoseconds since the epoch; None before the first packet."""
        self.newest_ns = 0
        """The latest timestamp read so far."""

    def cut(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the items up to the end of the period, splitting packet blocks at the period's boundaries."""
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
        """Yield only the items inside the period, from a second pass over the same capture."""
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
    """Return the first row from `begin` on whose time is at least `time_ns`, or the end of the block."""
    times = block.columns.times
    return next((row for row in range(begin, block.end) if times[row] >= time_ns), block.end)
