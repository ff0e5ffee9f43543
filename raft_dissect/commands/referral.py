"""When `health` runs on a follower, directs the user to the leader's host, where all followers are visible."""

from __future__ import annotations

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
    step = f"this server is a follower, so run this command on {host}"
    return (condition._replace(next_step=f"{condition.next_step}; {step}" if condition.findings else step),)
