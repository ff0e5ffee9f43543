"""The state of one direction of a connection, which the fast path and the engine share.

It is separate from the engine's logic because only this part needs to be compiled.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.activity import Activity
from raft_dissect.streams.segments import ACK, NO_STAMP
from raft_dissect.values.messages import Place

if TYPE_CHECKING:
    from raft_dissect.observed.client_activity import Session
    from raft_dissect.observed.observations import Loss
    from raft_dissect.streams.client_sides import ClientSide
    from raft_dissect.streams.connections import Connection
    from raft_dissect.streams.framing import Framer
    from raft_dissect.streams.payload import PayloadSink
    from raft_dissect.streams.reassembly import Reassembly
    from raft_dissect.streams.segments import Segment
    from raft_dissect.streams.tls_records import RecordFollower
    from raft_dissect.streams.transport import Unacknowledged, ZeroWindow
    from raft_dissect.values.messages import Message, Stream

UNKNOWN = -1
"""A position that is not known yet; positions of bytes are never negative."""

# Which segments of a direction the fast path may take.
NOTHING = 0  # none
NO_DATA = 1  # segments without payload
IN_ORDER = 2  # also segments with the next bytes of the stream
IGNORED = 3  # all but SYNs, which are then skipped: the connection is on none of the selected ports

# The states of a framer.
OPENING = 0  # waiting for the first bytes, which identify the protocol
MESSAGES = 1  # at a message's first byte, or waiting for the rest of its header
PAYLOAD = 2  # inside the payload of a message
LOST = 3  # searching for a message's first byte
UNCONFIRMED = 4  # after a message that the search has found, waiting for the next bytes to confirm it
MIDWAY = 5  # at the first captured bytes of a stream whose SYN was not captured
OTHER = 6  # not Raft, like all higher states: every byte is skipped
CLIENT = 7  # not Raft: possibly a dqlite client, whose messages were requested

NEVER = 2**63 - 1
"""Nanoseconds since the Unix epoch: later than all capture times."""
MIN_RTO_NS = 200_000_000
"""Linux's minimum retransmission timeout. Capture duplicates of a packet are closer together than this."""

# Private names are C constants in the compiled build.
_NEVER, _UNKNOWN, _NO_STAMP, _PAYLOAD, _OTHER, _MIN_RTO_NS = NEVER, UNKNOWN, NO_STAMP, PAYLOAD, OTHER, MIN_RTO_NS
_PAUSE_NS = 20_000_000
"""Minimum interval between the starts of two round-trip samples. More samples would cost time and add little."""
_new_tuple = tuple.__new__
"""Creates a named tuple without the Python call of its constructor."""


def is_later(
    identification: int, stamp: int, last_identification: int, last_stamp: int, elapsed_ns: int
) -> bool | None:
    """Whether a segment was sent after another one, by IPv4 identification or TCP timestamp; None if unknown.

    `elapsed_ns` is the time since the other one was captured, or 0 if that was in another file.
    """
    if identification and last_identification:
        return 0 < (identification - last_identification) & 0xFFFF < 0x8000
    if _NO_STAMP not in (stamp, last_stamp):
        return 0 < (stamp - last_stamp) & 0xFFFFFFFF < 0x80000000
    return True if elapsed_ns >= _MIN_RTO_NS else None


class ReassemblyState:
    """The progress of a stream's TCP reassembly."""

    __slots__ = ("acknowledged", "next", "pending_bytes")

    def __init__(self) -> None:
        self.next = UNKNOWN
        """Position of the next byte to deliver; unknown until the stream's start is seen or skipped."""
        self.acknowledged = UNKNOWN
        """The highest position that the receiver has acknowledged."""
        self.pending_bytes = 0
        """Memory used by the bytes that cannot be delivered yet; 0 if and only if there are none."""


class FramerState:
    """The position of a stream within its messages."""

    __slots__ = ("last_order", "listener", "message", "origin", "remaining", "sink", "state")

    def __init__(self) -> None:
        self.origin = UNKNOWN
        """Position of the stream's first byte, if its SYN was captured."""
        self.state = OPENING
        self.message: Message | None = None
        """The message whose payload is arriving."""
        self.remaining = 0
        """Bytes of that payload that are still to come."""
        self.last_order = -1
        """`Chunk.order` of the latest packet that carried a part of that message."""
        self.sink: PayloadSink | None = None
        """Receives that payload, if any of it is kept."""
        self.listener: ClientSide | None = None
        """Receives the bytes of a confirmed dqlite client connection, if client messages were requested."""

    def passes(self, data: bytes, order: int, place: Place) -> bool:
        """Consume bytes that are not Raft or that end inside a payload. Return False for bytes that need framing."""
        if self.state != _PAYLOAD or len(data) >= self.remaining:
            return self.state == _OTHER
        self.remaining -= len(data)
        if self.message is not None and order > self.last_order:
            self.last_order = order
            self.message.place = place
        if self.sink is not None:
            self.sink.feed(data)
        return True


class Host:
    """The state that all connections of one host share."""

    __slots__ = ("activity", "back_file", "back_frame", "back_ns", "last_seen_ns")

    def __init__(self) -> None:
        self.last_seen_ns = 0
        """The time of its last packet of any kind."""
        self.back_ns = 1
        """The time of its first packet after an outage; 0 during an outage, and 1 if there was none."""
        self.back_frame = self.back_file = 0
        self.activity = Activity()

    @property
    def back(self) -> Place:
        """The host's first packet after its last outage."""
        return Place(self.back_ns, self.back_frame, self.back_file)

    def note_packet(self, place: Place) -> None:
        """Record a packet; the fast path does the same inline."""
        self.last_seen_ns = place.time_ns
        if not self.back_ns:
            self.back_ns, self.back_frame, self.back_file = place


class Direction:
    """One direction of a connection: its stream, reassembly and framer, and its TCP state."""

    __slots__ = (
        "acknowledged",
        "activity",
        "connection",
        "ended",
        "fast_mode",
        "files",
        "fin",
        "fin_place",
        "first_position",
        "former",
        "framer",
        "has_copies",
        "held",
        "hole",
        "host",
        "hosts",
        "identification",
        "in_member_list",
        "key",
        "last_file",
        "last_frame",
        "last_loss",
        "last_ns",
        "limited",
        "may_reorder",
        "passed",
        "peer",
        "ports",
        "reassembly",
        "records",
        "recovery_point",
        "segments_at_loss",
        "sent",
        "sent_end",
        "sent_last",
        "session",
        "stamp",
        "stray",
        "stray_place",
        "stream",
        "timed",
        "timed_file",
        "timed_frame",
        "timed_from",
        "timed_ns",
        "unacknowledged",
        "usual_flags",
        "waiting",
        "zero_window",
    )

    def __init__(self, key: bytes, stream: Stream, reassembly: Reassembly, framer: Framer, place: Place) -> None:
        self.key = key
        """Addresses and ports, source before destination."""
        self.hosts = int.from_bytes(key[:-4][:8], "big")
        """Both IPv4 addresses as one number, for the fast path."""
        self.ports = int.from_bytes(key[-4:], "big")
        """Source and destination port as one number, for the fast path."""
        self.stream = stream
        self.reassembly = reassembly
        self.framer = framer
        self.peer = self
        self.connection: Connection
        self.host = Host()
        """The sender."""
        self.activity = Activity()
        """The times at which this direction sent new payload."""
        self.records: RecordFollower | None = None
        """Tracks the TLS records, if this direction has any and they were requested."""
        self.first_position = 0
        """Position of the first payload that was captured."""
        self.segments_at_loss = 0
        self.last_loss: tuple[int, Loss, int] | None = None
        """The position and the record of the latest lost segment, and `segments_at_loss` before it."""
        self.fast_mode = NOTHING
        """Which segments of this direction the fast path may process."""
        self.may_reorder = False
        """Whether the fast path may also take its out-of-order segments, and ACKs of bytes that are missing."""
        self.files: set[int] | None = None
        """The `files` of its route. The fast path leaves a packet from any other file to the slow path."""
        self.fin = UNKNOWN
        self.fin_place = place
        self.last_ns, self.last_frame, self.last_file = place
        """The last packet with payload."""
        self.passed = False
        """Whether the fast path skipped that packet inside a message, without updating the message's `Place`."""
        self.ended = False
        self.limited = False
        """Whether a `limit` diagnostic was emitted for this direction."""
        self.held = 0
        """Its buffered bytes, as included in the engine's total."""
        self.waiting = False
        """Whether a timer is set to skip its holes."""
        self.acknowledged = UNKNOWN
        """The position up to which that timer skips holes."""
        self.stray: Segment | None = None
        """A segment that cannot belong to this connection, and may be the first of a new one."""
        self.stray_place = place
        self.former = UNKNOWN
        """The last sequence number of the previous connection with the same addresses and ports."""
        self.identification = 0
        """The IPv4 identification of the data packet that was sent last; 0 if none had one."""
        self.stamp = NO_STAMP
        """The TCP timestamp of that packet, if it has no identification."""
        self.sent = UNKNOWN
        """Position of that packet's data."""
        self.sent_end = UNKNOWN
        """Position after that packet's data; not greater than `sent` if the data end at `reassembly.next`."""
        self.recovery_point = UNKNOWN
        """Position after all data that had been sent before the latest burst of retransmissions (RFC 6675)."""
        self.hole = UNKNOWN
        """Position of the first bytes that the receiver lacked when it last acknowledged later ones (RFC 2018)."""
        self.has_copies = False
        """Whether a segment was captured twice. A late copy of a reordered one then fills a hole too."""
        self.zero_window: ZeroWindow | None = None
        """The last zero window."""
        self.sent_last = False
        """Whether this side was the last to send payload, on a connection that is not Raft."""
        self.session: Session | None = None
        """The state of the connection, once it is known to be a dqlite client's."""
        self.in_member_list = False
        """Whether its last segment ended inside what may be a list of cluster members."""
        self.timed = UNKNOWN
        """Position after the segment whose ACK will give a round-trip sample."""
        self.timed_ns = 0
        """When the current or the previous timed segment was sent."""
        self.timed_frame, self.timed_file = place.frame, place.file
        self.timed_from = 1
        """Earliest time for the next sample; NEVER during one. At least 1, to skip packets without a timestamp."""
        self.unacknowledged: Unacknowledged | None = None
        """The segment that is being retransmitted."""
        self.usual_flags = ACK
        """The flags, out of FIN, SYN, RST and ACK, that a fast-path segment must have. Synthesized data have no ACK."""

    @property
    def last(self) -> Place:
        """The last packet with payload."""
        return _new_tuple(Place, (self.last_ns, self.last_frame, self.last_file))

    def seen(self, place: Place) -> None:
        """Record a packet with payload."""
        self.last_ns, self.last_frame, self.last_file = place

    def set_synthesized(self, is_synthesized: bool) -> None:
        """Switch between synthesized and real packets; only real ones are timed."""
        if is_synthesized != self.stream.synthesized:
            self.stream.synthesized = is_synthesized
            self.usual_flags = 0 if is_synthesized else ACK
            self.timed_from = _NEVER if is_synthesized else 1

    def catch_up(self) -> None:
        """Advance the current message's packet position to the last packet that the fast path has skipped."""
        if self.passed:
            self.passed = False
            if self.framer.message is not None:
                self.framer.message.place = self.last

    def remember(self, identification: int, stamp: int) -> None:
        """Record the most recently sent packet, to distinguish retransmissions from capture duplicates."""
        if identification:
            self.identification = identification
        else:
            self.stamp = stamp

    def is_sent_later(
        self, position: int, length: int, identification: int, stamp: int, time_ns: int, file: int
    ) -> bool | None:
        """Whether a data segment was sent after the last one; None if unknown."""
        if identification and self.identification and stamp == self.stamp:
            # A packet that was captured before segmentation offload may be captured again in parts, each of which
            # increments the identification, but keeps the timestamp.
            end = self.sent_end if self.sent_end > self.sent else self.reassembly.next
            parts = (identification - self.identification) & 0xFFFF
            if _UNKNOWN < self.sent < position < end and parts * length <= position - self.sent:
                return False
        # A burst of retransmissions shares one timestamp, and is sent in ascending order. New data may interrupt it.
        is_in_burst = not identification and _NO_STAMP != stamp == self.stamp and self.sent_end <= position
        is_ahead = self.sent < self.sent_end and position >= self.reassembly.next
        if is_in_burst and (is_ahead or position < self.recovery_point):
            return True
        # On a local network, even a fast retransmission has the timestamp of the original.
        if not identification and position == self.hole != self.sent and not self.has_copies:
            return True
        elapsed_ns = time_ns - self.last_ns if file == self.last_file else 0
        return is_later(identification, stamp, self.identification, self.stamp, elapsed_ns)

    def count_out_of_order(
        self, position: int, end: int, identification: int, stamp: int, is_new: bool, later: bool | None
    ) -> None:
        """Record a segment that is out of order or follows a hole; `later` is the result of `is_sent_later`."""
        if later is not False and position < self.timed:
            self.give_up_timing()  # Karn's algorithm: the ACK may be for either transmission
        self.has_copies |= not (later or is_new)
        if later and (stamp != self.stamp or position == self.hole):
            self.recovery_point = self.reassembly.next
        if later or (is_new and later is None):
            self.sent, self.sent_end = position, end
            self.remember(identification, stamp)
        if later or is_new:
            self.stream.segments += 1

    def begin_timing(self, end: int, time_ns: int) -> None:
        """Start a round-trip sample with the segment that ends at this position."""
        # The ACK may have been captured before the segment.
        if self.reassembly.acknowledged < end:
            self.timed = end
            self.timed_ns = time_ns
            self.timed_frame = self.last_frame
            self.timed_file = self.last_file
            self.timed_from = _NEVER

    def end_timing(self, time_ns: int) -> None:
        """Complete the round-trip sample with an ACK at this time."""
        if time_ns >= self.timed_ns:
            self.stream.count_round_trip(time_ns - self.timed_ns)
        self.give_up_timing()

    def give_up_timing(self) -> None:
        """Discard the round-trip sample."""
        self.timed = _UNKNOWN
        self.timed_from = self.timed_ns + _PAUSE_NS


def within_payloads(directions: dict[bytes, Direction]) -> list[Direction]:
    """Return the one-way TCP streams that are partway through a message payload. Usually only a few are."""
    found = []
    for direction in directions.values():
        if direction.framer.state == _PAYLOAD:
            found.append(direction)  # noqa: PERF401  # the loop has C types
    return found
