"""The kinds of source that a `Dissection` accepts: paths, packets, or a live capture."""

from __future__ import annotations

import os
from collections.abc import Iterable
from itertools import chain
from typing import TYPE_CHECKING, Protocol, runtime_checkable

from raft_dissect.capture import open_capture
from raft_dissect.values import (
    CaptureProblem,
    Packet,
    ProcessEvent,
    TimePassed,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.values.batches import PacketBlock

Path = str | os.PathLike[str]


@runtime_checkable
class PacketSource(Protocol):
    """A source of packet blocks, such as a live capture. A block is valid until the next item is requested."""

    def blocks(self) -> Iterator[PacketBlock | CaptureProblem | TimePassed | ProcessEvent]:
        """Yield packet blocks, capture problems and process events, and `TimePassed` while no packets arrive."""

    def close(self) -> None:
        """Release the source. No more items will be requested."""


Source = Path | Iterable[Path] | Iterable[Packet] | PacketSource
"""A capture: one path, several paths to merge, packets, or a `PacketSource`. The path `-` is standard input."""


def open_source(source: Source, follow: bool) -> PacketSource | Iterable[Packet | CaptureProblem]:
    """Open paths as one merged capture. Raises CaptureError for an unreadable file, and ValueError if empty."""
    if isinstance(source, (str, os.PathLike)):
        return open_capture([os.fspath(source)], follow=follow)
    if isinstance(source, PacketSource):
        return source
    items = iter(source)
    first = next(items, None)
    if first is None:
        raise ValueError("no capture: the source has neither a path nor a packet")
    if isinstance(first, Packet):
        return chain((first,), (item for item in items if isinstance(item, (Packet, CaptureProblem))))
    paths = [os.fspath(path) for path in (first, *items) if not isinstance(path, Packet)]
    return open_capture(paths, follow=follow)
