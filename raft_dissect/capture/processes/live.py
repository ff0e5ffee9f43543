"""Live capture from traced processes only, without capturing packets on any interface."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from raft_dissect.capture.capturing import Capturing, SourceStatistics
from raft_dissect.capture.interfaces.live import RING_SIZE
from raft_dissect.capture.interfaces.names import InterfaceNames
from raft_dissect.capture.interfaces.ring_scan import LINK_ETHERNET
from raft_dissect.capture.processes.packets import Packets
from raft_dissect.capture.processes.reader import ProcessReader
from raft_dissect.capture.shutdown import Shutdown
from raft_dissect.values import TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from raft_dissect.capture.capturing import LiveItem

_PAUSE_SECONDS = 0.25
"""The polling interval of the ring. Larger batches are cheaper to read and to analyze."""
_LATE_NS = 20_000_000
"""The maximum delay between a system call and its event in the ring."""


def open_processes(given: Sequence[str], *, ring_size: int = RING_SIZE, clients: bool = False) -> ProcessCapture:
    """Start tracing processes, given by PID or by name. A name also matches processes that start later.

    The name `auto` stands for LXD, Incus, k8s-dqlite, k8sd, Juju, MicroCeph, MicroOVN and MicroCloud. `ring_size` is in
    bytes. `clients` also captures the traffic of dqlite's clients, including their SQL statements and values.

    Raises UnavailableError if tracing is not permitted or not supported, and CaptureError for an unknown PID.
    """
    return ProcessCapture(given, ring_size, clients)


class ProcessCapture(Capturing):
    """The plaintext traffic of processes, as synthesized packets.

    The capture ends when all processes have exited, unless a process was specified by name.
    """

    def __init__(self, given: Sequence[str], ring_size: int, clients: bool) -> None:
        names = InterfaceNames()
        # Not raw IP: libpcap 1.10 cannot read a file with two interfaces of that link type.
        self._packets = Packets(names.received, LINK_ETHERNET)
        shutdown = Shutdown()
        self._reader = ProcessReader(given, names, 0, self._packets, shutdown, ring_size, clients=clients)
        super().__init__([self._reader.name], names, shutdown)

    @property
    def followed(self) -> int:
        """The current number of traced processes."""
        return self._reader.followed

    @property
    def link_types(self) -> set[int]:
        return {LINK_ETHERNET}

    @property
    def process_link_type(self) -> int:
        return LINK_ETHERNET

    def explain_silence(self) -> str | None:
        return self._reader.explain_silence()

    def _counted(self) -> list[SourceStatistics]:
        return [SourceStatistics(self.files[0], self.frame, self._reader.lost)]

    def _release(self) -> None:
        self._reader.close()

    def _all_items(self) -> Generator[LiveItem]:
        while not self.shutdown.is_requested and not self._reader.is_over:
            now_ns = time.time_ns() - _LATE_NS
            is_idle = True
            while not self.shutdown.is_requested and self._reader.read():
                is_idle &= self._packets.is_empty
                yield from self._take()
                if self._reader.read_ns >= now_ns:
                    break  # caught up: larger batches are cheaper
            if is_idle and not self.shutdown.is_requested:
                yield from self._take()
                yield from self._reader.problems(now_ns, self.frame)
                yield TimePassed(now_ns)
            if not self._reader.is_filling:
                time.sleep(_PAUSE_SECONDS)
        self._reader.stop()
        end_ns = time.time_ns()
        while not self.shutdown.is_overdue and self._reader.read():
            yield from self._take()
        yield from self._take()
        yield from self._reader.last_problems(end_ns, self.frame)
        if not self.shutdown.is_overdue:  # otherwise the analysis would poll through the whole discarded period
            yield TimePassed(end_ns)

    def _take(self) -> Iterator[LiveItem]:
        yield from self._reader.problems(self._reader.read_ns, self.frame)
        for item in self._packets.take(self.frame, LINK_ETHERNET):
            if isinstance(item, PacketBlock):
                item.losing = self._reader.is_losing
                self.frame += len(item)
            yield item
