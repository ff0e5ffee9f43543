"""The interface through which a `Reassembly` delivers its byte stream."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from raft_dissect.streams.reassembly import Chunk
    from raft_dissect.values import Place


class Sink(Protocol):
    """Receives every byte of a stream once and in order, either as data or as part of a hole."""

    def start(self, position: int) -> None:
        """Receive the position of the stream's first byte."""

    def midway(self) -> None:
        """Note that the capture lacks an unknown number of bytes at the start of the stream."""

    def data(self, chunk: Chunk) -> bool | None:
        """Receive the next bytes. Only a `RetractableSink` returns True, which means that they may be damaged."""

    def hole(self, position: int, size: int, before: Place, place: Place, cut: bool) -> None:
        """Record missing bytes between the packets `before` and `place`. `cut` means that the snaplen removed them."""


class RetractableSink(Sink, Protocol):
    """A sink that can undo a chunk. After `data` has returned True, one of these methods is called."""

    def accept(self) -> None:
        """Accept the last bytes as undamaged, and continue."""

    def retract(self, position: int) -> int:
        """Drop the bytes from a position on, and return the position of the next expected byte."""
