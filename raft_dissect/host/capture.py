"""A live capture that also carries the inspections of the host, to the analysis and into written files."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from raft_dissect.capture.capturing import Capturing
from raft_dissect.capture.interfaces.names import InterfaceNames
from raft_dissect.capture.shutdown import Shutdown
from raft_dissect.values import Place, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Generator

    from raft_dissect.capture.capturing import InterfaceStatistics, LiveItem, SourceStatistics
    from raft_dissect.values.host import HostFacts

_ETHERNET = 1
_IDLE_SECONDS = 0.05


class InspectedCapture(Capturing):
    """Passes on the items of another capture. Each inspection follows an item, and has its time."""

    def __init__(
        self, inner: Capturing, first: HostFacts | None, poll: Callable[[], HostFacts | None] | None = None
    ) -> None:
        """`poll` returns newer facts if there are any, and must not block."""
        super().__init__(inner.files, inner.names, inner.shutdown)
        self._inner, self._first, self._poll = inner, first, poll

    @property
    def link_types(self) -> set[int]:
        return self._inner.link_types

    @property
    def process_link_type(self) -> int:
        """Inspections are stored like process events, so files need their interface even if no process is traced."""
        return self._inner.process_link_type or min(self.link_types, default=_ETHERNET)

    def explain_silence(self) -> str | None:
        return self._inner.explain_silence()

    def read_in_batches(self) -> None:
        self._inner.read_in_batches()

    def skip_bulk(self, ports: Collection[int]) -> None:
        self._inner.skip_bulk(ports)

    def stop(self) -> None:
        self._inner.stop()

    def interface_statistics(self) -> list[InterfaceStatistics]:
        return self._inner.interface_statistics()

    def _all_items(self) -> Generator[LiveItem]:
        facts = self._first
        for item in self._inner.blocks():
            self.frame = self._inner.frame
            if isinstance(item, PacketBlock):
                time_ns = item.columns.times[item.end - 1]
            else:
                time_ns = item.time_ns if isinstance(item, TimePassed) else 0
            yield item
            if time_ns and (facts := facts or (self._poll() if self._poll else None)) is not None:
                yield ProcessEvent("inspected", Place(time_ns, 0), (), facts=facts)
                facts = None

    def _counted(self) -> list[SourceStatistics]:
        return self._inner.statistics()

    def _release(self) -> None:
        self._inner.close()


class IdleCapture(Capturing):
    """Only lets time pass. Without a running server, there is no traffic to capture."""

    def __init__(self) -> None:
        super().__init__((), InterfaceNames(), Shutdown())
        self._is_stopped = False

    @property
    def link_types(self) -> set[int]:
        return set()

    def stop(self) -> None:
        self._is_stopped = True

    def _all_items(self) -> Generator[LiveItem]:
        while not self._is_stopped:
            yield TimePassed(time.time_ns())
            time.sleep(_IDLE_SECONDS)

    def _counted(self) -> list[SourceStatistics]:
        return []

    def _release(self) -> None:
        """There is nothing to free."""
