"""Findings about LXD or Incus members that wait for an upgrade of the others, or miss their heartbeats.

At startup, a member stores its schema version and its number of API extensions in the `nodes` table. It serves no
requests while another member has lower values. The leader reads that table for each round of its heartbeats, every
10 s, and then stores which members have responded.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Advice, Description, Finding, Step
from raft_dissect.diagnosis.words import server, servers
from raft_dissect.observed.client_activity import QUIET_NS
from raft_dissect.util.addresses import is_place
from raft_dissect.util.units import counted, duration
from raft_dissect.values.host import HEARTBEAT_ROUND_SECONDS, JOINING, NodeRecord
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place

_HEAD, _ROWS = 8, 7
_ROWS_PER_PAGE = 16
"""With more members, `nodes` may take several pages, of which the log has only those that changed."""


def pending_upgrades(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report members whose versions differ in the latest rows of `nodes`. Row values are never shown."""
    place, members = _stored(facts) or _queried(evidence) or (None, ())
    newest = max((member.version for member in members), default=None)
    behind = [member for member in members if member.version != newest]
    if place is None or newest is None or not behind:
        return
    upgraded = [member for member in members if member not in behind]
    is_schema = any(member.schema < newest[0] for member in behind)
    (old, old_names), (new, new_names) = _described(facts, evidence, behind), _described(facts, evidence, upgraded)
    impact = "Upgraded members" if is_schema else "Upgraded members of LXD, and of Incus before 6.0.2 and 6.4,"
    yield Finding.of(
        severity="warning",
        kind="upgrade_pending",
        description=Description(
            f"{old} {'has' if len(behind) == 1 else 'have'} "
            f"{'an older database schema' if is_schema else 'fewer API extensions'} than {new}",
            context=f"{impact} serve no requests until all members have the same version.",
        ),
        advice=Advice(
            f"follow `raft-dissect explain upgrades` to upgrade {old}",
            "Make a backup first, and restart one member at a time, so that the others keep a quorum.",
        ),
        servers=(*old_names, *new_names) or tuple(each.name for each in facts.servers[:1]),
        evidence=(place,),
        ended=place if not _stored(facts) and evidence.end.time_ns - place.time_ns > 4 * QUIET_NS else None,
    )


def offline_members(facts: ClusterFacts) -> Iterator[Finding]:
    """Report members that miss the leader's heartbeats, unless the traffic or a probe shows why."""
    place, records = _stored(facts) or (None, ())
    names = {member.address: name for name, member in facts.listed}
    explained = facts.still_missing | {
        name for view in facts.hosts for name, probe in view.probes if probe.outcome != "responded"
    }
    explained |= {found.server for found in facts.rebindings if found.is_proven and not found.is_over}
    action = "check its daemon's log, its firewall, its link, its address and its clock, then the leader's link"
    unexplained = [
        record for record in records if record.offline_seconds and names.get(record.address) not in explained
    ]
    if len(unexplained) == len(records) - 1 > 1:
        action = "check the leader's log, certificate, firewall and clock first, because it marks all its peers offline"
    elif any(names.get(record.address) != view.server for record in unexplained for view in facts.hosts):
        leader_first = "check the leader first, because its stalls can cause that; then run `health` on that member"
        action = leader_first if _is_leader_stalling(facts) else f"run `health` there, and {action}"
    for record in unexplained:
        name = names.get(record.address)
        if place is not None and name is not None:
            yield Finding.of(
                severity="warning",
                kind="member_offline",
                description=Description(
                    f"{server(name)} is marked offline",
                    f"it has not responded to the leader's API heartbeats for {duration(record.offline_seconds)}",
                    "The other members forward no requests to it.",
                ),
                advice=Advice(action),
                servers=(name,),
                evidence=(place,),
            )
    yield from _past_marks(facts, explained | {names.get(record.address) for record in unexplained})


def _is_leader_stalling(facts: ClusterFacts) -> bool:
    """Whether the leader's Raft heartbeats have just paused, or its host shows why they would."""
    leader = facts.current_leader and facts.current_leader.leader
    is_seen = any(view.was_paused or view.is_starved for view in facts.hosts if view.server == leader)
    return is_seen or (facts.write_doubt is not None and facts.write_doubt.kind == "paused")


def _past_marks(facts: ClusterFacts, offline: Container[ServerName | None]) -> Iterator[Finding]:
    """Report the members that were marked offline earlier in the capture, unless an absence shows why."""
    for view in facts.hosts[:1]:
        for name, back in view.back_online:
            if name not in offline and not facts.absences_of(name, view.first, back):
                text = Description(f"{server(name)} was marked offline", "it responds to the API heartbeats again")
                advice = Advice("check its daemon's log and its link, unless a restart was planned")
                yield Finding.of("warning", "member_offline", text, advice, (name,), (view.first,), back)


def unaccounted_members(facts: ClusterFacts) -> Step | None:
    """Return the doubt about Raft members that `nodes` lacks or marks as pending, as it does during every join."""
    _, records = _stored(facts) or (None, ())
    if not records or len(facts.listed) > _ROWS_PER_PAGE:
        return None
    recorded = {record.address for record in records}
    names = [name for name, member in facts.listed if is_place(member.address) and member.address not in recorded]
    if not names:
        return None
    return Step(
        f"the cluster database has no joined member at the Raft address of {servers(names)}",
        "unless a join is in progress, check the leader's log for a failed join or removal",
    )


def _stored(facts: ClusterFacts) -> tuple[Place, Sequence[NodeRecord]] | None:
    """Return the rows in the log of an inspected host, if they are current."""
    views = (view for view in facts.hosts if (view.facts.log_idle_seconds or 0) <= HEARTBEAT_ROUND_SECONDS)
    return next(((view.first, view.facts.records) for view in views if view.facts.records), None)


def _queried(evidence: Evidence) -> tuple[Place, Sequence[NodeRecord]] | None:
    """Return the latest rows that a server sent to a client."""
    responses = sorted(response for _, clients in evidence.clients for response in clients.member_rows)
    lists = ((place, _members(response)) for place, response in reversed(responses) if place <= evidence.end)
    return next(((place, members) for place, members in lists if len(members) > 1), None)


def _members(response: bytes) -> list[NodeRecord]:
    """Return the rows of a response, or no rows if the response did not fit into one segment."""
    from raft_dissect.wire.client_codec import decode_response  # imported lazily: start-up time

    try:
        fields = decode_response(_ROWS, 0, response[_HEAD:])
    except MalformedError:
        return []
    found = []
    for values in fields["rows"]:
        row = {column: value.value for column, value in zip(fields["columns"], values, strict=True)}
        address, schema, extensions = row.get("address"), row.get("schema"), row.get("api_extensions")
        if isinstance(schema, int) and isinstance(extensions, int) and row.get("state", row.get("pending")) != JOINING:
            found.append(NodeRecord(address if isinstance(address, str) else "", schema, extensions))
    return found


def _described(facts: ClusterFacts, evidence: Evidence, members: Sequence[NodeRecord]) -> tuple[str, list[ServerName]]:
    """Name the members that appear as servers in the capture, and give only a count of the others."""
    known = {each.name for each in facts.servers} | {absence.server for absence in facts.absences}
    listed = {member.address: name for name, member in facts.listed}
    found = (
        listed.get(member.address) or evidence.directory.at(member.address) for member in members if member.address
    )
    names = [name for name in found if name is not None and name in known]
    others = len(members) - len(names)
    if not names:
        return counted(others, "member"), names
    return servers(names) + (f" and {counted(others, 'other member')}" if others else ""), names
