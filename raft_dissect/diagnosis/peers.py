"""Findings about periods in which the capture shows no leader, although the rest of the cluster may have had one."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import LeaderUnknown
from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.leadership.timeouts import MAX_HEARTBEATS
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.out_of_reach import quorum_out_of_reach
from raft_dissect.cluster.state.quorum import USUAL_VOTERS, quorum
from raft_dissect.cluster.thresholds import IN_FLIGHT_NS
from raft_dissect.diagnosis.addresses import unresolved_members
from raft_dissect.diagnosis.blocked import exclusions
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.missing import STATES, seconds_of
from raft_dissect.diagnosis.partitions import for_router_resets, for_single_path, for_unreached_quorum, no_recovery
from raft_dissect.diagnosis.words import bring_back, capital, listed, seconds_between, seen_from, server, servers
from raft_dissect.util.references import reference
from raft_dissect.util.units import NEVER_NS, duration
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import (
        Absence,
        ClusterFacts,
        Election,
        Leadership,
        LinkFault,
        ServerFact,
        ServerName,
    )
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.quorum import Quorum

UNSEEN_LEADER = ("one_place", "voter_has_leader")
"""The causes of `LeaderUnknown` in which the observer had no leader, although the others may have had one."""
_NOW = Place(NEVER_NS, 0)
"""Only what lasts until the end of the capture includes this moment."""


class _Lost(NamedTuple):
    """The peers with which the observer has no contact at one moment."""

    missing: Sequence[Absence]
    blocked: tuple[ServerName, ...] = ()
    """The running servers with which the capturing server cannot exchange Raft messages."""
    vacant: tuple[tuple[str, Place], ...] = ()
    """Unresolved addresses, with a neighbour request. A host that vanished long ago leaves no other trace."""
    silent: tuple[ServerName, ...] = ()
    """Voters that send nothing to the capturing candidate, for example because its handshake never completed."""
    is_outbound: bool = False
    """Whether only the capturing server's connections to `blocked` fail, and nothing else casts doubt on it."""

    @property
    def since(self) -> Place:
        return max(absence.begun for absence in self.missing)

    @property
    def names(self) -> tuple[ServerName, ...]:
        return tuple(absence.server for absence in self.missing)

    @property
    def suspects(self) -> tuple[ServerName, ...]:
        return self.names or self.blocked or tuple(host for host, _ in self.vacant)

    def text(self, *, is_ongoing: bool) -> str:
        clauses = [describe(self.missing, is_ongoing=is_ongoing)]
        if self.blocked:
            clauses.append(f"the link to {servers(self.blocked)} {'is' if is_ongoing else 'was'} blocked")
        if self.vacant:
            rest = "members, are" if len(self.vacant) > 1 else "a member, is"
            clauses.append(f"{listed([host for host, _ in self.vacant])}, which may be {rest} unreachable")
        if self.silent:
            clauses.append(f"no Raft message comes from {servers(self.silent)}")
        return ", and ".join(filter(None, clauses))


def _lost_at(facts: ClusterFacts, moment: Place) -> _Lost | None:
    """Return the lost peers, if no single one explains why no leader is visible."""
    own = {
        facts.vantage,
        *(found.server for found in facts.rebindings if facts.vantage in found.servers),
    }
    own |= {fault.receiver for fault in exclusions(facts, moment) if fault.sender == facts.vantage}  # have findings
    missing = {a.server: a for a in facts.absences if a.is_shown(moment, moment) and a.server not in own}
    sought = {lost.address: lost.place for lost in unresolved_members(facts)} if moment == _NOW else {}
    vacant = tuple(sorted(item for item in sought.items() if item[0] not in missing))[:USUAL_VOTERS]
    faults = _blocked_links(facts, moment) if facts.vantage is not None or vacant else []
    ends = (fault.sender if fault.receiver == facts.vantage else fault.receiver for fault in faults)
    blocked = tuple(dict.fromkeys(name for name in ends if name not in (*missing, *own)))
    proven = (found for found in facts.rebindings if found.is_proven)  # each has a finding of its own
    misaddressed = {
        found.server for found in proven if found.first <= moment <= (found.last if found.is_over else _NOW)
    }
    unexplained = (absence for name, absence in missing.items() if name not in misaddressed)
    is_in_doubt = any(not facts.confirmed or absence.evidence == "isolated" for absence in unexplained)
    silent = (
        tuple(name for name in _silent_voters(facts) if name not in (*missing, *blocked, *own))
        if moment == _NOW
        else ()
    )
    is_outbound = bool(blocked) and not is_in_doubt and all(_is_outbound(facts, fault) for fault in faults)
    lost = _Lost(list(missing.values()), blocked, vacant, silent, is_outbound)
    is_several = len(missing) + bool(blocked) + len(vacant) + bool(silent) > 1
    return lost if is_several or is_in_doubt else None


def _silent_voters(facts: ClusterFacts) -> list[ServerName]:
    """Return the known voters that sent nothing while the capturing voter campaigned for longer than an election.

    A shorter time is enough if its kernel keeps retransmitting to them.
    """
    own = facts.server(facts.vantage) if facts.vantage is not None and not facts.leaders else None
    if own is None or own.first_seen is None or own.last_seen is None:
        return []
    members = quorum(facts, own.last_seen)
    is_long = own.last_seen.time_ns - own.first_seen.time_ns >= facts.timing.election_ns
    stuck = {name for view in facts.hosts for name in view.unacknowledging}
    silent = (name for name in members.voters if not facts.last_seen(name))
    return [name for name in silent if is_long or name in stuck] if members.is_known else []


def _blocked_links(facts: ClusterFacts, moment: Place) -> list[LinkFault]:
    """Return the capturing server's blocked links; all blocked links if that server is unknown."""
    blocked = (fault for fault in facts.link_faults if fault.place <= moment <= (fault.ended or moment))
    return [fault for fault in blocked if fault.stops_raft and facts.vantage in (None, fault.sender, fault.receiver)]


def _is_outbound(facts: ClusterFacts, fault: LinkFault) -> bool:
    """Whether an inspected host's packets are filtered elsewhere. The inspection would show its own firewall."""
    return fault.proves_firewall and any(view.server == fault.sender for view in facts.hosts)


def peers_down(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a finding if no leader is visible and several peers are missing, unless the quorum is provably lost."""
    lost = _lost_at(facts, _NOW)
    if lost is None:
        return
    found, missing = health(facts), lost.missing
    if found.leader is not None and (isolated := [absence for absence in missing if absence.evidence == "isolated"]):
        yield _unanswered(facts, isolated)
    if found.leader is not None or found.state == "no_leader":
        return
    if facts.may_have_dropped_heartbeats and missing and all(absence.evidence == "probe" for absence in missing):
        return  # only the capture has lost the leader, and each probe has a finding
    observers = _observers(facts, lost.suspects)
    hedge = "" if facts.confirmed else "No Raft traffic was seen, so these hosts are only assumed to be a cluster."
    yield Finding.of(
        severity="problem" if len(lost.names + lost.blocked) > 1 else "warning",
        kind="peers_down",
        description=Description(f"no leader is visible {seen_from(facts)}", lost.text(is_ongoing=True), context=hedge),
        advice=_advice(facts, lost, found.members, observers),
        servers=(*observers, *lost.suspects),
        evidence=sorted([*(absence.place for absence in missing), *(place for _, place in lost.vacant)]),
    )


def unanswered_campaigns(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the unexplained periods in which the observer's vote requests were ignored. A spare would get responses."""
    name = facts.vantage
    if name is None or facts.rebindings:
        return
    for gap in facts.leader_unknown[-MAX_SEPARATE_FINDINGS:]:
        rounds = [found for found in between(facts.elections, gap.first, gap.last) if found.candidate == name]
        if rounds and not _ends_of_faults(facts, gap):
            found = _ignored_by_all(facts, rounds, evidence) or _ignored_by_leader(facts, gap, rounds, evidence)
            if found is not None and (found.ended or _lost_at(facts, _NOW) is None):
                yield found


def _ignored_by_all(facts: ClusterFacts, rounds: Sequence[Election], evidence: Evidence) -> Finding | None:
    """Describe the rounds in which no Raft traffic arrived. That needs no identity of the senders, which NAT hides."""
    first = rounds[0]
    silence = evidence.raft_to(first.candidate).gap_at(first.place.time_ns)
    if silence is None or silence.since is None:
        return None
    last = max(found.place for found in rounds if found.place.time_ns <= (silence.until or _NOW).time_ns)
    if last.time_ns - first.place.time_ns < facts.timing.election_ns or not evidence.is_complete(silence.since, last):
        return None
    return _campaign(facts, rounds[1], last, silence.until)


def _ignored_by_leader(
    facts: ClusterFacts, gap: LeaderUnknown, rounds: Sequence[Election], evidence: Evidence
) -> Finding | None:
    """Describe the rounds to which only other voters responded. A leader that serves clients has no absence."""
    leadership = facts.leader_at(gap.first)
    if leadership is None or not evidence.is_complete(gap.first, gap.last):
        return None
    leader = leadership.leader
    ignored = [
        found
        for found in rounds
        if leader in found.requests and found.refused and not found.granted
        if all(refusal.voter != leader for refusal in found.refused)
    ]
    is_usual = 2 * len(ignored) > len(rounds)  # the leader responds once after each reconnection
    if not is_usual or ignored[-1].place.time_ns - ignored[0].place.time_ns < facts.timing.election_ns:
        return None
    ended = None if gap.last == facts.end else gap.last
    return _campaign(facts, ignored[0]._replace(requests=(leader,)), ignored[-1].place, ended)


def _campaign(facts: ClusterFacts, asked: Election, last: Place, ended: Place | None) -> Finding:
    peers = servers(asked.requests)
    return Finding.of(
        severity="warning",
        kind="peers_down",
        description=Description(
            f"no leader {'was' if ended else 'is'} visible {seen_from(facts)}",
            f"its vote requests to {peers} {'got' if ended else 'get'} no response",
        ),
        advice=Advice(f"check {own_side((asked.candidate,))} first, then {peers}"),
        servers=(asked.candidate, *asked.requests),
        evidence=(asked.place, last),
        ended=ended,
    )


def _advice(facts: ClusterFacts, lost: _Lost, members: Quorum, observers: Sequence[ServerName]) -> Advice:
    elsewhere = "The others may have a leader that this capture cannot see."
    if not lost.missing and not lost.blocked:
        return Advice("run `sudo raft-dissect health --probe` on a member", elsewhere)
    if lost.is_outbound:
        rest = f", then {servers(lost.names)}" if lost.missing else ""
        return Advice(f"check the firewalls on the path to {servers(lost.blocked)}{rest}", elsewhere)
    if len(lost.suspects) == 1 and (action := for_single_path(facts, lost.suspects[0])):
        return Advice(action, elsewhere)
    if lost.missing and all(absence.is_refused_on_path for absence in lost.missing):
        action, unreached = for_router_resets(lost.names), quorum_out_of_reach(facts, members)
        return Advice(f"{action}; {no_recovery(unreached)}" if unreached else action)
    own_first = Advice(f"check {own_side(observers)} first, then {servers(sorted(lost.suspects, key=str))}", elsewhere)
    voters = [absence for absence in lost.missing if absence.server not in members.others]
    members = members._replace(missing=tuple(voters or lost.missing))
    if lost.blocked or all(absence.kind in ("unresponsive", "cut_off") for absence in members.missing):
        return own_first
    if unreached := quorum_out_of_reach(facts, members):
        return Advice(for_unreached_quorum(unreached))
    # A peer that stopped earlier does not show that the observer's link still works.
    may_be_own = any(found.evidence == "isolated" and "process_hung" not in found.causes for found in lost.missing)
    return own_first if may_be_own else Advice(bring_back(members))


def past_silences(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the latest ended periods without a visible leader that no single server or link explains."""
    gaps = [gap for gap in facts.leader_unknown if gap.cause in UNSEEN_LEADER]
    past = (absence for absence in facts.absences if absence.evidence == "isolated" and absence.ended)
    described = {gap: [*_past_silence(facts, gap)] for gap in gaps[-MAX_SEPARATE_FINDINGS:]}
    unreported = {gap for gap, findings in described.items() if not findings and gap.last != facts.end}
    long = [gap for gap in gaps if gap.last.time_ns - gap.first.time_ns >= facts.timing.hung_ns]

    def is_covered(absence: Absence) -> bool:
        """A leader steps down seconds after it loses contact, so that its period may be too short for a finding."""
        during = (gap for gap in long if absence.overlaps(gap.first, gap.last))
        return any(gap not in unreported or absence.place >= gap.first for gap in during)

    if alone := [absence for absence in past if not is_covered(absence)]:
        yield _unanswered(facts, alone)
    for findings in described.values():
        yield from findings


def _past_silence(facts: ClusterFacts, gap: LeaderUnknown) -> Iterator[Finding]:
    before, after = facts.leader_at(gap.first), facts.leader_at(gap.last)
    ends = _ends_of_faults(facts, gap)
    if not ends and gap.kept_responding:
        return
    if not ends and before and after and _is_outage(facts, gap, is_replaced=before.leader != after.leader):
        yield _silent_leader(gap, before.leader, after.leader)
    elif after is not None or _lost_at(facts, _NOW) is None:
        moments = {min(end or gap.last, gap.last) for end in ends if end or after}
        yield from _worst_loss(facts, gap, sorted(moments, reverse=True))


def pauses_without_election(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the long pauses within a leader's term. A stand-by waits through them, and starts no election."""
    for leadership in () if facts.estimated else facts.leaders[-MAX_SEPARATE_FINDINGS:]:
        if facts.vantage not in (None, leadership.leader):
            yield from _pauses(facts, leadership, evidence)


def _pauses(facts: ClusterFacts, leadership: Leadership, evidence: Evidence) -> Iterator[Finding]:
    name, least_ns = leadership.leader, facts.timing.campaign_ns
    pauses = evidence.raft_from(name).gaps(max(leadership.first.time_ns, evidence.since_ns), leadership.last.time_ns)
    long = [(since, until) for since, until in pauses if since and until and until.time_ns - since.time_ns >= least_ns]
    for since, until in long[-MAX_SEPARATE_FINDINGS:]:
        gap = LeaderUnknown(since, until, "one_place")
        if until <= leadership.last and _was_watched(gap, evidence) and not _is_explained(facts, gap):
            yield _silent_leader(gap, name, name)


def _was_watched(gap: LeaderUnknown, evidence: Evidence) -> bool:
    """Whether the capture ran throughout a pause. If an interface shows no packet at all, its clock may have jumped."""
    first_ns, last_ns = gap.first.time_ns + evidence.timing.pause_ns, gap.last.time_ns - evidence.timing.pause_ns
    if not evidence.is_complete(gap.first, gap.last):
        return False
    return not evidence.sees_tcp or evidence.packets_of_others(()).within(first_ns, last_ns) is not None


def _is_explained(facts: ClusterFacts, gap: LeaderUnknown) -> bool:
    """Whether another finding covers a pause, or the observer was a spare, which then has to catch up."""
    places = [found.place for found in facts.elections] + [found.place for found in facts.configurations]
    places += [found.place for found in facts.catch_ups] + [found.started for found in facts.snapshots]
    around = range(gap.first.time_ns - facts.timing.hung_ns, gap.last.time_ns + facts.timing.hung_ns)
    return bool(_ends_of_faults(facts, gap)) or any(place.time_ns in around for place in places)


def _ends_of_faults(facts: ClusterFacts, gap: LeaderUnknown) -> list[Place | None]:
    """Return the end of each absence, link fault and local fault that may explain a period; None if it is ongoing."""
    absences = (found for found in facts.absences if found.overlaps(gap.first, gap.last))
    ends = [found.unwatched or found.ended for found in absences if not _follows(found, gap, facts)]
    ends += [gap.last for view in facts.hosts if _had_local_fault(view, gap.first)]
    faults = (fault for fault in facts.link_faults if fault.place <= gap.last)
    return ends + [fault.ended for fault in faults if fault.ended is None or fault.ended >= gap.first]


def _had_local_fault(view: HostView, since: Place) -> bool:
    """Whether a host's process was paused, or its link was down, at any time since a packet.

    Either makes it miss heartbeats. A host keeps only its last such fault, which also stands for the earlier ones.
    """
    link = view.missing_routes
    was_paused = view.is_paused or (view.past_pause is not None and view.past_pause[1] >= since)
    return was_paused or (link.lacks_carrier and (link.ended is None or link.ended >= since))


def _follows(absence: Absence, gap: LeaderUnknown, facts: ClusterFacts) -> bool:
    """Whether an absence began only as a period ended, and is not known to be that of the last leader."""
    before, is_late = facts.leader_at(gap.first), gap.last.time_ns - absence.begun.time_ns < IN_FLIGHT_NS
    return is_late and before is not None and before.leader != absence.server


def _worst_loss(facts: ClusterFacts, gap: LeaderUnknown, moments: Sequence[Place]) -> Iterator[Finding]:
    """Yield what `peers_down` would have reported at that moment of a period at which the most peers were lost."""
    lasting = [
        (moment, lost)
        for moment in moments
        if (lost := _lost_at(facts, moment))
        and moment.time_ns - max(gap.first, lost.since).time_ns >= facts.timing.hung_ns
    ]
    if lasting:
        moment, lost = max(lasting, key=lambda found: len(found[1].names + found[1].blocked))
        summary = f"no leader was visible {seen_from(facts)} for {duration(seconds_between(gap.first, moment))}"
        yield _lost_peers(facts, lost, summary, moment)


def _is_outage(facts: ClusterFacts, gap: LeaderUnknown, *, is_replaced: bool) -> bool:
    """Whether heartbeats paused for an election timeout. A much longer pause means that the observer was a spare."""
    length_ns, timing = gap.last.time_ns - gap.first.time_ns, facts.timing
    # With a short election timeout, a short stall costs the leadership.
    timeout_ns = max(timing.pause_ns, MAX_HEARTBEATS * timing.heartbeat_ns)
    least_ns = min(timing.hung_ns, timeout_ns) if is_replaced else timing.hung_ns
    return gap.first.file == gap.last.file and least_ns <= length_ns <= timing.election_ns


def _unanswered(facts: ClusterFacts, missing: Sequence[Absence]) -> Finding:
    """Describe a loss of contact that did not hide the leader. The absences are all ongoing, or have all ended."""
    lost, ended = _Lost(list({absence.server: absence for absence in missing}.values())), missing[-1].ended
    longest = max(seconds_of(facts, absence) for absence in missing)
    summary = f"contact with {servers(lost.names)} {'was' if ended else 'has been'} lost for {duration(longest)}"
    return _lost_peers(facts, lost, summary, ended, "No other host responded, so the fault may be on either side.")


def _lost_peers(facts: ClusterFacts, lost: _Lost, summary: str, ended: Place | None, context: str = "") -> Finding:
    missing, names = lost.missing, lost.names
    observers = _observers(facts, names)
    advice = Advice(f"check what {servers(names)} have in common: a host, a storage system, or a network")
    if lost.blocked or any(absence.evidence == "isolated" for absence in missing):
        advice = Advice(f"check {own_side(observers)} first, then {servers(names)}")
    description = Description(summary, lost.text(is_ongoing=not ended), context)
    places = sorted(absence.place for absence in missing)
    finding = Finding.of("warning", "peers_down", description, advice, (*observers, *names), places, ended)
    return finding._replace(may_continue=ended is not None and _may_last(facts, names, ended))


def _may_last(facts: ClusterFacts, names: Sequence[ServerName], ended: Place) -> bool:
    """Whether neither a leader nor a successful attempt shows recovery. A packet from a peer proves no link to it."""
    attempts = (lost for lost in facts.unreached if lost.receiver in names)
    latest = max(attempts, key=lambda lost: lost.last, default=None)
    is_led = any(leadership.last > ended for leadership in facts.leaders)
    return not is_led and (latest is None or not (latest.ended or latest.back))


def own_side(observers: Sequence[ServerName]) -> str:
    """Name what to check while the observers are suspects themselves."""
    return f"the link, the firewall and the listening address of {servers(observers)}" if observers else "the network"


def _silent_leader(gap: LeaderUnknown, before: ServerName, after: ServerName) -> Finding:
    then = "It then resumed" if before == after else f"{capital(server(after))} then took over"
    return Finding.of(
        severity="warning",
        kind="leader_silent",
        description=Description(
            f"no heartbeats from leader {reference(before)} for {duration(seconds_between(gap.first, gap.last))}",
            "the capture cannot show whether the leader, the network or this host stalled",
            context=f"{then}.",
        ),
        advice=Advice(f"check the network between {server(before)} and this host, and the logs and the load of both"),
        servers=(before,),
        evidence=(place for place in (gap.first, gap.last) if place.frame),
        ended=gap.last,
    )


def _observers(facts: ClusterFacts, missing: Sequence[ServerName]) -> tuple[ServerName, ...]:
    if facts.vantage is not None:
        return (facts.vantage,)
    lost = [absence for absence in facts.absences if absence.server in missing]
    lost = [absence for absence in lost if absence.evidence == "isolated"] or lost
    since = min((absence.begun for absence in lost), default=None)
    failures = (failure for failure in facts.unreached if since is None or failure.last >= since)
    senders = (failure.sender for failure in failures if failure.receiver in missing and failure.sender not in missing)
    # Without a failure of TCP, the unanswered requests are those of the only server that sent at that time.
    sending = (known.name for known in facts.servers if known.name not in missing and _sent_during(known, lost))
    return tuple(dict.fromkeys(senders)) or tuple(sending)[:1]


def _sent_during(known: ServerFact, absences: Sequence[Absence]) -> bool:
    """Whether a server's messages overlap with one of some absences. Without absences, whether it sent any."""
    first, last = known.first_seen, known.last_seen
    if first is None or last is None:
        return False
    periods = [(absence.begun, absence.unwatched or absence.ended or _NOW) for absence in absences]
    return not periods or any(begun < last and first < until for begun, until in periods)


def describe(missing: Sequence[Absence], *, is_ongoing: bool = True) -> str:
    """Describe missing servers, such as "servers 1 and 2 are down, and server 3 is hung"."""
    by_state: dict[str, list[ServerName]] = {}
    for absence in sorted(missing, key=lambda absence: str(absence.server)):
        # While the observer may be at fault, state only what it saw.
        seen = "response" if "process_hung" in absence.causes else "acknowledgement"
        state = STATES[absence.present_kind if is_ongoing else absence.kind]
        by_state.setdefault(seen if absence.evidence == "isolated" else state, []).append(absence.server)
    return ", and ".join(_clause(names, state, is_ongoing=is_ongoing) for state, names in by_state.items())


def _clause(names: Sequence[ServerName], state: str, *, is_ongoing: bool) -> str:
    is_plural = len(names) > 1
    if state == "acknowledgement":
        return f"packets to {servers(names)} {'are' if is_ongoing else 'were'} not acknowledged"
    if state == "response":
        return f"no response {'comes' if is_ongoing else 'came'} from {servers(names)}"
    return f"{servers(names)} {(('is', 'are') if is_ongoing else ('was', 'were'))[is_plural]} {state}"
