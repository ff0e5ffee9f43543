"""Capture on interfaces and in processes at once, to see both the network and the plaintext inside TLS."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from raft_dissect.capture.capturing import Capturing, SourceStatistics
from raft_dissect.capture.interfaces.live import RING_SIZE, open_interfaces
from raft_dissect.capture.interfaces.ring_scan import LINK_ETHERNET, RingColumns
from raft_dissect.capture.processes.hearing import Hearing
from raft_dissect.tls.carrying import HOLD_NS, Carrying
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Collection, Generator, Iterator, Sequence

    from raft_dissect.capture.capturing import LiveItem
    from raft_dissect.capture.interfaces.live import LiveCapture


def open_both(
    interfaces: Sequence[str],
    processes: Sequence[str],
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

    Packets are delayed by half a second, until their content is known. The capture ends with that of the interfaces.
    """

    def __init__(self, interfaces: LiveCapture, processes: Sequence[str], ring_size: int, clients: bool) -> None:
        names, file = interfaces.names, len(interfaces.files)
        self._interfaces = interfaces
        # libpcap reads only files with one link type, so the packets of processes take that of the interfaces.
        link_type = min(interfaces.link_types, default=LINK_ETHERNET)
        self._carrying = Carrying(names.received, file, link_type)
        self._hearing = Hearing(processes, names, file, self._carrying, ring_size, clients=clients)
        self._given = 0
        super().__init__([*interfaces.files, self._hearing.name], names)

    @property
    def followed(self) -> int:
        """The current number of traced processes."""
        return self._hearing.followed

    @property
    def link_types(self) -> set[int]:
        return self._interfaces.link_types | {self._carrying.link_type}

    @property
    def process_link_type(self) -> int:
        return self._carrying.link_type

    def explain_silence(self) -> str | None:
        return self._hearing.explain_silence()

    def stop(self) -> None:
        self._interfaces.stop()

    def _counted(self) -> list[SourceStatistics]:
        return [*self._interfaces.statistics(), SourceStatistics(self.files[-1], self._given, self._hearing.lost)]

    def _release(self) -> None:
        self._hearing.close()
        self._interfaces.close()

    def _all_items(self) -> Generator[LiveItem, None, None]:
        for item in self._interfaces.blocks():
            while self._hearing.hear():
                pass
            if isinstance(item, PacketBlock):
                yield from self._numbered(self._hold(item))
            elif isinstance(item, TimePassed):
                yield from self._numbered(item.time_ns)
                yield TimePassed(item.time_ns - 2 * HOLD_NS)
            else:
                yield item
            yield from self._hearing.problems(self.frame)
        end_ns = time.time_ns()
        self._hearing.stop()
        while self._hearing.hear():
            pass
        yield from self._numbered(NEVER_NS)
        yield from self._hearing.problems(self.frame)
        yield TimePassed(end_ns)

    def _hold(self, block: PacketBlock) -> int:
        """Queue the packets of a block, and return the time of the last one."""
        columns = block.columns
        assert isinstance(columns, RingColumns)
        for row in range(block.begin, block.end):
            self._carrying.hold(block.packet(row), columns.interfaces[row])
        return columns.times[block.end - 1]

    def _numbered(self, now_ns: int) -> Iterator[PacketBlock | ProcessEvent]:
        for item in self._carrying.released(now_ns):
            if isinstance(item, PacketBlock):
                item.frame = self.frame + 1
                item.losing = self._hearing.is_losing
                self.frame += len(item)
                self._given += len(item) * (item.file == len(self.files) - 1)
                yield item
            else:
                yield item._replace(place=item.place._replace(frame=self.frame))
