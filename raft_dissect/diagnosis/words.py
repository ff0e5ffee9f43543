"""Parts of the sentences of findings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, RefusalReason, ServerName
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.values import Place

REASONS: dict[RefusalReason, str] = {
    "log_behind": "its log is behind",
    "has_leader": "the voter has a leader",
    "already_voted": "the voter voted for another",
    "stale_term": "its term is old",
    "not_a_voter": "the other is no voter",
    "busy": "the voter is busy",
    "no_such_entry": "the entry before is missing",
    "term_mismatch": "the entry before is of another term",
    "write_failed": "the write failed",
    "unknown": "no reason that packets show",
}
NETWORK_BETWEEN = "Check the network between them: switches, routes, VPN and firewalls."
"""What to do about servers that do not reach one another."""


def server(name: ServerName) -> str:
    """A server in a sentence, such as server 3."""
    return f"server {name}"


def servers(names: Sequence[ServerName], last: str = "and") -> str:
    """One or more servers in a sentence, such as servers 1, 2 and 3, or server 1 or 2."""
    return f"server{'s' * (len(names) > 1 and last == 'and')} {listed(names, last)}"


def listed(names: Sequence[ServerName], last: str = "and") -> str:
    """Such as 1, 2 and 3."""
    before, end = ", ".join(map(str, names[:-1])), str(names[-1])
    return f"{before} {last} {end}" if before else end


def capital(sentence: str) -> str:
    """The same with a capital at its beginning."""
    return sentence[:1].upper() + sentence[1:]


def seconds_between(first: Place, last: Place) -> float:
    """Seconds from one packet to another."""
    return (last.time_ns - first.time_ns) / 1e9


def quorum_impact(facts: ClusterFacts, name: ServerName) -> str:
    """Return a sentence, after a space, on what a missing server means for the quorum; empty if that is unknown."""
    found = health(facts)
    members = found.members
    if name in members.others:
        return " It is not a voter, so the quorum is not affected."
    if found.leader is None or members.may_fail is None or members.lacking:
        return ""
    if members.may_fail:
        return f" The cluster can tolerate {counted(members.may_fail, 'more failure')}."
    return " One more failure loses quorum."


def bring_back(members: Quorum) -> str:
    """Say which of the missing voters must return before a leader can be elected."""
    names = tuple(sorted((absence.server for absence in members.missing), key=str))
    enough = members.lacking if members.all_vote and members.lacking else len(names)
    which = servers(names) if enough == len(names) else servers(names, "or")
    if 1 < enough < len(names):
        which = f"{enough} of {servers(names)}"
    verb = "start" if all(absence.kind == "down" for absence in members.missing) else "bring back"
    return f"{verb} {which}"
