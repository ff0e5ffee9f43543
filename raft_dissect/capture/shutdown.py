"""Bounds the time that a live capture takes to end, however large its backlog and however busy its host."""

from __future__ import annotations

import math
import time

_DRAIN_SECONDS = 0.75
"""Time allowed for reading the backlog after a stop. The rest of the two-second budget is for the summary."""
_OVERLOAD_SECONDS = 10.0
"""A capture counts as overloaded for this long after it dropped packets."""


class Shutdown:
    """Whether a capture was asked to stop, and whether it may still read its backlog."""

    def __init__(self) -> None:
        self.is_requested = False
        self._cpu_deadline = self._deadline = math.inf
        self._dropped_at = -math.inf

    def request(self) -> None:
        """Start the shutdown; a signal handler or another thread may call this."""
        if self.is_requested:
            return
        self._cpu_deadline = time.process_time() + _DRAIN_SECONDS
        self._deadline = time.monotonic() + _DRAIN_SECONDS
        self.is_requested = True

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
