"""When `health` cannot see the whole cluster from its host, directs the user to the leader's host or to probes."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

from raft_dissect.util.addresses import is_place, split

if TYPE_CHECKING:
    from raft_dissect.capture.detection import Sources
    from raft_dissect.report import Report
    from raft_dissect.results.condition import Condition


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
    return (
        condition._replace(
            next_step=f"{condition.next_step}; {step}" if condition.findings and not condition.remarks else step
        ),
    )


def sees_all_it_can(report: Report, conditions: tuple[Condition, ...], local: Sources | None) -> bool:
    """Whether a longer capture would add nothing: the local server is a follower or a spare, or cannot be reached."""
    from raft_dissect.cluster.state.hosts import is_unreachable  # imported lazily: start-up time

    views = [(facts, view) for facts in report.all_clusters for view in facts.hosts]
    is_idle = any((view.is_spare or is_unreachable(facts, view)) and not facts.leaders for facts, view in views)
    return local is not None and (is_idle or leader_to_ask(report, conditions, local) is not None)


def with_probe_hint(report: Report, conditions: tuple[Condition, ...]) -> tuple[Condition, ...]:
    """Return the conditions, and suggest `--probe` where the members are known but their state is not."""
    return tuple(
        condition._replace(next_step=f"{condition.next_step}; add --probe to check the other members")
        if condition.state == "unknown" and facts is not None and facts.hosts and len(facts.listed) > 1
        else condition
        for condition, facts in zip_longest(conditions, report.all_clusters)
    )
