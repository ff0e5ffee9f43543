"""Choose the faults that keep a cluster from being healthy, each with the action that `health` recommends."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import YOUNG_SECONDS
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.cluster.state.losses import lossless_peers
from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.cluster.state.recurrence import recurring
from raft_dissect.cluster.thresholds import STABLE_NS
from raft_dissect.diagnosis.blocked import exclusions, for_overflow, rejections_on_path
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.hints import host_hints, slow_peers
from raft_dissect.diagnosis.kinds import KINDS, is_ongoing
from raft_dissect.diagnosis.missing import CHECK_SHUTDOWN, rejection_before
from raft_dissect.diagnosis.partitions import for_router_resets
from raft_dissect.diagnosis.words import bring_back, server, servers
from raft_dissect.util.references import joined
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, AbsenceKind, ClusterFacts, LinkFault, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.state.health import Health
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Effect, Finding

_ABSENCES: dict[AbsenceKind, Step] = {
    "down": Step("is down", "start it"),
    "gone": Step("is unreachable", "check its host, link, address and firewall"),
    "hung": Step("is hung", "check its process and its disk"),
    "cut_off": Step("is cut off", "check the network and the firewalls on the path to it"),
    "unresponsive": Step("is unresponsive", "check its process and the network to it"),
}
_CHECK_RESTART = "check its log, unless a restart was planned"
_GIVE_MEMBERS = "add --members, or give the number of voters and stand-bys to `health --servers`"
_MAX_BACKOFF_NS = 120 * SECOND_NS
_CLOSED = ("firewall", "not_listening")


def next_steps(facts: ClusterFacts, health: Health, findings: Sequence[Finding]) -> tuple[Step, ...]:
    """Return the faults with their actions; none if no fault is known. `findings` are the root causes, worst first."""
    direct = [finding for finding in _direct(facts, findings) if not _is_remark(facts, finding, health)]
    if not direct:
        return _inferred_steps(facts, health, findings)
    steps = [step._replace(is_direct=True) for step in _grouped(direct)]
    covered = {name for finding in direct for name in finding.servers if KINDS[finding.kind].subject != "certificate"}
    if health.state == "no_leader" and health.members.lacking:
        return tuple(_towards_a_quorum(health.members, direct))
    if health.leader is None:  # what a server without a leader infers from silence is less certain
        aborts = (finding for finding in findings if finding.kind == "handshakes_aborted")
        observed = (found for found in findings if KINDS[found.kind].is_explicit and found.servers[0] not in covered)
        if health.state == "no_leader" and any(absence.server not in covered for absence in health.members.missing):
            steps.append(_restore(health.members))
        else:
            uncovered = [absence for absence in health.members.missing if absence.server not in covered]
            steps += [_about_absence(facts, absence, ()) for absence in uncovered if _is_observed(absence)]
            steps += _refusing([absence.server for absence in uncovered if absence.evidence == "refused"])
        return *steps, *map(_with_reason, filter(is_ongoing, (*aborts, *observed)))
    members = health.members
    rest = members._replace(
        missing=tuple(absence for absence in members.missing if absence.server not in covered),
        behind=tuple(name for name in members.behind if name not in covered),
    )
    others = [
        finding
        for finding in findings
        if KINDS[finding.kind].headline
        or (not KINDS[finding.kind].is_direct and covered.isdisjoint(finding.servers[:1]))
    ]
    return *steps, *_inferred_steps(facts, health._replace(members=rest), others)


def _is_observed(absence: Absence) -> bool:
    return absence.kind == "hung" or absence.evidence == "exited"


def _refusing(names: Sequence[ServerName]) -> list[Step]:
    action = "run `sudo raft-dissect health` there, and stop no other voter meanwhile"
    return [Step(f"{servers(names)} {'refuse' if names[1:] else 'refuses'} connections", action)] if names else []


def remarks(facts: ClusterFacts, health: Health, findings: Sequence[Finding]) -> tuple[str, ...]:
    """Return the faults of stand-bys and spares, which do not degrade the cluster. A failed voter soon becomes one."""
    if health.leader is None:
        failed = [finding for finding in _direct(facts, findings) if _is_remark(facts, finding, health)]
        return tuple(step.text for step in _grouped(failed))
    members = health.members
    direct = [finding for finding in findings if KINDS[finding.kind].is_direct and _is_remark(facts, finding, health)]
    rest = {*members.others} - {name for finding in direct if not finding.ended for name in finding.servers}
    lasting = [
        finding
        for finding in findings
        if is_ongoing(finding) and not KINDS[finding.kind].is_direct
        if is_stuck(finding) or not _is_about_catch_up(finding)
        if _affects_only_non_voters(finding, members._replace(others=tuple(rest)))
    ]
    missing = tuple(absence for absence in facts.absences if absence.server in rest and absence.is_current)
    inferred = _steps_by_cause(facts, members._replace(missing=missing, behind=()), lasting, findings)
    return tuple(dict.fromkeys(step.text for step in (*_grouped(direct), *inferred)))


def _grouped(findings: Sequence[Finding]) -> Iterator[Step]:
    """Yield a step for each finding, but only one for members that have the same fault."""
    groups: dict[object, list[Finding]] = {}
    for number, finding in enumerate(findings):
        key = tuple(getattr(finding, field) for field in KINDS[finding.kind].grouped_by)
        groups.setdefault(key if key and all(key) else number, []).append(finding)
    for first, *others in groups.values():
        also = f" (likewise {servers([other.servers[0] for other in others])})" if others else ""
        yield Step(joined("", (first.summary, also)), first.action)


def just_back(facts: ClusterFacts, findings: Sequence[Finding], said: Collection[ServerName] = ()) -> Iterator[Step]:
    """Name the servers that have only just returned, except `said`. A short capture may show one exit of a loop."""
    causes = (finding for finding in findings if is_ongoing(finding) and KINDS[finding.kind].subject != "api")
    named = {name for finding in causes for name in finding.servers[:1]}.union(said)
    latest = {absence.server: absence for absence in facts.absences if absence.server not in named}
    returns = {name: absence.ended for name, absence in latest.items() if absence.kind == "down" and absence.ended}
    if names := [name for name, back in returns.items() if (facts.end or back).time_ns - back.time_ns < STABLE_NS]:
        verb, logs = ("were", "their logs") if len(names) > 1 else ("was", "its log")
        yield Step(f"{servers(names)} {verb} down recently", f"check {logs}, unless a restart was planned")


def not_seen_to_recover(findings: Sequence[Finding]) -> Iterator[Step]:
    """Name the outages that the capture could no longer observe, unless their server has an ongoing fault."""
    named = {name for finding in findings if is_ongoing(finding) for name in finding.servers[:1]}
    for finding in (found for found in findings if found.may_continue and found.severity != "note"):
        kind = KINDS[finding.kind]
        if kind.tracks_end and not kind.of_cluster and kind.subject != "peers" and finding.servers[0] not in named:
            named.add(finding.servers[0])
            yield Step(joined(", and ", (finding.summary, "no recovery was seen")), finding.action)


def clues(facts: ClusterFacts, findings: Sequence[Finding]) -> list[str]:
    """Describe slow paths, the `notable` findings, and what else the inspected hosts suggest."""
    steps = (
        Step(_with_tense(found), _CHECK_RESTART if found.kind == "server_restarted" else found.action)
        for found in notable(facts, findings)
    )
    named = {name for finding in findings if is_ongoing(finding) for name in finding.servers[:1]}
    hints = (hint for view in facts.hosts for hint in host_hints(facts, view, named | facts.still_missing))
    return [step.text for step in (*slow_path(facts, findings), *steps, *hints)]


def notable(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Finding]:
    """Return the findings that leave the state as it is, but may explain the operator's trouble; one of each kind.

    A check of the hosts lasts only seconds, so a fault that has ended in it is likely to recur. In other captures,
    only a recent outage counts, or a server that was not seen to return.
    """
    found: dict[str, Finding] = {}
    named = {name for finding in findings if is_ongoing(finding) for name in finding.servers[:1]}
    for finding in (finding for finding in findings if not _is_slow_path(finding)):
        kind = KINDS[finding.kind]
        is_covered = not finding.ended and (kind.subject == "latency" or not named.isdisjoint(finding.servers))
        is_said = is_ongoing(finding) or kind.of_capture or is_covered
        is_notable = finding.severity != "note" or (kind.subject == "writes" and facts.write_doubt is None)
        is_notable = is_notable or finding.kind in (
            "server_restarted",
            "connections_lost",
            "server_unresponsive",
            "silent_follower",
        )
        may_be_missing = finding.may_continue and kind.subject == "absence"
        if (facts.hosts or may_be_missing or _is_recent_outage(facts, finding)) and is_notable and not is_said:
            found.setdefault(finding.kind, finding)
    return [*found.values()]


def _is_recent_outage(facts: ClusterFacts, finding: Finding) -> bool:
    kind, ended = KINDS[finding.kind], finding.ended
    is_outage = kind.subject == "absence" or kind.of_cluster
    return is_outage and bool(ended and facts.end and facts.end.time_ns - ended.time_ns < YOUNG_SECONDS * SECOND_NS)


def _with_tense(finding: Finding) -> str:
    """Return a finding's summary. One such as "no leader for 6 s" has no verb to show that it is over."""
    lacks_verb = KINDS[finding.kind].of_cluster or finding.summary.startswith("no ")
    return joined(", ", ("earlier", finding.summary)) if finding.ended and lacks_verb else finding.summary


def slow_path(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Step]:
    """Return the first path with a high round-trip time. It can explain slow writes, lag and missed heartbeats."""
    causes = (finding for finding in findings if not _is_about_catch_up(finding))  # a transfer fills queues itself
    parts: list[Finding | Effect] = [*findings, *(effect for finding in causes for effect in finding.effects)]
    slow = filter(_is_slow_path, parts)
    captured = (Step(joined("", (found.summary, " (", found.detail, ")")), found.action) for found in slow)
    return [*captured, *(hint for view in facts.hosts for hint in slow_peers(view))][:1]


def _is_slow_path(finding: Finding | Effect) -> bool:
    return (finding.kind, finding.severity) == ("slow_network", "warning")


def _direct(facts: ClusterFacts, findings: Sequence[Finding]) -> list[Finding]:
    """Return the findings from hosts, then those from probes, unless the traffic shows more about the probed server."""
    explicit = (absence for absence in facts.absences if absence.evidence != "probe" and not absence.is_vague)
    observed = {absence.server for absence in explicit if not absence.ended}
    direct = [finding for finding in findings if KINDS[finding.kind].is_direct and finding.ended is None]
    probed = [finding for finding in direct if finding.kind == "probe_failed"]
    inbound = {(finding.servers, finding.action) for finding in direct if finding.kind == "inbound_failed"}
    repeated = [f for f in direct if f.kind == "outbound_rejected" and (f.servers, f.action) in inbound]  # one filter
    own = [finding for finding in direct if finding not in (*probed, *repeated)]
    explained = {finding.servers[0] for finding in own if KINDS[finding.kind].subject != "certificate"}
    is_led = facts.end is not None and facts.acting_leader(facts.end.time_ns) is not None
    return own + [
        finding for finding in probed if finding.servers[0] not in explained | (observed if is_led else set())
    ]


def _is_remark(facts: ClusterFacts, finding: Finding, health: Health) -> bool:
    """Whether a finding is only about non-voters. Their failed probes do not explain why no leader is visible."""
    is_of_peer = finding.kind == "probe_failed" and facts.vantage not in finding.servers
    is_aside = health.leader is not None or (health.state == "unknown" and is_of_peer)
    return is_aside and all(name in health.members.others for name in finding.servers)


def _restore(members: Quorum) -> Step:
    """Say what is wrong with the missing voters. If all are down, the advice to start them says it."""
    by_kind: dict[AbsenceKind, list[ServerName]] = {}
    for absence in sorted(members.missing, key=lambda absence: str(absence.server)):
        by_kind.setdefault(absence.present_kind, []).append(absence.server)
    states = (
        f"{servers(names)} {'are' if names[1:] else 'is'} {_ABSENCES[kind].fault.removeprefix('is ')}"
        for kind, names in by_kind.items()
    )
    return Step("" if {*by_kind} == {"down"} else ", and ".join(states), bring_back(members))


def _towards_a_quorum(members: Quorum, direct: Sequence[Finding]) -> Iterator[Step]:
    """Yield the direct findings that say more than that a voter is missing, and the voters to bring back.

    Missing stand-bys and spares come last, because their return restores no quorum.
    """
    missing = {absence.server for absence in members.missing}
    stopped = {finding.servers[0] for finding in direct if finding.kind == "not_running"}
    plain = [found for found in direct if KINDS[found.kind].subject == "absence" and found.severity == "warning"]
    others = [finding for finding in plain if finding.servers[0] in {*members.others} - stopped]
    for finding in (finding for finding in direct if finding not in others):
        if finding not in plain or finding.servers[0] not in missing - stopped:
            yield Step(finding.summary, finding.action, is_direct=True)
    paused = {absence.server for absence in members.missing if absence.evidence == "host"}
    if missing - stopped - paused:
        yield _restore(members)
    yield from (step._replace(is_direct=True) for step in _grouped(others))


def _inferred_steps(facts: ClusterFacts, health: Health, findings: Sequence[Finding]) -> tuple[Step, ...]:
    members = health.members
    lasting = [finding for finding in findings if is_ongoing(finding) and not KINDS[finding.kind].is_direct]
    if health.leader is not None or health.state == "no_leader":  # otherwise they may be why no leader is visible
        lasting = [finding for finding in lasting if not _affects_only_non_voters(finding, members)]
    if health.state == "no_leader":
        return _towards_a_leader(facts, members, lasting, findings)
    if any(KINDS[finding.kind].subject == "peers" for finding in lasting):
        step = Step(lasting[0].summary if health.leader else "", lasting[0].action)
        return (step,) if facts.link_faults or health.state in ("healthy", "degraded") else ()
    steps = _steps_by_cause(facts, members, lasting, findings)
    if health.leader is not None:
        steps += (*_slow_writes(findings), *_intermittent(facts, members, findings))
    return tuple(dict.fromkeys(steps))


def _steps_by_cause(
    facts: ClusterFacts, members: Quorum, lasting: Sequence[Finding], findings: Sequence[Finding]
) -> list[Step]:
    """Return a step for each firewall that rejects a sender, and then for each server that those do not explain."""
    firewalled = {finding.servers[0] for finding in lasting if finding.kind == "firewall"}
    rejections = [fault for fault in exclusions(facts) if fault.receiver in firewalled]
    rejecting = {fault.receiver for fault in rejections}
    rest = members._replace(missing=tuple(absence for absence in members.missing if absence.server not in rejecting))
    lasting = [found for found in lasting if found.kind not in _CLOSED or found.servers[0] not in rejecting]
    steps = [*rejections_on_path(rejections), *_about_exclusions(facts, [f for f in rejections if f.is_by_receiver])]
    return [*steps, *_faults(facts, rest, lasting, findings)]


def _about_exclusions(facts: ClusterFacts, rejections: Sequence[LinkFault]) -> Iterator[Step]:
    """Yield one step for each server that firewalls exclude. The members may share a rule, unless Raft works for it."""
    for sender in dict.fromkeys(fault.sender for fault in rejections):
        own = [fault for fault in rejections if fault.sender == sender]
        names = sorted({fault.receiver for fault in own}, key=str)
        verb = "reset" if all(fault.is_reset for fault in own) else "reject"
        fault = f"{servers(names)} {verb}{'s' * (len(names) == 1)} the connections from {server(sender)}"
        is_working = facts.current_leader is not None and is_sending(facts, sender)
        yield Step(
            fault, f"allow {server(sender)} in the firewall of {servers(names) if is_working else 'every member'}"
        )


def _intermittent(facts: ClusterFacts, members: Quorum, findings: Sequence[Finding]) -> Iterator[Step]:
    """Yield a step for each voter that works now, but keeps going missing. Brief stalls alone do not count."""
    named = {name for finding in findings if is_ongoing(finding) for name in finding.servers[:1]}
    actions = {found.servers[0]: "check its log" for found in findings if found.kind == "server_restarted"}
    alarms = (found for found in reversed(findings) if found.servers and found.severity != "note")
    actions |= {found.servers[0]: found.action for found in alarms}
    for name in (name for name in members.voters if name in actions and name not in named | facts.still_missing):
        own = (absence for absence in facts.absences if absence.server == name and absence.evidence != "isolated")
        episodes = recurring(((found.begun.time_ns, found.ended.time_ns) for found in own if found.ended), facts)
        if episodes:
            span = duration((episodes[-1][1] - episodes[0][0]) / 1e9)
            yield Step(f"{server(name)} keeps going missing ({len(episodes)} times in {span})", actions[name])


def _towards_a_leader(
    facts: ClusterFacts, members: Quorum, lasting: Sequence[Finding], findings: Sequence[Finding]
) -> tuple[Step, ...]:
    """Return the voters to bring back or, if too few are known to be missing, every fault that may cost the quorum."""
    if members.lacking or len(members.missing) > 1:
        return (_restore(members),)
    outage = next((found for found in lasting if found.kind == "no_leader"), None)
    causes = [found._replace(effects=()) for found in lasting if found is not outage]  # the outage is their effect
    steps = tuple(dict.fromkeys(_steps_by_cause(facts, members._replace(behind=()), causes, findings)))
    if outage is None:
        return steps
    if any(KINDS[found.kind].subject != "absence" for found in causes):
        named = {name for found in causes for name in found.servers} | {absence.server for absence in members.missing}
        return (*steps, Step("", outage.action)) if named.isdisjoint(outage.servers) else steps
    if steps and {absence.server for absence in members.missing} == {*outage.servers}:
        return steps[0]._replace(action=outage.action), *steps[1:]
    return Step("", outage.action), *steps


def _faults(
    facts: ClusterFacts, members: Quorum, lasting: Sequence[Finding], findings: Sequence[Finding]
) -> Iterator[Step]:
    """Yield one step for each faulty server, and one for each fault that clients notice."""
    for absence in members.missing:
        yield _about_absence(facts, absence, lasting)
    behind = (*members.behind, *(finding.servers[0] for finding in lasting if _is_about_catch_up(finding)))
    for name in behind:
        yield _about_behind(facts, name, findings)
    covered = {*behind, *(absence.server for absence in members.missing)}
    offline = [finding for finding in lasting if KINDS[finding.kind].subject == "api"]
    for finding in (finding for finding in lasting if finding not in offline):
        kind = KINDS[finding.kind]
        if kind.headline:
            yield Step(kind.headline, finding.action)
        elif covered.isdisjoint(finding.servers[:1]) and (covered - {*behind}).isdisjoint(finding.servers):
            is_either_end = finding.kind in ("retransmissions", "large_packets_lost") and len(finding.servers) == 2
            remedy = None if kind.may_be_stranger or is_either_end else _remedy(facts, finding)
            yield _with_reason(finding) if remedy is None else _about(finding.servers[0], remedy)
            covered.update(finding.servers[:1])
    yield from _grouped([finding for finding in offline if covered.isdisjoint(finding.servers)])


def _remedy(facts: ClusterFacts, finding: Finding) -> Step | None:
    """Return what to say about the first server of a finding. It may be healthy if the other end is cut off."""
    if finding.kind == "retransmissions" and lossless_peers(facts, finding.servers[0]):
        return None
    if finding.kind != "firewall":
        return KINDS[finding.kind].remedy
    name = finding.servers[0]
    proofs = [fault for fault in facts.link_faults if fault.receiver == name and fault.proves_firewall]
    if not proofs and any((found.server, found.kind, found.ended) == (name, "down", None) for found in facts.absences):
        return None  # the refusals prove more, and those for another sender may bypass the capture
    if not proofs:
        fault = f"cannot be reached from {servers(finding.servers[1:])}"
        return Step(fault, "check the firewalls and the network between them")
    senders = sorted({fault.sender for fault in proofs}, key=str)
    is_working = is_sending(facts, name) and name not in facts.still_missing
    if is_working and all(fault.is_by_receiver for fault in proofs):  # it may have banned only these senders
        return Step(f"rejects the connections from {servers(senders)}", "check its firewall for a ban or a closed port")
    if is_working and senders == [facts.vantage]:  # the rule may be at any point of this one path
        return Step(f"cannot be reached from {servers(senders)}", "check its firewall, then those on the path to it")
    return KINDS[finding.kind].remedy


def is_stuck(finding: Finding) -> bool:
    """Whether a finding says that its first server will not catch up by itself."""
    return _is_about_catch_up(finding) and finding.severity == "problem"


def _is_about_catch_up(finding: Finding) -> bool:
    return KINDS[finding.kind].subject == "catch_up"


def _affects_only_non_voters(finding: Finding, members: Quorum) -> bool:
    """Whether a finding affects only a stand-by, a spare or their links, in a cluster with enough voters."""
    kind = KINDS[finding.kind]
    if kind.headline or (kind.subject == "catch_up" and len(members.voters) < USUAL_VOTERS):
        return False  # clients are affected, or the server is being promoted
    is_link = kind.subject == "link" and len(finding.servers) == 2
    return any(name in members.others for name in finding.servers[: 2 if is_link else 1])


def _slow_writes(findings: Sequence[Finding]) -> list[Step]:
    slow = [
        finding
        for finding in findings
        if KINDS[finding.kind].subject == "latency" and finding.severity == "problem" and finding.ended is None
    ]
    return [Step("writes are slow", finding.action) for finding in slow[:1]]


def receiving(view: HostView) -> Step | None:
    """Describe the transfer that keeps a member from seeing heartbeats. A copied image would look the same."""
    if view.server is None or view.transfer_from is None:
        return None
    sender = server(view.transfer_from)
    return Step(
        f"{server(view.server)} is still receiving a large transfer from {sender}, "
        "probably the leader sending its log or a snapshot",
        f"wait until it is complete, check the bandwidth between them, and run `health` on {sender}",
    )


def capture_at(facts: ClusterFacts, health: Health) -> str:
    """Return advice on where to capture in order to see the other followers.

    A leader retries a missing follower at least every two minutes.
    """
    assert health.leader is not None
    leader = health.leader.leader
    if facts.vantage == leader and health.members.is_known:
        action = "check that the member list is current, that the leader can resolve and reach each voter, and the MTU"
        unseen = health.members.unseen
        return f"run `sudo raft-dissect health` on {servers(unseen)}; {action}" if unseen and facts.hosts else action
    first = min(filter(None, (found.first_seen for found in facts.servers)), default=facts.end)
    is_long = first and facts.end and facts.end.time_ns - first.time_ns >= _MAX_BACKOFF_NS
    if facts.vantage == leader:
        return _GIVE_MEMBERS if is_long else "capture for 2 minutes, or add --members"
    where, otherwise = (
        f"capture on the leader ({server(leader)})",
        _GIVE_MEMBERS if is_long else "capture for 2 minutes",
    )
    is_elsewhere = facts.vantage is not None or facts.only_at_followers
    return where if is_elsewhere else f"{where}; if you already did, {otherwise}"


def _with_reason(finding: Finding) -> Step:
    """Return a finding's summary and action.

    A cause that has ended counts as ongoing while one of its effects recurs. The effect is then the fault.
    """
    parts: tuple[Finding | Effect, ...] = (finding, *finding.effects)
    part = next((part for part in parts if part.ended is None and KINDS[part.kind].tracks_end), finding)
    return Step(part.summary, finding.action)


def _explains_lag(finding: Finding) -> bool:
    return "lagging_follower" in KINDS[finding.kind].effects and finding.severity != "note"


def _about_behind(facts: ClusterFacts, name: ServerName, findings: Sequence[Finding]) -> Step:
    own = [
        found for found in findings if not found.ended and found.servers[:1] == (name,) and _is_about_catch_up(found)
    ]
    kinds = {finding.kind for finding in own}
    if cause := next(filter(_explains_lag, own), None):
        remedy = KINDS[cause.kind].remedy
        return _about(name, remedy) if remedy else Step(cause.summary, cause.action)
    for view in facts.hosts:
        if view.server is not None and view.has_slow_link and name in dict(view.slow_peers):
            return Step(f"the link of {server(view.server)} is too slow to keep {server(name)} up to date", "")
    for loss in (found for found in findings if found.kind == "retransmissions" and is_ongoing(found)):
        if name in loss.servers[1:] and len(loss.servers) > 2:  # the loss has a step of its own
            return Step(f"{server(name)} lags behind over the lossy link of {server(loss.servers[0])}", "")
    action = "check its disk, its log and the bandwidth to it"
    backlogs = (backlog for backlog in facts.backlogs if backlog.follower == name)
    is_progressing = any(backlog.seconds_left or backlog.evidence == "transfer" for backlog in backlogs)
    if any(name in view.lossy_peers for view in facts.hosts):
        action = "check the path to it for packet loss and congestion, because TCP has often retransmitted"
    elif is_progressing and kinds <= {"lagging_follower"}:
        action = "wait until it has caught up"
    elif not kinds:
        action = f"if that lasts, {action}"
    return _about(name, Step("is not up to date", action))


def _about_absence(facts: ClusterFacts, absence: Absence, findings: Sequence[Finding]) -> Step:
    for finding in findings:
        if KINDS[finding.kind].describes_absence and absence.server in finding.servers:
            return Step(finding.summary, finding.action)
    remedies = (_remedy(facts, finding) for finding in findings if absence.server in finding.servers[:1])
    remedy = next(filter(None, remedies), None) or _flapping(facts, absence)
    return _about(absence.server, remedy or _for_absence(facts, absence))


def _flapping(facts: ClusterFacts, absence: Absence) -> Step | None:
    links = [fault for fault in facts.link_faults if fault.receiver == absence.server and not fault.ended]
    if absence.kind in ("cut_off", "unresponsive") and links and all(fault.is_intermittent for fault in links):
        return Step("is reached only intermittently", "check whether its link flaps, then the path to it")
    return None


def _for_absence(facts: ClusterFacts, absence: Absence) -> Step:
    """Return what to say about a missing server if no finding has a remedy."""
    is_conflict = absence.kind == "hung" and rejection_before(facts, absence) is not None
    default = Step("is hung after it rejected entries", "check its log") if is_conflict else _ABSENCES[absence.kind]
    # The attempts tested this address, which a wrong DNS record gives to another member.
    resolved = next(
        (member.resolved[0] for name, member in facts.listed if name == absence.server and member.resolved), ""
    )
    if absence.kind == "down":
        default = _for_stop(facts, absence, resolved)
    elif absence.is_refused_on_path:
        default = Step("refuses connections", for_router_resets([absence.server]))
    elif absence.kind == "unresponsive" and absence.evidence == "refused":
        default = Step(
            "refuses connections", "start it, or if it is running, check its listener, its address and the firewalls"
        )
    elif absence.kind == "cut_off" and (peers := _unreached_by(facts, absence.server)):
        default = Step(f"cannot reach {servers(peers)}", "check the firewalls at both ends, and the network")
    elif absence.kind == "cut_off" and absence.evidence == "campaign":  # its small vote requests do arrive
        default = default._replace(action="check the firewalls and the MTU on the path to it")
    elif absence.kind == "gone":
        action = f"check its host, its link, and that {resolved} is its address" if resolved else default.action
        default = Step(default.fault + _only_from(facts, absence.server), action)
    elif absence.causes == ("address_changed",):
        default = Step("does not respond at its address", _for_address(facts, absence.server))
    elif absence.kind == "unresponsive":
        action = for_overflow(facts, absence.server) or _for_silence(facts, absence) or default.action
        default = default._replace(action=action)
    return default


def _for_stop(facts: ClusterFacts, absence: Absence, resolved: str) -> Step:
    default = _ABSENCES["down"]
    if absence.vanished is not None:
        return Step("stopped, and its host is now unreachable", CHECK_SHUTDOWN)
    if any(view.server == absence.server for view in facts.hosts):
        return default._replace(action="check its log, and start it")
    if facts.hosts:  # a refusal looks the same if it cannot start, or has been reinstalled
        where = f"on {resolved}" if resolved else "there"
        return default._replace(action=f"start it, or run `sudo raft-dissect health` {where} to see why")
    return default


def _only_from(facts: ClusterFacts, name: ServerName) -> str:
    """Name the capture point if it is a follower, and no other host is seen to fail. The leader's path may work."""
    leader, here = facts.current_leader, facts.vantage
    is_alone = {lost.sender for lost in facts.unreached if lost.receiver == name} == {here}
    return f" from {server(here)}" if is_alone and here is not None and leader and leader.leader != here else ""


def _for_address(facts: ClusterFacts, name: ServerName) -> str:
    """Return the action for a doubtful address. If no other host or address shows, a firewall looks the same."""
    if host := facts.new_host(name):
        return f"check whether it has moved to {host}"
    if any((found.server, found.basis, found.is_over) == (name, "new_host", False) for found in facts.rebindings):
        return "check its process, its firewall, and that its host still has that address"
    return "check which host has that address"


def _for_silence(facts: ClusterFacts, absence: Absence) -> str | None:
    """Return the action for an unresponsive server, if some evidence narrows down where to look."""
    name = absence.server
    if any(view.server == name for view in facts.hosts):
        is_asked = absence.evidence == "silence" and not facts.link_faults
        return "check its log and its disk, then its connections to the others" if is_asked else None
    if any(view.responds(name) for view in facts.hosts):
        return "run `sudo raft-dissect health` there, because it answers probes; then check the firewalls and the MTU"
    if any(name in view.unacknowledging for view in facts.hosts):
        return "check its host, the firewalls and the MTU, because TCP keeps retransmitting"
    return "check the network between it and the leader" if absence.evidence == "campaign" else None


def _unreached_by(facts: ClusterFacts, name: ServerName) -> list[ServerName]:
    """Return the peers that a server cannot reach, if only that direction is known to fail."""
    faults = [fault for fault in facts.link_faults if fault.stops_raft and not fault.ended and name in fault[:2]]
    receivers = [*dict.fromkeys(fault.receiver for fault in faults)]
    return [] if name in receivers else receivers


def _about(name: ServerName, step: Step) -> Step:
    return step._replace(fault=f"{server(name)} {step.fault}")
