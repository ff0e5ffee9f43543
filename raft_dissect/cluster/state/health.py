"""How a cluster is at the end of what was captured: who leads, who is missing, and how many more may fail."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.cluster.facts import Absence
from raft_dissect.cluster.state.quorum import FEW, quorum
from raft_dissect.util.addresses import split
from raft_dissect.values import Place

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import AbsenceKind, ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.state.quorum import Quorum

_JUST_NOW_NS = 1_000_000_000
"""Nanoseconds before the end of the capture of which nothing can be said yet."""
_SILENT_NS = 2_000_000_000
"""Nanoseconds after which a follower is silent: it answers each heartbeat, and dqlite's leaders send two a second."""
FAR_BEHIND = 1000
"""Entries; under load a follower that is well lacks a few."""
_BEGIN = Place(0, 0)
_OF_CONNECTIONS = ("opened", "closed", "reset")
"""What happens to whole connections."""
HealthState = Literal["healthy", "degraded", "no_leader", "unknown"]


class Health(NamedTuple):
    """What counts when somebody asks whether a cluster is well."""

    state: HealthState
    """`healthy`: somebody leads, and all voters follow. `degraded`: somebody leads, and voters are missing or not up to
    date. `no_leader`: nobody does. `unknown`: the capture does not show who leads, or whether the others follow."""
    leader: Leadership | None
    """Who leads; None when nobody does, and when it is not known."""
    members: Quorum


def health(facts: ClusterFacts, least: int = FEW) -> Health:
    """How a cluster is at the end of its facts.

    Where no configuration says who votes, fewer than `least` servers are not all of them.
    """
    end_ns = 0 if facts.end is None else facts.end.time_ns
    members = quorum(facts, Place(end_ns - _JUST_NOW_NS, 0))
    members = members._replace(
        missing=tuple(one for one in members.missing if one.ended is None), said_to_be_all=len(members.voters) >= least
    )
    leader = max((one for one in facts.leaders if _leads(one, end_ns)), key=_term_of, default=None)
    if leader is not None:
        return _led(facts, leader, members, least)
    nobody = any(one.ended_by == "capture_end" for one in facts.leaderless)
    # Whoever knows that there are no other servers knows more than the capture.
    nobody = nobody or bool(facts.leader_unknown and members.shows_all and members.spare < 0)
    return Health("no_leader" if nobody else "unknown", None, members)


def _leads(one: Leadership, end_ns: int) -> bool:
    return one.ended_by == "capture_end" or end_ns - one.last.time_ns < _JUST_NOW_NS


def _term_of(one: Leadership) -> int:
    return one.term


def _led(facts: ClusterFacts, leader: Leadership, members: Quorum, least: int) -> Health:
    """How a cluster is that somebody leads."""
    followers = [name for name in members.voters if name != leader.leader]
    absent = {one.server: one for one in members.missing if one.server in followers and _is_missing(facts, one)}
    silent = [name for name in followers if name not in absent and not _follows(facts, name, leader)]
    # Who was gone before the capture began shows by following nobody in it.
    found = {name: _not_reached(facts, name, leader) for name in silent}
    missing = (*absent.values(), *(one for one in found.values() if one is not None))
    members = members._replace(missing=missing)
    if members.spare < 0:  # it would not lead: the capture lacks what the others say
        return Health("unknown", leader, members._replace(missing=(), unseen=tuple(one.server for one in missing)))
    behind = tuple(
        name for name in followers if name not in absent and name not in found and _is_behind(facts, name, leader)
    )
    members = members._replace(unseen=tuple(name for name, one in found.items() if one is None), behind=behind)
    is_part = members.unseen or not (members.is_known or len(members.voters) >= least)
    return Health("degraded" if missing or behind else "unknown" if is_part else "healthy", leader, members)


def _is_missing(facts: ClusterFacts, absence: Absence) -> bool:
    """Whether a server has said nothing since, but for one that is there and not reached."""
    seen = facts.last_seen(absence.server)
    return absence.kind == "cut_off" or seen is None or seen < absence.place


def _follows(facts: ClusterFacts, name: ServerName, leader: Leadership) -> bool:
    """Whether a server speaks, and of anything but an election of its own."""
    seen = facts.last_seen(name)
    if seen is None or facts.end is None or facts.end.time_ns - seen.time_ns > _SILENT_NS:
        return False
    asked = next((one for one in reversed(facts.elections) if one.candidate == name), None)
    return asked is None or asked.term <= leader.term or seen.time_ns - asked.place.time_ns > _JUST_NOW_NS


def _is_behind(facts: ClusterFacts, name: ServerName, leader: Leadership) -> bool:
    """Whether a follower refused entries and has not caught up since, or is far behind."""
    pair = (leader.leader, name)
    refused = [one for one in facts.catch_ups if (one.leader, one.follower) == pair and one.term == leader.term]
    if refused and refused[-1].finished is None and not refused[-1].unread:
        return True
    behind = next((one.behind for one in facts.replication if (one.leader, one.follower) == pair), None)
    return behind is not None and behind.entries >= FAR_BEHIND


def _not_reached(facts: ClusterFacts, name: ServerName, leader: Leadership) -> Absence | None:
    """Why a server does not follow; None when the capture does not show what the leader sends to it."""
    back = max((one.ended for one in facts.absences if one.server == name and one.ended is not None), default=_BEGIN)
    signs = [
        one
        for one in facts.unreached
        if one.receiver == name and one.sender == leader.leader and one.ended is None and one.last > back
    ]
    asked = [one.place for one in facts.elections if one.candidate == name and one.term > leader.term]
    sent = [one.place for one in facts.replication if (one.leader, one.follower) == (leader.leader, name)]
    ways = [one.place for one in facts.paths if (one.sender, one.receiver) == (leader.leader, name)]
    places = [*(one.place for one in signs), *asked, *(place for place in (*sent, *ways) if place > back)]
    if not places:
        return None
    left = _left(facts, name)
    kind: AbsenceKind = "gone" if signs else "hung" if left is None else "down"
    if asked or any(one.alive and one.kind != "refused" for one in signs):
        kind = "cut_off"
    elif any(one.kind == "refused" for one in signs):
        kind = "down"
    seen = facts.last_seen(name)
    begun = min(places) if kind == "cut_off" else left or seen or min(places)
    if kind == "hung" and not _is_silent(facts, name, begun):
        return None
    return Absence(name, kind, begun, begun, None)


def _is_silent(facts: ClusterFacts, name: ServerName, since: Place) -> bool:
    """Whether a server had time to say something, and is none of those that speak on the same machine."""
    hosts = {one.name: {split(address)[0] for address in one.addresses} for one in facts.servers}
    unknown = (one.name for one in facts.servers if one.known_by is None and one.first_seen is not None)
    is_another = any(one != name and hosts[one] & hosts.get(name, set()) for one in unknown)
    return not is_another and facts.end is not None and facts.end.time_ns - since.time_ns >= _SILENT_NS


def _left(facts: ClusterFacts, name: ServerName) -> Place | None:
    """When all connections with a server had ended; None if there may be one."""
    ways = [one for one in facts.paths if name in (one.sender, one.receiver)]
    last = [next((one for one in reversed(way.events) if one.kind in _OF_CONNECTIONS), None) for way in ways]
    ended = [one.place for one in last if one is not None and one.kind != "opened"]
    return max(ended) if ended and len(ended) == len(ways) else None
