"""Detect blocked links between servers, and combine them with the lossy ones.

A link counts as blocked only while the receiver's host is demonstrably up. If the host is silent, failed attempts to
reach it are recorded as an absence of the server instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import LinkFault
from raft_dissect.cluster.state.forgotten import with_forgotten
from raft_dissect.cluster.state.hosts import lacks_address
from raft_dissect.cluster.state.intermittent import is_intermittent
from raft_dissect.cluster.state.losses import is_lossy, lossy_links
from raft_dissect.cluster.state.merged_files import end_of_file, is_outdated, with_unseen_past
from raft_dissect.cluster.state.outages import (
    SUSTAINED_NS,
    Outage,
    are_large,
    attempt_count,
    is_awaited,
    is_in_backoff,
    is_overtaken,
    is_rare,
    is_size_unknown,
    is_timeout,
    proof_of_delivery,
    since_reboot,
)
from raft_dissect.cluster.state.overheard import until_overheard

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import (
        ClusterFacts,
        LinkFaultKind,
        Rebinding,
    )
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence


def link_faults(facts: ClusterFacts, failed: Sequence[Outage], evidence: Evidence) -> tuple[LinkFault, ...]:
    """Return the faults of links in chronological order. A link needs a route, and two addresses that are certain."""
    failed = [outage for outage in failed if not any(_is_unrouted(outage, facts, view) for view in facts.hosts)]
    failed = [since_reboot(outage, evidence) if outage.is_up else outage for outage in failed]
    losses = lossy_links(facts, evidence)
    blocked = [until_overheard(fault, facts, evidence) for fault in _blocked_links(facts, failed, losses, evidence)]
    blocked = [_until_untested(fault, facts, evidence) for fault in blocked]
    blocked = [fault._replace(kind="blocked") if _may_lack_acks(fault, blocked) else fault for fault in blocked]
    found = (*losses, *blocked)
    found = tuple(fault._replace(is_selective=True) if _passes_probes(fault, facts) else fault for fault in found)
    doubts = [with_unseen_past(rebinding, evidence) for rebinding in facts.rebindings]
    faults = [fault for fault in found if not any(_is_misaddressed(fault, doubt) for doubt in doubts)]
    return tuple(sorted(with_forgotten(faults, facts.unreached, evidence), key=lambda fault: fault.place))


def _until_untested(fault: LinkFault, facts: ClusterFacts, evidence: Evidence) -> LinkFault:
    """End a fault with its last evidence, if the sender's host has since stopped the attempts, or their file ended."""
    cut = end_of_file(fault.last, evidence)
    is_unseen = cut is not None and is_outdated(cut, evidence.end)
    is_unsent = any(view.server == fault.sender and fault.receiver in view.attempts.unsent for view in facts.hosts)
    return (
        fault._replace(ended=fault.last, may_continue=True) if (is_unsent or is_unseen) and not fault.ended else fault
    )


def _may_lack_acks(fault: LinkFault, faults: Iterable[LinkFault]) -> bool:
    """Whether large segments fail while small ones are lost in the other direction. No MTU explains both."""
    reverse = (other for other in faults if other[:2] == (fault.receiver, fault.sender) and other.kind == "blocked")
    small = (other for other in reverse if 0 < (other.size or 0) < thresholds.LARGE_SEGMENT)
    return fault.kind == "mtu" and any(other.place <= fault.last and fault.place <= other.last for other in small)


def _passes_probes(fault: LinkFault, facts: ClusterFacts) -> bool:
    """Whether one end of a link that still fails got a response to a probe of the other, made during the fault."""
    since_ns = fault.place.time_ns + thresholds.HANDSHAKE_NS
    views = (view for view in facts.hosts if view.server in fault[:2] and view.place.time_ns >= since_ns)
    is_answered = any(view.responds(end) for view in views for end in fault[:2] if end != view.server)
    return is_answered and fault.ended is None and fault.kind != "loss" and not fault.is_intermittent


def _is_unrouted(outage: Outage, facts: ClusterFacts, view: HostView) -> bool:
    """Whether a host lacks the carrier, the route or the address for a link. It then looks as if it had a firewall."""
    ends = outage.sender, outage.receiver
    if view.server not in ends:
        return False
    if (
        view.had_no_link(outage.first)
        and outage.last.time_ns < view.link_outages[-1][1].time_ns + thresholds.BACKOFF_NS
    ):
        return True  # failures that go on for longer have a cause of their own
    peers, restored = view.missing_routes.peers, view.missing_routes.ended
    if restored is not None and (outage.ended is not None or outage.last < restored):
        return outage.first < restored and any(end in peers for end in ends)
    return outage.ended is None and (any(end in view.unreachable for end in ends) or lacks_address(facts, view))


def _blocked_links(
    facts: ClusterFacts, found: Sequence[Outage], losses: Sequence[LinkFault], evidence: Evidence
) -> Iterator[LinkFault]:
    """Yield a fault for each outage towards a host that was up."""
    # A process that has stopped reading has stopped accepting too, and the kernel drops SYNs once its backlog is full.
    stuck = {failure.receiver for failure in facts.unreached if failure.kind == "untaken"}
    for outage in (outage for outage in found if outage.is_up and evidence.sees_tcp):
        if rejections := outage.of_kind("rejected"):
            first = rejections[0]
            yield _fault(outage, "rejected", evidence)._replace(
                times=attempt_count(rejections),
                by=first.by,
                is_reset=first.is_reset,
                is_by_receiver=first.by in evidence.hosts(outage.receiver),
            )
        elif (
            outage.receiver not in stuck
            and _is_blocked(outage, found, evidence)
            and not _is_random_loss(outage, losses, facts, evidence)
        ):
            fault = _fault(outage, _kind(outage, evidence), evidence)
            if is_intermittent(outage, found, evidence):
                kind = "blocked" if fault.kind == "mtu" else fault.kind
                yield fault._replace(kind=kind, is_intermittent=True, is_selective=False)
            else:
                yield fault._replace(may_be_overflow=_may_be_overflow(outage, found, evidence))


def _is_blocked(outage: Outage, others: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether so much was lost that neither a few unlucky segments nor a wait for the receiver's window explain it."""
    until, connects = outage.ended or evidence.end, outage.of_kind("unanswered")
    is_given_up = connects == outage.failures and not _is_mutual(outage, others)
    if (outage.ended or is_given_up) and not (_failed_repeatedly(outage, evidence) or is_awaited(outage, evidence)):
        return False
    is_abandoned = outage.ended and not connects and not any(failure.ended for failure in outage.failures)
    if is_abandoned and evidence.drops.within(outage.first.time_ns, until.time_ns):
        return False  # a new connection ended it, and the capture may have dropped earlier ones that worked
    return until.time_ns - outage.first.time_ns >= _least_ns(outage, others, evidence) and (
        attempt_count(connects) >= thresholds.MIN_REFUSALS
        or not _raft_flows(outage, evidence)
        or _loses_only_large(outage, evidence)
    )


def _loses_only_large(outage: Outage, evidence: Evidence) -> bool:
    """Whether large segments have failed for longer than random loss explains, while later ones were acknowledged.

    A follower's Raft messages are small, so only its clients' requests show that.
    """
    first_ns, failed_ns = outage.first.time_ns, outage.last_failure_ns(evidence.end)
    selective = evidence.at_port(outage.receiver, "selective", outage.sender)
    is_lasting = failed_ns - first_ns >= thresholds.LOSSY_STALL_NS
    return is_lasting and selective.within(first_ns, failed_ns) is not None and _kind(outage, evidence) == "mtu"


def _is_random_loss(outage: Outage, losses: Sequence[LinkFault], facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether an outage is on a lossy link, or is short and at a server with several lossy links."""
    ends, until = {outage.sender, outage.receiver}, outage.ended or evidence.end
    if is_lossy(losses, ends, outage.first, until):
        return True
    return until.time_ns - outage.first.time_ns < thresholds.LOSSY_STALL_NS and any(
        len({frozenset(loss[:2]) for loss in losses if is_lossy([loss], {end}, outage.first, until)}) > 1
        or any(view.server == end and len(view.lossy_peers) > 1 for view in facts.hosts)
        for end in ends
    )


def _fault(outage: Outage, kind: LinkFaultKind, evidence: Evidence) -> LinkFault:
    size = min(failure.size or 0 for failure in outage.failures)
    return LinkFault(
        sender=outage.sender,
        receiver=outage.receiver,
        kind=kind,
        place=outage.first,
        last=outage.last,
        ended=outage.ended,
        times=attempt_count(outage.failures),
        size=None if kind == "mtu" and not are_large(outage.failures) else size or None,
        raft_flows=_raft_flows(outage, evidence),
        is_selective=_is_selective(outage, evidence),
        is_unsent=all(lost.kind in ("unresolved", "unreachable") and not lost.by for lost in outage.failures),
        is_size_unknown=is_size_unknown(outage.failures),
    )


def _may_be_overflow(outage: Outage, others: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether only SYNs failed, to a host that exchanges keep-alives, while its process neither sent nor dialled."""
    name = outage.receiver
    if not all(map(is_timeout, outage.failures)) or any(other.sender == name for other in others):
        return False
    dialled = (held for client, _, route in evidence.visits if client == name for held in route.open)
    shared = (held for *ends, route in evidence.visits if name in ends for held in route.open)
    failed_ns = outage.last_failure_ns(evidence.end)
    is_kept_alive = any(held.found and held.is_acknowledged and held.client_ns <= failed_ns for held in shared)
    if not is_kept_alive or any(held.found is None for held in dialled):
        return False
    working = evidence.raft_from(name) | evidence.requests_from(name) | evidence.at_port(name, "served")
    return working.last_until(failed_ns) is None


def _is_selective(outage: Outage, evidence: Evidence) -> bool:
    """Whether a connection between the two hosts got a response, or kept carrying data, while the attempts failed."""
    connects = outage.of_kind("unanswered")
    # What worked before the first SYN shows nothing about it: a flapping link may have failed again since.
    first_ns = (connects[0].place if connects else outage.first).time_ns + thresholds.IN_FLIGHT_NS
    # The link may have recovered long before the last retransmission, but not before the last SYN.
    last = max((failure.last for failure in connects), default=outage.first)
    last_ns = last.time_ns - thresholds.TOGETHER_NS if outage.ended else evidence.end.time_ns
    dropped = evidence.drops.within(first_ns - thresholds.RETRY_NS, last_ns)
    if dropped is not None:  # retransmitted data looks new after a gap in the capture
        last_ns = dropped.time_ns
    if (dropped and last_ns <= first_ns) or _has_vanished_since(outage, evidence):
        return False
    sender, receiver = outage.sender, outage.receiver
    served = evidence.fresh_responses(sender, receiver).within(first_ns, last_ns)
    # The sender's own response may be lost like its attempts. Only the next request shows that it has arrived.
    request = served and evidence.at_port(sender, "sent", receiver).first_from(served.time_ns + 1)
    if request and (dropped is None or request < dropped):
        return True
    refused = evidence.at_port(receiver, "refused", sender) | evidence.at_port(sender, "refused", receiver)
    answered = evidence.fresh_responses(receiver, sender) | refused
    return answered.within(first_ns, last_ns) is not None or (not dropped and _raft_flows(outage, evidence))


def _has_vanished_since(outage: Outage, evidence: Evidence) -> bool:
    """Whether the receiver's host has fallen silent in mid-connection since, as on a flapping link."""
    heard = evidence.packets(outage.receiver).last_until(evidence.end.time_ns) or outage.first
    stalled = (
        lost for lost in outage.of_kind("unacknowledged") if not lost.ended and lost.place > heard > outage.first
    )
    return any(lost.times >= thresholds.MIN_REFUSALS for lost in stalled)


def _failed_repeatedly(outage: Outage, evidence: Evidence) -> bool:
    """Whether several attempts failed. A last retransmission that was acknowledged does not count."""
    failed = sum(failure.times - (failure.ended is not None) for failure in outage.failures)
    first = outage.failures[0]
    is_backed_off = first.times > 1 and first.ended is None and is_rare(first)
    return failed >= thresholds.MIN_REFUSALS or is_backed_off or is_in_backoff(first, evidence)


def _is_mutual(outage: Outage, others: Iterable[Outage]) -> bool:
    reverse = (other for other in others if other[:2] == (outage.receiver, outage.sender) and other.is_up)
    return any(other.overlaps(outage.first.time_ns, outage.last.time_ns) for other in reverse)


def _least_ns(outage: Outage, others: Sequence[Outage], evidence: Evidence) -> int:
    """Return how long a link must fail to count as blocked.

    Random loss rarely stalls both directions at once, but it does stall one connection while others work.
    """
    if _is_mutual(outage, others):
        return thresholds.GONE_NS
    if len(outage.failures) == 1 and (
        _is_one_stall(outage, others, evidence) or _has_other_losses(outage, others, evidence)
    ):
        return thresholds.LOSSY_STALL_NS
    served = evidence.at_port(outage.receiver, "served", outage.sender)
    selective = evidence.at_port(outage.receiver, "selective", outage.sender)
    first_ns, last_ns = outage.first.time_ns, outage.last.time_ns
    is_passable = served.within(first_ns + thresholds.IN_FLIGHT_NS, last_ns) or selective.within(first_ns, last_ns)
    return thresholds.LOSSY_STALL_NS if is_passable and _kind(outage, evidence) == "blocked" else thresholds.BLOCKED_NS


def _is_one_stall(outage: Outage, others: Iterable[Outage], evidence: Evidence) -> bool:
    """Whether one connection was slow to open, while others on its link worked, or nothing else failed."""
    period, failure = (outage.first.time_ns, outage.last.time_ns), outage.failures[0]
    if not is_timeout(failure):
        return False
    if failure.ended is None:
        accepted = evidence.at_port(outage.receiver, "accepted", outage.sender)
        return accepted.within(period[0] + thresholds.TOGETHER_NS, period[1]) is not None
    return _is_selective(outage, evidence) or not any(other.overlaps(*period) for other in others if other != outage)


def _has_other_losses(outage: Outage, others: Iterable[Outage], evidence: Evidence) -> bool:
    """Whether the receiver repeatedly lost single segments shortly before an outage, or during it."""
    until = outage.last if outage.ended else evidence.end  # the retransmission that ends it is no other loss
    around = range(outage.first.time_ns - thresholds.VANISHED_NS, until.time_ns - thresholds.TOGETHER_NS)
    long = (other for other in others if other.last.time_ns - other.first.time_ns >= thresholds.GONE_NS)
    if any(other is not outage and other.overlaps(around.start, around.stop) for other in long):
        return False  # an outage also causes retransmissions
    lost = (loss.place.time_ns for route in evidence.routes(outage.receiver) for loss in route.losses)
    return len({time_ns // thresholds.TOGETHER_NS for time_ns in lost if time_ns in around}) > 1


def _raft_flows(outage: Outage, evidence: Evidence) -> bool:
    """Whether Raft traffic was delivered throughout, so that only other connections failed."""
    flows = proof_of_delivery(outage.sender, outage.receiver, evidence)
    first_ns = max(outage.first.time_ns, evidence.first_ns + evidence.timing.pause_ns)  # when a message is first due
    until_ns = min(
        outage.last.time_ns + SUSTAINED_NS, evidence.end.time_ns - max(SUSTAINED_NS, evidence.timing.pause_ns)
    )
    return all(next(flow.gaps(first_ns, max(until_ns, first_ns)), None) is None for flow in flows)


def _kind(outage: Outage, evidence: Evidence) -> LinkFaultKind:
    if outage.of_kind("unanswered"):
        return "filtered"
    if _loses_at_random(outage, evidence):
        return "blocked"
    if not are_large(outage.failures):
        return "mtu" if is_overtaken(outage, evidence) else "blocked"
    receiver, sender = outage.receiver, outage.sender
    small = evidence.at_port(receiver, "accepted", sender) | evidence.at_port(receiver, "selective", sender)
    # A small packet after the last failure may only show that the link recovered while TCP waited to retransmit.
    until_ns = outage.last_failure_ns(evidence.end)
    if outage.ended is None and attempt_count(outage.failures) <= thresholds.MIN_REFUSALS:
        until_ns = evidence.end.time_ns  # the outage predates the capture, and retransmissions have become rare
    return "mtu" if small.within(outage.first.time_ns, until_ns) else "blocked"


def _loses_at_random(outage: Outage, evidence: Evidence) -> bool:
    """Whether a retransmission succeeded on a link around its ongoing outage. One that exceeds the MTU never does."""
    sender, receiver = outage.sender, outage.receiver
    losses = [loss for route in evidence.routes(receiver, sender) for loss in route.losses if loss.by_client]
    losses += [loss for route in evidence.routes(sender, receiver) for loss in route.losses if not loss.by_client]
    period = range(outage.first.time_ns - thresholds.RETRY_NS, outage.last.time_ns)
    return outage.ended is None and any(loss.place.time_ns in period for loss in losses)


def _is_misaddressed(fault: LinkFault, rebinding: Rebinding) -> bool:
    is_involved = fault.sender in rebinding.servers or fault.receiver in rebinding.servers
    return is_involved and fault.place <= rebinding.last and fault.last >= rebinding.first
