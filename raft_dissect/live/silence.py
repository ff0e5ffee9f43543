"""Detects that a live capture yields no Raft messages."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.live.view import View

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.live.view import LiveState

_WAIT_NS = 10_000_000_000
"""How long to wait for a first message: several heartbeat intervals of any supported product."""


class SilenceAlarm(View):
    """Calls a function once if no Raft message is decoded in the first seconds, or before a shorter capture ends."""

    wants_state = False

    def __init__(self, alarm: Callable[[], None]) -> None:
        self._alarm = alarm
        self._first_ns: int | None = None
        self._is_armed = True

    def tick(self, snapshot: LiveState) -> None:
        if self._first_ns is None:
            self._first_ns = snapshot.now_ns
        if snapshot.now_ns - self._first_ns >= _WAIT_NS:
            self.finish(snapshot)

    def finish(self, snapshot: LiveState) -> None:
        if self._is_armed and snapshot.estimated:
            self._alarm()
        self._is_armed = False
