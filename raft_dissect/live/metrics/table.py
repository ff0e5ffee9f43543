"""The table that defines all metrics. Both the endpoint and the reference documentation are generated from it."""

from __future__ import annotations

from collections import Counter
from itertools import product
from typing import TYPE_CHECKING, Literal, NamedTuple, get_args

from raft_dissect import __version__
from raft_dissect.audit import RULES
from raft_dissect.cluster.facts import AbsenceKind
from raft_dissect.cluster.state.health import HealthState
from raft_dissect.diagnosis.kinds import KINDS as FINDING_KINDS
from raft_dissect.events import KINDS
from raft_dissect.live.metrics.clients import OUTCOMES

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from raft_dissect.capture.interfaces import SourceStatistics
    from raft_dissect.cluster.state.quorum import Quorum
    from raft_dissect.cluster.state.server_states import ClusterState, ServerState
    from raft_dissect.live.metrics.clients import ClientsKnown
    from raft_dissect.live.metrics.known import RecorderState, ScrapeState
    from raft_dissect.results.condition import Condition
    from raft_dissect.util.percentiles import Cumulated

    Labels = tuple[str, ...]
    Sample = tuple[Labels, float]
    Series = tuple[Labels, Cumulated]

BUCKETS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""The upper bounds of the histogram buckets in seconds, without +Inf."""
STATES = ("leader", "follower", "candidate", "unknown")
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


def _single(value: Callable[[ScrapeState], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    """Return a reader for a metric without labels, which has no series while its value is None."""

    def read(known: ScrapeState) -> Iterator[Sample]:
        found = value(known)
        if found is not None:
            yield (), found

    return read


def _of_recorder(samples: Callable[[RecorderState], Iterable[Sample]]) -> Callable[[ScrapeState], Iterable[Sample]]:
    """A metric that is exported only by the `record` command."""
    return lambda known: () if known.recorder is None else samples(known.recorder)


def _by_finding(counts: Mapping[str, int]) -> Iterator[Sample]:
    """Export a series for every kind from the start, so that `increase()` detects the first occurrence."""
    return (((name,), counts.get(name, 0)) for name, kind in FINDING_KINDS.items() if not kind.of_capture)


def _of_clusters(value: Callable[[ClusterState], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    def read(known: ScrapeState) -> Iterator[Sample]:
        for cluster in known.clusters:
            found = value(cluster)
            if found is not None:
                yield (label_of(cluster),), found

    return read


def _conditions(known: ScrapeState) -> Iterator[tuple[ClusterState, Condition]]:
    for cluster in known.clusters:
        if cluster.number in known.conditions:
            yield cluster, known.conditions[cluster.number]


def _of_voters(value: Callable[[Quorum], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    """Return a reader that yields a series for each cluster whose state is known."""

    def read(known: ScrapeState) -> Iterator[Sample]:
        for cluster, condition in _conditions(known):
            found = None if condition.members is None or condition.state == "unknown" else value(condition.members)
            if found is not None:
                yield (label_of(cluster),), found

    return read


def _has_leader(known: ScrapeState) -> Iterator[Sample]:
    """Yield whether each cluster has a leader. Omit the series if that is unknown, because 0 would signal an outage."""
    for cluster, condition in _conditions(known):
        if condition.leader is not None or condition.state == "no_leader":
            yield (label_of(cluster),), condition.leader is not None


def _health(known: ScrapeState) -> Iterator[Sample]:
    for (cluster, condition), state in product(_conditions(known), get_args(HealthState)):
        yield (label_of(cluster), state), condition.state == state


def _writes_succeed(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        if condition.writes_succeed is not None:
            yield (label_of(cluster),), condition.writes_succeed


def _estimated(known: ScrapeState) -> Iterator[Sample]:
    return (((label_of(cluster),), known.estimated) for cluster in known.clusters)


def _lasting(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        found = Counter({name: 0 for name, kind in FINDING_KINDS.items() if kind.tracks_end})
        found.update(finding.kind for finding in condition.findings)
        for kind, count in found.items():
            yield (label_of(cluster), kind), count


def _missing(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        absent = {(absence.server, absence.kind) for absence in condition.absences}
        for server, kind in product(cluster.servers, get_args(AbsenceKind)):
            yield (label_of(cluster), str(server.name), kind), (server.name, kind) in absent


def _leaderships(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        counts = (known.counts.get((kind, cluster.number, ()), 0) for kind in ("leader", "leader_estimated"))
        yield (label_of(cluster),), sum(counts)


def _of_servers(value: Callable[[ServerState, ScrapeState], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    def read(known: ScrapeState) -> Iterator[Sample]:
        for cluster in known.clusters:
            for server in cluster.servers:
                found = value(server, known)
                if found is not None:
                    yield (label_of(cluster), str(server.name)), found

    return read


def _counted(kind: str, *begin: Labels) -> Callable[[ScrapeState], Iterator[Sample]]:
    """Return a reader that counts events.

    The series whose labels are in `begin` start at 0, so that `increase()` detects the first event. An estimated
    cluster has no series, because these events are not visible in encrypted traffic.
    """

    def read(known: ScrapeState) -> Iterator[Sample]:
        for cluster in () if known.estimated else known.clusters:
            found = dict.fromkeys(begin, 0)
            found |= {key[2]: times for key, times in known.counts.items() if key[:2] == (kind, cluster.number)}
            for labels, times in found.items():
                yield (label_of(cluster), *labels), times

    return read


def _statements(known: ScrapeState) -> Iterator[Sample]:
    if known.clients is not None:
        for outcome in OUTCOMES:
            yield (outcome,), known.clients.outcomes.get(outcome, 0)


def _spread(part: Callable[[ClientsKnown], Mapping[str, Cumulated]]) -> Callable[[ScrapeState], Iterator[Series]]:
    def read(known: ScrapeState) -> Iterator[Series]:
        for name, found in part(known.clients).items() if known.clients is not None else ():
            yield (name,), found

    return read


def _age(at_ns: int | None, known: ScrapeState) -> float | None:
    return None if at_ns is None else max(known.now_ns - at_ns, 0) / 1e9


def _infos(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for server in cluster.servers:
            role = "unknown" if server.role is None else str(server.role)
            yield (label_of(cluster), str(server.name), server.address, role), 1


def _states(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for server, state in product(cluster.servers, STATES):
            yield (label_of(cluster), str(server.name), state), server.state == state


def _servers(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        yield (label_of(cluster),), known.servers[cluster.number]


def _messages(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for traffic in cluster.traffic:
            for name, times in traffic.messages.items():
                yield (label_of(cluster), str(traffic.sender), str(traffic.receiver), name), times


def _message_bytes(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for traffic in cluster.traffic:
            yield (label_of(cluster), str(traffic.sender), str(traffic.receiver)), traffic.bytes


def _events(known: ScrapeState) -> Iterator[Sample]:
    happened = known.snapshot.happened if known.snapshot is not None else {}
    return (((kind,), happened.get(kind, 0)) for kind in KINDS)


def _findings(known: ScrapeState) -> Iterator[Sample]:
    """Count the audit findings. Disabled rules have no series, because 0 would imply that they were checked."""
    found: dict[Labels, int] = {}
    for rule in RULES:
        if rule.id not in known.rules_off:
            verdicts = ("violation", "suspect") if rule.severity == "error" else ("observation",)
            found |= dict.fromkeys(product([rule.id], verdicts), 0)
    if known.snapshot is not None:
        for key, times in known.snapshot.findings.items():
            found[key] = times
    return iter(found.items())


def _of_sources(value: Callable[[SourceStatistics], int]) -> Callable[[ScrapeState], Iterable[Sample]]:
    """Return a reader that yields a series for each source. Sources with the same name are summed."""

    def read(known: ScrapeState) -> Iterable[Sample]:
        found: Counter[Labels] = Counter()
        for source in known.snapshot.sources if known.snapshot is not None else ():
            found[(source.name,)] += value(source)
        return found.items()

    return read


def _acknowledged(known: ScrapeState) -> Iterator[Series]:
    for cluster in known.clusters:
        for leader, follower in sorted(_shown_pairs(cluster)):
            waited = known.acknowledged.get((cluster.number, leader, follower))
            if waited is not None:
                yield (label_of(cluster), leader, follower), waited


def _committed(known: ScrapeState) -> Iterator[Series]:
    for cluster in known.clusters:
        for server in cluster.servers:
            waited = known.committed.get((cluster.number, str(server.name)))
            if waited is not None:
                yield (label_of(cluster), str(server.name)), waited


def _shown_pairs(cluster: ClusterState) -> set[tuple[str, str]]:
    return {(str(pair.leader), str(pair.follower)) for pair in cluster.pairs}


def label_of(cluster: ClusterState) -> str:
    """Return a cluster's label: its 1-based number, as in the text output."""
    return str(cluster.number + 1)


_CLUSTER = ("cluster",)
_SERVER = ("cluster", "server")

METRICS: tuple[Metric | HistogramMetric, ...] = (
    # Servers
    Metric(
        "raft_dissect_server_info",
        "gauge",
        "Always 1. Role: voter, standby, spare or unknown.",
        (*_SERVER, "address", "role"),
        _infos,
    ),
    Metric(
        "raft_dissect_server_state",
        "gauge",
        "1 for the current state: leader, follower, candidate or unknown.",
        (*_SERVER, "state"),
        _states,
    ),
    Metric(
        "raft_dissect_server_missing",
        "gauge",
        "1 while the server is down, gone, hung, cut_off or unresponsive.",
        (*_SERVER, "kind"),
        _missing,
    ),
    Metric(
        "raft_dissect_server_term",
        "gauge",
        "The server's highest observed term.",
        _SERVER,
        _of_servers(lambda server, _: server.term),
    ),
    Metric(
        "raft_dissect_server_last_index",
        "gauge",
        "The server's last known log index.",
        _SERVER,
        _of_servers(lambda server, _: server.last_index),
    ),
    Metric(
        "raft_dissect_server_commit_index",
        "gauge",
        "The server's known commit index.",
        _SERVER,
        _of_servers(lambda server, _: server.commit),
    ),
    Metric(
        "raft_dissect_server_lag_entries",
        "gauge",
        "Entries that the follower lacks.",
        _SERVER,
        _of_servers(lambda server, _: server.behind),
    ),
    Metric(
        "raft_dissect_server_heartbeat_age_seconds",
        "gauge",
        "Time since the last heartbeat to the follower, or from the leader.",
        _SERVER,
        _of_servers(lambda server, known: _age(server.last_message_ns, known)),
    ),
    Metric(
        "raft_dissect_server_seen_age_seconds",
        "gauge",
        "Time since the server's last message or connection attempt.",
        _SERVER,
        _of_servers(lambda server, known: _age(server.seen_ns, known)),
    ),
    # Clusters
    Metric(
        "raft_dissect_clusters",
        "gauge",
        "Known clusters.",
        (),
        _single(lambda known: None if known.snapshot is None else len(known.snapshot.clusters)),
    ),
    Metric(
        "raft_dissect_cluster_servers",
        "gauge",
        "Known servers.",
        _CLUSTER,
        _servers,
    ),
    Metric(
        "raft_dissect_cluster_has_leader",
        "gauge",
        "1 with a leader, 0 without; absent while unknown.",
        _CLUSTER,
        _has_leader,
    ),
    Metric(
        "raft_dissect_cluster_health",
        "gauge",
        "1 for the current state: healthy, degraded, no_leader or unknown.",
        (*_CLUSTER, "state"),
        _health,
    ),
    Metric(
        "raft_dissect_cluster_writes_succeed",
        "gauge",
        "1 if a write succeeded within 15 s, 0 if writes fail; absent while unknown.",
        _CLUSTER,
        _writes_succeed,
    ),
    Metric(
        "raft_dissect_cluster_findings",
        "gauge",
        "Open warnings and problems, by root cause.",
        (*_CLUSTER, "kind"),
        _lasting,
    ),
    Metric(
        "raft_dissect_cluster_estimated",
        "gauge",
        "1 if the state is estimated from encrypted traffic.",
        _CLUSTER,
        _estimated,
    ),
    Metric(
        "raft_dissect_cluster_voters",
        "gauge",
        "Voters; without a known configuration, participating servers.",
        _CLUSTER,
        _of_voters(lambda members: len(members.voters)),
    ),
    Metric(
        "raft_dissect_cluster_voters_up",
        "gauge",
        "Voters that are up.",
        _CLUSTER,
        _of_voters(lambda members: members.up),
    ),
    Metric(
        "raft_dissect_cluster_may_fail",
        "gauge",
        "Fault tolerance: further voter failures that leave a quorum.",
        _CLUSTER,
        _of_voters(lambda members: members.may_fail),
    ),
    Metric(
        "raft_dissect_cluster_term",
        "gauge",
        "The cluster's highest observed term.",
        _CLUSTER,
        _of_clusters(lambda cluster: cluster.term),
    ),
    # Events
    Metric(
        "raft_dissect_elections_total",
        "counter",
        "Vote and pre-vote rounds started.",
        (*_CLUSTER, "kind"),
        _counted("election_begun", ("vote",), ("pre_vote",)),
    ),
    Metric(
        "raft_dissect_elections_ended_total",
        "counter",
        "Rounds ended: won, lost, split or abandoned.",
        (*_CLUSTER, "kind", "outcome"),
        _counted("election_ended", *product(("vote", "pre_vote"), ("won", "lost", "split", "abandoned"))),
    ),
    Metric(
        "raft_dissect_leaderships_total",
        "counter",
        "Terms with an observed or estimated leader.",
        _CLUSTER,
        _leaderships,
    ),
    Metric(
        "raft_dissect_rejections_total",
        "counter",
        "Rejected requests.",
        (*_CLUSTER, "kind", "reason"),
        _counted("rejection", *((kind, reason) for kind, reasons in _REFUSALS.items() for reason in reasons)),
    ),
    Metric(
        "raft_dissect_snapshots_total",
        "counter",
        "Snapshot transfers started.",
        _CLUSTER,
        _counted("snapshot_begun", ()),
    ),
    Metric(
        "raft_dissect_snapshot_bytes_total",
        "counter",
        "Bytes of completely sent snapshots.",
        _CLUSTER,
        _counted("snapshot_sent", ()),
    ),
    Metric(
        "raft_dissect_snapshots_ended_total",
        "counter",
        "Snapshots ended: installed, already_had, refused, cut or unanswered.",
        (*_CLUSTER, "outcome"),
        _counted("snapshot_ended", ("installed",), ("already_had",), ("refused",), ("cut",), ("unanswered",)),
    ),
    Metric(
        "raft_dissect_transfers_ended_total",
        "counter",
        "Leadership transfers ended: done, ignored or failed.",
        (*_CLUSTER, "outcome"),
        _counted("transfer_ended", ("done",), ("ignored",), ("failed",)),
    ),
    Metric(
        "raft_dissect_events_total",
        "counter",
        "Events in all clusters.",
        ("kind",),
        _events,
    ),
    Metric(
        "raft_dissect_audit_findings_total",
        "counter",
        "Audit findings: violation, suspect or observation.",
        ("rule", "verdict"),
        _findings,
    ),
    # Traffic
    Metric(
        "raft_dissect_messages_total",
        "counter",
        "Raft messages.",
        (*_CLUSTER, "sender", "receiver", "message"),
        _messages,
    ),
    Metric(
        "raft_dissect_message_bytes_total",
        "counter",
        "Bytes of Raft messages.",
        (*_CLUSTER, "sender", "receiver"),
        _message_bytes,
    ),
    HistogramMetric(
        "raft_dissect_acknowledge_seconds",
        "Follower response time, at the capture point.",
        (*_CLUSTER, "leader", "follower"),
        _acknowledged,
    ),
    HistogramMetric(
        "raft_dissect_commit_seconds",
        "Lower bound of the commit latency.",
        (*_CLUSTER, "leader"),
        _committed,
    ),
    # Clients
    Metric(
        "raft_dissect_statements_total",
        "counter",
        "SQL statements: done, failed, locked, interrupted or unanswered.",
        ("outcome",),
        _statements,
    ),
    HistogramMetric(
        "raft_dissect_statement_seconds",
        "Statement latency: change, query or other.",
        ("kind",),
        _spread(lambda clients: clients.took),
    ),
    HistogramMetric(
        "raft_dissect_change_wait_seconds",
        "Write latency by phase: execution, followers, leader.",
        ("part",),
        _spread(lambda clients: clients.waited),
    ),
    Metric(
        "raft_dissect_change_bytes_total",
        "counter",
        "Bytes replicated for clients' writes.",
        (),
        _single(lambda known: None if known.clients is None else known.clients.bytes),
    ),
    # Capture
    Metric(
        "raft_dissect_packets_total",
        "counter",
        "Packets analyzed.",
        (),
        _single(lambda known: 0 if known.snapshot is None else known.snapshot.packets),
    ),
    Metric(
        "raft_dissect_packet_bytes_total",
        "counter",
        "Captured bytes analyzed.",
        (),
        _single(lambda known: 0 if known.snapshot is None else known.snapshot.bytes),
    ),
    Metric(
        "raft_dissect_received_packets_total",
        "counter",
        "Packets captured.",
        ("interface",),
        _of_sources(lambda source: source.received),
    ),
    Metric(
        "raft_dissect_dropped_packets_total",
        "counter",
        "Packets or system calls that the capture dropped.",
        ("interface",),
        _of_sources(lambda source: source.dropped),
    ),
    Metric(
        "raft_dissect_gaps_total",
        "counter",
        "Capture gaps in Raft streams.",
        (),
        _single(lambda known: 0 if known.snapshot is None else known.snapshot.gaps),
    ),
    Metric(
        "raft_dissect_capturing",
        "gauge",
        "1 until the capture ends.",
        (),
        _single(lambda known: not known.is_over),
    ),
    Metric(
        "raft_dissect_last_update_timestamp_seconds",
        "gauge",
        "Capture time that the analysis has reached.",
        (),
        _single(lambda known: None if known.snapshot is None else known.snapshot.now_ns / 1e9),
    ),
    Metric(
        "raft_dissect_late_seconds",
        "gauge",
        "Delay of the analysis behind the capture.",
        (),
        _single(lambda known: _age(None if known.snapshot is None else known.snapshot.now_ns, known)),
    ),
    Metric(
        "raft_dissect_incidents_total",
        "counter",
        "Incidents that `record` opened, by trigger.",
        ("kind",),
        _of_recorder(lambda recorder: _by_finding(recorder.incidents)),
    ),
    Metric(
        "raft_dissect_incident_repeats_total",
        "counter",
        "Findings that `record` folded into a recent incident.",
        ("kind",),
        _of_recorder(lambda recorder: _by_finding(recorder.folded)),
    ),
    Metric(
        "raft_dissect_ring_bytes",
        "gauge",
        "Disk space of `record`'s ring.",
        (),
        _of_recorder(lambda recorder: [((), recorder.ring_bytes)]),
    ),
    Metric(
        "raft_dissect_ring_seconds",
        "gauge",
        "Time covered by `record`'s ring.",
        (),
        _of_recorder(lambda recorder: [((), recorder.ring_seconds)]),
    ),
    Metric(
        "raft_dissect_ring_writing",
        "gauge",
        "1 while `record` writes, 0 while its disk is full or failing.",
        (),
        _of_recorder(lambda recorder: [((), recorder.is_writing)]),
    ),
    Metric(
        "raft_dissect_build_info",
        "gauge",
        "Always 1.",
        ("version",),
        lambda _: [((__version__,), 1)],
    ),
)
