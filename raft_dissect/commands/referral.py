"""When `health` cannot see the whole cluster, directs the user to the leader, to probes or to `--wait`."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_place, split
from raft_dissect.util.references import Text, itemized, template_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.detection import Sources
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import DialOutcome, HostView
    from raft_dissect.report import Report
    from raft_dissect.results.condition import Condition

_WAIT = "add --wait 60 to watch for longer"
_UNCONNECTED: dict[DialOutcome, str] = {
    "refused": "{} refused the leader's connection: run `sudo raft-dissect health` there",
    "accepted": "the leader reaches {}, but has seen no connection from there: check the log and the outbound firewall",
    None: "the leader has no connection with {}",
}


def leader_to_ask(report: Report, conditions: tuple[Condition, ...], local: Sources) -> str | None:
    """The leader's host, if the state is unknown because the local server is a follower; otherwise None."""
    if len(conditions) != 1 or conditions[0].state != "unknown" or conditions[0].leader is None:
        return None
    facts, name = report.all_clusters[0], conditions[0].leader
    leader = facts.server(name)
    if leader is None:
        return None
    hosts = [split(address)[0] for address in leader.addresses if is_place(address)]
    host = hosts[-1] if hosts else leader.host
    if facts.hosts and facts.vantage in (conditions[0].members.unseen if conditions[0].members else ()):
        return None  # the leader would only refer back to this member
    if facts.vantage is not None:
        return None if facts.vantage == name else host
    return None if any(ends.local[0] == host for ends in local.server.sockets) else host


def referred_to_leader(report: Report, conditions: tuple[Condition, ...], local: Sources) -> tuple[Condition, ...]:
    """Return the conditions, with a next step that names the leader's host if that would help."""
    host = leader_to_ask(report, conditions, local)
    if host is None:
        return conditions
    (condition,) = conditions
    step = f"{'' if report.all_clusters[0].hosts else 'this server is a follower, so '}run this command on {host}"
    has_action = condition.has_doubts or awaits_promotions(condition) or (condition.findings and not condition.remarks)
    return (condition._replace(next_step=itemized((condition.next_step, step)) if has_action else step),)


def awaits_promotions(condition: Condition) -> bool:
    """Whether a cluster has enough members for more voters than it has."""
    return condition.members is not None and condition.members.awaits_promotions


def is_unaccounted(name: ServerName, view: HostView, condition: Condition) -> bool:
    """Whether the inspected server leads a healthy cluster, and has no finding about a member."""
    is_named = any(name in finding.servers for finding in condition.findings)
    return condition.state == "healthy" and view.server == condition.leader and not is_named


def with_write_hint(report: Report, conditions: tuple[Condition, ...]) -> tuple[Condition, ...]:
    """Return the conditions, and point out that `healthy` says nothing about the disks if nothing was written."""
    return tuple(
        condition._replace(remarks=(*condition.remarks, "no write was seen"))
        if condition.state == "healthy" and facts is not None and facts.hosts and facts.lacks_write
        else condition
        for condition, facts in zip_longest(conditions, report.all_clusters)
    )


def inspected_seconds(report: Report) -> float:
    """Return how much traffic has been analyzed since the first inspection of the host; 0 if there was none."""
    ends = ((view.first, facts.end) for facts in report.all_clusters for view in facts.hosts)
    return max(((end.time_ns - first.time_ns) / 1e9 for first, end in ends if end), default=0)


def with_wait_hint(conditions: tuple[Condition, ...], *, is_cut_short: bool) -> tuple[Condition, ...]:
    """Return the conditions, and suggest `--wait` where more time would decide the state.

    `is_cut_short` means that the time limit left too little of the watch for any result but a fault.
    """
    reason = "this host is too busy to finish the checks in time"

    def hinted(condition: Condition) -> Condition:
        if (
            is_cut_short
            and condition.state in ("healthy", "unknown")
            and not (condition.findings or condition.has_doubts)
        ):
            statement = condition.statement and reason
            return condition._replace(
                state="unknown", reason=reason, next_step=_WAIT, statement=statement, has_doubts=True
            )
        step = condition.next_step
        return condition._replace(next_step=step and Text(template_of(step).replace("capture for longer", _WAIT)))

    return tuple(map(hinted, conditions))


def with_voter_hint(report: Report, conditions: tuple[Condition, ...]) -> tuple[Condition, ...]:
    """Return the conditions, and explain a state that is unknown although the inspected member has a known fault."""
    return tuple(
        condition._replace(next_step=itemized((condition.next_step, "only a working voter sees the cluster")))
        if facts is not None and _is_blinded(facts, condition)
        else condition
        for condition, facts in zip_longest(conditions, report.all_clusters)
    )


def _is_blinded(facts: ClusterFacts, condition: Condition) -> bool:
    """Whether a member's own fault hides a cluster that may be working."""
    from raft_dissect.cluster.state.hosts import has_responding_quorum  # imported lazily: start-up time
    from raft_dissect.diagnosis.kinds import KINDS

    if condition.state != "unknown" or condition.leader is not None or len(facts.hosts) != 1:
        return False
    (view,) = facts.hosts
    is_faulty = any(KINDS[found.kind].is_direct and found.servers == (view.server,) for found in condition.findings)
    return is_faulty and (not view.probes or has_responding_quorum(facts, view))


def with_probe_hint(report: Report, conditions: tuple[Condition, ...]) -> tuple[Condition, ...]:
    """Return the conditions, and suggest `--probe` where the members are known but their state is not."""
    return tuple(
        _suggesting_probes(facts, condition)
        if facts is not None and facts.hosts and len(facts.listed) > 1
        else condition
        for condition, facts in zip_longest(conditions, report.all_clusters)
    )


def _is_unexplained(condition: Condition) -> bool:
    """Whether a member fails in a way that a firewall, the MTU or a certificate would explain, which probes test."""
    members = condition.members
    if condition.state != "degraded" or members is None:
        return False
    is_vague = members.behind or any(absence.kind in ("unresponsive", "cut_off") for absence in members.missing)
    return bool(is_vague) or any(finding.kind == "member_offline" for finding in condition.findings)


def _suggesting_probes(facts: ClusterFacts, condition: Condition) -> Condition:
    """A failed voter is soon demoted to a spare, which gets no traffic. The cluster is then healthy without it."""
    from raft_dissect.diagnosis.words import servers  # imported lazily: start-up time

    if condition.state == "unknown" or _is_unexplained(condition):
        purpose = "check the other members" if condition.state == "unknown" else "narrow down the cause"
        step = itemized((condition.next_step, f"add --probe to {purpose}"))
        return condition._replace(next_step=step)
    unchecked = [row.server for row in condition.table if row.state == "unknown"]
    if condition.state != "healthy" or not unchecked:
        return condition
    lacking = (remark for view in facts.hosts for remark in _about_unconnected(view, condition))
    hints = *lacking, f"add --probe to check {servers(unchecked)}"
    return condition._replace(remarks=(*condition.remarks, *map(Text, hints)))


def _about_unconnected(view: HostView, condition: Condition) -> Iterator[str]:
    """Describe the members without a connection. One refusal is too little for a finding, but the next is 30 s away."""
    from raft_dissect.diagnosis.words import servers  # imported lazily: start-up time

    members = {name: outcome for name, outcome in view.unconnected if is_unaccounted(name, view, condition)}
    for outcome, template in _UNCONNECTED.items():
        if names := [name for name in members if members[name] == outcome]:
            yield template.format(servers(names))
