"""Counts the events of each cluster for the metrics."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.cluster.facts import Election
    from raft_dissect.cluster.state.server_states import ClusterState
    from raft_dissect.events import ClusterEvent

Key = tuple[str, int, tuple[str, ...]]
"""An event kind, a cluster number, and the remaining label values."""


def _vote(election: Election) -> str:
    return "pre_vote" if election.pre_vote else "vote"


_LABELS: dict[str, Callable[[Any], tuple[str, ...]]] = {
    "election_begun": lambda election: (_vote(election),),
    "election_ended": lambda election: (_vote(election), election.outcome),
    "rejection": lambda rejection: (rejection.kind, rejection.reason),
    "snapshot_ended": lambda snapshot: (snapshot.outcome,),
    "transfer_ended": lambda transfer: (transfer.outcome,),
}
"""Derives label values from an event's fact, by kind. Other kinds have no labels."""
_AMOUNTS: dict[str, Callable[[Any], int]] = {"snapshot_sent": lambda snapshot: snapshot.bytes or 0}
"""The amount that an event adds to its counter, by kind; the default is 1."""


class EventCounts:
    def __init__(self) -> None:
        self._counts: Counter[Key] = Counter()
        """The counts, keyed by each cluster's permanent number, which survives merges."""
        self._new: Counter[Key] = Counter()
        """The counts since the last call of `present`, by current cluster number."""

    def note(self, events: Iterable[ClusterEvent]) -> None:
        for event in events:
            labels = _LABELS[event.kind](event.fact) if event.kind in _LABELS else ()
            amount = _AMOUNTS[event.kind](event.fact) if event.kind in _AMOUNTS else 1
            self._new[event.kind, event.cluster, labels] += amount

    def present(self, clusters: Sequence[ClusterState]) -> Counter[Key]:
        """Return a copy of the counts, keyed by current cluster number."""
        kept = {cluster.number: min(cluster.parts) for cluster in clusters}
        for (kind, number, labels), times in self._new.items():
            self._counts[kind, kept.get(number, number), labels] += times
        self._new.clear()
        numbers = {part: cluster.number for cluster in clusters for part in cluster.parts}
        found: Counter[Key] = Counter()
        for (kind, part, labels), times in self._counts.items():
            if part in numbers:
                found[kind, numbers[part], labels] += times
        return found
