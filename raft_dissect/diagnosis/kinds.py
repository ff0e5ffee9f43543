"""The kinds of findings: one entry for each, with what it means, what finds it, and what follows from it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.diagnosis import (
    blocked,
    handshakes,
    identity,
    knowledge,
    latency,
    leaderless,
    leadership,
    loss,
    membership,
    missing,
    network,
    peers,
    replication,
    restarts,
    snapshots,
)
from raft_dissect.diagnosis.findings import SEVERITIES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.diagnosis.findings import Effect, Finding
    from raft_dissect.values import Place


class Kind(NamedTuple):
    """What all findings of one kind have in common."""

    meaning: str
    """For the documentation."""
    found_by: Callable[[ClusterFacts], Iterator[Finding]] | None
    """Finds it in the facts about a cluster, perhaps with other kinds; None where it takes more than these."""
    explains: tuple[str, ...] = ()
    """Kinds of findings that follow from this one when they are about the same servers at the same time."""
    of_capture: bool = False
    """Whether it is about the capture and not about the cluster: these come last."""
    tracks_end: bool = False
    """Whether a finding without `ended` still lasts. One that does makes `health` degraded, and comes first."""
    observed_by: Callable[[ClusterFacts, Evidence], Iterator[Finding]] | None = None
    """Finds it in the observations below Raft."""


_OF_MISSING = (
    "failed_connections",
    "broken_connections",
    "zero_window",
    "slow_network",
    "unseen_voters",
    "vain_candidate",
    "unsteady_voter",
    "one_sided",
)
"""What follows when a server is missing."""
_ABSENCES = ("server_down", "server_gone", "silent_follower", "server_unresponsive")
_OF_BLOCKED_LINKS = ("election_storm", "server_unresponsive", *_OF_MISSING)
_OF_SLOW_DISKS = ("lagging_follower", "slow_catch_up")
KINDS: dict[str, Kind] = {
    "no_leader": Kind(
        "the cluster had no leader for a while",
        leaderless.times_without_a_leader,
        (
            *_ABSENCES,
            *("server_restarted", "connections_lost"),
            *("election_storm", "restless_leadership", "long_wait"),
            *_OF_MISSING,
        ),
        tracks_end=True,
    ),
    "restart_loop": Kind(
        "a server is in a restart loop",
        restarts.restart_loops,
        ("server_down", "server_restarted", "connections_lost", *_OF_MISSING),
        tracks_end=True,
    ),
    "server_down": Kind(
        "a server does not run",
        missing.missing_servers,
        _OF_MISSING,
        tracks_end=True,
        observed_by=restarts.unwatched_exits,
    ),
    "server_gone": Kind(
        "a host is unreachable: it acknowledges nothing", missing.missing_servers, _OF_MISSING, tracks_end=True
    ),
    "server_unresponsive": Kind(
        "a server does not respond, and the capture cannot show whether its process or the network failed",
        missing.missing_servers,
        _OF_MISSING,
        tracks_end=True,
    ),
    "server_restarted": Kind("a server restarted", restarts.restarted_servers, _OF_MISSING, tracks_end=True),
    "connections_lost": Kind(
        "all connections of a server ended, and it was soon back",
        restarts.restarted_servers,
        _OF_MISSING,
        tracks_end=True,
    ),
    "firewall": Kind(
        "connections to a server are rejected or not answered",
        blocked.blocked_links,
        _OF_BLOCKED_LINKS,
        tracks_end=True,
    ),
    "partition": Kind(
        "nothing passed between some of the servers",
        blocked.blocked_links,
        ("no_leader", "election_storm", "restless_leadership", "log_truncated", "server_unresponsive", *_OF_MISSING),
        tracks_end=True,
    ),
    "lost_one_way": Kind(
        "what one server sends another does not arrive",
        blocked.blocked_links,
        _OF_BLOCKED_LINKS,
        tracks_end=True,
    ),
    "large_packets_lost": Kind(
        "large packets do not arrive", blocked.packets_too_big, _OF_BLOCKED_LINKS, tracks_end=True
    ),
    "two_hosts": Kind(
        "two hosts run as one server",
        identity.two_hosts,
        ("election_storm", "lost_entries", *_OF_MISSING),
        tracks_end=True,
    ),
    "server_moved": Kind(
        "the leader looks for a server where it was before", identity.moved, (*_ABSENCES, *_OF_MISSING), tracks_end=True
    ),
    "own_address": Kind(
        "others look for a server on their own machines",
        identity.own_addresses,
        (*_ABSENCES, "failed_connections", "broken_connections", "vain_candidate"),
        tracks_end=True,
    ),
    "two_leaders": Kind("two servers led the same term", leadership.two_leaders),
    "slow_votes": Kind(
        "votes take longer than the servers wait for them",
        leadership.slow_votes,
        ("no_leader", "election_storm", "restless_leadership", "slow_network", "slow_catch_up"),
    ),
    "election_storm": Kind(
        "many rounds of votes elected nobody", leadership.election_storms, ("vain_candidate", "restless_leadership")
    ),
    "vain_candidate": Kind(
        "a server asks for votes again and again while another leads", leadership.candidates_in_vain
    ),
    "restless_leadership": Kind("leaders follow one another quickly", leadership.restless_leadership),
    "silent_follower": Kind(
        "a server's process hangs: it does not respond, although its host acknowledges the requests",
        missing.missing_servers,
        _OF_MISSING,
        tracks_end=True,
    ),
    "lost_entries": Kind(
        "a follower came back without entries that it had acknowledged", replication.lost_entries, ("slow_catch_up",)
    ),
    "slow_catch_up": Kind("a follower was not up to date for long", replication.never_caught_up),
    "lagging_follower": Kind("a follower is far behind at the end", replication.lagging_followers),
    "write_failed": Kind(
        "a follower could not store what it was sent",
        replication.failed_writes,
        ("slow_catch_up", "lagging_follower"),
    ),
    "snapshot_too_large": Kind(
        "a snapshot is larger than some releases take",
        snapshots.snapshots_too_large,
        ("repeated_snapshots", "failed_snapshots", "slow_catch_up"),
    ),
    "repeated_snapshots": Kind(
        "a follower was sent snapshots again and again",
        snapshots.repeated_snapshots,
        ("failed_snapshots", "slow_catch_up"),
    ),
    "failed_snapshots": Kind("snapshots did not arrive, or were refused", snapshots.failed_snapshots),
    "log_truncated": Kind("a new leader replaced entries of a follower", replication.truncated_logs),
    "slow_leader_disk": Kind(
        "the leader itself takes long to store entries, and writes wait for it", latency.slow_writes, ("long_wait",)
    ),
    "slow_disks": Kind(
        "so many followers take long to store entries that writes wait for them",
        latency.slow_writes,
        (*_OF_SLOW_DISKS, "long_wait"),
    ),
    "slow_follower": Kind(
        "a follower takes much longer to store entries, or to answer, than the others",
        latency.slow_writes,
        _OF_SLOW_DISKS,
    ),
    "distant_servers": Kind("writes wait for the way to the other servers and back", latency.slow_writes),
    "failed_connections": Kind("a server could not connect to another", network.failed_connections),
    "broken_connections": Kind("the connections between two servers end again and again", network.broken_connections),
    "retransmissions": Kind(
        "a link loses packets", loss.packet_loss, ("slow_network", "vain_candidate"), tracks_end=True
    ),
    "zero_window": Kind("a server took no more of what was sent to it", network.stalled_receivers),
    "slow_network": Kind("segments are acknowledged late", network.slow_network),
    "failed_transfer": Kind("a leader handed over in vain", membership.failed_transfers),
    "unsteady_voter": Kind("a server lost its vote again and again", membership.lost_votes),
    "unseen_voters": Kind("voters sent nothing", membership.unseen_voters),
    "incompatible": Kind("two releases cannot work together", membership.incompatible_releases),
    "long_wait": Kind("a client of dqlite waited long for an answer", None),
    "locked_database": Kind("clients found a database locked, as another one was writing", None),
    "peers_down": Kind(
        "a server sees no leader and cannot reach several peers",
        peers.peers_down,
        (*_ABSENCES, *_OF_MISSING),
        tracks_end=True,
    ),
    "handshakes_stalled": Kind(
        "a running server does not respond to the handshakes of new connections",
        None,
        tracks_end=True,
        observed_by=handshakes.stalled_handshakes,
    ),
    "clocks_differ": Kind("the clock of a server differs from that of the others", None),
    "begun_midway": Kind("the capture began after the servers had connected", knowledge.begun_midway, of_capture=True),
    "one_sided": Kind("the capture lacks the answers of a follower", knowledge.one_sided, of_capture=True),
    "one_way": Kind("the capture lacks what TCP answers", knowledge.captured_one_way, of_capture=True),
    "unseen_leader": Kind(
        "the capture lacks the messages of a leader", knowledge.requests_are_missing, of_capture=True
    ),
}
"""Every kind of finding, in the order in which they are looked for: of two that explain a third, the first one does."""
FINDERS = tuple(dict.fromkeys(kind.found_by for kind in KINDS.values() if kind.found_by is not None))
OBSERVERS = tuple(kind.observed_by for kind in KINDS.values() if kind.observed_by is not None)


def lasts(finding: Finding) -> bool:
    """Whether something is known to be still wrong at the end of the capture."""
    parts: tuple[Finding | Effect, ...] = (finding, *finding.effects)
    return finding.severity != "note" and any(KINDS[part.kind].tracks_end and part.ended is None for part in parts)


def rank(finding: Finding) -> tuple[bool, bool, int, tuple[Place, ...]]:
    """The sort key: what still lasts comes first, then the most severe; what is about the capture comes last."""
    return KINDS[finding.kind].of_capture, not lasts(finding), SEVERITIES.index(finding.severity), finding.evidence[:1]
