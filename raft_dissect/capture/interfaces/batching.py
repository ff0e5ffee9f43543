"""Reads light traffic in batches, because waking up with cold CPU caches costs more than processing a few packets."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.values.batches import PacketBlock

_PAUSE_SECONDS = 0.5
_LIGHT_BYTES = 1 << 20
"""Traffic counts as light if at most this many bytes, a small fraction of a ring, arrive between two pauses."""
_HEAVY_SECONDS = 1.0
"""After heavy traffic, the reader does not pause for this long."""


class Batching:
    """Decides whether the reader may sleep once it has emptied the rings."""

    def __init__(self) -> None:
        self._bytes = 0
        self._resume_at = 0.0

    def note(self, block: PacketBlock) -> None:
        self._bytes += block.columns.size(block.begin, block.end)
        if self._bytes > _LIGHT_BYTES:
            self._bytes, self._resume_at = 0, time.monotonic() + _HEAVY_SECONDS

    def pause(self) -> None:
        if time.monotonic() >= self._resume_at:
            self._bytes = 0
            time.sleep(_PAUSE_SECONDS)
