"""Detect established connections that stall while others work, because a firewall or NAT lost their state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import LinkFault, Unreached
    from raft_dissect.cluster.network.evidence import Evidence


def with_forgotten(
    faults: Sequence[LinkFault], failures: Sequence[Unreached], evidence: Evidence
) -> tuple[LinkFault, ...]:
    """Return the link faults, with both directions marked `forgotten` if a link provably lost its connection state."""
    steady = [fault for fault in faults if not fault.is_intermittent]
    proven = [failure for failure in failures if steady and _is_bypassed(failure, evidence)]
    return tuple(
        fault._replace(kind="forgotten") if fault in steady and _is_forgotten(fault, steady, proven) else fault
        for fault in faults
    )


def _is_forgotten(fault: LinkFault, others: Sequence[LinkFault], bypassed: Sequence[Unreached]) -> bool:
    is_bypassed = fault.kind in ("blocked", "mtu") and any(_belongs_to(failure, fault) for failure in bypassed)
    return is_bypassed or any(_are_selective_both_ways(fault, other) for other in others)


def _is_bypassed(failure: Unreached, evidence: Evidence) -> bool:
    """Whether a small segment was never acknowledged, although the same port answered a new connection meanwhile."""
    is_small = failure.size is not None and failure.size < thresholds.LARGE_SEGMENT
    if failure.kind != "unacknowledged" or failure.ended or not is_small:
        return False
    since_ns = failure.place.time_ns - thresholds.TOGETHER_NS
    if evidence.at_port(failure.receiver, "selective", failure.sender).within(since_ns, failure.last.time_ns):
        return False  # later segments of the connection arrived, so nothing on the path has forgotten it
    meanwhile = failure.place.time_ns + thresholds.TOGETHER_NS, failure.last.time_ns - thresholds.TOGETHER_NS
    greeted = evidence.at_port(failure.receiver, "greeted", failure.sender)
    # A host without the server's process would reset the old connection too, if its segments got through.
    return (greeted | evidence.at_port(failure.receiver, "refused", failure.sender)).within(*meanwhile) is not None


def _are_selective_both_ways(fault: LinkFault, other: LinkFault) -> bool:
    """Whether segments keep being lost in both directions, although another connection between the hosts works."""
    is_mutual = fault[:2] == (other.receiver, other.sender) and fault.kind == other.kind == "blocked"
    return is_mutual and not (fault.ended or other.ended) and (fault.is_selective or other.is_selective)


def _belongs_to(failure: Unreached, fault: LinkFault) -> bool:
    is_same_link = {failure.sender, failure.receiver} == {fault.sender, fault.receiver}
    return is_same_link and failure.place <= fault.last and fault.place <= failure.last
