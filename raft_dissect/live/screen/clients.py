"""Aggregates the statements and lock conflicts of dqlite's clients for the full-screen view."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.clients.groups import Groups
from raft_dissect.live.screen.picture import ClientsPicture
from raft_dissect.util.bounded import get_or_create, put

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.clients import Statement
    from raft_dissect.live.screen.picture import ClusterPicture
    from raft_dissect.values import Endpoint, Stream
    from raft_dissect.values.clients import ClientGap

_MAX_ITEMS = 1000
"""Maximum number of statement groups per server."""
_MAX_SERVERS = 100
"""Maximum number of servers whose clients are tracked."""
_SHOWN = 100
"""Maximum number of statement groups in a picture."""
_REFRESH_NS = 1_000_000_000
"""The interval at which the groups are re-sorted."""


class ClusterLookup:
    """Maps the server that a client connects to onto its cluster; clients and peers use the same server address."""

    def __init__(self) -> None:
        self._clusters: dict[Endpoint, int] = {}

    def note(self, stream: Stream, cluster: int) -> None:
        """Record a Raft stream and the key of its cluster."""
        put(self._clusters, stream.destination, cluster)

    def cluster(self, server: Endpoint, clusters: Sequence[ClusterPicture]) -> int | None:
        """Return the key of a server's cluster, or None if unknown. With a single cluster, all clients belong to it."""
        found = [
            cluster.key for cluster in clusters if len(clusters) == 1 or self._clusters.get(server) in cluster.parts
        ]
        places = (str(server), server.host)
        found = found or [cluster.key for cluster in clusters if any(row.address in places for row in cluster.servers)]
        return found[0] if len(found) == 1 else None


class ClientHistory:
    """Aggregates statements by server, because a server's cluster may become known only later."""

    def __init__(self, since_ns: int = 0) -> None:
        """`since_ns` is the capture time at which counting starts."""
        self._since_ns = since_ns
        self._servers: dict[Endpoint, Groups] = {}
        self._gaps: Counter[Endpoint | None] = Counter()
        self._made_ns = 0
        self._pictures: dict[int | None, ClientsPicture] = {}

    def note(self, statements: Sequence[Statement]) -> None:
        for statement in statements:
            get_or_create(self._servers, statement.stream.destination, lambda: Groups(_MAX_ITEMS), _MAX_SERVERS).add(
                statement
            )

    def missed(self, gaps: Sequence[ClientGap]) -> None:
        for gap in gaps:
            ends = gap.stream.source, gap.stream.destination
            self._gaps[next((end for end in ends if end in self._servers), None)] += 1

    def pictures(
        self, now_ns: int, clusters: Sequence[ClusterPicture], lookup: ClusterLookup, *, is_over: bool
    ) -> Mapping[int | None, ClientsPicture]:
        """Return the totals by cluster key, at most a second old. The key None covers servers of unknown clusters."""
        if is_over or not 0 <= now_ns - self._made_ns < _REFRESH_NS:
            self._made_ns = now_ns
            servers: dict[int | None, list[Endpoint]] = {None: [], **{cluster.key: [] for cluster in clusters}}
            for server in self._servers:
                servers[lookup.cluster(server, clusters)].append(server)
            self._pictures = {cluster: self._picture(found) for cluster, found in servers.items()}
        return self._pictures

    def _picture(self, servers: Sequence[Endpoint]) -> ClientsPicture:
        all_ = Groups(_MAX_ITEMS)
        for server in servers:
            all_.merge(self._servers[server])
        groups = all_.by_time()
        return ClientsPicture(
            self._since_ns,
            sum(group.count for group in groups),
            sum(group.failures for group in groups),
            sum(group.seconds for group in groups),
            tuple(groups[:_SHOWN]),
            len(groups),
            all_.writes,
            all_.waits,
            tuple(sorted(all_.conflicts.known(), key=lambda conflict: conflict.last, reverse=True)),
            self._gaps[None] + sum(self._gaps[server] for server in servers),
            all_.lock_wait_seconds,
        )
