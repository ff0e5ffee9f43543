"""Findings that need no TLS keys, only the timing of Raft traffic: round-trip time, stalls and ignored candidates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.intervals import between
from raft_dissect.cluster.state.campaigns import is_ignored
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.network import HIGH_MEDIAN_RTT_SECONDS, high_round_trip, is_measured
from raft_dissect.diagnosis.words import seconds_between, server
from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.util.units import SECOND_NS, duration
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import CatchUp, ClusterFacts, Leadership, LinkFault, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence

_RECENT_NS = 60 * SECOND_NS
"""Stalls and vote requests are counted over the last minute."""
_MIN_STALLS = 5
_MIN_STALLED_SHARE = 0.3
"""Minimum fraction of time spent stalled. A busy host stalls occasionally, a starved process much of the time."""
_MIN_CAMPAIGNS = 4


def slow_encrypted_links(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the encrypted links with a high round-trip time; `network.py` covers the readable ones."""
    for known in facts.servers if facts.estimated else ():
        for peer in dict.fromkeys(link.receiver for link in evidence.links(known.name) if link.sender == known.name):
            spread = evidence.round_trips(known.name, peer)
            last = evidence.raft_from(known.name, peer).last_until(evidence.end.time_ns)
            if not (spread and last and is_measured(spread) and spread.p50 >= HIGH_MEDIAN_RTT_SECONDS):
                continue
            # A bulk transfer waits in the queues that it fills itself, so only the minimum describes the path.
            is_loaded = any(backlog.follower == peer for backlog in facts.backlogs)
            is_loaded = is_loaded or any(name == peer for name, _ in evidence.finished_transfers(known.name))
            if not is_loaded or spread.min >= HIGH_MEDIAN_RTT_SECONDS:
                yield high_round_trip(known.name, peer, spread, last)


def _followers(leader: Leadership, evidence: Evidence) -> list[ServerName]:
    return list(dict.fromkeys(link.sender for link in evidence.links(leader.leader) if link.sender != leader.leader))


def _is_disturbed(name: ServerName, since_ns: int, facts: ClusterFacts) -> bool:
    """Whether packets from or to a server have been lost since the given time."""
    failures: tuple[LinkFault | Unreached, ...] = (*facts.link_faults, *facts.unreached)
    return any(name in (failure.sender, failure.receiver) and failure.last.time_ns >= since_ns for failure in failures)


def stalling_followers(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the followers that keep pausing, each time too briefly to count as hung."""
    leader, end_ns = facts.current_leader, evidence.end.time_ns
    if leader is None or any(view.server == leader.leader and view.reads_late for view in facts.hosts):
        return
    since_ns = max(leader.first.time_ns, evidence.since_ns, end_ns - _RECENT_NS)
    # A follower does not respond while a long message is arriving.
    receiving = {backlog.follower for backlog in facts.backlogs if backlog.evidence != "entries"}
    receiving |= {catch_up.follower for catch_up in facts.catch_ups if _resends(catch_up)}
    for name in [name for name in _followers(leader, evidence) if name not in receiving]:
        stalls = list(_stalls(name, leader.leader, since_ns, evidence))
        # A server that is cut off is silent between its vote requests; those pauses are not stalls.
        is_campaigning = name in facts.still_missing and any(
            election.candidate == name for election in facts.elections[-1:]
        )
        if len(stalls) < _MIN_STALLS or is_campaigning or _is_disturbed(name, since_ns, facts):
            continue
        seconds = [seconds_between(*stall) for stall in stalls]
        span = seconds_between(stalls[0][0], stalls[-1][1])
        if sum(seconds) < _MIN_STALLED_SHARE * span:
            continue
        if evidence.was_interrupted(name, since_ns, end_ns):
            cause = "and its connection lost packets meanwhile"
            advice = Advice(f"check the firewalls and the network from {server(name)} to {server(leader.leader)}")
        elif evidence.sees_tcp:
            cause = "although its host kept sending TCP ACKs"
            suspects = f"the CPU load, the CPU limits, swapping and the disk of {server(name)}"
            advice = Advice(f"check {suspects}, or run `sudo raft-dissect health` there")
        else:
            cause = "and without packets from an interface its process and the network look the same"
            advice = Advice(
                f"check the CPU load of {server(name)} and the network to it", "Add `-i IFACE` to tell them apart."
            )
        yield Finding.of(
            severity="warning",
            kind="server_stalls",
            description=Description(
                f"{server(name)} keeps stalling",
                f"{len(stalls)} times in {duration(span)} it did not respond for up to {duration(max(seconds))}, "
                f"{cause}",
            ),
            advice=advice,
            servers=(name,),
            evidence=(last for _, last in stalls),
            ended=stalls[-1][1] if end_ns - stalls[-1][1].time_ns > thresholds.RECENT_NS else None,
        )


def _resends(catch_up: CatchUp) -> bool:
    """Whether a follower keeps rejecting entries, so that the leader resends all of them in each request."""
    return catch_up.finished is None and catch_up.rejections >= _MIN_STALLS


def _stalls(name: ServerName, leader: ServerName, since_ns: int, evidence: Evidence) -> Iterator[tuple[Place, Place]]:
    """Return the pauses in a follower's responses while its host kept acknowledging requests that were complete."""
    transfers = [transfer for follower, transfer in evidence.finished_transfers(leader) if follower == name]
    for first, last in evidence.raft_from(name, leader).gaps(since_ns, evidence.end.time_ns):
        if first is not None and last is not None and first.time_ns >= since_ns:
            if any(transfer.first < last and first < transfer.ended for transfer in transfers):
                continue
            # The leader's pauses below PAUSE_NS are not recorded, so only the excess is known to be a wait.
            if last.time_ns - first.time_ns < PAUSE_NS + thresholds.IN_FLIGHT_NS:
                continue
            steady = [evidence.raft_from(leader, name), *([evidence.packets(name)] if evidence.sees_tcp else [])]
            if not any(next(activity.gaps(first.time_ns, last.time_ns - 1), None) for activity in steady):
                yield first, last


def _vote_requests(
    name: ServerName, leader: ServerName, period: tuple[int, int], facts: ClusterFacts, evidence: Evidence
) -> list[Place]:
    """Return the start of each round of vote requests. Inside TLS, any message after a pause may be one."""
    starts = evidence.raft_from(name, leader).starts(*period)
    if facts.estimated or not starts:
        return starts
    elections = between(facts.elections, Place(period[0], 0), evidence.end)
    asked_ns = [election.place.time_ns for election in elections if election.candidate == name]
    return [start for start in starts if any(abs(start.time_ns - ns) <= thresholds.TOGETHER_NS for ns in asked_ns)]


def ignored_candidates(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the servers whose vote requests the leader answers, but to which it never sends a heartbeat."""
    leader, end_ns = facts.current_leader, evidence.end.time_ns
    if leader is None:
        return
    recently = max(leader.first.time_ns, end_ns - _RECENT_NS), end_ns - thresholds.JUST_NOW_NS
    for name in _followers(leader, evidence):
        requests = _vote_requests(name, leader.leader, recently, facts, evidence)
        rounds = [asked for asked in requests if is_ignored(name, leader.leader, asked, facts, evidence)]
        if len(rounds) < _MIN_CAMPAIGNS:
            continue
        yield Finding.of(
            severity="note" if _is_spare(name, leader.leader, facts, evidence) else "warning",
            kind="former_member",
            description=Description(
                f"{server(name)} seems unaware that it is no longer a voter",
                f"it requested votes {len(rounds)} times in {duration(seconds_between(rounds[0], rounds[-1]))}, "
                f"and the leader ({server(leader.leader)}) responded but sent it no heartbeats",
            ),
            advice=Advice(
                "check the member list",
                f"If {server(name)} is a spare, no action is needed. If it was removed, stop it and keep its data "
                "(`raft-dissect explain membership`).",
            ),
            servers=(name,),
            evidence=rounds,
        )


def _is_spare(name: ServerName, leader: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server was only demoted, which is routine. The leader keeps checking that its spares are online."""
    since_ns = evidence.end.time_ns - _RECENT_NS
    ends = (end for route in evidence.routes(name, leader) for end in route.ended(since_ns))
    is_checked = any(end.by_client and end.place.time_ns >= since_ns for end in ends)
    has_run = all(absence.server != name for absence in facts.absences)
    return name in quorum(facts, evidence.end).others or (is_checked and has_run)
