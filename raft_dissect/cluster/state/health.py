"""The health of a cluster at the end of the capture: its leader, its missing voters and its fault tolerance."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from math import inf
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.cluster.state.quorum import USUAL_VOTERS, quorum
from raft_dissect.cluster.thresholds import (
    GONE_NS,
    IN_FLIGHT_NS,
    JUST_NOW_NS,
    MIN_REFUSALS,
    RETRY_NS,
    STABLE_NS,
    STARTING_NS,
    TOGETHER_NS,
)
from raft_dissect.util.percentiles import median
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.state.quorum import Quorum

HealthState = Literal["healthy", "degraded", "no_leader", "unknown"]


class Health(NamedTuple):
    """The state of a cluster, its leader and its voters."""

    state: HealthState
    """The overall state of the cluster.

    `healthy`: there is a leader, and all voters follow it. `degraded`: voters are missing or lag behind the leader.
    `no_leader`: the cluster has no leader. `unknown`: the capture does not show the leader, or does not show whether
    the other voters follow it.
    """
    leader: Leadership | None
    """The current leader; None if there is none, or if it is unknown."""
    members: Quorum


def health(facts: ClusterFacts, least: int = USUAL_VOTERS) -> Health:
    """Return the health of a cluster at the end of the period that its facts cover.

    Without a known configuration, a capture that shows fewer than `least` servers is assumed to be incomplete.
    """
    end = facts.end or Place(0, 0)
    members = quorum(facts, Place(end.time_ns + 1, 0))
    members = members._replace(declared_complete=len(members.voters) >= least and not facts.only_at_followers)
    missing = {absence.server for absence in members.missing if absence.kind != "cut_off"}
    leading = (found for found in facts.leaders if _leads(found, end) and found.leader not in missing)
    leader = max(leading, key=lambda found: (found.term, found.first), default=None)
    has_exited = any(absence.evidence == "exited" and absence.server == facts.vantage for absence in members.missing)
    if leader is not None and not has_exited:
        return _led(facts, leader, members)
    nobody = any(gap.ended_by == "capture_end" for gap in facts.leaderless)
    # If the user states that there are no other servers, that overrides the limits of the capture.
    is_complete = (
        facts.confirmed and not members.is_known and members.declared_complete and len(members.voters) < USUAL_VOTERS
    )
    nobody = nobody or bool(facts.leader_unknown and is_complete and members.lacking)
    absent = {absence.server for absence in members.missing}
    recently = _active_since(facts, end)
    unseen = (name for name in members.voters if name not in absent and not _is_active(facts, name, recently))
    members = members._replace(unseen=tuple(unseen), sees_leader=False)
    return Health("no_leader" if nobody else "unknown", None, members)


def _active_since(facts: ClusterFacts, end: Place) -> Place:
    """Return the time since which activity shows that a server is up, while no leader is visible.

    With slow timers, vote requests are a minute apart. A server that fell silent with the leader may have failed too.
    """
    led_ns = max((leader.last.time_ns + TOGETHER_NS for leader in facts.leaders), default=0)
    return Place(max(end.time_ns - facts.timing.campaign_ns, min(led_ns, end.time_ns - RETRY_NS)), 0)


def _is_active(facts: ClusterFacts, name: ServerName, since: Place) -> bool:
    """Whether a server sent a message since `since`, tried to connect without being cut off, or is seen to run."""
    if any(view.shows_running(name) and not view.distrusts(name) for view in facts.hosts):
        return True
    unreached = {fault.receiver for fault in facts.link_faults if fault.stops_raft and not fault.ended}
    unreached |= {found.server for found in facts.absences if found.evidence == "isolated" and not found.ended}
    if name != facts.vantage and name in unreached:
        return False  # it may send, but cannot be shown to take part in an election
    # Whatever Raft's timers are, a running server soon redials a peer that has refused it.
    due = {"refused": max(since, Place((facts.end or since).time_ns - RETRY_NS, 0))}
    due |= {"unanswered": since} if name == facts.vantage else {}
    attempts = (failure for failure in facts.unreached if failure.sender == name and failure.kind in due)
    return (facts.last_seen(name) or Place(0, 0)) >= since or any(lost.last >= due[lost.kind] for lost in attempts)


def _leads(leadership: Leadership, end: Place) -> bool:
    is_pausing = leadership.ended_by != "step_down" and end.time_ns - leadership.last.time_ns < JUST_NOW_NS
    return leadership.ended_by == "capture_end" or is_pausing


def _led(facts: ClusterFacts, leader: Leadership, members: Quorum) -> Health:
    """Return the health of a cluster that has a leader."""
    missing = tuple(absence for absence in members.missing if absence.server != leader.leader)
    absent = {leader.leader, *(absence.server for absence in missing)}
    present = [name for name in members.voters if name not in absent]
    busy = {backlog.follower for backlog in facts.backlogs}  # a long message needs no response until it is complete
    following = [name for name in present if name in busy or follows(facts, name, leader)]
    members = members._replace(
        missing=missing,
        unseen=tuple(name for name in present if name not in following),
        behind=tuple(name for name in following if is_behind(facts, name, leader)),
    )
    if members.all_vote and members.lacking:
        return Health("unknown", leader, members)  # it is about to step down, or the capture lacks the responses
    is_partial = members.unseen or not (members.is_known or members.declared_complete)
    return Health("degraded" if missing or members.behind else "unknown" if is_partial else "healthy", leader, members)


def are_back(facts: ClusterFacts, names: Collection[ServerName]) -> bool:
    """Whether servers are seen to work with a leader. That a fault has lost its evidence does not show this."""
    found = health(facts)
    if found.leader is None or any(not move.is_over and move.servers & {*names} for move in facts.rebindings):
        return False
    leader = found.leader
    return found.state == "healthy" or all(name != leader.leader and follows(facts, name, leader) for name in names)


def follows(facts: ClusterFacts, name: ServerName, leader: Leadership) -> bool:
    """Whether a server recently sent a message other than a vote request."""
    seen = facts.last_seen(name)
    if seen is None or facts.end is None or facts.end.time_ns - seen.time_ns > facts.timing.following_ns:
        return False
    if any(move.successor == name and move.is_proven and not move.is_over for move in facts.rebindings):
        return False  # no heartbeat reaches it, and in TLS its first request can look like a response
    if facts.vantage not in (name, leader.leader) and receivers(facts, name) == {facts.vantage}:
        return False  # messages to another follower are no responses to the leader
    if _is_retransmitted_to(facts, name, leader, seen):
        return False  # with slow timers, TCP shows this long before a response is overdue
    return not _is_campaigning(facts, name, leader) or answers_heartbeats(facts, name, leader.leader)


def receivers(facts: ClusterFacts, name: ServerName) -> set[ServerName]:
    """Return the servers to which a server has sent readable messages."""
    return {flow.receiver for flow in facts.traffic if flow.sender == name}


def answers_heartbeats(facts: ClusterFacts, name: ServerName, leader: ServerName) -> bool:
    """Whether a server has responded to all of a leader's readable requests, from before its first vote request on."""
    rounds = [election.place.time_ns for election in facts.elections if election.candidate == name]
    slack_ns = facts.timing.pause_ns
    return bool(rounds) and any(
        pair.place.time_ns - slack_ns <= rounds[0] and rounds[-1] <= pair.last.time_ns + slack_ns
        for pair in facts.replication
        if (pair.leader, pair.follower) == (leader, name) and pair.answered and not pair.unanswered
        if pair.heartbeat_seconds is not None and pair.heartbeat_seconds.max * 1e9 <= slack_ns
    )


def times_out_early(facts: ClusterFacts, name: ServerName, leader: ServerName) -> bool:
    """Whether a server requests votes more often than the leader sends heartbeats, so that it does even if they arrive.

    The election timeout must be several times the heartbeat interval.
    """
    beats = [
        pair.heartbeat_seconds.p50 for pair in facts.replication if pair.leader == leader and pair.heartbeat_seconds
    ]
    return bool(beats) and round_seconds(facts, name) < min(beats)


def round_seconds(facts: ClusterFacts, name: ServerName) -> float:
    """Return the median time between a server's vote requests, which bounds its election timeout; or infinity."""
    rounds = [election.place.time_ns for election in facts.elections if election.candidate == name]
    pauses = [later - earlier for earlier, later in pairwise(rounds)]
    return median(pauses) / 1e9 if len(pauses) >= MIN_REFUSALS else inf


def keeps_pausing(facts: ClusterFacts, leader: ServerName, timeout_seconds: float = inf) -> bool:
    """Whether a leader often leaves its followers without a request for an election timeout. Any may then campaign.

    Regular pauses look like slow timers, so a caller may know a shorter timeout than the estimate.
    """
    failing = {lost.receiver for lost in facts.unreached}  # the requests to these pause for another reason
    pairs = (pair for pair in facts.replication if pair.leader == leader and pair.follower not in failing)
    spreads = [pair.heartbeat_seconds for pair in pairs if pair.heartbeat_seconds]
    usual_seconds = facts.election_timeout_seconds
    if not spreads or min(spread.p95 for spread in spreads) > min(timeout_seconds, usual_seconds):
        return bool(spreads)
    # With fast timers, even frequent pauses are few among the intervals. The elections that they cause count them.
    timed_out = Counter(
        found.candidate
        for found in facts.elections
        if found.leader == leader and (found.silent_seconds or 0) > usual_seconds and not found.retransmissions
    )
    is_shared = min(spread.max for spread in spreads) > usual_seconds
    return is_shared and any(count > 1 and answers_heartbeats(facts, name, leader) for name, count in timed_out.items())


def _is_campaigning(facts: ClusterFacts, name: ServerName, leader: Leadership) -> bool:
    """Whether a server's last message was a vote request, although the leader had been elected before."""
    asked = next((election.place for election in reversed(facts.elections) if election.candidate == name), None)
    if asked is None or asked <= leader.first:
        return False
    return (facts.last_seen(name) or asked).time_ns - asked.time_ns <= JUST_NOW_NS


def _is_retransmitted_to(facts: ClusterFacts, name: ServerName, leader: Leadership, seen: Place) -> bool:
    """Whether the leader's segments to a server have been failing since its last message, which was at `seen`."""
    return any(
        lost.last.time_ns - lost.place.time_ns >= GONE_NS and lost.place >= seen and not lost.ended
        for lost in facts.unreached
        if (lost.sender, lost.receiver, lost.kind) == (leader.leader, name, "unacknowledged")
    )


def is_unstable(facts: ClusterFacts, name: ServerName) -> bool:
    """Whether a server may be in a restart loop, or has just stopped.

    A check of the hosts can wait, so one recent outage is enough. A capture often ends soon after a planned restart.
    """
    since = _stable_since(facts)
    returns = [found.ended for found in facts.absences if found.server == name and found.kind == "down" and found.ended]
    if facts.hosts:
        returns += [back for view in facts.hosts for peer, back in view.reopened if peer == name]
        return name in facts.hosts[0].disconnected or any(place > since for place in returns)
    starts = pairwise([*_late_appearance(facts, name), *returns])
    return any(last > since and last.time_ns - before.time_ns < STARTING_NS for before, last in starts)


def has_just_refused(facts: ClusterFacts, name: ServerName) -> bool:
    """Whether a server's host has refused connections too recently to tell a stop or a restart from a firewall."""
    since = _stable_since(facts) if facts.hosts else facts.last_seen(name) or _stable_since(facts)
    return any(lost.last > since for lost in facts.unreached if (lost.receiver, lost.kind) == (name, "refused"))


def _stable_since(facts: ClusterFacts) -> Place:
    return Place((facts.end or Place(0, 0)).time_ns - STABLE_NS, 0)


def _late_appearance(facts: ClusterFacts, name: ServerName) -> list[Place]:
    """Return a server's first message if it was overdue: the capture may have begun at the very end of an outage."""
    known = facts.server(name)
    first = known.first_seen if known else None
    leader = facts.leader_at(first) if first else None
    if first is None or leader is None or facts.absences_of(name, leader.first, first):
        return []
    return [first] if first.time_ns - leader.first.time_ns > facts.timing.heartbeat_ns + IN_FLIGHT_NS else []


def is_behind(facts: ClusterFacts, name: ServerName, leader: Leadership) -> bool:
    """Whether a follower rejected entries and has not caught up since, or has a backlog."""
    pair = (leader.leader, name)
    refused = [
        catch_up
        for catch_up in facts.catch_ups
        if (catch_up.leader, catch_up.follower) == pair and catch_up.term == leader.term
    ]
    # A follower that lacks only the last entry rejects a new leader's first request too. A check ends at an election.
    is_early = bool(facts.hosts) and (facts.end or leader.last).time_ns - leader.first.time_ns < IN_FLIGHT_NS
    is_unfinished = refused and refused[-1].finished is None and not is_early
    if is_unfinished and (not refused[-1].unread or _still_rejects(facts, name)):
        return True
    return any(backlog.follower == name for backlog in facts.backlogs)


def _still_rejects(facts: ClusterFacts, name: ServerName) -> bool:
    """Whether a follower's last message was a rejection, so that it has not caught up in unreadable traffic."""
    own = (found for found in reversed(facts.rejections) if (found.by, found.kind) == (name, "append_entries"))
    last = next(own, None)
    return last is not None and last.place == facts.last_seen(name)
