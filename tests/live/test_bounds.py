"""The memory of a live capture that runs for days stops growing."""

from __future__ import annotations

import gc
import sys
from typing import TYPE_CHECKING

import pytest

from raft_dissect.cluster import clusters
from raft_dissect.dissection import Dissection
from raft_dissect.events import watch
from raft_dissect.live.loop import Loop
from raft_dissect.live.view import View
from raft_dissect.streams import engine
from raft_dissect.util import bounded
from tests.support.build import days
from tests.support.build.packets import START
from tests.support.effort import thorough

if TYPE_CHECKING:
    from raft_dissect.live.view import LiveState

_FORGOTTEN = 12
"""Minutes until the first minute is forgotten: ten of history, and four for closed connections."""
_TERMS = 2
"""The modules whose retention times are shortened."""


class Growth(View):
    """Records the memory in use at the end of given minutes."""

    def __init__(self, *minutes: int) -> None:
        self._times = [START + minute * days.MINUTE_NS for minute in minutes]
        self.blocks: list[int] = []
        """Blocks of Python's allocator."""

    def tick(self, snapshot: LiveState) -> None:
        if self._times and snapshot.now_ns >= self._times[0]:
            del self._times[0]
            gc.collect()
            self.blocks.append(sys.getallocatedblocks())


@pytest.mark.parametrize(
    ("shorter", "minutes", "most"), [(6, 4, 340), pytest.param(1, 10, 280, marks=thorough)], ids=["short", "real"]
)
def test_memory_stops_growing_once_history_is_trimmed(
    shorter: int, minutes: int, most: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each minute has an election, reconnects, a port scan, a snapshot and a configuration.

    `shorter` scales down the minutes and the retention times. Each minute may retain `most` blocks of about 100 bytes,
    until hundreds of configurations and entries are known.
    """
    for place, name in [
        *((days, name) for name in ("MINUTE_MS", "MINUTE_NS")),
        *((watch, name) for name in ("HISTORY_NS", "_FORGET_NS")),
        (engine, "LINGER_NS"),
    ]:
        monkeypatch.setattr(place, name, getattr(place, name) // shorter)
    monkeypatch.setattr(clusters, "_MAX_EVENTS", 50)  # the first events, which are retained for a while
    monkeypatch.setattr(bounded, "MAX_TERMS", _TERMS)
    begin = _FORGOTTEN + _TERMS
    growth = Growth(begin, begin + minutes)
    total = begin + minutes + 1
    packets = list(days.days(total, busy=False))
    last = Loop(Dissection(packets, digest_data=True), [growth]).run()
    assert {last.happened[kind] for kind in ("leader", "configuration", "snapshot_ended")} == {total}
    assert last.happened["connection_reset"] > minutes
    first, then = growth.blocks
    assert then - first < most * minutes
