"""Facts about the TCP connections and the traffic between servers."""

from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.cluster.thresholds import BLOCKED_NS
from raft_dissect.util.percentiles import Spread
from raft_dissect.util.reprs import brief
from raft_dissect.values import Place

PathEventKind = Literal["opened", "refused", "unanswered", "reset", "closed", "retransmissions", "zero_window"]
UnreachedKind = Literal[
    "refused", "unanswered", "unacknowledged", "untaken", "unresolved", "unreachable", "rejected", "too_big"
]
FIRST_EVENTS = 1000
"""Number of initial events of a path that are always retained."""
_BRIEF_SECONDS = 0.05
"""A connection lifetime that is too short for a running server."""


class PathEvent(NamedTuple):
    """An event on the TCP connections from one server to another."""

    kind: PathEventKind
    times: int
    """The number of occurrences from `place` to `last`.

    Consecutive retransmissions and connection attempts are merged into one event.
    """
    place: Place
    last: Place
    stream: int | None
    shut_seconds: float = 0.0
    """A lower bound on the longest zero-window period, measured up to the last response to a window probe."""


class PathFact(NamedTuple):
    """The TCP connections that one server opened to another."""

    sender: ServerName
    receiver: ServerName
    opened: int
    refused: int
    """Connection attempts that were answered with RST."""
    unanswered: int
    """Connection attempts without a response."""
    resets: int
    closed: int
    """Connections that ended with FIN."""
    segments: int
    """Data segments from the sender, excluding duplicates that are capture artifacts."""
    retransmissions: int
    """Segments whose entire payload may already have reached the receiver."""
    zero_windows: int
    """Number of times that the receiver advertised a zero window."""
    round_trip_seconds: Spread | None
    """The time from a segment with payload to its ACK, at the capture point."""
    events: tuple[PathEvent, ...]
    """The events, oldest first. On a very busy path, only the first 1000 and the last few thousand are kept."""
    place: Place
    whole_since: Place | None = None
    """If older connection events were dropped, the packet from which `events` is complete; otherwise None."""
    whole_until: Place | None = None
    """If events were dropped from the middle, the packet up to which the start of `events` is complete."""

    @property
    def first_events(self) -> tuple[PathEvent, ...]:
        """The first 1000 events."""
        return self.events[:FIRST_EVENTS]

    def lives(self) -> dict[int | None, float]:
        """Return the lifetime in seconds of each connection whose start and end were captured, by stream number."""
        begun = {event.stream: event.last for event in self.events if event.kind == "opened"}
        ended = (event for event in self.events if event.kind in ("reset", "closed") and event.stream in begun)
        return {event.stream: (event.place.time_ns - begun[event.stream].time_ns) / 1e9 for event in ended}

    def brief(self) -> set[int | None]:
        """Return the streams that closed immediately, as happens at a proxy whose backend is not running."""
        return {stream for stream, seconds in self.lives().items() if seconds <= _BRIEF_SECONDS}

    def __repr__(self) -> str:
        return brief(self, "sender", "receiver", "opened", "refused", "segments", "retransmissions")


class Unreached(NamedTuple):
    """A period in which one server could not reach another.

    - `refused`: the host responds, but nothing listens on the port.
    - `unanswered`: connection attempts get no response.
    - `unacknowledged`: segments of an established connection are retransmitted without an ACK.
    - `untaken`: the host advertises a zero window, because the process does not read.
    - `unresolved`: ARP requests get no reply.
    - `unreachable`, `rejected`, `too_big`: ICMP reports an unreachable host, a firewall, or an exceeded path MTU.
    """

    sender: ServerName
    receiver: ServerName
    kind: UnreachedKind
    address: str
    """The address that was tried: host and port, or only the host."""
    times: int
    """Number of connection attempts, segments, ARP requests or ICMP errors."""
    place: Place
    last: Place
    ended: Place | None
    """The ACK that ended `unacknowledged`, or the late response that ended `unanswered`; otherwise None."""
    alive: bool
    """Whether the receiver's host sent any packet during the period."""
    heard: Place | None
    """When the receiver's host last sent a packet before the period; None if unknown. The frame number is 0."""
    size: int | None
    """Bytes of payload in the unacknowledged segment; 0 if even bare ACKs are lost, and None if unknown."""
    by: str | None
    """The host that sent the ICMP errors."""
    mtu: int | None
    """The path MTU in bytes, from an ICMP error."""
    back: Place | None = None
    """When the receiver's host resumed sending after an `unacknowledged` period, or a new member took its address."""
    elsewhere: bool = False
    """Whether the receiver had already advertised a different listening address."""
    previous: Place | None = None
    """The latest reported attempt that was no longer in flight at `last`; None if there was none."""
    captured: int = 0
    """The attempts that packets show."""
    traced: int = 0
    """The attempts that a traced process shows. Packets can show the same ones, so `times` is the larger count."""
    is_prohibited: bool = False
    """Whether the latest of those failed with EACCES or EPERM: by a rule on its own host, or by an ICMPv6 error."""
    is_reset: bool = False
    """Whether these are refusals that count as `rejected`, because a firewall sent them."""
    is_expired: bool = False
    """Whether the TTL of an attempt ran out in transit, as it does in a routing loop."""

    @property
    def is_denied(self) -> bool:
        """Whether the attempts were refused or prohibited, as a firewall rule on either host can do."""
        return self.kind == "refused" or self.is_prohibited

    @property
    def report_delay_ns(self) -> int:
        """How long the last attempt may precede `last`. A kernel takes seconds to report a host as unreachable."""
        return BLOCKED_NS if self.kind == "unreachable" else 0

    def __repr__(self) -> str:
        return brief(self, "sender", "receiver", "kind", "address", "times")


class Rebinding(NamedTuple):
    """A period in which an address was not known to lead to its server, so that failures concern only the address.

    Another host has the address:

    - `new_mac`: it resolves to another MAC address than before.
    - `two_macs`: the server sends from one MAC address, and the responses go to another.
    - `peer_mac`: it has the MAC address of another member's host.

    The server has left the address:

    - `new_host`: the address does not respond, while its host or its process is active at another.
    - `raft`: Raft messages come from a new address, and the members still try the old one.
    """

    server: ServerName
    """The server that the address belonged to."""
    host: str
    basis: Literal["new_mac", "two_macs", "peer_mac", "new_host", "raft"]
    first: Place
    last: Place
    """When the server worked again; the end of the capture if it did not."""
    is_proven: bool
    """False while a harmless explanation remains, such as a second interface. The period then yields no finding."""
    is_over: bool = False
    successor: ServerName | None = None
    """The name under which the server appears at its new address, which is the address itself without a handshake."""
    new_host: str | None = None
    lost: Unreached | None = None
    """The latest failed attempts at an address that the server has left."""
    macs: tuple[str, ...] = ()
    """The MAC addresses involved, in order of first appearance."""
    claims: tuple[Place, ...] = ()
    """The packets that tied the old or the new address to another MAC address."""
    holder: ServerName | None = None
    """The member whose host has the address now."""

    @property
    def servers(self) -> frozenset[ServerName]:
        """The names of the server at its old and its new address."""
        return frozenset(name for name in (self.server, self.successor) if name is not None)

    @property
    def is_taken(self) -> bool:
        """Whether another host has the address, rather than none."""
        return self.basis in ("new_mac", "two_macs", "peer_mac")

    def __repr__(self) -> str:
        return brief(self, "server", "host", "basis", "is_proven")


class Traffic(NamedTuple):
    """The messages that one server sent to another."""

    sender: ServerName
    receiver: ServerName
    messages: dict[str, int]
    """Message counts by type name, sorted by name."""
    bytes: int
    first: Place
