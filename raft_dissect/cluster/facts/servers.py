"""Facts about servers: identity, addresses and release compatibility."""

from typing import Literal, NamedTuple

from raft_dissect.util.reprs import brief
from raft_dissect.values import Place

ServerName = int | str
"""A server's id, or its host while the id is unknown."""
KnownBy = Literal["handshake", "configuration", "inferred"]
Consequence = Literal["refused", "read_beyond_end"]


class ServerFact(NamedTuple):
    """One server of the cluster."""

    name: ServerName
    addresses: tuple[str, ...]
    """The addresses that the server advertises or, if none are known, the host on which it was seen."""
    roles: tuple[str | int, ...]
    """Its roles in the captured configurations, oldest first."""
    family: Literal["canonical", "cowsql", "dqlite", "unknown"]
    """The Raft implementation, inferred from the wire format.

    cowsql/raft v0.17.2 and v0.17.3 are indistinguishable from canonical/raft.
    """
    releases: str
    """The releases that match its wire format; empty if it sent nothing."""
    first_seen: Place | None
    """The server's first message; None if the server appears only in a configuration or as a receiver."""
    last_seen: Place | None
    known_by: KnownBy | None = None
    """How the server's id was learned; None if the id is unknown."""
    restarts: tuple[Place, ...] = ()
    """The first packet after each proven restart."""
    host: str | None = None
    """The source host of its latest connection; None if it opened none."""

    @property
    def id(self) -> int | None:
        """The server's id; None if it is unknown."""
        return self.name if isinstance(self.name, int) else None

    def __repr__(self) -> str:
        return brief(self, "name", "addresses", "roles", "family")


class TwoHosts(NamedTuple):
    """Two hosts that used the same server id at the same time."""

    server: ServerName
    hosts: tuple[str, str]
    """In order of appearance."""
    place: Place
    """The second host's first message."""


class Incompatibility(NamedTuple):
    """Two servers with incompatible releases: one cannot decode the other's messages."""

    writer: ServerName
    reader: ServerName
    messages: tuple[str, ...]
    """The message types that the writer sent and the reader cannot decode."""
    consequence: Consequence
    """The reader's reaction: it closes the connection, or reads beyond the end of the message."""
    certain: bool
    """Whether all releases that match the reader's wire format are affected, rather than only some."""
    place: Place
    """The first message from the writer to the reader."""
