"""Detect a server that has a member's address but not its id, where no handshake shows the id.

A leader moves a follower's next index back after a rejection, and forward after an acknowledgement, unless the response
comes from an id that is not in its configuration.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.causes import Episode, attempts

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Rejection, ReplicationFact, ServerName
    from raft_dissect.values import Place

_LARGE_BYTES = 1 << 20
"""A request of this size can take longer to transmit than a heartbeat interval."""


def ignored_rejections(facts: ClusterFacts, name: ServerName) -> list[Rejection]:
    """Return the rejections from an empty log, if the current leader keeps sending the same entries regardless."""
    leader, due_ns = facts.current_leader, facts.timing.following_ns
    catch_up = next((found for found in reversed(facts.catch_ups) if found.follower == name), None)
    if not (leader and catch_up) or catch_up.term != leader.term or catch_up.snapshot or catch_up.matched is not None:
        return []
    pairs = [pair for pair in facts.replication if pair.leader == leader.leader]
    if not any(pair.follower == name and pair.entries and not _is_queued(pair, pairs) for pair in pairs):
        return []
    own = [found for found in facts.rejections if found.by == name and found.place >= catch_up.place]
    if not own or any((found.rejected, found.last_log_index) != (own[0].rejected, 0) for found in own):
        return []
    return own if own[-1].place.time_ns >= max(own[0].place.time_ns + due_ns, leader.last.time_ns - due_ns) else []


def _is_queued(pair: ReplicationFact, pairs: Sequence[ReplicationFact]) -> bool:
    """Whether large requests come at the pace of the link, not of the heartbeats. They may predate every rejection."""
    own, others = pair.heartbeat_seconds, [other.heartbeat_seconds for other in pairs if other is not pair]
    is_slow = own is None or any(other is not None and own.p50 > 2 * other.p95 for other in others)
    return is_slow and pair.bytes >= _LARGE_BYTES * pair.requests


def resent_since(facts: ClusterFacts, name: ServerName) -> Place | None:
    """Return since when the current leader has kept resending entries that a responding follower has acknowledged."""
    leader, due_ns = facts.current_leader, facts.timing.following_ns
    for pair in facts.replication:
        if pair.resent_since and leader and (pair.leader, pair.follower) == (leader.leader, name):
            last_ns = min(pair.last, facts.last_seen(name) or pair.place).time_ns
            if last_ns >= max(pair.resent_since.time_ns + due_ns, leader.last.time_ns - due_ns):
                return pair.resent_since
    return None


def ignored_since(facts: ClusterFacts, name: ServerName) -> Place | None:
    """Like `resent_since`, if the leader provably received the acknowledgements before it sent the requests.

    Old requests can wait in a queue, but these would lack the entries that the other followers have received since.
    """
    since, leader = resent_since(facts, name), facts.current_leader
    if since is None or leader is None or leader.leader != facts.vantage or (facts.last_commit or since) <= since:
        return None
    if leader.last.time_ns - since.time_ns < facts.timing.hung_ns:
        return None  # too short for an absence, so the voter still counts
    others = [pair for pair in facts.replication if pair.leader == leader.leader and pair.follower != name]
    is_behind = any(pair.behind for pair in facts.replication if pair[:2] == (leader.leader, name))
    return since if not is_behind and any(pair.last > since and not pair.resent_since for pair in others) else None


def displaced(facts: ClusterFacts, name: ServerName) -> list[Episode]:
    """Return an episode if the responses from a member's address are not its own."""
    outcomes = attempts("address rebound", "observer answered")
    first = next((found.place for found in ignored_rejections(facts, name)), None) or ignored_since(facts, name)
    return [Episode(name, outcomes, first, first, None)] if first else []
