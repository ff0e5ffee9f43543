"""Recognize trouble that comes and goes. A quiet moment between two episodes is no evidence of health."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import FAILING_NS, RECURRING_NS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import ClusterFacts

Period = tuple[int, int]
"""A start and an end, in nanoseconds."""
LEAST_EPISODES = 3


def recurring(periods: Iterable[Period], facts: ClusterFacts) -> list[Period]:
    """Return the latest episodes of some trouble; none if they are too few, or if two more should have followed.

    Periods belong to one episode unless the cluster worked in between, for several heartbeats.
    """
    apart_ns, end_ns = max(FAILING_NS, facts.timing.following_ns), facts.end.time_ns if facts.end else 0
    episodes: list[Period] = []
    for first, last in sorted(period for period in periods if end_ns - period[1] <= RECURRING_NS):
        if episodes and first - episodes[-1][1] < apart_ns:
            episodes[-1] = episodes[-1][0], max(last, episodes[-1][1])
        else:
            episodes.append((first, last))
    return episodes if len(episodes) >= LEAST_EPISODES and may_recur(episodes, end_ns) else []


def may_recur(episodes: Sequence[Period], now_ns: int) -> bool:
    """Whether the latest of some episodes ended within two of their mean intervals before `now_ns`."""
    interval_ns = (episodes[-1][0] - episodes[0][0]) / max(len(episodes) - 1, 1)
    return now_ns - episodes[-1][1] <= 2 * interval_ns
