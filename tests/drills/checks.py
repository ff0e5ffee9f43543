"""Discard a recording in which more happened than the drill inflicted, because its truth would be incomplete.

The checks read only what the servers reported, never the captures or the diagnosis.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.drills.cluster import Answer, Cluster
    from tests.drills.plan import Plan
    from tests.drills.truth import Fault

_STALL_SECONDS = 2.0
"""A go-dqlite node polls itself at least twice a second. A longer gap is a stall that a capture shows as a hang."""


def check_bystanders(plan: Plan, cluster: Cluster, faults: Sequence[Fault], begin: float, end: float) -> None:
    """Raise OSError if a member without a fault stalled, or lost its leader for no reason, between two times."""
    if plan.scenario == "overload":
        return
    victims = {victim for fault in faults for victim in fault.victims}
    bystanders = {
        host: [answer for answer in cluster.answers(host) if begin <= answer.time <= end]
        for host in cluster.network.hosts
        if host not in victims
    }
    for host, answers in bystanders.items():
        times = [begin, *(answer.time for answer in answers), end]
        if plan.product.startswith("go-") and max(b - a for a, b in pairwise(times)) > _STALL_SECONDS:
            raise OSError(f"member {host} stalled by itself: the machine is too busy")
        if answers and _was_deposed(host, answers, victims):
            raise OSError(f"member {host} lost its leadership by itself: the machine is too busy")


def _was_deposed(host: int, answers: Sequence[Answer], victims: set[int]) -> bool:
    """Whether a leader stepped down although a majority of the voters had no fault."""
    return any(
        before.leader == host != after.leader and 2 * len(set(before.voters) - victims) > len(before.voters)
        for before, after in pairwise(answers)
    )
