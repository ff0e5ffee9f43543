"""TLS with secrets: the decrypted messages equal the plaintext, with the capture's frames and streams."""

from __future__ import annotations

import random
import shutil
from collections import Counter
from functools import cache
from itertools import product
from typing import TYPE_CHECKING, NamedTuple

import pytest

from raft_dissect.dissection import Dissection
from raft_dissect.streams.segments import Segment, decode_segment
from raft_dissect.tls.decryption import Decryption
from raft_dissect.tls.keylog import KeyLog
from raft_dissect.tls.notices import remarks
from raft_dissect.tls.rewriting import Positions
from raft_dissect.values import Diagnostic, Message, Packet, TransportEvent, Undecrypted
from tests.support import captures
from tests.support.build import scenarios
from tests.support.build.tls_captures import TLS_1_2, TLS_1_3, Sealing, sealed
from tests.support.captures import contents, truth
from tests.support.effort import thorough
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.dissection import Source
    from raft_dissect.values import Event

pytestmark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark, which decrypts, is not installed")

RUN = "tls13-cowsql-0.22.1"
KEYS = PCAPS / f"{RUN}.keys"
REAL = "s1-cowsql-0.20.0.pcap"
CLEAR = scenarios.load("healthy").packets
CONNECTIONS = 12
"""The number of connections in `CLEAR`."""
SEALINGS = [Sealing(*each) for each in product([TLS_1_2, TLS_1_3], [False, True], [60_000, 1_000, 11])]


class Opened:
    """The result of reading a capture with the available secrets."""

    def __init__(self, source: Source, keys: Path | None) -> None:
        self.dissection = Dissection(source, tls_keys=keys, hash_payload=True)
        self.events: list[Event] = list(self.dissection)
        self.messages = [event for event in self.events if isinstance(event, Message)]
        self.diagnostics = [event for event in self.events if isinstance(event, Diagnostic)]


def has_data(packet: Packet) -> bool:
    segment = decode_segment(packet)
    return isinstance(segment, Segment) and bool(segment.data)


def counted(packet: Packet, frame: int) -> Packet:
    """A frame whose number is also its IPv4 identification, which Linux increments."""
    data = packet.data
    if data[12:14] == b"\x08\x00":
        data = data[:18] + frame.to_bytes(2, "big") + data[20:]
    return packet._replace(data=data, frame=frame)


@cache
def opened_run() -> Opened:
    return Opened(PCAPS / f"{RUN}.pcap", KEYS)


@pytest.fixture(name="log")
def key_log(tmp_path: Path) -> Path:
    return tmp_path / "keys"


class Whole(NamedTuple):
    """A complete TLS capture, its secrets, and its plaintext."""

    packets: list[Packet]
    log: Path
    messages: list[Message]


@pytest.fixture(scope="module")
def whole(tmp_path_factory: pytest.TempPathFactory) -> Whole:
    log = tmp_path_factory.mktemp("whole") / "keys"
    packets = sealed(CLEAR, log, Sealing(TLS_1_2), Sealing(TLS_1_3))
    return Whole(packets, log, Opened(packets, log).messages)


def test_a_decrypted_run_matches_the_servers_logs() -> None:
    counts = Counter(message.name for message in opened_run().messages)
    for name, logged in truth(RUN)["message_totals"].items():
        assert logged["received"] <= counts[name] <= logged["write_ok"]
    assert not opened_run().diagnostics


@thorough
def test_secrets_embedded_in_the_capture_also_decrypt_it() -> None:
    opened = Opened(PCAPS / f"{RUN}.dsb.pcapng", None)
    assert contents(opened.messages) == contents(opened_run().messages)


def test_decrypted_traffic_of_one_server_equals_its_plaintext() -> None:
    host = truth(RUN)["ips"]["1"]
    decrypted = Counter(
        (message.preamble, message.header, message.payload_sha256)
        for message in opened_run().messages
        if host in (message.stream.source.host, message.stream.destination.host)
    )
    plain = Counter(
        (message.preamble, message.header, message.payload_sha256)
        for message in Opened(PCAPS / f"{RUN}.plain1.pcap", None).messages
    )
    assert decrypted
    assert not decrypted - plain


def test_frames_times_and_streams_match_the_capture() -> None:
    packets = {packet.frame: packet for packet in captures.packets(f"{RUN}.pcap")}
    numbers: dict[frozenset[tuple[bytes, bytes]], int] = {}
    for packet in packets.values():
        segment = decode_segment(packet)
        if isinstance(segment, Segment) and segment.flags & 0b10010 == 0b10:
            hosts, ports = segment.key[:8], segment.key[8:]
            ends = frozenset([(hosts[:4], ports[:2]), (hosts[4:], ports[2:])])
            numbers[ends] = len(numbers)
    for message in opened_run().messages:
        packet = packets[message.place.frame]
        segment = decode_segment(packet)
        assert isinstance(segment, Segment)
        assert packet.time_ns == message.place.time_ns
        source = segment.key[:4], segment.key[8:10]
        assert message.stream.number // 2 == numbers[frozenset([source, (segment.key[4:8], segment.key[10:])])]
        assert message.stream.source.port == int.from_bytes(segment.key[8:10], "big")


def test_decrypted_messages_equal_the_plaintext(log: Path) -> None:
    """Each connection is encrypted differently."""
    clear = captures.run(CLEAR, hash_payload=True)
    assert len({message.stream.number // 2 for message in clear.messages}) == len(SEALINGS)
    assert_clear(Opened(sealed(CLEAR, log, *SEALINGS), log), clear)


@thorough
@pytest.mark.parametrize("sealing", SEALINGS)
def test_decrypted_messages_of_a_real_capture_equal_the_plaintext(sealing: Sealing, log: Path) -> None:
    assert_clear(Opened(sealed(captures.packets(REAL), log, sealing), log), captures.run_file(REAL))


def assert_clear(opened: Opened, clear: captures.Result) -> None:
    """Check that the decrypted capture matches the plaintext, stream by stream."""
    assert not opened.diagnostics
    assert contents(opened.messages, offset=False) == contents(clear.messages, offset=False)
    assert [message.stream.number for message in opened.messages] == [
        message.stream.number for message in clear.messages
    ]


def test_duplicated_and_reordered_packets_change_nothing(log: Path) -> None:
    clear = captures.run(CLEAR, hash_payload=True)
    packets = sealed(CLEAR, log, Sealing(TLS_1_3, most=900))
    choice = random.Random(20)
    shuffled: list[Packet] = []
    for packet in packets:
        shuffled.append(packet)
        segment = decode_segment(packet)
        if isinstance(segment, Segment) and segment.data and choice.random() < 0.3:
            # Swap this packet with the previous one, and duplicate it.
            shuffled[-2:] = [*reversed(shuffled[-2:]), packet]
    renumbered = [packet._replace(frame=frame) for frame, packet in enumerate(shuffled, 1)]
    opened = Opened(renumbered, log)
    assert not opened.diagnostics
    assert contents(opened.messages, offset=False) == contents(clear.messages, offset=False)


def test_a_lost_record_ends_its_direction_with_an_explained_gap(whole: Whole) -> None:
    victim = whole.messages[len(whole.messages) // 2]
    lossy = [packet for packet in whole.packets if packet.frame != victim.place.frame]
    opened = Opened(lossy, whole.log)
    (gap,) = opened.diagnostics
    assert gap.kind == "gap"
    assert gap.stream is not None
    assert gap.stream.number == victim.stream.number
    assert "not decrypted" in gap.detail
    assert "missing from the capture" in gap.detail
    assert gap.gap is not None
    assert gap.gap.before.frame < victim.place.frame < gap.place.frame
    expected = [
        message
        for message in whole.messages
        if message.stream.number != victim.stream.number or message.place.frame < victim.place.frame
    ]
    assert contents(opened.messages) == contents(expected)


def test_a_repeated_segment_is_only_a_retransmission(whole: Whole) -> None:
    victim = whole.messages[len(whole.messages) // 2]
    again = whole.packets[victim.place.frame - 1]
    again = again._replace(time_ns=again.time_ns + 300_000_000)
    longer = sorted([*whole.packets, again], key=lambda packet: packet.time_ns)
    opened = Opened([counted(packet, frame) for frame, packet in enumerate(longer, 1)], whole.log)
    assert contents(opened.messages) == contents(whole.messages)
    (event,) = [each for each in opened.events if isinstance(each, TransportEvent) and each.kind == "retransmission"]
    assert event.stream.number == victim.stream.number
    assert event.place.time_ns == again.time_ns


def test_an_acknowledgement_covers_the_plaintext_of_whole_records() -> None:
    positions = Positions(100)
    positions.add(200, 50)
    positions.add(300, 70)
    expected = {50: 50, 100: 100, 199: 100, 200: 150, 299: 150, 300: 220, 1000: 220}
    assert {position: positions.clear(position) for position in expected} == expected


def test_a_lost_reply_to_the_first_flight_is_reported(whole: Whole) -> None:
    packets = whole.packets
    answer = next(packet for packet in packets if b"\x16\x03\x03" in packet.data[:80] and packet.data[59:60] == b"\x02")
    opened = Opened([packet for packet in packets if packet is not answer], whole.log)
    decryption = opened.dissection.decryption
    assert decryption is not None
    assert decryption.counts == {"decrypted": CONNECTIONS - 1, "failed": 1}
    assert "missing from the capture" in remarks(decryption)[0]


def test_a_snaplen_ends_decryption_with_that_reason(whole: Whole) -> None:
    packets = whole.packets
    data = [packet for packet in packets if b"\x17\x03\x03" in packet.data[:80]]
    largest = max(data[len(data) // 2 :], key=lambda packet: len(packet.data))
    cut = [packet._replace(data=packet.data[:96]) if packet is largest else packet for packet in packets]
    opened = Opened(cut, whole.log)
    (gap,) = opened.diagnostics
    assert gap.kind == "gap"
    assert gap.place.frame == largest.frame
    assert "the snaplen cut off" in gap.detail
    assert opened.dissection.statistics.cut_packets == 1
    assert len(opened.messages) < len(whole.messages)


def test_tshark_is_restarted_at_its_input_limit(whole: Whole, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raft_dissect.tls.decryption.MAX_SENT_BYTES", 70_000)
    packets = whole.packets
    decryption = Decryption(KeyLog(str(whole.log)))
    items = [item for packet in packets for item in decryption.feed(packet)]
    items += decryption.close()
    decryption.stop()
    ended = [item for item in items if isinstance(item, Undecrypted)]
    assert ended
    assert all("limit" in item.reason for item in ended)
    assert sum(isinstance(item, Packet) for item in items) == len(packets)


def test_a_connection_that_began_before_the_capture_is_counted_as_such(whole: Whole) -> None:
    first, number = whole.messages[0].place.frame, whole.messages[0].stream.number // 2
    opened = Opened(whole.packets[first:], whole.log)
    assert len(opened.messages) == sum(message.stream.number // 2 != number for message in whole.messages)
    assert opened.dissection.decryption is not None
    assert opened.dissection.decryption.counts == {"decrypted": CONNECTIONS - 1, "begun_midway": 1}


def test_secrets_decrypt_their_connection_and_wrong_ones_are_reported(log: Path, whole: Whole) -> None:
    """The key log has the right secrets for one connection, wrong ones for another, and none for the rest."""
    lines = [line for line in whole.log.read_text().splitlines() if not line.startswith("#")]
    right, wrong = list(dict.fromkeys(line.split()[1] for line in lines))[:2]
    kept = [line for line in lines if line.split()[1] == right]
    kept += [f"{line[:-8]}00000000" for line in lines if line.split()[1] == wrong]
    log.write_text("".join(f"{line}\n" for line in kept))
    opened = Opened(whole.packets, log)
    (number,) = {message.stream.number // 2 for message in opened.messages}
    assert contents(opened.messages) == contents(m for m in whole.messages if m.stream.number // 2 == number)
    decryption = opened.dissection.decryption
    assert decryption is not None
    assert decryption.counts == {"decrypted": 1, "failed": 1, "without_secret": CONNECTIONS - 2}
    assert any(
        "could not be decrypted: tshark could not decrypt the TLS record" in each for each in remarks(decryption)
    )


def test_plaintext_beside_tls_is_unchanged() -> None:
    for file in (REAL, "noise-canon-0.18.1.pcap"):
        opened = Opened(PCAPS / file, KEYS)
        clear = Opened(PCAPS / file, None)
        assert list(map(captures.comparable, opened.events)) == list(map(captures.comparable, clear.events))
        statistics, expected = opened.dissection.statistics, clear.dissection.statistics
        for name in type(statistics).__slots__:
            assert getattr(statistics, name) == getattr(expected, name)
