"""Whether clusters are well, as one line for each and as one JSON record."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.text.status import ESTIMATED, members_up
from raft_dissect.results.model import SCHEMA
from raft_dissect.util.escape import visible

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.report.fact_records import Record
    from raft_dissect.report.names import ServerNames
    from raft_dissect.report.times import Clock
    from raft_dissect.results.condition import Condition

_WORST_FIRST: tuple[HealthState, ...] = ("no_leader", "unknown", "degraded", "healthy")


def worst(conditions: Sequence[Condition]) -> HealthState:
    """The state of the cluster that needs somebody most."""
    return min((one.state for one in conditions), key=_WORST_FIRST.index)


def health_lines(conditions: Sequence[Condition], clock: Clock, names: ServerNames) -> Iterator[str]:
    """A line for each cluster."""
    for number, one in enumerate(conditions, start=1):
        line = names.shortened(_line(one, clock), _servers(one))
        yield visible(f"cluster {number}: {line}" if len(conditions) > 1 else line)


def verdict(condition: Condition, names: ServerNames) -> str:
    """The state and what to do, without the leader and the counts; empty for a healthy cluster."""
    if condition.state == "healthy":
        return ""
    details = "; ".join(filter(None, (condition.reason, condition.next_step)))
    return visible(names.shortened(f"{condition.state.replace('_', ' ')}: {details}", _servers(condition)))


def _servers(condition: Condition) -> tuple[ServerName, ...]:
    return () if condition.members is None else (*condition.members.voters, *condition.members.others)


def _line(one: Condition, clock: Clock) -> str:
    estimate = ESTIMATED if one.estimated else ""
    if one.state == "unknown":
        return f"unknown: {one.reason}; {one.next_step}{estimate}"
    since = "" if one.since is None else f"since {clock.time(one.since.time_ns, 0)}"
    parts = [] if one.members is None else [members_up(one.members, leads=one.leader is not None)]
    if one.leader is None:
        head = f"no leader {since}".rstrip() + ": "
    else:
        details = ", ".join(filter(None, ("" if one.term is None else f"term {one.term}", since)))
        role = "is probably leader" if one.estimated else "is leader"
        head = f"{one.state}: server {one.leader} {role}{details and f' ({details})'}; "
    if one.next_step is not None:
        parts.append(one.next_step)
    return head + "; ".join(parts) + estimate


def health_record(conditions: Sequence[Condition], clock: Clock) -> Record:
    """The same as one record; of several clusters there is one for each, in their order, under `clusters`."""
    records = [with_id_strings(_record(one, clock), "leader", "voters", "up", "behind") for one in conditions]
    if len(records) == 1:
        return {"schema": SCHEMA, **records[0]}
    return {"schema": SCHEMA, "state": worst(conditions), "clusters": records}


def _record(one: Condition, clock: Clock) -> Record:
    return {
        "state": one.state,
        "leader": one.leader,
        "term": one.term,
        "since": None if one.since is None else clock.iso(one.since.time_ns),
        **_members_record(one.members, clock),
        "writes_succeed": one.writes_succeed,
        "reason": one.reason,
        "next_step": one.next_step,
        "estimate": one.estimated,
    }


def _members_record(members: Quorum | None, clock: Clock) -> Record:
    if members is None:
        return {
            "voters": [],
            "voters_known": False,
            "up": [],
            "behind": [],
            "missing": [],
            "needed": None,
            "may_fail": None,
        }
    absent = {*members.unseen, *(one.server for one in members.missing)}
    return {
        "voters": list(members.voters),
        "voters_known": members.is_known,
        "up": [name for name in members.voters if name not in absent],
        "behind": list(members.behind),
        "missing": [
            with_id_strings({"server": one.server, "kind": one.kind, "since": clock.iso(one.begun.time_ns)}, "server")
            for one in members.missing
        ],
        "needed": members.needed if members.all_vote else None,
        "may_fail": members.may_fail,
    }
