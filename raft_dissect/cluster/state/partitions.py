"""Determine which server a blocked link cuts off from the cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.merged_files import end_of_file
from raft_dissect.cluster.timing import SLOWEST

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, LinkFault, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.observer import Observers
    from raft_dissect.values import Place


def cut_off(facts: ClusterFacts, observers: Observers, evidence: Evidence) -> Iterator[Episode]:
    """Yield an episode for each blocked link, attributed to the server that the link cuts off from the cluster."""
    blocked = [fault for fault in facts.link_faults if fault.stops_raft]
    for fault in blocked:
        until = fault.ended or evidence.end
        concurrent = [
            other for other in blocked if other.place <= until and (other.ended or evidence.end) >= fault.place
        ]
        hub = _hub(fault, concurrent)
        # A capturing server whose own packets are lost cannot distinguish its isolation from a failure of its peers.
        is_ambiguous = (
            hub is not None
            and _may_be_observer(hub, facts, evidence)
            and observers.may_lose_packets(hub, _peers(hub, concurrent), fault.place, until)
        )
        is_alone = hub is not None and _is_alone(hub, concurrent, evidence)
        if is_ambiguous and (is_alone or facts.acting_leader(until.time_ns) is None):
            peer = fault.receiver if fault.sender == hub else fault.sender
            yield Episode(peer, attempts("link unanswered"), fault.place, fault.place, fault.ended, "isolated")
            continue
        name = hub if is_alone else _without_leader(fault, hub, facts, evidence)
        if name is not None and not (is_ambiguous and name == hub):
            unwatched = fault.ended if fault.may_continue and end_of_file(fault.last, evidence) else None
            ended = None if unwatched else fault.ended or _follows_another(name, fault, facts, evidence)
            is_untested = fault.may_be_overflow and name == fault.receiver
            outcomes = attempts("host answered" if is_untested else "link unanswered", "observer answered")
            yield Episode(name, outcomes, fault.place, fault.place, ended, unwatched=unwatched)


def _may_be_observer(name: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether the capture was taken at a server, or shows no traffic between members that does not involve it."""
    if facts.vantage is not None:
        return name == facts.vantage
    return all(name in contact[:2] for contact in evidence.contacts)


def _peers(name: ServerName, faults: Iterable[LinkFault]) -> set[ServerName]:
    return {end for f in faults if name in (f.sender, f.receiver) for end in (f.sender, f.receiver)} - {name}


def _hub(fault: LinkFault, concurrent: Sequence[LinkFault]) -> ServerName | None:
    """Return the endpoint of a blocked link that has lost more peers than the other endpoint; None if they are tied."""
    lost = {name: len(_peers(name, concurrent)) for name in (fault.sender, fault.receiver)}
    return max(lost, key=lost.__getitem__) if len(set(lost.values())) > 1 else None


def _is_alone(name: ServerName, concurrent: Sequence[LinkFault], evidence: Evidence) -> bool:
    """Whether a server exchanged no traffic with any other member after its links failed."""
    own = [fault for fault in concurrent if name in (fault.sender, fault.receiver)]
    first_ns = max(fault.place for fault in own).time_ns + thresholds.TOGETHER_NS
    last_ns = min(fault.ended or evidence.end for fault in own).time_ns - thresholds.RETRY_NS * any(
        f.ended for f in own
    )
    others = {end for contact in evidence.contacts if name in contact[:2] for end in contact[:2]} - _peers(name, own)
    return not any(
        (evidence.at_port(name, "served", other) | evidence.raft_from(other, name)).within(first_ns, last_ns)
        or evidence.at_port(other, "served", name).within(first_ns, last_ns)
        for other in others - {name}
    )


def _without_leader(
    fault: LinkFault, hub: ServerName | None, facts: ClusterFacts, evidence: Evidence
) -> ServerName | None:
    """Return the endpoint of a blocked link that lost its leader or its leadership; None if that is unknown."""
    ends, until = {fault.sender, fault.receiver}, fault.ended or evidence.end
    before, after = _leader_until(facts, fault.place), _leader_until(facts, until)
    leads = after is not None and until.time_ns - after.last.time_ns <= evidence.timing.following_ns
    # A switch floods the packets for a host whose link is down, but not those that it gets while the link is up.
    is_overheard = facts.vantage is not None and facts.vantage not in ends
    if is_overheard and after is not None and after.leader == fault.receiver and not fault.is_unsent:
        return None  # neighbour requests, in contrast, are broadcast whichever end is at fault
    if after is not None and leads and after.leader in ends:
        # A leader that has lost all its followers keeps sending until it steps down, after two election timeouts.
        # What it does once the link has recovered says nothing about its other links before that.
        others = {link.sender for link in evidence.links(after.leader)} - ends
        since_ns = fault.place.time_ns + thresholds.TOGETHER_NS
        is_answered = any(evidence.raft_from(other, after.leader).within(since_ns, until.time_ns) for other in others)
        assumed = facts.election_timeout_seconds if facts.estimated else SLOWEST
        longest_timeout = facts.election_timeout_bounds[1] or assumed
        # A former leader's last requests are retransmitted, so the first one in a late capture proves nothing.
        stays = min(after.last, until).time_ns - max(since_ns, after.first.time_ns) > 2e9 * longest_timeout
        return (ends - {after.leader}).pop() if is_answered or stays else None
    if before is not None and leads and before.leader in ends:
        if hub is None and before.leader == facts.vantage and before.last < fault.place:
            return None  # it had stopped sending on all its links, which one blocked link does not explain
        return (ends - {before.leader}).pop() if _kept_its_quorum(before, fault, evidence) else before.leader
    return None if hub in (None, facts.vantage) or leads or is_overheard else (ends - {hub}).pop()


def _kept_its_quorum(leader: Leadership, fault: LinkFault, evidence: Evidence) -> bool:
    """Whether other followers kept responding to a leader well after one of its links had failed."""
    others = {link.sender for link in evidence.links(leader.leader)} - {fault.sender, fault.receiver}
    since_ns = fault.place.time_ns + thresholds.TOGETHER_NS
    responses = (evidence.raft_from(other, leader.leader) for other in others)
    starts = filter(None, (activity.sustained_from(since_ns, thresholds.TOGETHER_NS) for activity in responses))
    return any(start.time_ns + thresholds.TOGETHER_NS <= leader.last.time_ns for start in starts)


def _leader_until(facts: ClusterFacts, place: Place) -> Leadership | None:
    begun = (leadership for leadership in facts.leaders if leadership.first <= place)
    return max(begun, key=lambda leadership: (leadership.term, leadership.first), default=None)


def _follows_another(name: ServerName, fault: LinkFault, facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the packet at which a server began to follow a new leader that it can reach without the blocked link."""
    leader = _leader_until(facts, evidence.end)
    if leader is None or leader.first < fault.place or leader.leader in (fault.sender, fault.receiver):
        return None
    responding = evidence.raft_from(name, leader.leader).sustained_from(leader.first.time_ns, thresholds.BLOCKED_NS)
    return responding and leader.first
