"""How each cluster of a report is at its end, and what to do next."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.quorum import FEW
from raft_dissect.diagnosis.next_step import about_slow_writes, capture_at, next_step, steps
from raft_dissect.diagnosis.sealed import cluster_of
from raft_dissect.diagnosis.words import server, servers

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, LeaderUnknownCause, ServerName
    from raft_dissect.cluster.state.health import Health, HealthState
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.diagnosis.findings import Finding
    from raft_dissect.results.model import Report
    from raft_dissect.values import Place

_LACKING: dict[LeaderUnknownCause, tuple[str, str]] = {
    "one_sender": ("the capture has the messages of one server alone", "capture both directions"),
    "unseen_leader": ("followers answer a leader whose messages the capture lacks", "capture both directions"),
    "begun_midway": ("nobody was heard to lead, or to ask for votes", "capture for longer"),
    "one_place": ("all packets are with one server, which may not hear the leader", "capture at the others"),
    "voter_has_leader": ("a voter says that it has a leader, which the capture lacks", "capture at that voter"),
    "unreadable": ("what the last leader sent could not be read", "capture without gaps"),
}
"""By what a capture lacks: the same in words, and what would show who leads."""


class Condition(NamedTuple):
    """How one cluster is, and what to do next."""

    state: HealthState
    members: Quorum | None
    """None when nothing is known of them."""
    leader: ServerName | None = None
    term: int | None = None
    since: Place | None = None
    """Since when it leads, or since when nobody does; None when that was before the capture."""
    reason: str | None = None
    """Why the state is not known."""
    next_step: str | None = None
    """None when nothing has to be done."""
    estimated: bool = False
    """Whether it is estimated from what can be seen of TLS without its keys."""


def conditions(report: Report, ports: Collection[int] = (), least: int = FEW) -> tuple[Condition, ...]:
    """How the clusters of a report are, at least one.

    `ports` are those that are known to carry Raft. So many servers must be heard at `least` to be taken for all.
    """
    found = [
        _condition(facts, [one for one in report.root_causes if one.cluster == number], least)
        for number, facts in enumerate(report.clusters)
    ]
    for sealed in () if found else report.sealed:
        facts = cluster_of(sealed, report.unreached)
        names = {one.name for one in facts.servers}
        findings = [one for one in report.root_causes if names.intersection(one.servers)]
        one = _condition(facts, findings, least)._replace(term=None, estimated=True)
        if one.state == "unknown" and one.leader is None:
            one = one._replace(reason="who leads cannot be told")
        found.append(one)
    if not found:
        from raft_dissect.results.unread import without_raft  # few captures need it

        found = [without_raft(report, ports)]
    return tuple(found)


def _condition(facts: ClusterFacts, findings: Sequence[Finding], least: int) -> Condition:
    found = health(facts, least)
    if found.state == "unknown":
        return _unknown(facts, found, findings)
    step = next_step(facts, found, findings)
    if found.leader is None:
        lasting = [one for one in facts.leaderless if one.ended_by == "capture_end"]
        is_older = bool(lasting) and lasting[-1].begins
        since = None if is_older else (lasting or facts.leader_unknown)[-1].first
        return Condition("no_leader", found.members, since=since, next_step=step or "wait for the next election")
    leader, term = found.leader.leader, found.leader.term
    was_elected = any(one.candidate == leader and one.term == term for one in facts.elections)
    since = found.leader.first if was_elected or found.leader != facts.leaders[0] else None
    todo = "; ".join(filter(None, (step, about_slow_writes(findings)))) or None
    return Condition("degraded" if step else "healthy", found.members, leader, term, since, next_step=todo)


def _unknown(facts: ClusterFacts, found: Health, findings: Sequence[Finding]) -> Condition:
    missing = steps(found.members.missing, findings)
    if found.leader is None:
        cause = facts.leader_unknown[-1].cause if facts.leader_unknown else "begun_midway"
        reason, step = _LACKING[cause]
        return Condition("unknown", found.members, reason=reason, next_step=missing or step)
    leader, term = found.leader.leader, found.leader.term
    others = [name for name in found.members.voters if name != leader and name not in found.members.unseen]
    heard = f"only {servers(others)}" if others else "nobody"
    reason = f"{server(leader)} leads, and {heard} {'are' if len(others) > 1 else 'is'} heard to follow"
    step = capture_at(leader, knows_all=bool(found.members.unseen))
    return Condition("unknown", found.members, leader, term, reason=reason, next_step=step)
