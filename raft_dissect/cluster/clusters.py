"""Separates the clusters in a capture: assigns each stream to a cluster, and runs one analysis per cluster."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Protocol

from raft_dissect.cluster.servers.addresses import configured_key, keys_of, port_of
from raft_dissect.cluster.servers.answers import partners, same_candidate
from raft_dissect.util.addresses import is_loopback
from raft_dissect.util.bounded import put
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
"""Maximum number of initial events retained per cluster, for replay when two clusters are merged."""
_MAX_BYTES = 4 << 20
"""Maximum size of one cluster's retained events, counting headers and any retained payloads."""
_MAX_ALL_BYTES = 32 << 20
"""Maximum size of the retained events of all clusters together."""
_MAX_ANONYMOUS = 1024
"""Maximum number of streams whose sender is still being identified."""
_MAX_FAILURES = 1000
_FAILURES = ("refused", "unanswered", "asking", "answered", "unacknowledged", "acknowledged", "unheard", "untaken")
"""Transport events that concern reachability.

They are sent to every cluster, because only a cluster's own listener knows the addresses of its servers.
"""
_EVENT_BYTES = 512
"""Estimated memory use of an event, excluding its header."""


class Listener(Protocol):
    """A consumer of one cluster's events, such as `Analysis`."""

    def feed(self, event: Event) -> None:
        """Consume one event."""

    def feed_rows(self, batch: MessageBatch, row: int, end: int) -> None:
        """Consume the messages from `row` up to `end`. Steady-state rows need not be turned into objects."""

    def knows(self, address: str) -> bool:
        """Whether a server of the cluster is known to advertise an address."""


def feed_batch(listener: Listener, batch: MessageBatch, row: int = 0) -> None:
    for before, event in batch.others:
        if row < before:
            listener.feed_rows(batch, row, before)
        listener.feed(event)
        row = before
    listener.feed_rows(batch, row, batch.rows)


class _Cluster[L: Listener]:
    """A group of servers that are known to communicate with each other."""

    __slots__ = ("analysis", "full", "into", "log", "number", "parts", "size")

    def __init__(self, number: int, analysis: L) -> None:
        self.number = number
        self.parts = frozenset([number])
        """This cluster's number, and the numbers of the clusters that were merged into it."""
        self.analysis = analysis
        self.into: _Cluster[L] | None = None
        """The cluster that this one was merged into."""
        self.log: list[tuple[int, Event]] | None = []
        """The retained events with their sequence numbers; None after the log has overflowed and been discarded."""
        self.full = False
        """Whether `log` has reached its limit, and so lacks the latest events."""
        self.size = 0

    @property
    def whole(self) -> bool:
        """Whether `log` holds all events so far."""
        return self.log is not None and not self.full

    @property
    def root(self) -> _Cluster[L]:
        """The cluster at the end of the chain of merges; this cluster if it was never merged."""
        return self if self.into is None else self.into.root


class Clusters[L: Listener]:
    """Routes the events of the stream engine to one listener per cluster.

    Servers that exchange messages belong to the same cluster. A server is identified by its listening address.
    docs/architecture.md explains how that address is found, and how senders are inferred without a handshake.
    """

    def __init__(self, make: Callable[[], L]) -> None:
        """`make` creates the listener for a new cluster."""
        self._make = make
        self._clusters: dict[Stream, _Cluster[L]] = {}
        self._listening: dict[str, _Cluster[L]] = {}  # by "host:port"
        self._ports: dict[str, set[int]] = {}  # host: its listening ports
        self._same_process: dict[str, tuple[str, ...]] = {}  # host: all addresses of the traced process that uses it
        self._anonymous: dict[Stream, _Cluster[L]] = {}  # streams with an unknown sender, oldest first
        self._routes: dict[object, None] = {}  # the addresses and handshakes of streams with a known sender
        self._ended: list[Stream] = []  # closed in the latest batch; callers may still look them up
        self._live: list[_Cluster[L]] = []
        self._failures: deque[Event] = deque(maxlen=_MAX_FAILURES)
        self._ordered: tuple[L, ...] | None = None  # cached result of `_in_order`
        self._made = 0
        self._events = 0
        self._logged = 0

    def feed_batch(self, batch: MessageBatch, row: int = 0) -> None:
        """Consume a batch, starting with the message at `row`."""
        if row == batch.rows and not batch.others:
            return
        for _, event in batch.others:
            stream = _stream_of(event)
            if stream is not None and stream not in self._clusters:
                self._place(stream)
            elif isinstance(event, ProcessEvent) and len(event.hosts) > 1:
                for host in event.hosts:
                    put(self._same_process, host, event.hosts)
        self._place_all(batch, row, batch.rows)
        self._feed_placed(batch, row)
        for stream in self._ended:
            self._clusters.pop(stream, None)
        self._ended = [event.stream for _, event in batch.others if isinstance(event, StreamClosed)]
        self._forget_logs()

    def feed_rows(self, batch: MessageBatch, row: int, end: int) -> None:
        """Consume the messages from `row` up to `end`, ignoring the batch's other events."""
        self._place_all(batch, row, end)
        if len(self._live) == 1 and not self._live[0].whole:
            self._live[0].analysis.feed_rows(batch, row, end)
        else:
            self._rows(batch, row, end)
            self._forget_logs()

    def only(self, batch: MessageBatch, row: int, end: int, *, will_retain: bool = False) -> L | None:
        """Return the listener that can be fed these rows directly; None if they need routing or must be retained.

        With `will_retain`, the caller passes the rows that it has fed to `retain`, so only routing matters.
        """
        if len(self._live) != 1 or not self._clusters.keys() >= set(batch.streams[row:end]):
            return None
        return self._live[0].analysis if will_retain or not self._live[0].whole else None

    def retain(self, batch: MessageBatch, row: int, end: int) -> None:
        """Retain the rows that were fed directly to the `only` listener, in case its cluster is merged later."""
        (cluster,) = self._live
        if cluster.whole:
            self._keep(cluster, map(batch.message, range(row, end)))
            self._forget_logs()

    def _forget_logs(self) -> None:
        """Discard the event logs that have overflowed, since they can no longer be replayed."""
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
                self._keep(cluster, filter(_has_cluster, batch.events(row)))
            feed_batch(cluster.analysis, batch, row)
            self._failures.extend(event for _, event in batch.others if _is_failure(event))
            return
        for before, event in batch.others:
            self._rows(batch, row, before)
            self._feed(event)
            row = before
        self._rows(batch, row, batch.rows)

    def clusters(self) -> tuple[L, ...]:
        """Finish merging clusters, and return their listeners in order of first appearance."""
        self._settle()
        return self._in_order()

    def present(self) -> tuple[L, ...]:
        """Return the listeners of the clusters known so far. Some of these clusters may still be merged."""
        if len(self._live) > 1:
            self._join_anonymous()
        return self._ordered or self._in_order()

    def parts(self) -> tuple[frozenset[int], ...]:
        """Return a stable identity for each cluster: its number plus the numbers of the clusters merged into it."""
        return tuple(cluster.parts for cluster in sorted(self._live, key=lambda cluster: cluster.number))

    def holding(self, stream: Stream) -> L | None:
        """Return the listener of a stream's cluster; None if the stream has not been assigned to one."""
        cluster = self._clusters.get(stream)
        return None if cluster is None else cluster.root.analysis

    def following(self, stream: Stream) -> Callable[[], L]:
        """Return a function that finds the listener of a stream in the latest batch, even after later merges."""
        cluster = self._clusters[stream]
        return lambda: cluster.root.analysis

    def find(self, stream: Stream) -> tuple[int, L] | None:
        """Return the index and the listener of an open stream's cluster; None if the stream has no cluster yet."""
        cluster = self._clusters.get(stream)
        if cluster is None:
            return None
        analysis = cluster.root.analysis
        return self._in_order().index(analysis), analysis

    def number(self, analysis: L) -> int | None:
        """Return the current index of a listener's cluster; None if a merge has replaced the listener."""
        return next((number for number, each in enumerate(self._in_order()) if each is analysis), None)

    def _in_order(self) -> tuple[L, ...]:
        if self._ordered is None:
            self._ordered = tuple(live.analysis for live in sorted(self._live, key=lambda cluster: cluster.number))
        return self._ordered

    # Assigning streams to clusters

    def _place_all(self, batch: MessageBatch, row: int, end: int) -> None:
        streams = set(batch.streams[row:end])
        if not streams <= self._clusters.keys():
            new = (stream for stream in streams if stream is not None and stream not in self._clusters)
            for stream in sorted(new, key=lambda stream: stream.number):
                self._place(stream)

    def _place(self, stream: Stream) -> None:
        # All connections of a traced process belong to one server, whichever of its addresses they come from.
        own = self._same_process.get(stream.source.host, ())
        route = stream.source.host, stream.destination, stream.handshake, own
        if len(self._live) == 1 and route in self._routes:  # a reconnection adds no address, and nothing can be merged
            self._clusters[stream] = self._live[0]
            return
        keys = [*keys_of(stream), *(str(Endpoint(host, stream.destination.port)) for host in own)]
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
            put(self._routes, route, None)
        else:
            self._anonymous[stream] = cluster
            self._find_sender(stream, stream.destination.port)

    def _listens(self, end: Endpoint) -> None:
        """Record a listening address.

        The address may identify the sender of anonymous streams that run from the same host to the same port number.
        """
        ports = self._ports.setdefault(end.host, set())
        if end.port in ports:
            return
        ports.add(end.port)
        for stream in list(self._anonymous):
            if stream.source.host == end.host and stream.destination.port == end.port:
                self._find_sender(stream, end.port)

    def _find_sender(self, stream: Stream, port: int) -> None:
        """If a server listens at `port` on the stream's source host, treat it as the sender."""
        sender = self._listening.get(str(Endpoint(stream.source.host, port)))
        if sender is not None and stream.source.host != stream.destination.host:
            cluster = self._anonymous.pop(stream)
            self._join({cluster.root, sender.root})

    def _settle(self) -> None:
        """Make a final attempt to identify the unknown senders."""
        self._join_anonymous()
        self._anonymous.clear()

    def _join_anonymous(self) -> None:
        """Identify unknown senders by the sole listening port on their host, or by matching requests to responses."""
        for stream in list(self._anonymous):
            ports = self._ports.get(stream.source.host, set())
            if len(ports) == 1:
                self._find_sender(stream, next(iter(ports)))
        if self._anonymous and len(self._live) > 1:
            self._match()
            self._join_by_source()
            self._join_moved()

    def _join_moved(self) -> None:
        """Merge the cluster of a sender without a listener with that of its host's only other address.

        A server that has moved sends from its new address, while the leader still sends to the old one.
        """
        for stream, cluster in self._anonymous.items():
            if stream.observed is not None and stream.source.host not in self._ports:
                others = stream.observed.observations.hardware.siblings(stream.source.host)
                keys = {str(Endpoint(host, stream.destination.port)) for host in others} & self._listening.keys()
                if len(keys) == 1:
                    self._join({cluster.root, self._listening[keys.pop()].root})

    def _join_by_source(self) -> None:
        """Merge the clusters of streams from one host to the same port of other hosts.

        A server that is cut off receives nothing, so its own listening port is never seen.
        """
        first: dict[tuple[str, int], _Cluster[L]] = {}
        for stream, cluster in self._anonymous.items():
            host = stream.source.host
            if host != stream.destination.host and not is_loopback(host):
                self._join({cluster.root, first.setdefault((host, stream.destination.port), cluster).root})

    def _match(self) -> None:
        """Merge clusters whose streams match as requests and responses, or carry one candidate's vote requests."""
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

    # Routing events

    def _new(self) -> _Cluster[L]:
        cluster = _Cluster(self._made, self._make())
        for failure in self._failures:
            cluster.analysis.feed(failure)
        self._made += 1
        self._live.append(cluster)
        self._ordered = None
        return cluster

    def _join(self, clusters: set[_Cluster[L]]) -> _Cluster[L]:
        """Merge clusters by replaying their events, and return the merged cluster.

        Clusters without a complete event log remain separate.
        """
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
        """Route rows to their clusters, in runs of consecutive rows."""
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
        """Retain events for replay, in case the cluster is merged with another."""
        log = cluster.log
        if log is None or cluster.full:
            return
        for event in events:
            size = _EVENT_BYTES
            if isinstance(event, Message):
                size += len(event.header) + len(event.payload or b"")
            log.append((self._events, event))
            self._events += 1
            cluster.size += size
            self._logged += size
            if len(log) >= _MAX_EVENTS or cluster.size > _MAX_BYTES or self._logged > _MAX_ALL_BYTES:
                cluster.full = True
                return


def _has_cluster(event: Event) -> bool:
    return isinstance(event, Message) or _stream_of(event) is not None


def _stream_of(event: Event) -> Stream | None:
    """Return the stream that decides an event's cluster; None if the event belongs to no particular cluster."""
    if isinstance(event, Diagnostic):
        return None if event.message is None else event.message.stream
    return None if isinstance(event, (HostNotice, MemberList, ProcessEvent)) or _is_failure(event) else event.stream


def _is_failure(event: Event) -> bool:
    """Whether an event concerns the reachability of a host, which may or may not be a cluster member."""
    return (
        event.kind in _FAILURES if isinstance(event, TransportEvent) else isinstance(event, (HostNotice, ProcessEvent))
    )


def _order_of(numbered: tuple[int, Event]) -> int:
    return numbered[0]
