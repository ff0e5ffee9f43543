"""Facts about configurations and member lists."""

from typing import Literal, NamedTuple

from raft_dissect import wire
from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.values import Place

ConfigurationChange = Literal["bootstrap", "added", "promoted", "demoted", "removed", "several"]


class ConfigurationFact(NamedTuple):
    """A configuration that was seen, in a change entry or in a snapshot."""

    conf_index: int
    """Index of the log entry that holds it."""
    term: int | None
    """Of that entry; None when it was seen in a snapshot only."""
    servers: tuple[wire.ConfigurationServer, ...]
    change: ConfigurationChange | None
    """Against the committed configuration before it, or the one before it that may be; None when that is unknown."""
    place: Place
    committed: bool | None = None
    """Whether it is known to be committed; False when another entry was committed at its index, None if unknown."""
    decided_at: Place | None = None
    """The first packet that proves either."""


class AddressChange(NamedTuple):
    """A configuration that gives a server another address than the one that it had."""

    server: ServerName
    old: str
    new: str
    conf_index: int
    """Index of the log entry that holds the configuration."""
    place: Place
    shown: Place
    """The first packet that shows the change: what was before it may be seen later."""


class Roster(NamedTuple):
    """The members of a cluster, from a server's `Cluster` response or from the user's list."""

    place: Place | None
    """None for the user's list."""
    voters: tuple[ServerName, ...]
    others: tuple[ServerName, ...]
    """Stand-bys and spares."""
