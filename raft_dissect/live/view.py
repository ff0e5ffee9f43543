"""The interface between the live loop and its views: events, findings, messages, and the state at each tick."""

from __future__ import annotations

from collections import Counter
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from raft_dissect.audit import AuditFinding
    from raft_dissect.audit.builder import Whereabouts
    from raft_dissect.capture.interfaces import SourceStatistics
    from raft_dissect.clients import Statement
    from raft_dissect.cluster.facts import Snapshot as Facts
    from raft_dissect.cluster.state.server_states import ClusterState
    from raft_dissect.events import ClusterEvent
    from raft_dissect.live.availability import Availability
    from raft_dissect.report.names import ServerNames
    from raft_dissect.results.condition import Condition
    from raft_dissect.values import Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.clients import ClientGap


class SnapshotInFlight(NamedTuple):
    fact: Facts
    """The snapshot's sender, receiver, last index, size and first packet."""
    stream: Stream
    received: int
    """Bytes of its data transferred so far, including those missing from the capture."""
    last_ns: int
    """The time of its latest packet."""

    @property
    def bytes_per_second(self) -> int | None:
        """The mean transfer rate; None if only one packet has been seen."""
        seconds = (self.last_ns - self.fact.started.time_ns) / 1e9
        return round(self.received / seconds) if seconds > 0 else None


class LiveState(NamedTuple):
    now_ns: int
    """The time of the tick, in nanoseconds since the epoch."""
    begun_ns: int
    clusters: tuple[ClusterState, ...]
    """The decoded clusters, or else the estimated ones. Except in the final state, it requires `wants_state`."""
    sources: Sequence[SourceStatistics]
    packets: int
    """The number of packets. This and all other counts are totals since the start of the capture."""
    bytes: int
    happened: Counter[str]
    """The number of events of each kind."""
    findings: Counter[tuple[str, str]]
    """The number of audit findings by rule and verdict."""
    gaps: int
    late_seconds: float
    """How far the analysis lags behind the capture; 0 for a file."""
    arriving: tuple[SnapshotInFlight, ...]
    tls_ports: Sequence[int] = ()
    """The ports that carry TLS, as long as no Raft has been found."""
    conditions: Mapping[int, Condition] = MappingProxyType({})
    """Each cluster's condition by cluster number, at most a second old. Absent until the cluster's first message."""
    estimated: bool = False
    """Whether no Raft message could be read, so that `clusters` are estimated."""
    availability: Mapping[int, Availability] = MappingProxyType({})
    """Each cluster as the watched server sees it, with the same keys as `conditions`."""

    @property
    def messages(self) -> Counter[str]:
        found: Counter[str] = Counter()
        for cluster in self.clusters:
            for traffic in cluster.traffic:
                found.update(traffic.messages)
        return found


class View:
    """Receives the results of the live loop. Its methods block the loop, so overrides must return quickly."""

    wants_messages = False
    """Whether `batch` is called."""
    wants_statements = False
    """Whether `executed` and `missed` are called."""
    wants_state = True
    """Whether `LiveState.clusters` is needed at each tick; the final state always has it."""
    names: ServerNames | None = None
    """The view's server names, which the loop updates before it calls `happened` and `found`."""

    def begin(self, whereabouts: Callable[[Stream], Whereabouts | None]) -> None:
        """Called first. `whereabouts` returns a stream's cluster and ends; call it only from the loop's thread."""

    def batch(self, batch: MessageBatch) -> None:
        """Called with new messages. The batch is valid until this returns."""

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        """Called with events as soon as they are certain."""

    def executed(self, statements: Sequence[Statement]) -> None:
        """Called with the statements of dqlite's clients, a few seconds after they ran."""

    def missed(self, gaps: Sequence[ClientGap]) -> None:
        """Called when client traffic is missing from the capture, so that statements may be lost."""

    def found(self, finding: AuditFinding) -> None:
        """Called once for each audit finding."""

    def tick(self, snapshot: LiveState) -> None:
        """Called at each tick, that is, every 100 ms of capture time."""

    def finish(self, snapshot: LiveState) -> None:
        """Called with the final state, after the last packet."""
