"""Collects the data that the page needs in addition to the report, in the same pass over the capture."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect import wire
from raft_dissect.cluster import Identities
from raft_dissect.report.highlights import highlight_times
from raft_dissect.report.html.excerpt import Excerpt, HighlightCollector, IntervalCollector
from raft_dissect.report.html.presence import Interval, PresenceCollector
from raft_dissect.report.html.rows import values
from raft_dissect.report.words import losses
from raft_dissect.values import Diagnostic, Message, StreamOpened

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.results.model import Report
    from raft_dissect.values import Endpoint, Place, Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.selection import Moment

_NAMING = (wire.table.REQUEST_VOTE, wire.table.INSTALL_SNAPSHOT)
"""Message types that reveal server ids."""


_TYPE = 0xFF
"""Mask of the message type in a batch's `shapes`."""


class Watched(NamedTuple):
    """The page's additional data for one cluster."""

    ladder: Excerpt
    presence: Mapping[ServerName, list[Interval]]
    """The intervals in which each server sent messages. Servers that sent no messages are omitted."""
    diagnostics: Sequence[Diagnostic] = ()
    """The diagnostics of the cluster's streams, and those that belong to no stream."""


class Watcher:
    """Consumes the same batches as the report, and collects a `Watched` for each cluster."""

    def __init__(self, begin: Moment | None = None, end: Moment | None = None) -> None:
        """The ladder covers the time from `begin` to `end`, or the most notable moment if both are None."""
        asked = begin is not None or end is not None
        self._excerpt = IntervalCollector(begin, end) if asked else HighlightCollector()
        self._presence = PresenceCollector()
        self._identities = Identities()
        self._first: dict[Stream, Place] = {}
        """The first message of each stream."""

    def feed(self, batch: MessageBatch, begin_ns: int) -> None:
        """Consume a batch. `begin_ns` is the start of the capture, in nanoseconds since the epoch."""
        self._learn(batch)
        self._presence.feed(batch)
        self._excerpt.feed(batch, begin_ns)
        streams = batch.streams[: len(batch)]
        if not {*streams} <= self._first.keys():
            for row, stream in enumerate(streams):
                if stream is not None and stream not in self._first:
                    self._first[stream] = batch.place(row)

    def _learn(self, batch: MessageBatch) -> None:
        for _, event in batch.others:
            if isinstance(event, StreamOpened):
                self._identities.opened(event.stream)
            elif isinstance(event, Diagnostic) and isinstance(event.message, Message):
                self._identities.message(event.message)
        rows = len(batch)
        shapes = values(batch.shapes, 0, rows)
        if any(shape & _TYPE in _NAMING for shape in set(shapes)):
            for row, shape in enumerate(shapes):
                if shape & _TYPE in _NAMING:
                    self._identities.message(batch.message(row))

    def watched(self, report: Report) -> list[Watched]:
        """Return the collected data for each cluster of the finished report."""
        for facts in report.clusters:
            for server in facts.servers:
                if isinstance(server.name, int):
                    id_ = server.name
                    self._identities.configuration(
                        wire.ConfigurationServer(id_, address, 0) for address in server.addresses
                    )
        clusters = StreamClusters(report.clusters, self._first)
        return [self._watched_of(report, number, clusters) for number in range(len(report.clusters))]

    def _watched_of(self, report: Report, number: int, clusters: StreamClusters) -> Watched:
        def of(stream: Stream) -> bool:
            return clusters.cluster(stream) == number

        return Watched(
            self._excerpt.ladder(self._identities, of, [*highlight_times(report, number)], report.capture.last_ns or 0),
            self._presence.presence(self._identities, of),
            [gap for gap in losses(report.capture)[1] if gap.stream is None or of(gap.stream)],
        )


class StreamClusters:
    """Assigns a stream to the cluster of the server that listens at the stream's destination.

    Several clusters may use the same ids and advertised addresses. A listening endpoint is therefore identified by the
    frame of the first message between two servers, which `ClusterFacts.traffic` records.
    """

    def __init__(self, clusters: Sequence[ClusterFacts], first: Mapping[Stream, Place]) -> None:
        self._only = len(clusters) == 1
        self._listening: dict[Endpoint, int] = {}
        self._addresses: dict[str, int] = {}
        ends = {place: stream.destination for stream, place in first.items()}
        for number, facts in enumerate(clusters):
            for traffic in facts.traffic:
                if traffic.first in ends:
                    self._listening[ends[traffic.first]] = number
            for server in facts.servers:
                for address in server.addresses:
                    self._addresses.setdefault(address, number)

    def cluster(self, stream: Stream) -> int | None:
        """Return the index of a stream's cluster, or None if no known server listens at its destination."""
        if self._only:
            return 0
        end = stream.destination
        return self._listening.get(end, self._addresses.get(str(end)))
