"""What the neighbour requests of other hosts prove. The requests are broadcast, but the replies are not.

A host repeats its requests if their target is gone, but also if it receives nothing, or if it monitors its link.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import RETRY_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence


def without_overheard(facts: ClusterFacts, evidence: Evidence) -> tuple[Unreached, ...]:
    """Return the failures without the other hosts' neighbour requests that say nothing about their target."""
    return tuple(lost for lost in facts.unreached if not _is_inconclusive(lost, facts, evidence))


def _is_inconclusive(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    if lost.kind != "unresolved" or facts.vantage is None or lost.sender in (facts.vantage, lost.receiver):
        return False
    if evidence.ignored_by(lost.sender, lost.place.time_ns - RETRY_NS):
        return not lost.alive or _reaches(lost, facts.vantage, facts, evidence)
    return not lost.alive and _may_miss_replies(lost, facts, evidence)


def _reaches(lost: Unreached, observer: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a requester kept working with the observer, and so repeats its requests only to monitor its link."""
    messages = evidence.raft_from(lost.sender, observer)
    is_sending = messages.sustained_from(lost.place.time_ns, evidence.timing.pause_ns) is not None
    is_recent = messages.first_from(lost.last.time_ns - evidence.timing.pause_ns) is not None
    return (is_sending and is_recent) or any(view.responds(lost.sender) for view in facts.hosts)


def _may_miss_replies(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a requester also fails to resolve a running host, or nothing shows that its link works."""
    since_ns = lost.place.time_ns - RETRY_NS
    concurrent = (other for other in facts.unreached if other.last.time_ns >= since_ns and other.place <= lost.last)
    others = [other for other in concurrent if other != lost]
    if any(other.sender == lost.sender and other.kind == "unresolved" and other.alive for other in others):
        return True
    is_confirmed = any(other.receiver == lost.receiver for other in others)
    return not is_confirmed and not evidence.packets(lost.sender).first_from(since_ns)
