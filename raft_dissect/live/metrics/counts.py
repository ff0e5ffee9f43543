"""How often what happened in each cluster."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.cluster.facts import Election
    from raft_dissect.cluster.state.server_states import ClusterState
    from raft_dissect.events import ClusterEvent

Key = tuple[str, int, tuple[str, ...]]
"""A kind of event, the number of a cluster, and the labels behind that."""


def _vote(election: Election) -> str:
    return "pre_vote" if election.pre_vote else "vote"


_LABELS: dict[str, Callable[[Any], tuple[str, ...]]] = {
    "election_begun": lambda election: (_vote(election),),
    "election_ended": lambda election: (_vote(election), election.outcome),
    "rejection": lambda rejection: (rejection.kind, rejection.reason),
    "snapshot_ended": lambda snapshot: (snapshot.outcome,),
    "transfer_ended": lambda transfer: (transfer.outcome,),
}
"""By kind of event, from its fact; all others are counted without labels."""
_AMOUNTS: dict[str, Callable[[Any], int]] = {"snapshot_sent": lambda snapshot: snapshot.bytes or 0}
"""By kind of event: how much one of them counts, if not 1."""


class EventCounts:
    def __init__(self) -> None:
        self._counts: Counter[Key] = Counter()
        """Under numbers that clusters keep."""
        self._new: Counter[Key] = Counter()
        """Since it was last asked for: under the numbers that clusters have now."""

    def note(self, events: Iterable[ClusterEvent]) -> None:
        for event in events:
            labels = _LABELS[event.kind](event.fact) if event.kind in _LABELS else ()
            amount = _AMOUNTS[event.kind](event.fact) if event.kind in _AMOUNTS else 1
            self._new[event.kind, event.cluster, labels] += amount

    def present(self, clusters: Sequence[ClusterState]) -> Counter[Key]:
        """What was counted so far, of the clusters that there are now; who asks gets a copy."""
        kept = {one.number: min(one.parts) for one in clusters}
        for (kind, number, labels), times in self._new.items():
            self._counts[kind, kept.get(number, number), labels] += times
        self._new.clear()
        numbers = {part: one.number for one in clusters for part in one.parts}
        found: Counter[Key] = Counter()
        for (kind, part, labels), times in self._counts.items():
            if part in numbers:
                found[kind, numbers[part], labels] += times
        return found
