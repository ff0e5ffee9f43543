"""How a cluster is, in one sentence: who leads, who is up, and how many more may fail."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.diagnosis.sealed import cluster_of
from raft_dissect.report.words import LEADER_UNKNOWN

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Unreached
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.report.writer import Writer
    from raft_dissect.tls.estimates import SealedFacts


ESTIMATED = " (estimated: Raft is inside TLS)"
"""What is said where nothing of Raft itself could be read."""


def status(facts: ClusterFacts, writer: Writer) -> str:
    """The sentence for the end of what was captured."""
    found = health(facts)
    members = members_up(found.members, leads=found.leader is not None)
    if found.leader is not None:
        leader = found.leader
        began = any(one.term == leader.term and not one.pre_vote for one in facts.elections)
        since = f"since {'' if began else 'before '}{writer.time(leader.first, 0)}"
        return f"Server {writer.server(leader.leader)} leads {since}, in term {leader.term}; {members}."
    if found.state == "no_leader":
        return f"No leader since {writer.time(facts.leaderless[-1].first, 0)}; {members}."
    why = f": {LEADER_UNKNOWN[facts.leader_unknown[-1].cause]}" if facts.leader_unknown else ""
    return f"The capture does not show whether anybody leads{why}; {members}."


def sealed_status(sealed: SealedFacts, unreached: Sequence[Unreached], writer: Writer) -> str:
    """The same, as far as it can be estimated, of servers whose traffic is inside TLS; `unreached` is by addresses."""
    facts = cluster_of(sealed, unreached)
    found = health(facts)
    members = members_up(found.members, leads=found.leader is not None)
    if found.leader is not None:
        began = found.leader != facts.leaders[0]
        since = f" since {writer.time(found.leader.first, 0)}" if began else ""
        who = f"Server {writer.server(found.leader.leader)} seems to lead{since}"
    elif found.state == "no_leader":
        who = f"No leader since {writer.time(facts.leaderless[-1].first, 0)}"
    elif facts.leaders:
        last = facts.leaders[-1]
        who = f"Who leads cannot be told; server {writer.server(last.leader)} did until {writer.time(last.last, 0)}"
    else:
        who = "Who leads cannot be told"
    return f"{who}; {members}{ESTIMATED}."


def members_up(members: Quorum, *, leads: bool) -> str:
    """How many are up, and what that is worth where somebody leads, and where nobody does."""
    kind = "voters" if members.is_known else "servers"
    # Who is cut off may well be up; where somebody leads, the others are those that count.
    is_parted = not leads and any(one.kind == "cut_off" for one in members.missing)
    up = f"{members.up} of {len(members.voters)} {kind} {'can be reached' if is_parted else 'up'}"
    if members.behind:
        up += f", {len(members.behind)} not up to date"
    if not members.shows_all:
        return f"{up}, and there may be others that are not in the capture"
    if members.unseen:
        return f"{up}, {len(members.unseen)} not to be seen in the capture"
    if not leads:
        return f"{up}, {members.needed} needed"
    if not members.all_vote:
        return f"{up}, who of them votes is not known"
    return f"{up}, {members.may_fail or 'none'} more may fail"
