"""Measure the polling cost of `events` and `live` as elections accumulate, and print a table.

    python benchmarks/looks.py ELECTIONS...

There is one election and one poll every 100 ms.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))

from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.dissection import Dissection
from raft_dissect.events import Watch
from raft_dissect.events.watch import TICK_NS
from tests.support.build.storms import storm

_LAST = 100
"""Number of polls that are measured."""


def look_seconds(elections: int) -> float:
    """CPU seconds of one of the last polls."""
    dissection, clusters = Dissection(storm(elections).packets()), Clusters(Analysis)
    watch = Watch(clusters)
    polls = []
    for batch, tick_ns in dissection.beats(TICK_NS):
        clusters.feed_batch(batch)
        watch.note(batch)
        if tick_ns is not None:
            begun = time.process_time()
            watch.poll(tick_ns, dissection.arriving())
            polls.append(time.process_time() - begun)
    return sum(polls[-_LAST:]) / _LAST


def main() -> None:
    """Measure and print."""
    print("| elections remembered | CPU us per poll |\n| --- | --- |")
    for elections in map(int, sys.argv[1:]):
        print(f"| {elections:,} | {look_seconds(elections) * 1e6:,.0f} |", flush=True)


if __name__ == "__main__":
    main()
