"""The health of each cluster at the end of the capture, and the recommended next step for the operator."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Leaderless
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.cluster.state.leaderless import settled
from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.cluster.state.writes import is_queueing
from raft_dissect.cluster.thresholds import FAILING_NS, MIN_REFUSALS, RECENT_NS, WRITING_NS
from raft_dissect.diagnosis.client_doubts import impact_on_clients, own_statements, stalled_clients
from raft_dissect.diagnosis.doubts import (
    broken_connection,
    first_doubt,
    lost_link,
    misdirected,
    recent_pause,
    unexplained_delay,
    unexplained_slow_stores,
)
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.hints import peer_routes, stuck_connections, unusual_paths
from raft_dissect.diagnosis.kinds import KINDS, affected, is_ongoing, rank
from raft_dissect.diagnosis.load import burdens
from raft_dissect.diagnosis.next_step import (
    capture_at,
    clues,
    is_stuck,
    just_back,
    next_steps,
    not_seen_to_recover,
    notable,
    remarks,
    slow_path,
)
from raft_dissect.diagnosis.partitions import shared_path
from raft_dissect.diagnosis.upgrades import unaccounted_members
from raft_dissect.diagnosis.uptimes import short_uptimes
from raft_dissect.diagnosis.words import first_few, server, servers
from raft_dissect.results.leaderless import (
    LEADER_UNKNOWN,
    ignored_requests,
    is_broken_voter,
    is_waiting_voter,
    leader_pause,
    probed_quorum,
    to_missing_voters,
    unanswered_candidates,
    why_no_leader_is_seen,
)
from raft_dissect.results.members import MemberState, member_states
from raft_dissect.util.addresses import split
from raft_dissect.util.references import Text, itemized, joined
from raft_dissect.util.reprs import brief, counts
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, Leadership, ServerName, Unreached
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.state.health import Health, HealthState
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Effect, Finding
    from raft_dissect.results.model import CaptureFacts, Report
    from raft_dissect.values import Place

_CHECK_SLOW = "check its disk, load and network"


class Condition(NamedTuple):
    """The health of one cluster, and the next step for the operator."""

    state: HealthState
    members: Quorum | None
    """None if nothing is known about the members."""
    leader: ServerName | None = None
    term: int | None = None
    since: Place | None = None
    """Start of the current leadership or leaderless period; None if that was before the capture."""
    reason: str | None = None
    """Why the state is `unknown`."""
    next_step: str | None = None
    """None if no action is needed."""
    estimated: bool = False
    """Whether the state is estimated from TLS traffic that could not be decrypted."""
    absences: tuple[Absence, ...] = ()
    """The servers that are still missing, stand-bys and spares included."""
    findings: tuple[Finding, ...] = ()
    """The root causes that are still active, most severe first."""
    writes_succeed: bool | None = None
    """None if the capture does not show whether writes succeed."""
    faults: tuple[str, ...] = ()
    """What degrades the cluster, one clause for each fault."""
    catching_up: tuple[ServerName, ...] = ()
    """The stand-bys and spares that are still receiving their log or a snapshot. They do not degrade the cluster."""
    has_doubts: bool = False
    """Whether the state is `unknown` because of the latest writes or a recent restart, which more time would decide."""
    remarks: tuple[str, ...] = ()
    """The faults of stand-bys and spares, and slow followers; one clause for each."""
    table: tuple[MemberState, ...] = ()
    """The state of each member."""
    local: ServerName | None = None
    """If the state describes only one member: that member."""
    statement: str = ""
    """With `local`: what that member does. Otherwise, why no leader is named although the state is `degraded`."""

    def __repr__(self) -> str:
        return brief(self, "state", "leader", "term", "reason", **counts(self, "findings"))


def conditions(report: Report, ports: Collection[int] = (), least: int = USUAL_VOTERS) -> tuple[Condition, ...]:
    """Return the condition of each cluster in a report, or a single `unknown` condition if there is no cluster.

    `ports` lists the ports that are known to carry Raft (default: those of the capture). `least` is the minimum number
    of servers that must be visible for the capture to count as showing the whole cluster.
    """
    ports = ports or report.capture.ports
    found = [
        condition(facts, [finding for finding in report.root_causes if finding.cluster == number], ports, least)
        for number, facts in enumerate(report.all_clusters)
    ]
    return tuple(found) or (_without_cluster(report.capture, report.unreached),)


def condition(
    facts: ClusterFacts, root_causes: Sequence[Finding], ports: Collection[int] = (), least: int = USUAL_VOTERS
) -> Condition:
    """Return the final condition of one cluster. `ports` and `least` are as for `conditions`."""
    ranked = sorted(root_causes, key=rank)
    found = _condition(_confirmed(facts, ports), ranked, least)
    if found.state == "unknown":  # a member that vanished long ago leaves no other trace
        hints = (Step(note.summary, note.action).text for note in ranked if note.kind == "unresolved_address")
        found = found._replace(next_step=itemized((*hints, found.next_step or "")) or None)
    found = _with_suspects(facts, found)
    absences = {absence.server: absence for absence in facts.absences if absence.is_current}
    lasting = tuple(filter(is_ongoing, ranked))
    is_led = found.leader is not None and found.members is not None and not found.members.lacking
    has_quorum = False if found.state == "no_leader" else is_led or None
    others = () if found.members is None else found.members.others
    behind = {backlog.follower for backlog in facts.backlogs} | {r.server for r in found.table if r.state == "lagging"}
    behind -= {finding.servers[0] for finding in lasting if is_stuck(finding)}  # the remarks name these
    return rendered(found)._replace(
        absences=tuple(absence for absence in absences.values() if absence.server != found.leader),
        findings=lasting,
        writes_succeed=_writes_succeed(facts, lasting, has_quorum=has_quorum),
        catching_up=tuple(name for name in others if name in behind),
    )


def _with_suspects(facts: ClusterFacts, found: Condition) -> Condition:
    """Add the load and the unusual routes of the inspected hosts, if there is trouble that they may explain."""
    if found.state == "healthy":  # the voter that this host cannot reach may have been replaced by now
        routes = (step.text for view in facts.hosts for step in peer_routes(facts, view))
        return found._replace(remarks=(*routes, *found.remarks))
    is_troubled = found.state == "degraded" or found.leader is None or found.has_doubts or facts.still_missing
    unheard = found.members.unseen if found.members else ()
    if not (is_troubled or facts.link_faults or any(view.is_starved or view.server in unheard for view in facts.hosts)):
        return found
    said = itemized((*found.remarks, *found.faults, found.next_step or ""))
    paths = [step.text for view in facts.hosts for step in unusual_paths(facts, view) if step.action not in said]
    loads = [step.text for view in facts.hosts for step in burdens(view)]
    if found.leader is None and any(view.is_starved for view in facts.hosts):
        paths, loads = [*loads, *paths], []
    if found.state == "unknown":  # its line begins with the remarks, and these faults make the peers look faulty
        found, paths = found._replace(remarks=(*paths, *found.remarks)), []
    suspects = [*paths, *loads]
    return found._replace(next_step=itemized((found.next_step, *suspects))) if suspects else found


def rendered(found: Condition) -> Condition:
    """Render the templates in a condition, so that its texts show ids and hosts, and keep their references."""
    return found._replace(
        reason=found.reason and Text(found.reason),
        next_step=found.next_step and Text(found.next_step),
        faults=tuple(map(Text, found.faults)),
        remarks=tuple(dict.fromkeys(map(Text, found.remarks))),
        statement=Text(found.statement),
    )


def _writes_succeed(facts: ClusterFacts, lasting: Sequence[Finding], *, has_quorum: bool | None) -> bool | None:
    """Return whether writes succeed at the end of the analyzed period; None if the capture does not show it.

    `lasting` are the ongoing root causes. `has_quorum` is whether a leader has a quorum; None if that is unknown.
    """
    if has_quorum is False:  # a client waits for an election that takes only a moment
        return None if any(not gap.begins and gap.seconds < 1 for gap in facts.leaderless[-1:]) else False
    parts: list[Finding | Effect] = [*lasting, *(effect for finding in lasting for effect in finding.effects)]
    fails = any(KINDS[part.kind].subject == "writes" and not part.ended and part.severity != "note" for part in parts)
    write, end = facts.last_write, facts.end
    if write is None or end is None or end.time_ns - write.time_ns > WRITING_NS:
        return False if fails else None
    if fails:  # some clients may get through while others fail
        return False if end.time_ns - write.time_ns >= FAILING_NS else None
    looping = {part.servers[0] for part in parts if part.kind == "restart_loop" and not part.ended}
    if facts.current_leader is not None and facts.current_leader.leader in looping:
        return None  # an only voter commits between its exits
    outages = [
        *(gap.last for gap in facts.leaderless),
        *(last for view in facts.hosts for _, last in view.link_outages),
    ]
    return True if has_quorum and not any(last > write for last in outages) else None


def _confirmed(facts: ClusterFacts, ports: Collection[int]) -> ClusterFacts:
    """Confirm a cluster that is known only from failed connections, if they all target known Raft ports."""
    addresses = (address for server in facts.servers for address in server.addresses[:1])
    if facts.confirmed or not all(split(address)[1] in map(str, ports) for address in addresses):
        return facts
    gap = facts.leader_unknown[-1]
    return settled(facts._replace(confirmed=True), [Leaderless(gap.first, gap.last, begins=True)])


def _without_cluster(capture: CaptureFacts, failures: Sequence[Unreached]) -> Condition:
    if capture.tls_ports:
        reason, step = "the capture has TLS traffic, but none resembles Raft", "capture for longer, or use --process"
    elif capture.wrappers:
        reason, step = f"packets are inside {' and '.join(capture.wrappers)}", "install tshark, and add --via-tshark"
    else:
        reason = f"no Raft traffic in {counted(capture.packets, 'packet')}"
        step = "capture on an interface that carries the servers' traffic"
    if vacant := _vacant_neighbours(failures, capture.last_ns or 0):
        reason += f", and ARP requests or neighbour solicitations for {first_few(vacant)} get no reply"
        step = f"check the hosts of any members at those addresses, and the network; otherwise {step}"
    return Condition("unknown", None, reason=reason, next_step=step)


def _vacant_neighbours(failures: Sequence[Unreached], end_ns: int) -> list[str]:
    """Return the addresses that a host still keeps requesting. A member whose peers are gone sends nothing else."""
    current = (lost for lost in failures if lost.kind == "unresolved" and end_ns - lost.last.time_ns <= RECENT_NS)
    return sorted({lost.address for lost in current if lost.times > MIN_REFUSALS})


def _condition(facts: ClusterFacts, findings: Sequence[Finding], least: int) -> Condition:
    found = health(facts, least)
    steps = next_steps(facts, found, findings)
    step = _joined(steps)
    leader, term = (None, None) if found.leader is None else (found.leader.leader, found.leader.term or None)
    known = Condition(
        found.state,
        found.members,
        leader,
        term,
        estimated=facts.estimated and facts.confirmed and bool(facts.leaders),
        remarks=remarks(facts, found, findings),
        table=member_states(facts, found),
    )
    if facts.one_way:
        reason, advice = LEADER_UNKNOWN["one_way"]
        return known._replace(state="unknown", reason=reason, next_step=advice, remarks=())
    if found.state == "no_leader":
        gap = next((gap for gap in facts.leaderless if gap.ended_by == "capture_end"), None)
        since = facts.leader_unknown[-1].first if gap is None else None if gap.begins else gap.first
        stuck = tuple(hint.text for view in facts.hosts for hint in stuck_connections(view, facts.still_missing))
        step = _joined((*steps, *to_missing_voters(facts, found.members), *_earlier_outages(facts, findings)))
        return known._replace(since=since, next_step=step or "wait for the next election", remarks=stuck)
    if found.leader is None and any(is_broken_voter(facts, view, findings) for view in facts.hosts):
        statement = "a majority of the voters responds, but no leader is visible from this member"
        return known._replace(
            state="degraded", statement=statement, next_step=itemized((step, *known.remarks)), remarks=()
        )
    if found.leader is None:
        return _leader_unknown(facts, known, steps, findings)
    if not steps and (unsure := _unsure(facts, found, known, found.leader.leader, findings)) is not None:
        return unsure
    is_alone = found.members.up == 1 < found.members.needed and [view.server for view in facts.hosts] == [
        found.leader.leader
    ]
    if found.state == "unknown" and (found.members.lacking or is_alone):
        reason = _why_followers_are_unknown(facts, found.leader.leader, found.members)
        return known._replace(reason=reason, next_step=step)
    since, known = _leader_since(facts, found.leader), _with_recent_lag(facts, known, found.members)
    faults = tuple(step.fault for step in steps if step.fault)
    asides = *_asides(facts, findings, has_fault=bool(steps)), *_unheard(facts, found, findings)
    shared = (step.text for step in shared_path(facts, _affected(filter(is_ongoing, findings))))
    known = known._replace(remarks=(*shared, *known.remarks, *asides, *(() if steps else short_uptimes(facts))))
    return known._replace(state="degraded" if steps else "healthy", since=since, next_step=step, faults=faults)


def _leader_unknown(
    facts: ClusterFacts, known: Condition, steps: Sequence[Step], findings: Sequence[Finding]
) -> Condition:
    """Return the condition of a cluster that may have a leader. The faults of non-voters come last."""
    assert known.members is not None
    reason, advice = why_no_leader_is_seen(facts, findings, steps)
    # Without a leader, some failed writes are a mere symptom, and their advice is that no action is needed.
    causes = [note for note in findings if (note.severity, KINDS[note.kind].subject) != ("note", "writes")]
    over = _just_over(facts, findings) if steps else _lost_links(facts, findings)
    hints = [*(step.text for step in over), *(() if steps else clues(facts, causes))]
    warnings = [lost for view in facts.hosts if (lost := probed_quorum(facts, view, known.members))]
    if steps and steps[0].is_direct and any(is_waiting_voter(facts, view) for view in facts.hosts):
        warnings.append(Step("this member sees no leader", ""))
    ignored, mute = ignored_requests(facts, findings, steps), unanswered_candidates(facts, findings)
    if steps:
        hidden = [*ignored, *mute, *_earlier_outages(facts, findings)]
    elif hints or any(map(is_ongoing, findings)):  # these are more specific than a mere silence
        hidden = [Step("", advice)]
    else:
        hidden = mute or [Step("", advice), *ignored]
    steps = [step._replace(fault="") if step.fault == reason else step for step in steps]  # say it once
    step = itemized((_joined((*steps, *hidden, *warnings[:1])) or advice, *known.remarks))
    return known._replace(reason=reason, next_step=step, remarks=(*hints, *_unexplained_resets(facts, findings)))


def _unexplained_resets(facts: ClusterFacts, findings: Sequence[Finding]) -> list[str]:
    """Name the last leader's connections that have just broken, unless a voter has a known fault."""
    voters = voters_of(facts)
    is_explained = not _affected(filter(is_ongoing, findings)).isdisjoint(voters)
    return [] if is_explained or (broken := broken_connection(facts, voters)) is None else [broken.text]


def _leader_since(facts: ClusterFacts, current: Leadership) -> Place | None:
    """Return None if the server may have led before the capture. Inside TLS, a mere pause looks like a new term."""
    if any((election.candidate, election.term) == (current.leader, current.term) for election in facts.elections):
        return current.first
    for earlier in reversed(facts.leaders[: facts.leaders.index(current)]):
        is_same = (earlier.leader, earlier.term) == (current.leader, current.term)
        if not is_same or any(gap.last == current.first for gap in facts.leaderless):
            return current.first
        current = earlier
    return None


def _asides(facts: ClusterFacts, findings: Sequence[Finding], *, has_fault: bool) -> list[str]:
    """Return what does not change the state of a cluster with a leader, but may be what the operator looks for."""
    if has_fault:
        named = {name for finding in filter(is_ongoing, findings) for name in finding.servers}
        broken = broken_connection(facts, [name for name in voters_of(facts) if name not in named])
        recent = broken, *_earlier_outages(facts, findings)
        steps = *slow_path(facts, findings), unexplained_delay(facts, findings), unaccounted_members(facts), *recent
        own = *_just_over(facts, findings), *(misdirected(facts, view) for view in facts.hosts)
        texts = [step.text for step in (*steps, *own) if step]
        return [*_slow_followers(facts, findings), *texts, *impact_on_clients(facts, findings)]
    said = [found.servers[0] for found in notable(facts, findings) if found.kind in ("server_down", "server_restarted")]
    returned = just_back(facts, findings, said)
    return [*_slow_followers(facts, findings), *clues(facts, findings), *(step.text for step in returned)]


def _earlier_outages(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Step]:
    """Return what another fault must not hide: outages that may last, and restarts during a check of the hosts."""
    return [*not_seen_to_recover(findings), *(just_back(facts, findings) if facts.hosts else ())]


def _just_over(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Step]:
    """Return the faults of the inspected hosts that have ended during the check. Another fault must not hide them."""
    running = (view for view in facts.hosts if not (view.is_paused and view.server in facts.still_missing))
    pauses = (recent_pause(view) for view in running if not view.is_often_paused)
    over = (found for found in findings if found.kind in ("no_route", "address_missing", "oom_killed") and found.ended)
    ended = (Step(finding.summary, finding.action) for finding in over)
    return [*filter(None, pauses), *_lost_links(facts, findings), *ended]


def _lost_links(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Step]:
    """Return the recent failures of the inspected hosts' links that have no finding."""
    named = {name for finding in findings if KINDS[finding.kind].is_direct for name in finding.servers[:1]}
    return [*filter(None, (lost_link(view) for view in facts.hosts if view.server not in named))]


def _unheard(facts: ClusterFacts, found: Health, findings: Sequence[Finding]) -> list[str]:
    """Name the voters that an inspected leader does not hear from. TCP may retry them only every two minutes."""
    named = {name for finding in findings if is_ongoing(finding) for name in finding.servers}
    names = [name for name in found.members.unseen if name not in named]
    is_at_leader = found.leader is not None and [view.server for view in facts.hosts] == [found.leader.leader]
    return [f"no Raft response was seen from {servers(names)}"] if names and is_at_leader else []


def _affected(findings: Iterable[Finding]) -> set[ServerName]:
    return {name for finding in findings for name in affected(finding)}


def _slow_followers(facts: ClusterFacts, findings: Sequence[Finding]) -> list[str]:
    """Name the followers that are repeatedly slow, and have no other fault."""
    is_path_named = bool(slow_path(facts, findings))
    return [
        Step(f"{server(run.follower)} takes {duration(run.mean_seconds)} per write", _CHECK_SLOW).text
        for run in unexplained_slow_stores(facts, findings)
        if run.is_repeated and not (is_path_named and is_queueing(facts, run.leader, run.follower))
    ]


def _unsure(
    facts: ClusterFacts, found: Health, known: Condition, leader: ServerName, findings: Sequence[Finding]
) -> Condition | None:
    """Return the condition of a cluster that has a leader and no known fault; None if it is healthy."""
    follower = _inspected_follower(facts, known)
    subject = f"{server(leader)} is leader"
    if follower is not None:
        subject = f"{server(follower)} follows the leader, {server(leader)}"
    elif found.state == "unknown" and not _has_just_fallen_silent(facts, found.members, leader):
        if facts.hosts:
            known = known._replace(remarks=(*known.remarks, *_asides(facts, findings, has_fault=False)))
        step = _unseen_followers(facts, found, leader, findings)
        return known._replace(reason=step.fault, next_step=step.action)
    is_promoting = bool(facts.hosts) and found.members.awaits_promotions
    if is_promoting and facts.write_doubt is None and found.state != "unknown":
        return _without_promotions(known, found.members)
    doubt = first_doubt(facts, found.members, leader, follower)
    if doubt is not None and doubt in map(recent_pause, facts.hosts):  # say it once
        findings = [finding for finding in findings if finding.kind != "process_stalled"]
    others = (clue for clue in clues(facts, findings) if doubt is None or clue != doubt.text)
    known = known._replace(remarks=(*known.remarks, *others))
    if doubt is not None:
        # A stand-by's own fault keeps raising doubts, but more time would not change its state.
        faults = (finding for finding in findings if is_ongoing(finding) and finding.severity != "note")
        is_final = found.state == "unknown" and follower in _affected(faults).intersection(found.members.others)
        return _with_recent_lag(facts, known, found.members)._replace(
            state="unknown", reason=f"{subject}, but {doubt.fault}", next_step=doubt.action, has_doubts=not is_final
        )
    if follower is not None and (trouble := own_statements(facts.hosts[0])):
        return known._replace(state="unknown", reason=f"{subject}, but {trouble}", next_step=capture_at(facts, found))
    if follower is not None and found.state == "unknown":
        reason = f"{'' if known.remarks else 'no fault found: '}{subject}; {_sight_of_others(facts.hosts[0], known)}"
        if facts.lacks_write and not any(pair.entries for pair in facts.replication):
            reason += "; no write was seen"
        return known._replace(reason=reason, next_step=capture_at(facts, found))
    stalled = stalled_clients(facts)
    return stalled and known._replace(
        state="unknown", reason=f"{subject}, but {stalled.fault}", next_step=stalled.action
    )


def _has_just_fallen_silent(facts: ClusterFacts, members: Quorum, leader: ServerName) -> bool:
    """Whether all voters that are not seen to follow did so moments ago, so that a longer watch will show why."""
    is_silent = facts.write_doubt is not None and facts.write_doubt.kind in ("silent", "unheard")
    is_silent = is_silent or any(recent_pause(view) for view in facts.hosts if view.server == leader)
    return is_silent and bool(members.unseen) and all(map(facts.last_seen, members.unseen))


def _unseen_followers(facts: ClusterFacts, found: Health, leader: ServerName, findings: Sequence[Finding]) -> Step:
    """Say why some voters are not seen to follow the leader, and where to look next."""
    if note := next((finding for finding in findings if finding.kind == "translated_sources"), None):
        return Step(joined(", but ", (f"{server(leader)} is leader", note.summary)), note.action)
    if any(view.server == leader and view.reads_late for view in facts.hosts):
        fault = f"{server(leader)} is leader, but is too short of CPU time to show whether all voters respond"
        return Step(fault, "check its CPU quota and the load of its host")
    name = facts.hosts[0].server if len(facts.hosts) == 1 else None
    if name is None or name not in found.members.unseen or facts.last_seen(name):
        return Step(_why_followers_are_unknown(facts, leader, found.members), capture_at(facts, found))
    return Step(  # the leader would only refer back to this member
        f"{server(name)} gets requests from the leader, {server(leader)}, but the capture shows no response",
        f"check its log, and whether its firewall or a proxy intercepts its connections to {server(leader)}",
    )


def _with_recent_lag(facts: ClusterFacts, known: Condition, members: Quorum) -> Condition:
    """Do not count a voter towards the fault tolerance while it lags, even if that is too recent for a finding."""
    doubt = facts.write_doubt
    if doubt is None or doubt.kind != "behind" or doubt.server not in {*members.voters} - facts.still_missing:
        return known
    assert doubt.server is not None
    return known._replace(members=members._replace(behind=tuple(dict.fromkeys((*members.behind, doubt.server)))))


def _without_promotions(known: Condition, members: Quorum) -> Condition:
    count = len(members.voters)
    role, missing = ("is a voter", "two") if count == 1 else ("are voters", "a third")
    fault = f"only {count} of the {count + len(members.others)} members {role}"
    action = f"check that the leader can reach {servers(members.others)}, and promotes {missing} within a minute"
    if not known.remarks:
        return known._replace(state="unknown", reason=fault, next_step=action)
    return known._replace(state="degraded", faults=(fault,), next_step=f"{fault}: {action}")


def _joined(steps: Sequence[Step]) -> str | None:
    return itemized(step.text for step in steps) or None


def _inspected_follower(facts: ClusterFacts, found: Condition) -> ServerName | None:
    """Return the only inspected server, if it follows the leader and no voter is missing."""
    name = facts.hosts[0].server if len(facts.hosts) == 1 else None
    is_following = any(row.server == name and row.state == "follower" for row in found.table)
    return name if is_following and not (found.members and found.members.missing) else None


def _sight_of_others(view: HostView, found: Condition) -> str:
    probed = {probed for probed, probe in view.probes if probe.outcome == "responded"}
    if probed and probed >= {row.server for row in found.table} - {view.server}:
        return "the other members respond, but only the leader sees their lag, and whether writes fail"
    return "only the leader sees the other followers, and whether writes fail"


def _why_followers_are_unknown(facts: ClusterFacts, leader: ServerName, members: Quorum) -> str:
    absent = {leader, *members.unseen, *(absence.server for absence in members.missing)}
    followers = [name for name in members.voters if name not in absent]
    if facts.vantage == leader and members.is_known and members.unseen:
        return f"{server(leader)} is leader, but the capture shows no Raft response from {servers(members.unseen)}"
    if members.lacking and members.shows_all:
        return f"{server(leader)} is leader, but too few voters respond for it to commit writes"
    if not followers:
        return leader_pause(facts, facts.timing.pause_ns) or f"{server(leader)} is leader, but no follower is visible"
    visible = "one follower" if len(followers) == 1 else f"{len(followers)} followers"
    return f"{server(leader)} is leader, but the capture shows only {visible} ({servers(followers)})"
