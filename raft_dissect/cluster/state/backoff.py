"""How long TCP's backoff can keep healthy peers away after an outage at the observer has ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.util.units import NEVER_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place


def reconnected_ns(begun: Place, evidence: Evidence) -> int:
    """Return when all peers would be back, if every host fell silent for long at `begun`; otherwise 0.

    An observer without a route sends nothing, so that its outage leaves no failed attempt.
    """
    gap = evidence.packets_of_others(()).gap_at(begun.time_ns + evidence.timing.pause_ns)
    if gap is None or gap.until is None or gap.until.time_ns - begun.time_ns < evidence.timing.campaign_ns:
        return 0
    return all_back_ns(begun, gap.until) if evidence.sees_tcp else 0


def all_back_ns(first: Place, ended: Place | None) -> int:
    """Return when all peers would be back, had an outage been the observer's. Backoff lasts as long as the fault."""
    if ended is None:
        return NEVER_NS
    backoff_ns = min(ended.time_ns - first.time_ns, thresholds.NEIGHBOUR_NS)
    return ended.time_ns + max(backoff_ns, thresholds.RETRY_NS)
