"""Determine which servers were missing, when, and why.

An episode is a period in which attempts to reach a server failed. Each layer reports its own:

- the port and the process: refusals, closed connections and exits (`down.py`).
- the host: no packet, despite TCP retransmissions or neighbour requests.
- the link: it is blocked between the server and its leader (`partitions.py`), or handshakes fail on it
  (`handshakes.py`, `dismissals.py`).
- Raft: requests remain unanswered (`silent.py`), or another server responds to them (`reinstalled.py`).
- the inspection of its host, and probes (`hosts.py`). They show the present state, but not when it began.

The table in `causes.py` turns each episode into an absence. Where two overlap, the one listed first takes precedence.
"""

from __future__ import annotations

from functools import partial, reduce
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import Absence
from raft_dissect.cluster.state.causes import Episode, attempts, verdict
from raft_dissect.cluster.state.dismissals import turned_away
from raft_dissect.cluster.state.down import closed_port, stopped
from raft_dissect.cluster.state.handshakes import locked_out
from raft_dissect.cluster.state.hosts import inspected, refuses_while_running
from raft_dissect.cluster.state.losses import is_lossy
from raft_dissect.cluster.state.observable import bypasses_capture
from raft_dissect.cluster.state.observer import Observers
from raft_dissect.cluster.state.overheard import is_between_others, last_overheard
from raft_dissect.cluster.state.partitions import cut_off
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.state.reinstalled import displaced
from raft_dissect.cluster.state.silent import silent
from raft_dissect.util.addresses import split, subnet
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import AbsenceKind, Cause, ClusterFacts, Rebinding, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.outages import Outage
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.observed.life_signs import SilentPeriod

_KINDS: dict[Cause, AbsenceKind] = {
    "process_down": "down",
    "host_gone": "gone",
    "process_hung": "hung",
    "link_blocked": "cut_off",
}
_LEAST_NS = {"down": 0, "gone": thresholds.GONE_NS, "cut_off": thresholds.GONE_NS}


def absences(facts: ClusterFacts, outages: Sequence[Outage], evidence: Evidence, since_ns: int) -> tuple[Absence, ...]:
    """Return the absences in chronological order; `facts.link_faults` and `facts.rebindings` must already be set.

    Absences that ended before `since_ns` may be omitted.
    """
    observers = Observers(outages, facts, evidence)
    on_links = [*locked_out(facts, evidence), *turned_away(facts, evidence), *cut_off(facts, observers, evidence)]
    by_end: dict[ServerName, list[Outage]] = {}
    for outage in outages:
        for end in (outage.sender, outage.receiver):
            by_end.setdefault(end, []).append(outage)
    refusing = {failure.receiver for failure in facts.unreached if failure.kind == "refused"}
    found: list[Absence] = []
    for name in dict.fromkeys((*_suspects(facts, evidence), *(episode.server for episode in on_links))):
        if name not in by_end and bypasses_capture(name, evidence):
            continue  # only retransmissions can show that it has failed
        closed = closed_port(name, evidence) if name in refusing else None
        closed = closed or (evidence.end if refuses_while_running(facts, name) else None)
        judged = partial(_judged, observers, closed, evidence.end)
        inferred = _from_silence(name, by_end.get(name, ()), on_links, facts, evidence, since_ns)
        own = _layered(judged(stopped(facts, name, evidence, since_ns)), map(judged, inferred), facts, evidence.end)
        found += reduce(_continued, judged(inspected(facts, name)), own)
    return tuple(sorted(found, key=lambda absence: absence.begun))


def _from_silence(
    name: ServerName,
    outages: Sequence[Outage],
    on_links: Sequence[Episode],
    facts: ClusterFacts,
    evidence: Evidence,
    since_ns: int,
) -> Iterator[list[Episode]]:
    """Yield a server's episodes for its host, its links and Raft, in this order."""
    inbound = (outage for outage in outages if outage.receiver == name)
    unreached = [episode for outage in inbound for episode in _unreached(outage, facts, evidence)]
    yield [episode for episode in unreached if episode.attempts]
    yield [episode for episode in on_links if episode.server == name]
    unanswered = (found for found in silent(facts, name, evidence, since_ns) if not _is_retransmitting(found, facts))
    # The failure to reach a vanished third host says nothing about the responses to the capture point.
    relevant = [
        outage for outage in outages if outage.is_up or facts.vantage in (None, *outage[:2]) or outage.receiver == name
    ]
    # A failed attempt that shows no outcome for any layer explains no more than a missing response.
    yield [
        *(episode for episode in unreached if not episode.attempts),
        *displaced(facts, name),
        *_at_doubtful_address(name, outages, facts.rebindings, evidence),
        *(kept for found in unanswered if (kept := _with_delivery(found, relevant, facts, evidence))),
    ]


def _with_delivery(
    episode: Episode, outages: Sequence[Outage], facts: ClusterFacts, evidence: Evidence
) -> Episode | None:
    """Qualify a silence in which packets were lost. It stands without a cause until a link's fault explains it."""
    if not _is_undelivered(episode, outages, evidence):
        return episode
    faults = (fault for fault in facts.link_faults if episode.server in (fault.sender, fault.receiver))
    if any(episode.overlaps(fault.place, fault.ended or evidence.end) for fault in faults):
        return None
    if all(outage.receiver == episode.server for outage in outages):
        return episode._replace(attempts=episode.attempts - {"link answered", "observer answered"})
    # Its own packets were lost, so the fault may be on either side.
    is_peer = facts.vantage not in (None, episode.server)
    return episode._replace(attempts=attempts(), evidence="isolated") if is_peer else None


def _layered(
    stops: Iterable[Absence], layers: Iterable[Iterable[Absence]], facts: ClusterFacts, end: Place
) -> list[Absence]:
    """Combine one server's absences. One that is too short, or no longer watched, hides none of a later layer."""
    losses = [fault for fault in facts.link_faults if fault.kind == "loss"]
    found = [absence for absence in stops if _is_long_enough(absence, facts, end)]
    for layer in layers:
        kept = [a for a in _merged(layer) if not is_lossy(losses, {a.server}, a.begun, a.ended or end)]
        gone = [a for a in kept if a.kind == "gone" and a.is_current and _is_long_enough(a, facts, end)]
        found = [_with_host(absence, gone[-1]) for absence in found] if gone else found
        shown = [absence._replace(ended=absence.ended or absence.unwatched) for absence in found]
        found += [part for absence in kept for part in _outside(absence, shown) if _is_long_enough(part, facts, end)]
    return found


def _with_host(absence: Absence, gone: Absence) -> Absence:
    """Note that the host of a stopped server is gone too. The stop stays the cause, but cannot be undone remotely."""
    is_stopped = absence.kind == "down" and absence.is_current
    return absence._replace(vanished=max(gone.begun, absence.begun)) if is_stopped else absence


def _continued(earlier: list[Absence], present: Absence) -> list[Absence]:
    """Join a server's present state to its ongoing absence, which gives the start.

    A probe only adds to a vague absence, and says nothing about the time after the server's return.
    """
    ongoing = [absence for absence in earlier if absence.ended is None]
    is_back = not ongoing and any(_until_ns(absence) > present.place.time_ns for absence in earlier)
    if present.evidence == "probe" and (is_back or not all(found.is_vague or found.unwatched for found in ongoing)):
        return earlier
    begun = min(absence.begun for absence in (*ongoing, present))
    return [*(absence for absence in earlier if absence.ended), present._replace(begun=begun)]


def _judged(observers: Observers, closed: Place | None, end: Place, episodes: Iterable[Episode]) -> Iterator[Absence]:
    """Complete the observations of one server's episodes. `closed` is the time since which it has not listened."""
    for episode in episodes:
        is_closed = closed is not None and episode.overlaps(closed, end) and episode.evidence != "host"
        observed = observers.observe(episode.observing("port refused", "process answered") if is_closed else episode)
        if observed is not None and (absence := _absence(observed)):
            yield absence


def _absence(episode: Episode) -> Absence | None:
    """Return the verdict on an episode as an absence; None if the episode does not show that the server is missing."""
    cause, remaining = verdict(episode.attempts)
    name, _, place, begun, ended, shown, reached, unwatched = episode
    # A server without a listener can still follow its leader on the connections that it has.
    if cause == "observer_at_fault" or (cause == "not_listening" and shown in ("refused", "closed", "probe")):
        return None
    if cause is None:
        shown = "isolated" if "observer_at_fault" in remaining else shown
        return Absence(name, "unresponsive", place, begun, ended, reached, shown, unwatched, remaining)
    if cause not in _KINDS:
        return Absence(name, "unresponsive", place, begun, ended, reached, "silence", None, (cause,))
    return Absence(name, _KINDS[cause], place, begun, ended, reached, shown, unwatched, (cause,))


def _suspects(facts: ClusterFacts, evidence: Evidence) -> list[ServerName]:
    names = [server.name for server in facts.servers]
    names += [failure.receiver for failure in facts.unreached]
    names += [view.server for view in facts.hosts if view.server is not None]
    if evidence.sees_tls_hellos:
        names += [listener for _, listener, route in evidence.contacts if route.timelines("stalled")]
    return [name for name in dict.fromkeys(names) if name not in facts.former_names and name not in facts.strangers]


def _until_ns(absence: Absence | Episode) -> int:
    return NEVER_NS if absence.ended is None else absence.ended.time_ns


def _is_long_enough(absence: Absence, facts: ClusterFacts, end: Place) -> bool:
    least_ns = max(
        _LEAST_NS.get(absence.kind, facts.timing.hung_ns), thresholds.JUST_NOW_NS if absence.ended is None else 0
    )
    if is_hang_of_replaced_leader(absence, facts):
        least_ns = facts.timing.following_ns  # with a short election timeout, a short stall costs the leadership
    if absence.kind == "hung" and absence.ended and absence.begun == absence.place:  # it begins with a request
        least_ns = min(least_ns, thresholds.UNANSWERED_NS)
    length_ns = (absence.ended or end).time_ns - absence.begun.time_ns
    if thresholds.BLOCKED_NS <= length_ns < least_ns and _kept_failing(absence, facts):
        return True
    if thresholds.RETRY_NS <= length_ns < least_ns:  # slow timers delay the requests, but not the responses
        return any((silence.follower, silence.place) == (absence.server, absence.place) for silence in facts.silences)
    return absence.evidence == "exited" or length_ns >= least_ns


def _kept_failing(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether an absence began with repeated failures to connect, whose pace does not depend on Raft's timers."""
    own = (lost for lost in facts.unreached if (lost.receiver, lost.place) == (absence.server, absence.place))
    kinds = ("unreachable", "unanswered") if absence.ended else ("unreachable",)
    return any(lost.kind in kinds and lost.times >= thresholds.MIN_REFUSALS for lost in own)


def is_hang_of_replaced_leader(absence: Absence, facts: ClusterFacts) -> bool:
    """Whether an absence is a leader's hang that has ended, and during which another server was elected."""
    begun, ended = absence.begun, absence.ended
    if absence.kind != "hung" or ended is None:
        return False
    return any(gap.first == begun and gap.ended_by == "elected" and gap.last <= ended for gap in facts.leaderless)


def _unreached(outage: Outage, facts: ClusterFacts, evidence: Evidence) -> Iterator[Episode]:
    """Yield an episode if the receiver's host sent no packet while the attempts to reach it failed."""
    name, first = outage.receiver, outage.first
    if not evidence.sees_tcp and not outage.of_kind("unresolved"):
        if name != evidence.vantage and (sum(failure.times for failure in outage.failures) > 1 or evidence.links(name)):
            yield Episode(name, attempts(), first, first, outage.ended)
        return
    gap = evidence.packets(name).gap_at(first.time_ns + thresholds.IN_FLIGHT_NS)
    if outage.is_up or gap is None or _is_stray_attempt(gap, outage, evidence):
        return
    is_pause = _is_pause(gap, outage, evidence)
    # A switch floods the packets for a host that has lost its link, but not for one behind a firewall.
    is_flooded = is_between_others(outage, facts.vantage)
    # Until the link has recovered, the next failure may show a firewall instead. Other hosts' links recover unseen.
    is_settled = outage.ended or (is_flooded and _has_other_witness(outage, facts))
    least_ns = thresholds.BLOCKED_NS if is_settled else thresholds.RETRY_NS
    if is_pause and (gap.until or evidence.end).time_ns - first.time_ns < least_ns:
        return  # slow Raft timers explain a longer silence, but not why TCP failed for so long
    since = gap.since or first
    begun = since if first.time_ns - since.time_ns <= evidence.timing.campaign_ns else first
    ended = gap.until or next((failure.back for failure in outage.failures if failure.back and not failure.ended), None)
    if ended and _awaits_attempt(outage, ended, evidence):
        ended = None
    is_unsure = is_pause and not is_flooded
    # An ICMP error from the address itself comes from a host that forwards the port, or from a NAT in front of it.
    is_unsure = is_unsure or any(failure.by in evidence.hosts(name) for failure in outage.failures)
    is_unsure = is_unsure or _may_be_filtered(gap, outage, evidence) or _is_between_rounds(name, gap, facts)
    if is_unsure or _is_seen_by_non_voter(gap, outage, facts, evidence) or _has_unknown_source(outage, facts, evidence):
        episode = Episode(name, attempts(), first, begun, ended)
    else:
        episode = Episode(name, attempts("host unanswered"), first, begun, ended, "unacknowledged", outage.ended)
    yield episode if ended else episode._replace(unwatched=last_overheard(outage, facts, evidence))


def _has_other_witness(outage: Outage, facts: ClusterFacts) -> bool:
    """Whether a second server failed to reach the receiver during an outage."""
    others = (lost for lost in facts.unreached if lost.receiver == outage.receiver and lost.sender != outage.sender)
    return any(lost.place <= outage.last and outage.first <= lost.last for lost in others)


def _awaits_attempt(outage: Outage, heard: Place, evidence: Evidence) -> bool:
    """Whether a host has sent a packet again, but no attempt has shown yet whether it can be reached."""
    name, age_ns = outage.receiver, evidence.end.time_ns - heard.time_ns
    if outage.ended or age_ns >= thresholds.VANISHED_NS:
        return False
    working = evidence.requests_from(name) | evidence.at_port(name, "served") | evidence.at_port(name, "refused")
    return age_ns < thresholds.GONE_NS or not working.first_from(heard.time_ns)


def _has_unknown_source(outage: Outage, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a seemingly silent host may send from another address, as others in its cluster do."""
    if outage.of_kind("unresolved") or evidence.raft_from(outage.receiver).first_from(0):
        return False
    moved = {found.server for found in facts.rebindings if found.is_proven}  # they have one address at a time
    is_multihomed = any(
        evidence.directory.is_multihomed(found.name) for found in facts.servers if found.name not in moved
    )
    is_translated = any(evidence.is_stray(leadership.leader) for leadership in facts.leaders[-1:])
    return is_multihomed or is_translated or bool(evidence.directory.shared)


def _is_between_rounds(name: ServerName, gap: SilentPeriod, facts: ClusterFacts) -> bool:
    """Whether a silence follows a vote request, and ends with the next one or before that is due.

    It may last for two rounds, because the election timeout is underestimated under load.
    """
    until, rounds = gap.until or facts.end, [found.place for found in facts.elections if found.candidate == name]
    if until is None or (asked := max((place for place in rounds if place < until), default=None)) is None:
        return False
    last_ns = (facts.last_seen(name) or asked).time_ns
    is_campaigning = until in rounds if gap.until else last_ns - asked.time_ns <= thresholds.IN_FLIGHT_NS
    return is_campaigning and until.time_ns - asked.time_ns < facts.timing.election_ns


def _is_pause(gap: SilentPeriod, outage: Outage, evidence: Evidence) -> bool:
    """Whether a running host may be silent for that long: an idle one, or a candidate behind a firewall.

    A short silence counts only if it interrupted Raft traffic, and if the link recovered too.
    """
    is_short = gap.until is not None and gap.until.time_ns - outage.first.time_ns < evidence.timing.campaign_ns
    return is_short and (outage.ended is None or not _was_sending(outage.receiver, gap.since, evidence))


def _may_be_filtered(gap: SilentPeriod, outage: Outage, evidence: Evidence) -> bool:
    """Whether only SYNs across a router have failed, and a voter behind a firewall need not have requested votes yet.

    Within one subnet, ARP soon shows whether the host is up.
    """
    is_short = gap.until is None and evidence.end.time_ns - outage.first.time_ns < evidence.timing.campaign_ns
    if not (is_short and gap.since is None and outage.of_kind("unanswered") == outage.failures):
        return False
    return subnet(split(outage.failures[0].address)[0]) not in map(subnet, evidence.hosts(outage.sender))


def _is_seen_by_non_voter(gap: SilentPeriod, outage: Outage, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a non-voter's attempts time out, without ARP or ICMP errors, while a quorum remains reachable.

    A running server behind a firewall would be just as silent, because it requests votes only from voters.
    """
    has_errors = outage.of_kind("unresolved") or outage.of_kind("unreachable")
    if has_errors or _was_sending(outage.receiver, gap.since, evidence):
        return False
    roles = (quorum(facts, place) for place in (outage.first, outage.last))
    failing = {lost.receiver for lost in facts.unreached if lost.sender == outage.sender and not lost.ended}
    return any(
        _may_not_vote(outage.sender, found, facts) and len({*found.voters} - failing) >= found.needed for found in roles
    )


def _may_not_vote(name: ServerName, members: Quorum, facts: ClusterFacts) -> bool:
    """Whether a server is a known non-voter. Under a leader with unknown roles, whether it never led or campaigned."""
    if members.is_known or facts.current_leader is None:
        return name in members.others
    return name not in {found.leader for found in facts.leaders} | {found.candidate for found in facts.elections}


def _is_stray_attempt(gap: SilentPeriod, outage: Outage, evidence: Evidence) -> bool:
    """Whether single connection attempts are all that is known about a host."""
    is_unknown = gap.since is None and not evidence.links(outage.receiver) and not evidence.is_listed(outage.receiver)
    return is_unknown and all((failure.kind, failure.times) == ("unanswered", 1) for failure in outage.failures)


def _at_doubtful_address(
    name: ServerName, outages: Sequence[Outage], rebound: Sequence[Rebinding], evidence: Evidence
) -> Iterator[Episode]:
    """Yield the lasting failures that would show a blocked link, if both ends were known to have their addresses."""
    lasting = [found for found in rebound if not found.is_over]
    doubted = {found.server for found in lasting} - {found.server for found in lasting if found.is_proven}
    inbound = (outage for outage in outages if outage.receiver == name and outage.is_up and not outage.ended)
    for outage in (outage for outage in inbound if doubted & {name, outage.sender}):
        first, least_ns = outage.first, thresholds.RETRY_NS
        is_long = outage.last.time_ns - first.time_ns >= least_ns
        # With a short election timeout, unanswered vote requests are as steady as responses.
        flows = evidence.raft_from(name), evidence.raft_to(name)
        if is_long and not all(flow.sustained_from(first.time_ns, least_ns) for flow in flows):
            has_witness = name in doubted and evidence.raft_to(outage.sender).sustained_from(first.time_ns, least_ns)
            yield Episode(name, attempts(), first, first, None, "silence" if has_witness else "isolated")


def _was_sending(name: ServerName, until: Place | None, evidence: Evidence) -> bool:
    """Whether a server sent steadily until shortly before a packet. A single vote request is no such traffic."""
    since_ns = until.time_ns - evidence.timing.following_ns - thresholds.IN_FLIGHT_NS if until else 0
    first = evidence.raft_from(name).sustained_from(since_ns, thresholds.IN_FLIGHT_NS)
    return until is not None and first is not None and first <= until


def _is_undelivered(episode: Episode, outages: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether requests or responses were being lost, so that the silence is no attempt to reach the process."""
    if "link unanswered" in episode.attempts or not evidence.sees_tcp or not outages:
        return False
    if episode.evidence == "campaign":
        return False  # its vote requests show that it has no leader, whichever packets were lost
    if "link answered" in episode.attempts and _has_working_link(episode, outages, evidence):
        return False
    first_ns, until_ns = episode.begun.time_ns, _until_ns(episode)
    last_ns = min(first_ns + evidence.timing.campaign_ns, until_ns)
    # Segments that were lost from the start keep a server silent until TCP retransmits them, even if its host is back.
    own = [outage for outage in outages if outage.sender == episode.server]
    lost = (outage for outage in outages if "link answered" in episode.attempts and outage.of_kind("unacknowledged"))
    is_stuck = any(abs(outage.first.time_ns - first_ns) <= evidence.timing.pause_ns for outage in (*own, *lost))
    return is_stuck or any(
        outage.is_up and outage.overlaps(first_ns, until_ns if outage in own and not outage.ended else last_ns)
        for outage in outages
    )


def _is_retransmitting(episode: Episode, facts: ClusterFacts) -> bool:
    """Whether a seemingly hung server began to retransmit as it fell silent, so that its messages wait in TCP.

    No outage shows this if the lost data never reached a traced receiver, or during TCP's backoff.
    """
    stuck = (peer for view in facts.hosts if view.server == episode.server for peer in view.unacknowledging)
    if episode.ended is None and facts.current_leader is not None and facts.current_leader.leader in stuck:
        return True
    if "link answered" not in episode.attempts:
        return False
    first_ns, pause_ns = episode.begun.time_ns, facts.timing.pause_ns
    events = (event for path in facts.paths if path.sender == episode.server for event in path.events)
    return any(
        event.kind == "retransmissions"
        and abs(event.place.time_ns - first_ns) <= pause_ns
        and event.last.time_ns - max(event.place.time_ns, first_ns) >= thresholds.TOGETHER_NS
        for event in events
    )


def _has_working_link(episode: Episode, outages: Sequence[Outage], evidence: Evidence) -> bool:
    """Whether one peer's requests kept arriving in an episode, so that the faults of other links do not explain it."""
    name, least_ns = episode.server, evidence.timing.campaign_ns
    if any(outage.sender == name for outage in outages):
        return False
    peers = {link.sender for link in evidence.links(name)} - {name, *(outage.sender for outage in outages)}
    starts = (evidence.raft_from(peer, name).sustained_from(episode.begun.time_ns, least_ns) for peer in peers)
    return any(start and start.time_ns + least_ns <= _until_ns(episode) for start in starts)


def _merged(found: Iterable[Absence]) -> list[Absence]:
    """Merge absences that overlap, or between which the server did nothing but request votes.

    Of those with the same start, the most specific one counts, so that further evidence makes no verdict vaguer.
    """
    merged: list[Absence] = []
    for absence in sorted(found, key=lambda absence: (absence.begun, len(absence.causes))):
        last = merged[-1] if merged else None
        if last is None or absence.begun.time_ns > _until_ns(last) + thresholds.TOGETHER_NS:
            merged.append(absence)
            continue
        ended = _later_end(last.ended, absence.ended)
        reached = max(filter(None, (last.reached, absence.reached)), default=None)
        # What one episode rules out holds for the whole absence.
        if (
            last.evidence == "isolated"
            and absence.evidence not in ("isolated", "campaign")
            and absence.kind != "cut_off"
        ):
            last = last._replace(kind=absence.kind, evidence=absence.evidence, causes=absence.causes)
        elif last.is_vague and (last.evidence, absence.evidence) == ("silence", "campaign"):
            last = last._replace(evidence=absence.evidence, causes=absence.causes)
        shown = _later_end(last.unwatched or last.ended, absence.unwatched or absence.ended)
        merged[-1] = last._replace(ended=ended, reached=reached, unwatched=None if shown == ended else shown)
    return merged


def _later_end(first: Place | None, second: Place | None) -> Place | None:
    """None stands for a period that has not ended."""
    return first and second and max(first, second)


def _outside(absence: Absence, others: Iterable[Absence]) -> Iterator[Absence]:
    """Yield the parts of an absence that none of the other absences covers."""
    begun: Place | None = absence.begun
    for other in sorted(others, key=lambda other: other.begun):
        if begun is None or other.begun.time_ns > _until_ns(absence):
            break
        if _until_ns(other) < begun.time_ns:
            # No request arrives until TCP retransmits, so that silence says nothing about the process.
            begun = max(begun, other.reached or begun) if absence.kind == "hung" else begun
            continue
        if other.begun.time_ns - begun.time_ns >= thresholds.RETRY_NS and absence.kind != "unresponsive":
            yield absence._replace(begun=begun, ended=other.begun)
        # After its return a server is silent until TCP retransmits, which is part of the same outage.
        is_ongoing = absence.kind == "cut_off" and absence.evidence != "campaign"
        begun = other.ended if is_ongoing or absence.place.time_ns > _until_ns(other) else None
    if begun is not None and begun.time_ns < _until_ns(absence):
        yield absence if begun == absence.begun else absence._replace(begun=Place(begun.time_ns + 1, *begun[1:]))
