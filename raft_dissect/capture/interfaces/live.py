"""Live capture on interfaces: merges their packets by time, and reports drops and interface changes."""

from __future__ import annotations

import select
import sys
import time
from typing import TYPE_CHECKING

from raft_dissect.capture.capturing import Capturing, SourceStatistics
from raft_dissect.capture.drops import PendingDrops, discarded, dropped
from raft_dissect.capture.errors import UnavailableError
from raft_dissect.capture.interfaces.names import InterfaceNames
from raft_dissect.capture.shutdown import Shutdown
from raft_dissect.util.units import NEVER_NS, counted
from raft_dissect.values import CaptureProblem, TimePassed

if TYPE_CHECKING:
    from collections.abc import Collection, Generator, Sequence

    from raft_dissect.capture.interfaces.devices import Devices
    from raft_dissect.capture.interfaces.sources import Change, InterfaceSource
    from raft_dissect.values.batches import PacketBlock

RING_SIZE = 64 * 1024 * 1024
"""The default size of all rings together, in bytes."""

_POLL_MILLISECONDS = 100
_QUIET_SECONDS = 0.25
_COUNT_SECONDS = 1.0
_UPDATE_SECONDS = 3.0
_MIN_UPDATE_SECONDS = 0.2
_STOP_SECONDS = 2.0
"""How long to wait for the last block after a stop. The kernel normally hands it over within 0.2 s."""
_SETTLE_SECONDS = 0.02
"""How long another CPU may take to put an accepted packet into the ring."""
_HOLD_NS = 250_000_000
"""Slightly more than twice the kernel's block timeout, so any packet older than this is already readable."""
_PAUSE_SECONDS = 0.5
_LIGHT_BYTES = 1 << 20
"""Traffic counts as light if at most this many bytes, a small fraction of a ring, arrive between two pauses."""
_HEAVY_SECONDS = 1.0
"""After heavy traffic, the reader does not pause for this long."""


def open_interfaces(
    names: Sequence[str],
    ports: Collection[int] | None = None,
    *,
    ring_size: int = RING_SIZE,
    promiscuous: bool = True,
) -> LiveCapture:
    """Start capturing TCP on interfaces, given as names, shell patterns such as `veth*`, or just `any` for all.

    With `ports`, only fragments and packets from or to these ports are captured. `ring_size` is in bytes; it is
    allocated up front and divided among the names, with all patterns together counting as one name. `promiscuous` also
    captures traffic that a bridge forwards between other hosts. As in libpcap, `any` uses LINKTYPE_LINUX_SLL2 and is
    never promiscuous. Patterns also match interfaces that are created later; if none matches yet, the capture waits for
    one.

    Raises UnavailableError if capturing is not permitted or not supported, and CaptureError for an unknown interface or
    insufficient memory.
    """
    if not sys.platform.startswith("linux"):
        raise UnavailableError(names[0], "capturing on interfaces requires Linux; pipe a capture in instead")
    # These modules import only on Linux.
    from raft_dissect.capture.interfaces.devices import Devices
    from raft_dissect.capture.interfaces.sources import Options, open_sources

    devices, known = Devices(), InterfaceNames()
    try:
        given = list(dict.fromkeys(names))
        sources = open_sources(given, Options(ports, ring_size, promiscuous), devices.now(), known)
    except BaseException:
        devices.close()
        raise
    return LiveCapture(sources, devices, known)


class LiveCapture(Capturing):
    """A capture on one or more interfaces, which starts as soon as it is opened.

    Packets from several interfaces are merged by time and numbered in that order. Merging delays them by a quarter of a
    second, unless a ring is filling up. The capture ends two seconds after its last interface has disappeared.
    """

    def __init__(self, sources: Sequence[InterfaceSource], devices: Devices, names: InterfaceNames) -> None:
        super().__init__([source.name for source in sources], names, Shutdown())
        self._sources = sources
        self._devices = devices
        self._drops = PendingDrops()
        self._batching: Batching | None = None
        self._counted_ns = time.time_ns()
        """When the kernel's drop counters were last read."""
        self._read_ns = self._counted_ns
        """The time up to which all packets were yielded."""
        now = time.monotonic()
        self._next_update = now
        self._updated = 0.0
        self._next_count = now + _COUNT_SECONDS
        self._poll = select.poll()
        for source in sources:
            self._poll.register(source.ring.fileno(), select.POLLIN)
        if devices.changes is not None:
            self._poll.register(devices.changes, select.POLLIN)

    @property
    def link_types(self) -> set[int]:
        return set().union(*(source.link_types for source in self._sources))

    @property
    def is_behind(self) -> bool:
        """Whether a quarter of some ring is waiting to be read."""
        return any(source.ring.is_filling for source in self._sources)

    def reject(self, pairs: Collection[int]) -> None:
        """Stop capturing up to 16 pairs of ports, in place of earlier ones. Each is the first word of a TCP header."""
        for source in self._sources:
            source.reject(pairs)

    def read_in_batches(self) -> None:
        self._batching = Batching()

    def _counted(self) -> list[SourceStatistics]:
        counts = ((source.name, source.ring.counts()) for source in self._sources)
        return [SourceStatistics(name, count.taken, count.dropped) for name, count in counts]

    def _release(self) -> None:
        for source in self._sources:
            source.close()
        self._devices.close()

    def _all_items(self) -> Generator[PacketBlock | CaptureProblem | TimePassed]:
        quiet_since = time.monotonic()
        while not self.shutdown.is_requested and not all(source.is_over for source in self._sources):
            yield from self._problems()
            now_ns = time.time_ns()
            block = self._next_block(now_ns)
            now = time.monotonic()
            if block is not None:
                quiet_since = now
                yield from self._in_order(block)
            elif now - quiet_since >= _QUIET_SECONDS:
                quiet_since = now
                self._read_ns = now_ns - _HOLD_NS
                yield from self._drops.due(self._read_ns, self.frame)
                yield TimePassed(self._read_ns)
            else:
                self._wait()
        yield from self._drain()
        yield from self._problems(at_end=True)
        for file, source in enumerate(self._sources):
            if count := source.discard():
                self._drops.add(discarded(source.name, file, count, self._read_ns, self._counted_ns))
        yield from self._drops.due(NEVER_NS, self.frame)

    def _in_order(self, block: PacketBlock) -> Generator[PacketBlock | CaptureProblem]:
        """Yield a block, preceded by the reports of any drops that start before the block ends."""
        self._read_ns = block.columns.times[block.end - 1]
        if self._batching is not None:
            self._batching.note(block)
        yield from self._drops.due(self._read_ns, block.frame - 1)
        yield block

    def _drain(self) -> Generator[PacketBlock | CaptureProblem]:
        """Yield the packets that were captured before the stop, as time permits."""
        for source in self._sources:
            source.stop()
        self._count_drops()
        begun = time.monotonic()
        while (passed := time.monotonic() - begun) < _STOP_SECONDS:
            block = self._next_block(time.time_ns())
            if block is not None:
                yield from self._in_order(block)
                begun = time.monotonic()  # analyzing the block may have taken a long time
                if self.shutdown.is_overdue:
                    break
            elif passed > _SETTLE_SECONDS and all(source.is_empty for source in self._sources):
                break
            else:
                time.sleep(_SETTLE_SECONDS / 2)

    def _next_block(self, now_ns: int) -> PacketBlock | None:
        """Return the next packets in time order, or None while earlier ones may still arrive."""
        block = self._sources[0].pop_all() if len(self._sources) == 1 else self._merged(now_ns)
        if block is not None:
            block.frame = self.frame + 1
            self.frame += len(block)
        return block

    def _merged(self, now_ns: int) -> PacketBlock | None:
        """Return packets from the source that has the oldest packet, up to the first packet of any other source."""
        times = [(_time(head), number) for number, source in enumerate(self._sources) if (head := source.head())]
        if not times:
            return None
        time_ns, number = min(times)
        turn = self._sources[number]
        until_ns = min((other_ns for other_ns, other in times if other != number), default=NEVER_NS)
        # An empty source may still deliver older packets, unless the clock was set back.
        is_certain = len(times) == len(self._sources) or turn.ring.is_filling or time_ns > now_ns + _HOLD_NS
        if not is_certain:
            until_ns = min(until_ns, now_ns - _HOLD_NS)
        return turn.pop_until(until_ns) if time_ns <= until_ns else None

    def _wait(self) -> None:
        if any(source.head() is not None for source in self._sources):
            time.sleep(_SETTLE_SECONDS)  # a block is being delayed, so poll() would return at once
            return
        if self._batching is not None:
            self._batching.pause()
        for number, event in self._poll.poll(_POLL_MILLISECONDS):
            if number == self._devices.changes:
                self._next_update = max(time.monotonic(), self._updated + _MIN_UPDATE_SECONDS)
            elif event & ~select.POLLIN:
                self._next_update = 0.0
                for source in self._sources:
                    source.ring.error()

    def _problems(self, *, at_end: bool = False) -> Generator[CaptureProblem]:
        now = time.monotonic()
        if now >= self._next_update or at_end:
            self._updated, self._next_update = now, now + _UPDATE_SECONDS
            present = self._devices.now()
            for source in self._sources:
                source.update(present)
        for file, source in enumerate(self._sources):
            for change in source.changes():
                yield self._changed(file, change)
        if now >= self._next_count or at_end:
            self._next_count = now + _COUNT_SECONDS
            self._count_drops()

    def _count_drops(self) -> None:
        since_ns, started_ns = self._counted_ns, time.time_ns()
        for file, source in enumerate(self._sources):
            if count := source.new_drops():
                self.shutdown.note_drop()
                detail = f"the kernel dropped {counted(count, 'packet')} of {source.name}: its ring buffer was full"
                self._drops.add(dropped(file, count, since_ns, time.time_ns(), detail))
        self._counted_ns = started_ns

    def _changed(self, file: int, change: Change) -> CaptureProblem:
        if change.is_gone:
            detail = f"{change.interface} is gone"
            return CaptureProblem("interface_gone", file, self.frame, 0, detail, time_ns=time.time_ns())
        detail = f"{change.interface} is down; capturing resumes when it is up again"
        return CaptureProblem("interface_down", file, self.frame, 0, detail, time_ns=time.time_ns())


def _time(block: PacketBlock) -> int:
    return block.columns.times[block.begin]


class Batching:
    """Decides whether the reader may sleep once it has emptied the rings."""

    def __init__(self) -> None:
        self._bytes = 0
        self._resume_at = 0.0

    def note(self, block: PacketBlock) -> None:
        self._bytes += block.columns.size(block.begin, block.end)
        if self._bytes > _LIGHT_BYTES:
            self._bytes, self._resume_at = 0, time.monotonic() + _HEAVY_SECONDS

    def pause(self) -> None:
        if time.monotonic() >= self._resume_at:
            self._bytes = 0
            time.sleep(_PAUSE_SECONDS)
