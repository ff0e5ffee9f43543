"""Several clusters in one capture kept apart: which cluster a stream belongs to, and one analysis for each of them."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Generic, Protocol, TypeVar

from raft_dissect.cluster.servers.addresses import configured_key, keys_of, port_of
from raft_dissect.cluster.servers.answers import partners, same_candidate
from raft_dissect.values import (
    Diagnostic,
    Endpoint,
    HostNotice,
    MemberList,
    Message,
    ProcessEvent,
    StreamClosed,
    TransportEvent,
)
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.values import Event, Stream
    from raft_dissect.values.batches import MessageBatch

_MAX_EVENTS = 4096
"""First events of a cluster that are kept, to be analyzed again if it turns out to be one with another."""
_MAX_BYTES = 4 << 20
"""Bytes of their headers, and of their payloads where these are kept."""
_MAX_ALL_BYTES = 32 << 20
"""The same of all clusters together."""
_MAX_ANONYMOUS = 1024
"""Streams whose sender is looked for at the same time."""
_MAX_FAILURES = 1000
_FAILURES = ("refused", "unanswered", "asking", "answered", "unacknowledged", "acknowledged", "unheard", "untaken")
"""Latest connections that failed to open, which are told to every cluster: it knows where its servers are."""
_EVENT_BYTES = 512
"""What an event takes beside its header."""


class Listener(Protocol):
    """Takes the events of one cluster in their order, as `Analysis` does."""

    def feed(self, event: Event) -> None:
        """Take one event."""

    def feed_rows(self, batch: MessageBatch, row: int, end: int) -> None:
        """Take the rows of a batch from `row` on, before `end`; no objects are made of rows that are steady."""

    def knows(self, address: str) -> bool:
        """Whether a server of the cluster is known to advertise an address."""


def feed_batch(listener: Listener, batch: MessageBatch, row: int = 0) -> None:
    for before, event in batch.others:
        listener.feed_rows(batch, row, before)
        listener.feed(event)
        row = before
    listener.feed_rows(batch, row, batch.rows)


L = TypeVar("L", bound=Listener)


class _Cluster(Generic[L]):
    """Servers that belong together, as far as it is known."""

    __slots__ = ("analysis", "full", "into", "log", "number", "parts", "size")

    def __init__(self, number: int, analysis: L) -> None:
        self.number = number
        self.parts = frozenset([number])
        """The numbers of all clusters that turned out to be this one."""
        self.analysis = analysis
        self.into: _Cluster[L] | None = None
        """The cluster that this one turned out to be a part of."""
        self.log: list[tuple[int, Event]] | None = []
        """All of its events with their numbers; None when there were too many to keep."""
        self.full = False
        """Whether the log is as long as it may be, and lacks the last events."""
        self.size = 0

    @property
    def whole(self) -> bool:
        """Whether all of its events are kept."""
        return self.log is not None and not self.full

    @property
    def root(self) -> _Cluster[L]:
        """The cluster itself, or the one that it turned out to be a part of."""
        return self if self.into is None else self.into.root


class Clusters(Generic[L]):
    """Takes the events of the stream engine in their order, and gives each to the analysis of its cluster.

    Servers belong to one cluster when they talk to each other. A server is known by where it listens; which addresses
    say that, and who sends where no handshake was captured, stands in docs/architecture.md.
    """

    def __init__(self, make: Callable[[], L]) -> None:
        """`make` gives what is to take the events of a new cluster."""
        self._make = make
        self._clusters: dict[Stream, _Cluster[L]] = {}
        self._listening: dict[str, _Cluster[L]] = {}  # by address and port
        self._ports: dict[str, set[int]] = {}  # host: where servers on it listen
        self._anonymous: dict[Stream, _Cluster[L]] = {}  # streams whose sender is not known, in their order
        self._ended: list[Stream] = []  # with the last batch, about which somebody may still ask
        self._live: list[_Cluster[L]] = []
        self._failures: deque[Event] = deque(maxlen=_MAX_FAILURES)
        self._ordered: tuple[L, ...] | None = None  # what takes events, while that stays as it is
        self._made = 0
        self._events = 0
        self._logged = 0

    def feed_batch(self, batch: MessageBatch, row: int = 0) -> None:
        """Take a batch, of its messages those from a row on."""
        if row == batch.rows and not batch.others:
            return
        for _, event in batch.others:
            stream = _stream_of(event)
            if stream is not None and stream not in self._clusters:
                self._place(stream)
        self._place_all(batch, row, batch.rows)
        self._feed_placed(batch, row)
        for stream in self._ended:
            self._clusters.pop(stream, None)
        self._ended = [event.stream for _, event in batch.others if isinstance(event, StreamClosed)]
        self._forget_logs()

    def feed_rows(self, batch: MessageBatch, row: int, end: int) -> None:
        """Take only the messages of a batch from a row on, before `end`."""
        self._place_all(batch, row, end)
        if len(self._live) == 1 and not self._live[0].whole:
            self._live[0].analysis.feed_rows(batch, row, end)
        else:
            self._rows(batch, row, end)
            self._forget_logs()

    def only(self, batch: MessageBatch, row: int, end: int) -> L | None:
        """What may take some messages of a batch directly: there is one cluster, and nothing to be noted of them."""
        if len(self._live) != 1 or self._live[0].whole or not self._clusters.keys() >= set(batch.streams[row:end]):
            return None
        return self._live[0].analysis

    def _forget_logs(self) -> None:
        """Forget logs that are too long, which will not be asked for again."""
        full = [cluster for cluster in self._live if cluster.full]
        if full or len(self._anonymous) > _MAX_ANONYMOUS:
            self._settle()
        for cluster in full:
            self._logged -= cluster.size
            cluster.log, cluster.size, cluster.full = None, 0, False

    def _feed_placed(self, batch: MessageBatch, row: int) -> None:
        if len(self._live) == 1:
            (cluster,) = self._live
            if cluster.whole:
                self._keep(cluster, (event for event in batch.events(row) if _stream_of(event) is not None))
            feed_batch(cluster.analysis, batch, row)
            self._failures.extend(event for _, event in batch.others if _is_failure(event))
            return
        for before, event in batch.others:
            self._rows(batch, row, before)
            self._feed(event)
            row = before
        self._rows(batch, row, batch.rows)

    def clusters(self) -> tuple[L, ...]:
        """What took the events of each cluster, in the order in which they were seen first."""
        self._settle()
        return self._in_order()

    def present(self) -> tuple[L, ...]:
        """The same as far as it is known now: some may yet turn out to be parts of one cluster."""
        if len(self._live) > 1:
            self._join_anonymous()
        return self._in_order()

    def parts(self) -> tuple[frozenset[int], ...]:
        """For each of them numbers that it keeps, with those of clusters that turned out to be parts of it."""
        return tuple(cluster.parts for cluster in sorted(self._live, key=lambda cluster: cluster.number))

    def holding(self, stream: Stream) -> L | None:
        """What takes the events of the cluster that a stream belongs to; None of a stream that has shown nothing."""
        cluster = self._clusters.get(stream)
        return None if cluster is None else cluster.root.analysis

    def following(self, stream: Stream) -> Callable[[], L]:
        """Gives at any later time what takes the events of the cluster of a stream, which was in the last batch."""
        cluster = self._clusters[stream]
        return lambda: cluster.root.analysis

    def find(self, stream: Stream) -> tuple[int, L] | None:
        """The number of the cluster of an open stream, as they are ordered now, and what takes its events."""
        cluster = self._clusters.get(stream)
        if cluster is None:
            return None
        analysis = cluster.root.analysis
        return self._in_order().index(analysis), analysis

    def number(self, analysis: L) -> int | None:
        """The number of the cluster whose events something takes, as they are ordered now; None if it is replaced."""
        return next((number for number, each in enumerate(self._in_order()) if each is analysis), None)

    def _in_order(self) -> tuple[L, ...]:
        if self._ordered is None:
            self._ordered = tuple(one.analysis for one in sorted(self._live, key=lambda cluster: cluster.number))
        return self._ordered

    # Which cluster a stream belongs to

    def _place_all(self, batch: MessageBatch, row: int, end: int) -> None:
        streams = set(batch.streams[row:end])
        if not streams <= self._clusters.keys():
            new = (stream for stream in streams if stream is not None and stream not in self._clusters)
            for stream in sorted(new, key=lambda stream: stream.number):
                self._place(stream)

    def _place(self, stream: Stream) -> None:
        keys = keys_of(stream)
        found = {self._listening[key].root for key in keys if key in self._listening}
        found |= {cluster for cluster in self._live if any(cluster.analysis.knows(key) for key in keys)}
        cluster = self._join(found) if found else self._new()
        self._clusters[stream] = cluster
        for key in keys:
            self._listening.setdefault(key, cluster)
        self._listens(stream.destination)
        port = port_of(stream)
        if port is not None:
            self._listens(Endpoint(stream.source.host, port))
        else:
            self._anonymous[stream] = cluster
            self._find_sender(stream, stream.destination.port)

    def _listens(self, end: Endpoint) -> None:
        """A server listens there: streams from its host to the same port, whose sender is not known, may be its own."""
        ports = self._ports.setdefault(end.host, set())
        if end.port in ports:
            return
        ports.add(end.port)
        for stream in list(self._anonymous):
            if stream.source.host == end.host and stream.destination.port == end.port:
                self._find_sender(stream, end.port)

    def _find_sender(self, stream: Stream, port: int) -> None:
        """Take the server on the stream's host that listens on a port for its sender, if there is one."""
        sender = self._listening.get(str(Endpoint(stream.source.host, port)))
        if sender is not None and stream.source.host != stream.destination.host:
            cluster = self._anonymous.pop(stream)
            self._join({cluster.root, sender.root})

    def _settle(self) -> None:
        """Find the senders that are still not known, for the last time."""
        self._join_anonymous()
        self._anonymous.clear()

    def _join_anonymous(self) -> None:
        """Find the senders that are still not known, by where else servers listen, or by who answers."""
        for stream in list(self._anonymous):
            ports = self._ports.get(stream.source.host, set())
            if len(ports) == 1:
                self._find_sender(stream, next(iter(ports)))
        if self._anonymous and len(self._live) > 1:
            self._match()

    def _match(self) -> None:
        """Join the clusters of streams that answer each other, or that come from one candidate."""
        log = sorted((event for cluster in self._live for event in cluster.log or ()), key=_order_of)
        messages = [message for _, message in log if isinstance(message, Message)]
        for stream, other in (*partners(messages), *same_candidate(messages)):
            cluster = self._anonymous.get(stream)
            partner = self._anonymous.get(other) or self._clusters.get(other)
            if cluster is not None and partner is not None:
                self._join({cluster.root, partner.root})

    def _learn(self, message: Message, cluster: _Cluster[L]) -> None:
        if message.type == table.INSTALL_SNAPSHOT:
            found = [message.configuration]
        else:
            found = [message.change(number) for number in message.changes]
        for servers in found:
            keys = [configured_key(server.address, message.stream) for server in servers or ()]
            others = {self._listening[key].root for key in keys if key is not None and key in self._listening}
            self._join({cluster.root, *others})

    # What is done with events

    def _new(self) -> _Cluster[L]:
        cluster = _Cluster(self._made, self._make())
        for failure in self._failures:
            cluster.analysis.feed(failure)
        self._made += 1
        self._live.append(cluster)
        self._ordered = None
        return cluster

    def _join(self, clusters: set[_Cluster[L]]) -> _Cluster[L]:
        """Make one cluster of several, as far as their events are still known, and give the first."""
        ordered = sorted(clusters, key=lambda cluster: (cluster.whole, cluster.number))
        first, parts = ordered[0], [cluster for cluster in ordered[1:] if cluster.whole]
        if not parts:
            return first
        events = [event for cluster in parts for event in cluster.log or ()]
        if first.whole and first.log is not None:
            first.analysis = self._make()
            for failure in self._failures:
                first.analysis.feed(failure)
            events += first.log
            first.log = sorted(events, key=_order_of)
        for _, event in sorted(events, key=_order_of):
            first.analysis.feed(event)
        for part in parts:
            first.size += part.size
            part.into, part.log = first, None
            self._live.remove(part)
        first.parts = first.parts.union(*(part.parts for part in parts))
        first.number = min(first.parts)
        self._ordered = None
        return first

    def _rows(self, batch: MessageBatch, row: int, end: int) -> None:
        """Give rows of a batch to their clusters, as many at once as follow each other."""
        while row < end:
            cluster = self._cluster(batch.streams[row])
            if batch.headers[row] < 0:
                message = batch.message(row)
                if message.changes or message.type == table.INSTALL_SNAPSHOT:
                    self._learn(message, cluster)
                    cluster = cluster.root
            last = row + 1
            while last < end and batch.headers[last] >= 0 and self._cluster(batch.streams[last]) is cluster:
                last += 1
            if cluster.whole:
                self._keep(cluster, map(batch.shared, range(row, last)))
            cluster.analysis.feed_rows(batch, row, last)
            row = last

    def _cluster(self, stream: Stream | None) -> _Cluster[L]:
        assert stream is not None
        return self._clusters[stream].root

    def _feed(self, event: Event) -> None:
        stream = _stream_of(event)
        if stream is not None:
            cluster = self._clusters[stream].root
            self._keep(cluster, (event,))
            cluster.analysis.feed(event)
        elif isinstance(event, Diagnostic) and event.stream in self._clusters:
            self._clusters[event.stream].root.analysis.feed(event)
        elif isinstance(event, Diagnostic) and event.stream is None:
            for cluster in self._live:
                cluster.analysis.feed(event)
        elif _is_failure(event):
            self._failures.append(event)
            for cluster in self._live:
                cluster.analysis.feed(event)

    def _keep(self, cluster: _Cluster[L], events: Iterable[Event]) -> None:
        """Keep events for the case that the cluster turns out to be one with another."""
        for event in events:
            if not cluster.whole or cluster.log is None:
                return
            size = _EVENT_BYTES
            if isinstance(event, Message):
                size += len(event.header) + len(event.payload or b"")
            cluster.log.append((self._events, event))
            self._events += 1
            cluster.size += size
            self._logged += size
            too_many = len(cluster.log) >= _MAX_EVENTS or cluster.size > _MAX_BYTES
            cluster.full = too_many or self._logged > _MAX_ALL_BYTES


def _stream_of(event: Event) -> Stream | None:
    """The stream that an event tells a cluster of; None if it tells clusters nothing."""
    if isinstance(event, Diagnostic):
        return None if event.message is None else event.message.stream
    return None if isinstance(event, (HostNotice, MemberList, ProcessEvent)) or _is_failure(event) else event.stream


def _is_failure(event: Event) -> bool:
    """Whether somebody could not be reached: nobody knows yet whether that is a server of a cluster."""
    return isinstance(event, (HostNotice, ProcessEvent)) or (
        isinstance(event, TransportEvent) and event.kind in _FAILURES
    )


def _order_of(numbered: tuple[int, Event]) -> int:
    return numbered[0]
