"""The immutable values that the capture thread builds and the terminal thread draws."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.clients import Waits

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect import wire
    from raft_dissect.capture.interfaces import SourceStatistics
    from raft_dissect.clients.groups import Group
    from raft_dissect.clients.locks import Conflict
    from raft_dissect.cluster.facts import AbsenceKind, ServerName
    from raft_dissect.cluster.state.server_states import State
    from raft_dissect.results.condition import Condition
    from raft_dissect.values import Place


class ServerRow(NamedTuple):
    """The state of one server. Times are in nanoseconds since the epoch."""

    id: ServerName
    name: str
    """The display name, as in all other commands."""
    address: str
    state: State
    role: str | None
    """None if no known configuration contains the server."""
    term: int | None
    last_index: int | None
    commit: int | None
    behind: int | None
    last_message_ns: int | None
    """When the server last sent a message or tried to connect to a peer; None if it never did."""
    ack_seconds: tuple[float, float] | None
    """The p50 and p99 of its response time to the current leader."""
    absence: AbsenceKind | None = None
    """The kind of outage, such as down or hung; None if there is no evidence of an outage."""
    listed_id: int | None = None
    """The id according to the member list."""

    @property
    def id_known(self) -> bool:
        return isinstance(self.id, int) or self.listed_id is not None


class LeaderSpan(NamedTuple):
    """A period with one leader, or with none."""

    begin_ns: int
    """The start of the span, which lasts until the next span begins."""
    leader: ServerName | None
    """None if no leader is known."""
    term: int | None
    is_unknown: bool = False
    """Whether there may have been a leader that the capture does not show."""


class Rates(NamedTuple):
    messages: float | None
    """Messages per second, averaged over five seconds like the other rates; None during the first second."""
    entries: float | None
    """Growth of the commit index per second; None while it is unknown."""
    trend: tuple[float, ...]
    """The message count for each recent second, oldest first."""
    commit_seconds: tuple[float, float] | None
    """The p50 and p99 of a lower bound on commit latency, measured from when the leader first sent an entry."""


class ClusterPicture(NamedTuple):
    key: int
    """Identifies the cluster even when its number changes."""
    parts: frozenset[int]
    """The cluster's key, and the keys of the clusters that were merged into it."""
    number: int
    """The cluster's 0-based index in order of appearance, as used in events."""
    leader: ServerName | None
    term: int | None
    servers: tuple[ServerRow, ...]
    leader_spans: tuple[LeaderSpan, ...]
    """In chronological order; the last span is the current one."""
    rates: Rates
    samples: tuple[SampledMessage, ...] = ()
    """The latest sampled messages, oldest first."""
    condition: Condition | None = None
    """None before the cluster's first message."""
    verdict: str = ""
    """The cluster's state and the recommended action; empty if it is healthy."""
    findings: tuple[tuple[str, str], ...] = ()
    """Severity and text of each open finding."""
    estimated: bool = False
    """Whether the state is estimated, because no Raft message can be decoded."""


class EventLine(NamedTuple):
    """One event or audit finding."""

    serial: int
    cluster: int | None
    """The key of the event's cluster when the event occurred; None if it belongs to no cluster."""
    kind: str
    """The kind of the event, or the level of the finding."""
    time: str
    text: str
    colour: str | None
    place: Place
    """The packet of the last repetition. All fields except `serial` describe the last repetition."""
    times: int = 1
    """Number of consecutive repetitions."""

    @property
    def full_text(self) -> str:
        """The text, prefixed with the number of repetitions if there are any."""
        return self.text if self.times == 1 else f"{self.times:,}x {self.text}"


class SampledMessage(NamedTuple):
    """A sampled message, with everything that its detail page needs."""

    serial: int
    """Its number among all messages, sampled or not."""
    steady: bool
    """Whether the message is a heartbeat or a response that repeats the previous one."""
    place: Place
    stream: int
    source: str
    destination: str
    handshake: str | None
    """The kind of its connection's handshake; None if that was not captured."""
    name: str
    details: str
    colour: str
    term: int | None
    preamble: wire.Preamble
    header: bytes
    """The first `MAX_HEADER` bytes of the header."""
    layout: str | None
    payload_length: int | None
    missing: int | None


MAX_HEADER = 4096


class Ends(NamedTuple):
    """The cluster, sender and receiver of a stream."""

    cluster: int
    sender: ServerName
    receiver: ServerName


class IncomingMessage(NamedTuple):
    """A message whose payload is still being transferred, such as a large snapshot."""

    name: str
    stream: int
    received: int
    size: int
    """Size of the payload in bytes; `received` counts the bytes transferred so far."""
    rate: float | None
    """Mean bytes per second; None if only one packet has been seen."""


class ClientsPicture(NamedTuple):
    """The statement totals of the clients of one cluster."""

    since_ns: int = 0
    """The start of counting, in nanoseconds since the epoch; 0 for the start of the capture."""
    statements: int = 0
    failures: int = 0
    seconds: float = 0.0
    groups: tuple[Group, ...] = ()
    """The most expensive groups of statements that differ only in their values, by total time."""
    kinds: int = 0
    """The total number of groups."""
    changes: int = 0
    """The number of writes whose latency could be broken down into phases."""
    waits: Waits = Waits(0.0, 0.0, 0.0)
    """The total time that those writes spent in each phase."""
    conflicts: tuple[Conflict, ...] = ()
    """The lock holders that blocked other writers, latest first."""
    gaps: int = 0
    """The number of capture gaps that may have affected these clients."""
    lock_wait_seconds: float = 0.0
    """The part of `waits.execution` that writes spent queued behind other writers."""


class Picture(NamedTuple):
    now_ns: int = 0
    """Nanoseconds since the epoch; 0 before the first tick."""
    clusters: tuple[ClusterPicture, ...] = ()
    sources: Sequence[SourceStatistics] = ()
    packets: int = 0
    packet_rate: float | None = None
    byte_rate: float | None = None
    """Bytes per second of all captured traffic; None during the first second."""
    messages: int = 0
    gaps: int = 0
    findings: int = 0
    """The number of audit findings whose verdict is `violation` or `suspect`."""
    problem_ns: int = 0
    """The time of the last drop, gap or audit finding, in nanoseconds since the epoch."""
    late_seconds: float = 0.0
    events: tuple[EventLine, ...] = ()
    """The latest events, oldest first."""
    ends: Mapping[int, Ends] = {}
    """The ends of each stream that has a displayed or incoming message, by stream number."""
    incoming: tuple[IncomingMessage, ...] = ()
    sampled: tuple[int, int] = (0, 0)
    """The number of sampled messages and of all messages in the last second; both 0 if all were sampled."""
    tls_ports: Sequence[int] = ()
    """The ports that carry TLS, as long as no Raft has been found."""
    ended: bool = False
    clients: Mapping[int | None, ClientsPicture] = {}
    """The client totals by cluster key. The key None covers servers of unknown clusters."""
