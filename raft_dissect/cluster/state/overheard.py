"""What the packets between other hosts prove. The capture gets some requests, but none of the replies.

Neighbour requests are broadcast. A host repeats them if their target is gone, but also if it receives nothing, or if it
monitors its link. A switch floods the segments for a MAC address that it has forgotten, until their receiver replies.

Invariant: a requester is judged by what it did during its requests, so that its recovery changes no past verdict.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import RETRY_NS, ROLES_NS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, LinkFault, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.outages import Outage
    from raft_dissect.values import Place


def without_overheard(facts: ClusterFacts, evidence: Evidence) -> tuple[Unreached, ...]:
    """Return the failures without the other hosts' packets that say nothing about their target."""
    conclusive = (lost for lost in facts.unreached if not _is_inconclusive(lost, facts, evidence))
    return tuple(lost for lost in conclusive if not may_be_flooded(lost, facts, evidence))


def may_be_flooded(lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether one segment is all that has failed, in a capture that may have been taken at a third server."""
    if (lost.kind, lost.times) != ("unacknowledged", 1) or not _may_be_at_only_peer(lost, lost.place, facts, evidence):
        return False
    return all(other == lost for other in facts.unreached if other.receiver == lost.receiver)


def _may_be_at_only_peer(link: Outage | Unreached, until: Place, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether just one third server responds to the sender of a link. A capture there looks like the sender's own."""
    name = link.sender
    if evidence.is_traced(name) or facts.hosts:
        return False
    senders = {found.sender for found in evidence.links(name) if found.receiver == name}
    peers = [peer for peer in senders if evidence.raft_from(peer, name).last_until(until.time_ns)]
    return len(peers) == 1 and link.receiver not in peers


def until_overheard(fault: LinkFault, facts: ClusterFacts, evidence: Evidence) -> LinkFault:
    """End a fault between two other hosts with its last neighbour request, once the requests have stopped."""
    is_elsewhere = fault.is_unsent and is_between_others(fault, facts.vantage)
    has_stopped = evidence.end.time_ns - fault.last.time_ns >= RETRY_NS
    if fault.ended or not (is_elsewhere and has_stopped) or evidence.drops.first_from(fault.last.time_ns):
        return fault
    return fault._replace(ended=fault.last, may_continue=True)


def is_between_others(link: Outage | LinkFault, vantage: ServerName | None) -> bool:
    """Whether the capture is known to have been taken at neither end of a link."""
    return vantage not in (None, link.sender, link.receiver)


def last_overheard(outage: Outage, facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the last attempt of an outage, if the next is overdue and the capture may not show its success.

    The products try even a spare twice a minute.
    """
    if evidence.end.time_ns - outage.last.time_ns <= ROLES_NS + RETRY_NS:
        return None
    is_elsewhere = is_between_others(outage, facts.vantage) or _may_be_at_only_peer(
        outage, evidence.end, facts, evidence
    )
    return outage.last if is_elsewhere else None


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
