"""The registry of finding kinds: the meaning, the detector and the possible effects of each."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.diagnosis import (
    addresses,
    blocked,
    certificates,
    commits,
    corruption,
    handshakes,
    hosts,
    identity,
    knowledge,
    lagging,
    latency,
    leaderless,
    leadership,
    loss,
    membership,
    missing,
    network,
    peers,
    pileups,
    replication,
    restarts,
    rhythm,
    snapshots,
    stale_clients,
    upgrades,
    waiting,
    writes,
)
from raft_dissect.diagnosis.findings import SEVERITIES, Step

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.diagnosis.findings import Effect, Finding
    from raft_dissect.values import Place


Subject = Literal[
    "server", "absence", "link", "catch_up", "latency", "writes", "upgrade", "peers", "api", "certificate", "outsider"
]
"""What a kind of finding is about.

- `server`: its first server. `absence`: its first server, which is missing.
- `link`: the link between its first two servers, of which either may be at fault.
- `catch_up`: a follower that may not catch up by itself.
- `latency`: a delay of every write. `writes`: writes that fail or do not complete.
- `upgrade`: the versions of all members. `peers`: several servers that the observer cannot reach.
- `api`: the daemon of its first server, as the cluster's own records describe it.
- `certificate`: a certificate, which does not explain why a server is missing.
- `outsider`: a server that may not be a member, so that its fault need not be one of the cluster.
"""


class Kind(NamedTuple):
    """The properties of one kind of finding."""

    meaning: str
    """A one-line description, for `explain` and the manual."""
    detector: Callable[[ClusterFacts], Iterator[Finding]] | None
    """The detector that reads the cluster's facts; None if the kind is detected elsewhere."""
    effects: tuple[str, ...] = ()
    """The kinds that count as effects of this one if they concern the same servers at the same time."""
    of_capture: bool = False
    """Whether the kind describes the capture rather than the cluster. Such findings are listed last."""
    tracks_end: bool = False
    """Whether a finding without `ended` is ongoing. Ongoing findings come first, and make `health` degraded."""
    evidence_detector: Callable[[ClusterFacts, Evidence], Iterator[Finding]] | None = None
    """The detector that also reads evidence below the Raft layer (TCP, TLS, ARP, processes)."""
    topics: tuple[str, ...] = ()
    """Names of the troubleshooting topics in `topics.py` that `explain` prints for this kind."""
    subject: Subject = "server"
    of_cluster: bool = False
    """Whether a cluster has at most one ongoing finding of this kind, whichever servers it names."""
    from_silence: bool = False
    """Whether the kind is inferred from a late or missing response, which a dropped packet can imitate."""
    recurs: bool = False
    """Whether a finding is ongoing only because its cause recurs, so that a cause that has ended can explain it."""
    isolates: bool = False
    """Whether the kind explains why a server sees no leader."""
    may_be_stranger: bool = False
    """Whether the first server of a finding need not be a member. Only the finding itself can then describe it."""
    headline: str = ""
    """What `health` calls a fault of the subjects `writes` and `upgrade`."""
    remedy: Step | None = None
    """What `health` says about the first server, if that is more specific than the server's absence."""
    describes_absence: bool = False
    """Whether `health` gives the finding's own summary and action if one of its servers is missing."""
    is_explicit: bool = False
    """Whether packets show the fault itself, so that it stands even at a member that has no leader."""
    is_direct: bool = False
    """Whether the kind comes from a host or a probe. It then takes precedence over inferences about the same server."""
    grouped_by: tuple[Literal["detail", "action"], ...] = ()
    """`health` states findings only once for all their servers if these fields are set and equal."""
    ends_with_leader: bool = False
    """Whether only a visible leader shows that a withdrawn finding is over."""
    hold_seconds: float = 3.0
    """How long a finding must persist to become an event. The next retransmission or vote request may change it."""


_ABSENCE_EFFECTS = (
    "failed_connections",
    "broken_connections",
    "zero_window",
    "slow_network",
    "unseen_voters",
    "vain_candidate",
    "unsteady_voter",
    "one_sided",
)
"""The possible effects of a missing server."""
_ABSENCES = ("server_down", "server_gone", "silent_follower", "server_unresponsive")
_BLOCKED_LINK_EFFECTS = ("election_storm", "server_unresponsive", *_ABSENCE_EFFECTS)
_CLIENT_EFFECTS = ("long_wait", "locked_database")
_LOSS_SHOWS = 12.0
"""Random packet loss can stall one direction too, and is recognized once it has hit other segments for this long."""
_CLIENTS_GIVE_UP = 20.0
"""A client that uses timeouts reconnects and resumes writing within this many seconds."""
_IN_DOUBT_NS = 2_000_000_000
"""A dropped packet can make a response seem this much later than it was."""
_UNREACHABLE_EFFECTS = (*_ABSENCES, "not_listening", "peers_down", *_ABSENCE_EFFECTS)


def _direct(meaning: str, *topics: str, effects: tuple[str, ...] = (), subject: Subject = "server") -> Kind:
    return Kind(meaning, hosts.host_faults, effects, tracks_end=True, topics=topics, subject=subject, is_direct=True)


KINDS: dict[str, Kind] = {
    "not_running": _direct(
        "the local server is not running, or cannot start", "logs", effects=_ABSENCE_EFFECTS, subject="absence"
    ),
    "process_stalled": _direct("the local server is paused, or starved of CPU, memory or I/O", "starvation"),
    "out_of_files": _direct("the local server has no free file descriptors", "open-files"),
    "out_of_ports": _direct("the host has no free ephemeral port", "network", effects=_UNREACHABLE_EFFECTS),
    "socket_deleted": _direct("the local server's API socket was deleted", "logs"),
    "no_listener": _direct("the local server accepts no connections", "logs", effects=_UNREACHABLE_EFFECTS),
    "address_missing": _direct("the host lacks its server's address", "addresses", effects=_UNREACHABLE_EFFECTS),
    "source_lost": _direct(
        "the source address of a connection was removed",
        "addresses",
        effects=(*_UNREACHABLE_EFFECTS, "outbound_rejected"),
    ),
    "no_route": _direct("the host has no route or no carrier", "network", effects=_UNREACHABLE_EFFECTS),
    "name_unresolved": _direct("a member's DNS name does not resolve", "addresses")._replace(grouped_by=("action",)),
    "storage_unwritable": _direct("the data directory is full, read-only, immutable or failing", "full-disk"),
    "log_lost": _direct("the running server's log was deleted, moved, replaced or damaged", "membership"),
    "no_voters": _direct("the stored configuration has no voter", "quorum"),
    "not_a_member": _direct(
        "the local server was removed, or has not joined", "membership", effects=_ABSENCE_EFFECTS, subject="outsider"
    ),
    "not_contacted": _direct("no peer connects to the local server", "addresses", "membership", subject="outsider"),
    "inbound_failed": _direct(
        "the peers' connections to the local server fail", "network", "addresses", effects=("not_listening",)
    ),
    "outbound_rejected": _direct(
        "the local host rejects its server's connections", "network", effects=_UNREACHABLE_EFFECTS
    ),
    "redirected": _direct(
        "a local NAT rule breaks connections", "addresses", effects=(*_UNREACHABLE_EFFECTS, "member_offline")
    ),
    "mtu_black_hole": _direct(
        "a probe or a host shows that only large packets are lost",
        "network",
        effects=("large_packets_lost", "lagging_follower", "slow_catch_up", *_BLOCKED_LINK_EFFECTS),
    ),
    "not_replicating": _direct("a running stand-by exchanges no Raft messages with a leader", "network"),
    "misconfigured": _direct("a member has a wrong address or an unusable member file", "addresses"),
    "keeps_restarting": _direct("the local server restarts repeatedly", "logs", effects=("restart_loop",)),
    "oom_killed": _direct("the local server restarted after an OOM kill", "logs"),
    "not_ready": _direct("the API of LXD or Incus is unavailable", "upgrades", "logs"),
    "clock_skew": _direct("a probed member's clock is wrong", "clocks"),
    "certificate_foreign": _direct(
        "a probed member lacks the cluster's certificate",
        "certificates",
        effects=("handshakes_aborted", "handshakes_closed", *_UNREACHABLE_EFFECTS),
    ),
    "probe_failed": _direct(
        "a member fails probes, handshakes or clients' requests", "logs", "network", subject="absence"
    )._replace(effects=("handshakes_closed",), grouped_by=("detail", "action")),
    "certificate_invalid": _direct(
        "a probed member's certificate is expired or not yet valid", "certificates", subject="certificate"
    ),
    "blocking_statement": Kind(
        "a long SQL statement kept the leader from sending heartbeats (cowsql, and dqlite before v1.18.3)",
        None,
        (
            "no_leader",
            "silent_follower",
            "server_unresponsive",
            "log_truncated",
            "stale_clients",
            *_CLIENT_EFFECTS,
            *_ABSENCE_EFFECTS,
        ),
        tracks_end=True,
        evidence_detector=waiting.blocking_statements,
        topics=("statements",),
        from_silence=True,
        subject="writes",
        headline="a statement blocks the server that executes it",
    ),
    "writes_failing": Kind(
        "clients' writes keep failing because of the storage, or because they go to a server that is not the leader",
        None,
        ("commits_stalled",),
        tracks_end=True,
        evidence_detector=writes.failing_writes,
        topics=("full-disk", "statements"),
        subject="writes",
        headline="writes keep failing",
    ),
    "no_leader": Kind(
        "the cluster had no leader, so it could not commit writes",
        leaderless.times_without_a_leader,
        (
            *_ABSENCES,
            *("server_restarted", "connections_lost"),
            *("election_storm", "restless_leadership", *_CLIENT_EFFECTS),
            *_ABSENCE_EFFECTS,
        ),
        tracks_end=True,
        topics=("quorum", "elections", "logs"),
        ends_with_leader=True,
        of_cluster=True,
    ),
    "no_quorum": Kind(
        "too many voters were missing for the leader to commit writes, but they returned before it stepped down",
        leaderless.lost_quorums,
        (*_ABSENCES, "server_restarted", "connections_lost", *_CLIENT_EFFECTS),
        tracks_end=True,
        topics=("quorum", "logs"),
    ),
    "restart_loop": Kind(
        "a server is in a restart loop",
        restarts.restart_loops,
        ("server_down", "server_restarted", "server_unresponsive", "connections_lost", *_ABSENCE_EFFECTS),
        tracks_end=True,
        topics=("logs",),
        remedy=Step("is in a restart loop", "check its log"),
        is_explicit=True,
    ),
    "server_down": Kind(
        "a server's process is not running",
        missing.missing_servers,
        _ABSENCE_EFFECTS,
        tracks_end=True,
        topics=("logs",),
        subject="absence",
    ),
    "server_gone": Kind(
        "a host is unreachable: it acknowledges nothing",
        missing.missing_servers,
        _ABSENCE_EFFECTS,
        tracks_end=True,
        topics=("network", "addresses"),
        subject="absence",
    ),
    "server_unresponsive": Kind(
        "a server does not respond, and the capture cannot show whether its process or the network failed",
        missing.missing_servers,
        _ABSENCE_EFFECTS,
        tracks_end=True,
        topics=("logs", "network"),
        subject="absence",
    ),
    "server_restarted": Kind(
        "a server restarted", restarts.restarted_servers, _ABSENCE_EFFECTS, tracks_end=True, topics=("logs",)
    ),
    "connections_lost": Kind(
        "a server lost all its connections, and soon reconnected",
        restarts.restarted_servers,
        _ABSENCE_EFFECTS,
        tracks_end=True,
        topics=("logs", "network"),
    ),
    "firewall": Kind(
        "connections to a server are rejected or not answered",
        blocked.blocked_links,
        _BLOCKED_LINK_EFFECTS,
        tracks_end=True,
        topics=("network",),
        remedy=Step("is behind a firewall", "open its port"),
    ),
    "partition": Kind(
        "a partition or flapping link separated servers",
        blocked.blocked_links,
        (
            "no_leader",
            "no_quorum",
            "election_storm",
            "restless_leadership",
            "log_truncated",
            "server_unresponsive",
            *_ABSENCE_EFFECTS,
        ),
        tracks_end=True,
        topics=("network",),
        subject="link",
        of_cluster=True,
    ),
    "lost_one_way": Kind(
        "packets between two servers are lost in one direction",
        blocked.blocked_links,
        _BLOCKED_LINK_EFFECTS,
        tracks_end=True,
        topics=("network",),
        subject="link",
        hold_seconds=_LOSS_SHOWS,
    ),
    "large_packets_lost": Kind(
        "large packets are lost and small ones arrive, which indicates an MTU mismatch",
        blocked.packets_too_big,
        _BLOCKED_LINK_EFFECTS,
        tracks_end=True,
        topics=("network",),
        remedy=Step("does not acknowledge large segments", "check the MTU of the path to it, then stateful firewalls"),
        hold_seconds=_LOSS_SHOWS,
    ),
    "two_hosts": Kind(
        "two hosts use the same server id",
        identity.two_hosts,
        ("election_storm", "lost_entries", *_ABSENCE_EFFECTS),
        tracks_end=True,
        topics=("membership",),
    ),
    "address_conflict": Kind(
        "another host claims a server's IP address",
        addresses.address_conflicts,
        (
            "server_moved",
            "server_unresponsive",
            "connections_lost",
            "peers_down",
            "no_leader",
            "lagging_follower",
            *_ABSENCE_EFFECTS,
        ),
        tracks_end=True,
        topics=("addresses",),
        describes_absence=True,
    ),
    "not_listening": Kind(
        "a running server refuses new connections",
        None,
        ("server_unresponsive", *_ABSENCE_EFFECTS),
        tracks_end=True,
        evidence_detector=addresses.closed_listeners,
        remedy=Step("is running, but refuses new connections", "check its listener (`ss -tlnp`) and its firewall"),
        topics=("addresses", "logs"),
    ),
    "connections_dropped": Kind(
        "established connections deliver nothing while others work, as when a firewall or NAT loses their state",
        addresses.forgotten_connections,
        _BLOCKED_LINK_EFFECTS,
        tracks_end=True,
        topics=("addresses", "network"),
    ),
    "server_stalls": Kind(
        "a follower keeps pausing for a second or two, as when it gets too little CPU time",
        None,
        ("silent_follower", "server_unresponsive", "slow_follower"),
        tracks_end=True,
        evidence_detector=rhythm.stalling_followers,
        topics=("starvation",),
        from_silence=True,
    ),
    "former_member": Kind(
        "a server that was removed or demoted keeps requesting votes",
        None,
        ("vain_candidate",),
        evidence_detector=rhythm.ignored_candidates,
        topics=("membership",),
        from_silence=True,
    ),
    "server_moved": Kind(
        "a server's address changed, and the leader still uses the old one",
        identity.moved,
        (*_ABSENCES, "lagging_follower", *_ABSENCE_EFFECTS),
        tracks_end=True,
        topics=("membership",),
        remedy=Step("has moved", "restore its old address"),
        may_be_stranger=True,
        is_explicit=True,
    ),
    "own_address": Kind(
        "a server advertises a local address, so its peers connect to their own hosts",
        identity.own_addresses,
        (*_ABSENCES, "failed_connections", "broken_connections", "vain_candidate"),
        tracks_end=True,
        topics=("membership",),
    ),
    "two_leaders": Kind(
        "split brain: two servers acted as leader in the same term", leadership.two_leaders, topics=("membership",)
    ),
    "slow_votes": Kind(
        "the election timeout is too short for the round-trip time",
        leadership.slow_votes,
        ("no_leader", "election_storm", "restless_leadership", "slow_network", "slow_catch_up"),
        topics=("elections",),
        from_silence=True,
    ),
    "election_storm": Kind(
        "many consecutive elections produced no leader",
        leadership.election_storms,
        ("vain_candidate", "restless_leadership"),
        topics=("elections", "network"),
        from_silence=True,
    ),
    "vain_candidate": Kind(
        "a server repeatedly requests votes while another leads, and receives none",
        leadership.refused_candidates,
        topics=("network", "membership"),
        from_silence=True,
    ),
    "restless_leadership": Kind(
        "leadership changes frequently",
        leadership.frequent_leader_changes,
        tracks_end=True,
        topics=("elections",),
        recurs=True,
    ),
    "silent_follower": Kind(
        "a server's process hangs: it does not respond, although its host acknowledges the requests",
        missing.missing_servers,
        _ABSENCE_EFFECTS,
        tracks_end=True,
        topics=("starvation", "statements", "logs"),
        subject="absence",
    ),
    "lost_entries": Kind(
        "a follower came back without entries that it had acknowledged",
        replication.lost_entries,
        ("slow_catch_up",),
        topics=("membership",),
    ),
    "empty_log": Kind(
        "a follower has no log and gets none, as after a reinstallation at a member's address",
        replication.empty_logs,
        ("slow_catch_up", "lagging_follower", "server_unresponsive"),
        tracks_end=True,
        topics=("membership",),
        subject="catch_up",
        remedy=Step("has an empty log, and is not catching up", "check whether it was reinstalled with a new id"),
    ),
    "ignored_follower": Kind(
        "the leader ignores a follower's acknowledgements",
        replication.ignored_followers,
        ("server_unresponsive",),
        tracks_end=True,
        topics=("membership",),
        remedy=Step(
            "is ignored by the leader",
            "check its id with `sudo raft-dissect disk` there, and restart it if that is correct",
        ),
    ),
    "slow_catch_up": Kind(
        "a follower took a long time to catch up, or never did",
        replication.never_caught_up,
        evidence_detector=lagging.finished_catch_ups,
        topics=("catch-up",),
        from_silence=True,
        subject="catch_up",
    ),
    "lagging_follower": Kind(
        "a follower is still behind, and does not count towards fault tolerance",
        lagging.lagging_followers,
        ("slow_network",),
        tracks_end=True,
        topics=("catch-up", "full-disk"),
        subject="catch_up",
    ),
    "write_failed": Kind(
        "a follower failed to persist entries",
        replication.failed_writes,
        ("slow_catch_up", "lagging_follower"),
        topics=("full-disk",),
        subject="catch_up",
    ),
    "snapshot_too_large": Kind(
        "a snapshot exceeds the size limit of some releases",
        snapshots.snapshots_too_large,
        ("repeated_snapshots", "failed_snapshots", "slow_catch_up", "lagging_follower"),
        topics=("catch-up",),
        subject="catch_up",
    ),
    "repeated_snapshots": Kind(
        "the leader repeatedly sent snapshots to a follower",
        snapshots.repeated_snapshots,
        ("failed_snapshots", "slow_catch_up", "lagging_follower"),
        tracks_end=True,
        topics=("catch-up",),
        subject="catch_up",
    ),
    "failed_snapshots": Kind(
        "snapshots were interrupted, rejected or not acknowledged",
        snapshots.failed_snapshots,
        topics=("catch-up", "full-disk"),
        from_silence=True,
        subject="catch_up",
    ),
    "log_truncated": Kind("a new leader overwrote entries in a follower's log", replication.truncated_logs),
    "slow_leader_disk": Kind(
        "the leader is slow to persist entries, which delays writes",
        latency.slow_writes,
        ("long_wait",),
        topics=("slow-writes",),
        from_silence=True,
        subject="latency",
    ),
    "slow_disks": Kind(
        "enough followers are slow to persist entries to delay writes",
        latency.slow_writes,
        ("lagging_follower", "slow_catch_up", "long_wait"),
        topics=("slow-writes",),
        subject="latency",
    ),
    "slow_follower": Kind(
        "one follower persists entries or responds much more slowly than the others",
        latency.slow_writes,
        ("slow_catch_up",),
        topics=("slow-writes",),
        subject="latency",
        from_silence=True,
    ),
    "distant_servers": Kind(
        "the round-trip time between the servers delays writes",
        latency.slow_writes,
        topics=("slow-writes",),
        from_silence=True,
    ),
    "failed_connections": Kind(
        "a server could not connect to another", network.failed_connections, topics=("logs", "network")
    ),
    "broken_connections": Kind(
        "connections between two servers are repeatedly closed or reset",
        network.broken_connections,
        tracks_end=True,
        topics=("logs", "network"),
        recurs=True,
    ),
    "tls_records_rejected": Kind(
        "fatal TLS alerts keep ending established connections",
        None,
        ("connections_lost", "server_restarted", "long_wait", *_BLOCKED_LINK_EFFECTS),
        tracks_end=True,
        evidence_detector=corruption.rejected_records,
        topics=("logs", "network"),
        subject="link",
        recurs=True,
        isolates=True,
        describes_absence=True,
    ),
    "retransmissions": Kind(
        "a link loses packets",
        loss.packet_loss,
        ("slow_network", "vain_candidate", "long_wait"),
        tracks_end=True,
        topics=("network",),
        subject="link",
        remedy=Step("has packet loss", "check its interface, then the switch or router that its links share"),
    ),
    "zero_window": Kind(
        "a server stopped reading from a connection (TCP zero window)",
        network.stalled_receivers,
        topics=("slow-writes",),
    ),
    "slow_network": Kind(
        "the TCP round-trip time is high compared with the election timeout",
        network.slow_network,
        evidence_detector=rhythm.slow_encrypted_links,
        topics=("network",),
        from_silence=True,
    ),
    "failed_transfer": Kind(
        "a leadership transfer failed",
        membership.failed_transfers,
        topics=("logs",),
        from_silence=True,
    ),
    "unsteady_voter": Kind(
        "a server was repeatedly demoted from voter and promoted again",
        membership.flapping_voters,
        topics=("logs", "network"),
    ),
    "unseen_voters": Kind(
        "some voters sent nothing in the capture",
        membership.unseen_voters,
        topics=("capture",),
        from_silence=True,
    ),
    "incompatible": Kind(
        "two servers run releases with incompatible wire formats",
        membership.incompatible_releases,
        topics=("upgrades",),
    ),
    "long_wait": Kind(
        "a dqlite client waited a long time for a response",
        None,
        topics=("statements",),
        from_silence=True,
    ),
    "commits_stalled": Kind(
        "a leader with a quorum commits nothing for seconds",
        None,
        _CLIENT_EFFECTS,
        evidence_detector=commits.stalled_commits,
        tracks_end=True,
        topics=("slow-writes",),
        from_silence=True,
        subject="writes",
        headline="commits have stalled",
    ),
    "locked_database": Kind(
        "statements fail or wait because another client holds the write lock",
        None,
        ("long_wait",),
        tracks_end=True,
        evidence_detector=writes.locked_databases,
        topics=("locks",),
        subject="writes",
        headline="the database is locked",
    ),
    "stale_clients": Kind(
        "clients still wait for a former leader",
        None,
        tracks_end=True,
        evidence_detector=stale_clients.stale_clients,
        topics=("clients",),
        from_silence=True,
        subject="writes",
        headline="clients still wait for the former leader",
        hold_seconds=_CLIENTS_GIVE_UP,
    ),
    "upgrade_pending": Kind(
        "members of LXD or Incus have different versions, so the upgraded ones wait for the others",
        None,
        tracks_end=True,
        evidence_detector=upgrades.pending_upgrades,
        topics=("upgrades",),
        subject="upgrade",
        headline="an upgrade is incomplete",
    ),
    "member_offline": Kind(
        "a member of LXD or Incus misses the leader's API heartbeats",
        upgrades.offline_members,
        tracks_end=True,
        topics=("logs", "clocks"),
        subject="api",
        grouped_by=("action",),
    ),
    "peers_down": Kind(
        "a server cannot reach its peers, and the fault may be its own",
        peers.peers_down,
        (*_ABSENCES, *_ABSENCE_EFFECTS),
        evidence_detector=peers.unanswered_campaigns,
        tracks_end=True,
        topics=("quorum", "logs"),
        isolates=True,
        subject="peers",
    ),
    "no_election": Kind(
        "the servers run and know no leader, but none requests votes",
        None,
        tracks_end=True,
        evidence_detector=leadership.no_election,
        topics=("quorum", "membership"),
        isolates=True,
    ),
    "leader_silent": Kind(
        "the leader's heartbeats paused for an election timeout, and the capture cannot show why",
        peers.past_silences,
        _CLIENT_EFFECTS,
        evidence_detector=peers.pauses_without_election,
        tracks_end=True,
        topics=("elections", "starvation"),
    ),
    "handshakes_stalled": Kind(
        "a running server does not respond to the handshakes of new connections",
        None,
        tracks_end=True,
        evidence_detector=handshakes.stalled_handshakes,
        topics=("open-files",),
        from_silence=True,
    ),
    "handshakes_closed": Kind(
        "a member's address accepts connections, but closes them or responds without TLS",
        None,
        ("no_leader", "peers_down", "not_contacted", *_BLOCKED_LINK_EFFECTS),
        tracks_end=True,
        evidence_detector=handshakes.closed_handshakes,
        topics=("logs", "network"),
        from_silence=True,
        isolates=True,
        describes_absence=True,
        is_explicit=True,
    ),
    "handshakes_aborted": Kind(
        "TLS handshakes between members are aborted, as when a certificate has expired or is not trusted",
        None,
        ("no_leader", "peers_down", "not_contacted", *_BLOCKED_LINK_EFFECTS),
        tracks_end=True,
        evidence_detector=certificates.aborted_handshakes,
        topics=("certificates", "clocks"),
        isolates=True,
        remedy=Step("fails every TLS handshake", "compare its certificate and its clock with the others'"),
        may_be_stranger=True,
    ),
    "connection_pileup": Kind(
        "a host keeps opening connections to a server and does not close them",
        None,
        tracks_end=True,
        evidence_detector=pileups.pileups,
        topics=("open-files",),
    ),
    "clocks_differ": Kind("a server's clock differs from the other servers' clocks", None, topics=("clocks",)),
    "begun_midway": Kind("the capture began after the servers had connected", knowledge.begun_midway, of_capture=True),
    "staggered_files": Kind(
        "merged files cover different periods",
        None,
        of_capture=True,
        evidence_detector=knowledge.staggered_files,
        topics=("capture",),
    ),
    "translated_sources": Kind(
        "Raft traffic comes from addresses at which no server listens, so its senders are unknown",
        None,
        ("one_sided", "unseen_leader"),
        of_capture=True,
        evidence_detector=addresses.translated_sources,
        topics=("addresses",),
    ),
    "member_list_mismatch": Kind(
        "the member list cannot be used, or differs from the servers in the capture",
        knowledge.member_list_mismatch,
        of_capture=True,
        topics=("membership",),
    ),
    "unresolved_address": Kind(
        "nothing responds at an address that the servers ask for, which may be a member's",
        addresses.unresolved_addresses,
        of_capture=True,
        topics=("addresses",),
    ),
    "one_sided": Kind(
        "a follower's responses are missing from the capture",
        knowledge.one_sided,
        of_capture=True,
        topics=("capture",),
        from_silence=True,
    ),
    "one_way": Kind(
        "the capture has only one direction of each TCP connection",
        knowledge.captured_one_way,
        of_capture=True,
        topics=("capture",),
    ),
    "unseen_leader": Kind(
        "a leader's messages are missing from the capture",
        knowledge.requests_are_missing,
        of_capture=True,
        topics=("capture",),
    ),
}
"""Every kind of finding, in order of detection. If two kinds can explain a third, the earlier kind takes precedence."""
DETECTORS = tuple(dict.fromkeys(kind.detector for kind in KINDS.values() if kind.detector is not None))
EVIDENCE_DETECTORS = tuple(kind.evidence_detector for kind in KINDS.values() if kind.evidence_detector is not None)


def may_be_artifact(finding: Finding, facts: ClusterFacts, evidence: Evidence | None) -> bool:
    """Whether a finding is inferred from missing packets, which the capture may have dropped or filtered out."""
    if not KINDS[finding.kind].from_silence:
        return False
    if evidence is None or not evidence.has_drops or facts.one_way:
        return facts.one_way
    places = (*finding.evidence, *filter(None, [finding.ended]))
    first_ns = min(places).time_ns if places else 0
    last_ns = max(places, default=evidence.end).time_ns
    return evidence.drops.within(first_ns - _IN_DOUBT_NS, last_ns + _IN_DOUBT_NS) is not None


def explain_command(findings: Iterable[Finding]) -> str | None:
    """Return the command that prints troubleshooting steps for the first warnings and problems, or None."""
    kinds = dict.fromkeys(finding.kind for finding in findings if finding.severity != "note")
    with_steps = [kind for kind in kinds if KINDS[kind].topics][:2]
    return f"raft-dissect explain {' '.join(with_steps)}" if with_steps else None


def is_ongoing(finding: Finding) -> bool:
    """Whether a finding is known to be ongoing at the end of the capture."""
    parts: tuple[Finding | Effect, ...] = (finding, *finding.effects)
    return finding.severity != "note" and any(KINDS[part.kind].tracks_end and part.ended is None for part in parts)


def affected(finding: Finding) -> tuple[ServerName, ...]:
    """Return the servers that have a fault. The further servers of a finding only observed it."""
    kind = KINDS[finding.kind]
    return finding.servers if kind.of_cluster or kind.subject in ("link", "peers") else finding.servers[:1]


def rank(finding: Finding) -> tuple[bool, bool, int, tuple[Place, ...]]:
    """Return the sort key: ongoing findings first, then by severity, and findings about the capture last."""
    return (
        KINDS[finding.kind].of_capture,
        not is_ongoing(finding),
        SEVERITIES.index(finding.severity),
        finding.evidence[:1],
    )
