"""The source of the metrics: an immutable copy of the state at the last tick, which other threads can read."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Hashable, Iterable, Mapping

    from raft_dissect.cluster.state.server_states import ClusterState, ServerState
    from raft_dissect.live.metrics.clients import ClientsKnown
    from raft_dissect.live.metrics.counts import Key
    from raft_dissect.live.view import LiveState
    from raft_dissect.results.condition import Condition
    from raft_dissect.util.percentiles import Cumulated, Histogram

    Acknowledged = Mapping[tuple[int, str, str], Cumulated]
    Committed = Mapping[tuple[int, str], Cumulated]

GONE_NS = 600_000_000_000
"""The series of a server that is not in the current configuration are removed after this long without traffic."""
MAX_SERVERS = 100
"""The maximum number of servers per cluster for which series are exported."""
MAX_CLUSTERS = 32


class RecorderState(NamedTuple):
    """The metrics that only the `record` command has."""

    incidents: Mapping[str, int]
    """The number of incidents, by kind of trigger."""
    folded: Mapping[str, int]
    """The number of findings that repeated a recent incident, by kind."""
    ring_bytes: int
    ring_seconds: float
    is_writing: bool
    idle_seconds: float
    """The time since the latest packet that was stored, or since the start."""


class TickState(NamedTuple):
    """An immutable copy of the state at a tick."""

    snapshot: LiveState | None
    """None before the first tick."""
    counts: Mapping[Key, int]
    acknowledged: Acknowledged
    """Response times in nanoseconds, by cluster, leader and follower."""
    committed: Committed
    """Commit latencies in nanoseconds, by cluster and leader."""
    is_over: bool
    """Whether the capture has ended."""
    clients: ClientsKnown | None = None
    """None unless client traffic is captured."""
    recorder: RecorderState | None = None


class ScrapeState:
    """The state for one scrape: a `TickState`, limited to the clusters and servers for which series are exported."""

    def __init__(
        self, tick: TickState, now_ns: int | None, rules_off: Collection[str], names: Mapping[str, str]
    ) -> None:
        """`now_ns` is the current time in nanoseconds since the epoch; None uses the capture time."""
        self.snapshot, self.counts, self.acknowledged, self.committed, self.is_over, self.clients, self.recorder = tick
        self.rules_off, self.names = rules_off, names
        clusters = () if tick.snapshot is None else tick.snapshot.clusters[:MAX_CLUSTERS]
        tick_ns, begun_ns = (0, 0) if tick.snapshot is None else (tick.snapshot.now_ns, tick.snapshot.begun_ns)
        self.now_ns = tick_ns if now_ns is None else now_ns
        self.conditions = {} if tick.snapshot is None else tick.snapshot.conditions
        """By cluster number, like `availability`."""
        self.availability = {} if tick.snapshot is None else tick.snapshot.availability
        self.estimated = tick.snapshot is not None and tick.snapshot.estimated
        self.servers = {cluster.number: len(cluster.servers) for cluster in clusters}
        """The total number of servers, by cluster number."""
        self.clusters = tuple(
            _shown(cluster, self.conditions.get(cluster.number), tick_ns, begun_ns) for cluster in clusters
        )
        """The clusters, limited to the servers for which series are exported."""


def _shown(cluster: ClusterState, condition: Condition | None, now_ns: int, begun_ns: int) -> ClusterState:
    """Return a cluster without its departed servers. If too many remain, omit the least important ones.

    A missing server has not departed: its alert must not resolve just because the outage is long.
    """
    missing = set() if condition is None else {absence.server for absence in condition.absences}

    def is_member(server: ServerState) -> bool:
        return server.role is not None or server.name in missing

    def alive_ns(server: ServerState) -> int:
        return max(server.seen_ns or 0, server.last_message_ns or 0, begun_ns)

    def weight(server: ServerState) -> tuple[bool, bool, int]:
        return is_member(server), isinstance(server.name, int), alive_ns(server)

    here = [server for server in cluster.servers if is_member(server) or now_ns - alive_ns(server) < GONE_NS]
    most = set(sorted(here, key=weight, reverse=True)[:MAX_SERVERS])
    names = {server.name for server in most}
    return cluster._replace(
        servers=tuple(server for server in here if server in most),
        pairs=tuple(pair for pair in cluster.pairs if {pair.leader, pair.follower} <= names),
        traffic=tuple(traffic for traffic in cluster.traffic if {traffic.sender, traffic.receiver} <= names),
    )


class Waits:
    """Converts histograms to fixed buckets, and caches those that have not changed since the last tick."""

    def __init__(self, bounds: Iterable[float]) -> None:
        """`bounds` are the upper bounds of the buckets, in seconds."""
        self._bounds = [bound * 1e9 for bound in bounds]
        self._known: dict[Hashable, tuple[list[Histogram], Cumulated]] = {}

    def cumulated[K: Hashable](self, histograms: Iterable[tuple[K, Histogram]]) -> dict[K, Cumulated]:
        """Return the sum of each key's histograms. A server has several histograms if its name has changed."""
        found: defaultdict[K, list[Histogram]] = defaultdict(list)
        for key, histogram in histograms:
            found[key].append(histogram)
        known = self._known
        self._known = {key: (parts, self._sum(parts, known.get(key))) for key, parts in found.items()}
        return {key: self._known[key][1] for key in found}

    def _sum(self, parts: list[Histogram], known: tuple[list[Histogram], Cumulated] | None) -> Cumulated:
        if known is not None and known[0] == parts and known[1].samples == sum(part.samples for part in parts):
            return known[1]
        first, *others = (part.cumulated(self._bounds) for part in parts)
        for other in others:
            first = first.plus(other)
        return first
