"""Bounds the time that a live capture takes to end, however large its backlog and however busy its host."""

from __future__ import annotations

import math
import time

_DRAIN_SECONDS = 0.75
"""Time allowed for reading the backlog after a stop. The rest of the two-second budget is for the summary."""
_OVERLOADED_DRAIN_SECONDS, _MIN_DRAIN_SECONDS = 0.25, 0.03
"""The wall-clock time allowed instead if the capture is incomplete anyway, and the CPU time that it gets at least."""
_OVERLOAD_SECONDS = 10.0
"""A capture counts as overloaded for this long after it dropped packets."""


class Shutdown:
    """Whether a capture was asked to stop, and whether it may still read its backlog."""

    def __init__(self) -> None:
        self.is_requested = False
        self._requested_at = self._requested_at_cpu = 0.0
        self._dropped_at = -math.inf

    def request(self) -> None:
        """Start the shutdown; a signal handler or another thread may call this."""
        if not self.is_requested:
            self._requested_at, self._requested_at_cpu = time.monotonic(), time.process_time()
            self.is_requested = True

    def note_drop(self) -> None:
        self._dropped_at = time.monotonic()

    @property
    def is_overdue(self) -> bool:
        """Whether the rest of the backlog must be discarded.

        The limit is measured in CPU time, so that a busy host does not cause drops in an otherwise complete capture. If
        packets are already being dropped, the limit is shorter, and measured in wall-clock time.
        """
        if not self.is_requested:
            return False
        cpu_seconds = time.process_time() - self._requested_at_cpu
        is_overloaded = self._requested_at - self._dropped_at < _OVERLOAD_SECONDS
        if is_overloaded and time.monotonic() - self._requested_at > _OVERLOADED_DRAIN_SECONDS:
            return cpu_seconds > _MIN_DRAIN_SECONDS
        return cpu_seconds > _DRAIN_SECONDS
