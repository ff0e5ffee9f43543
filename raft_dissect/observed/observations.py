"""Transport-level evidence about hosts and connections, regardless of the protocol that they carry.

The stream engine collects the evidence, and the analysis reads it. Only positive evidence is stored here, such as "this
port responded". Failed attempts are reported as `TransportEvent` and `HostNotice`.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeVar

from raft_dissect.observed.activity import PAUSE_NS, Activity, ExpectedHeartbeats, Timeline
from raft_dissect.observed.client_activity import ClientActivity
from raft_dissect.observed.hardware import HardwareAddresses
from raft_dissect.observed.hops import Deliveries
from raft_dissect.observed.neighbours import NeighbourRequests
from raft_dissect.observed.probes import CapturedProbes
from raft_dissect.util.addresses import split
from raft_dissect.util.percentiles import Histogram
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values.messages import Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.observed.saturation import Saturation
    from raft_dissect.streams.tls_handshakes import Handshake
    from raft_dissect.values.members import MemberList
    from raft_dissect.values.messages import Endpoint, ProcessEvent
    from raft_dissect.wire.tls_handshake import Validity

MAX_ROUTES = 20_000
"""Maximum tracked routes (pairs of client host and listening address). The least recently used are dropped."""
MAX_MARKS = 10_000
"""Maximum connection closes, lost segments and TLS failures kept per route. The oldest are dropped."""
MIN_IDLE_NS, MAX_IDLE_NS = 1_000_000_000, 10_000_000_000
"""Keep-alives are examined in this period after a connection's last data. go-dqlite and LXD send one every 3 s."""
_MAX_REPORTS = 1000
_MAX_RECENT = 16
"""Only this many of a route's latest losses can be retracted. The evidence for that comes within a round trip."""
_HANDSHAKE_TIMEOUT_NS = 900_000_000
"""If the client abandons a handshake sooner than this, the missing response is not evidence of a server fault."""
_LATE_NS = 5_000_000_000
"""A handshake that waited this long for its response had stalled."""
_ALERT_NS = 50_000_000
"""Maximum time between a `close_notify` alert, the response to it and the first FIN."""
_KEEP_ALIVE_NS = 17_000_000_000
"""An open connection shows a packet within this time, because Go's TCP keep-alive period is 15 s."""
_BRIEF_NS = 200_000_000
"""A server that closes a connection within this time may be a proxy whose backend is not running."""
_address_text = lru_cache(maxsize=1024)(str)
"""The routes to a listening address share one string."""

EvidenceKind = Literal[
    "sent",
    "served",
    "answered",
    "accepted",
    "lived",
    "held",
    "brief",
    "greeted",
    "stalled",
    "secured",
    "dismissed",
    "foreign",
    "refused",
    "client_persists",
    "server_persists",
    "selective",
    "lost_request",
    "lost_response",
    "interrupted",
    "unsteady",
    "unsent",
    "led",
    "leaderless",
]
"""The kinds of evidence that the connections to a port can provide.

- `sent`, `served`: payload from the client, or from the server.
- `answered`: payload from the server, without TLS handshakes and alerts, which its proxy sends even if it is blocked.
- `accepted`: the TCP handshake completed. `refused`: a SYN was answered with RST.
- `client_persists`, `server_persists`: that side kept its socket after a reset, which therefore had to be repeated.
- `lived`, `held`: the server process, or the client process, had the connection open.
- `brief`: the connection ended immediately.
- `greeted`, `stalled`: a client's handshake got a response in time, or did not.
- `secured`: a TLS handshake succeeded.
- `dismissed`, `foreign`: the server closed the connection instead of a handshake, or answered TLS in another protocol.
- `selective`: small segments arrived, but a large one did not.
- `lost_request`, `lost_response`: the sequence number of a bare ACK shows that the client, or the server, has sent data
  which neither the capture nor its peer has received.
- `interrupted`: a connection that seemed idle for seconds was losing packets. The client's host ignored a keep-alive,
  or its next packet showed that it had data to retransmit.
- `unsteady`: a connection worked in both directions, but at another time it lost a keep-alive or a small segment.
- `unsent`: the traced client wrote data that no packet carried, although its connection was captured before.
- `led`, `leaderless`: the server answered dqlite's `Leader` request with a leader, or without one.
"""
_PAYLOAD_KINDS: tuple[EvidenceKind, ...] = ("sent", "served", "answered")
_INTERVAL_KINDS: tuple[EvidenceKind, ...] = ("accepted", "lived", "held", "brief", "greeted", "stalled")
"""The kinds of evidence of which a connection provides at most one interval."""


class End(NamedTuple):
    """The first FIN or RST of a connection."""

    place: Place
    by_client: bool
    is_reset: bool = False
    is_overdue: bool = False
    """Whether the other side had been retransmitting. The socket may then be long gone, as after a power failure."""


class Loss(NamedTuple):
    """A segment that arrived only after a retransmission."""

    place: Place
    by_client: bool
    """Whether the client sent the segment."""
    segments: int
    """Number of segments in the stream since the previous loss, including this one; 0 for the first loss."""


class Abort(NamedTuple):
    """The alert that ended a TLS handshake."""

    place: Place
    by_client: bool
    alert: str | None
    """The alert description; None if the alert is encrypted, as in TLS 1.3."""
    validity: Validity | None
    """Validity period of the peer's certificate; None if the certificate is encrypted."""
    has_certificate: bool
    """Whether the peer had presented a certificate."""


class TlsRecord(NamedTuple):
    """One record of encrypted application data."""

    connection: ObservedConnection
    by_client: bool
    size: int
    """Bytes after the record header."""
    place: Place
    """The packet that completed the record."""
    is_turn: bool
    """Whether the record began after a pause, and therefore does not continue a bulk transfer."""


class ObservedConnection:
    """One TCP connection."""

    __slots__ = (
        "_idle_ns",
        "accepted",
        "alert",
        "answered",
        "client",
        "client_ns",
        "end",
        "first",
        "found",
        "handshake",
        "hello",
        "is_acknowledged",
        "is_encrypted",
        "is_fatal",
        "is_half_open",
        "is_over",
        "is_synthesized",
        "keep_alive",
        "observations",
        "round_trips",
        "saturation",
        "sent",
        "served",
        "server",
    )

    def __init__(
        self, observations: Observations, client: Endpoint, server: Endpoint, sent: Activity, served: Activity
    ) -> None:
        self.observations = observations
        self.client, self.server = client, server
        self.sent, self.served = sent, served
        self.answered: Activity | None = None
        """The server's TLS records that carry data; None if its records are not followed."""
        self.accepted: Place | None = None
        self.found: Place | None = None
        """The first captured packet of a connection that was opened before the capture started."""
        self.first = sent
        """The direction of the first captured packet."""
        self.is_acknowledged = False
        """Whether the server's host responded to a packet from the client. Keep-alives from the server do not count."""
        self.client_ns = 0
        """The time of the client's latest packet, until one has been acknowledged; then the time of that one."""
        self.keep_alive: Place | None = None
        """The server's latest keep-alive, unless the client's host has responded."""
        self._idle_ns = 0
        """The time of the client's latest packet on the idle connection."""
        self.is_half_open = False
        """Whether the SYN or SYN-ACK was retransmitted after the connection had been accepted."""
        self.handshake: Handshake | None = None
        self.saturation: Saturation | None = None
        """Tracks the backlog of the client's TLS data, starting with the first large segment."""
        self.hello: Place | None = None
        """The packet with the TLS ClientHello or dqlite client handshake, after which a response is expected."""
        self.alert: End | None = None
        """The latest TLS record with the size of a `close_notify` alert.

        The sender of this record is considered to have closed the connection, regardless of which side sends FIN first.
        """
        self.is_fatal = False
        """Whether `alert` was a fatal alert, as the `close_notify` that followed from the same side shows."""
        self.end: End | None = None
        self.round_trips: Histogram | None = None
        """Round-trip times of the client's segments, in nanoseconds."""
        self.is_encrypted = False
        """Whether it has carried TLS records that were not decrypted."""
        self.is_synthesized = False
        """Whether the connection is known only from system calls, so its data may never have been delivered."""
        self.is_over = False
        """Whether the connection has ended or was evicted, and so no longer changes."""

    def note_ack(self, by_client: bool, time_ns: int, has_payload: bool) -> None:
        """Record a packet with the ACK flag. The keep-alives of both sides often cross."""
        if by_client:
            self.client_ns = time_ns
        elif time_ns - self.client_ns <= _BRIEF_NS:
            self.is_acknowledged = not has_payload or self.sent.last_ns >= self.client_ns

    def note_idle_ack(self, by_client: bool, place: Place, idle_ns: int) -> Place | None:
        """Record a bare ACK that came `idle_ns` after the last data. Return an earlier keep-alive that was lost.

        Invariant: a keep-alive counts only if its response, or the client's keep-alive that it answers, would also fall
        between `MIN_IDLE_NS` and `MAX_IDLE_NS`.
        """
        pending = self.keep_alive
        is_lost = pending is not None and place.time_ns - pending.time_ns > MIN_IDLE_NS
        if by_client:
            self.keep_alive, self._idle_ns = None, place.time_ns
        elif 2 * MIN_IDLE_NS < idle_ns < MAX_IDLE_NS - MIN_IDLE_NS and place.time_ns - self._idle_ns > MIN_IDLE_NS:
            self.keep_alive = place
        return pending if is_lost else None

    def note_alert(self, alert: End) -> None:
        """Record a TLS record that may be a `close_notify` alert, unless it responds to the peer's alert."""
        if self.alert is None or alert.place.time_ns - self.alert.place.time_ns > _ALERT_NS:
            self.alert, self.is_fatal = alert, False
        elif alert.by_client == self.alert.by_client:
            # A server's empty WebSocket frame has the same size. It follows the server's own data, and rejects nothing.
            self.is_fatal = alert.by_client or self.answered is None or self.sent.last_ns > self.answered.last_ns

    def close(self, end: End) -> None:
        """Record the first FIN or RST."""
        is_notified = self.alert is not None and end.place.time_ns - self.alert.place.time_ns <= _ALERT_NS
        self.is_fatal &= is_notified
        self.end = End(end.place, self.alert.by_client, end.is_reset) if self.alert and is_notified else end

    def reverse(self) -> None:
        """Swap client and server.

        If no SYN was captured, the server is chosen by its port. Raft traffic can later show that this was wrong.
        """
        self.client, self.server, self.sent, self.served = self.server, self.client, self.served, self.sent
        self.alert = self.answered = self.keep_alive = None
        if self.end is not None:
            self.end = self.end._replace(by_client=not self.end.by_client)

    @property
    def is_established(self) -> bool:
        """Whether the connection is open on both sides, as far as the capture shows."""
        is_begun = self.found is not None or (self.accepted is not None and not self.is_half_open)
        return is_begun and self.end is None and not self.is_over

    @property
    def is_brief(self) -> bool:
        """Whether the connection ended right after it was accepted.

        A connection that the client closed after receiving a response does not count as brief.
        """
        if self.accepted is None or self.end is None:
            return False
        is_served = self.end.by_client and self.served.last_ns
        return not is_served and self.end.place.time_ns - self.accepted.time_ns <= _BRIEF_NS

    @property
    def is_dismissed(self) -> bool:
        """Whether the server ended the connection at once, although the client had sent no more than a handshake."""
        if self.accepted is None or self.end is None or self.end.by_client or self.is_synthesized:
            return False
        is_unused = not self.served.last_ns and (self.hello is not None or not self.sent.last_ns)
        return is_unused and self.end.place.time_ns - self.accepted.time_ns < _HANDSHAKE_TIMEOUT_NS

    def timeline(self, evidence_kind: EvidenceKind) -> Timeline | None:
        """Return the intervals in which the connection provided the evidence `evidence_kind`; None if it never did."""
        if evidence_kind in _PAYLOAD_KINDS:
            activity = self.sent if evidence_kind == "sent" else self.served
            if evidence_kind == "answered" and self.answered is not None:
                activity = self.answered
            return activity.timeline() if activity.last_ns else None
        places = self.places(evidence_kind)
        if not places:
            return None
        found = Timeline()
        found.edges = [min(places), max(places)]
        return found

    def places(self, evidence_kind: EvidenceKind) -> list[Place]:
        """Return the packets that span the one interval of evidence other than payload; empty if there is none."""
        if evidence_kind == "lived":
            return [] if self.is_brief else self._lifetime(self.served, of_client=False)
        if evidence_kind == "held":
            return self._lifetime(self.sent, of_client=True)
        if evidence_kind == "interrupted":
            return [] if self.keep_alive is None else [self.keep_alive]
        if evidence_kind in ("greeted", "stalled"):
            return [self.hello] if self.hello is not None and self._outcome_of_hello() == evidence_kind else []
        applies = evidence_kind == "accepted" or (evidence_kind == "brief" and self.is_brief)
        return [self.accepted] if applies and self.accepted is not None else []

    def _outcome_of_hello(self) -> EvidenceKind | None:
        """Return `greeted` or `stalled`; None if the connection ended before the server had time to respond."""
        assert self.hello is not None
        if self.served.last_ns:
            is_late = self.served.timeline().edges[0].time_ns - self.hello.time_ns >= _LATE_NS
            return "stalled" if is_late else "greeted"
        return None if self.end and self.end.place.time_ns - self.hello.time_ns < _HANDSHAKE_TIMEOUT_NS else "stalled"

    def _lifetime(self, payload: Activity, of_client: bool) -> list[Place]:
        """Return the packets that prove that the process on one side had the connection open."""
        places = [] if self.accepted is None else [self.accepted]
        if payload.last_ns:
            edges = payload.timeline().edges
            places += edges[0], edges[-1]
            start_ns = self.observations.first_ns
            if self.found is not None and 0 <= self.found.time_ns - start_ns <= _KEEP_ALIVE_NS:
                places.append(Place(start_ns, 0))  # it was opened before the capture began
        if self.end is not None and self.end.by_client == of_client and places and not self.end.is_overdue:
            places.append(self.end.place)
        return places


_Mark = TypeVar("_Mark", Loss, Abort, End)
_NO_TIMELINES: dict[EvidenceKind, Timeline] = {}
_NOTHING: list[Any] = []
"""Shared empty containers, replaced on first use. A large cluster has thousands of routes that never need them."""


def _appended(marks: list[_Mark], mark: _Mark) -> list[_Mark]:
    marks = marks or []
    marks.append(mark)
    if len(marks) > MAX_MARKS:
        del marks[: MAX_MARKS // 2]
    return marks


class Connections:
    """A group of related connections. Finished ones are reduced to timelines, to bound memory."""

    __slots__ = (
        "_end_times",
        "_finished",
        "_limit",
        "_round_trips",
        "aborts",
        "ends",
        "fatal_alerts",
        "files",
        "first_opened_ns",
        "losses",
        "open",
    )

    def __init__(self) -> None:
        self.open: list[ObservedConnection] = []
        self.first_opened_ns = NEVER_NS
        """The time of a route's first SYN; 0 if it had a connection before the capture began."""
        self.files: set[int] | None = None
        """If several files are merged: those with a packet of a route, even if it is a duplicate."""
        self._finished = _NO_TIMELINES
        self._limit = 4
        self._round_trips: Histogram | None = None
        self.ends: list[End] = _NOTHING
        """The first FIN or RST of each finished connection, in chronological order. Brief connections are excluded."""
        self._end_times: list[int] = _NOTHING
        """The times of `ends`, which are several times faster to search than nested tuples."""
        self.losses: list[Loss] = _NOTHING
        self.aborts: list[Abort] = _NOTHING
        self.fatal_alerts: list[End] = _NOTHING
        """The alerts that ended connections after their TLS handshake."""

    @property
    def is_in_use(self) -> bool:
        """Whether a connection that has carried payload is still open."""
        return any(connection.sent.last_ns and not connection.is_over for connection in self.open)

    def is_over(self, before_ns: int) -> bool:
        """Whether no connection is open, and none has provided evidence since `before_ns`."""
        self._reduce()
        return not self.open and not any(timeline.first_from(before_ns) for timeline in self._finished.values())

    def add(self, connection: ObservedConnection) -> None:
        """Add a connection, which may still be open and receive updates."""
        if len(self.open) >= self._limit:
            self._reduce()
            self._limit = 2 * len(self.open) + 4
        self.open.append(connection)

    def mark(self, evidence_kind: EvidenceKind, place: Place) -> None:
        """Record evidence that does not belong to an established connection."""
        self._timeline(evidence_kind).add(place, place, PAUSE_NS)

    def captured_in(self, file: int) -> set[int]:
        """Add a file to `files`, and return that set."""
        self.files = self.files or set()
        self.files.add(file)
        return self.files

    def lost(self, loss: Loss) -> None:
        """Record a lost segment."""
        self.losses = _appended(self.losses, loss)

    def retract(self, loss: Loss) -> None:
        """Forget a recent loss that has turned out to be a late ACK."""
        self.losses[-_MAX_RECENT:] = [other for other in self.losses[-_MAX_RECENT:] if other is not loss]

    def aborted(self, abort: Abort) -> None:
        """Record an aborted TLS handshake."""
        self.aborts = _appended(self.aborts, abort)

    def alerted(self, alert: End) -> None:
        """Record a fatal alert on an established TLS connection."""
        self.fatal_alerts = _appended(self.fatal_alerts, alert)

    def timelines(self, evidence_kind: EvidenceKind) -> list[Timeline]:
        """Return the timelines of one kind of evidence, for all connections."""
        self._reduce()
        found = [timeline for connection in self.open if (timeline := connection.timeline(evidence_kind)) is not None]
        return [self._finished[evidence_kind], *found] if evidence_kind in self._finished else found

    def round_trips(self) -> list[Histogram]:
        """Return the round-trip times of the clients' segments, in nanoseconds."""
        self._reduce()
        found = [self._round_trips, *(connection.round_trips for connection in self.open)]
        return [histogram for histogram in found if histogram is not None]

    def ended(self, since_ns: int, until_ns: int = NEVER_NS) -> list[End]:
        """Return the connection closes since `since_ns`, and the last one before then. Brief connections are excluded.

        Closes after `until_ns` may be omitted, which keeps the cost independent of the length of the capture.
        """
        ending = self._ending()
        first = bisect_left(self._end_times, since_ns)
        last = bisect_right(self._end_times, until_ns, first)
        found = self.ends[max(first - 1, 0) : last]
        return sorted(found + ending) if ending else found

    def ended_within(self, first_ns: int, last_ns: int) -> list[End]:
        """Return the connection closes from `first_ns` to `last_ns`, inclusive. Brief connections are excluded."""
        ending = [end for end in self._ending() if first_ns <= end.place.time_ns <= last_ns]
        found = self.ends[bisect_left(self._end_times, first_ns) : bisect_right(self._end_times, last_ns)]
        return sorted(found + ending) if ending else found

    def forget(self, before_ns: int) -> None:
        """Drop everything that ended before `before_ns`."""
        self._reduce()
        payloads = [connection.timeline(kind) for connection in self.open for kind in _PAYLOAD_KINDS]
        for timeline in (*self._finished.values(), *filter(None, payloads)):
            timeline.forget(before_ns)
        outdated = max(bisect_left(self._end_times, before_ns) - 1, 0)
        del self.ends[:outdated], self._end_times[:outdated]
        self.losses = [loss for loss in self.losses if loss.place.time_ns >= before_ns]
        self.aborts = [abort for abort in self.aborts if abort.place.time_ns >= before_ns]
        self.fatal_alerts = [alert for alert in self.fatal_alerts if alert.place.time_ns >= before_ns]

    def _timeline(self, evidence_kind: EvidenceKind) -> Timeline:
        self._finished = self._finished or {}
        return self._finished.get(evidence_kind) or self._finished.setdefault(evidence_kind, Timeline())

    def _ending(self) -> list[End]:
        """Bring `ends` up to date, and return the closes of the connections that are not finished yet."""
        self._reduce()
        return [connection.end for connection in self.open if connection.end and not connection.is_brief]

    def _reduce(self) -> None:
        has_finished = False
        for connection in self.open:
            if connection.is_over:
                has_finished = True
                self._absorb(connection)
        if has_finished:
            self.open = [other for other in self.open if not other.is_over]
            del self.ends[:-MAX_MARKS], self._end_times[:-MAX_MARKS]

    def _absorb(self, connection: ObservedConnection) -> None:
        """Add the evidence of a finished connection to the timelines."""
        for evidence_kind in _PAYLOAD_KINDS:
            if timeline := connection.timeline(evidence_kind):
                self._timeline(evidence_kind).update(timeline, PAUSE_NS)
        for evidence_kind in _INTERVAL_KINDS:
            if places := connection.places(evidence_kind):
                places.sort()
                self._timeline(evidence_kind).add(places[0], places[-1])
        if connection.round_trips is not None:
            self._round_trips = self._round_trips or Histogram()
            self._round_trips.merge(connection.round_trips)
        if connection.end is not None and not connection.is_brief:
            self._add_end(connection.end)

    def _add_end(self, end: End) -> None:
        if not self.ends:
            self.ends, self._end_times = [], []
        number = bisect_right(self.ends, end) if self.ends and end < self.ends[-1] else len(self.ends)
        self.ends.insert(number, end)
        self._end_times.insert(number, end.place.time_ns)


class Observations:
    """The observations for all hosts and connections of a capture, and the kinds of evidence that it provides."""

    def __init__(self) -> None:
        self.hosts: dict[str, Activity] = {}
        """The periods in which each host sent TCP packets or rejected some, as captured on an interface."""
        self.neighbours = NeighbourRequests()
        self.probes = CapturedProbes()
        self.hardware = HardwareAddresses()
        """The MAC addresses to which packets for each host are sent."""
        self.sources = HardwareAddresses()
        """The MAC addresses from which hosts on the local link open their connections."""
        self.deliveries = Deliveries()
        self.routes: dict[str, dict[str, Connections]] = {}
        """The connections, keyed by listening address and then by client host."""
        self._used: dict[tuple[str, str], None] = {}
        self.sees_tcp = False
        """Whether the capture has real packets.

        Packets synthesized from system calls show no ACKs or retransmissions.
        """
        self.sees_tls_hellos = False
        """Whether any connection began with a TLS or dqlite handshake."""
        self.sees_both_ends = False
        """Whether any connection has packets in both directions, or is known from system calls."""
        self.sees_aborts = False
        """Whether a fatal TLS alert ended any handshake or connection."""
        self.sees_dismissals = False
        """Whether any connection is `dismissed` or `foreign`."""
        self.first_ns = 0
        """The time of the first TCP packet."""
        self.since_ns = 0
        """The start of the time range that the user selected. No conclusions are drawn from earlier observations."""
        self.forgotten_ns = 0
        """The time before which observations have been dropped."""
        self.changes = 0
        """Number of observations that may indicate a fault.

        Consumers repeat their analysis when this counter changes.
        """
        self.lifecycle: deque[ProcessEvent] = deque(maxlen=_MAX_REPORTS)
        """The attach, start and exit events of traced processes."""
        self.member_lists: deque[MemberList] = deque(maxlen=_MAX_REPORTS)
        """The member lists that servers sent, oldest first."""
        self.supplied_members: MemberList | None = None
        self.supplied_ports: frozenset[int] = frozenset()
        self.drops = Timeline()
        """The periods in which the capture itself dropped packets."""
        self.files: dict[int, tuple[int, int]] = {}
        """If several files are merged: the times of the first and the latest packet of each."""
        self.clients = ClientActivity()
        self.heartbeats = ExpectedHeartbeats()
        self.records: list[TlsRecord] | None = None
        """TLS records that have not been consumed yet; None if records are not collected."""

    def route(self, client: str, server: Endpoint) -> Connections:
        """Return the connections from a host to a listening address."""
        address = _address_text(server)
        self._used.pop((address, client), None)
        if len(self._used) >= MAX_ROUTES:
            self._evict()
        self._used[address, client] = None
        clients = self.routes.setdefault(address, {})
        return clients.get(client) or clients.setdefault(client, Connections())

    def process(self, event: ProcessEvent) -> None:
        """Record an event of a traced process.

        Its refused connections are counted together with those seen in packets.
        """
        self.changes += 1
        self.first_ns = self.first_ns or event.time_ns
        if event.kind != "connect_failed":
            self.lifecycle.append(event)
        elif event.error == "refused" and event.peer is not None and event.source:
            self.route(event.source, event.peer).mark("refused", event.place)

    def file_reaches(self, file: int, time_ns: int) -> None:
        """Record that one of several files has a packet at a time, in nanoseconds since the epoch.

        Call it before a file's first packet is processed: the bytes that precede a new file are no drop to bridge.
        """
        if file not in self.files:
            for connection in (connection for _, _, route in self.all_routes() for connection in route.open):
                connection.sent.confirm_pause(time_ns)
                connection.served.confirm_pause(time_ns)
        first_ns, last_ns = self.files.get(file, (time_ns, time_ns))
        self.files[file] = first_ns, max(last_ns, time_ns)

    def dropped(self, first_ns: int, last_ns: int) -> None:
        """Record a period in which the capture dropped packets, in nanoseconds since the epoch."""
        if self.drops.first_from(first_ns - PAUSE_NS) is None:
            for connection in (connection for _, _, route in self.all_routes() for connection in route.open):
                connection.sent.confirm_pause(first_ns)
        self.drops.add(Place(first_ns, 0), Place(last_ns, 0))

    def _evict(self) -> None:
        """Drop the older half of the routes, idle ones first, so that a port scan cannot evict a cluster's routes."""
        oldest = sorted(self._used, key=lambda key: self.routes[key[0]][key[1]].is_in_use)
        self._drop(oldest[: len(oldest) // 2 + 1])

    def _drop(self, keys: Iterable[tuple[str, str]]) -> None:
        for address, client in keys:
            self._drop_route(address, client)
        kept = {host for address, client in self._used for host in (client, split(address)[0])}
        for host in self.hosts.keys() - kept:
            del self.hosts[host]

    def _drop_route(self, address: str, client: str) -> None:
        del self._used[address, client], self.routes[address][client]
        if not self.routes[address]:
            del self.routes[address]

    def is_same_host(self, source: str, listener: str) -> bool:
        """Whether a source address is on the host of a listening address, as their MAC addresses show."""
        mac = self.sources.mac_of(source)
        return source == listener or (mac is not None and mac == self.hardware.mac_of(listener))

    def all_routes(self) -> Iterator[tuple[str, str, Connections]]:
        """Yield (client host, listening address, connections) for each route."""
        for address, clients in self.routes.items():
            for client, connections in clients.items():
                yield client, address, connections

    def forget(self, before_ns: int) -> None:
        """Drop everything that ended before `before_ns` (nanoseconds since the epoch)."""
        self.forgotten_ns = before_ns
        self.clients.forget(before_ns)
        self.drops.forget(before_ns)
        self.files = {file: period for file, period in self.files.items() if period[1] >= before_ns}
        for activity in self.hosts.values():
            activity.timeline().forget(before_ns)
        for _, _, connections in self.all_routes():
            connections.forget(before_ns)
        self._drop([(address, client) for client, address, route in self.all_routes() if route.is_over(before_ns)])
