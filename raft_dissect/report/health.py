"""Cluster health, as one line of text per cluster, as a list for terminals, or as a JSON record."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.names import ServerNames
from raft_dissect.report.server_ids import with_id_strings
from raft_dissect.report.text.status import ESTIMATED, catching_up, members_up
from raft_dissect.report.text.terminal import Style, table, wrapped
from raft_dissect.results.model import SCHEMA
from raft_dissect.util.escape import visible
from raft_dissect.util.references import itemized, items_of, joined, reference

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.state.health import HealthState
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.report.fact_records import Record
    from raft_dissect.report.times import Clock
    from raft_dissect.results.condition import Condition
    from raft_dissect.results.members import MemberState

MEMBER_COLUMNS = ("member", "address", "id", "role", "state", "source")
_WORST_FIRST: tuple[HealthState, ...] = ("no_leader", "unknown", "degraded", "healthy")
_COLOURS: dict[HealthState, str] = {"no_leader": "red", "unknown": "bold", "degraded": "yellow", "healthy": "green"}


def worst(conditions: Sequence[Condition]) -> HealthState:
    """Return the worst state of the clusters."""
    return min((condition.state for condition in conditions), key=_WORST_FIRST.index)


def health_lines(conditions: Sequence[Condition], clock: Clock, names: ServerNames) -> Iterator[str]:
    """Yield one line per cluster."""
    for label, condition in _labelled(conditions):
        yield visible(f"{label}{names.named(_line(condition, clock))}{_estimate(condition)}")


def health_screen(
    conditions: Sequence[Condition], clock: Clock, names: ServerNames, style: Style, width: int
) -> Iterator[str]:
    """Yield the lines for a terminal: each cluster's state, a list of its faults and next steps, and its members.

    The order is that of `health_lines`, because an action may refer to the item before it.
    """
    for number, (label, condition) in enumerate(_labelled(conditions)):
        head, *items = map(names.named, items_of(_line(condition, clock)))
        first, *rest = wrapped(f"{label}{head}{_estimate(condition)}", width, "")
        state = _state(condition)
        if number:
            yield ""
        yield first.replace(state, style.paint(state, _COLOURS[condition.state]), 1)
        yield from rest
        for block in _bullets(items, width), member_table(condition, names, style, width):
            if block:
                yield from ("", *block)


def _bullets(items: Sequence[str], width: int) -> list[str]:
    return [line for item in items for line in wrapped(item, width, "  - ", "    ")]


def _labelled(conditions: Sequence[Condition]) -> Iterator[tuple[str, Condition]]:
    for number, condition in enumerate(conditions, start=1):
        yield f"cluster {number}: " if conditions[1:] else "", condition


def _state(condition: Condition) -> str:
    return condition.state.replace("_", " ")


def _estimate(condition: Condition) -> str:
    return ESTIMATED if condition.estimated else ""


def verdict(condition: Condition, names: ServerNames) -> str:
    """Return the state and the recommended action, without the leader and counts; empty for a healthy cluster."""
    if condition.state == "healthy":
        return ""
    details = names.named(joined("; ", (condition.reason, condition.next_step)))
    return visible(f"{_state(condition)}: {details}")


def member_rows(condition: Condition, names: ServerNames) -> list[list[str | None]]:
    """Return the cells of each member, in the order of `MEMBER_COLUMNS`. None means unknown."""
    rows = (
        (names.short(row.server), row.address, row.id, row.role, row.state.replace("_", " "), row.source)
        for row in condition.table
    )
    return [[None if cell is None else str(cell) for cell in row] for row in rows]


def member_table(condition: Condition, names: ServerNames, style: Style, width: int | None) -> list[str]:
    """Return the lines of the table of members. The ids are left out if they do not fit."""
    head, cells = list(MEMBER_COLUMNS), [[cell or "-" for cell in row] for row in member_rows(condition, names)]
    if width is not None and any(len(line) > width for line in table(head, cells, Style())):
        for row in (head, *cells):
            del row[MEMBER_COLUMNS.index("id")]
    return table(head, cells, style, width=width, has_pairs=False) if cells else []


def _line(condition: Condition, clock: Clock) -> str:
    """Return the template of a cluster's line. Its first item has the state."""
    if condition.local is not None or condition.statement:
        return f"{_state(condition)}: {itemized((condition.statement, condition.next_step)).template}"
    if condition.state == "unknown":
        clauses = (*condition.remarks, condition.reason, *catching_up(condition), condition.next_step)
        return f"unknown: {itemized(clauses).template}"
    since = "" if condition.since is None else f"since {clock.time(condition.since.time_ns, 0)}"
    members = condition.members
    parts = [members_up(members, leads=condition.leader is not None)] if members and members.voters else []
    if condition.leader is None:
        head = f"no leader {since}".rstrip() + ": "
    else:
        details = ", ".join(filter(None, ("" if condition.term is None else f"term {condition.term}", since)))
        role = "is probably leader" if condition.estimated else "is leader"
        head = f"{condition.state}: server {reference(condition.leader)} {role}{details and f' ({details})'}; "
    if condition.next_step is not None:
        parts.append(condition.next_step)
    parts += (*catching_up(condition), *condition.remarks)
    return head + itemized(parts).template


def health_record(conditions: Sequence[Condition], clock: Clock, names: ServerNames | None = None) -> Record:
    """Return the object of `health --json`. Several clusters are listed under `clusters`."""
    names = names or ServerNames()
    records = [
        with_id_strings(_record(condition, clock, names), "leader", "voters", "up", "behind", "catching_up", "local")
        for condition in conditions
    ]
    if len(records) == 1:
        return {"schema": SCHEMA, **records[0]}
    return {"schema": SCHEMA, "state": worst(conditions), "clusters": records}


def _record(condition: Condition, clock: Clock, names: ServerNames) -> Record:
    return {
        "state": condition.state,
        "leader": condition.leader,
        "term": condition.term,
        "since": None if condition.since is None else clock.iso(condition.since.time_ns),
        **_members_record(condition.members, clock),
        "catching_up": list(condition.catching_up),
        "writes_succeed": condition.writes_succeed,
        "reason": condition.reason,
        "next_step": condition.next_step,
        "remarks": list(condition.remarks),
        "estimate": condition.estimated,
        "local": condition.local,
        "members": [_member_record(row, names) for row in condition.table],
        "findings": [finding.kind for finding in condition.findings],
    }


def _member_record(row: MemberState, names: ServerNames) -> Record:
    return with_id_strings({"name": names.short(row.server), **row._asdict()}, "server", "id")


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
    absent = {*members.unseen, *(absence.server for absence in members.missing)}
    return {
        "voters": list(members.voters),
        "voters_known": members.is_known,
        "up": [name for name in members.voters if name not in absent],
        "behind": list(members.behind),
        "missing": [
            with_id_strings(
                {"server": absence.server, "kind": absence.kind, "since": clock.iso(absence.begun.time_ns)}, "server"
            )
            for absence in members.missing
        ],
        "needed": members.needed if members.all_vote else None,
        "may_fail": members.may_fail,
    }
