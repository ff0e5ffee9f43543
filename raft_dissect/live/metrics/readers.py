"""The functions that read each metric's series from the state of one scrape."""

from __future__ import annotations

from collections import Counter
from itertools import product
from typing import TYPE_CHECKING, get_args

from raft_dissect.audit import RULES
from raft_dissect.cluster.facts import AbsenceKind
from raft_dissect.cluster.state.health import HealthState
from raft_dissect.diagnosis.kinds import KINDS as FINDING_KINDS
from raft_dissect.events import KINDS
from raft_dissect.live.availability import Availability
from raft_dissect.live.metrics.clients import OUTCOMES
from raft_dissect.live.metrics.known import MAX_SERVERS
from raft_dissect.report.names import ServerNames

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from raft_dissect.capture.interfaces import SourceStatistics
    from raft_dissect.cluster.state.server_states import ClusterState, ServerState
    from raft_dissect.live.metrics.clients import ClientsKnown
    from raft_dissect.live.metrics.known import RecorderState, ScrapeState
    from raft_dissect.results.condition import Condition
    from raft_dissect.util.percentiles import Cumulated

    Labels = tuple[str, ...]
    Sample = tuple[Labels, float]
    Series = tuple[Labels, Cumulated]

STATES = ("leader", "follower", "candidate", "unknown")


def unlabelled(value: Callable[[ScrapeState], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    """Return a reader for a metric without labels, which has no series while its value is None."""

    def read(known: ScrapeState) -> Iterator[Sample]:
        found = value(known)
        if found is not None:
            yield (), found

    return read


def of_recorder(samples: Callable[[RecorderState], Iterable[Sample]]) -> Callable[[ScrapeState], Iterable[Sample]]:
    """A metric that is exported only by the `record` command."""
    return lambda known: () if known.recorder is None else samples(known.recorder)


def by_finding(counts: Mapping[str, int]) -> Iterator[Sample]:
    """Export a series for every kind from the start, so that `increase()` detects the first occurrence."""
    return (((name,), counts.get(name, 0)) for name, kind in FINDING_KINDS.items() if not kind.of_capture)


def of_clusters(value: Callable[[ClusterState], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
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


def of_availability(value: Callable[[Availability], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    """Return a reader that yields a series for each cluster for which the value is known."""

    def read(known: ScrapeState) -> Iterator[Sample]:
        for cluster in known.clusters:
            found = value(known.availability.get(cluster.number, Availability()))
            if found is not None:
                yield (label_of(cluster),), found

    return read


def health(known: ScrapeState) -> Iterator[Sample]:
    for (cluster, condition), state in product(_conditions(known), get_args(HealthState)):
        yield (label_of(cluster), state), condition.state == state


def writes_succeed(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        if condition.writes_succeed is not None:
            yield (label_of(cluster),), condition.writes_succeed


def is_estimated(known: ScrapeState) -> Iterator[Sample]:
    return (((label_of(cluster),), known.estimated) for cluster in known.clusters)


def ongoing_findings(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        found = Counter({name: 0 for name, kind in FINDING_KINDS.items() if kind.tracks_end})
        found.update(finding.kind for finding in condition.findings)
        for kind, count in found.items():
            yield (label_of(cluster), kind), count


def missing_servers(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        absent = {(absence.server, absence.kind) for absence in condition.absences}
        for server, kind in product(cluster.servers, get_args(AbsenceKind)):
            yield (label_of(cluster), str(server.name), kind), (server.name, kind) in absent


def leaderships(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        counts = (known.counts.get((kind, cluster.number, ()), 0) for kind in ("leader", "leader_estimated"))
        yield (label_of(cluster),), sum(counts)


def of_servers(value: Callable[[ServerState, ScrapeState], float | None]) -> Callable[[ScrapeState], Iterator[Sample]]:
    def read(known: ScrapeState) -> Iterator[Sample]:
        for cluster in known.clusters:
            for server in cluster.servers:
                found = value(server, known)
                if found is not None:
                    yield (label_of(cluster), str(server.name)), found

    return read


def event_count(kind: str, *begin: Labels) -> Callable[[ScrapeState], Iterator[Sample]]:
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


def statements(known: ScrapeState) -> Iterator[Sample]:
    if known.clients is not None:
        for outcome in OUTCOMES:
            yield (outcome,), known.clients.outcomes.get(outcome, 0)


def client_histograms(
    part: Callable[[ClientsKnown], Mapping[str, Cumulated]],
) -> Callable[[ScrapeState], Iterator[Series]]:
    def read(known: ScrapeState) -> Iterator[Series]:
        for name, found in part(known.clients).items() if known.clients is not None else ():
            yield (name,), found

    return read


def age(at_ns: int | None, known: ScrapeState) -> float | None:
    return None if at_ns is None else max(known.now_ns - at_ns, 0) / 1e9


def server_infos(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for server in cluster.servers:
            role = "unknown" if server.role is None else str(server.role)
            yield (label_of(cluster), str(server.name), server.address, role), 1


def member_infos(known: ScrapeState) -> Iterator[Sample]:
    for cluster, condition in _conditions(known):
        names = ServerNames(known.names).learn((server.name, [server.address]) for server in cluster.servers)
        for row in condition.table[:MAX_SERVERS]:
            cells = (row.server, names.short(row.server), row.address, row.id, row.role)
            yield (label_of(cluster), *("" if cell is None else str(cell) for cell in cells)), 1


def server_states(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for server, state in product(cluster.servers, STATES):
            yield (label_of(cluster), str(server.name), state), server.state == state


def server_counts(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        yield (label_of(cluster),), known.servers[cluster.number]


def message_counts(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for traffic in cluster.traffic:
            for name, times in traffic.messages.items():
                yield (label_of(cluster), str(traffic.sender), str(traffic.receiver), name), times


def message_bytes(known: ScrapeState) -> Iterator[Sample]:
    for cluster in known.clusters:
        for traffic in cluster.traffic:
            yield (label_of(cluster), str(traffic.sender), str(traffic.receiver)), traffic.bytes


def event_totals(known: ScrapeState) -> Iterator[Sample]:
    happened = known.snapshot.happened if known.snapshot is not None else {}
    return (((kind,), happened.get(kind, 0)) for kind in KINDS)


def audit_findings(known: ScrapeState) -> Iterator[Sample]:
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


def of_sources(value: Callable[[SourceStatistics], int]) -> Callable[[ScrapeState], Iterable[Sample]]:
    """Return a reader that yields a series for each source. Sources with the same name are summed."""

    def read(known: ScrapeState) -> Iterable[Sample]:
        found: Counter[Labels] = Counter()
        for source in known.snapshot.sources if known.snapshot is not None else ():
            found[(source.name,)] += value(source)
        return found.items()

    return read


def acknowledgement_latencies(known: ScrapeState) -> Iterator[Series]:
    for cluster in known.clusters:
        for leader, follower in sorted(_shown_pairs(cluster)):
            waited = known.acknowledged.get((cluster.number, leader, follower))
            if waited is not None:
                yield (label_of(cluster), leader, follower), waited


def commit_latencies(known: ScrapeState) -> Iterator[Series]:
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
