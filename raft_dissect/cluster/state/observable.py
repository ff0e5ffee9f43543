"""What the capture could show: where it was taken, which directions it has, and when it was complete.

Invariant: silence is an outcome only while the capture is complete. Refusals, exits and ICMP errors are observed
directly.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.merged_files import is_seen_only_by_peers, is_silent_in_a_file
from raft_dissect.cluster.state.overheard import may_be_flooded, without_overheard
from raft_dissect.values import Place

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Silence, Unreached
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence

_FROM_SILENCE = ("unanswered", "unacknowledged", "untaken", "unresolved")
"""Kinds of `Unreached` that a single dropped response can cause or prolong."""


def capture_point(facts: ClusterFacts, evidence: Evidence) -> ServerName | None:
    """Return the server at which the capture was taken; None if it was taken elsewhere, or if that is unknown.

    A switch floods the packets for a vanished host, which is then common to all captured traffic. A capture taken at
    that host would show its earlier exchanges with several peers, and the host would not be silent.
    """
    if len(facts.hosts) == 1 and facts.hosts[0].server is not None:
        return facts.hosts[0].server
    name = _serving_alone(evidence) or evidence.vantage
    if name is None or is_seen_only_by_peers(name, evidence) or is_silent_in_a_file(name, evidence):
        return None
    if any(lost.sender == name and may_be_flooded(lost, facts, evidence) for lost in facts.unreached):
        return None
    failures = [failure for failure in facts.unreached if failure.receiver == name]
    if not failures or evidence.lifecycle or any(name in found.servers for found in facts.rebindings):
        return name
    peers = {link.receiver for link in evidence.links(name) if link.sender == name}
    peers = peers or {client for client, to, route in evidence.contacts if to == name and route.timelines("served")}
    sent = evidence.packets(name).first_from(failures[0].place.time_ns + thresholds.IN_FLIGHT_NS)
    # The flooding ends with the host's return. A capture at that host would show its own retransmissions too.
    has_retried = any(lost.sender == name and lost.times > 1 for lost in facts.unreached)
    flooded = [failure.last for failure in failures if failure.sender not in peers]
    is_silent = sent is None or (bool(flooded) and max(flooded) < sent and not has_retried)
    # Keep-alives are flooded too, and long before any attempt fails.
    idle = (ends for *ends, route in evidence.contacts if name in ends and not route.timelines("served"))
    senders = {failure.sender for failure in failures}.union(*idle) - {name}
    return None if is_silent and len(peers) <= 1 and senders - peers else name


def _serving_alone(evidence: Evidence) -> ServerName | None:
    """Return the only server that accepts connections from several hosts, if no Raft traffic shows the capture point.

    A switch floods unanswered attempts, but a completed handshake is visible only at its two ends.
    """
    if evidence.lifecycle or any(map(evidence.links, evidence.directory.by_host.values())):
        return None
    accepted = [listener for _, listener, route in evidence.visits if route.timelines("accepted")]
    return accepted[0] if len(set(accepted)) == 1 < len(accepted) else None


def is_one_way(facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a filter such as `dst port 9000` or `src host A` hides one direction of every connection.

    A TCP handshake that proceeds proves that the other direction exists, and so does data that keeps flowing. The
    latter counts only in TLS, where messages do not show what is missing, and only if something seems to be wrong.
    """
    if evidence.sees_both_ends or facts.hosts:
        return False
    is_disturbed = facts.unreached or facts.silences or facts.leaderless or facts.leader_unknown
    requests = (evidence.at_port(listener, "sent", client) for client, listener, _ in evidence.visits)
    flows = (sent.sustained_from(0, evidence.timing.following_ns) for sent in requests)
    has_handshake = any(route.timelines("accepted") for _, _, route in evidence.visits)
    return has_handshake or bool(facts.estimated and is_disturbed and any(flows))


def observable(first: Place, last: Place, evidence: Evidence, least_ns: int = 0) -> tuple[Place, Place] | None:
    """Trim a silent period so that it starts and ends with a long stretch in which the capture dropped no packets.

    Return None if the period contains drops and has no such stretch. It is by default as long as a hang.
    """
    if not evidence.has_drops or not evidence.drops.within(first.time_ns, last.time_ns):
        return first, last
    complete = (
        (max(gap.since or first, first), min(gap.until or last, last))
        for gap in evidence.drops.gaps(first.time_ns, last.time_ns)
    )
    least_ns = least_ns or evidence.timing.hung_ns
    long = [(since, until) for since, until in complete if until.time_ns - since.time_ns >= least_ns]
    return (long[0][0], long[-1][1]) if long else None


def observable_attempts(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts without the attempts that their own host blocked, or whose responses the capture may lack."""
    for view in facts.hosts:
        sent = (
            lost for lost in facts.unreached if not (view.attempts.is_blocked_locally(lost) or _was_unsent(lost, view))
        )
        facts = facts._replace(unreached=tuple(sent))
    facts = facts._replace(unreached=without_overheard(facts, evidence))
    if facts.silences and not facts.estimated:
        facts = facts._replace(silences=tuple(s for s in facts.silences if not _awaits_reassembly(s, facts, evidence)))
    tried = {silence.follower for silence in facts.silences} | {failure.receiver for failure in facts.unreached}
    if hidden := {name for name in tried if bypasses_capture(name, evidence)}:
        facts = facts._replace(
            silences=tuple(silence for silence in facts.silences if silence.follower not in hidden),
            unreached=tuple(
                lost for lost in facts.unreached if not bypasses_capture(lost.receiver, evidence, lost.last.time_ns)
            ),
        )
    return _without_dropped(facts, evidence) if evidence.has_drops else facts


def _was_unsent(failure: Unreached, view: HostView) -> bool:
    """Whether a host's kernel reports an attempt that it began before its route or its carrier was back."""
    peers, _, ended, _ = view.missing_routes
    is_own = (failure.sender, failure.kind) == (view.server, "unreachable") and failure.receiver in peers
    return is_own and ended is not None and failure.last.time_ns - failure.report_delay_ns < ended.time_ns


def _awaits_reassembly(silence: Silence, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a follower is still sending, but its messages wait behind a segment that the capture lacks."""
    if silence.ended is not None:
        return False
    decoded_ns = (facts.last_seen(silence.follower) or silence.place).time_ns
    since_ns = max(decoded_ns + thresholds.TOGETHER_NS, evidence.end.time_ns - evidence.timing.pause_ns)
    return evidence.raft_from(silence.follower, silence.leader).first_from(since_ns) is not None


def bypasses_capture(name: ServerName, evidence: Evidence, since_ns: int = 0) -> bool:
    """Whether a host without a captured packet responded after `since_ns`, as it can through another interface.

    A handshake needs its SYN-ACK. Without ACKs, TCP sends no new data after its first retransmission timeout, although
    a traced process keeps writing.
    """
    if not evidence.sees_tcp or evidence.packets(name).first_from(0):
        return False
    flows = () if evidence.lifecycle else (evidence.raft_to(name), evidence.at_port(name, "sent"))
    is_acknowledging = any(flow.sustained_from(since_ns, evidence.timing.following_ns) for flow in flows)
    return is_acknowledging or evidence.at_port(name, "accepted").first_from(since_ns) is not None


def may_be_local(failure: Unreached, facts: ClusterFacts) -> bool:
    """Whether the sender's own firewall may deny its connections: several peers seem to, and no packet shows it.

    A single such peer is more likely to be behind another interface.
    """
    own = (lost for lost in facts.unreached if lost.sender == failure.sender and not lost.captured)
    denying = {lost.receiver for lost in own if lost.is_denied}
    return facts.sees_tcp and failure.is_denied and not failure.captured and len(denying) > 1


def would_show(failure: Unreached, evidence: Evidence) -> bool:
    """Whether the capture was complete around the first or the last of some failed attempts."""
    times, margin_ns = (failure.place.time_ns, failure.last.time_ns), thresholds.IN_FLIGHT_NS
    return any(not evidence.drops.within(time_ns - margin_ns, time_ns + margin_ns) for time_ns in times)


def _without_dropped(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    unreached = (
        failure
        for failure in facts.unreached
        if failure.kind not in _FROM_SILENCE or observable(failure.place, failure.ended or failure.last, evidence)
        if would_show(failure, evidence) or not may_be_local(failure, facts)
    )
    silences = []
    for silence in facts.silences:
        if seen := observable(Place(silence.since_ns, 0), silence.ended or evidence.end, evidence):
            seconds = min(silence.seconds, (seen[1].time_ns - seen[0].time_ns) / 1e9)
            silences.append(silence._replace(seconds=seconds, since_ns=min(seen[0], silence.place).time_ns))
    catch_ups = (
        catch_up
        if catch_up.finished or observable(catch_up.place, evidence.end, evidence)
        else catch_up._replace(unread=True)
        for catch_up in facts.catch_ups
    )
    return facts._replace(unreached=tuple(unreached), silences=tuple(silences), catch_ups=tuple(catch_ups))


def is_blind(evidence: Evidence) -> bool:
    """Whether the capture dropped packets in its last seconds, so that it cannot show the present state."""
    end_ns = evidence.end.time_ns
    return evidence.has_drops and evidence.drops.within(end_ns - evidence.timing.hung_ns, end_ns) is not None
