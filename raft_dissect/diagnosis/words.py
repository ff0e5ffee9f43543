"""Parts of the sentences of findings."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import RefusalReason, ServerName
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
NETWORK_BETWEEN = "Look at the network between them: switches, bridges, VPN and firewalls."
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


def left_of(members: Quorum) -> str:
    """How many voters a cluster still has, and how many more may fail."""
    if not members.shows_all:
        return f"{members.up} of the 2 servers in the capture is left, and both are needed if there are no others"
    kind = "voters" if members.is_known else "servers"
    rest = (
        "can bear the loss of no other"
        if members.spare == 0
        else f"can bear the loss of {members.spare} more"
        if members.spare > 0
        else "cannot elect a leader with them"
    )
    return f"the cluster has {members.up} of {len(members.voters)} {kind} left, and {rest}"


def bring_back(members: Quorum) -> str:
    """Which of the missing voters have to come back before anybody can lead."""
    names = tuple(sorted((one.server for one in members.missing), key=str))
    enough = -members.spare
    which = servers(names) if enough == len(names) else servers(names, "or")
    if 1 < enough < len(names):
        which = f"{enough} of {servers(names)}"
    verb = "start" if all(one.kind == "down" for one in members.missing) else "bring back"
    return f"{verb} {which}"
