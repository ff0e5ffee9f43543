"""Detect blocked links between servers, and combine them with the lossy ones.

A link counts as blocked only while the receiver's host is demonstrably up. If the host is silent, failed attempts to
reach it are recorded as an absence of the server instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import LinkFault
from raft_dissect.cluster.state.forgotten import with_forgotten
from raft_dissect.cluster.state.hosts import lacks_address
from raft_dissect.cluster.state.losses import is_lossy, lossy_links
from raft_dissect.cluster.state.overheard import until_overheard

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import (
        ClusterFacts,
        LinkFaultKind,
        Rebinding,
        ServerName,
        Silence,
        Unreached,
        UnreachedKind,
    )
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.timing import Timing
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.observed.observations import EvidenceKind
    from raft_dissect.values import Place

_FAILURES = ("unanswered", "unacknowledged", "unresolved", "unreachable", "rejected")
_RESPONSES: tuple[EvidenceKind, ...] = ("accepted", "refused", "served")
_SUSTAINED_NS = 1_500_000_000
"""A TCP sender stalls within a second if it gets no ACKs, so sending new data for longer proves delivery."""


class Outage(NamedTuple):
    """A period in which one server's attempts to reach another failed."""

    sender: ServerName
    receiver: ServerName
    failures: tuple[Unreached, ...]
    ended: Place | None
    is_up: bool = False
    """Whether the receiver's host sent packets while attempts kept failing."""

    @property
    def first(self) -> Place:
        """The first failed attempt."""
        return self.failures[0].place

    @property
    def last(self) -> Place:
        """The last attempt."""
        return max(failure.last for failure in self.failures)

    def of_kind(self, kind: UnreachedKind) -> tuple[Unreached, ...]:
        """Return the failures of one kind."""
        return tuple(failure for failure in self.failures if failure.kind == kind)

    def last_failure_ns(self, end: Place) -> int:
        """Return the time of the last attempt that is known to have failed, if the capture ends at `end`."""
        return max(_last_failure_ns(failure, end) for failure in self.failures)

    def overlaps(self, first_ns: int, last_ns: int) -> bool:
        """Whether the outage overlaps the interval from `first_ns` to `last_ns`."""
        return self.first.time_ns <= last_ns and (self.ended is None or self.ended.time_ns >= first_ns)


def link_faults(facts: ClusterFacts, failed: Sequence[Outage], evidence: Evidence) -> tuple[LinkFault, ...]:
    """Return the faults of links in chronological order. A link needs a route, and two addresses that are certain."""
    failed = [outage for outage in failed if not any(_is_unrouted(outage, facts, view) for view in facts.hosts)]
    losses = lossy_links(facts, evidence)
    blocked = (until_overheard(fault, facts, evidence) for fault in _blocked_links(facts, failed, losses, evidence))
    found = (*losses, *blocked)
    found = tuple(fault._replace(is_selective=True) if _passes_probes(fault, facts) else fault for fault in found)
    faults = [fault for fault in found if not any(_is_misaddressed(fault, doubt) for doubt in facts.rebindings)]
    return tuple(sorted(with_forgotten(faults, facts.unreached, evidence), key=lambda fault: fault.place))


def _passes_probes(fault: LinkFault, facts: ClusterFacts) -> bool:
    """Whether one end of a link that still fails got a response to a probe of the other, made during the fault."""
    since_ns = fault.place.time_ns + thresholds.HANDSHAKE_NS
    views = (view for view in facts.hosts if view.server in fault[:2] and view.place.time_ns >= since_ns)
    is_answered = any(view.responds(end) for view in views for end in fault[:2] if end != view.server)
    return is_answered and fault.ended is None and fault.kind != "loss"


def _is_unrouted(outage: Outage, facts: ClusterFacts, view: HostView) -> bool:
    """Whether a host lacks the route or the address for a link. It then looks as if it had a firewall."""
    ends = outage.sender, outage.receiver
    if view.server not in ends:
        return False
    peers, restored = view.missing_routes.peers, view.missing_routes.ended
    if restored is not None and (outage.ended is not None or outage.last < restored):
        return outage.first < restored and any(end in peers for end in ends)
    return outage.ended is None and (any(end in view.unreachable for end in ends) or lacks_address(facts, view))


def without_listen_overflows(failures: Sequence[Unreached], evidence: Evidence) -> tuple[Unreached, ...]:
    """Omit the SYNs that a hung process explains: the kernel accepts connections until the listen backlog is full.

    They test neither the host nor the link, unless other packets to that host fail too.
    """
    failing = {lost.receiver for lost in failures if lost.kind in _FAILURES and not _is_timeout(lost)}
    return tuple(
        lost
        for lost in failures
        if lost.receiver in failing or not (_is_timeout(lost) and _had_stalled(lost, evidence))
    )


def _is_timeout(failure: Unreached) -> bool:
    return failure.kind == "unanswered"


def _had_stalled(failure: Unreached, evidence: Evidence) -> bool:
    """Whether a server had left the handshakes of accepted connections unanswered for seconds before a failure."""
    name, first_ns = failure.receiver, failure.place.time_ns
    stalled = evidence.at_port(name, "stalled")
    if stalled.last_until(first_ns) is None:
        return False
    worked = (evidence.raft_from(name) | evidence.at_port(name, "served")).last_until(first_ns)
    first = stalled.within(worked.time_ns + 1 if worked else 0, first_ns)
    # A firewall can interrupt one handshake, but lets no later connection through.
    return bool(first and evidence.at_port(name, "accepted").within(first.time_ns + thresholds.TOGETHER_NS, first_ns))


def outages(facts: ClusterFacts, evidence: Evidence) -> list[Outage]:
    """Group the failed attempts, which must be in chronological order, by link and time."""
    by_link: dict[tuple[ServerName, ServerName], list[Outage]] = {}
    for failure in facts.unreached:
        if failure.kind not in _FAILURES:
            continue
        found = by_link.setdefault((failure.sender, failure.receiver), [])
        # A sender that abandons a connection soon tries to open another.
        since_ns = failure.place.time_ns - thresholds.BLOCKED_NS * (failure.kind == "unanswered")
        earlier = found.pop().failures if found and found[-1].overlaps(since_ns, failure.place.time_ns) else ()
        together = (*earlier, failure)
        found.append(Outage(failure.sender, failure.receiver, together, _recovery(together, facts, evidence)))
    return [outage._replace(is_up=_is_up(outage, evidence)) for found in by_link.values() for outage in found]


def _recovery(failures: Sequence[Unreached], facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the first packet after the last failed attempt that proves that the link works again."""
    last = max(failures, key=lambda failure: failure.last)
    sender, receiver, after_ns = last.sender, last.receiver, last.last.time_ns + 1
    proofs = [failure.ended or failure.back for failure in failures if failure.last == last.last]
    since_ns = after_ns - last.report_delay_ns
    proofs += [max(each.ended, last.last) for each in failures if each.ended and each.ended.time_ns >= since_ns]
    outage = Outage(sender, receiver, (*failures,), None)
    if not (_are_large(failures) or _is_size_unknown(failures) or _is_overtaken(outage, evidence)):
        proofs.append(evidence.at_port(receiver, "accepted", sender).first_from(after_ns))
        if last.kind != "rejected" or _is_refused_later(last, facts, evidence):
            proofs.append(evidence.at_port(receiver, "refused", sender).first_from(after_ns))
    proofs.append(_resumed(outage, facts, evidence))
    return min(filter(None, proofs), default=None)


def _is_refused_later(rejection: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether refusals after a rejection are resets. To a traced process, "port unreachable" is a refusal too."""
    own = (lost for lost in facts.unreached if lost[:2] == rejection[:2] and lost.kind == "refused")
    return not evidence.is_traced(rejection.sender) or any(lost.captured and lost.last > rejection.last for lost in own)


def _resumed(outage: Outage, facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the start of the first Raft traffic after the failed attempts that proves delivery.

    For a traced sender the proof rests on responses. With a short election timeout, vote requests are just as steady,
    and prove nothing if they also arrived while the attempts failed.
    """
    sender, receiver, after = outage.sender, outage.receiver, outage.last
    during = outage.first.time_ns + thresholds.IN_FLIGHT_NS, after.time_ns
    if (evidence.is_traced(sender) or not evidence.sees_tcp) and evidence.raft_from(receiver, sender).within(*during):
        is_filtered = outage.of_kind("unanswered") or outage.of_kind("rejected")
        if is_filtered and not all(lost.ended for lost in outage.of_kind("unacknowledged")):
            return None  # a leader keeps sending too, while the responses wait in TCP
        after = _last_round(receiver, after, facts)
    flows = _proof_of_delivery(sender, receiver, evidence)
    # A new connection's small handshake passes an MTU fault, and its entries may follow only with the next heartbeat.
    least_ns = _SUSTAINED_NS + (evidence.timing.pause_ns if _are_large(outage.failures) else 0)
    starts = [flow.sustained_from(after.time_ns + 1, least_ns) for flow in flows]
    return max(filter(None, starts)) if all(starts) else None


def _last_round(name: ServerName, since: Place, facts: ClusterFacts) -> Place:
    """Return the last vote request of a campaign that continues after a packet; that packet if there is none."""
    for place in (election.place for election in facts.elections if election.candidate == name):
        if 0 < place.time_ns - since.time_ns <= facts.timing.campaign_ns:
            since = place
    return since


def _proof_of_delivery(sender: ServerName, receiver: ServerName, evidence: Evidence) -> list[LifeSigns]:
    """Return the Raft traffic that must all flow to prove a link. A traced process can write to a blocked socket."""
    sent, responses = evidence.raft_from(sender, receiver), evidence.raft_from(receiver, sender)
    if not evidence.sees_tcp:
        return [responses]
    return [sent, responses] if evidence.is_traced(sender) else [sent]


def _are_large(failures: Iterable[Unreached]) -> bool:
    return all(
        failure.kind == "unacknowledged" and (failure.size or 0) >= thresholds.LARGE_SEGMENT for failure in failures
    )


def _is_size_unknown(failures: Iterable[Unreached]) -> bool:
    """Whether only segments of unknown size were lost. They may exceed the MTU, which a SYN does not test."""
    return all(lost.kind == "unacknowledged" and lost.size is None for lost in failures)


def _is_up(outage: Outage, evidence: Evidence) -> bool:
    """Whether the receiver's host was up during an outage: it sent a packet, and a later attempt still failed.

    A packet after the last failure proves nothing: the host may have recovered while TCP waits to retransmit.
    """
    unresolved = outage.of_kind("unresolved")
    if outage.of_kind("rejected") or any(failure.alive for failure in unresolved) or _is_awaited(outage, evidence):
        return True
    if outage.receiver == evidence.vantage and outage.last > outage.first and not unresolved:
        return True  # the capture runs on the receiver's host
    if _is_overheard(outage, evidence):
        return False
    packets = evidence.packets(outage.receiver)
    failed_ns = outage.last_failure_ns(evidence.end)
    if seen := packets.within(outage.first.time_ns + thresholds.IN_FLIGHT_NS, failed_ns):
        return not _is_recovery(seen, failed_ns, outage)
    # A single retransmission belongs to an outage that began before the capture, or while it dropped packets.
    first = outage.failures[0]
    is_older = (first.kind == "unacknowledged" and first.times == 1) or _is_in_backoff(first, evidence)
    dropped = evidence.drops.last_until(first.place.time_ns)
    return is_older and packets.within(dropped.time_ns if dropped else 0, first.place.time_ns) is not None


def _is_overheard(outage: Outage, evidence: Evidence) -> bool:
    """Whether the capture shows the receiver sending to other servers, but never to the sender.

    A switch floods the packets for a host only while it is unplugged, and hides the periods in which the link works.
    """
    if any(end == evidence.vantage or evidence.is_traced(end) for end in (outage.sender, outage.receiver)):
        return False
    name, contacts = outage.receiver, evidence.contacts
    peers = {to for client, to, route in contacts if client == name and route.timelines("sent")}
    peers |= {client for client, to, route in contacts if to == name and any(map(route.timelines, _RESPONSES))}
    return bool(peers) and outage.sender not in peers


def _is_in_backoff(failure: Unreached, evidence: Evidence) -> bool:
    """Whether a Raft link first shows in retransmissions so far apart that several must have preceded the capture.

    The failure begins at the last copy of a packet that was captured on several interfaces.
    """
    first = evidence.raft_from(failure.sender, failure.receiver).first_from(0) if _is_rare(failure) else None
    return first is not None and 0 <= failure.place.time_ns - first.time_ns < thresholds.IN_FLIGHT_NS


def _is_rare(failure: Unreached) -> bool:
    """Whether retransmissions are so far apart that TCP has doubled its timeout several times."""
    span_ns = failure.last.time_ns - failure.place.time_ns
    return failure.kind == "unacknowledged" and span_ns >= thresholds.RETRY_NS * max(failure.times - 1, 1)


def _is_recovery(seen: Place, failed_ns: int, outage: Outage) -> bool:
    """Whether a host's first packet in a long outage marks its recovery.

    Attempts that began before the recovery may still time out after it. `failed_ns` is the time of the last of them.
    """
    if outage.ended is None or seen.time_ns - outage.first.time_ns < thresholds.RETRY_NS:
        return False
    is_prompt = outage.ended.time_ns - seen.time_ns <= thresholds.HANDSHAKE_NS
    return is_prompt or failed_ns - seen.time_ns <= thresholds.TOGETHER_NS


def _last_failure_ns(failure: Unreached, end: Place) -> int:
    """Return the time of the last attempt known to have failed."""
    verdict = failure.ended or end
    if failure.kind != "unresolved" and verdict.time_ns - failure.last.time_ns >= thresholds.IN_FLIGHT_NS:
        return failure.last.time_ns - (0 if failure.by else failure.report_delay_ns)  # a router may answer at once
    if failure.kind == "unacknowledged":
        return (failure.previous or failure.place).time_ns
    # Early SYNs and ARP requests are not reported one by one, and the interval between attempts at most doubles.
    return (failure.place.time_ns + failure.last.time_ns) // 2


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
                times=_attempts(rejections),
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
            yield fault._replace(may_be_overflow=_may_be_overflow(outage, found, evidence))


def _is_blocked(outage: Outage, others: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether so much was lost that neither a few unlucky segments nor a wait for the receiver's window explain it."""
    until, connects = outage.ended or evidence.end, outage.of_kind("unanswered")
    is_given_up = connects == outage.failures and not _is_mutual(outage, others)
    if (outage.ended or is_given_up) and not (_failed_repeatedly(outage, evidence) or _is_awaited(outage, evidence)):
        return False
    is_abandoned = outage.ended and not connects and not any(failure.ended for failure in outage.failures)
    if is_abandoned and evidence.drops.within(outage.first.time_ns, until.time_ns):
        return False  # a new connection ended it, and the capture may have dropped earlier ones that worked
    return until.time_ns - outage.first.time_ns >= _least_ns(outage, others, evidence) and (
        _attempts(connects) >= thresholds.MIN_REFUSALS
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
        times=_attempts(outage.failures),
        size=None if kind == "mtu" and not _are_large(outage.failures) else size or None,
        raft_flows=_raft_flows(outage, evidence),
        is_selective=_is_selective(outage, evidence),
        is_unsent=all(lost.kind in ("unresolved", "unreachable") and not lost.by for lost in outage.failures),
        is_size_unknown=_is_size_unknown(outage.failures),
    )


def _may_be_overflow(outage: Outage, others: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether only SYNs failed, to a host that exchanges keep-alives, while its process neither sent nor dialled."""
    name = outage.receiver
    if not all(map(_is_timeout, outage.failures)) or any(other.sender == name for other in others):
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
    first_ns = outage.first.time_ns + thresholds.IN_FLIGHT_NS
    # The link may have recovered long before the last retransmission, but not before the last SYN.
    last = max((failure.last for failure in outage.of_kind("unanswered")), default=outage.first)
    last_ns = last.time_ns - thresholds.TOGETHER_NS if outage.ended else evidence.end.time_ns
    if evidence.drops.within(first_ns - thresholds.RETRY_NS, last_ns):
        return False  # retransmitted data looks new after a gap in the capture
    if _has_vanished_since(outage, evidence):
        return False
    sender, receiver = outage.sender, outage.receiver
    served = evidence.fresh_responses(sender, receiver).within(first_ns, last_ns)
    # The sender's own response may be lost like its attempts. Only the next request shows that it has arrived.
    if served and evidence.at_port(sender, "sent", receiver).first_from(served.time_ns + 1):
        return True
    refused = evidence.at_port(receiver, "refused", sender) | evidence.at_port(sender, "refused", receiver)
    answered = evidence.fresh_responses(receiver, sender) | refused
    return answered.within(first_ns, last_ns) is not None or _raft_flows(outage, evidence)


def _has_vanished_since(outage: Outage, evidence: Evidence) -> bool:
    """Whether the receiver's host has fallen silent in mid-connection since, as on a flapping link."""
    heard = evidence.packets(outage.receiver).last_until(evidence.end.time_ns) or outage.first
    stalled = (
        lost for lost in outage.of_kind("unacknowledged") if not lost.ended and lost.place > heard > outage.first
    )
    return any(lost.times >= thresholds.MIN_REFUSALS for lost in stalled)


def _attempts(failures: Iterable[Unreached]) -> int:
    return sum(failure.times for failure in failures)


def _failed_repeatedly(outage: Outage, evidence: Evidence) -> bool:
    """Whether several attempts failed. A last retransmission that was acknowledged does not count."""
    failed = sum(failure.times - (failure.ended is not None) for failure in outage.failures)
    first = outage.failures[0]
    is_backed_off = first.times > 1 and first.ended is None and _is_rare(first)
    return failed >= thresholds.MIN_REFUSALS or is_backed_off or _is_in_backoff(first, evidence)


def _is_awaited(outage: Outage, evidence: Evidence) -> bool:
    """Whether the receiver kept sending Raft requests around a failed attempt, and no response ever left the sender.

    Minutes into a fault, the responses wait in TCP's backoff, and one abandoned connection may be all that shows.
    """
    sender, receiver, until_ns = outage.sender, outage.receiver, (outage.ended or evidence.end).time_ns
    requests = evidence.raft_from(receiver, sender)
    first, last = requests.first_from(0), requests.last_until(until_ns)
    if first is None or last is None or evidence.has_drops or _attempts(outage.of_kind("unanswered")) < 2:
        return False
    latest = requests.last_until(outage.last.time_ns) or first
    if outage.last.time_ns - latest.time_ns >= thresholds.RETRY_NS:
        return False  # the requests only resumed with the host's return
    is_long = last > outage.last and last.time_ns - first.time_ns >= thresholds.VANISHED_NS
    return is_long and evidence.raft_from(sender, receiver).last_until(until_ns - 1) is None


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
    if not _is_timeout(failure):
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
    flows = _proof_of_delivery(outage.sender, outage.receiver, evidence)
    first_ns = max(outage.first.time_ns, evidence.first_ns + evidence.timing.pause_ns)  # when a message is first due
    until_ns = min(
        outage.last.time_ns + _SUSTAINED_NS, evidence.end.time_ns - max(_SUSTAINED_NS, evidence.timing.pause_ns)
    )
    return all(next(flow.gaps(first_ns, max(until_ns, first_ns)), None) is None for flow in flows)


def _kind(outage: Outage, evidence: Evidence) -> LinkFaultKind:
    if outage.of_kind("unanswered"):
        return "filtered"
    if _loses_at_random(outage, evidence):
        return "blocked"
    if not _are_large(outage.failures):
        return "mtu" if _is_overtaken(outage, evidence) else "blocked"
    receiver, sender = outage.receiver, outage.sender
    small = evidence.at_port(receiver, "accepted", sender) | evidence.at_port(receiver, "selective", sender)
    # A small packet after the last failure may only show that the link recovered while TCP waited to retransmit.
    until_ns = outage.last_failure_ns(evidence.end)
    if outage.ended is None and _attempts(outage.failures) <= thresholds.MIN_REFUSALS:
        until_ns = evidence.end.time_ns  # the outage predates the capture, and retransmissions have become rare
    return "mtu" if small.within(outage.first.time_ns, until_ns) else "blocked"


def _loses_at_random(outage: Outage, evidence: Evidence) -> bool:
    """Whether a retransmission succeeded on a link around its ongoing outage. One that exceeds the MTU never does."""
    sender, receiver = outage.sender, outage.receiver
    losses = [loss for route in evidence.routes(receiver, sender) for loss in route.losses if loss.by_client]
    losses += [loss for route in evidence.routes(sender, receiver) for loss in route.losses if not loss.by_client]
    period = range(outage.first.time_ns - thresholds.RETRY_NS, outage.last.time_ns)
    return outage.ended is None and any(loss.place.time_ns in period for loss in losses)


def _is_overtaken(outage: Outage, evidence: Evidence) -> bool:
    """Whether a segment of unknown size keeps failing, although later segments and a new connection got through.

    With `--process -i`, segment sizes count plaintext, so they omit data that the process never read, and
    the TLS handshake.
    """
    if not evidence.lifecycle or any(
        failure.kind != "unacknowledged" or failure.size == 0 for failure in outage.failures
    ):
        return False
    receiver, sender, first_ns = outage.receiver, outage.sender, outage.first.time_ns
    failed_ns = outage.last_failure_ns(evidence.end)
    selective = evidence.at_port(receiver, "selective", sender).within(first_ns - thresholds.TOGETHER_NS, failed_ns)
    accepted = evidence.at_port(receiver, "accepted", sender).within(first_ns + thresholds.TOGETHER_NS, failed_ns)
    return selective is not None and accepted is not None


def _is_misaddressed(fault: LinkFault, rebinding: Rebinding) -> bool:
    is_involved = fault.sender in rebinding.servers or fault.receiver in rebinding.servers
    return is_involved and fault.place <= rebinding.last and fault.last >= rebinding.first


def responses_are_stuck(silence: Silence, failed: Sequence[Outage], timing: Timing) -> bool:
    """Whether a silent follower did respond, but TCP could not deliver the responses to the leader."""
    link, shown_ns = (silence.follower, silence.leader), silence.place.time_ns
    if silence.ended is not None:  # if the requests were delayed too, the silence is visible only once it ends
        shown_ns = min(shown_ns, silence.since_ns + thresholds.RETRY_NS)
    first_ns = shown_ns - timing.hung_ns
    return any(
        outage[:2] == link and outage.overlaps(first_ns, shown_ns) and _is_first(outage, failed) for outage in failed
    )


def _is_first(outage: Outage, failed: Sequence[Outage]) -> bool:
    """Whether the opposite direction still worked when an outage began."""
    reverse = (other for other in failed if other[:2] == (outage.receiver, outage.sender))
    return not any(
        other.overlaps(0, outage.first.time_ns + thresholds.TOGETHER_NS) and other.ended is None for other in reverse
    )
