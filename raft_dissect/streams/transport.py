"""Detect TCP-level events: connection set-up and teardown, retransmissions, zero windows and round-trip times.

A packet appears twice if it was captured at two points or mirrored twice, so repeated bytes are not always a
retransmission. C-Raft servers run on Linux, which increments the IPv4 identification for each packet of a connection
and sends TCP timestamps. A retransmission advances one of the two, and a capture duplicate does not. If neither is
available, a long delay identifies a retransmission. Without the identification, so does filling a reported hole.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.streams.directions import MIN_RTO_NS, UNKNOWN, is_later
from raft_dissect.streams.segments import ACK, NO_STAMP, RST, SYN
from raft_dissect.values import ConnectionOpening, Place, TransportEvent

if TYPE_CHECKING:
    from raft_dissect.streams.connections import Connection
    from raft_dissect.streams.directions import Direction
    from raft_dissect.streams.observer import Observer
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Event

_UNANSWERED_NS = 1_000_000_000
"""The initial retransmission timeout of a SYN (RFC 6298, section 2)."""
_MIN_EARLIER_SYNS = 3
"""A pending attempt counts after so many unanswered SYNs. A congested link loses fewer."""
_ASKING_NS = 4_000_000_000
"""If SYNs go unanswered for this long, ordinary packet loss no longer explains it."""
_NEXT_ATTEMPT_NS = 5_000_000_000
"""Slack for predicting the time of the SYN after next.

The retransmission interval doubles. If the latest SYN was sent `t` after the first, the second retry from now is due at
4t + 3 s. Two more seconds allow for delays.
"""
_STAMPS = 1 << 32


class Unacknowledged:
    """A segment that was retransmitted and has not been acknowledged yet.

    A receiver also acknowledges each copy of old data at once. If it does not, the copy was lost. Data that a traced
    receiver's firewall drops appears like this, because it has no plaintext and takes no sequence numbers.
    """

    __slots__ = ("begin", "copied_ns", "is_reported", "last_ns", "since", "stamp", "times")

    def __init__(self, begin: int, since: Place, stamp: int) -> None:
        self.begin = begin
        """Position of its first missing byte. It can move back, because a tail loss probe resends the last segment."""
        self.since = since
        """Its first transmission."""
        self.stamp = stamp
        """TCP timestamp of its first retransmission."""
        self.times = 1
        self.last_ns = since.time_ns
        """The time of its latest transmission."""
        self.is_reported = False
        self.copied_ns = 0
        """The time of the latest retransmission if it had only acknowledged data, and otherwise 0."""

    def is_ended_by(self, segment: Segment, receiver: Direction, time_ns: int) -> bool:
        """Whether the receiver's ACK covers the first missing byte, or responds to a copy of old data.

        A keep-alive is no response, although the kernel's coarse timers often send it together with a copy.
        """
        is_prompt = self.copied_ns > 0 and time_ns - self.copied_ns < MIN_RTO_NS
        if is_prompt and (receiver.reassembly.acknowledged - segment.sequence) % _STAMPS != 1:
            return True
        return 0 < (segment.acknowledgement - self.begin) % _STAMPS < _STAMPS // 2


class ZeroWindow(NamedTuple):
    """A zero window advertised by a receiver."""

    last: tuple[int, int]
    """IP identification and TCP timestamp of the latest zero-window segment."""
    place: Place
    """The packet that carried the latest zero-window segment."""
    acknowledgement: int
    times: int
    """Number of consecutive zero-window segments with the same ACK number, showing that the window stayed closed."""


class Transport:
    """Examines the packets that the fast path rejects, and records the results in `events` and in the streams."""

    def __init__(self, events: list[Event], observer: Observer) -> None:
        self._events = events
        self._observer = observer
        self.sees_acknowledgements = False
        """Whether any payload was acknowledged. In a one-directional capture, no payload ever appears to be."""

    def answers(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Track the TCP handshake. Called only for SYNs, and for other packets until a SYN is answered."""
        connection = direction.connection
        client = connection.client
        if segment.flags & SYN and not segment.flags & ACK:
            self._note_syn(direction, segment, place)
        elif client is None or connection.answered:
            return
        elif not segment.flags & RST and (direction is not client or segment.flags & ACK):
            self._answered(connection, client, place)
            is_seen = direction is not client
            client.stream.opening = ConnectionOpening(connection.asked, place, connection.attempts, is_seen)
        elif direction is not client:
            self._answered(connection, client, place)
            event = TransportEvent(client.stream, "refused", connection.asked, place, connection.attempts)
            self._events.append(event)

    def is_syn_after_refusal(self, direction: Direction, segment: Segment, place: Place) -> bool:
        """Whether a SYN was retransmitted after a refusal, which means that the RST did not reach the client."""
        if segment.flags & ACK or direction.connection.client is not direction:
            return False
        was_refused = direction.connection.answered and direction.stream.opening is None
        return was_refused and bool(_is_later(segment, _last_of(direction), direction.connection.again, place))

    def _note_syn(self, direction: Direction, segment: Segment, place: Place) -> None:
        connection = direction.connection
        if connection.client is None:
            connection.client = direction
            connection.asked = place
        elif connection.client is not direction or not _is_later(segment, _last_of(direction), connection.again, place):
            return
        connection.before, connection.again = connection.again, place
        connection.attempts += 1
        direction.remember(segment.identification, segment.stamp)
        if _is_syn_overdue(connection):
            last_seen_ns = direction.peer.host.last_seen_ns
            event = TransportEvent(
                direction.stream, "asking", connection.asked, place, connection.attempts, heard_ns=last_seen_ns
            )
            self._events.append(event)

    def _answered(self, connection: Connection, client: Direction, place: Place) -> None:
        connection.answered = True
        if _is_syn_overdue(connection):
            event = TransportEvent(client.stream, "answered", connection.asked, place, connection.attempts)
            self._events.append(event)

    def acknowledges(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Process a segment that acknowledges data of `direction`."""
        acknowledgement = segment.acknowledgement
        self.sees_acknowledgements |= direction.stream.segments > 0
        if direction.timed != UNKNOWN and (acknowledgement - direction.timed) % _STAMPS < _STAMPS // 2:
            if direction.reassembly.is_overdue:
                direction.give_up_timing()  # the first ACK may be missing from the capture, like its data
            else:
                direction.end_timing(place.time_ns)
        if (sack := segment.sack) is not None and not segment.reports_duplicate:
            direction.hole = direction.reassembly.position(acknowledgement)
        elif sack is not None and direction.last_loss is not None:
            self._observer.duplicated(direction, sack)
        waits = direction.unacknowledged
        if waits is not None and waits.is_ended_by(segment, direction.peer, place.time_ns):
            direction.unacknowledged = None
            if waits.times > 1 and not _was_spurious(waits, segment):
                self._observer.lost(direction, waits.begin, waits.since)
            self._report_delivery(direction, waits, place)

    def _resets(self, direction: Direction, place: Place) -> None:
        """Process a RST from the receiver of `direction`. If it responds to a retransmission, that has arrived.

        A host that has rebooted knows none of its connections, and never acknowledges their data.
        """
        waits = direction.unacknowledged
        if waits is not None and 0 <= place.time_ns - waits.last_ns < MIN_RTO_NS:
            direction.unacknowledged = None
            self._report_delivery(direction, waits, place)

    def _report_delivery(self, direction: Direction, waits: Unacknowledged, place: Place) -> None:
        if waits.is_reported:
            back = direction.peer.host.back
            back = back if back > waits.since else place
            event = TransportEvent(direction.stream, "acknowledged", waits.since, place, waits.times, back=back)
            self._events.append(event)

    def unconfirmed(self, direction: Direction) -> None:
        """Report a segment as unacknowledged if it is its connection's only captured packet after one second.

        After a long outage TCP retransmits so rarely that a short capture holds a single attempt.
        """
        stream, reassembly = direction.stream, direction.reassembly
        # A keep-alive exchange may have shown the acknowledged position, which then lies before the segment.
        is_open = reassembly.acknowledged == UNKNOWN or reassembly.acknowledged <= direction.sent < direction.sent_end
        is_alone = stream.segments == 1 and not direction.peer.stream.segments and is_open
        is_alone = is_alone and (stream.observed is None or stream.observed.end is None)  # a FIN or RST is a response
        if is_alone and self.sees_acknowledgements and not stream.synthesized and direction.unacknowledged is None:
            place, size = direction.last, direction.sent_end - direction.sent
            waits = direction.unacknowledged = Unacknowledged(direction.sent, place, NO_STAMP)
            waits.is_reported = True
            last_seen_ns = direction.peer.host.last_seen_ns
            self._events.append(TransportEvent(stream, "unacknowledged", place, place, 1, size, last_seen_ns))

    def data(self, direction: Direction, segment: Segment, position: int, place: Place) -> None:
        """Process a data segment. Must be called before reassembly, and before `direction.last` is updated."""
        reassembly = direction.reassembly
        end = position + segment.length
        if segment.is_synthesized:
            direction.stream.segments += not reassembly.has(position, end)
        elif position == reassembly.next and not reassembly.is_waiting:
            direction.stream.segments += 1
            direction.sent = position
            direction.remember(segment.identification, segment.stamp)
            if place.time_ns >= direction.timed_from:
                direction.begin_timing(end, place.time_ns)
                direction.timed_frame, direction.timed_file = place.frame, place.file
        elif segment.length > 1 or position != reassembly.next - 1:  # otherwise it is a keep-alive probe
            self._out_of_order(direction, segment, position, place)

    def _retransmitted(self, direction: Direction, segment: Segment, position: int, place: Place) -> None:
        """Record a retransmission of data that may still be unacknowledged."""
        size = segment.length
        direction.segments_at_loss += bool(direction.segments_at_loss)  # the loss rate counts each segment once
        if position + size <= direction.reassembly.acknowledged:
            self._report_lost_ack(direction, place)
            self._copied(direction, segment, place)
            return
        direction.activity.confirm_pause(place.time_ns)  # a later hole is data from before the capture, not a drop
        # If the sender missed an ACK, it repeats bytes that have arrived. Keep-alives acknowledge those again.
        begin = max(position, direction.reassembly.acknowledged)
        waits = direction.unacknowledged
        if waits is None or (waits.copied_ns and not waits.is_reported):
            # In a capture without ACKs the timed segment may have been acknowledged long ago.
            timed = UNKNOWN not in (direction.timed, direction.reassembly.acknowledged)
            since = Place(direction.timed_ns, direction.timed_frame, direction.timed_file) if timed else direction.last
            waits = direction.unacknowledged = Unacknowledged(begin, since, segment.stamp)
            self._observer.stuck(direction, position, size, place)
        if position > waits.begin:
            return
        waits.begin, waits.copied_ns = begin, 0
        self._count(direction, waits, size, place)

    def _copied(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Record a retransmission of acknowledged data, which counts if the previous one got no response."""
        waits = direction.unacknowledged
        if waits is None:
            waits = direction.unacknowledged = Unacknowledged(direction.reassembly.acknowledged, place, segment.stamp)
            waits.copied_ns = place.time_ns
        elif waits.copied_ns and place.time_ns - waits.copied_ns >= MIN_RTO_NS:
            waits.copied_ns = place.time_ns
            self._count(direction, waits, None, place)  # a stand-in for unread data does not have its size

    def _count(self, direction: Direction, waits: Unacknowledged, size: int | None, place: Place) -> None:
        waits.times += 1
        waits.last_ns = place.time_ns
        if place.time_ns - waits.since.time_ns >= _UNANSWERED_NS:
            waits.is_reported = True
            host = direction.peer.host
            if host.last_seen_ns < waits.since.time_ns + MIN_RTO_NS:
                host.back_ns = 0
            self._events.append(
                TransportEvent(
                    direction.stream, "unacknowledged", waits.since, place, waits.times, size, host.last_seen_ns
                )
            )

    def _report_lost_ack(self, direction: Direction, place: Place) -> None:
        """Record a retransmission of acknowledged data, which shows that even small packets (the ACKs) are lost."""
        if place.time_ns - direction.last_ns >= _UNANSWERED_NS:
            self._events.append(TransportEvent(direction.stream, "unheard", direction.last, place))

    def _out_of_order(self, direction: Direction, segment: Segment, position: int, place: Place) -> None:
        end = position + segment.length
        is_new = not direction.reassembly.has(position, end)
        identification, stamp = segment.identification, segment.stamp
        later = direction.is_sent_later(position, segment.length, identification, stamp, place.time_ns, place.file)
        if later and not is_new:
            self._retransmitted(direction, segment, position, place)
        direction.count_out_of_order(position, end, identification, stamp, is_new, later)
        if later and not is_new and direction.framer.is_raft:
            self._events.append(TransportEvent(direction.stream, "retransmission", place, place))

    def zero_window(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Record a zero window, unless the segment is a capture duplicate of the previous one."""
        zero_window, times = direction.zero_window, 1
        if zero_window is not None:
            if not _is_later(segment, zero_window.last, zero_window.place, place):
                return
            if segment.acknowledgement == zero_window.acknowledgement:
                times += zero_window.times
        direction.zero_window = ZeroWindow(
            (segment.identification, segment.stamp), place, segment.acknowledgement, times
        )
        waiting = direction.peer
        if waiting.framer.is_raft:
            self._events.append(TransportEvent(waiting.stream, "zero_window", place, place, times))
        elif not waiting.stream.segments and not direction.stream.segments:
            self._events.append(TransportEvent(waiting.stream, "untaken", place, place))

    def ends(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Process a segment with FIN or RST."""
        connection = direction.connection
        if segment.flags & (ACK | RST) == RST:
            self._resets(direction.peer, place)
        if connection.ended_as is None:
            connection.ended_as = "reset" if segment.flags & RST else "closed", place
        self.ended(connection)

    def ended(self, connection: Connection) -> None:
        """Report how a connection ended, as soon as it is known to carry Raft."""
        if connection.ended_as is None or connection.ending:
            return
        kind, place = connection.ended_as
        for direction in connection.directions:
            if direction.framer.is_raft:
                connection.ending = True
                self._events.append(TransportEvent(direction.stream, kind, place, place))

    def given_up_ns(self, connection: Connection) -> int:
        """Return the time by which the client would have sent two more SYNs. The capture may miss one."""
        first, last = connection.asked.time_ns, connection.again.time_ns
        return first + 4 * (last - first) + _NEXT_ATTEMPT_NS

    def over(self, connection: Connection, now: int) -> None:
        """Finish a connection, and report its unanswered SYNs. A response to the latest one may still be in flight."""
        client = connection.client
        if client is None or connection.answered or connection.given_up or connection.is_traceroute:
            return
        is_pending = now - connection.again.time_ns < _UNANSWERED_NS
        attempts, last = connection.attempts - is_pending, connection.before if is_pending else connection.again
        if is_pending and attempts < _MIN_EARLIER_SYNS:
            return
        connection.given_up = True
        if connection.attempts == 1 and self._observer.is_amid_refusals(client, connection.asked):
            return  # the client did not retransmit, so it got an RST that the capture lacks
        heard_ns = client.peer.host.last_seen_ns
        self._events.append(
            TransportEvent(client.stream, "unanswered", connection.asked, last, attempts, None, heard_ns)
        )


def _was_spurious(waits: Unacknowledged, acknowledging: Segment) -> bool:
    """Whether the original segment had arrived, and only its ACK was late or lost (RFC 2883 and RFC 3522).

    Linux retransmits within milliseconds when an ACK is delayed. This is common on a busy host, and does not indicate
    packet loss.
    """
    echoed = acknowledging.echoed_stamp
    is_for_original = NO_STAMP not in (echoed, waits.stamp) and 0 < (waits.stamp - echoed) % _STAMPS < _STAMPS // 2
    return is_for_original or acknowledging.reports_duplicate


def _is_syn_overdue(connection: Connection) -> bool:
    """Whether SYNs have gone unanswered for long enough to report `asking`."""
    return connection.again.time_ns - connection.asked.time_ns >= _ASKING_NS and not connection.is_traceroute


def _last_of(direction: Direction) -> tuple[int, int]:
    return direction.identification, direction.stamp


def _is_later(segment: Segment, last: tuple[int, int], last_place: Place, place: Place) -> bool | None:
    """Whether a segment was sent after the one with the identification and timestamp `last`; None if unknown."""
    elapsed_ns = place.time_ns - last_place.time_ns if place.file == last_place.file else 0
    return is_later(segment.identification, segment.stamp, *last, elapsed_ns)
