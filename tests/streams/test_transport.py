"""Transport events agree with tshark, and duplicates made by the capture are ignored."""

from __future__ import annotations

import shutil
import subprocess
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from raft_dissect import analyze
from raft_dissect.streams import Engine
from raft_dissect.values import StreamClosed, StreamOpened, TransportEvent
from tests.support import captures
from tests.support.build import capture_files, vectors
from tests.support.build.packets import (
    ACK,
    CLIENT,
    MILLISECOND,
    RST,
    SECOND,
    SERVER,
    START,
    Address,
    Connection,
    capture,
)
from tests.support.build.tcp_fields import numbered, sent_at, windowed
from tests.support.effort import EVERY, thorough
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from raft_dissect.values import Event, Stream, TransportEventKind
    from tests.support.captures import Result

needs_tshark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark is not installed")

SENDING_AGAIN = ["dq7-dqlite-1.18.6.pcap"]
if EVERY:
    SENDING_AGAIN += ["s7-canon-0.18.1-pv.pcap", "s7-cowsql-0.22.1-nopv.pcap", "dq4-dqlite-1.18.6.pcap"]
"""Captured upstream of the loss, so that every retransmission repeats a captured segment."""
REORDERED = "s8-reorder10-canon-0.18.1.pcap"
FAILING = ["s3-cowsql-0.22.1.pcap"]
if EVERY:
    FAILING += ["s2-cowsql-0.22.1.pcap", "s9-upgrade-canon0.9.25-to-0.18.1.pcap"]
WHOLE = "s1-5n-cowsql-0.22.1.pcap"
POINTS = [f"s1-5n-cowsql-0.22.1.node{node}.pcap" for node in range(1, 6)]

HANDSHAKE = vectors.load("uv_tcp_handshake")[0].data
HEARTBEAT = next(v for v in vectors.load("raft_message") if "heartbeat" in v.name).data
DATA = HANDSHAKE + HEARTBEAT * 40
"""A server's stream, which the tests split into segments of 100 bytes."""
IPV6 = Address("fd77:77::1", 40000), Address("fd77:77::2", 9001)


class Segment(NamedTuple):
    """tshark's view of a packet."""

    frame: int
    stream: int
    source: str
    port: str
    identification: str
    sequence: int
    length: int
    acknowledgement: int
    flags: int
    round_trip: str
    """Microseconds since the segment that it acknowledges; empty if it acknowledges none."""


@lru_cache(maxsize=2)
def tshark(path: Path, condition: str = "tcp") -> list[Segment]:
    fields = ["frame.number", "tcp.stream", "ip.src", "tcp.srcport", "ip.id", "tcp.seq", "tcp.len", "tcp.ack"]
    fields += ["tcp.flags", "tcp.analysis.ack_rtt"]
    command = ["tshark", "-n", "-r", str(path), "-Y", condition, "-T", "fields"]
    command += [word for name in fields for word in ("-e", name)]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    found = []
    for line in output.splitlines():
        frame, stream, source, port, id_, sequence, length, ack, flags, seconds = line.split("\t")
        micros = str(round(float(seconds) * 1e6)) if seconds else ""
        place = int(sequence), int(length), int(ack or 0)
        found.append(Segment(int(frame), int(stream), source, port, id_, *place, int(flags, 16), micros))
    return found


def frames(path: Path, condition: str) -> list[int]:
    return [segment.frame for segment in tshark(path, condition)]


def events_of_kind(result: Result, kind: TransportEventKind) -> list[TransportEvent]:
    return [event for event in result.events if isinstance(event, TransportEvent) and event.kind == kind]


def frames_of(result: Result, kind: TransportEventKind) -> list[int]:
    return [event.place.frame for event in events_of_kind(result, kind)]


def streams(events: Iterable[Event]) -> list[Stream]:
    """The Raft streams."""
    found = {e.stream.number: e.stream for e in events if isinstance(e, (StreamOpened, StreamClosed))}
    return list(found.values())


# --- Retransmissions ---


@needs_tshark
@pytest.mark.parametrize("file", SENDING_AGAIN)
def test_retransmissions_match_tshark(file: str) -> None:
    expected = frames(PCAPS / file, "tcp.analysis.retransmission && tcp.len > 0")
    assert expected
    assert frames_of(captures.run_file(file), "retransmission") == expected


@thorough
@needs_tshark
def test_network_duplicates_and_reordering_are_not_retransmissions() -> None:
    """Repeated bytes are a retransmission, unless the identification is that of an earlier packet.

    A reordered retransmission cannot be distinguished from a late packet, unless it is the newest.
    """
    sent_again, newest, duplicates = [], [], []
    bytes_of: dict[tuple[int, str], bytearray] = {}
    known: dict[tuple[int, str], set[int]] = {}
    for segment in tshark(PCAPS / REORDERED, "tcp.len > 0"):
        direction, identification = (segment.stream, segment.port), int(segment.identification, 16)
        before, content = known.setdefault(direction, set()), bytes_of.setdefault(direction, bytearray(1 << 22))
        if identification in before:
            duplicates.append(segment.frame)
        elif all(content[segment.sequence : segment.sequence + segment.length]):
            sent_again.append(segment.frame)
            if identification > max(before):
                newest.append(segment.frame)
        before.add(identification)
        content[segment.sequence : segment.sequence + segment.length] = b"x" * segment.length
    found = frames_of(captures.run_file(REORDERED), "retransmission")
    assert len(duplicates) > 10
    assert set(newest) <= set(found) <= set(sent_again)


def test_a_capture_of_several_points_counts_each_packet_once() -> None:
    """Every packet of the whole capture is in two of the others."""

    def sent(result: Result) -> dict[object, int]:
        return {(s.source, s.destination): s.segments for s in streams(result.events)}

    merged, whole = captures.run_file(*POINTS), captures.run_file(WHOLE)
    assert events_of_kind(merged, "retransmission") == []
    assert sent(merged) == sent(whole)


@pytest.mark.parametrize("file", SENDING_AGAIN if EVERY else ["s7-stall-canon-0.18.1.pcap"])
@pytest.mark.parametrize("late", [200_000, 80 * MILLISECOND], ids=["at once", "another clock"])
def test_a_retransmission_is_reported_once_however_often_it_is_captured(file: str, late: int) -> None:
    once = captures.packets(file)
    copies = [packet._replace(time_ns=packet.time_ns + late, file=1) for packet in once]
    result = captures.run(sorted([*once, *copies], key=lambda packet: packet.time_ns), hash_payload=True)
    assert frames_of(result, "retransmission") == frames_of(captures.run_file(file), "retransmission")


def stamped(frame: bytes, stamp: int) -> bytes:
    """An Ethernet and IPv6 packet with timestamps (RFC 7323)."""
    header = frame[54:66] + bytes([8 << 4]) + frame[67:74]
    network = frame[14:18] + (int.from_bytes(frame[18:20], "big") + 12).to_bytes(2, "big") + frame[20:54]
    return frame[:14] + network + header + bytes.fromhex("0101080a") + stamp.to_bytes(4, "big") + bytes(4) + frame[74:]


def run(packets: Iterable[bytes], **options: Any) -> Result:
    return captures.run(capture(packets, **options))


def opened(connection: Connection) -> list[bytes]:
    """The connection is open, and its first 300 bytes were sent and acknowledged."""
    first = [numbered(connection.data(at, DATA[at : at + 100]), 10 + at // 100) for at in (0, 100, 200)]
    return [*connection.opening(), *first, connection.ack(300)]


def test_the_identification_distinguishes_a_retransmission_from_a_duplicate() -> None:
    connection = Connection()
    last = connection.data(200, DATA[200:300])
    result = run([*opened(connection), numbered(last, 12), numbered(last, 13), numbered(last, 13), numbered(last, 11)])
    assert frames_of(result, "retransmission") == [9]
    assert streams(result.events)[0].segments == 4


def test_the_identification_wraps_around() -> None:
    connection = Connection()
    before = [numbered(connection.data(at, DATA[at : at + 100]), 0xFFFE + at // 100) for at in (0, 100)]
    last = connection.data(100, DATA[100:200])
    result = run([*connection.opening(), *before, numbered(last, 0xFFFF), numbered(last, 1)])
    assert frames_of(result, "retransmission") == [7]


def test_the_timestamp_is_used_if_there_is_no_identification() -> None:
    connection = Connection(*IPV6)
    opening = [stamped(frame, 100) for frame in connection.opening()]
    data = [stamped(connection.data(at, DATA[at : at + 100]), 100 + at) for at in (0, 100, 200)]
    again = [stamped(connection.data(100, DATA[100:200]), stamp) for stamp in (200, 299, 300, 301, 301)]
    result = run([*opening, *data, *again])
    assert frames_of(result, "retransmission") == [10]


def test_a_burst_of_retransmissions_shares_one_timestamp() -> None:
    connection = Connection(*IPV6)
    opening = [stamped(frame, 100) for frame in connection.opening()]
    data, again = ([stamped(connection.data(at, DATA[at : at + 100]), t) for at in (0, 100, 200)] for t in (100, 400))
    assert frames_of(run([*opening, *data, *data, *again, *again]), "retransmission") == [10, 11, 12]


def test_new_data_may_interrupt_a_burst_of_retransmissions() -> None:
    """Linux sends a new segment after a timeout, to detect whether the timeout was spurious (RFC 5682)."""
    connection = Connection(*IPV6)
    opening = [stamped(frame, 100) for frame in connection.opening()]
    data = [stamped(connection.data(at, DATA[at : at + 100]), 100) for at in (0, 100, 200)]
    again = [stamped(connection.data(at, DATA[at : at + 100]), 400) for at in (0, 300, 100, 200)]
    assert frames_of(run([*opening, *data, *again, *again]), "retransmission") == [7, 9, 10]


def test_a_segment_that_fills_a_reported_hole_is_a_retransmission_even_within_one_timestamp() -> None:
    connection = Connection(*IPV6)
    opening = [stamped(frame, 100) for frame in connection.opening()]
    data = [stamped(connection.data(at, DATA[at : at + 100]), 100) for at in (0, 100, 200)]
    ack = connection.ack(100)
    third = int.from_bytes(ack[62:66], "big") + 100
    sack = bytes.fromhex("0101050a") + third.to_bytes(4, "big") + (third + 100).to_bytes(4, "big")
    with_sack = stamped(ack, 0)[:74] + sack
    assert frames_of(run([*opening, *data, with_sack, data[1], with_sack, data[1]]), "retransmission") == [8]
    assert frames_of(run([*opening, *data, ack, data[1]]), "retransmission") == []
    assert frames_of(run([*opening, *data, data[0], data[2], with_sack, data[1]]), "retransmission") == []


def test_without_identification_or_timestamp_only_a_long_delay_within_one_file_counts() -> None:
    connection = Connection()
    last = connection.data(200, DATA[200:300])
    before = capture([*(numbered(frame, 0) for frame in opened(connection)), last])
    end = before[5].time_ns
    for wait, file, expected in ((199, 0, []), (200, 0, [8]), (300, 1, [])):
        again = before[-1]._replace(time_ns=end + wait * MILLISECOND, file=file)
        assert frames_of(captures.run([*before[:-1], again]), "retransmission") == expected


def test_pieces_of_an_offloaded_packet_are_duplicates() -> None:
    """One point captures 2000 bytes at once, and the other the card's segments. Then one piece is retransmitted."""
    connection = Connection()
    whole = numbered(connection.data(300, DATA[300:2300]), 20)
    cuts = [(300, 900), (1200, 900), (2100, 200)]
    parts = [numbered(connection.data(at, DATA[at : at + n]), 20 + i) for i, (at, n) in enumerate(cuts)]
    again = numbered(connection.data(1200, DATA[1200:2100]), 23)
    result = run([*opened(connection), whole, *parts, again])
    assert frames_of(result, "retransmission") == [12]


def test_a_first_packet_that_repeats_synthesized_data_is_no_piece_of_an_offloaded_packet() -> None:
    connection = Connection()
    opening = [numbered(frame, 10) for frame in connection.opening()]
    written = numbered(connection.data(0, DATA[:2000], flags=0), 0)
    written = written[:48] + b"\xff\xff" + written[50:]  # no ACK flag and the maximum window, as `--process` writes
    again = numbered(connection.data(500, DATA[500:1400]), 15)
    assert frames_of(run([*opening, written, again]), "retransmission") == [5]


def test_bytes_buffered_after_a_gap_can_be_retransmitted() -> None:
    connection = Connection()
    behind = connection.data(400, DATA[400:500])
    result = run([*opened(connection), numbered(behind, 14), numbered(behind, 14), numbered(behind, 15)])
    assert frames_of(result, "retransmission") == [10]


@needs_tshark
def test_zero_windows_match_tshark_and_probes_are_not_retransmissions(tmp_path: Path) -> None:
    connection = Connection()
    closed = [numbered(windowed(connection.ack(300), 0), 100 + number) for number in range(3)]
    alive = numbered(connection.data(299, b""), 13)
    probe = numbered(connection.data(299, DATA[299:300]), 500)
    data = [*opened(connection), closed[0], alive, closed[1], probe, closed[2], connection.ack(300)]
    data.append(numbered(connection.data(300, DATA[300:400]), 501))
    packets = capture(data, step_ns=300 * MILLISECOND)
    path = tmp_path / "window.pcap"
    path.write_bytes(capture_files.pcap(*packets))
    result = captures.run(packets)
    assert frames_of(result, "zero_window") == frames(path, "tcp.analysis.zero_window") == [8, 10, 12]
    assert {event.stream.source.port for event in events_of_kind(result, "zero_window")} == {CLIENT.port}
    assert frames_of(result, "retransmission") == []
    assert streams(result.events)[0].segments == 4


def test_a_duplicate_of_a_zero_window_is_not_counted() -> None:
    connection = Connection()
    closed = windowed(connection.ack(300), 0)
    result = run([*opened(connection), numbered(closed, 100), numbered(closed, 100), numbered(closed, 101)])
    assert frames_of(result, "zero_window") == [8, 10]


@pytest.mark.parametrize(
    ("taken", "found"),
    [
        ((300,), []),
        ((300, 300, 300), ["Server 10.0.0.2 stopped reading from server 3 for at least 600 ms (TCP zero window)."]),
        ((100, 200, 300), []),
    ],
    ids=["once", "for long", "for a backlog"],
)
def test_a_receiver_that_stays_blocked_is_reported(taken: tuple[int, ...], found: list[str]) -> None:
    """It advertises a zero window every 300 ms. Any data that it accepts in between shows that the window opened."""
    connection = Connection()
    closed = [numbered(windowed(connection.ack(size), 0), 100 + number) for number, size in enumerate(taken)]
    report = analyze(capture([*opened(connection), *closed], step_ns=300 * MILLISECOND))
    assert [finding.text for finding in report.findings if finding.kind == "zero_window"] == found


# --- How connections begin and end ---


@needs_tshark
@pytest.mark.parametrize("file", FAILING)
def test_opens_refusals_closes_and_resets_match_tshark(file: str) -> None:
    result = captures.run_file(file)
    by_stream: dict[int, list[Segment]] = {}
    for segment in tshark(PCAPS / file):
        by_stream.setdefault(segment.stream, []).append(segment)
    openings: dict[int, tuple[int, int, int]] = {}
    refused: list[tuple[int, int, int]] = []
    closed: list[tuple[int, int, int]] = []
    reset: list[tuple[int, int, int]] = []
    for stream, segments in by_stream.items():
        syn, answer, *_ = segments
        assert (syn.flags & 0x12, bool(answer.flags & 0x12)) == (2, True)
        if answer.flags & 4:
            refused.append((stream, syn.frame, answer.frame))
            continue
        openings[stream] = syn.frame, answer.frame, 1
        end = next(segment for segment in segments if segment.flags & 5)
        (reset if end.flags & 4 else closed).append((stream, end.frame, end.frame))

    def found(kind: TransportEventKind) -> list[tuple[int, int, int]]:
        return sorted((e.stream.number // 2, e.place.frame, e.last.frame) for e in events_of_kind(result, kind))

    raft = {s.number // 2: s.opening for s in streams(result.events)}
    assert refused or "upgrade" in file
    assert (found("refused"), found("closed"), found("reset")) == (refused, closed, reset)
    assert {n: (o.asked.frame, o.answered.frame, o.attempts) for n, o in raft.items() if o is not None} == openings


def test_a_retransmitted_syn_counts_as_an_attempt_and_a_duplicate_does_not() -> None:
    connection = Connection()
    syn, first, *rest = connection.opening()
    asked = [numbered(syn, 5), numbered(syn, 5), numbered(syn, 6)]
    result = run([*asked, first, *rest, connection.data(0, DATA)])
    (stream,) = streams(result.events)
    assert stream.opening is not None
    assert (stream.opening.asked.frame, stream.opening.answered.frame, stream.opening.attempts) == (1, 4, 2)


@pytest.mark.parametrize("wait_ms", [500, 1500])
def test_a_syn_retransmitted_after_a_lost_refusal_opens_the_connection(wait_ms: int) -> None:
    connection = Connection()
    syn, first, *rest = connection.opening()
    refusal = connection.reply(-connection.server_isn - 1, b"", RST | ACK)
    packets = capture(
        [numbered(syn, 5), refusal, numbered(syn, 5), numbered(syn, 6), first, *rest, connection.data(0, DATA)]
    )
    late = [packet._replace(time_ns=packet.time_ns + wait_ms * MILLISECOND) for packet in packets[3:]]
    result = captures.run([*packets[:3], *late])
    assert frames_of(result, "refused") == [1]
    (stream,) = streams(result.events)
    assert stream.opening is not None
    assert (stream.number, stream.opening.asked.frame, stream.opening.answered.frame) == (0, 4, 5)


def test_an_early_reset_is_reported_once_the_stream_is_known_to_be_raft() -> None:
    """A dqlite server's first 8 bytes are the same as a client's. The bytes after them get another reset."""
    connection = Connection()
    reset = connection.reply(0, b"", RST)
    result = run([*connection.opening(), connection.data(0, DATA[:8]), reset, connection.data(8, DATA[8:]), reset])
    assert frames_of(result, "reset") == [5]


def test_a_syn_answered_again_by_a_restarted_server_opens_one_connection() -> None:
    """The first SYN-ACK did not reach the client."""
    before, connection = Connection(), Connection(server_isn=3_000_000_000)
    syn, answer, ack = connection.opening()
    result = run([numbered(syn, 5), before.syn_ack(), numbered(syn, 6), answer, ack, connection.data(0, DATA)])
    (stream,) = streams(result.events)
    assert stream.opening is not None
    assert (stream.number, stream.opening.asked.frame) == (0, 1)
    assert len(result.messages) == 40


def test_a_syn_unanswered_for_a_second_is_reported_at_the_end() -> None:
    connection, other = Connection(), Connection(Address(CLIENT.host, 40001))
    syn = connection.syn()
    times = [0, 1000, 3000, 4500, 5000]
    packets = [
        packet._replace(time_ns=START + time * MILLISECOND)
        for packet, time in zip(
            capture([numbered(syn, 5), numbered(syn, 6), numbered(syn, 7), other.syn(), b""]), times, strict=True
        )
    ]
    (event,) = events_of_kind(captures.run(packets), "unanswered")
    assert (event.stream.source.port, event.place.frame, event.last.frame, event.attempts) == (CLIENT.port, 1, 3, 3)


@pytest.mark.parametrize(("syns", "failed"), [(3, []), (4, [3])])
def test_a_syn_in_the_last_second_does_not_excuse_three_earlier_ones(syns: int, failed: list[int]) -> None:
    syn = Connection().syn()
    frames = capture([numbered(syn, 5 + number) for number in range(syns)])
    packets = [packet._replace(time_ns=START + number * 1000 * MILLISECOND) for number, packet in enumerate(frames)]
    assert [event.attempts for event in events_of_kind(captures.run(packets), "unanswered")] == failed


def test_an_attempt_with_an_uncaptured_retransmission_has_not_failed() -> None:
    """The SYNs of 0 and 1 s were captured, the one of 3 s was not, and the one of 7 s is answered."""
    connection = Connection()
    syn, syn_ack, ack = connection.opening()
    times = [0, 1000, 6990, 7000, 7010, 7020]
    packets = [
        packet._replace(time_ns=START + time * MILLISECOND)
        for packet, time in zip(
            capture([numbered(syn, 5), numbered(syn, 6), b"", numbered(syn, 8), syn_ack, ack]), times, strict=True
        )
    ]
    result = captures.run(packets)
    assert events_of_kind(result, "unanswered") == []
    assert all(stream.opening is not None and stream.opening.attempts == 3 for stream in streams(result.events))


def test_later_packets_prove_an_uncaptured_syn_ack() -> None:
    connection = Connection()
    syn, _, ack = connection.opening()
    result = run([syn, ack, connection.data(0, DATA)], step_ns=2 * SECOND)
    (stream,) = streams(result.events)
    assert stream.opening is not None
    assert stream.opening.answered.frame == 2
    assert events_of_kind(result, "unanswered") == []


def test_a_midway_capture_shows_no_failed_attempts() -> None:
    result = captures.run_file("s1-mid-cowsql-0.22.1.mid.pcap")
    begun = [stream for stream in streams(result.events) if stream.handshake is None]
    assert begun
    assert [stream.opening for stream in begun] == [None] * len(begun)
    assert {event.stream.number for event in events_of_kind(result, "refused")}.isdisjoint(
        stream.number for stream in begun
    )
    assert events_of_kind(result, "unanswered") == []


def test_events_of_other_protocols_are_not_reported() -> None:
    """A web server closes, resets and retransmits."""
    connection = Connection(server=Address(SERVER.host, 80))
    request = connection.data(0, b"GET / HTTP/1.1\r\n\r\n")
    result = run([*connection.opening(), numbered(request, 5), numbered(request, 6), connection.fin(18)])
    assert [event for event in result.events if isinstance(event, TransportEvent)] == []


# --- Unacknowledged segments ---


def test_each_retransmission_is_reported_until_the_segment_is_acknowledged() -> None:
    """Linux waits 200 ms, and doubles the timeout each time (RFC 6298, section 5.5)."""
    connection = Connection()
    segment = connection.data(300, DATA[300:400])
    before = [(0, frame) for frame in opened(connection)]
    again = [(ms, numbered(segment, 13 + times)) for times, ms in enumerate((10, 210, 610, 1410, 3010))]
    result = captures.run(sent_at(*before, *again, (3011, connection.ack(400))))
    reported = [
        (e.place.frame, e.last.frame, e.attempts, e.size, e.heard_ns) for e in events_of_kind(result, "unacknowledged")
    ]
    assert reported == [(8, 11, 4, 100, START), (8, 12, 5, 100, START)]
    (acknowledged,) = events_of_kind(result, "acknowledged")
    assert (acknowledged.stream.source.port, acknowledged.place.frame, acknowledged.last.frame) == (CLIENT.port, 8, 13)


def test_a_segment_acknowledged_within_a_second_is_only_a_retransmission() -> None:
    connection = Connection()
    segment = connection.data(300, DATA[300:400])
    before = [(0, frame) for frame in opened(connection)]
    again = [(ms, numbered(segment, 13 + times)) for times, ms in enumerate((10, 210, 610))]
    result = captures.run(sent_at(*before, *again, (611, connection.ack(400)), (5000, connection.ack(400))))
    assert frames_of(result, "retransmission") == [9, 10]
    assert events_of_kind(result, "unacknowledged") == events_of_kind(result, "acknowledged") == []


def test_retransmitting_acknowledged_data_shows_lost_acks() -> None:
    """The data has arrived, so its own direction works."""
    connection = Connection()
    segment = connection.data(300, DATA[300:400])
    timed = [(0, frame) for frame in opened(connection)]
    for times, ms in enumerate((10, 210, 610, 1410, 3010)):
        timed += [(ms, numbered(segment, 13 + times)), (ms + 1, connection.ack(400))]
    result = captures.run(sent_at(*timed))
    assert events_of_kind(result, "unacknowledged") == events_of_kind(result, "acknowledged") == []
    assert frames_of(result, "unheard") == [14]


def test_copies_of_acknowledged_data_that_get_no_response_are_lost() -> None:
    """A receiver acknowledges every copy at once (RFC 9293, section 3.10.7.4). The ACK at 2 s is a keep-alive."""
    connection = Connection()
    segment = connection.data(300, DATA[300:400])
    timed = [(0, frame) for frame in (*opened(connection), numbered(segment, 12), connection.ack(400))]
    timed += [(ms, numbered(segment, 13 + times)) for times, ms in enumerate((210, 610, 1410))]
    timed += [(2000, connection.ack(400)), (3010, numbered(segment, 16)), (3011, connection.ack(400))]
    result = captures.run(sent_at(*timed))
    assert [event.last.time_ns - START for event in events_of_kind(result, "unacknowledged")] == [
        1410 * MILLISECOND,
        3010 * MILLISECOND,
    ]
    assert [event.last.time_ns for event in events_of_kind(result, "acknowledged")] == [START + 3011 * MILLISECOND]


def test_a_keep_alive_just_after_a_copy_is_no_response_to_it() -> None:
    """A keep-alive has the sequence number before the next byte (RFC 9293, section 3.8.4)."""
    connection = Connection()
    segment = connection.data(300, DATA[300:400])
    timed = [(0, frame) for frame in (*opened(connection), numbered(segment, 12), connection.ack(400))]
    timed += [(ms, numbered(segment, 13 + times)) for times, ms in enumerate((210, 610, 1410, 3010))]
    result = captures.run(sent_at(*timed, (3014, connection.reply(-1, b"", received=400))))
    assert (len(events_of_kind(result, "unacknowledged")), events_of_kind(result, "acknowledged")) == (2, [])


def test_a_keep_alive_that_repeats_a_missed_ack_does_not_end_the_outage() -> None:
    """The sender's firewall dropped the ACK for 350, so it retransmits from 300."""
    connection = Connection()
    timed = [(0, frame) for frame in opened(connection)]
    timed += [(10, numbered(connection.data(300, DATA[300:350]), 13)), (11, connection.ack(350))]
    timed += [(12, numbered(connection.data(350, DATA[350:400]), 14))]
    timed += [(ms, numbered(connection.data(300, DATA[300:400]), 15 + n)) for n, ms in enumerate((210, 610, 1410))]
    result = captures.run(sent_at(*timed, (3000, connection.ack(350)), (4000, connection.ack(400))))
    assert [event.last.time_ns for event in events_of_kind(result, "acknowledged")] == [START + 4 * SECOND]


# --- Round trips ---


@needs_tshark
@pytest.mark.parametrize("file", SENDING_AGAIN)
def test_round_trips_match_tshark(file: str) -> None:
    """Only one segment is timed at a time, so the test can check only that the extremes are among tshark's samples."""
    known: dict[tuple[int, str], list[int]] = {}
    for segment in tshark(PCAPS / file, "tcp.analysis.ack_rtt"):
        known.setdefault((segment.stream, segment.port), []).append(int(segment.round_trip))
    timed = 0
    for stream in streams(captures.run_file(file).events):
        spread = None if stream.round_trips is None else stream.round_trips.spread(1000)
        if spread is not None:
            timed += spread.samples
            theirs = known[stream.number // 2, str(stream.destination.port)]
            assert {round(spread.min), round(spread.max)} <= set(theirs)
            assert spread.samples <= len(theirs)
    assert timed > sum(map(len, known.values())) / 20


def test_a_retransmitted_segment_is_not_timed() -> None:
    """RFC 6298, section 3: the ACK may belong to either transmission. A capture duplicate changes nothing."""
    connection = Connection()
    first = connection.data(0, DATA[:100])
    for again, expected in ((10, (1, 2 * MILLISECOND)), (11, None)):
        result = run([*connection.opening(), numbered(first, 10), numbered(first, again), connection.ack(100)])
        (stream,) = streams(result.events)
        histogram = stream.round_trips
        assert (None if histogram is None else (histogram.samples, histogram.spread().max)) == expected  # type: ignore[union-attr] # there is a sample


def test_an_acknowledgement_that_was_captured_before_its_segment_is_not_timed() -> None:
    connection = Connection()
    data = connection.data(0, DATA[:100])
    result = run([*connection.opening(), connection.ack(100), numbered(data, 5), connection.ack(100)])
    assert [stream.round_trips for stream in streams(result.events)] == [None]


def test_round_trips_can_be_read_during_the_capture() -> None:
    engine = Engine()
    packets = capture(opened(Connection()))
    events = [event for packet in packets for event in engine.feed(packet)]
    (stream,) = streams(events)
    assert stream.segments == 3
    assert stream.round_trips is not None
    assert stream.round_trips.spread() is not None
    assert stream.round_trips.spread(MILLISECOND) == (1, 3, 3, 3, 3, 3)


def test_a_capture_without_times_has_no_round_trips() -> None:
    packets = [packet._replace(time_ns=0) for packet in capture(opened(Connection()))]
    assert [stream.round_trips for stream in streams(captures.run(packets).events)] == [None]
