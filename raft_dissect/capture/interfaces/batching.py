"""Reads light traffic in batches: each wake-up finds cold caches, and costs more than the packets that it brings."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from raft_dissect.values.batches import PacketBlock

_PAUSE_SECONDS = 0.5
_LIGHT_BYTES = 1 << 20
"""Bytes between two pauses up to which traffic is light: a small part of a ring."""
_HEAVY_SECONDS = 1.0
"""There is no pause for this long after heavy traffic."""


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
