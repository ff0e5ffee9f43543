"""How long writes take, and what they wait for: the leader's disk, those of followers, or the way between them."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import capital, server, servers
from raft_dissect.util.percentiles import Spread, median
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ReplicationFact, ServerName
    from raft_dissect.diagnosis.findings import Severity

    _RoundTrips = Mapping[tuple[ServerName, ServerName], Spread]

_SLOW_SECONDS = 0.02
"""What takes less is not slow, whatever others take."""
_SLOW_TIMES = 3.0
"""How many times the others' median makes a follower slow."""
_LONG_SECONDS = 0.1
"""For how long a client waits for a write before that is a problem."""
_FEW = 20
"""Fewer samples say nothing about how fast a server is."""
_NO_TIME = Spread(0, 0.0, 0.0, 0.0, 0.0, 0.0)


class _Follower(NamedTuple):
    """How long a leader waits for a follower's answer to new entries, half of the time."""

    name: ServerName
    seconds: float
    way: float
    """The share of the way there and back, at least."""
    most_seconds: float
    """95 % of all answers take no longer."""
    most_way: float

    @property
    def own(self) -> float:
        """What the follower itself takes."""
        return self.seconds - self.way


def slow_writes(facts: ClusterFacts) -> Iterator[Finding]:
    """What the writes of each leader wait for, and followers that are slower than the others."""
    trips = _round_trips(facts)
    for leader in dict.fromkeys(pair.leader for pair in facts.replication):
        pairs = [pair for pair in facts.replication if pair.leader == leader]
        awaited = _awaited(facts, leader, pairs, trips)
        found = _what_writes_wait_for(pairs[0], awaited) if awaited else None
        if found is not None:
            yield found
        if found is None or found.kind != "slow_disks":
            yield from _slow_followers(pairs)


def _awaited(
    facts: ClusterFacts, leader: ServerName, pairs: Sequence[ReplicationFact], trips: _RoundTrips
) -> list[_Follower]:
    """The followers without which there is no majority, fastest first; the leader waits for the first of them.

    All followers count as voters where the capture does not show who is one.
    """
    configuration = facts.configuration
    if configuration is None:
        voting, needed = list(pairs), (len(pairs) + 1) // 2
    else:
        voters = {one.id for one in configuration.servers if one.role_name == "voter"}
        voting = [pair for pair in pairs if pair.follower in voters]
        needed = majority(len(voters)) - (leader in voters)
    known = [follower for pair in voting if (follower := _follower(pair, trips)) is not None]
    return sorted(known, key=lambda follower: follower.seconds)[needed - 1 :] if needed > 0 else []


def _follower(pair: ReplicationFact, trips: _RoundTrips) -> _Follower | None:
    """Both ways are measured from the place of the capture, which may be at either end or between them."""
    stores, answers = pair.store_seconds, pair.ack_seconds
    if stores is None or answers is None or stores.samples < _FEW:
        return None
    there = trips.get((pair.leader, pair.follower), _NO_TIME)
    back = trips.get((pair.follower, pair.leader), _NO_TIME)
    return _Follower(
        pair.follower, stores.p50 + back.min, there.min + back.min, answers.p95 + back.p95, there.p95 + back.p95
    )


def _round_trips(facts: ClusterFacts) -> _RoundTrips:
    return {
        (path.sender, path.receiver): path.round_trip_seconds
        for path in reversed(facts.paths)  # the first of a pair counts
        # The first acknowledgement of a capture that lacks them is that of the connection's end.
        if path.round_trip_seconds is not None and path.round_trip_seconds.samples >= _FEW
    }


def _what_writes_wait_for(pair: ReplicationFact, awaited: Sequence[_Follower]) -> Finding | None:
    """Why writes take long, if they do; `pair` is any of the leader."""
    least, most, first = pair.commit_at_least_seconds, pair.commit_at_most_seconds, awaited[0]
    if least is None or most is None or least.samples < _FEW:
        return None
    waited = max(least.p50, first.seconds) - first.way
    severity: Severity = "problem" if waited >= _LONG_SECONDS else "warning"
    if pair.commit_seconds is not None:
        take = f"about {duration(pair.commit_seconds.p50)}"
    elif least.p50 >= _SLOW_SECONDS:
        take = f"between {duration(least.p50)} and {duration(most.p50)}"
    else:
        take = f"up to {duration(most.p50)}"
    if least.p50 - first.most_seconds >= max(_SLOW_SECONDS, first.seconds):
        return _slow_leader_disk(pair, first, take, severity)
    # Others may be faster that the capture does not show, if this is the only one.
    waits = least.p50 >= first.seconds / 2 or (len(awaited) > 1 and most.p50 >= first.seconds)
    if waits and first.seconds - first.most_way >= max(_SLOW_SECONDS, first.way):
        return _slow_disks(pair, awaited, take, severity)
    if first.way >= _SLOW_SECONDS:
        return _distant_servers(pair, first)
    return None


def _slow_leader_disk(pair: ReplicationFact, first: _Follower, take: str, severity: Severity) -> Finding:
    leader = server(pair.leader)
    return Finding(
        severity,
        "slow_leader_disk",
        f"Writes take {take}, though followers have stored them after {duration(first.seconds)}: "
        f"{leader}, the leader, takes that long to store them itself.",
        f"Look at the disk of {leader}, for instance with `iostat -x`; if that is fast, its process is too busy.",
        (pair.leader,),
        (pair.place,),
    )


def _slow_disks(pair: ReplicationFact, awaited: Sequence[_Follower], take: str, severity: Severity) -> Finding:
    names = [follower.name for follower in awaited]
    times = ", ".join(f"{server(follower.name)} after {duration(follower.own)}" for follower in awaited)
    return Finding(
        severity,
        "slow_disks",
        f"Writes take {take}, as disks are slow: new entries are stored by {times}.",
        f"Look at the disks of {servers(names)}, for instance with `iostat -x`, and at what they share; at that of "
        f"{server(pair.leader)} as well, as packets do not show how fast a leader is that waits for others.",
        (*names, pair.leader),
        (pair.place,),
    )


def _distant_servers(pair: ReplicationFact, first: _Follower) -> Finding:
    return Finding(
        "note",
        "distant_servers",
        f"The way from {server(pair.leader)} to other servers takes {duration(first.way)} there and back, and each "
        "write waits for it.",
        "Nothing is wrong with that if they are so far apart; faster disks do not help.",
        (pair.leader, first.name),
        (pair.place,),
    )


def _slow_followers(pairs: Sequence[ReplicationFact]) -> Iterator[Finding]:
    """Followers that take much longer than the others to store entries, or to answer where that is all there is."""
    stores = _medians((pair, pair.store_seconds) for pair in pairs)
    answers = _medians((pair, pair.ack_seconds) for pair in pairs)
    does, times = ("stores new entries", stores) if len(stores) > 1 else ("answers", answers)
    for pair, seconds in times:
        others = [other for other in times if other[0] is not pair]
        if not others:
            continue
        usual = median([time for _, time in others])
        if seconds < max(_SLOW_SECONDS, _SLOW_TIMES * usual):
            continue
        who = server(others[0][0].follower) if len(others) == 1 else "the others"
        yield Finding(
            "warning",
            "slow_follower",
            f"{capital(server(pair.follower))} {does} only after {duration(seconds)}, {who} after {duration(usual)}; "
            f"clients do not notice as long as {who} can be reached.",
            _where_to_look(pair, seconds),
            (pair.follower, pair.leader),
            (pair.place,),
        )


def _medians(spreads: Iterable[tuple[ReplicationFact, Spread | None]]) -> list[tuple[ReplicationFact, float]]:
    return [(pair, spread.p50) for pair, spread in spreads if spread is not None and spread.samples >= _FEW]


def _where_to_look(pair: ReplicationFact, seconds: float) -> str:
    follower, way = server(pair.follower), pair.network_seconds or 0.0
    if way > seconds - way:
        return f"Look at the network between {server(pair.leader)} and {follower}: it takes {duration(way)} of that."
    return f"Look at the disk of {follower}; if that is fast, its process is too busy."
