"""Picks the moments of a capture that are most worth showing in a message ladder."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.results.model import Report


def highlight_times(report: Report, number: int) -> Iterator[int]:
    """Yield the notable times of cluster `number`, in nanoseconds since the epoch, most notable first."""
    yield from _changes(report.clusters[number])
    yield from (cause.evidence[0].time_ns for cause in report.root_causes if cause.evidence and cause.cluster == number)


def _changes(facts: ClusterFacts) -> Iterator[int]:
    planned = ("start", "transfer")
    yield from (election.place.time_ns for election in facts.elections if election.cause not in planned)
    yield from (snapshot.started.time_ns for snapshot in facts.snapshots)
    yield from (transfer.place.time_ns for transfer in facts.transfers)
    yield from (election.place.time_ns for election in facts.elections)
    yield from (leadership.first.time_ns for leadership in facts.leaders)
