"""Detect established connections that stall while new ones work, because a firewall or NAT lost their state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import LinkFault, Unreached
    from raft_dissect.cluster.network.evidence import Evidence


def with_forgotten(
    faults: Sequence[LinkFault], signs: Sequence[Unreached], evidence: Evidence
) -> tuple[LinkFault, ...]:
    """Return the link faults, with both directions marked `forgotten` if a link provably lost its connection state."""
    proven = [sign for sign in signs if faults and _is_bypassed(sign, evidence)]
    return tuple(
        fault._replace(kind="forgotten")
        if fault.kind in ("blocked", "mtu") and any(_belongs_to(sign, fault) for sign in proven)
        else fault
        for fault in faults
    )


def _is_bypassed(sign: Unreached, evidence: Evidence) -> bool:
    """Whether a small segment was never acknowledged, although a new connection to the same port worked meanwhile."""
    if sign.kind != "unacknowledged" or sign.ended or (sign.size or 0) >= thresholds.LARGE_SEGMENT:
        return False
    meanwhile = sign.place.time_ns + thresholds.TOGETHER_NS, sign.last.time_ns - thresholds.TOGETHER_NS
    return evidence.at_port(sign.receiver, "greeted", sign.sender).within(*meanwhile) is not None


def _belongs_to(sign: Unreached, fault: LinkFault) -> bool:
    is_same_link = {sign.sender, sign.receiver} == {fault.sender, fault.receiver}
    return is_same_link and sign.place <= fault.last and fault.place <= sign.last
