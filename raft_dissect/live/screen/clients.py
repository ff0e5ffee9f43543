"""What the full-screen view keeps of dqlite's clients: their statements added up, and who kept others from writing."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.clients.groups import Groups
from raft_dissect.live.screen.picture import ClientsPicture
from raft_dissect.util.bounded import kept, put

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.clients import Statement
    from raft_dissect.live.screen.picture import ClusterPicture
    from raft_dissect.values import Endpoint, Stream
    from raft_dissect.values.clients import ClientGap

_MOST = 1000
"""Groups of statements that are told apart."""
_MOST_SERVERS = 100
"""Servers whose clients are told apart."""
_SHOWN = 100
"""Groups that a picture has."""
_AGAIN_NS = 1_000_000_000
"""Nanoseconds after which they are put into their order again."""


class Listening:
    """Knows which cluster a server belongs to that clients ask: they connect to where other servers do."""

    def __init__(self) -> None:
        self._clusters: dict[Endpoint, int] = {}

    def note(self, stream: Stream, cluster: int) -> None:
        """Take a stream from one server to another, and the key of their cluster."""
        put(self._clusters, stream.destination, cluster)

    def cluster(self, server: Endpoint, clusters: Sequence[ClusterPicture]) -> int | None:
        """The key of its cluster; None where it is not known. Where there is one cluster, all clients are its own."""
        found = [one.key for one in clusters if len(clusters) == 1 or self._clusters.get(server) in one.parts]
        places = (str(server), server.host)
        found = found or [one.key for one in clusters if any(row.address in places for row in one.servers)]
        return found[0] if len(found) == 1 else None


class ClientHistory:
    """Counts from its making on, by server: which cluster that belongs to may become known later."""

    def __init__(self, since_ns: int = 0) -> None:
        """`since_ns` is the time of the capture."""
        self._since_ns = since_ns
        self._servers: dict[Endpoint, Groups] = {}
        self._gaps: Counter[Endpoint | None] = Counter()
        self._made_ns = 0
        self._pictures: dict[int | None, ClientsPicture] = {}

    def note(self, statements: Sequence[Statement]) -> None:
        for statement in statements:
            kept(self._servers, statement.stream.destination, lambda: Groups(_MOST), _MOST_SERVERS).add(statement)

    def missed(self, gaps: Sequence[ClientGap]) -> None:
        for gap in gaps:
            ends = gap.stream.source, gap.stream.destination
            self._gaps[next((end for end in ends if end in self._servers), None)] += 1

    def pictures(
        self, now_ns: int, clusters: Sequence[ClusterPicture], listening: Listening, *, is_over: bool
    ) -> Mapping[int | None, ClientsPicture]:
        """What there is now, or was a second ago at most, by key of the cluster; None for servers of no known one."""
        if is_over or not 0 <= now_ns - self._made_ns < _AGAIN_NS:
            self._made_ns = now_ns
            servers: dict[int | None, list[Endpoint]] = {None: [], **{one.key: [] for one in clusters}}
            for server in self._servers:
                servers[listening.cluster(server, clusters)].append(server)
            self._pictures = {cluster: self._picture(found) for cluster, found in servers.items()}
        return self._pictures

    def _picture(self, servers: Sequence[Endpoint]) -> ClientsPicture:
        all_ = Groups(_MOST)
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
