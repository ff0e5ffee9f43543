"""What a view of live traffic is told: events, findings, messages, and at each beat the present state."""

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
    from raft_dissect.report.names import ServerNames
    from raft_dissect.results.condition import Condition
    from raft_dissect.values import Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.clients import ClientGap


class SnapshotInFlight(NamedTuple):
    fact: Facts
    """Who sends it to whom, up to which index, how large it is, and when its first packet came."""
    stream: Stream
    received: int
    """Bytes of its data that have passed, those that the capture lacks included."""
    last_ns: int
    """Time of the last packet that brought some of them."""

    @property
    def bytes_per_second(self) -> int | None:
        """None as long as only the first packet came."""
        seconds = (self.last_ns - self.fact.started.time_ns) / 1e9
        return round(self.received / seconds) if seconds > 0 else None


class LiveState(NamedTuple):
    now_ns: int
    """The time of the beat, in nanoseconds since the epoch."""
    begun_ns: int
    clusters: tuple[ClusterState, ...]
    """Those whose messages are decoded, or else the estimated ones. Empty at a beat where no view wants them."""
    sources: Sequence[SourceStatistics]
    packets: int
    """All counts are since the beginning."""
    bytes: int
    happened: Counter[str]
    """Events by their kind."""
    findings: Counter[tuple[str, str]]
    """Findings of the audit by rule and verdict."""
    gaps: int
    late_seconds: float
    """How far the analysis is behind the packets; 0 where they come from a file."""
    arriving: tuple[SnapshotInFlight, ...]
    tls_ports: Sequence[int] = ()
    """Ports that carry TLS, where no Raft was found: it may be inside."""
    conditions: Mapping[int, Condition] = MappingProxyType({})
    """The condition of each of `clusters` by its number, at most a second old; none before its first message."""
    estimated: bool = False
    """Whether no Raft message could be read, so that `clusters` are estimated."""

    @property
    def messages(self) -> Counter[str]:
        found: Counter[str] = Counter()
        for cluster in self.clusters:
            for traffic in cluster.traffic:
                found.update(traffic.messages)
        return found


class View:
    """Shows what a loop over packets tells; a view overrides what it needs, and returns soon: packets are waiting."""

    wants_messages = False
    """Whether `batch` is to be called."""
    wants_statements = False
    """Whether `executed` and `missed` are to be called."""
    wants_state = True
    """Whether snapshots need their clusters at each beat; without it they have them in the end."""
    names: ServerNames | None = None
    """The view's names of servers, which the loop updates before `happened` and `found`."""

    def begin(self, whereabouts: Callable[[Stream], Whereabouts | None]) -> None:
        """Packets are about to come; `whereabouts` says between whom a stream is, to whoever is called here."""

    def batch(self, batch: MessageBatch) -> None:
        """Messages came; the batch is valid until this returns."""

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        """Something has become certain."""

    def executed(self, statements: Sequence[Statement]) -> None:
        """Clients had these statements executed, some seconds ago."""

    def missed(self, gaps: Sequence[ClientGap]) -> None:
        """Bytes of clients are not in the capture, and perhaps statements."""

    def found(self, finding: AuditFinding) -> None:
        """The audit has found something, once for each finding."""

    def beat(self, snapshot: LiveState) -> None:
        """A tenth of a second of capture time has passed."""

    def finish(self, snapshot: LiveState) -> None:
        """No more packets will come."""
