"""What all captures that are made now have in common, wherever their packets come from."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values import CaptureProblem, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Sequence

    from typing_extensions import Self

    from raft_dissect.capture.interfaces.names import InterfaceNames
    from raft_dissect.capture.shutdown import Shutdown

LiveItem = PacketBlock | CaptureProblem | TimePassed | ProcessEvent


class SourceStatistics(NamedTuple):
    """What was counted since the capture was opened."""

    name: str
    """An interface, or patterns, as they were given; or processes."""
    received: int
    """Packets that passed the kernel's filter and were taken."""
    dropped: int
    """Packets that passed the filter and for which there was no room."""


class InterfaceStatistics(NamedTuple):
    """What was captured on one interface since the capture was opened."""

    number: int
    """The one that its packets have."""
    received: int
    dropped: int | None
    """Packets that the kernel had to drop; None where it does not say of which interface they were."""


class Capturing(ABC):
    """Packets of interfaces or of processes, to be iterated over once, and a context manager."""

    def __init__(self, files: Sequence[str], names: InterfaceNames, shutdown: Shutdown) -> None:
        self.shutdown = shutdown
        self.files = files
        """What is captured on, as it was given, all patterns as one; `PacketBlock.file` is an index into this list."""
        self.names = names
        """The interfaces by the numbers that packets have."""
        self.frame = 0
        """Number of the last packet that was given."""
        self._items = self._all_items()
        self._last: list[SourceStatistics] | None = None
        """What was counted until it was closed."""

    @property
    @abstractmethod
    def link_types(self) -> set[int]:
        """The LINKTYPE_ numbers of the packets that may come now."""

    @property
    def process_link_type(self) -> int | None:
        """The link type of the packets of processes; None if no process is followed."""
        return None

    def explain_silence(self) -> str | None:
        """Why the followed processes may have yielded no traffic; None if they have yielded some, or there are none."""
        return None

    def read_in_batches(self) -> None:  # noqa: B027 - processes alone are always read so
        """Save CPU time by letting light traffic wait in the kernel for up to half a second."""

    def blocks(self) -> Iterator[LiveItem]:
        """Yield packets as they come, in blocks each of which is valid until the next item is asked for.

        When there were none for a quarter of a second a `TimePassed` comes instead. A `CaptureProblem` says what the
        kernel had no room for, and what became of an interface. It ends with what came before `stop`, or soon after
        nothing is left to capture on.
        """
        return self._items

    def stop(self) -> None:
        """End `blocks` within a second of CPU time; a signal handler or another thread may call this.

        Packets that were captured before are still yielded, or else reported as dropped.
        """
        self.shutdown.request()

    def statistics(self) -> list[SourceStatistics]:
        """What was counted of each of `files`; it is also known after `close`."""
        return self._counted() if self._last is None else self._last

    def interface_statistics(self) -> list[InterfaceStatistics]:
        """The same of each interface that there was."""
        each = []
        for file, source in enumerate(self.statistics()):
            numbers = self.names.of(file)
            dropped = source.dropped if len(numbers) == 1 or not source.dropped else None
            each += [InterfaceStatistics(number, self.names.received.get(number, 0), dropped) for number in numbers]
        return each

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
    def _all_items(self) -> Generator[LiveItem, None, None]: ...

    @abstractmethod
    def _counted(self) -> list[SourceStatistics]: ...

    @abstractmethod
    def _release(self) -> None:
        """Give back what the kernel has for the capture."""
