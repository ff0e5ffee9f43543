"""Findings about LXD or Incus members that are waiting for the other members to be upgraded.

At startup, a member stores its schema version and its number of API extensions in the `nodes` table. It serves no
requests while another member has lower values. The leader reads that table for each of its heartbeats, every 10 s.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import servers
from raft_dissect.observed.client_activity import QUIET_NS
from raft_dissect.util.units import counted
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence

_HEAD, _ROWS = 8, 7
_JOINING = 1
"""The state of a member that has not joined yet, whose version does not count."""


class _Member(NamedTuple):
    address: str | None
    schema: int
    extensions: int


def pending_upgrades(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report members whose versions differ in the latest query result from `nodes`. Row values are never shown."""
    responses = sorted(response for _, clients in evidence.clients for response in clients.member_rows)
    lists = ((place, _members(response)) for place, response in reversed(responses) if place <= evidence.end)
    place, members = next(((place, members) for place, members in lists if len(members) > 1), (None, []))
    newest = max((member[1:] for member in members), default=None)
    behind = [member for member in members if member[1:] != newest]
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
        servers=(*old_names, *new_names) or tuple(server.name for server in facts.servers[:1]),
        evidence=(place,),
        ended=place if evidence.end.time_ns - place.time_ns > 4 * QUIET_NS else None,
    )


def _members(response: bytes) -> list[_Member]:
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
        if isinstance(schema, int) and isinstance(extensions, int) and row.get("state", row.get("pending")) != _JOINING:
            found.append(_Member(address if isinstance(address, str) else None, schema, extensions))
    return found


def _described(facts: ClusterFacts, evidence: Evidence, members: Sequence[_Member]) -> tuple[str, list[ServerName]]:
    """Name the members that appear as servers in the capture, and give only a count of the others."""
    known = {server.name for server in facts.servers} | {absence.server for absence in facts.absences}
    names = [name for member in members if member.address and (name := evidence.directory.at(member.address)) in known]
    others = len(members) - len(names)
    if not names:
        return counted(others, "member"), names
    return servers(names) + (f" and {counted(others, 'other member')}" if others else ""), names
