"""The state of a TCP connection as a whole."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.streams.directions import IGNORED, IN_ORDER, NO_DATA, NOTHING, OTHER, UNKNOWN, Direction
from raft_dissect.streams.framing import Framer
from raft_dissect.streams.reassembly import Reassembly
from raft_dissect.streams.segments import ACK, SYN

if TYPE_CHECKING:
    from raft_dissect.streams.framing import FramerOptions
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Event, Place, Stream, TransportEventKind


def new_direction(key: bytes, stream: Stream, options: FramerOptions, events: list[Event], place: Place) -> Direction:
    """Create a direction whose messages and diagnostics are appended to `events`."""
    framer = _kind_of_framer(options)(stream, options, events)
    return Direction(key, stream, Reassembly(framer), framer, place)


def _kind_of_framer(options: FramerOptions) -> type[Framer]:
    if not options.clients:
        return Framer
    from raft_dissect.streams.clients import ClientFramer  # imported lazily: few runs need it

    return ClientFramer


class Connection:
    """A TCP connection: its two byte streams, and how it was opened and closed."""

    __slots__ = (
        "again",
        "answered",
        "asked",
        "attempts",
        "awaited",
        "back",
        "before",
        "client",
        "closed",
        "ended_as",
        "ending",
        "first",
        "given_up",
        "ignored",
        "is_on_wire",
        "is_traceroute",
        "lingers",
        "reply_wait",
        "reset",
        "there",
    )

    def __init__(self, there: Direction, back: Direction, ignored: bool, first: Place) -> None:
        self.there = there
        """The direction that was seen first."""
        self.back = back
        there.peer, back.peer = back, there
        there.connection = back.connection = self
        self.ignored = ignored
        """Whether neither port is one of the selected ports, or the connection is a probe of `health`."""
        self.first = first
        self.reset: Place | None = None
        self.closed = False
        self.client: Direction | None = None
        """The side that opened the connection, once its SYN has been seen."""
        self.asked = self.before = self.again = first
        """The first, the last but one and the last SYN of the client."""
        self.attempts = 0
        """Number of SYNs from the client, excluding capture duplicates."""
        self.answered = False
        """Whether anything shows that the client's SYN was answered."""
        self.awaited = False
        """Whether a timer is set to check for the response to the SYN."""
        self.given_up = False
        """Whether the `unanswered` event was emitted."""
        self.ended_as: tuple[TransportEventKind, Place] | None = None
        """The kind (FIN or RST) and packet position of the first segment that closed the connection."""
        self.ending = False
        """Whether the end of the connection was emitted as an event, which happens only for Raft."""
        self.lingers = False
        """Whether a timer is set to forget the connection."""
        self.is_on_wire = False
        """Whether real (not synthesized) packets have carried data of this connection."""
        self.is_traceroute = False
        """Whether the SYN has so low a TTL that it need not reach its destination."""
        self.reply_wait = 0
        """For how many more packets the slow path waits for the first one of `back`, to read its link header."""

    def note_origin(self, segment: Segment) -> None:
        """Mark both streams as synthesized from the first synthesized packet until the next real one."""
        if self.is_on_wire or segment.flags & SYN:
            return
        if segment.is_synthesized:
            for direction in self.directions:
                direction.set_synthesized(True)
        elif segment.length > 1 or (self.there.stream.synthesized and not segment.has_synthesized_header):
            self.is_on_wire = True
            for direction in self.directions:
                direction.set_synthesized(False)

    @property
    def directions(self) -> tuple[Direction, Direction]:
        """Both directions, starting with the one that was seen first."""
        return self.there, self.back

    @property
    def is_asking(self) -> bool:
        """Whether a SYN waits for an answer."""
        return self.client is not None and not self.answered

    @property
    def is_over(self) -> bool:
        return self.closed or (self.there.ended and self.back.ended)

    @property
    def kind(self) -> str:
        """The protocol that the connection carries; `empty` if it had no payload."""
        found = [d.framer.kind for d in self.directions if d.reassembly.has_data]
        for kind in ("raft", "dqlite_client", "http", "upgrade", "tls", "unknown"):
            if kind in found:
                return kind
        return "empty"

    @property
    def port(self) -> int:
        """The server's port; the more likely of the two if the SYN was not captured."""
        there = self.there.stream
        if self.client is not None:
            return self.client.stream.destination.port
        return min(there.source.port, there.destination.port) if there.observed is None else there.observed.server.port

    def forget(self) -> None:
        """Drop the directions, so that a remaining reference to the connection does not keep them in memory."""
        for direction in self.directions:
            del direction.connection, direction.peer
        for name in ("there", "back"):
            delattr(self, name)  # Cython does not compile `del` for a typed attribute
        self.client = None

    @property
    def _is_open(self) -> bool:
        return not self.closed and self.reset is None and not self.is_asking

    @property
    def _is_probed(self) -> bool:
        """Whether only the client's keep-alives were seen so far, so that the first response needs the slow path."""
        observed = self.there.stream.observed
        if observed is None or observed.is_acknowledged or observed.found is None:
            return False
        return not (observed.sent.last_ns or observed.served.last_ns)

    def ignore_as_probe(self) -> None:
        """Ignore the connection, but keep its few packets on the slow path, which records the response."""
        self.ignored = True
        self.there.fast_mode = self.back.fast_mode = NOTHING

    def update_fast_mode(self) -> None:
        """Update which segments of both directions the fast path may take."""
        there, back = self.there, self.back
        there.fast_mode = back.fast_mode = NOTHING
        for direction in (there, back):
            direction.may_reorder = (
                self.is_on_wire and _is_identified(direction) and not direction.reassembly.holds_damaged
            )
            direction.reassembly.framer = direction.framer if direction.may_reorder else None
        if self.ignored:
            there.fast_mode = back.fast_mode = IGNORED
        elif self.reply_wait:
            return
        elif self._is_open and _is_steady(there) and _is_steady(back) and there.key != back.key and not self._is_probed:
            there.fast_mode = IN_ORDER if there.framer.allows_fast_path else NO_DATA
            back.fast_mode = IN_ORDER if back.framer.allows_fast_path else NO_DATA


def _is_identified(direction: Direction) -> bool:
    """Whether a direction is known to carry Raft, or TLS whose records are followed."""
    framer = direction.framer
    return framer.kind == "raft" or (direction.records is not None and framer.kind == "tls" and framer.state == OTHER)


def _is_steady(direction: Direction) -> bool:
    """Whether a direction is open, and has no pending state that only the slow path handles."""
    return (
        direction.fin == UNKNOWN
        and not direction.ended
        and direction.stray is None
        and direction.unacknowledged is None
        and (direction.may_reorder or not (direction.waiting or direction.reassembly.is_waiting))
    )


def eviction_key(connection: Connection) -> tuple[bool, bool, int]:
    """The sort key for eviction: open connections are kept first, then Raft, then those with recent data."""
    last = max(connection.there.last.time_ns, connection.back.last.time_ns)
    return not connection.is_over, connection.kind == "raft", last


def reuses_ports(direction: Direction, segment: Segment) -> bool:
    """Whether a SYN opens a new connection between the same addresses and ports."""
    if direction.reassembly.contradicts_start(segment.sequence):
        return not _is_second_syn_ack(direction, segment)
    # The client's SYN comes before everything that the server sends.
    of_client = not segment.flags & ACK and direction.reassembly.origin == UNKNOWN
    return of_client and direction.peer.reassembly.is_midway


def _is_second_syn_ack(direction: Direction, segment: Segment) -> bool:
    """Whether this is a second SYN-ACK for the same SYN, from a server that restarted after the first was lost."""
    server, client = direction.reassembly, direction.peer.reassembly
    answers = bool(segment.flags & ACK) and client.origin == client.position(segment.acknowledgement)
    return answers and not client.has_data and not server.has_data
