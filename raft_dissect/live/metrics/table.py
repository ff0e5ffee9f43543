"""The metrics: one declarative table, from which they are collected and documented."""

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
    from raft_dissect.live.metrics.known import Known, RecorderState
    from raft_dissect.results.condition import Condition
    from raft_dissect.util.percentiles import Cumulated

    Labels = tuple[str, ...]
    Sample = tuple[Labels, float]
    Series = tuple[Labels, Cumulated]

BUCKETS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of the buckets of histograms, in seconds; the last bucket has none."""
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
    read: Callable[[Known], Iterable[Sample]]
    """Gives the values of the labels with the value of each series."""


class HistogramMetric(NamedTuple):
    """One histogram in the buckets of `BUCKETS`."""

    name: str
    help: str
    labels: Labels
    read: Callable[[Known], Iterable[Series]]
    """Gives the values of the labels with what was counted; nanoseconds."""
    type: Literal["histogram"] = "histogram"


def _one(value: Callable[[Known], float | None]) -> Callable[[Known], Iterator[Sample]]:
    """A metric without labels; no series while there is no value."""

    def read(known: Known) -> Iterator[Sample]:
        found = value(known)
        if found is not None:
            yield (), found

    return read


def _of_recorder(samples: Callable[[RecorderState], Iterable[Sample]]) -> Callable[[Known], Iterable[Sample]]:
    """A metric that has series only under `record`."""
    return lambda known: () if known.recorder is None else samples(known.recorder)


def _by_finding(counts: Mapping[str, int]) -> Iterator[Sample]:
    """Every kind has a series from the start, so that `increase()` sees its first occurrence."""
    return (((name,), counts.get(name, 0)) for name, kind in FINDING_KINDS.items() if not kind.of_capture)


def _of_clusters(value: Callable[[ClusterState], float | None]) -> Callable[[Known], Iterator[Sample]]:
    def read(known: Known) -> Iterator[Sample]:
        for cluster in known.clusters:
            found = value(cluster)
            if found is not None:
                yield (label_of(cluster),), found

    return read


def _conditions(known: Known) -> Iterator[tuple[ClusterState, Condition]]:
    for cluster in known.clusters:
        if cluster.number in known.conditions:
            yield cluster, known.conditions[cluster.number]


def _of_voters(value: Callable[[Quorum], float | None]) -> Callable[[Known], Iterator[Sample]]:
    """A metric with a series for each cluster whose state is known."""

    def read(known: Known) -> Iterator[Sample]:
        for cluster, condition in _conditions(known):
            found = None if condition.members is None or condition.state == "unknown" else value(condition.members)
            if found is not None:
                yield (label_of(cluster),), found

    return read


def _has_leader(known: Known) -> Iterator[Sample]:
    """An unknown value has no series, because 0 would report an outage."""
    for cluster, condition in _conditions(known):
        if condition.leader is not None or condition.state == "no_leader":
            yield (label_of(cluster),), condition.leader is not None


def _health(known: Known) -> Iterator[Sample]:
    for (cluster, condition), state in product(_conditions(known), get_args(HealthState)):
        yield (label_of(cluster), state), condition.state == state


def _writes_succeed(known: Known) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        if condition.writes_succeed is not None:
            yield (label_of(cluster),), condition.writes_succeed


def _estimated(known: Known) -> Iterator[Sample]:
    return (((label_of(cluster),), known.estimated) for cluster in known.clusters)


def _lasting(known: Known) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        found = Counter({name: 0 for name, kind in FINDING_KINDS.items() if kind.tracks_end})
        found.update(finding.kind for finding in condition.findings)
        for kind, count in found.items():
            yield (label_of(cluster), kind), count


def _missing(known: Known) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        absent = {(absence.server, absence.kind) for absence in condition.absences}
        for server, kind in product(cluster.servers, get_args(AbsenceKind)):
            yield (label_of(cluster), str(server.name), kind), (server.name, kind) in absent


def _leaderships(known: Known) -> Iterator[Sample]:
    for cluster in known.clusters:
        counts = (known.counts.get((kind, cluster.number, ()), 0) for kind in ("leader", "leader_estimated"))
        yield (label_of(cluster),), sum(counts)


def _of_servers(value: Callable[[ServerState, Known], float | None]) -> Callable[[Known], Iterator[Sample]]:
    def read(known: Known) -> Iterator[Sample]:
        for cluster in known.clusters:
            for server in cluster.servers:
                found = value(server, known)
                if found is not None:
                    yield (label_of(cluster), str(server.name)), found

    return read


def _counted(kind: str, *begin: Labels) -> Callable[[Known], Iterator[Sample]]:
    """A metric that counts events; the series that can be foreseen begin with 0, so that the first one shows.

    An estimated cluster has no series, because these events cannot be seen in it.
    """

    def read(known: Known) -> Iterator[Sample]:
        for cluster in () if known.estimated else known.clusters:
            found = dict.fromkeys(begin, 0)
            found |= {key[2]: times for key, times in known.counts.items() if key[:2] == (kind, cluster.number)}
            for labels, times in found.items():
                yield (label_of(cluster), *labels), times

    return read


def _statements(known: Known) -> Iterator[Sample]:
    if known.clients is not None:
        for outcome in OUTCOMES:
            yield (outcome,), known.clients.outcomes.get(outcome, 0)


def _spread(part: Callable[[ClientsKnown], Mapping[str, Cumulated]]) -> Callable[[Known], Iterator[Series]]:
    def read(known: Known) -> Iterator[Series]:
        for name, found in part(known.clients).items() if known.clients is not None else ():
            yield (name,), found

    return read


def _age(at_ns: int | None, known: Known) -> float | None:
    return None if at_ns is None else max(known.now_ns - at_ns, 0) / 1e9


def _infos(known: Known) -> Iterator[Sample]:
    for cluster in known.clusters:
        for server in cluster.servers:
            role = "unknown" if server.role is None else str(server.role)
            yield (label_of(cluster), str(server.name), server.address, role), 1


def _states(known: Known) -> Iterator[Sample]:
    for cluster in known.clusters:
        for server, state in product(cluster.servers, STATES):
            yield (label_of(cluster), str(server.name), state), server.state == state


def _servers(known: Known) -> Iterator[Sample]:
    for cluster in known.clusters:
        yield (label_of(cluster),), known.servers[cluster.number]


def _messages(known: Known) -> Iterator[Sample]:
    for cluster in known.clusters:
        for one in cluster.traffic:
            for name, times in one.messages.items():
                yield (label_of(cluster), str(one.sender), str(one.receiver), name), times


def _message_bytes(known: Known) -> Iterator[Sample]:
    for cluster in known.clusters:
        for one in cluster.traffic:
            yield (label_of(cluster), str(one.sender), str(one.receiver)), one.bytes


def _events(known: Known) -> Iterator[Sample]:
    happened = known.snapshot.happened if known.snapshot is not None else {}
    return (((kind,), happened.get(kind, 0)) for kind in KINDS)


def _findings(known: Known) -> Iterator[Sample]:
    """Rules that are not asked have no series, for 0 would say that they hold."""
    found: dict[Labels, int] = {}
    for rule in RULES:
        if rule.id not in known.rules_off:
            verdicts = ("violation", "suspect") if rule.severity == "error" else ("observation",)
            found |= dict.fromkeys(product([rule.id], verdicts), 0)
    if known.snapshot is not None:
        for key, times in known.snapshot.findings.items():
            found[key] = times
    return iter(found.items())


def _of_sources(value: Callable[[SourceStatistics], int]) -> Callable[[Known], Iterable[Sample]]:
    """A metric with a series for each interface or file; one that is given twice counts twice."""

    def read(known: Known) -> Iterable[Sample]:
        found: Counter[Labels] = Counter()
        for source in known.snapshot.sources if known.snapshot is not None else ():
            found[(source.name,)] += value(source)
        return found.items()

    return read


def _acknowledged(known: Known) -> Iterator[Series]:
    for cluster in known.clusters:
        for leader, follower in sorted(_shown_pairs(cluster)):
            waited = known.acknowledged.get((cluster.number, leader, follower))
            if waited is not None:
                yield (label_of(cluster), leader, follower), waited


def _committed(known: Known) -> Iterator[Series]:
    for cluster in known.clusters:
        for server in cluster.servers:
            waited = known.committed.get((cluster.number, str(server.name)))
            if waited is not None:
                yield (label_of(cluster), str(server.name)), waited


def _shown_pairs(cluster: ClusterState) -> set[tuple[str, str]]:
    return {(str(pair.leader), str(pair.follower)) for pair in cluster.pairs}


def label_of(cluster: ClusterState) -> str:
    """The label of a cluster: they are counted from 1, as in the lines of events."""
    return str(cluster.number + 1)


_CLUSTER = ("cluster",)
_SERVER = ("cluster", "server")

METRICS: tuple[Metric | HistogramMetric, ...] = (
    # The servers
    Metric(
        "raft_dissect_server_info",
        "gauge",
        "1 for each server, with the address that it advertises or speaks from, and its role in the configuration in "
        "force: voter, standby, spare, or unknown where none was seen or it does not stand in it.",
        (*_SERVER, "address", "role"),
        _infos,
    ),
    Metric(
        "raft_dissect_server_state",
        "gauge",
        "1 for what the server is, 0 for the others: leader, follower, candidate, or unknown, as when it was not heard "
        "for 1.5 seconds.",
        (*_SERVER, "state"),
        _states,
    ),
    Metric(
        "raft_dissect_server_missing",
        "gauge",
        "1 while there is evidence that the server is missing in this way, else 0: down, gone, hung, cut_off, "
        "unresponsive. A server that the capture merely does not see is not missing.",
        (*_SERVER, "kind"),
        _missing,
    ),
    Metric(
        "raft_dissect_server_term",
        "gauge",
        "The highest term that the server has proven.",
        _SERVER,
        _of_servers(lambda server, _: server.term),
    ),
    Metric(
        "raft_dissect_server_last_index",
        "gauge",
        "Index of the last entry that the server is known to have.",
        _SERVER,
        _of_servers(lambda server, _: server.last_index),
    ),
    Metric(
        "raft_dissect_server_commit_index",
        "gauge",
        "Index of the last entry that the server knows to be committed.",
        _SERVER,
        _of_servers(lambda server, _: server.commit),
    ),
    Metric(
        "raft_dissect_server_lag_entries",
        "gauge",
        "Entries that the leader has sent to anybody and that the server does not have yet; no series for the leader.",
        _SERVER,
        _of_servers(lambda server, _: server.behind),
    ),
    Metric(
        "raft_dissect_server_heartbeat_age_seconds",
        "gauge",
        "Time since a leader last sent anything to the server; for the leader, since it last sent anything to anybody.",
        _SERVER,
        _of_servers(lambda server, known: _age(server.heard_ns, known)),
    ),
    Metric(
        "raft_dissect_server_seen_age_seconds",
        "gauge",
        "Time since the server was last seen to send anything, or to try to connect to another one.",
        _SERVER,
        _of_servers(lambda server, known: _age(server.seen_ns, known)),
    ),
    # The clusters
    Metric(
        "raft_dissect_clusters",
        "gauge",
        "Clusters that are known, including those beyond the limit that have no series.",
        (),
        _one(lambda known: None if known.snapshot is None else len(known.snapshot.clusters)),
    ),
    Metric(
        "raft_dissect_cluster_servers",
        "gauge",
        "Servers of the cluster that are known, including those that have no series.",
        _CLUSTER,
        _servers,
    ),
    Metric(
        "raft_dissect_cluster_has_leader",
        "gauge",
        "1 if the cluster has a leader, 0 if it has none; no series while the capture shows neither.",
        _CLUSTER,
        _has_leader,
    ),
    Metric(
        "raft_dissect_cluster_health",
        "gauge",
        "1 for the state that the command health reports, 0 for the others: healthy, degraded, no_leader, unknown.",
        (*_CLUSTER, "state"),
        _health,
    ),
    Metric(
        "raft_dissect_cluster_writes_succeed",
        "gauge",
        "1 if a write succeeded in the last 15 s, 0 if writes fail or there is no leader. No series while unknown.",
        _CLUSTER,
        _writes_succeed,
    ),
    Metric(
        "raft_dissect_cluster_findings",
        "gauge",
        "Warnings and problems of the report that still last, by the kind of their root cause.",
        (*_CLUSTER, "kind"),
        _lasting,
    ),
    Metric(
        "raft_dissect_cluster_estimated",
        "gauge",
        "1 if no Raft message of the cluster can be read, so that its state is estimated from TLS records and failed "
        "connections; else 0.",
        _CLUSTER,
        _estimated,
    ),
    Metric(
        "raft_dissect_cluster_voters",
        "gauge",
        "Voters of the cluster, or where no configuration was seen, the servers that take part; no series while the "
        "capture does not show whether they are there.",
        _CLUSTER,
        _of_voters(lambda members: len(members.voters)),
    ),
    Metric(
        "raft_dissect_cluster_voters_up",
        "gauge",
        "Voters of the cluster that lead or follow the leader, or that are there while nobody leads.",
        _CLUSTER,
        _of_voters(lambda members: members.up),
    ),
    Metric(
        "raft_dissect_cluster_may_fail",
        "gauge",
        "How many more voters may fail before the cluster stops; no series while it is not known who votes.",
        _CLUSTER,
        _of_voters(lambda members: members.may_fail),
    ),
    Metric(
        "raft_dissect_cluster_term",
        "gauge",
        "The highest term that any server of the cluster has proven.",
        _CLUSTER,
        _of_clusters(lambda cluster: cluster.term),
    ),
    # What happened
    Metric(
        "raft_dissect_elections_total",
        "counter",
        "Rounds in which a server asked for votes, or for pre-votes.",
        (*_CLUSTER, "kind"),
        _counted("election_begun", ("vote",), ("pre_vote",)),
    ),
    Metric(
        "raft_dissect_elections_ended_total",
        "counter",
        "Rounds of votes or of pre-votes that have ended, by outcome: won, lost, split, abandoned.",
        (*_CLUSTER, "kind", "outcome"),
        _counted("election_ended", *product(("vote", "pre_vote"), ("won", "lost", "split", "abandoned"))),
    ),
    Metric(
        "raft_dissect_leaderships_total",
        "counter",
        "Terms in which a leader was seen; in an estimated cluster, times that a server seemed to begin leading.",
        _CLUSTER,
        _leaderships,
    ),
    Metric(
        "raft_dissect_rejections_total",
        "counter",
        "Requests that were rejected, by kind (append_entries, request_vote, pre_vote, install_snapshot) and reason.",
        (*_CLUSTER, "kind", "reason"),
        _counted("rejection", *((kind, reason) for kind, reasons in _REFUSALS.items() for reason in reasons)),
    ),
    Metric(
        "raft_dissect_snapshots_total",
        "counter",
        "Snapshots that a leader began to send.",
        _CLUSTER,
        _counted("snapshot_begun", ()),
    ),
    Metric(
        "raft_dissect_snapshot_bytes_total",
        "counter",
        "Size of the snapshots that were sent completely.",
        _CLUSTER,
        _counted("snapshot_sent", ()),
    ),
    Metric(
        "raft_dissect_snapshots_ended_total",
        "counter",
        "Snapshots by their outcome: installed, already_had, refused, cut, unanswered.",
        (*_CLUSTER, "outcome"),
        _counted("snapshot_ended", ("installed",), ("already_had",), ("refused",), ("cut",), ("unanswered",)),
    ),
    Metric(
        "raft_dissect_transfers_ended_total",
        "counter",
        "Transfers of leadership by their outcome: done, ignored, failed.",
        (*_CLUSTER, "outcome"),
        _counted("transfer_ended", ("done",), ("ignored",), ("failed",)),
    ),
    Metric(
        "raft_dissect_events_total",
        "counter",
        "Events in all clusters, by the kinds that the command events prints.",
        ("kind",),
        _events,
    ),
    Metric(
        "raft_dissect_audit_findings_total",
        "counter",
        "Findings of the audit, by rule and verdict: violation, suspect, observation. Rules that are switched off have "
        "no series.",
        ("rule", "verdict"),
        _findings,
    ),
    # What was sent
    Metric(
        "raft_dissect_messages_total",
        "counter",
        "Messages from one server to another.",
        (*_CLUSTER, "sender", "receiver", "message"),
        _messages,
    ),
    Metric(
        "raft_dissect_message_bytes_total",
        "counter",
        "Size of all messages from one server to another.",
        (*_CLUSTER, "sender", "receiver"),
        _message_bytes,
    ),
    HistogramMetric(
        "raft_dissect_acknowledge_seconds",
        "Time from a request of the leader to the follower's answer, as seen where the packets were captured.",
        (*_CLUSTER, "leader", "follower"),
        _acknowledged,
    ),
    HistogramMetric(
        "raft_dissect_commit_seconds",
        "Lower bound of the commit latency, from when the leader first sent an entry; like commit_at_least_seconds in "
        "the report. The commit may have happened later, up to the leader's next message.",
        (*_CLUSTER, "leader"),
        _committed,
    ),
    # Clients
    Metric(
        "raft_dissect_statements_total",
        "counter",
        "SQL statements of dqlite's clients by outcome: done, failed, locked, interrupted, unanswered. They are "
        "counted some seconds later.",
        ("outcome",),
        _statements,
    ),
    HistogramMetric(
        "raft_dissect_statement_seconds",
        "From the request of a client to the response, by kind: change, query, other.",
        ("kind",),
        _spread(lambda clients: clients.took),
    ),
    HistogramMetric(
        "raft_dissect_change_wait_seconds",
        "What changes have waited for: their execution, the followers that stored them, the leader after that.",
        ("part",),
        _spread(lambda clients: clients.waited),
    ),
    Metric(
        "raft_dissect_change_bytes_total",
        "counter",
        "Bytes of entries that changes of clients made leaders replicate.",
        (),
        _one(lambda known: None if known.clients is None else known.clients.bytes),
    ),
    # The capture
    Metric(
        "raft_dissect_packets_total",
        "counter",
        "Packets that were analyzed.",
        (),
        _one(lambda known: 0 if known.snapshot is None else known.snapshot.packets),
    ),
    Metric(
        "raft_dissect_packet_bytes_total",
        "counter",
        "Bytes that were captured of the analyzed packets.",
        (),
        _one(lambda known: 0 if known.snapshot is None else known.snapshot.bytes),
    ),
    Metric(
        "raft_dissect_received_packets_total",
        "counter",
        "Packets that came from an interface or file.",
        ("interface",),
        _of_sources(lambda source: source.received),
    ),
    Metric(
        "raft_dissect_dropped_packets_total",
        "counter",
        "Packets that the kernel dropped because its ring was full.",
        ("interface",),
        _of_sources(lambda source: source.dropped),
    ),
    Metric(
        "raft_dissect_gaps_total",
        "counter",
        "Gaps in the streams of Raft, where bytes are missing from the capture.",
        (),
        _one(lambda known: 0 if known.snapshot is None else known.snapshot.gaps),
    ),
    Metric(
        "raft_dissect_capturing",
        "gauge",
        "1 while packets may come, 0 at the end of the capture.",
        (),
        _one(lambda known: not known.is_over),
    ),
    Metric(
        "raft_dissect_last_update_timestamp_seconds",
        "gauge",
        "Capture time up to which these metrics are complete, in seconds since the epoch.",
        (),
        _one(lambda known: None if known.snapshot is None else known.snapshot.now_ns / 1e9),
    ),
    Metric(
        "raft_dissect_late_seconds",
        "gauge",
        "How far the analysis is behind the present: about 0.1 if it keeps up, more if packets come too fast; 0 if "
        "they come from a file.",
        (),
        _one(lambda known: _age(None if known.snapshot is None else known.snapshot.now_ns, known)),
    ),
    Metric(
        "raft_dissect_incidents_total",
        "counter",
        "Incidents that `record` has opened, by the kind of the finding that triggered them.",
        ("kind",),
        _of_recorder(lambda recorder: _by_finding(recorder.incidents)),
    ),
    Metric(
        "raft_dissect_incident_repeats_total",
        "counter",
        "Findings that `record` has folded into an incident of the last hour, by kind.",
        ("kind",),
        _of_recorder(lambda recorder: _by_finding(recorder.folded)),
    ),
    Metric(
        "raft_dissect_ring_bytes",
        "gauge",
        "Disk space that the ring of `record` occupies.",
        (),
        _of_recorder(lambda recorder: [((), recorder.ring_bytes)]),
    ),
    Metric(
        "raft_dissect_ring_seconds",
        "gauge",
        "Recorded time that the ring of `record` holds.",
        (),
        _of_recorder(lambda recorder: [((), recorder.ring_seconds)]),
    ),
    Metric(
        "raft_dissect_ring_writing",
        "gauge",
        "1 while `record` writes its ring, 0 while it is paused by a full or failing disk.",
        (),
        _of_recorder(lambda recorder: [((), recorder.is_writing)]),
    ),
    Metric(
        "raft_dissect_build_info",
        "gauge",
        "1, with the version of raft-dissect.",
        ("version",),
        lambda _: [((__version__,), 1)],
    ),
)
