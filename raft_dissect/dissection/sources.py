"""The kinds of source that a `Dissection` accepts: paths, open files, packets, or a live capture."""

from __future__ import annotations

import os
from collections.abc import Iterable
from itertools import chain
from typing import TYPE_CHECKING, Protocol, TypeIs

from raft_dissect.capture import open_capture
from raft_dissect.capture.borrowed import BinaryFile, is_binary_file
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


class PacketSource(Protocol):
    """A source of packet blocks, such as a live capture. A block is valid until the next item is requested."""

    def blocks(self) -> Iterator[PacketBlock | CaptureProblem | TimePassed | ProcessEvent]:
        """Yield packet blocks, capture problems and process events, and `TimePassed` while no packets arrive."""

    def close(self) -> None:
        """Release the source. No more items will be requested."""


Source = Path | BinaryFile | Iterable[Path | BinaryFile] | Iterable[Packet] | PacketSource
"""A capture: one file, several files to merge, packets, or a `PacketSource`.

A file is a path or an open binary file. The path `-` is standard input.
"""


def open_source(source: Source, follow: bool) -> PacketSource | Iterable[Packet | CaptureProblem]:
    """Open files as one merged capture.

    Raises CaptureError for an unreadable file, ValueError for an empty source, and TypeError for a text file or any
    other kind of source.
    """
    if is_packet_source(source):
        return source
    if isinstance(source, (str, bytes, bytearray, os.PathLike)) or is_binary_file(source):
        return open_capture([_file(source)], follow=follow)
    items = iter(source)
    first = next(items, None)
    if first is None:
        raise ValueError("no capture: the source has neither a path nor a packet")
    if isinstance(first, Packet):
        return chain((first,), (item for item in items if isinstance(item, (Packet, CaptureProblem))))
    return open_capture([_file(item) for item in (first, *items) if not isinstance(item, Packet)], follow=follow)


def is_packet_source(source: object) -> TypeIs[PacketSource]:
    """Whether a source yields packet blocks. `isinstance` would import `inspect` on first use."""
    return hasattr(source, "blocks") and hasattr(source, "close")


def _file(item: object) -> str | BinaryFile:
    if isinstance(item, (str, os.PathLike)):
        return os.fsdecode(item)
    if is_binary_file(item):
        return item
    advice = "; wrap the bytes of a capture in io.BytesIO" if isinstance(item, (bytes, bytearray)) else ""
    raise TypeError(f"expected a path, a binary file or a raft_dissect.Packet, not {type(item).__name__}{advice}")
