"""Assigns streams to clusters."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.values import Endpoint, Place, Stream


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
