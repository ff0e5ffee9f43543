"""How a cluster is, in one sentence: who leads, who is up, and how many more may fail."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.report.words import LEADER_UNKNOWN

if TYPE_CHECKING:
    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Leadership
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.report.writer import Writer
    from raft_dissect.results.condition import Condition


ESTIMATED = " (estimated: Raft is inside TLS)"
"""What is said where nothing of Raft itself could be read."""


def status(facts: ClusterFacts, condition: Condition, writer: Writer) -> str:
    """The sentence for the end of what was captured. It has the `condition` that `health` prints, in other words."""
    members = condition.members
    assert members is not None  # only a capture without any cluster has none
    parts = [_leadership(facts, condition, writer), members_up(members, leads=condition.leader is not None)]
    if condition.state == "degraded" and not (members.missing or members.behind):
        parts.append("degraded by a fault that still lasts")
    return f"{'; '.join(parts)}{ESTIMATED if condition.estimated else ''}."


def _leadership(facts: ClusterFacts, condition: Condition, writer: Writer) -> str:
    if condition.state == "no_leader":
        return (
            f"No leader since {writer.time(condition.since or (facts.leaderless or facts.leader_unknown)[-1].first, 0)}"
        )
    if condition.leader is None:
        why = f": {LEADER_UNKNOWN[facts.leader_unknown[-1].cause]}" if facts.leader_unknown else ""
        return f"The capture does not show whether anybody leads{why}"
    leader = next(found for found in reversed(facts.leaders) if _is_current(found, condition))
    if facts.estimated:
        since = f" since {writer.time(leader.first, 0)}" if leader != facts.leaders[0] else ""
        return f"Server {writer.server(leader.leader)} seems to lead{since}"
    began = any(election.term == leader.term and not election.pre_vote for election in facts.elections)
    since = f"since {'' if began else 'before '}{writer.time(leader.first, 0)}"
    return f"Server {writer.server(leader.leader)} leads {since}, in term {leader.term}"


def _is_current(leadership: Leadership, condition: Condition) -> bool:
    return (leadership.leader, leadership.term) == (condition.leader, condition.term or 0)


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
    if members.unseen and (leads or not members.lacking):
        return f"{up}, {len(members.unseen)} not to be seen in the capture"
    if not members.all_vote:
        return f"{up}, voters unknown"
    if not leads or members.lacking:
        return f"{up}, {members.needed} needed"
    return f"{up}, {members.may_fail or 'none'} more may fail"
