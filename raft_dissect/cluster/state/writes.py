"""The time of the last successful write, and the write latency that clients experience."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.client_activity import LONG_NS
from raft_dissect.util.percentiles import median
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.replication.progress import Progress

_MIN_SAMPLES = 10


def with_writes(facts: ClusterFacts, evidence: Evidence, progresses: Iterable[Progress]) -> ClusterFacts:
    """Return the facts with `last_commit`, `last_write` and `client_latencies`."""
    end_ns = evidence.end.time_ns
    commit_ns = max((progress.log.first_sent_ns(progress.log.commit_index) for progress in progresses), default=0)
    commit = Place(min(commit_ns, end_ns), 0) if commit_ns else None
    write = max(filter(None, (commit, evidence.writes.last_until(end_ns))), default=None)
    runs = (run for _, server in evidence.clients for run in server.failing.values() if run.span_ns >= LONG_NS)
    if write is not None and any(run.latest.place.time_ns - write.time_ns >= LONG_NS for run in runs):
        write = None
    samples: dict[ServerName, list[int]] = {}
    for name, server in evidence.clients:
        samples.setdefault(name, []).extend(server.latencies)
    latencies = tuple((name, median(found) / 1e9) for name, found in samples.items() if len(found) >= _MIN_SAMPLES)
    return facts._replace(last_commit=commit, last_write=write, client_latencies=latencies)
