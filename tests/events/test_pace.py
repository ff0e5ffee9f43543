"""The cost of a poll depends on what happened since the previous one, not on the length of the history."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.dissection import Dissection
from raft_dissect.events import Watch, throttle
from raft_dissect.events.watch import TICK_NS
from tests.support.build.heartbeats import heartbeats
from tests.support.build.storms import storm
from tests.support.drive.events import SECOND, emitted

if TYPE_CHECKING:
    from types import FrameType

    import pytest

    from tests.support.build.scripts import Script


def work(script: Script) -> list[int]:
    """Count the function calls of each poll."""
    dissection, clusters = Dissection(script.packets()), Clusters(Analysis)
    watch = Watch(clusters)
    calls = []

    def count(_frame: FrameType, event: str, _argument: object) -> None:
        calls[-1] += event == "call"

    for batch, tick_ns in dissection.beats(TICK_NS):
        clusters.feed_batch(batch)
        watch.note(batch)
        if tick_ns is not None:
            calls.append(0)
            sys.setprofile(count)
            watch.poll(tick_ns, dissection.arriving())
            sys.setprofile(None)
    return calls


def test_a_poll_costs_the_same_after_a_hundred_elections_as_after_forty(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(throttle, "_BURST", 10_000)  # a delayed poll covers several elections
    calls = work(storm(120))
    assert max(calls[-10:]) < 1.1 * max(calls[40:50])


def test_a_poll_costs_nothing_after_a_minute_of_steady_traffic() -> None:
    calls = work(heartbeats(75))
    assert max(calls[:100]) > 100
    assert max(calls[-50:]) < 30


def test_a_leader_that_falls_silent_after_minutes_is_reported_within_two_seconds() -> None:
    script = heartbeats(130).wait(5000).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    late = [(event.kind, until - event.place.time_ns) for event, until in emitted(script.packets())[-2:]]
    assert [kind for kind, _ in late] == ["leader_ended", "leader_returned"]
    assert max(waited for _, waited in late) <= 2 * SECOND


def test_a_follower_that_is_silent_for_minutes_is_reported_and_so_is_its_return() -> None:
    script = heartbeats(130)
    for _ in range(260):
        script.wait(500).append(1, 2, 2, (1, 1))
    for _ in range(10):
        script.wait(500).append(1, 2, 2, (1, 1)).result(2, 1, 2, 1)
    late = [(event.kind, until - event.place.time_ns) for event, until in emitted(script.packets())[-2:]]
    assert [kind for kind, _ in late] == ["follower_silent", "follower_returned"]
    assert max(waited for _, waited in late) <= SECOND
