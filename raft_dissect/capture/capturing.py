"""The interface that all live captures share, whether they read network interfaces or processes."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values import CaptureProblem, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Collection, Generator, Iterator, Sequence
    from typing import Self

    from raft_dissect.capture.interfaces.names import InterfaceNames
    from raft_dissect.capture.shutdown import Shutdown

LiveItem = PacketBlock | CaptureProblem | TimePassed | ProcessEvent


class SourceStatistics(NamedTuple):
    """The packet counts of one source since the capture was opened."""

    name: str
    """The interface name, patterns or processes, as the user specified them."""
    received: int
    """Packets that passed the kernel's filter and were captured."""
    dropped: int
    """Packets that passed the filter, but did not fit into the ring or were discarded at shutdown."""


class InterfaceStatistics(NamedTuple):
    """The packet counts of one interface since the capture was opened."""

    number: int
    """The interface number that its packets carry."""
    received: int
    dropped: int | None
    """Dropped packets; None if the kernel cannot attribute them to one interface."""


class Capturing(ABC):
    """A live capture of interfaces or processes. It can be iterated once, and is a context manager."""

    def __init__(self, files: Sequence[str], names: InterfaceNames, shutdown: Shutdown) -> None:
        self.shutdown = shutdown
        self.files = files
        """The sources as the user specified them; all patterns form one source. Indexed by `PacketBlock.file`."""
        self.names = names
        """Maps the interface numbers in packets to interfaces."""
        self.frame = 0
        """The number of the last packet that was yielded."""
        self._items = self._all_items()
        self._last: list[SourceStatistics] | None = None
        """The final counts, saved when the capture is closed."""

    @property
    @abstractmethod
    def link_types(self) -> set[int]:
        """The LINKTYPE_ numbers of the current sources."""

    @property
    def process_link_type(self) -> int | None:
        """The link type of packets synthesized from traced processes; None if no process is traced."""
        return None

    def explain_silence(self) -> str | None:
        """Explain why the traced processes may have yielded no traffic; None if there is traffic or no process."""
        return None

    def read_in_batches(self) -> None:  # noqa: B027 - a process-only capture is always read in batches
        """Save CPU time by letting light traffic wait in the kernel for up to half a second."""

    def skip_bulk(self, ports: Collection[int]) -> None:  # noqa: B027 - only a trace shows which are not dqlite's
        """Leave out large transfers on these ports that are no dqlite traffic, if the capture falls behind."""

    def blocks(self) -> Iterator[LiveItem]:
        """Yield blocks of packets as they arrive. Each block is valid until the next item is requested.

        After a quarter of a second without packets, a `TimePassed` is yielded. A `CaptureProblem` reports drops,
        skipped payloads and interface changes. The iteration ends after `stop`, or soon after the last source has
        disappeared.
        """
        return self._items

    def stop(self) -> None:
        """Make `blocks` end within a second of CPU time. Safe to call from a signal handler or another thread.

        Packets that were already captured are either yielded or reported as dropped.
        """
        self.shutdown.request()

    def statistics(self) -> list[SourceStatistics]:
        """Return the counts for each of `files`. This also works after `close`."""
        return self._counted() if self._last is None else self._last

    def interface_statistics(self) -> list[InterfaceStatistics]:
        """Return the counts for each interface, including removed ones."""
        found = []
        for file, source in enumerate(self.statistics()):
            numbers = self.names.of(file)
            dropped = source.dropped if len(numbers) == 1 or not source.dropped else None
            found += [InterfaceStatistics(number, self.names.received.get(number, 0), dropped) for number in numbers]
        return found

    def close(self) -> None:
        if self._last is None:
            self._last = self._counted()
            self._items.close()
            self._release()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @abstractmethod
    def _all_items(self) -> Generator[LiveItem]: ...

    @abstractmethod
    def _counted(self) -> list[SourceStatistics]: ...

    @abstractmethod
    def _release(self) -> None:
        """Free the capture's kernel resources."""
