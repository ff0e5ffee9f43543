"""The moments of a capture that are worth a look at each message."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.results.model import Report


def telling_moments(report: Report, number: int) -> Iterator[int]:
    """Those of a cluster of a report, in nanoseconds since the epoch, the most telling ones first."""
    yield from _changes(report.clusters[number])
    yield from (one.evidence[0].time_ns for one in report.root_causes if one.evidence and one.cluster == number)


def _changes(facts: ClusterFacts) -> Iterator[int]:
    own_accord = ("start", "transfer")
    yield from (election.place.time_ns for election in facts.elections if election.cause not in own_accord)
    yield from (snapshot.started.time_ns for snapshot in facts.snapshots)
    yield from (transfer.place.time_ns for transfer in facts.transfers)
    yield from (election.place.time_ns for election in facts.elections)
    yield from (leadership.first.time_ns for leadership in facts.leaders)
