"""When a connection has both synthesized and real packets, transport events come from the real ones alone."""

from __future__ import annotations

from itertools import pairwise

import pytest

from raft_dissect.capture.processes.packets import ACK, PUSH, SYN, OnWire
from raft_dissect.streams.segments import decode_segment
from raft_dissect.tls.plaintext_merger import MAX_QUEUED, PlaintextMerger
from raft_dissect.values import Packet, TransportEvent
from raft_dissect.values.batches import PacketBlock
from tests.support import captures
from tests.support.build.packets import CLIENT, ETHERNET, MILLISECOND, SERVER, START, Connection
from tests.support.build.plaintext import HEARTBEAT, HELLO, LARGE
from tests.support.build.tcp_fields import numbered
from tests.support.build.transformations import segments

OVERHEAD = 22
"""Bytes that TLS 1.3 adds to a record."""
HERE, THERE = (CLIENT.host, CLIENT.port), (SERVER.host, SERVER.port)


class Sender:
    """A process that writes to a TLS connection, and the interface by which its packets leave; times are in ms."""

    def __init__(self, client_isn: int = 1_000_000) -> None:
        self.connection = Connection(client_isn=client_isn)
        self._carrying = PlaintextMerger({}, 1, ETHERNET)
        self._packets: list[Packet] = []
        self._clear = self._wire = 0

    def connect(self, at: int) -> None:
        for packet in self.connection.opening():
            self.capture(at, packet)

    def recognise(self, connected: int) -> None:
        """The connection turns out to carry Raft."""
        time_ns = START + connected * MILLISECOND
        self._carrying.put(0, time_ns, HERE, THERE, SYN, 0)
        self._carrying.put(0, time_ns, THERE, HERE, SYN | ACK, 0, acknowledgement=1)

    def write(self, at: int, data: bytes, missing: int = 0, is_placed: bool = True) -> tuple[int, int]:
        """Write a record; return where it begins and ends on the wire. The tracer knows that only if `is_placed`."""
        begin, time_ns = self._wire, START + at * MILLISECOND
        self._release(time_ns)
        on_wire, kept = OnWire(begin, False, 0) if is_placed else None, data[: len(data) - missing]
        self._carrying.put(0, time_ns, HERE, THERE, PUSH, 1 + self._clear, data=kept, missing=missing, on_wire=on_wire)
        self._clear += len(data)
        self._wire += len(data) + OVERHEAD
        return begin, self._wire

    def read(self, at: int, data: bytes) -> None:
        """Read the peer's first record, for which no packet is captured."""
        time_ns = START + at * MILLISECOND
        self._release(time_ns)
        self._carrying.put(0, time_ns, THERE, HERE, PUSH, 1, data=data, on_wire=OnWire(len(data) + OVERHEAD, True, 0))

    def transmit(self, at: int, begin: int, end: int, flags: int = ACK | PUSH) -> None:
        self.capture(at, self.connection.data(begin, b"\x17" * (end - begin), flags))

    def acknowledge(self, at: int, end: int) -> None:
        self.capture(at, self.connection.ack(end))

    def send(self, at: int, data: bytes) -> None:
        """Write a record, which is transmitted at once and acknowledged 2 ms later."""
        begin, end = self.write(at, data)
        self.transmit(at, begin, end)
        self.acknowledge(at + 2, end)

    def capture(self, at: int, frame: bytes) -> None:
        time_ns = START + at * MILLISECOND
        self._release(time_ns)
        self._carrying.hold(Packet(frame, time_ns, ETHERNET, len(frame), 0), 0)

    def packets(self) -> list[Packet]:
        self._release(2**62)
        return [packet._replace(frame=frame, file=0) for frame, packet in enumerate(self._packets, 1)]

    def result(self) -> captures.Result:
        return captures.run(self.packets())

    def _release(self, now_ns: int) -> None:
        for item in self._carrying.released(now_ns):
            assert isinstance(item, PacketBlock)
            self._packets += item


def connected() -> Sender:
    sender = Sender()
    sender.connect(0)
    sender.recognise(0)
    sender.send(10, HELLO)
    return sender


def transport(result: captures.Result) -> list[str]:
    return [event.kind for event in result.events if isinstance(event, TransportEvent)]


def longest_round_trip(result: captures.Result) -> float | None:
    round_trips = result.messages[0].stream.round_trips
    spread = round_trips and round_trips.spread(MILLISECOND)
    return spread.max if spread else None


def test_a_stream_is_synthesized_until_real_packets_join_it() -> None:
    alone, joined = Sender(), Sender()
    for number in range(6):
        alone.write(number * 2000, HEARTBEAT)
        joined.send(number * 2000, HEARTBEAT)
    assert {message.stream.synthesized for message in alone.result().messages} == {True}
    assert {message.stream.synthesized for message in joined.result().messages} == {False}


def test_the_first_real_ack_does_not_time_a_synthesized_packet() -> None:
    sender = Sender()
    for number in range(12):
        (sender.write if number < 6 else sender.send)(number * 2000, HEARTBEAT)
    result = sender.result()
    assert (len(result.messages), longest_round_trip(result)) == (12, 2)


def test_a_record_that_the_kernel_sends_late_is_not_timed() -> None:
    sender = connected()
    begin, end = sender.write(100, HEARTBEAT)
    sender.transmit(3000, begin, end)
    sender.acknowledge(3002, end)
    result = sender.result()
    assert (len(result.messages), longest_round_trip(result)) == (1, 2)


def test_a_request_that_matches_no_packet_still_precedes_its_response() -> None:
    """Otherwise the next response would seem to acknowledge it, and the server to have a slow disk."""
    sender = connected()
    sender.read(100, HEARTBEAT)
    sender.send(101, HEARTBEAT)
    times = [packet.time_ns for packet in sender.packets()]
    assert START + 100 * MILLISECOND in times
    assert times == sorted(times)


def test_each_segment_of_a_long_record_is_timed_by_its_own_ack() -> None:
    sender = connected()
    begin, end = sender.write(100, HEARTBEAT * 60)
    for number, (first, last) in enumerate(pairwise([begin, begin + 1000, begin + 2000, end])):
        sender.transmit(100 + 50 * number, first, last)
        sender.acknowledge(102 + 50 * number, last)
    result = sender.result()
    assert (len(result.messages), longest_round_trip(result)) == (60, 2)


def test_data_queued_in_the_socket_is_not_part_of_a_retransmission() -> None:
    sender = connected()
    lost = sender.write(100, HEARTBEAT)
    sender.transmit(100, *lost)
    queued = sender.write(200, HEARTBEAT * 20)
    sender.transmit(3000, *lost)
    sender.acknowledge(3002, lost[1])
    sender.transmit(3002, *queued)
    sender.acknowledge(3004, queued[1])
    result = sender.result()
    assert len(result.messages) == 21
    assert transport(result) == ["unacknowledged", "retransmission", "acknowledged"]
    assert [event.size for event in result.events if isinstance(event, TransportEvent) and event.size] == [
        len(HEARTBEAT)
    ]


@pytest.mark.parametrize("offloaded", [False, True])
def test_a_lost_segment_inside_a_record_stays_unacknowledged_until_its_own_ack(offloaded: bool) -> None:
    sender = connected()
    begin, end = sender.write(100, HEARTBEAT * 60)
    cuts = [begin, begin + 1000, begin + 2000, end]
    for first, last in [(begin, end)] if offloaded else pairwise(cuts):
        sender.transmit(100, first, last)
    sender.acknowledge(102, cuts[1])
    for at in (400, 1600, 3000):
        sender.transmit(at, cuts[1], cuts[2])
        sender.acknowledge(at + 2, cuts[1])
    sender.acknowledge(3100, end)
    result = sender.result()
    assert len(result.messages) == 60
    assert [kind for kind in transport(result) if kind != "retransmission"] == [
        "unacknowledged",
        "unacknowledged",
        "acknowledged",
    ]


def unacknowledged_sizes(sender: Sender) -> set[int]:
    events = sender.result().events
    return {event.size for event in events if isinstance(event, TransportEvent) and event.kind == "unacknowledged"}


def test_retransmissions_show_on_an_old_connection_whose_records_all_span_several_segments() -> None:
    sender = Sender()
    for at in range(0, 3000, 500):
        begin, end = sender.write(at, HEARTBEAT * 30)
        sender.transmit(at, begin, begin + 1448, ACK)
        sender.transmit(at, begin + 1448, end)
        sender.acknowledge(at + 2, begin if at == 2500 else end)
    for at in (2700, 3100, 3900):
        sender.transmit(at, begin, begin + 1448, ACK)
    assert unacknowledged_sizes(sender) == {1448}


def test_a_retransmission_keeps_its_size_in_a_write_that_preceded_the_recognition_of_the_connection() -> None:
    sender = connected()
    begin, _ = sender.write(100, HEARTBEAT * 400, is_placed=False)
    sender.write(100, HEARTBEAT * 400)
    for at in (101, 700, 1500, 3100):
        sender.transmit(at, begin, begin + 1448, ACK)
    (size,) = unacknowledged_sizes(sender)
    assert 1448 - OVERHEAD <= size <= 1448


def test_a_slow_tls_handshake_is_not_mistaken_for_the_start_of_the_plaintext() -> None:
    sender = Sender()
    sender.connect(0)
    sender.capture(1, sender.connection.data(0, b"\x16\x03\x01\x01\x27" + bytes(295)))
    sender.acknowledge(2000, 300)
    sender.recognise(0)
    for number, data in enumerate((HELLO, HEARTBEAT, HEARTBEAT)):
        sender.write(2100 + number * 500, data)
    result = sender.result()
    assert (len(result.messages), transport(result), result.diagnostics) == (2, [], [])


@pytest.mark.parametrize("isn", [1_000_000, 3_000_000_000])
def test_keep_alives_before_the_first_message_neither_hide_it_nor_join_the_stream(isn: int) -> None:
    sender = Sender(isn)
    for at in (0, 2000):
        sender.capture(at, sender.connection.data(-1, b""))
        sender.acknowledge(at + 1, 0)
    for number in range(3):
        sender.write(5000 + number * 500, HEARTBEAT)
    result = sender.result()
    assert (len(result.messages), transport(result)) == (3, [])
    assert result.messages[0].stream.synthesized


def test_ciphertext_before_the_first_message_does_not_hide_the_plaintext() -> None:
    sender = Sender()
    for number in range(3):
        sender.capture(number * 500, sender.connection.data(number * 45, b"\x17\x03\x03\x00\x28" + bytes(40)))
    sender.acknowledge(4000, 135)
    for number in range(3):
        sender.write(5000 + number * 500, HEARTBEAT)
    result = sender.result()
    assert (len(result.messages), transport(result)) == (3, [])


def test_a_delayed_ack_of_the_last_ciphertext_is_kept() -> None:
    """The trace begins between a segment and its ACK."""
    sender = Sender()
    sender.capture(0, sender.connection.data(0, b"\x17\x03\x03\x00\x28" + bytes(40)))
    sender.acknowledge(800, 45)
    for number in range(3):
        sender.write(1000 + number * 1500, HEARTBEAT)
    assert [packet.time_ns for packet in sender.packets()[:2]] == [START, START + 800 * MILLISECOND]
    assert len(sender.result().messages) == 3


def test_a_skipped_payload_costs_no_message_and_no_delay() -> None:
    sender = connected()
    begin, _ = sender.write(100, LARGE, missing=10_000)
    _, end = sender.write(100, HEARTBEAT)
    sender.transmit(101, begin, end)
    sender.acknowledge(103, end)
    sender.send(200, HEARTBEAT)
    messages = sender.result().messages
    times = [(message.place.time_ns - START) // MILLISECOND for message in messages]
    assert ([message.partial for message in messages], times) == ([True, False, False], [100, 101, 200])


def test_the_queue_releases_packets_early_rather_than_grow() -> None:
    carrying, data, released = PlaintextMerger({}, 1, ETHERNET), bytes(30_000), 0
    count = 2 * MAX_QUEUED // len(data)
    for number in range(count):
        carrying.put(0, START, HERE, THERE, PUSH, 1 + number * len(data), data=data)
        released += sum(len(block) for block in carrying.released(START))
    assert released >= count // 2


@pytest.mark.parametrize(("identification", "is_copy"), [(11, False), (13, True)])
def test_a_late_segment_is_a_copy_only_if_it_was_sent_after_the_one_that_overtook_it(identification, is_copy) -> None:
    sender = connected()
    (begin, middle), (_, end) = sender.write(100, HEARTBEAT), sender.write(100, HEARTBEAT)
    sender.capture(101, numbered(sender.connection.data(middle, b"\x17" * (end - middle)), 12))
    sender.capture(102, numbered(sender.connection.data(begin, b"\x17" * (middle - begin)), identification))
    overtaking, late = segments(sender.packets())[-2:]
    assert (overtaking.end - overtaking.sequence, late.end > late.sequence) == (2 * len(HEARTBEAT), is_copy)


@pytest.mark.parametrize("isn", [1_000_000, 2**32 - 200])
@pytest.mark.parametrize(("received", "reported"), [(3, 1), (0, 2)], ids=["duplicate", "hole"])
def test_a_sack_block_names_the_plaintext_of_its_record(isn, received, reported) -> None:
    sender = Sender(isn)
    sender.connect(0)
    sender.recognise(0)
    records = [sender.write(100, HEARTBEAT) for _ in range(4)]
    for record in records:
        sender.transmit(100, *record)
    sender.capture(102, sender.connection.sack(records[received][0], *records[reported]))
    report = decode_segment(sender.packets()[-1])
    assert report.sack == (isn + 1 + reported * len(HEARTBEAT)) % 2**32
    assert report.reports_duplicate == (reported < received)


def test_a_sack_block_for_data_that_the_receiver_cannot_read_yet_still_reports_a_hole() -> None:
    sender = connected()
    end = len(HELLO) + OVERHEAD
    sender.capture(102, sender.connection.sack(end, end + 1448, end + 1500))
    report = decode_segment(sender.packets()[-1])
    assert (report.sack is not None, report.reports_duplicate) == (True, False)


def test_a_keep_alive_keeps_its_sequence_number_before_the_next_byte() -> None:
    sender = connected()
    sender.capture(3000, sender.connection.data(len(HELLO) + OVERHEAD - 1, b"", ACK))
    assert decode_segment(sender.packets()[-1]).sequence == sender.connection.client_isn + len(HELLO)
