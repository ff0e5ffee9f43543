"""The status line of a report: the leader, the servers that are up, and the fault tolerance."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.words import capital, server
from raft_dissect.util.units import counted

if TYPE_CHECKING:
    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Leadership
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.report.writer import Writer
    from raft_dissect.results.condition import Condition


ESTIMATED = " (estimated from encrypted traffic)"
"""Suffix for results that are not based on readable Raft messages."""


def status(facts: ClusterFacts, condition: Condition, writer: Writer) -> str:
    """Return the status at the end of the capture, from the same `condition` that `health` prints."""
    return ". ".join(status_sentences(facts, condition, writer)) + "."


def status_sentences(facts: ClusterFacts, condition: Condition, writer: Writer) -> list[str]:
    """Return the sentences of `status` without their full stops. The first is about the leader."""
    members = condition.members
    assert members is not None  # only a capture without any cluster has none
    quorum = members_up(members, leads=condition.leader is not None) + (ESTIMATED if condition.estimated else "")
    sentences = [_leadership(facts, condition, writer), capital(quorum)]
    remarks = catching_up(condition)
    if condition.has_doubts and condition.reason is not None:
        remarks.append(condition.reason)
    if not (members.missing or members.behind):  # those are counted above, and named by the first findings
        remarks += condition.faults
    sentences += (capital(writer.named(remark)) for remark in remarks)
    return sentences


def catching_up(condition: Condition) -> list[str]:
    """Return a clause for each non-voter that is still receiving its log or a snapshot."""
    return [f"{server(name)}, a non-voter, is still catching up" for name in condition.catching_up]


def _leadership(facts: ClusterFacts, condition: Condition, writer: Writer) -> str:
    if condition.state == "no_leader":
        return (
            f"No leader since {writer.time(condition.since or (facts.leaderless or facts.leader_unknown)[-1].first, 0)}"
        )
    if condition.leader is None:
        return f"Leader unknown: {writer.named(condition.reason or condition.statement)}"
    leader = next(found for found in reversed(facts.leaders) if _is_current(found, condition))
    if facts.estimated:
        since = f" (since {writer.time(leader.first, 0)})" if leader != facts.leaders[0] else ""
        return f"Probable leader: server {writer.server(leader.leader)}{since}"
    if not leader.term:  # a sole voter sends no message that would show it
        return f"Leader: server {writer.server(leader.leader)}"
    began = any(election.term == leader.term and not election.pre_vote for election in facts.elections)
    since = f"{'since' if began else 'elected before'} {writer.time(leader.first, 0)}"
    return f"Leader: server {writer.server(leader.leader)} (term {leader.term}, {since})"


def _is_current(leadership: Leadership, condition: Condition) -> bool:
    return (leadership.leader, leadership.term) == (condition.leader, condition.term or 0)


def members_up(members: Quorum, *, leads: bool) -> str:
    """Describe how many servers are up. Add the fault tolerance if `leads` is true, or else the quorum size."""
    kind = "voter" if members.is_known else "server"
    # A server that is cut off may be running, so without a leader "up" would be misleading.
    is_partitioned = not leads and any(absence.kind == "cut_off" for absence in members.missing)
    total = f"{len(members.voters)} {kind}s {'reachable' if is_partitioned else 'up'}"
    up = f"{members.up}/{total}"
    if members.behind:
        up += f", {len(members.behind)} lagging"
    if not members.shows_all:
        up += f", {len(members.unseen)} unknown" if members.unseen else ""
        return f"{up}; there may be more outside the capture"
    if leads and len(members.unseen) == len(members.voters):  # the leader sends from an unlisted address
        return f"no {kind} is identified in the capture"
    if members.unseen and (leads or not members.lacking):
        least = "at least " if members.up or leads else ""
        return f"{least}{up}; {counted(len(members.unseen), kind)} not visible in the capture"
    if members.unseen:  # only the upper bound shows that quorum is lost
        up = f"at most {members.up + len(members.unseen)}/{total}"
    if not members.all_vote:
        return f"{up}; voters unknown"
    if not leads or members.lacking:
        is_enough = members.missing and members.surplus_voters >= 0
        return f"{up}; quorum needs {members.needed}{' that reach each other' if is_enough else ''}"
    if members.needs_lagging:
        return f"{up}; commits wait for a lagging voter"
    if not members.may_fail:
        return f"{up}; one more failure loses quorum"
    return f"{up}; can tolerate {counted(members.may_fail, 'failure')}"
