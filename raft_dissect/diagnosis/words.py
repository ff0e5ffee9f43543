"""Phrases shared by the texts of several findings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.util.references import reference
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, RefusalReason, ServerName
    from raft_dissect.cluster.state.health import Health
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.values import Place

_FEW = 3
REASONS: dict[RefusalReason, str] = {
    "log_behind": "the candidate's log is behind",
    "has_leader": "the voter already has a leader",
    "already_voted": "the voter had already voted",
    "stale_term": "the request's term is stale",
    "not_a_voter": "the recipient is not a voter",
    "busy": "the voter is busy",
    "no_such_entry": "the previous entry is missing",
    "term_mismatch": "the previous entry has a different term",
    "write_failed": "the write failed",
    "unknown": "unknown reason",
}
SAFE_RESTART = "Restart a member only while the cluster can tolerate its failure (`raft-dissect explain maintenance`)."
"""Follows advice that may lead to a restart. In LXD, Incus and MicroK8s, the process of a client is often a voter."""
SAFE_REJOIN = (
    "remove the member and join it again, but only while the others have a quorum without it "
    "(`raft-dissect explain membership`)"
)
FULL_SIZED_PING = "`ping -M do -s SIZE HOST`, where SIZE is the interface's MTU minus 28 (48 for IPv6)"


def server(name: ServerName) -> str:
    """Refer to one server in a template: "server 3"."""
    return f"server {reference(name)}"


def servers(names: Sequence[ServerName], last: str = "and") -> str:
    """Refer to one or more servers: "servers 1, 2 and 3", or with `last="or"`, "server 1 or 2"."""
    return f"server{'s' * (len(names) > 1 and last == 'and')} {listed([*map(reference, names)], last)}"


def listed(names: Sequence[ServerName], last: str = "and") -> str:
    """Join names: "1, 2 and 3"."""
    before, end = ", ".join(map(str, names[:-1])), str(names[-1])
    return f"{before} {last} {end}" if before else end


def first_few(items: Sequence[str]) -> str:
    """Join the first three items, and count the rest: "a, b, c and 2 others"."""
    return listed([*items[:_FEW], *([counted(len(items) - _FEW, "other")] if len(items) > _FEW else [])])


def capital(sentence: str) -> str:
    """Capitalize the first letter, and keep the case of the others."""
    return sentence[:1].upper() + sentence[1:]


def seen_from(facts: ClusterFacts) -> str:
    """Name the capture point. Other servers that merely appear in the capture may well have a leader."""
    return "in this capture" if facts.vantage is None else f"from {server(facts.vantage)}"


def seconds_between(first: Place, last: Place) -> float:
    """Return the seconds from one packet to another."""
    return (last.time_ns - first.time_ns) / 1e9


def quorum_impact(facts: ClusterFacts, name: ServerName) -> str:
    """Return a sentence on how a missing server affects the quorum; empty if that is unknown."""
    return impact_on(health(facts), name)


def impact_on(found: Health, name: ServerName) -> str:
    """Like `quorum_impact`, for a caller that describes many servers and computes the cluster's health once."""
    members = found.members
    if name in members.others:
        return "It is not a voter, so the quorum is not affected."
    if found.leader is None or members.may_fail is None or members.lacking:
        return ""
    if members.may_fail:
        return f"The cluster can tolerate {counted(members.may_fail, 'more failure')}."
    return "Commits wait for a lagging voter." if members.needs_lagging else "One more failure loses quorum."


def pre_vote_hint(facts: ClusterFacts) -> str:
    """Return a sentence that recommends pre-vote; empty if it is in use, as always in dqlite."""
    is_dqlite = any(known.family == "dqlite" for known in facts.servers)
    if is_dqlite or any(election.pre_vote for election in facts.elections):
        return ""
    return "If the application uses C-Raft directly, enable pre-vote to protect the leader from rejoining servers."


def hosts_of(names: Sequence[ServerName]) -> str:
    """Return "the host of server 1", or the plural."""
    return f"the host{'s' * (len(names) > 1)} of {servers(names)}"


def bring_back(members: Quorum) -> str:
    """Return advice on which missing voters must be brought back to restore the quorum."""
    names = tuple(sorted((absence.server for absence in members.missing), key=str))
    enough = members.lacking if members.all_vote and members.lacking else len(names)
    which = servers(names) if enough == len(names) else servers(names, "or")
    if 1 < enough < len(names):
        which = f"{enough} of {servers(names)}"
    verb = "start" if all(absence.present_kind == "down" for absence in members.missing) else "bring back"
    return f"{verb} {which}"
