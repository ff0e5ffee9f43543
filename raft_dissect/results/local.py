"""The health of one member alone, for monitoring that runs on every host."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.doubts import local_doubt, recent_start, write_doubt
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.kinds import KINDS
from raft_dissect.diagnosis.next_step import receiving
from raft_dissect.diagnosis.words import server
from raft_dissect.results.condition import Condition, rendered
from raft_dissect.util.references import itemized

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.diagnosis.findings import Finding
    from raft_dissect.results.model import Report

_OWN_SUBJECTS = ("catch_up", "latency", "writes", "api")
"""Faults that the traffic pins on a server. In a fault of a link, either end may be the healthy one."""
_UNSEEN = ("dropped", "unreadable")
_WATCHED_NS = 8_000_000_000
"""The time without a leader's heartbeats that proves their absence, even in encrypted traffic."""


def local_condition(report: Report, conditions: Sequence[Condition]) -> Condition:
    """Return the condition of the one inspected member; `conditions` are those of the report's clusters."""
    views = [
        (facts, view, found, [finding for finding in report.root_causes if finding.cluster == number])
        for number, (facts, found) in enumerate(zip(report.all_clusters, conditions, strict=False))
        for view in facts.hosts
        if view.server is not None
    ]
    if len({view.facts.own for _, view, *_ in views}) == 1:
        return rendered(_judged(*max(views, key=lambda each: each[2].leader is not None)))
    if views:
        return Condition("unknown", None, reason="the capture is from several members", next_step="pass one file")
    reason = "the local member could not be identified"
    return Condition("unknown", None, reason=reason, next_step="run `health` without --local")


def _judged(facts: ClusterFacts, view: HostView, cluster: Condition, findings: Sequence[Finding]) -> Condition:
    name = view.server
    assert name is not None
    steps = [
        Step(finding.summary, finding.action)
        for finding in cluster.findings
        if name in finding.servers and (KINDS[finding.kind].is_direct or KINDS[finding.kind].subject in _OWN_SUBJECTS)
        if name == finding.servers[0] or KINDS[finding.kind].subject != "catch_up"
    ]
    transfer = receiving(view) if cluster.leader is None and cluster.state == "unknown" and not steps else None
    if transfer is not None:
        return cluster._replace(
            state="degraded", reason=None, next_step=transfer.action, local=name, statement=transfer.fault
        )
    state, what = _state(facts, view, cluster)
    doubt = _write_doubt(facts, name, cluster)
    if doubt is not None:  # a finding about latency has no end, so it counts only while the latest writes are slow
        steps += [Step(finding.summary, finding.action) for finding in findings if _is_slow(finding, name)]
    doubt = doubt or local_doubt(view) or recent_start(view)
    if state == "healthy" and steps:
        state = "degraded"
    elif state == "healthy" and doubt is not None:
        statement = f"{server(name)} {what}, but {doubt.fault}"
        own = cluster._replace(state="unknown", remarks=(), local=name, has_doubts=True)
        return own._replace(reason=statement, statement=statement, next_step=doubt.action)
    elif state == "healthy" and what.startswith("follows"):
        what += ", and keeps up"
    if state in ("healthy", "degraded") or steps:
        step: str | None = itemized(step.text for step in steps) or None
    else:
        step = _advice(view, cluster, state)
    is_said = view.is_stopped or view.is_paused  # by the finding
    statement = "" if is_said and steps else f"{server(name)} {what}"
    return cluster._replace(
        state=state,
        reason=statement if state == "unknown" else None,
        next_step=step,
        remarks=(),
        local=name,
        statement=statement,
    )


def _write_doubt(facts: ClusterFacts, name: ServerName, cluster: Condition) -> Step | None:
    """Return the doubt about the member's writes. After drops, a missing voter would keep one open for ever."""
    doubt = facts.write_doubt
    if doubt is None or cluster.leader is None or doubt.server not in (None, name):
        return None
    return None if doubt.kind == "dropped" and cluster.faults else write_doubt(facts, doubt, cluster.leader)


def _is_slow(finding: Finding, name: ServerName) -> bool:
    """Whether a finding says that the member persists entries slowly, or that all writes wait."""
    affected = finding.servers if finding.severity == "problem" else finding.servers[:1]
    is_current = finding.severity != "note" and finding.ended is None
    return KINDS[finding.kind].subject == "latency" and is_current and name in affected


def _advice(view: HostView, cluster: Condition, state: HealthState) -> str | None:
    """Return the next step for a member without a known fault of its own."""
    if state == "unknown":
        return "capture for longer"
    is_explained = cluster.state == "no_leader" or view.facts.probes is not None
    return cluster.next_step if is_explained else "add --probe to check the other members"


def _state(facts: ClusterFacts, view: HostView, cluster: Condition) -> tuple[HealthState, str]:
    own = next(row for row in cluster.table if row.server == view.server)
    members, term = cluster.members, "" if cluster.term is None else f" (term {cluster.term})"
    if view.is_stopped or view.is_paused:
        return "no_leader", "is not running" if view.is_stopped else "is paused"
    if own.state == "leader" and members is not None:
        if members.up < members.needed:
            return "unknown", "is leader, but no quorum is seen to follow it"
        return "healthy", f"is leader{term}, with a quorum"
    if cluster.leader is not None and own.state in ("follower", "lagging"):
        following = f"follows {server(cluster.leader)}{term}"
        if own.state == "lagging":
            return "degraded", f"{following}, but is not up to date"
        return "healthy", following
    if view.is_spare and own.state == "running":
        return "healthy", "is a running spare"
    is_blind = any(gap.cause in _UNSEEN for gap in facts.leader_unknown[-1:])
    is_watched = facts.end is not None and facts.end.time_ns - view.first.time_ns >= _WATCHED_NS
    if cluster.state == "no_leader" or (is_watched and not is_blind):
        return "no_leader", "follows no leader"
    return "unknown", "is not seen to follow a leader"
