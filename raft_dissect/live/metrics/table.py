"""The table that defines all metrics. Both the endpoint and the reference documentation are generated from it."""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect import __version__
from raft_dissect.live.metrics import readers

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.live.metrics.known import ScrapeState
    from raft_dissect.live.metrics.readers import Labels, Sample, Series

BUCKETS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""The upper bounds of the histogram buckets in seconds, without +Inf."""
_VOTE_REFUSALS = ("log_behind", "has_leader", "already_voted", "stale_term", "not_a_voter", "unknown")
_REFUSALS = {
    "append_entries": ("stale_term", "no_such_entry", "term_mismatch", "write_failed"),
    "request_vote": (*_VOTE_REFUSALS, "busy"),
    "pre_vote": _VOTE_REFUSALS,
    "install_snapshot": ("stale_term", "write_failed"),
}


class Metric(NamedTuple):
    name: str
    type: Literal["gauge", "counter"]
    help: str
    labels: Labels
    read: Callable[[ScrapeState], Iterable[Sample]]
    """Returns the label values and the value of each series."""


class HistogramMetric(NamedTuple):
    """A histogram with the buckets `BUCKETS`."""

    name: str
    help: str
    labels: Labels
    read: Callable[[ScrapeState], Iterable[Series]]
    """Returns the label values of each series and its histogram of durations in nanoseconds."""
    type: Literal["histogram"] = "histogram"


_CLUSTER = ("cluster",)
_SERVER = ("cluster", "server")

METRICS: tuple[Metric | HistogramMetric, ...] = (
    # Servers
    Metric(
        "raft_dissect_server_info",
        "gauge",
        "Always 1. Role: voter, standby, spare or unknown.",
        (*_SERVER, "address", "role"),
        readers.server_infos,
    ),
    Metric(
        "raft_dissect_member_info",
        "gauge",
        "Always 1. A row of `health`'s member table; unknown values are empty.",
        (*_SERVER, "name", "address", "id", "role"),
        readers.member_infos,
    ),
    Metric(
        "raft_dissect_server_state",
        "gauge",
        "1 for the current state: leader, follower, candidate or unknown.",
        (*_SERVER, "state"),
        readers.server_states,
    ),
    Metric(
        "raft_dissect_server_missing",
        "gauge",
        "1 while the server is down, gone, hung, cut_off or unresponsive.",
        (*_SERVER, "kind"),
        readers.missing_servers,
    ),
    Metric(
        "raft_dissect_server_term",
        "gauge",
        "The server's highest observed term.",
        _SERVER,
        readers.of_servers(lambda server, _: server.term),
    ),
    Metric(
        "raft_dissect_server_last_index",
        "gauge",
        "The server's last known log index.",
        _SERVER,
        readers.of_servers(lambda server, _: server.last_index),
    ),
    Metric(
        "raft_dissect_server_commit_index",
        "gauge",
        "The server's known commit index.",
        _SERVER,
        readers.of_servers(lambda server, _: server.commit),
    ),
    Metric(
        "raft_dissect_server_lag_entries",
        "gauge",
        "Entries that the follower lacks.",
        _SERVER,
        readers.of_servers(lambda server, _: server.behind),
    ),
    Metric(
        "raft_dissect_server_heartbeat_age_seconds",
        "gauge",
        "Time since the last heartbeat to the follower, or from the leader.",
        _SERVER,
        readers.of_servers(lambda server, known: readers.age(server.last_message_ns, known)),
    ),
    Metric(
        "raft_dissect_server_seen_age_seconds",
        "gauge",
        "Time since the server's last message or connection attempt.",
        _SERVER,
        readers.of_servers(lambda server, known: readers.age(server.seen_ns, known)),
    ),
    # Clusters
    Metric(
        "raft_dissect_clusters",
        "gauge",
        "Known clusters.",
        (),
        readers.unlabelled(lambda known: None if known.snapshot is None else len(known.snapshot.clusters)),
    ),
    Metric(
        "raft_dissect_cluster_servers",
        "gauge",
        "Known servers.",
        _CLUSTER,
        readers.server_counts,
    ),
    Metric(
        "raft_dissect_cluster_has_leader",
        "gauge",
        "1 if the watched server has a leader, 0 if not; absent if it is down or a spare.",
        _CLUSTER,
        readers.of_availability(lambda seen: seen.has_leader),
    ),
    Metric(
        "raft_dissect_cluster_health",
        "gauge",
        "1 for the current state: healthy, degraded, no_leader or unknown.",
        (*_CLUSTER, "state"),
        readers.health,
    ),
    Metric(
        "raft_dissect_cluster_writes_succeed",
        "gauge",
        "1 if a write succeeded within 15 s, 0 if writes fail; absent while unknown.",
        _CLUSTER,
        readers.writes_succeed,
    ),
    Metric(
        "raft_dissect_cluster_findings",
        "gauge",
        "Open warnings and problems, by root cause.",
        (*_CLUSTER, "kind"),
        readers.ongoing_findings,
    ),
    Metric(
        "raft_dissect_cluster_estimated",
        "gauge",
        "1 if the state is estimated from encrypted traffic.",
        _CLUSTER,
        readers.is_estimated,
    ),
    Metric(
        "raft_dissect_cluster_voters",
        "gauge",
        "Voters; without a known configuration, participating servers.",
        _CLUSTER,
        readers.of_availability(lambda seen: seen.voters),
    ),
    Metric(
        "raft_dissect_cluster_voters_up",
        "gauge",
        "Voters that are known to be up.",
        _CLUSTER,
        readers.of_availability(lambda seen: seen.voters_up),
    ),
    Metric(
        "raft_dissect_cluster_may_fail",
        "gauge",
        "Fault tolerance: further voter failures that leave a quorum.",
        _CLUSTER,
        readers.of_availability(lambda seen: seen.may_fail),
    ),
    Metric(
        "raft_dissect_cluster_term",
        "gauge",
        "The cluster's highest observed term.",
        _CLUSTER,
        readers.of_clusters(lambda cluster: cluster.term),
    ),
    # Events
    Metric(
        "raft_dissect_elections_total",
        "counter",
        "Vote and pre-vote rounds started.",
        (*_CLUSTER, "kind"),
        readers.event_count("election_begun", ("vote",), ("pre_vote",)),
    ),
    Metric(
        "raft_dissect_elections_ended_total",
        "counter",
        "Rounds ended: won, lost, split or abandoned.",
        (*_CLUSTER, "kind", "outcome"),
        readers.event_count("election_ended", *product(("vote", "pre_vote"), ("won", "lost", "split", "abandoned"))),
    ),
    Metric(
        "raft_dissect_leaderships_total",
        "counter",
        "Terms with an observed or estimated leader.",
        _CLUSTER,
        readers.leaderships,
    ),
    Metric(
        "raft_dissect_rejections_total",
        "counter",
        "Rejected requests.",
        (*_CLUSTER, "kind", "reason"),
        readers.event_count(
            "rejection", *((kind, reason) for kind, reasons in _REFUSALS.items() for reason in reasons)
        ),
    ),
    Metric(
        "raft_dissect_snapshots_total",
        "counter",
        "Snapshot transfers started.",
        _CLUSTER,
        readers.event_count("snapshot_begun", ()),
    ),
    Metric(
        "raft_dissect_snapshot_bytes_total",
        "counter",
        "Bytes of completely sent snapshots.",
        _CLUSTER,
        readers.event_count("snapshot_sent", ()),
    ),
    Metric(
        "raft_dissect_snapshots_ended_total",
        "counter",
        "Snapshots ended: installed, already_had, refused, cut or unanswered.",
        (*_CLUSTER, "outcome"),
        readers.event_count(
            "snapshot_ended", ("installed",), ("already_had",), ("refused",), ("cut",), ("unanswered",)
        ),
    ),
    Metric(
        "raft_dissect_transfers_ended_total",
        "counter",
        "Leadership transfers ended: done, ignored or failed.",
        (*_CLUSTER, "outcome"),
        readers.event_count("transfer_ended", ("done",), ("ignored",), ("failed",)),
    ),
    Metric(
        "raft_dissect_events_total",
        "counter",
        "Events in all clusters.",
        ("kind",),
        readers.event_totals,
    ),
    Metric(
        "raft_dissect_audit_findings_total",
        "counter",
        "Audit findings: violation, suspect or observation.",
        ("rule", "verdict"),
        readers.audit_findings,
    ),
    # Traffic
    Metric(
        "raft_dissect_messages_total",
        "counter",
        "Raft messages.",
        (*_CLUSTER, "sender", "receiver", "message"),
        readers.message_counts,
    ),
    Metric(
        "raft_dissect_message_bytes_total",
        "counter",
        "Bytes of Raft messages.",
        (*_CLUSTER, "sender", "receiver"),
        readers.message_bytes,
    ),
    HistogramMetric(
        "raft_dissect_acknowledge_seconds",
        "Follower response time, at the capture point.",
        (*_CLUSTER, "leader", "follower"),
        readers.acknowledgement_latencies,
    ),
    HistogramMetric(
        "raft_dissect_commit_seconds",
        "Lower bound of the commit latency.",
        (*_CLUSTER, "leader"),
        readers.commit_latencies,
    ),
    # Clients
    Metric(
        "raft_dissect_statements_total",
        "counter",
        "SQL statements: done, failed, locked, interrupted or unanswered.",
        ("outcome",),
        readers.statements,
    ),
    HistogramMetric(
        "raft_dissect_statement_seconds",
        "Statement latency: change, query or other.",
        ("kind",),
        readers.client_histograms(lambda clients: clients.took),
    ),
    HistogramMetric(
        "raft_dissect_change_wait_seconds",
        "Write latency by phase: execution, followers, leader.",
        ("part",),
        readers.client_histograms(lambda clients: clients.waited),
    ),
    Metric(
        "raft_dissect_change_bytes_total",
        "counter",
        "Bytes replicated for clients' writes.",
        (),
        readers.unlabelled(lambda known: None if known.clients is None else known.clients.bytes),
    ),
    # Capture
    Metric(
        "raft_dissect_packets_total",
        "counter",
        "Packets analyzed.",
        (),
        readers.unlabelled(lambda known: 0 if known.snapshot is None else known.snapshot.packets),
    ),
    Metric(
        "raft_dissect_packet_bytes_total",
        "counter",
        "Captured bytes analyzed.",
        (),
        readers.unlabelled(lambda known: 0 if known.snapshot is None else known.snapshot.bytes),
    ),
    Metric(
        "raft_dissect_received_packets_total",
        "counter",
        "Packets captured.",
        ("interface",),
        readers.of_sources(lambda source: source.received),
    ),
    Metric(
        "raft_dissect_dropped_packets_total",
        "counter",
        "Packets or system calls that the capture dropped.",
        ("interface",),
        readers.of_sources(lambda source: source.dropped),
    ),
    Metric(
        "raft_dissect_gaps_total",
        "counter",
        "Capture gaps in Raft streams.",
        (),
        readers.unlabelled(lambda known: 0 if known.snapshot is None else known.snapshot.gaps),
    ),
    Metric(
        "raft_dissect_capturing",
        "gauge",
        "1 until the capture ends.",
        (),
        readers.unlabelled(lambda known: not known.is_over),
    ),
    Metric(
        "raft_dissect_last_update_timestamp_seconds",
        "gauge",
        "Capture time that the analysis has reached.",
        (),
        readers.unlabelled(lambda known: None if known.snapshot is None else known.snapshot.now_ns / 1e9),
    ),
    Metric(
        "raft_dissect_late_seconds",
        "gauge",
        "Delay of the analysis behind the capture.",
        (),
        readers.unlabelled(lambda known: readers.age(None if known.snapshot is None else known.snapshot.now_ns, known)),
    ),
    Metric(
        "raft_dissect_incidents_total",
        "counter",
        "Incidents that `record` opened, by trigger.",
        ("kind",),
        readers.of_recorder(lambda recorder: readers.by_finding(recorder.incidents)),
    ),
    Metric(
        "raft_dissect_incident_repeats_total",
        "counter",
        "Findings that `record` folded into a recent incident.",
        ("kind",),
        readers.of_recorder(lambda recorder: readers.by_finding(recorder.folded)),
    ),
    Metric(
        "raft_dissect_ring_bytes",
        "gauge",
        "Disk space of `record`'s ring.",
        (),
        readers.of_recorder(lambda recorder: [((), recorder.ring_bytes)]),
    ),
    Metric(
        "raft_dissect_ring_seconds",
        "gauge",
        "Time covered by `record`'s ring.",
        (),
        readers.of_recorder(lambda recorder: [((), recorder.ring_seconds)]),
    ),
    Metric(
        "raft_dissect_ring_writing",
        "gauge",
        "1 while `record` writes, 0 while its disk is full or failing.",
        (),
        readers.of_recorder(lambda recorder: [((), recorder.is_writing)]),
    ),
    Metric(
        "raft_dissect_ring_idle_seconds",
        "gauge",
        "Time since `record` last stored a packet.",
        (),
        readers.of_recorder(lambda recorder: [((), recorder.idle_seconds)]),
    ),
    Metric(
        "raft_dissect_build_info",
        "gauge",
        "Always 1.",
        ("version",),
        lambda _: [((__version__,), 1)],
    ),
)
