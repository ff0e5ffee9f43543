"""The time without a leader at the end of a capture, judged by who is missing then."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import LeaderUnknown
from raft_dissect.cluster.state.quorum import quorum

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, Leaderless


def judged_by_majority(facts: ClusterFacts, last: Leaderless | None) -> ClusterFacts:
    """The same facts, with the last time in which no leader was heard of where it belongs.

    Too few voters elect nobody, whatever the capture lacks. But two servers may have others, which a capture at one of
    them does not show, unless the one that is left asks for votes.
    """
    if last is None or last.ended_by != "capture_end":
        return facts
    members = quorum(facts, last.last)
    if members.spare >= 0:
        return facts
    missing = {one.server for one in members.missing}
    asking = {one.candidate for one in facts.elections if one.place >= last.first}
    is_certain = members.shows_all or bool(asking - missing)
    if is_certain and last not in facts.leaderless:
        unknown = tuple(one for one in facts.leader_unknown if one.first != last.first)
        return facts._replace(leaderless=(*facts.leaderless, last), leader_unknown=unknown)
    if not is_certain and last in facts.leaderless:
        unknown = (*facts.leader_unknown, LeaderUnknown(last.first, last.last, "one_place"))
        return facts._replace(leaderless=facts.leaderless[:-1], leader_unknown=unknown)
    return facts
