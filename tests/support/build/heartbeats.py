"""Heartbeats that only some followers answer, as steps of a script."""

from __future__ import annotations

from tests.support.build.packets import START
from tests.support.build.scripts import Script


def beat(script: Script, first: int, last: int, *followers: int) -> Script:
    """Leader 1 sends heartbeats to 2 and 3 from `first` to `last` ms, and only `followers` respond."""
    for time in range(first, last, 100):
        script.at(time).append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1))
        for follower in followers:
            script.result(follower, 1, 2, 1)
    return script


def ms(time_ns: int) -> int:
    """Milliseconds since the start of a script."""
    return (time_ns - START) // 1_000_000


def heartbeats(seconds: int) -> Script:
    """Server 1 leads and server 2 follows; heartbeats are half a second apart, as those of dqlite."""
    script = Script()
    for number in range(2 * seconds):
        script.at(number * 500).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    return script
