"""Whether a live `health` should keep watching. None of these reasons changes the state that it reports."""

from __future__ import annotations

from itertools import starmap
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.writes import current_slow_stores
from raft_dissect.cluster.thresholds import MIN_LOSSES, RETRY_NS, ROLES_NS, STABLE_NS
from raft_dissect.commands.referral import awaits_promotions, is_unaccounted, leader_to_ask
from raft_dissect.diagnosis.doubts import may_hide_fault
from raft_dissect.diagnosis.histories import expects_stall

if TYPE_CHECKING:
    from raft_dissect.capture.detection import Sources
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.report import Report
    from raft_dissect.results.condition import Condition


def needs_long_watch(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether an event is due that justifies as long a watch as a doubt does."""
    reasons = awaits_election, awaits_outage, awaits_spare, awaits_voter, awaits_catch_up
    return any(awaits(report, conditions) for awaits in reasons)


def needs_more_time(report: Report, conditions: tuple[Condition, ...], *, is_hurried: bool) -> bool:
    """Whether a conclusive state should not end the watch yet. A hurried check only follows up signs of a fault."""
    precautions = () if is_hurried else (awaits_write, awaits_cause, may_recur, needs_long_watch)
    return any(applies(report, conditions) for applies in (began_late, may_have_second_fault, *precautions))


def sees_all_it_can(
    report: Report, conditions: tuple[Condition, ...], local: Sources | None, *, needs_write: bool
) -> bool:
    """Whether a longer capture would add nothing: the local server is a follower or a spare, or has no listener.

    With `needs_write`, a follower also waits for a write, which shows whether its disk is slow.
    """
    views = [view for facts in report.all_clusters if not facts.leaders for view in facts.hosts if view.facts.process]
    is_idle = any(view.is_spare or not view.accepts_connections for view in views)
    # A member that is not promoted may see the leader's failed attempts to reach it.
    awaits_promotion = any(map(awaits_promotions, conditions))
    owes_response = any(not pair.responded for facts in report.all_clusters for pair in facts.replication)
    if local is None or awaits_promotion or owes_response:
        return False
    lacks_write = needs_write and not any(map(_has_stored, report.all_clusters))
    return is_idle or (leader_to_ask(report, conditions, local) is not None and not lacks_write)


def may_recur(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check without a fault should continue, after a sign that is too weak for a doubt.

    An election may be planned, the kernel does not date carrier losses, and one follower's stall delays no commit.
    An idle cluster sends so few segments that even heavy loss may show only as one or two retransmissions.
    """
    return all(found.state in ("healthy", "unknown") for found in conditions) and any(
        view.has_new_term
        or (view.facts.counters is not None and view.facts.counters.carrier_losses >= MIN_LOSSES)
        or any(not run.is_repeated for run in current_slow_stores(facts).values())
        or any(path.retransmissions for path in facts.paths)
        for facts in report.all_clusters
        for view in facts.hosts
        if view.place.time_ns - view.first.time_ns < STABLE_NS
    )


def awaits_outage(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check without a fault should last until the next outage is overdue, after a series of them.

    That is no doubt either, or a monitoring check would stay `unknown` for hours after a repair.
    """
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
    """Whether an unconnected or idle member may yet connect to the leader, or fail the leader's periodic check."""
    return any(
        view.place.time_ns - view.first.time_ns < ROLES_NS + RETRY_NS
        for found, facts in zip(conditions, report.all_clusters, strict=False)
        for view in facts.hosts
        for name, outcome in (*view.unconnected, *dict.fromkeys(view.idle_spares).items())
        if outcome != "refused" and is_unaccounted(name, view, found)
    )


def awaits_voter(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether the leader's next attempts will show why a voter has no connection, whatever other fault is known.

    Those attempts are seconds apart while others, to an unreachable member, are waiting for their timeout. The same
    holds for the retransmissions on a connection that is stuck.
    """
    return any(
        name in found.members.unseen
        for found, facts in zip(conditions, report.all_clusters, strict=False)
        for view in facts.hosts
        if found.members and view.server == found.leader
        for name in (*dict(view.unconnected), *view.unacknowledging)
    )


def awaits_catch_up(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a voter lags behind a leader that was only just elected. It will soon catch up, or show why it cannot."""
    return any(
        found.members.behind and facts.end.time_ns - found.since.time_ns < STABLE_NS
        for found, facts in zip(conditions, report.all_clusters, strict=False)
        if found.members and found.leader and found.since and facts.hosts and facts.end
    )


def may_have_second_fault(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a check should continue after a fault, because that fault does not explain why writes wait or fail."""
    return any(
        found.state == "degraded" and may_hide_fault(facts, found.findings)
        for found, facts in zip(conditions, report.all_clusters, strict=False)
    )


def awaits_cause(report: Report, conditions: tuple[Condition, ...]) -> bool:
    """Whether a cluster has lost its leader, and no other fault is known. A successor or the cause may soon show."""
    return any(
        found.state == "no_leader" and not facts.absences and all(fault.kind == "no_leader" for fault in found.findings)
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


def _is_lxd_replica(facts: ClusterFacts) -> bool:
    return bool(facts.replication) and any(view.facts.log_idle_seconds is not None for view in facts.hosts)


def _has_stored(facts: ClusterFacts) -> bool:
    is_storing = any(pair.behind_since_ns is not None for pair in facts.replication)
    return bool(facts.slow_stores or (facts.last_commit and not is_storing))
