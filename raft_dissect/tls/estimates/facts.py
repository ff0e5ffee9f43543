"""The estimates for servers whose TLS traffic is not decrypted."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from raft_dissect.values import Endpoint, Place


class SealedPeer(NamedTuple):
    """A server, as seen from its encrypted traffic."""

    address: Endpoint
    """Its listening address."""
    sent: int
    """Number of application data records that it sent to other servers."""
    sent_bytes: int
    """Total encrypted size of those records."""
    connections: int
    """Number of connections that it opened to other servers."""
    short_connections: int
    """Number of its connections that were abandoned or closed after a few records."""
    first: Place
    last: Place
    """The first and the last record that it sent."""


class SealedLeader(NamedTuple):
    """A period in which one server appears to lead: it sends at regular intervals, and the others respond."""

    leader: Endpoint
    first: Place
    last: Place
    rounds: int
    """Number of its records that got a response in this period."""
    heard: Place
    """The last record that it sent in this period, with or without a response."""


class SealedBurst(NamedTuple):
    """A large transfer from one server to another in a short time."""

    sender: Endpoint
    receiver: Endpoint
    first: Place
    last: Place
    records: int
    bytes: int
    looks_like: str
    """`appends` if other servers got a burst at the same time; else `snapshot`, which may also be a log catch-up."""


class SealedSilence(NamedTuple):
    """A period in which `server` sent nothing. If `server` is None, all servers were silent."""

    server: Endpoint | None
    first: Place
    last: Place


class SealedConnection(NamedTuple):
    """A connection that one server opened to another."""

    client: str
    """The host that opened the connection."""
    server: Endpoint
    opened: Place | None
    """None if the connection predates the capture."""
    ended: Place | None
    """Its first FIN or RST."""


class SealedFacts(NamedTuple):
    """The estimates for one cluster."""

    peers: tuple[SealedPeer, ...]
    heartbeat_seconds: float | None
    """The leader's heartbeat interval; None if there is too little data."""
    heartbeats: int
    """Number of intervals on which the heartbeat estimate is based."""
    leaders: tuple[SealedLeader, ...]
    bursts: tuple[SealedBurst, ...]
    silences: tuple[SealedSilence, ...]
    first_ns: int
    last_ns: int
    connections: tuple[SealedConnection, ...] = ()
    dropped_records: int = 0
    """Number of records that were skipped because there were too many."""
    ran: tuple[tuple[str, int, int], ...] = ()
    """(host, start, end) for the periods in which a host's process held a Raft connection, in nanoseconds."""

    def __repr__(self) -> str:
        return brief(self, "heartbeat_seconds", **counts(self, "peers", "leaders", "connections"))
