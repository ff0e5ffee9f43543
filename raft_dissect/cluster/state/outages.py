"""Group a server's failed attempts to reach another into outages, and find when each ended. No cause is named."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster import thresholds

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import (
        ClusterFacts,
        ServerName,
        Silence,
        Unreached,
        UnreachedKind,
    )
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.timing import Timing
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.observed.observations import EvidenceKind
    from raft_dissect.values import Place

_FAILURES = ("unanswered", "unacknowledged", "unresolved", "unreachable", "rejected")
_RESPONSES: tuple[EvidenceKind, ...] = ("accepted", "refused", "served")
SUSTAINED_NS = 1_500_000_000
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


def without_listen_overflows(failures: Sequence[Unreached], evidence: Evidence) -> tuple[Unreached, ...]:
    """Omit the SYNs that a hung process explains: the kernel accepts connections until the listen backlog is full.

    They test neither the host nor the link, unless other packets to that host fail too.
    """
    failing = {lost.receiver for lost in failures if lost.kind in _FAILURES and not is_timeout(lost)}
    return tuple(
        lost for lost in failures if lost.receiver in failing or not (is_timeout(lost) and _had_stalled(lost, evidence))
    )


def is_timeout(failure: Unreached) -> bool:
    """Whether a connection attempt got no response at all."""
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
    for failure in (_without_leftover(lost, evidence) for lost in facts.unreached if lost.kind in _FAILURES):
        found = by_link.setdefault((failure.sender, failure.receiver), [])
        # A sender that abandons a connection soon tries to open another.
        since_ns = failure.place.time_ns - thresholds.BLOCKED_NS * (failure.kind == "unanswered")
        earlier = found.pop().failures if found and found[-1].overlaps(since_ns, failure.place.time_ns) else ()
        if _was_back(earlier, failure, evidence):
            found.append(Outage(failure.sender, failure.receiver, earlier, None))
            earlier = ()
        together = (failure,) if _is_outdated(earlier, failure, evidence) else (*earlier, failure)
        found.append(Outage(failure.sender, failure.receiver, together, _recovery(together, facts, evidence)))
    return [outage._replace(is_up=_is_up(outage, evidence)) for found in by_link.values() for outage in found]


def _without_leftover(failure: Unreached, evidence: Evidence) -> Unreached:
    """Omit a last retransmission if Raft traffic had resumed on its link long before, and has not paused since.

    A connection that its peer has forgotten retransmits for 15 minutes if a firewall keeps the peer from resetting it.
    """
    before, last_ns = failure.previous, failure.last.time_ns
    if before is None or last_ns - before.time_ns < thresholds.RETRY_NS:
        return failure
    if failure.kind != "unacknowledged" or failure.ended or are_large([failure]):
        return failure
    flows = proof_of_delivery(failure.sender, failure.receiver, evidence)
    had_stopped = any(flow.first_gap(failure.place.time_ns, before.time_ns) for flow in flows)
    if not had_stopped or any(flow.first_gap(last_ns - thresholds.RETRY_NS, last_ns) for flow in flows):
        return failure
    return failure._replace(last=before, previous=None, times=failure.times - 1)


def _is_outdated(earlier: Sequence[Unreached], failure: Unreached, evidence: Evidence) -> bool:
    """Whether one SYN, which was never repeated, is all that failed long before, and the receiver has sent since."""
    if not evidence.sees_tcp or [(lost.kind, lost.times) for lost in earlier] != [("unanswered", 1)]:
        return False
    meanwhile = earlier[0].last.time_ns + thresholds.TOGETHER_NS, failure.place.time_ns - thresholds.VANISHED_NS
    return evidence.raft_from(failure.receiver, failure.sender).within(*meanwhile) is not None


def _was_back(earlier: Sequence[Unreached], failure: Unreached, evidence: Evidence) -> bool:
    """Whether a host returned between two failures at a third server, which sees no attempt that succeeds."""
    if not earlier or evidence.vantage in (None, failure.sender, failure.receiver):
        return False
    last_ns = max(lost.last.time_ns for lost in earlier)
    back = evidence.packets(failure.receiver).first_from(earlier[0].place.time_ns + thresholds.IN_FLIGHT_NS)
    return back is not None and last_ns < back.time_ns < failure.place.time_ns


def _recovery(failures: Sequence[Unreached], facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the first packet after the last failed attempt that proves that the link works again."""
    last = max(failures, key=lambda failure: failure.last)
    sender, receiver, after_ns = last.sender, last.receiver, last.last.time_ns + 1
    proofs = [failure.ended or failure.back for failure in failures if failure.last == last.last]
    since_ns = after_ns - last.report_delay_ns
    proofs += [max(each.ended, last.last) for each in failures if each.ended and each.ended.time_ns >= since_ns]
    outage = Outage(sender, receiver, (*failures,), None)
    if not (are_large(failures) or is_size_unknown(failures) or is_overtaken(outage, evidence)):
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
    flows = proof_of_delivery(sender, receiver, evidence)
    # A new connection's small handshake passes an MTU fault, and its entries may follow only with the next heartbeat.
    least_ns = SUSTAINED_NS + (evidence.timing.pause_ns if are_large(outage.failures) else 0)
    starts = [flow.sustained_from(after.time_ns + 1, least_ns) for flow in flows]
    return max(filter(None, starts)) if all(starts) else None


def _last_round(name: ServerName, since: Place, facts: ClusterFacts) -> Place:
    """Return the last vote request of a campaign that continues after a packet; that packet if there is none."""
    for place in (election.place for election in facts.elections if election.candidate == name):
        if 0 < place.time_ns - since.time_ns <= facts.timing.campaign_ns:
            since = place
    return since


def proof_of_delivery(sender: ServerName, receiver: ServerName, evidence: Evidence) -> list[LifeSigns]:
    """Return the Raft traffic that must all flow to prove a link. A traced process can write to a blocked socket."""
    sent, responses = evidence.raft_from(sender, receiver), evidence.raft_from(receiver, sender)
    if not evidence.sees_tcp:
        return [responses]
    return [sent, responses] if evidence.is_traced(sender) else [sent]


def are_large(failures: Iterable[Unreached]) -> bool:
    """Whether only segments were lost that may exceed the path's MTU."""
    return all(
        failure.kind == "unacknowledged" and (failure.size or 0) >= thresholds.LARGE_SEGMENT for failure in failures
    )


def is_size_unknown(failures: Iterable[Unreached]) -> bool:
    """Whether only segments of unknown size were lost. They may exceed the MTU, which a SYN does not test."""
    return all(lost.kind == "unacknowledged" and lost.size is None for lost in failures)


def is_overtaken(outage: Outage, evidence: Evidence) -> bool:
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


def _is_up(outage: Outage, evidence: Evidence) -> bool:
    """Whether the receiver's host was up during an outage: it sent a packet, and a later attempt still failed.

    A packet after the last failure proves nothing: the host may have recovered while TCP waits to retransmit.
    """
    unresolved = outage.of_kind("unresolved")
    if outage.of_kind("rejected") or any(failure.alive for failure in unresolved) or is_awaited(outage, evidence):
        return True
    if outage.receiver == evidence.vantage and outage.last > outage.first and not unresolved:
        return True  # the capture runs on the receiver's host
    if _is_overheard(outage, evidence):
        return False
    packets = evidence.packets(outage.receiver)
    failed_ns = outage.last_failure_ns(evidence.end)
    # The capture may have dropped a response, so that the attempts before and after that belong to two outages.
    gap = evidence.drops.last_until(failed_ns - 1) if outage.of_kind("unanswered") else None
    if seen := packets.within(
        max(outage.first.time_ns + thresholds.IN_FLIGHT_NS, gap.time_ns if gap else 0), failed_ns
    ):
        return not _is_recovery(seen, failed_ns, outage)
    # A single retransmission belongs to an outage that began before the capture, or while it dropped packets.
    first = outage.failures[0]
    is_older = (first.kind == "unacknowledged" and first.times == 1) or is_in_backoff(first, evidence)
    dropped = evidence.drops.last_until(first.place.time_ns)
    before = dropped.time_ns if dropped else 0, first.place.time_ns
    return is_older and packets.within(*before) is not None and not _had_recovered(outage, before, evidence)


def _had_recovered(outage: Outage, period: tuple[int, int], evidence: Evidence) -> bool:
    """Whether a link accepted a connection in a period. That ends an earlier outage, unless only large packets fail."""
    accepted = evidence.at_port(outage.receiver, "accepted", outage.sender).within(*period)
    return accepted is not None and not (are_large(outage.failures) or is_size_unknown(outage.failures))


def since_reboot(outage: Outage, evidence: Evidence) -> Outage:
    """Omit the failures that were over when a silent host came back without its server. They did not test the link.

    Behind a flapping link, the server keeps running, so its host refuses no connection.
    """
    back = evidence.packets(outage.receiver).first_from(outage.first.time_ns + thresholds.IN_FLIGHT_NS)
    if back is None or back.time_ns - outage.first.time_ns < thresholds.RETRY_NS:
        return outage
    if not evidence.at_port(outage.receiver, "refused").within(back.time_ns, back.time_ns + thresholds.RETRY_NS):
        return outage
    later = tuple(lost for lost in outage.failures if _last_failure_ns(lost, evidence.end) >= back.time_ns)
    return outage._replace(failures=later or outage.failures)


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


def is_awaited(outage: Outage, evidence: Evidence) -> bool:
    """Whether the receiver kept sending Raft requests around a failed attempt, and no response ever left the sender.

    Minutes into a fault, the responses wait in TCP's backoff, and one abandoned connection may be all that shows.
    """
    sender, receiver, until_ns = outage.sender, outage.receiver, (outage.ended or evidence.end).time_ns
    requests = evidence.raft_from(receiver, sender)
    first, last = requests.first_from(0), requests.last_until(until_ns)
    if first is None or last is None or evidence.has_drops or attempt_count(outage.of_kind("unanswered")) < 2:
        return False
    latest = requests.last_until(outage.last.time_ns) or first
    if outage.last.time_ns - latest.time_ns >= thresholds.RETRY_NS:
        return False  # the requests only resumed with the host's return
    is_long = last > outage.last and last.time_ns - first.time_ns >= thresholds.VANISHED_NS
    return is_long and evidence.raft_from(sender, receiver).last_until(until_ns - 1) is None


def attempt_count(failures: Iterable[Unreached]) -> int:
    """Return the number of packets and system calls that failed, including retransmissions."""
    return sum(failure.times for failure in failures)


def is_in_backoff(failure: Unreached, evidence: Evidence) -> bool:
    """Whether a Raft link first shows in retransmissions so far apart that several must have preceded the capture.

    The failure begins at the last copy of a packet that was captured on several interfaces.
    """
    first = evidence.raft_from(failure.sender, failure.receiver).first_from(0) if is_rare(failure) else None
    return first is not None and 0 <= failure.place.time_ns - first.time_ns < thresholds.IN_FLIGHT_NS


def is_rare(failure: Unreached) -> bool:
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
