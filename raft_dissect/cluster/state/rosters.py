"""Map the member lists from `Cluster` responses and `--members` to the server names of the capture."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Roster
from raft_dissect.cluster.thresholds import FOLLOWING_NS
from raft_dissect.util.addresses import split
from raft_dissect.values import Place

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values.members import Member, MemberList


def rosters(facts: ClusterFacts, evidence: Evidence) -> tuple[Roster, ...]:
    """Return each member list that differs from the previous one, starting with the list given by the user."""
    found: list[Roster] = []
    previous = None
    for listed in evidence.member_lists:
        roster = None if listed.members == previous else _roster(listed, facts, evidence)
        if roster is not None:
            found.append(roster)
            previous = listed.members
    return tuple(found)


def _roster(listed: MemberList, facts: ClusterFacts, evidence: Evidence) -> Roster | None:
    """Convert a member list; None if it has no roles, or omits a server that the capture shows."""
    names = {member: _name(member, facts, evidence) for member in listed.members}
    since = listed.place or Place(0, 0)
    present = {server.name for server in facts.servers if server.last_seen is not None and server.last_seen >= since}
    if any(member.role is None for member in names) or not present or not present <= set(names.values()):
        return None
    spares = [name for member, name in names.items() if member.role == "spare"]
    if listed.place is None and any(_still_follows(name, facts) for name in spares):
        return None  # leaders do not replicate to spares, so the user's list predates a promotion
    voters = tuple(name for member, name in names.items() if member.role == "voter")
    others = tuple(name for member, name in names.items() if member.role != "voter")
    return Roster(listed.place, voters, others) if voters else None


def _still_follows(name: ServerName, facts: ClusterFacts) -> bool:
    """Whether a server still responds to a leader at the end of the capture.

    A candidate may simply not have learned of its demotion.
    """
    seen = facts.last_seen(name)
    is_recent = seen is not None and facts.end is not None and facts.end.time_ns - seen.time_ns <= FOLLOWING_NS
    return is_recent and all(election.candidate != name for election in facts.elections)


def _name(member: Member, facts: ClusterFacts, evidence: Evidence) -> ServerName:
    if member.id is not None and facts.server(member.id) is not None:
        return member.id
    name = evidence.name_at(member.address)
    return name if facts.server(name) is not None else split(member.address)[0]
