"""Suppress findings that may be artifacts of capture drops. `cluster/state/drops.py` does the same for the facts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import FOLLOWING_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.diagnosis.findings import Finding

_FROM_MISSING_PACKETS = frozenset(
    {
        *("blocking_statement", "long_wait", "stale_clients", "handshakes_stalled"),
        *("server_stalls", "slow_leader_disk", "slow_disks", "slow_follower", "distant_servers", "slow_network"),
        *("slow_catch_up", "failed_snapshots", "failed_transfer", "election_storm", "vain_candidate", "slow_votes"),
        *("former_member", "unseen_voters", "one_sided"),
    }
)
"""Kinds of findings that are inferred from a late or missing response."""


def may_be_artifact(finding: Finding, evidence: Evidence) -> bool:
    """Whether a finding is inferred from missing packets, and the capture was dropping packets at the time."""
    if finding.kind not in _FROM_MISSING_PACKETS:
        return False
    places = (*finding.evidence, *filter(None, [finding.ended]))
    first_ns = min(places).time_ns if places else 0
    last_ns = max(places, default=evidence.end).time_ns
    return evidence.drops.within(first_ns - FOLLOWING_NS, last_ns + FOLLOWING_NS) is not None
