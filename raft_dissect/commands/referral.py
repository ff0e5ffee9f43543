"""When `health` cannot see the whole cluster, directs the user to the leader, to probes or to `--wait`."""

from __future__ import annotations

from itertools import starmap, zip_longest
from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_place, split
from raft_dissect.util.references import Text, joined, template_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.detection import Sources
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.report import Report
    from raft_dissect.results.condition import Condition

_WAIT = "add --wait 60 to watch for longer"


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
    has_action = condition.has_doubts or _awaits_promotions(condition) or (condition.findings and not condition.remarks)
    return (condition._replace(next_step=joined("; ", (condition.next_step, step)) if has_action else step),)


def _awaits_promotions(condition: Condition) -> bool:
    return condition.members is not None and condition.members.awaits_promotions


def sees_all_it_can(
    report: Report, conditions: tuple[Condition, ...], local: Sources | None, *, needs_write: bool
) -> bool:
    """Whether a longer capture would add nothing: the local server is a follower or a spare, or has no listener.

    With `needs_write`, a follower also waits for a write, which shows whether its disk is slow.
    """
    views = [view for facts in report.all_clusters if not facts.leaders for view in facts.hosts if view.facts.process]
    is_idle = any(view.is_spare or not view.accepts_connections for view in views)
    # A member that is not promoted may see the leader's failed attempts to reach it.
    awaits_promotion = any(map(_awaits_promotions, conditions))
    owes_response = any(not pair.responded for facts in report.all_clusters for pair in facts.replication)
    if local is None or awaits_promotion or owes_response:
        return False
    lacks_write = needs_write and not any(map(_has_stored, report.all_clusters))
    return is_idle or (leader_to_ask(report, conditions, local) is not None and not lacks_write)


def may_recur(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check without a fault should continue, after an election, carrier losses or one follower's stall.

    None is a doubt: an election may be planned, the kernel does not date its losses, and that stall delays no commit.
    """
    from raft_dissect.cluster.state.writes import current_slow_stores  # imported lazily: start-up time
    from raft_dissect.cluster.thresholds import MIN_LOSSES, STABLE_NS  # imported lazily: start-up time

    return all(found.state in ("healthy", "unknown") for found in conditions) and any(
        view.has_new_term
        or (view.facts.counters is not None and view.facts.counters.carrier_losses >= MIN_LOSSES)
        or any(not run.is_repeated for run in current_slow_stores(facts).values())
        for facts in report.all_clusters
        for view in facts.hosts
        if view.place.time_ns - view.first.time_ns < STABLE_NS
    )


def awaits_outage(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check without a fault should last until the next outage is overdue, after a series of them.

    That is no doubt either, or a monitoring check would stay `unknown` for hours after a repair.
    """
    from raft_dissect.diagnosis.histories import expects_stall  # imported lazily: start-up time

    views = ((facts, view) for facts in report.all_clusters for view in facts.hosts)
    return all(found.state in ("healthy", "unknown") for found in conditions) and any(starmap(expects_stall, views))


def awaits_election(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether the leader's heartbeats have only just stopped, so that neither a cause nor a successor shows yet."""
    return any(
        facts.end.time_ns - leadership.last.time_ns < facts.timing.campaign_ns
        for found, facts in zip(conditions, report.all_clusters, strict=False)
        if found.state == "unknown" and found.leader is None and facts.hosts and facts.end
        for leadership in facts.leaders
    )


def awaits_spare(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a leader has yet to check a member without a connection. Its attempt shows what has become of it."""
    from raft_dissect.cluster.thresholds import RETRY_NS, ROLES_NS  # imported lazily: start-up time

    return any(
        name not in view.refusing and view.place.time_ns - view.first.time_ns < ROLES_NS + RETRY_NS
        for found, facts in zip(conditions, report.all_clusters, strict=False)
        for view in facts.hosts
        for name in _unconnected(view, found)
    )


def _unconnected(view: HostView, condition: Condition) -> list[ServerName]:
    """Return the members without a finding that have no connection with the inspected leader of a healthy cluster."""
    if condition.state != "healthy" or view.server != condition.leader:
        return []
    named = {name for finding in condition.findings for name in finding.servers}
    return [name for name in view.unconnected if name not in named]


def may_have_second_fault(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check should continue after a fault, because that fault does not explain why writes wait or fail."""
    from raft_dissect.diagnosis.doubts import may_hide_fault  # imported lazily: start-up time

    return any(
        found.state == "degraded" and may_hide_fault(facts, found.findings)
        for found, facts in zip(conditions, report.all_clusters, strict=False)
    )


def began_late(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check without a fault saw its first heartbeat late. The leader may have paused, and may do so again."""
    return all(found.state in ("healthy", "unknown") for found in conditions) and any(
        leadership.first.time_ns - view.first.time_ns > facts.timing.following_ns
        for facts in report.all_clusters
        for view in facts.hosts
        for leadership in facts.leaders[:1]
    )


def awaits_write(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check without a fault has yet to see a write, which alone shows that the disks work.

    A follower waits only with LXD or Incus, which commit a write every 10 s even when they are idle.
    """
    return any(
        facts.lacks_write
        if found.state == "healthy"
        else found.state == "unknown" and _is_lxd_replica(facts) and not _has_stored(facts)
        for found, facts in zip(conditions, report.all_clusters, strict=False)
        if facts.hosts
    )


def with_write_hint(report: Report, conditions: tuple[Condition, ...]) -> tuple[Condition, ...]:
    """Return the conditions, and point out that `healthy` says nothing about the disks if nothing was written."""
    return tuple(
        condition._replace(remarks=(*condition.remarks, "no write was seen"))
        if condition.state == "healthy" and facts is not None and facts.hosts and facts.lacks_write
        else condition
        for condition, facts in zip_longest(conditions, report.all_clusters)
    )


def _is_lxd_replica(facts: ClusterFacts) -> bool:
    return bool(facts.replication) and any(view.facts.log_idle_seconds is not None for view in facts.hosts)


def _has_stored(facts: ClusterFacts) -> bool:
    is_storing = any(pair.behind_since_ns is not None for pair in facts.replication)
    return bool(facts.slow_stores or (facts.last_commit and not is_storing))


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
        condition._replace(next_step=joined("; ", (condition.next_step, "only a working voter sees the cluster")))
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
        step = joined("; ", (condition.next_step, f"add --probe to {purpose}"))
        return condition._replace(next_step=step)
    unchecked = [row.server for row in condition.table if row.state == "unknown"]
    if condition.state != "healthy" or not unchecked:
        return condition
    lacking = (remark for view in facts.hosts for remark in _about_unconnected(view, condition))
    return condition._replace(remarks=(*condition.remarks, *lacking, f"add --probe to check {servers(unchecked)}"))


def _about_unconnected(view: HostView, condition: Condition) -> Iterator[str]:
    """Describe the members without a connection. One refusal is too little for a finding, but the next is 30 s away."""
    from raft_dissect.diagnosis.words import servers  # imported lazily: start-up time

    names = _unconnected(view, condition)
    if refusing := [name for name in names if name in view.refusing]:
        yield f"{servers(refusing)} refused the leader's connection: run `sudo raft-dissect health` there"
    if others := [name for name in names if name not in refusing]:
        yield f"the leader has no connection with {servers(others)}"
