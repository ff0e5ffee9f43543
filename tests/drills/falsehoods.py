"""Find the false statements in the output of `report`, `health` and `events`."""

from __future__ import annotations

import re
from datetime import datetime
from typing import TYPE_CHECKING

from tests.drills.blame import false_absence, false_cause, false_in_situation
from tests.drills.causes import CAUSE_KINDS, CLIENT_KINDS, ELECTION_KINDS, FROM_HOSTS, NETWORK, SITUATION_KINDS
from tests.drills.evidence import evident_faults
from tests.drills.false_clients import false_client_claims, false_writes
from tests.drills.false_events import false_event, latest_cause
from tests.drills.outages import lost_outages
from tests.drills.plan import ADDRESS_FAULTS
from tests.drills.timeline import DEGRADING, INTERMITTENT, SLACK_SECONDS, STILL_SENDING, is_active, moments
from tests.drills.truth import HEALTH_SOURCES

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.drills.scene import Json, Output, Scene

_CLAIMS_QUORUM = re.compile(r"can bear|more may fail|can tolerate|more failures? (loses|would lose)", re.IGNORECASE)


def falsehoods(scene: Scene, output: Output) -> list[str]:
    found = [f"crash: {crash}" for crash in output.crashes]
    for finding in output.findings:
        found += [f"report: {reason}" for reason in (*_in_finding(scene, finding), *_in_quorum_claim(scene, finding))]
    for health in output.health.get("clusters", [output.health] if output.health else []):
        reasons = (
            *_in_state(scene, health),
            *_in_leader(scene, health),
            *_in_members(scene, health),
            *false_writes(scene, health),
        )
        found += [f"health: {reason}" for reason in reasons]
    for event in output.events:
        is_finding = event["event"] in ("finding_begun", "finding_ended")
        reasons = _in_finding(scene, event, latest_cause(scene, event)) if is_finding else false_event(scene, event)
        found += [f"events: {reason}" for reason in reasons]
    return list(dict.fromkeys((*found, *lost_outages(scene, output))))


def _recent(scene: Scene) -> list[float]:
    """The moments that a statement about the end of the view may describe."""
    return list(moments(scene.now - SLACK_SECONDS, scene.now))


def _had_steady_leader(scene: Scene) -> bool:
    leader = scene.timeline.steady_leader(scene.view.begin - SLACK_SECONDS, scene.view.end)
    return leader is not None and not scene.faults_of(leader)


def _always_had_quorum(scene: Scene) -> bool:
    return all(scene.timeline.tolerance(moment, ()) >= 0 for moment in moments(scene.view.begin, scene.view.end))


def _may_miss_leader(scene: Scene) -> bool:
    return scene.is_cut_off and not scene.knows_own_fault


def _in_finding(scene: Scene, finding: Json, until: float | None = None) -> Iterator[str]:
    kind, is_alarm = finding["kind"], finding.get("severity") != "note"
    for claim in (finding, *finding.get("effects", ())):
        is_harmless = claim["kind"] == "retransmissions" and not (is_alarm and claim is finding)
        if claim["kind"] in CAUSE_KINDS and not is_harmless:
            yield from false_cause(scene, claim["kind"], scene.servers(claim), _own_limit(claim, finding, until))
    yield from false_client_claims(scene, finding, until)
    if scene.situation and scene.situation.refuted and re.search(scene.situation.refuted, finding.get("text", "")):
        yield f"{kind} matches {scene.situation.refuted}"
    if kind in FROM_HOSTS and scene.view.source in HEALTH_SOURCES:
        faults = {fault.kind for member in scene.involved(finding) for fault in scene.faults_of(member)}
        if faults.isdisjoint(FROM_HOSTS[kind]):
            yield f"{kind} ({'+'.join(sorted(faults)) or 'healthy'})"
    elif is_alarm:
        yield from _in_alarm(scene, finding)


def _own_limit(claim: Json, finding: Json, until: float | None) -> float | None:
    """The latest start of a fault that explains a claim. An effect may begin long after the event of its cause."""
    if until is None or claim is finding or not claim.get("evidence"):
        return until
    return max(until, datetime.fromisoformat(claim["evidence"][0]["time"]).timestamp() + SLACK_SECONDS)


def _in_alarm(scene: Scene, finding: Json) -> Iterator[str]:
    kind = finding["kind"]
    if kind == "no_quorum" and not _may_miss_leader(scene) and _always_had_quorum(scene):
        yield "no_quorum, although a majority never failed"
    if kind in ELECTION_KINDS and not _had_steady_leader(scene):
        return
    if kind == "leader_silent" and (scene.faults_of(scene.view.member) or not _had_steady_leader(scene)):
        return  # it states a pause, and leaves open whether the leader, the network or the observer caused it
    if not scene.faults:
        yield f"{kind} in a healthy cluster"
    elif kind in ("no_leader", "no_election") and not _may_miss_leader(scene):
        yield f"{kind}, although the leader never changed"
    elif not scene.situation and kind in SITUATION_KINDS and finding.get("caused_by") is None:
        yield f"{kind} as the cause of {scene.faults[0].kind}"
    elif scene.situation and kind not in CAUSE_KINDS | CLIENT_KINDS:
        yield from false_in_situation(scene, finding)
    elif kind not in CAUSE_KINDS | CLIENT_KINDS and _blames_only_healthy(scene, finding):
        yield f"{kind} of {', '.join(map(str, sorted(scene.involved(finding))))} (healthy)"


def _blames_only_healthy(scene: Scene, finding: Json) -> bool:
    involved = scene.involved(finding)
    return bool(involved) and not any(scene.faults_of(member) for member in involved) and not scene.is_cut_off


def _in_quorum_claim(scene: Scene, finding: Json) -> Iterator[str]:
    if _CLAIMS_QUORUM.search(finding["text"]) and all(scene.timeline.tolerance(t) < 0 for t in _recent(scene)):
        yield f"{finding['kind']} claims a quorum that is lost"


def _is_unhealthy(scene: Scene) -> bool:
    """A situation rules out `healthy` where it is evident, and a failed voter rules it out in every view."""
    timeline, recent = scene.timeline, _recent(scene)
    is_open = any(all(is_active(fault, moment) for moment in recent) for fault in evident_faults(scene))
    if scene.situation and not scene.situation.may_be_healthy and is_open and not _was_replaced(scene):
        return True
    return all(timeline.victims(moment, DEGRADING) & {*timeline.roles(moment).voters} for moment in recent)


def _was_replaced(scene: Scene) -> bool:
    """Whether the victim of an address fault has lost its vote, so that it counts no more than a stopped spare."""
    fault = scene.faults[0]
    return fault.kind in ADDRESS_FAULTS and fault.victims[0] not in scene.timeline.roles(scene.now).voters


def _is_over(scene: Scene) -> bool:
    return all(_has_recovered(scene, victim) for victim in scene.faults[0].victims)


def _in_state(scene: Scene, health: Json) -> Iterator[str]:
    timeline, state, since = scene.timeline, health["state"], scene.now - SLACK_SECONDS
    if state == "healthy" and _is_unhealthy(scene):
        yield "healthy"
    if state == "degraded" and not scene.faults:
        yield "degraded in a healthy cluster"
    if state == "degraded" and scene.situation and _is_over(scene):
        yield "degraded, although the situation is over"
    if state == "no_leader" and timeline.steady_leader(since, scene.now):
        yield "no leader"
    tolerance = max(timeline.tolerance(moment, INTERMITTENT) for moment in _recent(scene))
    if (health["may_fail"] or 0) > max(tolerance, 0):
        yield f"{health['may_fail']} may fail"


def _in_leader(scene: Scene, health: Json) -> Iterator[str]:
    timeline, claimed = scene.timeline, scene.timeline.member(health["leader"])
    if scene.is_cut_off:
        possible = timeline.named_leaders(scene.view.begin - SLACK_SECONDS, scene.now + SLACK_SECONDS)
    else:
        possible = set().union(*map(timeline.possible_leaders, (*_recent(scene), scene.now + SLACK_SECONDS)))
    if claimed is not None and claimed not in possible:
        yield f"leader {claimed}"


def _in_members(scene: Scene, health: Json) -> Iterator[str]:
    timeline = scene.timeline
    for absence in health["missing"]:
        yield from false_absence(scene, absence)
        if (member := timeline.member(absence["server"])) and _has_recovered(scene, member):
            yield f"{member} is still missing"
    noticed = scene.now - scene.notice_seconds
    silent = timeline.victims(scene.now, STILL_SENDING) & timeline.victims(noticed, STILL_SENDING)
    if scene.is_cut_off:
        silent.discard(scene.view.member)
        silent -= {victim for fault in scene.faults_of(scene.view.member) if fault.together for victim in fault.victims}
    yield from (f"{member} is up" for member in map(timeline.member, health["up"]) if member in silent)


def _has_recovered(scene: Scene, member: int) -> bool:
    """Whether a member's process has long been back. After a network fault, TCP may back off for a minute."""
    faults, noticed = scene.faults_of(member), scene.now - scene.notice_seconds
    is_over = all(f.kind not in NETWORK and f.end is not None and f.end < noticed for f in faults)
    follows = scene.timeline.knows_leader(member, noticed, scene.now)
    return bool(faults) and is_over and follows and not scene.is_cut_off
