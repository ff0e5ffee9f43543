"""Replays capture files to the views of `live`, at the pace at which they were captured."""

from __future__ import annotations

import time
from threading import Event
from typing import TYPE_CHECKING, Any

from raft_dissect.live.view import View
from raft_dissect.values import CaptureProblem
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture import Capture
    from raft_dissect.live.view import LiveState

_PART = 64
"""The number of packets between checks for a stop request. A whole block can span minutes on an idle cluster."""
_LONGEST_STEP_NS = 1_000_000_000
"""The longest interval between ticks that is replayed in real time.

Ticks are normally 100 ms apart. A longer interval means that the rest of a silence of over a minute was skipped, so the
replay does not wait.
"""
_MAX_BEHIND_SECONDS = 1.0
"""If the replay falls further behind than this, as after Ctrl-Z, it resumes at normal pace instead of catching up."""


class Replay(View):
    """Acts both as a stoppable packet source and as a view that delays the loop at each tick."""

    wants_state = False

    def __init__(self, capture: Capture, speed: float) -> None:
        """`speed` is the number of capture seconds replayed per real second."""
        self.damage: list[CaptureProblem] = []
        """The damage and truncation found in the files so far."""
        self._capture = capture
        self._speed = speed
        self._stopped = Event()
        self._tick_ns: int | None = None
        self._due = 0.0
        """When the last tick was due, in monotonic seconds."""

    def blocks(self) -> Iterator[Any]:
        for item in self._capture.blocks():
            if isinstance(item, CaptureProblem) and item.kind in ("file_damaged", "file_truncated"):
                self.damage.append(item)
            for part in _parts(item) if isinstance(item, PacketBlock) else (item,):
                if self._stopped.is_set():
                    return
                yield part

    def close(self) -> None:
        self._capture.close()

    def stop(self) -> None:
        """End the replay; another thread may call this."""
        self._stopped.set()

    def tick(self, snapshot: LiveState) -> None:
        step_ns = 0 if self._tick_ns is None else min(snapshot.now_ns - self._tick_ns, _LONGEST_STEP_NS)
        self._tick_ns, now = snapshot.now_ns, time.monotonic()
        if now - self._due > _MAX_BEHIND_SECONDS:
            self._due = now
        self._due += step_ns / 1e9 / self._speed
        self._stopped.wait(self._due - now)


def _parts(block: PacketBlock) -> Iterator[PacketBlock]:
    return (block.part(begin, min(begin + _PART, block.end)) for begin in range(block.begin, block.end, _PART))
