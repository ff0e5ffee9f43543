"""What the neighbour requests of other hosts prove. The requests are broadcast, but the replies are not.

A host repeats its requests if their target is gone, but also if it receives nothing, or if it monitors its link.

Invariant: a requester is judged by what it did during its requests, so that its recovery changes no past verdict.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import RETRY_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, LinkFault, Unreached
    from raft_dissect.cluster.network.evidence import Evidence


def without_overheard(facts: ClusterFacts, evidence: Evidence) -> tuple[Unreached, ...]:
    """Return the failures without the other hosts' neighbour requests that say nothing about their target."""
    return tuple(lost for lost in facts.unreached if not _is_inconclusive(lost, facts, evidence))


def until_overheard(fault: LinkFault, facts: ClusterFacts, evidence: Evidence) -> LinkFault:
    """End a fault between two other hosts with its last neighbour request, once the requests have stopped."""
    is_elsewhere = fault.is_unsent and facts.vantage not in (None, fault.sender, fault.receiver)
    has_stopped = evidence.end.time_ns - fault.last.time_ns >= RETRY_NS
    if fault.ended or not (is_elsewhere and has_stopped) or evidence.drops.first_from(fault.last.time_ns):
        return fault
    return fault._replace(ended=fault.last, may_continue=True)


def _is_inconclusive(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    if lost.kind != "unresolved" or facts.vantage is None or lost.sender in (facts.vantage, lost.receiver):
        return False
    if evidence.ignored_by(lost.sender, lost.place.time_ns - RETRY_NS, lost.last.time_ns):
        return not lost.alive or _may_be_monitoring(lost, facts, evidence)
    return not lost.alive and _may_miss_replies(lost, facts, evidence)


def _may_be_monitoring(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether nothing else is wrong with a requester that repeats even the requests that were answered."""
    name, leadership = lost.sender, facts.acting_leader(lost.last.time_ns)
    if evidence.raft_from(name).within(lost.last.time_ns - evidence.timing.pause_ns, lost.last.time_ns):
        return True
    if outcomes := {probe.outcome for view in facts.hosts for probed, probe in view.probes if probed == name}:
        return outcomes == {"responded"}
    is_failing = any(
        other.receiver == name or (other.sender == name and other.kind != lost.kind) for other in facts.unreached
    )
    return not is_failing and leadership is not None and leadership.leader != facts.vantage


def _may_miss_replies(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a requester also fails to resolve a running host, or nothing shows that its link works."""
    since_ns = lost.place.time_ns - RETRY_NS
    concurrent = (other for other in facts.unreached if other.last.time_ns >= since_ns and other.place <= lost.last)
    others = [other for other in concurrent if other != lost]
    if any(other.sender == lost.sender and other.kind == "unresolved" and other.alive for other in others):
        return True
    is_confirmed = any(other.receiver == lost.receiver for other in others)
    return not is_confirmed and not evidence.packets(lost.sender).within(since_ns, lost.last.time_ns)
