"""Runs of slow writes. Unlike a percentile, they show a slowdown from its first sample on."""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

SLOW_NS = 300_000_000
"""A write that takes this long is slow. A working disk needs a few milliseconds."""
_RECOVERY = 3
"""This many fast writes in a row end a run. Fewer may have been batched with a slow one."""
_MAX_RUNS = 16
SUSTAINED_NS = 3_000_000_000
"""Minimum time that samples must span for an effect to count as sustained."""
_SUSTAINED_WRITES = 4
"""A run of this many very slow writes is no coincidence, so it needs no further samples."""


class SlowRun(NamedTuple):
    """A period in which writes kept taking at least `SLOW_NS`. All times are in nanoseconds."""

    first_ns: int
    """When the first slow write was sent."""
    last_ns: int
    """When the last slow write was acknowledged."""
    writes: int
    """The number of slow writes."""
    total_ns: int
    is_over: bool = False
    is_repeated: bool = False
    """Whether a write was slow although it was sent after the first had completed. One stall delays all in flight."""
    sustained_ns: int | None = None
    """When the run had enough writes, and had lasted long enough, to be no coincidence."""


class SlowWrites:
    """The latest runs of slow writes to one follower, oldest first."""

    def __init__(self) -> None:
        self.runs: deque[SlowRun] = deque(maxlen=_MAX_RUNS)
        self._fast = _RECOVERY
        self._first_acknowledged_ns = 0

    def add(self, acknowledged_ns: int, elapsed_ns: int) -> bool:
        """Record a write, and return whether a run is open. While none is, fast writes need not be recorded."""
        if elapsed_ns >= SLOW_NS:
            sent_ns = acknowledged_ns - elapsed_ns
            if self._fast >= _RECOVERY:
                self._first_acknowledged_ns = acknowledged_ns
                self.runs.append(SlowRun(sent_ns, 0, 0, 0))
            run = self.runs[-1]
            is_sustained = run.writes + 1 >= _SUSTAINED_WRITES and acknowledged_ns - run.first_ns >= SUSTAINED_NS
            self.runs[-1] = run._replace(
                last_ns=acknowledged_ns,
                writes=run.writes + 1,
                total_ns=run.total_ns + elapsed_ns,
                is_repeated=run.is_repeated or sent_ns >= self._first_acknowledged_ns,
                sustained_ns=run.sustained_ns or (acknowledged_ns if is_sustained else None),
            )
            self._fast = 0
        else:
            self._fast += 1
            if self._fast == _RECOVERY:
                self.runs[-1] = self.runs[-1]._replace(is_over=True)
        return self._fast < _RECOVERY
