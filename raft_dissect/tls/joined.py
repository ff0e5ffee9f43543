"""Capture on interfaces and in processes at once, to see both the network and the plaintext inside TLS."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from raft_dissect.capture.capturing import Capturing, SourceStatistics
from raft_dissect.capture.interfaces.live import RING_SIZE, open_interfaces
from raft_dissect.capture.interfaces.ring_scan import LINK_ETHERNET, RingColumns
from raft_dissect.capture.processes.reader import ProcessReader
from raft_dissect.tls.bulk import BulkTransfers
from raft_dissect.tls.plaintext_merger import HOLD_NS, PlaintextMerger
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import CaptureProblem, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Generator, Iterator, Sequence

    from raft_dissect.capture.capturing import LiveItem
    from raft_dissect.capture.interfaces.live import LiveCapture
    from raft_dissect.capture.processes.succession import FollowedServer

_AHEAD_NS = HOLD_NS * 3 // 4
"""How far the system calls are read ahead of the packets. Any further backlog stays in the kernel's ring."""
_BATCH_NS = 400_000_000
"""When reading in batches, packets are released at this interval: every block has a fixed cost in each later stage."""


def open_both(
    interfaces: Sequence[str],
    processes: Sequence[str] | FollowedServer,
    ports: Collection[int] | None = None,
    ring_size: int = RING_SIZE,
    clients: bool = False,
    promiscuous: bool = True,
) -> JoinedCapture:
    """Start capturing on interfaces and tracing processes, as `open_interfaces` and `open_processes` do.

    Each of them gets half of `ring_size`.
    """
    capture = open_interfaces(interfaces, ports, ring_size=ring_size // 2, promiscuous=promiscuous)
    try:
        return JoinedCapture(capture, processes, ring_size // 2, clients)
    except BaseException:
        capture.close()
        raise


class JoinedCapture(Capturing):
    """Packets from interfaces, with the plaintext that processes recorded for them.

    Packets are delayed by half a second, until their content is known. The joined capture ends when the interface
    capture ends.
    """

    def __init__(
        self, interfaces: LiveCapture, processes: Sequence[str] | FollowedServer, ring_size: int, clients: bool
    ) -> None:
        names, file = interfaces.names, len(interfaces.files)
        self._interfaces = interfaces
        # libpcap reads only files with one link type, so process packets use the link type of the interfaces.
        link_type = min(interfaces.link_types, default=LINK_ETHERNET)
        self._carrying = PlaintextMerger(names.received, file, link_type)
        self._reader = ProcessReader(
            processes, names, file, self._carrying, interfaces.shutdown, ring_size, clients=clients
        )
        self._given = self._batch_ns = 0
        self._bulk = BulkTransfers(interfaces, ())
        self.when_untraced: Callable[[], object] | None = None
        """Called once if all processes were given by PID and have exited, while the interfaces are still captured."""
        super().__init__([*interfaces.files, self._reader.name], names, interfaces.shutdown)

    @property
    def followed(self) -> int:
        """The current number of traced processes."""
        return self._reader.followed

    @property
    def link_types(self) -> set[int]:
        return self._interfaces.link_types | {self._carrying.link_type}

    @property
    def process_link_type(self) -> int:
        return self._carrying.link_type

    def explain_silence(self) -> str | None:
        return self._reader.explain_silence()

    def read_in_batches(self) -> None:
        self._interfaces.read_in_batches()
        self._batch_ns = _BATCH_NS

    def skip_bulk(self, ports: Collection[int]) -> None:
        self._bulk = BulkTransfers(self._interfaces, ports)

    def _counted(self) -> list[SourceStatistics]:
        return [*self._interfaces.statistics(), SourceStatistics(self.files[-1], self._given, self._reader.lost)]

    def _release(self) -> None:
        self._reader.close()
        self._interfaces.close()

    def _all_items(self) -> Generator[LiveItem]:
        now_ns = released_ns = 0
        for item in self._interfaces.blocks():
            if self.when_untraced is not None and self._reader.is_over:
                self.when_untraced()
                self.when_untraced = None
            if isinstance(item, PacketBlock):
                yield from self._read_processes(item.columns.times[item.end - 1] + _AHEAD_NS, now_ns)
                now_ns = self._hold(item)
                if abs(now_ns - released_ns) >= self._batch_ns or item.losing or self._carrying.is_full:
                    released_ns = now_ns
                    yield from self._numbered(now_ns, is_losing=item.losing)
            elif isinstance(item, TimePassed):
                yield from self._read_processes(item.time_ns + _AHEAD_NS, now_ns)
                now_ns = item.time_ns
                yield from self._numbered(now_ns)
                yield TimePassed(now_ns - 2 * HOLD_NS)
            elif isinstance(item, CaptureProblem):
                yield item._replace(frame=self.frame)
        self._reader.stop()
        end_ns = time.time_ns()
        yield from self._read_processes(NEVER_NS, now_ns)
        if not self.shutdown.is_overdue:
            yield from self._numbered(NEVER_NS)
        yield from self._reader.last_problems(end_ns, self.frame, *self._carrying.discard())
        if not self.shutdown.is_overdue:  # otherwise the analysis would poll through the whole discarded period
            yield TimePassed(end_ns)

    def _read_processes(self, until_ns: int, now_ns: int) -> Iterator[LiveItem]:
        """Queue the system calls up to `until_ns`, and release packets early whenever the queue is full.

        `now_ns` is the time that the interface capture has reached.
        """
        while self._reader.read_ns < until_ns and not self.shutdown.is_overdue and self._reader.read():
            if self._carrying.is_full:
                yield from self._numbered(now_ns)

    def _hold(self, block: PacketBlock) -> int:
        """Queue the packets of a block, and return the time of the last one."""
        columns = block.columns
        assert isinstance(columns, RingColumns)
        self._bulk.is_behind = block.losing or self._interfaces.is_behind
        for row in range(block.begin, block.end):
            self._carrying.hold(block.packet(row), columns.interfaces[row], self._bulk)
        return columns.times[block.end - 1]

    def _numbered(self, now_ns: int, *, is_losing: bool = False) -> Iterator[LiveItem]:
        """Release the packets that have waited long enough at `now_ns`, with their frame numbers."""
        yield from self._reader.problems(max(now_ns, self._reader.read_ns), self.frame)
        for item in self._carrying.released(now_ns):
            if isinstance(item, PacketBlock):
                item.frame = self.frame + 1
                item.losing = is_losing or self._reader.is_losing
                self.frame += len(item)
                self._given += len(item) * (item.file == len(self.files) - 1)
                yield item
                if self.shutdown.is_overdue:
                    return
            else:
                yield item._replace(place=item.place._replace(frame=self.frame))
