"""Determine which servers were missing, when, and how. No other module makes that decision.

An absence is a period in which one type of activity stopped, and an attempt to elicit that activity failed:

- `down`: no process, while the host refuses connections (`down.py`).
- `gone`: no packet from the host, despite TCP retransmissions or ARP requests.
- `cut_off`: a link to its leader is blocked, while its host is up (`links.py`).
- `hung`: no Raft message, while its host acknowledges the requests (`silent.py`).
- `unresponsive`: no response, and the capture cannot show why; or every TLS handshake fails (`handshakes.py`).

Where two kinds overlap, the one listed first takes precedence.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import Absence
from raft_dissect.cluster.state.down import down
from raft_dissect.cluster.state.handshakes import locked_out
from raft_dissect.cluster.state.links import is_lossy
from raft_dissect.cluster.state.moves import old_names
from raft_dissect.cluster.state.silent import silent
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, LinkFault, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.links import Outage

_LEAST_NS = {"down": 0, "gone": thresholds.GONE_NS, "cut_off": thresholds.GONE_NS}


def absences(facts: ClusterFacts, outages: Sequence[Outage], evidence: Evidence, since_ns: int) -> tuple[Absence, ...]:
    """Return the absences in chronological order; `facts.link_faults` must already be set.

    Absences that ended before `since_ns` may be omitted.
    """
    losses = [fault for fault in facts.link_faults if fault.kind == "loss"]
    cut_off = [*locked_out(facts, evidence), *_cut_off(facts, evidence)]
    found: list[Absence] = []
    for name in dict.fromkeys((*_suspects(facts, evidence), *(absence.server for absence in cut_off))):
        own = [outage for outage in outages if name in (outage.sender, outage.receiver)]
        unreached = [absence for outage in own if outage.receiver == name for absence in _gone(outage, evidence)]
        quiet = [absence for absence in silent(facts, name, evidence) if not _is_explained(absence, own, evidence)]
        blocked = [absence for absence in cut_off if absence.server == name]
        # Without packets from an interface, a failed connection attempt explains no more than a missing response.
        inferred = (unreached, blocked, quiet) if evidence.sees_tcp else ([], blocked, [*unreached, *quiet])
        layered = down(facts, name, evidence, since_ns)
        for layer in inferred:
            kept = [a for a in _merged(layer) if not is_lossy(losses, {name}, a.begun, a.ended or evidence.end)]
            layered += [part for absence in kept for part in _outside(absence, layered)]
        found += [absence for absence in layered if _is_long_enough(absence, facts, evidence.end)]
    found = _without_the_observer(found, outages, evidence)
    return tuple(sorted(found, key=lambda absence: absence.begun))


def _suspects(facts: ClusterFacts, evidence: Evidence) -> list[ServerName]:
    names = [server.name for server in facts.servers]
    names += [failure.receiver for failure in facts.unreached]
    if evidence.sees_tls_hellos:
        names += [listener for _, listener, route in evidence.contacts if route.timelines("stalled")]
    old_addresses = old_names(facts)
    return [name for name in dict.fromkeys(names) if name not in old_addresses]


def _until_ns(absence: Absence) -> int:
    return NEVER_NS if absence.ended is None else absence.ended.time_ns


def _is_long_enough(absence: Absence, facts: ClusterFacts, end: Place) -> bool:
    least_ns = max(
        _LEAST_NS.get(absence.kind, facts.timing.hung_ns), thresholds.JUST_NOW_NS if absence.ended is None else 0
    )
    if is_hang_of_replaced_leader(absence, facts):
        least_ns = facts.timing.following_ns  # with a short election timeout, a short stall costs the leadership
    is_certain = absence.evidence == "exited"
    return is_certain or (absence.ended or end).time_ns - absence.begun.time_ns >= least_ns


def is_hang_of_replaced_leader(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether an absence is a leader's hang that has ended, and during which another server was elected."""
    begun, ended = absence.begun, absence.ended
    if absence.kind != "hung" or ended is None:
        return False
    return any(gap.first == begun and gap.ended_by == "elected" and gap.last <= ended for gap in facts.leaderless)


def _gone(outage: Outage, evidence: Evidence) -> Iterator[Absence]:
    """Yield an absence if the receiver's host sent no packet while the attempts to reach it failed."""
    name, first = outage.receiver, outage.first
    if not evidence.sees_tcp:
        if name != evidence.vantage and (sum(failure.times for failure in outage.failures) > 1 or evidence.links(name)):
            yield Absence(name, "unresponsive", first, first, outage.ended)
        return
    gap = evidence.packets(name).gap_at(first.time_ns + thresholds.IN_FLIGHT_NS)
    if outage.is_up or gap is None:
        return
    # A candidate behind a firewall is also silent for seconds. Only the link's recovery distinguishes that from an
    # outage of the server.
    is_pause = gap.until is not None and gap.until.time_ns - first.time_ns < evidence.timing.campaign_ns
    # An idle host sends only keep-alives, so a pause counts only if it interrupted Raft traffic.
    if is_pause and (outage.ended is None or not _was_sending(name, gap.since, evidence)):
        return
    is_unknown_host = gap.since is None and not evidence.links(name) and not evidence.is_listed(name)
    if is_unknown_host and all(failure.times == 1 and failure.kind == "unanswered" for failure in outage.failures):
        return
    just_before = gap.since is not None and first.time_ns - gap.since.time_ns <= evidence.timing.campaign_ns
    replaced = next((failure.back for failure in outage.failures if failure.back and not failure.ended), None)
    begun = gap.since if gap.since is not None and just_before else first
    yield Absence(name, "gone", first, begun, gap.until or replaced, outage.ended, "unacknowledged")


def _was_sending(name: ServerName, until: Place | None, evidence: Evidence) -> bool:
    last = until and evidence.raft_from(name).last_until(until.time_ns)
    return until is not None and last is not None and until.time_ns - last.time_ns <= evidence.timing.following_ns


def _is_explained(absence: Absence, outages: Iterable[Outage], evidence: Evidence) -> bool:
    """Whether requests or responses were being lost, so that the silence is no evidence about the process."""
    if absence.kind != "hung" and not (absence.kind == "unresponsive" and evidence.sees_tcp):
        return False
    first_ns, last_ns = absence.begun.time_ns, absence.begun.time_ns + evidence.timing.campaign_ns
    return any(outage.overlaps(first_ns, min(last_ns, _until_ns(absence))) and outage.is_up for outage in outages)


def _cut_off(facts: ClusterFacts, evidence: Evidence) -> Iterator[Absence]:
    """Yield an absence for each blocked link, attributed to the server that the link cuts off from the cluster."""
    blocked = [fault for fault in facts.link_faults if fault.kind != "loss" and not fault.raft_flows]
    for fault in blocked:
        until = fault.ended or evidence.end
        concurrent = [
            other for other in blocked if other.place <= until and (other.ended or evidence.end) >= fault.place
        ]
        hub = _hub(fault, concurrent)
        # The capturing server cannot distinguish its own isolation from a failure of all its peers.
        is_ambiguous = hub is not None and hub == facts.vantage and _fails_to_send(hub, concurrent, facts)
        if hub is not None and _is_alone(hub, concurrent, evidence):
            if is_ambiguous:
                peer = fault.receiver if fault.sender == hub else fault.sender
                yield Absence(peer, "unresponsive", fault.place, fault.place, fault.ended, evidence="isolated")
                continue
            name: ServerName | None = hub
        else:
            name = _without_leader(fault, hub, facts, evidence)
        if name is not None and not (is_ambiguous and name == hub) and not _is_reached(name, fault, facts, evidence):
            ended = fault.ended or _follows_another(name, fault, facts, evidence)
            yield Absence(name, "cut_off", fault.place, fault.place, ended)


def _is_reached(name: ServerName, fault: LinkFault, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a newer leader's heartbeats reach a silent server, so that no blocked link explains its silence."""
    leader = _leader_until(facts, fault.ended or evidence.end)
    if leader is None or leader.first < fault.place or leader.leader in (fault.sender, fault.receiver):
        return False
    is_lost = any({failure.sender, failure.receiver} == {name, leader.leader} for failure in facts.unreached)
    since_ns = leader.first.time_ns
    heartbeats = evidence.raft_from(leader.leader, name).sustained_from(since_ns, thresholds.RETRY_NS)
    is_silent = evidence.raft_from(name).first_from(since_ns) is None
    return heartbeats is not None and is_silent and not is_lost


def _fails_to_send(name: ServerName, concurrent: Sequence[LinkFault], facts: ClusterFacts) -> bool:
    """Whether a server's outgoing packets are lost too, including losses too recent to count as a link fault."""
    lost = (
        failure
        for failure in facts.unreached
        if failure.sender == name and failure.kind == "unacknowledged" and not failure.ended
    )
    peers = {failure.receiver for failure in lost if any(failure.last >= fault.place for fault in concurrent)}
    return any(fault.sender == name for fault in concurrent) or peers >= _peers(name, concurrent)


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
    if after is not None and leads and after.leader in ends:
        # A leader that has lost all its followers keeps sending until it steps down, after two election timeouts.
        others = {link.sender for link in evidence.links(after.leader)} - ends
        since_ns = fault.place.time_ns + thresholds.TOGETHER_NS
        is_answered = any(evidence.raft_from(other, after.leader).first_from(since_ns) for other in others)
        stays = after.last.time_ns - since_ns > 2e9 * facts.election_timeout_seconds
        return (ends - {after.leader}).pop() if is_answered or stays else None
    if before is not None and leads and before.leader in ends:
        return (ends - {before.leader}).pop() if _kept_its_quorum(before, fault, evidence) else before.leader
    return None if hub is None or leads else (ends - {hub}).pop()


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


def _merged(found: Iterable[Absence]) -> list[Absence]:
    """Merge absences that overlap, or between which the server did nothing but request votes."""
    merged: list[Absence] = []
    for absence in sorted(found, key=lambda absence: absence.begun):
        last = merged[-1] if merged else None
        if last is None or absence.begun.time_ns > _until_ns(last) + thresholds.TOGETHER_NS:
            merged.append(absence)
            continue
        ended = None if None in (last.ended, absence.ended) else max(filter(None, (last.ended, absence.ended)))
        kind = "cut_off" if last.evidence != "isolated" and "cut_off" in (last.kind, absence.kind) else last.kind
        reached = max(filter(None, (last.reached, absence.reached)), default=None)
        merged[-1] = last._replace(kind=kind, ended=ended, reached=reached)
    return merged


def _outside(absence: Absence, others: Iterable[Absence]) -> Iterator[Absence]:
    """Yield the parts of an absence that none of the other absences covers."""
    begun: Place | None = absence.begun
    for other in sorted(others, key=lambda other: other.begun):
        if begun is None or other.begun.time_ns > _until_ns(absence):
            break
        if _until_ns(other) < begun.time_ns:
            continue
        if other.begun.time_ns - begun.time_ns >= thresholds.RETRY_NS and absence.kind != "unresponsive":
            yield absence._replace(begun=begun, ended=other.begun)
        # After its return a server is silent until TCP retransmits, which is part of the same outage.
        is_ongoing = absence.kind == "cut_off" and absence.evidence != "campaign"
        begun = other.ended if is_ongoing or absence.place.time_ns > _until_ns(other) else None
    if begun is not None and begun.time_ns < _until_ns(absence):
        yield absence if begun == absence.begun else absence._replace(begun=Place(begun.time_ns + 1, *begun[1:]))


def _without_the_observer(found: list[Absence], outages: Sequence[Outage], evidence: Evidence) -> list[Absence]:
    """Downgrade `gone` to `unresponsive` if all peers vanished at once: the capturing server's link may be down."""
    unwitnessed = []
    for absence in found:
        if absence.kind == "gone":
            senders = {outage.sender for outage in outages if outage.receiver == absence.server}
            witnesses = evidence.packets_of_others({absence.server, *senders})
            inside = absence.begun.time_ns + thresholds.GONE_NS, _until_ns(absence) - thresholds.RETRY_NS
            if len(senders) == 1 and witnesses.within(*inside) is None:
                unwitnessed.append(absence)
    doubtful = {
        absence
        for absence in unwitnessed
        if any(
            other.server != absence.server and other.overlaps(absence.begun, absence.ended or evidence.end)
            for other in unwitnessed
        )
    }
    return [a._replace(kind="unresponsive", evidence="isolated") if a in doubtful else a for a in found]
