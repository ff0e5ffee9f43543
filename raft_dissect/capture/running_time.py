"""Running time, which keeps advancing when the capture clock is set back, and periodic ticks derived from it."""

from __future__ import annotations

from bisect import bisect_right
from time import time_ns
from typing import TYPE_CHECKING

from raft_dissect.util.units import duration
from raft_dissect.values import CaptureProblem, Packet, ProcessEvent, TimePassed, TlsSecrets, Undecrypted
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

Item = PacketBlock | Packet | CaptureProblem | TimePassed | TlsSecrets | Undecrypted | ProcessEvent
SET_BACK_NS = 10_000_000_000
"""A backward jump larger than this means that the clock was set back, because no packet is reordered by that much."""
_MAX_CHANGES = 1000
_MAX_TICKS = 600
"""Maximum ticks emitted between two packets. These ticks cover the longest timeout, so any further ones are skipped."""


class RunningTime:
    """Converts clock time to running time and back. The two are equal until the clock is set back."""

    def __init__(self) -> None:
        self._now = -1
        self._ahead = self._before = 0
        self._since = [-1]
        self._offsets = [0]
        self._last = 0, 0  # frame and file of the last packet

    def clock_ns(self, running_ns: int) -> int:
        """Convert a running time to the time shown by the capture clock."""
        return running_ns - self._offsets[bisect_right(self._since, running_ns) - 1]

    def present_ns(self) -> int:
        """Return the current running time, assuming that the packets are timestamped by this host's clock."""
        return time_ns() + self._ahead

    def run(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield the items with timestamps converted to running time, and a `CaptureProblem` at each clock jump."""
        for item in items:
            if isinstance(item, PacketBlock):
                yield from self._block(item)
            elif isinstance(item, (Packet, TimePassed)):
                if changed := self._advance_to(item.time_ns):
                    yield self._problem(changed)
                yield item._replace(time_ns=item.time_ns + self._ahead) if self._ahead else item
                if isinstance(item, Packet):
                    self._last = item.frame, item.file
            elif isinstance(item, ProcessEvent):
                if changed := self._advance_to(item.time_ns):
                    yield self._problem(changed)
                yield item.shifted(self._ahead)
            elif isinstance(item, CaptureProblem) and item.time_ns is not None:
                # A capture problem can be reported ahead of older packets, so its timestamp is no evidence of a clock
                # change.
                yield item._replace(time_ns=max(item.time_ns + self._ahead, self._now))
            else:
                yield item

    def _block(self, block: PacketBlock) -> Iterator[Item]:
        columns, begin, row = block.columns, block.begin, block.begin
        if not self._ahead:
            row = columns.set_back(begin, block.end, self._now, SET_BACK_NS)
            self._now = max(self._now, columns.newest(begin, row))
        for index in range(row, block.end):
            if changed := self._advance_to(columns.times[index]):
                if index > begin:
                    yield self._part(block, begin, index)
                yield self._problem(changed)
                begin = index
            columns.times[index] += self._ahead
        yield self._part(block, begin, block.end)

    def _part(self, block: PacketBlock, begin: int, end: int) -> PacketBlock:
        self._last = block.frame + end - block.begin - 1, block.file
        return block if end - begin == len(block) else block.part(begin, end)

    def _advance_to(self, clock_ns: int) -> int:
        """Advance to `clock_ns`.

        Return the size of the clock jump (positive if backward, negative if forward), or 0.
        """
        former, ahead = self._ahead, self._now + 1 - clock_ns
        if clock_ns == 0:
            return 0  # the packet has no timestamp
        if ahead - former > SET_BACK_NS:
            self._change(ahead)
        elif former != self._before and former - ahead > SET_BACK_NS > abs(ahead - self._before):
            self._change(self._before)
        self._now = max(self._now, clock_ns + self._ahead)
        return self._ahead - former

    def _change(self, ahead: int) -> None:
        self._before, self._ahead = self._ahead, ahead
        self._since.append(self._now + 1)
        self._offsets.append(ahead)
        if len(self._since) > _MAX_CHANGES:
            del self._since[1], self._offsets[1]

    def _problem(self, changed: int) -> CaptureProblem:
        frame, file = self._last
        which = "back" if changed > 0 else "forward again"
        detail = f"the capture clock was set {which} by {duration(abs(changed) / 1e9)}"
        return CaptureProblem("clock_set", file, frame, 0, detail)


class Ticks:
    """Tracks the next tick of `Dissection.beats`. Ticks fall on multiples of `every_ns` in capture time."""

    def __init__(self, every_ns: int) -> None:
        self._every = every_ns
        self.next_ns = -1
        """Time of the next tick; -1 before the first packet."""

    def skip_to(self, time_ns: int) -> None:
        """Skip the ticks up to and including `time_ns`."""
        self.next_ns = max(self.next_ns, time_ns // self._every * self._every + self._every)

    def advance_to(self, time_ns: int) -> Sequence[int]:
        """Return the times of the ticks up to and including `time_ns` that have not been returned yet."""
        last = time_ns // self._every * self._every
        first, self.next_ns = self.next_ns, max(self.next_ns, last + self._every)
        if first < 0 or first > last:
            return []
        times = range(first, last + self._every, self._every)
        return times if len(times) <= _MAX_TICKS else (*times[: _MAX_TICKS - 1], last)
