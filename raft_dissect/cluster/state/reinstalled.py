"""Detect a server that has a member's address but not its id, where no handshake shows the id.

A leader sends earlier entries after the first rejection from an empty log, unless that rejection comes from an id that
is not in its configuration.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.causes import Episode, attempts

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts, Rejection, ServerName


def ignored_rejections(facts: ClusterFacts, name: ServerName) -> list[Rejection]:
    """Return the rejections from an empty log, if the current leader keeps sending the same entries regardless."""
    leader, due_ns = facts.current_leader, facts.timing.following_ns
    catch_up = next((found for found in reversed(facts.catch_ups) if found.follower == name), None)
    if not (leader and catch_up) or catch_up.term != leader.term or catch_up.snapshot or catch_up.matched is not None:
        return []
    if not any(pair.entries for pair in facts.replication if (pair.leader, pair.follower) == (leader.leader, name)):
        return []
    own = [found for found in facts.rejections if found.by == name and found.place >= catch_up.place]
    if not own or any((found.rejected, found.last_log_index) != (own[0].rejected, 0) for found in own):
        return []
    return own if own[-1].place.time_ns >= max(own[0].place.time_ns + due_ns, leader.last.time_ns - due_ns) else []


def displaced(facts: ClusterFacts, name: ServerName) -> list[Episode]:
    """Return an episode if the responses from a member's address are not its own."""
    outcomes = attempts("address rebound", "observer answered")
    return [Episode(name, outcomes, first.place, first.place, None) for first in ignored_rejections(facts, name)[:1]]
