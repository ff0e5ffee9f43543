"""Records `Observations` from slow-path packets. The fast path updates only activity and TLS records."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.observed.life_signs import LifeSigns
from raft_dissect.observed.listeners import ListeningPorts
from raft_dissect.observed.observations import MAX_IDLE_NS, MIN_IDLE_NS, End, Loss, Observations, ObservedConnection
from raft_dissect.streams.directions import UNKNOWN
from raft_dissect.streams.segments import ACK, FIN, RST, SYN
from raft_dissect.streams.tls_handshakes import ALERT, HANDSHAKE, Handshake
from raft_dissect.streams.tls_records import RecordFollower, next_record, starts_record
from raft_dissect.util.addresses import port_number
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.observed.observations import Connections, EvidenceKind
    from raft_dissect.streams.directions import Direction
    from raft_dissect.streams.segments import Segment
    from raft_dissect.values import Stream

_DQLITE_HANDSHAKE = (1).to_bytes(8, "little")
_MANY_SEGMENTS = 20
_HEARTBEAT_BYTES = 100
"""Maximum size in bytes of a heartbeat, with or without TLS."""
_LARGE_BYTES = 1000
_FULL_SEGMENT_BYTES = 1448
"""The payload of a segment in an Ethernet frame. Jumbo frames hold more, so their loss rate is underestimated."""
_TLS_PROOF = 8
"""Consecutive record headers that prove a stream to be TLS, even if no segment holds a whole record."""
_SYN_TIMEOUT_NS = 900_000_000
"""Linux retransmits a SYN after one second, so an earlier repetition is a capture duplicate."""
_RECONNECT_NS = 3_000_000_000
"""A server that is refused tries again every second, and the capture may miss the next attempt too."""


class Observer:
    """Sees every packet that opens or ends a connection, and the first payload in each direction."""

    def __init__(self, ports: Collection[int] = ()) -> None:
        """`ports` are known to be those of servers."""
        self.observations = Observations()
        self.observations.supplied_ports = frozenset(ports)
        self._listeners = ListeningPorts()
        self._searched_ns = 0

    def segment(self, direction: Direction, segment: Segment, place: Place) -> None:
        """Process the flags and options of a segment."""
        flags = segment.flags
        observed = direction.stream.observed or self._open(direction, segment, place)
        by_client = direction.activity is observed.sent
        self._note_scope(direction, observed, segment, place)
        observed.is_synthesized = direction.stream.synthesized
        if (flags & ACK and not flags & SYN and not observed.is_synthesized) or not segment.has_synthesized_header:
            direction.host.activity.note(place.time_ns, place.frame, place.file)
        if not observed.is_acknowledged and flags & (ACK | RST) == ACK:
            observed.note_ack(by_client, place.time_ns, segment.length > 0)
        self._while_idle(direction, observed, segment, place)
        if flags & (FIN | RST):
            waits, is_reset = direction.peer.unacknowledged, not flags & FIN
            is_overdue = is_reset and waits is not None and waits.is_reported
            self._ends(direction, observed, segment, End(place, by_client, is_reset, is_overdue))
            observed.is_over |= bool(flags & RST) or direction.peer.fin != UNKNOWN
        elif flags & ACK and observed.accepted is None and direction.connection.client is not None:
            observed.accepted = None if _is_challenge(direction, segment) else place
        elif flags & SYN and observed.accepted is not None:
            observed.is_half_open |= place.time_ns - observed.accepted.time_ns >= _SYN_TIMEOUT_NS
        elif not by_client and segment.sack is not None and not segment.reports_duplicate:
            self._route(observed).mark("selective", place)
        elif not direction.activity.last_ns and _is_ahead(direction, observed, segment):
            self._route(observed).mark("lost_request" if by_client else "lost_response", place)

    def _note_scope(self, direction: Direction, observed: ObservedConnection, segment: Segment, place: Place) -> None:
        """Record what the capture, and each of its files, can show."""
        observations, flags = self.observations, segment.flags
        if not observations.sees_both_ends:
            observations.sees_both_ends = direction.stream.synthesized or direction.activity is not observed.first
        if not observations.sees_tcp:
            observations.first_ns = observations.first_ns or place.time_ns
            observations.sees_tcp = not segment.has_synthesized_header or bool(flags & ACK and segment.length)
        if observations.files:
            direction.files = self._route(observed).captured_in(place.file)

    def _while_idle(self, direction: Direction, observed: ObservedConnection, segment: Segment, place: Place) -> None:
        """Look for losses on a connection that has just become idle. The fast path takes only its new data."""
        idle_ns = place.time_ns - max(direction.last_ns, direction.peer.last_ns)
        if not MIN_IDLE_NS < idle_ns < MAX_IDLE_NS or segment.flags & (SYN | FIN | RST):
            return
        by_client = direction.activity is observed.sent
        if not segment.length and (lost := observed.note_idle_ack(by_client, place, idle_ns)) is not None:
            self._route(observed).mark("interrupted", lost)
            if exchanged_ns := min(observed.sent.last_ns, observed.served.last_ns):
                self._route(observed).mark("unsteady", Place(exchanged_ns, 0))
        if by_client and _is_retransmitting(direction, segment):
            self._route(observed).mark("interrupted", place)
            if observed.accepted is not None and observed.served.last_ns and 0 < segment.length < _LARGE_BYTES:
                self._route(observed).mark("unsteady", observed.accepted)

    def bare_reset(self, direction: Direction, place: Place) -> None:
        """Record a RST without ACK that follows an earlier one, even on a closed connection.

        Its receiver still has a socket, so it neither received nor sent the first RST. During a handshake, a client's
        RST instead shows that the client has a socket: its firewall resets each SYN-ACK, while it repeats the SYN.
        """
        observed = direction.stream.observed
        if observed is None or observed.end is None or place.time_ns - observed.end.place.time_ns < _SYN_TIMEOUT_NS:
            return
        by_client = direction.activity is observed.sent
        is_opening = observed.found is None and not (observed.sent.last_ns or observed.served.last_ns)
        if observed.end.is_reset and (observed.end.by_client == by_client or not is_opening):
            self._route(observed).mark("server_persists" if by_client and not is_opening else "client_persists", place)

    def payload(self, direction: Direction, segment: Segment, position: int, place: Place) -> None:
        """Process a segment with payload, before it is reassembled."""
        observed, end = direction.stream.observed, position + segment.length
        if observed is None:
            return
        by_client = direction.activity is observed.sent
        if direction.reassembly.has(position, end):
            if by_client and observed.saturation is not None:
                observed.saturation.retransmission(position, place)
            return
        if not segment.flags & ACK and by_client and direction.connection.is_on_wire and segment.is_synthesized:
            self._route(observed).mark("unsent", place)
        if not direction.activity.last_ns:
            direction.first_position = position
            self._first_payload(direction, observed, segment.data, place)
        if position > direction.reassembly.next != UNKNOWN and not direction.reassembly.is_waiting:
            direction.activity.bridge(place.time_ns)
        direction.activity.note(place.time_ns, place.frame, place.file)
        records = self.observations.records
        if direction.records is None and records is not None and self._is_tls(direction, segment):
            direction.records = RecordFollower(observed, direction.activity, records)
            observed.is_encrypted = True
        if direction.records is not None:
            time_ns, frame, file = place
            direction.records.segment(
                position, segment.length, segment.data, 0, len(segment.data), time_ns, frame, file
            )
            if direction.records.chained >= _TLS_PROOF:
                direction.framer.recognise_tls()

    def stuck(self, direction: Direction, position: int, size: int, place: Place) -> None:
        """Record a retransmission. If the first large segment after many small ones is lost, suspect its size."""
        observed, segments = direction.stream.observed, direction.stream.segments
        were_small = segments >= _MANY_SEGMENTS and position - direction.first_position <= segments * _HEARTBEAT_BYTES
        if observed is not None and direction.activity is observed.sent and size >= _LARGE_BYTES and were_small:
            self._route(observed).mark("selective", place)

    def lost(self, direction: Direction, position: int, place: Place) -> None:
        """Record that the segment at a position arrived only after a retransmission."""
        observed, segments = direction.stream.observed, direction.stream.segments
        if observed is not None:
            since = segments - direction.segments_at_loss if direction.segments_at_loss else 0
            if since and direction.last_loss is not None:
                # With offloading, or as plaintext, one captured segment stands for many on the wire.
                since = max(since, (position - direction.last_loss[0]) // _FULL_SEGMENT_BYTES)
            loss = Loss(place, direction.activity is observed.sent, since)
            self._route(observed).lost(loss)
            direction.last_loss, direction.segments_at_loss = (position, loss, direction.segments_at_loss), segments
            self.observations.changes += 1

    def duplicated(self, direction: Direction, sequence: int) -> None:
        """Retract the latest loss if its segment has arrived twice. That report follows the ACK by a round trip."""
        observed, last = direction.stream.observed, direction.last_loss
        if observed is not None and last is not None and direction.reassembly.position(sequence) == last[0]:
            self._route(observed).retract(last[1])
            direction.last_loss, direction.segments_at_loss = None, last[2]
            self.observations.changes += 1

    def uncaptured(self, direction: Direction, before: Place, after: Place) -> None:
        """Record acknowledged bytes that are missing between two packets.

        A pcap file has no drop counts, so this alone tells a pause of the capture from a pause of all hosts.
        """
        if after.time_ns - max(before.time_ns, self._searched_ns) <= PAUSE_NS:
            return
        self._searched_ns = after.time_ns  # the search reads every host, and one pause leaves a hole in every stream
        packets = LifeSigns([host.timeline() for host in self.observations.hosts.values()], after.time_ns)
        gaps = packets.gaps(before.time_ns, after.time_ns)
        pauses = [(until.time_ns - since.time_ns, until.time_ns) for since, until in gaps if since and until]
        length_ns, until_ns = max(pauses, default=(0, 0))
        is_bridged = direction.activity.timeline().end_of(until_ns - length_ns) >= until_ns  # see `confirm_pause`
        if length_ns > PAUSE_NS and (is_bridged or (self.observations.files and before.file != after.file)):
            self.observations.dropped(until_ns - length_ns, until_ns)
            self.observations.changes += 1

    def is_amid_refusals(self, direction: Direction, place: Place) -> bool:
        """Whether the attempts just before and after a SYN were refused."""
        observed, time_ns = direction.stream.observed, place.time_ns
        timelines = [] if observed is None else self._route(observed).timelines("refused")
        refused = LifeSigns(timelines, time_ns + _RECONNECT_NS)
        return bool(refused.within(time_ns - _RECONNECT_NS, time_ns) and refused.first_from(time_ns))

    def over(self, direction: Direction) -> None:
        """Record that a connection has ended, or that the engine has evicted or replaced it."""
        observed, session = direction.stream.observed, direction.session
        if observed is not None:
            observed.is_over = True
            if session is not None and observed.end is None:
                session.abandon()

    @staticmethod
    def _is_tls(direction: Direction, segment: Segment) -> bool:
        """Whether a stream may be TLS. In the middle of a long record, a short snaplen hides every header."""
        if direction.framer.kind not in ("unknown", "tls"):
            return False
        is_cut, is_large = len(segment.data) < segment.length, segment.length >= _LARGE_BYTES
        return starts_record(segment.data) or (is_large and (is_cut or next_record(segment.data) is not None))

    def _first_payload(self, direction: Direction, observed: ObservedConnection, data: bytes, place: Place) -> None:
        if direction.activity is observed.sent:
            if observed.accepted is not None:
                self._first_request(observed, data, place)
            is_foreign = bool(observed.served.last_ns) and direction.peer.records is None  # a banner, as SSH sends
        else:
            is_foreign = _is_other_protocol(direction, data)
        if is_foreign and observed.handshake is not None:
            observed.hello = observed.handshake = None
            self._dismiss(observed, "foreign", place)

    def _first_request(self, observed: ObservedConnection, data: bytes, place: Place) -> None:
        is_tls = starts_record(data) and data[0] == HANDSHAKE
        if is_tls and self.observations.records is not None:
            observed.handshake = Handshake(self.observations, self._route(observed))
        if is_tls or data.startswith(_DQLITE_HANDSHAKE):
            observed.hello = place
            self.observations.sees_tls_hellos = True
            self.observations.changes += 1

    def _open(self, direction: Direction, segment: Segment, place: Place) -> ObservedConnection:
        flags = segment.flags
        if flags & SYN:
            client = direction.peer if flags & ACK else direction
            self._listeners.note(client.stream.destination.port)
        else:
            client = direction if self._is_from_client(direction.stream, segment.length > 0) else direction.peer
        ends = client.stream.source, client.stream.destination
        observed = ObservedConnection(self.observations, *ends, client.activity, client.peer.activity)
        observed.found, observed.first = None if flags & SYN else place, direction.activity
        for either in (direction, direction.peer):
            either.stream.observed = observed
            self.observations.hosts[either.stream.source.host] = either.host.activity
        route = self._route(observed)
        route.add(observed)
        route.first_opened_ns = min(route.first_opened_ns, place.time_ns if flags & SYN else 0)
        if not flags & SYN:
            self.observations.clients.preexisting.append(observed)
        return observed

    def _is_from_client(self, stream: Stream, has_payload: bool) -> bool:
        """Whether the first packet of a connection that predates the capture is probably the client's."""
        listed, ports = self.observations.supplied_members, self.observations.supplied_ports
        known = ports.union(filter(None, (port_number(m.address) for m in listed.members)) if listed else ())
        source, destination = stream.source.port, stream.destination.port
        return self._listeners.choose(source, destination, has_payload, known) == destination

    def _ends(self, direction: Direction, observed: ObservedConnection, segment: Segment, end: End) -> None:
        if observed.end is not None or observed.is_over:
            return
        self.observations.changes += 1
        if direction.connection.client is not None and observed.accepted is None:
            observed.is_over = True
            if not end.by_client:
                self._route(observed).mark("refused", end.place)
        else:
            observed.close(end)
            if observed.is_fatal and observed.alert is not None:
                self._route(observed).alerted(observed.alert)
                self.observations.sees_aborts = True
            if observed.is_dismissed and not segment.length:  # its payload is not recorded yet
                self._dismiss(observed, "dismissed", end.place)

    def _dismiss(self, observed: ObservedConnection, how: EvidenceKind, place: Place) -> None:
        self._route(observed).mark(how, place)
        self.observations.sees_dismissals = True

    def _route(self, observed: ObservedConnection) -> Connections:
        return self.observations.route(observed.client.host, observed.server)


def _is_other_protocol(direction: Direction, response: bytes) -> bool:
    """Whether the response to a ClientHello starts with neither a TLS handshake record nor an alert."""
    is_start = direction.first_position == direction.reassembly.origin
    return is_start and bool(response) and response[0] not in (HANDSHAKE, ALERT)


def _is_challenge(direction: Direction, segment: Segment) -> bool:
    """Whether a SYN met the socket of an earlier connection, which acknowledges its own old data (RFC 5961, 4)."""
    is_bare = segment.flags == ACK and not segment.length and direction is not direction.connection.client
    return is_bare and direction.peer.reassembly.is_far(segment.acknowledgement)


def _is_ahead(direction: Direction, observed: ObservedConnection, segment: Segment) -> bool:
    """Whether a bare ACK follows bytes that its receiver has not acknowledged. A SYN or a FIN counts as one byte."""
    acknowledged = direction.reassembly.acknowledged
    if segment.length or segment.flags != ACK or acknowledged == UNKNOWN or direction.stream.synthesized:
        return False
    if direction.reassembly.next == UNKNOWN and (observed.is_acknowledged or direction.peer.activity.last_ns):
        return False  # the fast path takes such packets, and the result must not depend on the path
    return direction.reassembly.position(segment.sequence) > acknowledged + 1


def _is_retransmitting(direction: Direction, segment: Segment) -> bool:
    """Whether a segment repeats old data, or is a bare ACK beyond the data that has arrived."""
    queue = direction.reassembly
    if queue.next == UNKNOWN or direction.stream.synthesized:
        return False
    position = queue.position(segment.sequence)
    if segment.length:
        return segment.length > 1 and position + segment.length <= queue.next  # a single byte is a keep-alive
    return position > max(queue.next, queue.acknowledged)
