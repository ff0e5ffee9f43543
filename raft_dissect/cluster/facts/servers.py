"""Facts about servers: identity, addresses and release compatibility."""

from typing import Literal, NamedTuple

from raft_dissect.values import Place

ServerName = int | str
"""A server's id, or the host that it speaks from as long as its id is unknown."""
KnownBy = Literal["handshake", "configuration", "inferred"]
Consequence = Literal["refused", "read_beyond_end"]


class ServerFact(NamedTuple):
    """One server of the cluster."""

    name: ServerName
    addresses: tuple[str, ...]
    """What it advertises, or else where it was seen."""
    roles: tuple[str | int, ...]
    """In the configurations that were seen, oldest first."""
    family: Literal["canonical", "cowsql", "dqlite", "unknown"]
    """Of its layouts; cowsql/raft v0.17.2 and v0.17.3 write like canonical/raft v0.18 and are not told from it."""
    releases: str
    """The releases that write what it wrote, as far as the bytes can tell them apart; empty if it wrote nothing."""
    first_seen: Place | None
    """None when it was never seen to send anything: it stands in a configuration, or others write to it."""
    last_seen: Place | None
    known_by: KnownBy | None = None
    """How its id is known; None when it is not."""
    restarts: tuple[Place, ...] = ()
    """The first packets of a server that packets prove to have been started anew."""
    host: str | None = None
    """The host that its last connection came from; None if it opened none."""

    @property
    def id(self) -> int | None:
        """None as long as it is not known."""
        return self.name if isinstance(self.name, int) else None


class TwoHosts(NamedTuple):
    """Two hosts that spoke as one server at the same time."""

    server: ServerName
    hosts: tuple[str, str]
    """The one that was there first is the first."""
    place: Place
    """When the second one began to speak."""


class Incompatibility(NamedTuple):
    """A pair of servers whose releases cannot work together: one cannot decode what the other writes."""

    writer: ServerName
    reader: ServerName
    messages: tuple[str, ...]
    """The kinds of messages that the writer sent, and that the reader cannot decode."""
    consequence: Consequence
    """What the reader does with them: close the connection, or read beyond the end of the message."""
    certain: bool
    """Whether no release that writes what the reader wrote can decode them; else only some cannot."""
    place: Place
    """The first message from the writer to the reader."""
