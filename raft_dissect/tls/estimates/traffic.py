"""Sorts the TLS records of a capture into the links of Raft clusters, as they arrive."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.observed.observations import Observations
from raft_dissect.observed.saturation import LASTING_NS
from raft_dissect.tls.estimates.aliases import MAX_UNPAIRED, attributed
from raft_dissect.tls.estimates.links import MAX_PAUSE_NS, EncryptedLink, feed_links
from raft_dissect.tls.estimates.roles import Candidate

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.observed.observations import ObservedConnection, TlsRecord
    from raft_dissect.values import Endpoint, Place

MAX_CONNECTIONS = 10_000
"""Maximum TLS connections tracked at once. Above the limit, finished connections are dropped first, then the oldest."""
MAX_LINKS = 10_000
"""Maximum pairs of hosts with encrypted Raft traffic. The records of further pairs are counted as dropped."""


class EncryptedTraffic:
    """The links that seem to carry Raft."""

    def __init__(self) -> None:
        self.links: dict[tuple[str, str], EncryptedLink] = {}
        """By sending and receiving host."""
        self.dropped = 0
        """Records that were ignored because there were too many links."""
        self._raft: dict[ObservedConnection, tuple[EncryptedLink, int]] = {}
        """The link of each Raft connection, and the link's record count when the connection was added."""
        self._candidates: dict[ObservedConnection, Candidate] = {}
        self._observations = Observations()
        self._leading_ns: dict[str, int] = {}
        """When each host last sent a request that was part of a leader's run."""
        self._measured_ns: dict[str, int] = {}

    def feed(self, records: Iterable[TlsRecord]) -> None:
        """Process records in capture order."""
        feed_links(records, self._raft, self._classify)

    def _classify(self, record: TlsRecord) -> None:
        connection = record.connection
        pair = connection.client.host, connection.server.host
        if pair[0] == pair[1]:
            return  # servers on one host are indistinguishable
        candidate = self._candidates.get(connection)
        if candidate is None:
            _bound(self._candidates)
            candidate = self._candidates[connection] = Candidate()
        candidate.take(record)
        if (
            not record.by_client
            or not candidate.is_long_enough
            or not self._has_proof(candidate, pair, record.place.time_ns)
        ):
            return
        if pair not in self.links and len(self.links) >= MAX_LINKS:
            self.dropped += 1
            return
        link = self.links.get(pair) or self._add_link(pair, connection.server, candidate.records[0].place)
        self._observations = connection.observations
        link.connections.add(connection)
        link.latest.append(connection)
        link.opened += 1
        _bound(self._raft)
        self._raft[connection] = link, link.records
        self.feed(self._candidates.pop(connection).records)

    def _add_link(self, pair: tuple[str, str], receiver: Endpoint, first: Place) -> EncryptedLink:
        reverse = self._reverse(*pair)
        link = self.links[pair] = EncryptedLink(pair[0], receiver, first, self._leading_ns, self._measured_ns)
        if reverse is not None:
            link.reverse, reverse.reverse = reverse, link
        return link

    def _reverse(self, source: str, listener: str) -> EncryptedLink | None:
        """Return the link in the other direction between two hosts, which may send from second addresses."""
        if (listener, source) in self.links or len(self.links) > MAX_UNPAIRED:
            return self.links.get((listener, source))
        is_same = self._observations.is_same_host
        found = [link for ends, link in self.links.items() if is_same(ends[0], listener) and is_same(source, ends[1])]
        return found[0] if len(found) == 1 else None

    def _has_proof(self, candidate: Candidate, pair: tuple[str, str], now_ns: int) -> bool:
        """Whether a candidate connection carries Raft.

        A leader has only one connection to each follower. If that connection is in use, large records on a second
        connection are not evidence of Raft.
        """
        link, reverse = self.links.get(pair), self._reverse(*pair)
        is_free = link is None or now_ns - link.last.time_ns > link.pause_ns()
        pause_ns = MAX_PAUSE_NS if link is None else link.pause_ns()
        return candidate.is_raft(
            sender_leads=is_free and now_ns - self._leading_ns.get(pair[0], 0) <= PAUSE_NS,
            is_answered=is_free and reverse is not None and now_ns - reverse.responses.last_ns <= pause_ns,
        )

    def saturated(self) -> list[ObservedConnection]:
        """Return the open connections, Raft or otherwise, on which the client has had a backlog for a long time."""
        return [
            connection
            for connection in (*self._raft, *self._candidates)
            if connection.saturation is not None
            and connection.saturation.last_ns - connection.saturation.first.time_ns >= LASTING_NS
            and connection.end is None
        ]

    def is_raft(self, connection: ObservedConnection) -> bool:
        """Whether a connection is known to carry Raft."""
        return connection in self._raft

    def attributed(self) -> list[EncryptedLink]:
        """Return the links, with each sender identified by its listening host."""
        return attributed(self.links.values(), self._observations)

    def groups(self) -> list[list[EncryptedLink]]:
        """Return the links of each cluster.

        A cluster is a set of hosts connected by Raft links, of which at least one pair has links in both directions.
        Traffic in one direction alone could come from any application that streams records of plausible sizes.
        """
        roots: dict[str, str] = {}

        def root(host: str) -> str:
            while roots.setdefault(host, host) != host:
                host = roots[host]
            return host

        links = self.attributed()
        for link in links:
            roots[root(link.receiver.host)] = root(link.sender)
        groups: dict[str, list[EncryptedLink]] = {}
        for link in links:
            groups.setdefault(root(link.sender), []).append(link)
        return [group for group in groups.values() if _has_answered_leader(group)]

    def forget(self, before_ns: int) -> None:
        """Drop the history that ended before a time, in nanoseconds since the epoch."""
        for link in self.links.values():
            link.forget(before_ns)
        for connection in list(self._candidates):
            if connection.end is not None and connection.end.place.time_ns < before_ns:
                del self._candidates[connection]


def _has_answered_leader(links: list[EncryptedLink]) -> bool:
    responding = (link for link in links if link.responses.last_ns)
    answered = {(link.receiver.host, host) for link in responding for host in link.candidates or [link.sender]}
    asking = (link for link in links if link.leading())
    return any((host, link.receiver.host) in answered for link in asking for host in link.candidates or [link.sender])


def _bound[T](known: dict[ObservedConnection, T]) -> None:
    if len(known) >= MAX_CONNECTIONS:
        kept = [item for item in known.items() if not item[0].is_over][-MAX_CONNECTIONS // 2 :]
        known.clear()
        known.update(kept)
