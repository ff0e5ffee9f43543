"""Facts about the TCP connections and the traffic between servers."""

from typing import Literal, NamedTuple

from raft_dissect.cluster.facts.servers import ServerName
from raft_dissect.util.percentiles import Spread
from raft_dissect.values import Place

PathEventKind = Literal["opened", "refused", "unanswered", "reset", "closed", "retransmissions", "zero_window"]
UnreachedKind = Literal[
    "refused", "unanswered", "unacknowledged", "untaken", "unresolved", "unreachable", "rejected", "too_big"
]
FIRST_EVENTS = 1000
"""Events of a path that are given however many follow."""
_BRIEF_SECONDS = 0.05
"""No server that runs ends a connection so soon."""


class PathEvent(NamedTuple):
    """What happened to the TCP connections from one server to another."""

    kind: PathEventKind
    times: int
    """How often, between `place` and `last`: more than one for retransmissions and attempts that follow each other."""
    place: Place
    last: Place
    stream: int | None
    shut_seconds: float = 0.0
    """For how long at a stretch a window was zero, at least: up to the last answer to a probe."""


class PathFact(NamedTuple):
    """The TCP connections that one server opened to another."""

    sender: ServerName
    receiver: ServerName
    opened: int
    refused: int
    """Attempts that were answered with RST."""
    unanswered: int
    """Attempts that were not answered at all."""
    resets: int
    closed: int
    """Those that ended with FIN."""
    segments: int
    """Segments with data from the sender, copies of the capture not counted."""
    retransmissions: int
    """Those of them of which the receiver may have had everything already."""
    zero_windows: int
    """How often the receiver said that it takes no more."""
    round_trip_seconds: Spread | None
    """From a segment with data to its acknowledgement, at the place of the capture."""
    events: tuple[PathEvent, ...]
    """In the order of time; of very many the first 1000, and the last thousands."""
    place: Place
    whole_since: Place | None = None
    """From here on all events of its connections are given, if older ones are not; None if all are."""
    whole_until: Place | None = None
    """Up to here all are given as well, if those that are not came later."""

    @property
    def first_events(self) -> tuple[PathEvent, ...]:
        """The first 1000 of its events."""
        return self.events[:FIRST_EVENTS]

    def lives(self) -> dict[int | None, float]:
        """Seconds that each connection lasted which was seen to begin and to end, by its stream."""
        begun = {event.stream: event.last for event in self.events if event.kind == "opened"}
        ended = (event for event in self.events if event.kind in ("reset", "closed") and event.stream in begun)
        return {event.stream: (event.place.time_ns - begun[event.stream].time_ns) / 1e9 for event in ended}

    def brief(self) -> set[int | None]:
        """The streams of the connections that ended at once: a proxy took them, behind which nobody listens."""
        return {stream for stream, seconds in self.lives().items() if seconds <= _BRIEF_SECONDS}


class Unreached(NamedTuple):
    """A time in which nothing got through from one server to another, and how that shows.

    `refused`: the host answers, and nobody listens there. `unanswered`: nothing answers attempts to connect.
    `unacknowledged`: the connection is there, and what is sent on it is sent again and again. `untaken`: the receiver's
    machine acknowledges, and says that its process takes nothing (a window of zero). `unresolved`: nobody
    answers for the address (ARP). With ICMP somebody says that the host is `unreachable`, that a firewall `rejected` a
    connection, or that a packet is `too_big` for the way.
    """

    sender: ServerName
    receiver: ServerName
    kind: UnreachedKind
    address: str
    """Where the receiver was looked for: host and port, or the host alone."""
    times: int
    """Attempts to connect, segments, requests or errors."""
    place: Place
    last: Place
    ended: Place | None
    """The acknowledgement of what was `unacknowledged`, or the answer to an attempt that was long `unanswered`; None of
    anything else, and if it never came."""
    alive: bool
    """Whether anything came from the receiver's host in that time."""
    heard: Place | None
    """When anything last came from there before it; its frame is 0. None if that is not known."""
    size: int | None
    """Bytes of data in the segment that was not acknowledged; 0 when not even acknowledgements arrive."""
    by: str | None
    """The host that sent the ICMP errors."""
    mtu: int | None
    """Bytes of the largest packet that would pass, as such an error says."""
    back: Place | None = None
    """When anything came from the receiver's host again, if what was `unacknowledged` ended; or when another server was
    made a member at its address."""
    elsewhere: bool = False
    """Whether the receiver listened at another address by then, as it had said itself."""


class Traffic(NamedTuple):
    """What one server sent to another."""

    sender: ServerName
    receiver: ServerName
    messages: dict[str, int]
    """How many of each name, in the order of names."""
    bytes: int
    first: Place
