"""The finding about a leader that keeps its followers, but cannot commit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.state.writes import is_queueing
from raft_dissect.cluster.thresholds import FAILING_NS
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import seconds_between, server, servers
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.cluster.facts import ClusterFacts, CommitStall, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.state.quorum import Quorum


def stalled_commits(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report the long stalls of the commit index. A lost quorum has findings of its own."""
    long = [stall for stall in facts.commit_stalls if stall.last.time_ns - stall.begun.time_ns >= FAILING_NS]
    for stall in long[-MAX_SEPARATE_FINDINGS:]:
        members = voters_in_stall(facts, stall)
        followers = [
            name for name in members.voters if name != stall.leader and _responds(name, stall, facts, evidence)
        ]
        acknowledged = [name for name in followers if name in stall.acknowledged]
        awaited = [name for name in followers if name in stall.awaited]
        if awaits_leader(members, acknowledged):
            detail = "enough followers acknowledged it" if acknowledged else "it is the only voter"
            yield _finding(stall, detail, [stall.leader], _check_disks(stall, [stall.leader]))
        elif _has_quorum(stall, members, followers, facts):
            detail = f"{servers(awaited)} did not acknowledge it" if awaited else ""
            yield _finding(stall, detail, awaited, _check_paths(stall, awaited, facts) or _check_disks(stall, awaited))


def voters_in_stall(facts: ClusterFacts, stall: CommitStall) -> Quorum:
    """Return the voters during a stall. A member that a follower merely dials does not show how many there are.

    That follower may be a stand-by, whose acknowledgement completes no quorum.
    """
    members = quorum(facts, stall.last)
    if members.is_known or facts.vantage in (None, stall.leader):
        return members
    return members._replace(voters=tuple(name for name in members.voters if name in (stall.leader, facts.vantage)))


def _has_quorum(stall: CommitStall, members: Quorum, followers: Collection[ServerName], facts: ClusterFacts) -> bool:
    """Whether enough voters responded during a stall. For unseen ones, a commit or a lasting leader shows it."""
    led_ns = stall.last.time_ns - stall.begun.time_ns
    if members.may_need(len(members.voters) - 1 - len(followers)):
        # A lost quorum is plausible, so the leader must have outlasted any timeout that it may have.
        return not members.lacking and led_ns >= facts.slowest_timing.campaign_ns
    return members.shows_all or led_ns >= facts.timing.campaign_ns or stall.ended not in (None, stall.last)


def awaits_leader(members: Quorum, acknowledged: Collection[ServerName]) -> bool:
    """Whether the leader's own write would complete the quorum for an entry that these followers have persisted."""
    votes = sum(name in acknowledged for name in members.voters)
    return members.all_vote and members.shows_all and votes + 1 >= members.needed


def _responds(name: ServerName, stall: CommitStall, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a follower's responses reached the leader during a stall. Its own system calls do not show that."""
    faults = (fault for fault in facts.link_faults if {*fault[:2]} == {name, stall.leader})
    if any(fault.place <= stall.last and (fault.ended or stall.last) >= stall.begun for fault in faults):
        return False
    if facts.absences_of(name, stall.begun, stall.last) or not (facts.sees_tcp or facts.vantage == stall.leader):
        return False
    if any(view.server == stall.leader and name in view.attempts.unsent for view in facts.hosts):
        return False  # the entry never left the leader's host, so the follower's messages are vote requests
    return evidence.raft_from(name, stall.leader).within(stall.place.time_ns, stall.last.time_ns) is not None


def _check_paths(stall: CommitStall, awaited: list[ServerName], facts: ClusterFacts) -> Advice | None:
    """Return the advice for an entry that may still be queued on the way to each of the awaited followers."""
    if not awaited or not all(is_queueing(facts, stall.leader, name) for name in awaited):
        return None
    return Advice(
        f"check the bandwidth from {server(stall.leader)} to {servers(awaited)}",
        "Their round-trip time is high or uneven. If the network has spare capacity, check the disks.",
    )


def _check_disks(stall: CommitStall, suspects: list[ServerName]) -> Advice:
    action = f"run `sudo raft-dissect health` on {server(stall.leader)}, and check the voters' disks"
    if suspects:
        action = f"check the disk{'s' * (len(suspects) > 1)} of {servers(suspects)} with `iostat -x` and `df -h`"
    return Advice(action, "A server that writes a large snapshot can delay its log for that long.")


def _finding(stall: CommitStall, detail: str, suspects: list[ServerName], advice: Advice) -> Finding:
    """`suspects` are the servers that provably had not persisted the entry."""
    leader, wait = server(stall.leader), duration(seconds_between(stall.begun, stall.last))
    verb = "could not" if stall.ended else "has been unable to"
    return Finding.of(
        severity="warning" if stall.ended else "problem",
        kind="commits_stalled",
        description=Description(
            f"the leader ({leader}) {verb} commit entry {stall.log_index:,} for {wait}",
            detail,
            'A write keeps its lock until it is committed, so other writes fail with "database is locked".',
        ),
        advice=advice,
        servers=tuple(dict.fromkeys((*suspects, stall.leader))),
        evidence=(stall.place, stall.last),
        ended=stall.ended,
    )
