"""Bounds the time that a live capture takes to end, however large its backlog and however busy its host."""

from __future__ import annotations

import math
import os
import time
from contextlib import suppress

_DRAIN_SECONDS = 0.75
"""Time allowed for reading the backlog after a stop. The rest of the two-second budget is for the summary."""
_OVERLOAD_SECONDS = 10.0
"""A capture counts as overloaded for this long after it dropped packets."""
_NICE = 10
_RLIMIT_NICE_BASE = 20
"""RLIMIT_NICE holds this number minus the lowest nice value that is allowed."""


class Shutdown:
    """Whether a capture was asked to stop, and whether it may still read its backlog."""

    def __init__(self) -> None:
        self.is_requested = False
        self._cpu_deadline = self._deadline = math.inf
        self._dropped_at = -math.inf
        self._nice: int | None = None
        """The nice value before `lower_priority` was called."""

    def request(self) -> None:
        """Start the shutdown; a signal handler or another thread may call this."""
        if self.is_requested:
            return
        self._cpu_deadline = time.process_time() + _DRAIN_SECONDS
        self._deadline = time.monotonic() + _DRAIN_SECONDS
        self.is_requested = True
        if self._nice is not None:
            with suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, os.getpid(), self._nice)

    def note_drop(self) -> None:
        self._dropped_at = time.monotonic()

    @property
    def is_overdue(self) -> bool:
        """Whether the rest of the backlog must be discarded.

        The limit is measured in CPU time, so that a busy host does not cause drops in an otherwise complete capture. If
        packets are already being dropped, the limit is measured in wall-clock time.
        """
        if not self.is_requested:
            return False
        is_overloaded = self._deadline - self._dropped_at < _OVERLOAD_SECONDS
        return time.process_time() > self._cpu_deadline or (is_overloaded and time.monotonic() > self._deadline)

    def lower_priority(self) -> None:
        """Lower the capture's CPU priority in favour of the servers, until shutdown. Call this before dropping root."""
        import resource  # not available on Windows

        self._nice = os.getpriority(os.PRIO_PROCESS, 0)
        limit = _RLIMIT_NICE_BASE - self._nice
        with suppress(OSError, ValueError):  # without CAP_SYS_RESOURCE the priority stays low to the end
            resource.setrlimit(resource.RLIMIT_NICE, (limit, limit))
        os.nice(_NICE)
