"""One capture of what named processes say to one another now: begun, given as packets, ended."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from raft_dissect.capture.capturing import Capturing, SourceStatistics
from raft_dissect.capture.interfaces.live import RING_SIZE
from raft_dissect.capture.interfaces.names import InterfaceNames
from raft_dissect.capture.interfaces.ring_scan import LINK_ETHERNET
from raft_dissect.capture.processes.hearing import Hearing
from raft_dissect.capture.processes.packets import Packets
from raft_dissect.capture.shutdown import Shutdown
from raft_dissect.values import TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from raft_dissect.capture.capturing import LiveItem

_PAUSE_SECONDS = 0.25
"""Between two looks into the ring: what waits there together takes less time to read and to analyse."""
_LATE_NS = 20_000_000
"""How long a piece may be on its way into the ring."""


def open_processes(given: Sequence[str], *, ring_size: int = RING_SIZE, clients: bool = False) -> ProcessCapture:
    """Begin to follow processes by their numbers, or by their names, which later ones may have, too.

    The name `auto` stands for LXD, Incus, k8s-dqlite, k8sd, Juju, MicroCeph, MicroOVN and MicroCloud.
    `ring_size` is in bytes. With `clients` there is what dqlite's clients say to them, too: SQL with its values.
    Raises UnavailableError where that is not allowed or not possible, CaptureError for a process that does not exist.
    """
    return ProcessCapture(given, ring_size, clients)


class ProcessCapture(Capturing):
    """What processes say, as packets.

    It ends when all processes have ended and none was followed by its name.
    """

    def __init__(self, given: Sequence[str], ring_size: int, clients: bool) -> None:
        names = InterfaceNames()
        # Not raw IP: libpcap 1.10 cannot read a file with two interfaces of that link type.
        self._packets = Packets(names.received, LINK_ETHERNET)
        shutdown = Shutdown()
        self._hearing = Hearing(given, names, 0, self._packets, shutdown, ring_size, clients=clients)
        super().__init__([self._hearing.name], names, shutdown)

    @property
    def followed(self) -> int:
        """How many processes there are now."""
        return self._hearing.followed

    @property
    def link_types(self) -> set[int]:
        return {LINK_ETHERNET}

    @property
    def process_link_type(self) -> int:
        return LINK_ETHERNET

    def explain_silence(self) -> str | None:
        return self._hearing.explain_silence()

    def _counted(self) -> list[SourceStatistics]:
        return [SourceStatistics(self.files[0], self.frame, self._hearing.lost)]

    def _release(self) -> None:
        self._hearing.close()

    def _all_items(self) -> Generator[LiveItem, None, None]:
        while not self.shutdown.is_requested and not self._hearing.is_over:
            now_ns = time.time_ns() - _LATE_NS
            is_idle = True
            while not self.shutdown.is_requested and self._hearing.hear():
                is_idle &= self._packets.is_empty
                yield from self._take()
                if self._hearing.read_ns >= now_ns:
                    break  # caught up: larger batches are cheaper
            if is_idle and not self.shutdown.is_requested:
                yield from self._take()
                yield from self._hearing.problems(now_ns, self.frame)
                yield TimePassed(now_ns)
            if not self._hearing.is_pressing:
                time.sleep(_PAUSE_SECONDS)
        self._hearing.stop()
        end_ns = time.time_ns()
        while not self.shutdown.is_overdue and self._hearing.hear():
            yield from self._take()
        yield from self._take()
        yield from self._hearing.last_problems(end_ns, self.frame)
        yield TimePassed(end_ns)

    def _take(self) -> Iterator[LiveItem]:
        yield from self._hearing.problems(self._hearing.read_ns, self.frame)
        for item in self._packets.take(self.frame, LINK_ETHERNET):
            if isinstance(item, PacketBlock):
                item.losing = self._hearing.is_losing
                self.frame += len(item)
            yield item
