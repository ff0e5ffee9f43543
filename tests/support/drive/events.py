"""The events that `Watch` emits for a capture."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING

from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.dissection import Dissection
from raft_dissect.events import Watch
from raft_dissect.events.watch import TICK_NS
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from raft_dissect.dissection import Source
    from raft_dissect.events import ClusterEvent

SECOND = 1_000_000_000


def emitted(source: Source) -> list[tuple[ClusterEvent, int]]:
    """The events of a capture, each with the capture time at which it was emitted."""
    dissection, clusters = Dissection(source), Clusters(Analysis)
    watch = Watch(clusters)
    found = []
    for batch, tick_ns in dissection.beats(TICK_NS):
        clusters.feed_batch(batch)
        watch.note(batch)
        if tick_ns is not None:
            found += [(event, tick_ns) for event in watch.poll(tick_ns, dissection.arriving())]
    end_ns = dissection.statistics.last_ns or 0
    return found + [(event, end_ns) for event in watch.poll(end_ns, is_last=True)]


def events(source: Source) -> list[ClusterEvent]:
    return [event for event, _ in emitted(source)]


@cache
def emitted_from(file: str) -> list[tuple[ClusterEvent, int]]:
    return emitted(PCAPS / file)
