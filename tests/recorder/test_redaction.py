"""Redaction keeps what the diagnosis reads. That it keeps no value is tested in tests/anonymous/test_canaries.py."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze, messages, wire
from raft_dissect.recorder.redaction import Redactor
from raft_dissect.values import Packet
from tests.support.build.capture_files import read
from tests.support.build.packets import Connection, capture
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

PAGE = b"page" * 1000


def redacted(packets: Iterable[Packet]) -> list[Packet]:
    redactor = Redactor()
    return [packet._replace(data=redactor.packet(packet)) for packet in packets]


def headers(packets: list[Packet]) -> list[object]:
    return [
        (message.place, message.type, message.fields, message.entries, message.changes, message.configuration)
        for message in messages(packets)
    ]


@pytest.mark.parametrize(
    "file",
    [
        SITUATIONS / "tls-two-of-three-down.pcap",
        SITUATIONS / "leader-removed.pcap",
        SITUATIONS / "mtu.pcap",
        TEST_DATA / "clients" / "locked.pcap",
        TEST_DATA / "clients" / "write-lock-held.inside.pcapng.xz",
        min(TEST_DATA.glob("drills/1004-*/*.wire.pcap.gz")),
    ],
    ids=lambda file: file.name,
)
def test_the_findings_stay_the_same(file: Path) -> None:
    packets = [packet for packet in read(file) if isinstance(packet, Packet)]
    original, after = ([finding.text for finding in analyze(each).findings] for each in (packets, redacted(packets)))
    assert original
    assert after == original


def test_headers_and_configurations_of_real_servers_stay_the_same() -> None:
    packets = read(PCAPS / "s4-64k-canon-0.18.1.pcap")
    assert any(message.configuration for message in messages(packets))
    assert headers(redacted(packets)) == headers(packets)


def stream(*, changes: bool = True) -> bytes:
    """Entries; with `changes` also a change of the configuration, and a snapshot."""
    servers = [wire.ConfigurationServer(1, "10.0.0.1:9001", 1), wire.ConfigurationServer(2, "10.0.0.2:9001", 1)]
    data = wire.encode_handshake("dqlite", 1, "10.0.0.1:9001")
    for index in range(6):
        entries = [(2, 1, PAGE), *[(2, 3, wire.encode_configuration(servers))] * (changes and index == 3)]
        data += wire.encode_message(1, {"term": 2, "prev_log_index": index, "prev_log_term": 2}, entries=entries)
    snapshot = wire.encode_message(5, {"term": 2, "last_index": 9, "last_term": 2}, configuration=servers, data=PAGE)
    return data + snapshot * changes


@pytest.mark.parametrize("sizes", [(1448,), (7, 1, 300), (65_000,)])
def test_messages_survive_any_segmentation(sizes: tuple[int, ...]) -> None:
    packets = capture(Connection().whole(stream(), sizes))
    assert len(headers(packets)) == 7
    assert headers(redacted(packets)) == headers(packets)
    assert not any(b"page" in packet.data for packet in redacted(packets))


@pytest.mark.parametrize("late", range(3, 17))
def test_messages_survive_a_segment_that_comes_late_and_twice(late: int) -> None:
    frames = Connection().whole(stream(changes=False))
    frames[late : late + 4] = *frames[late + 1 : late + 4], frames[late], frames[late]
    packets = capture(frames)
    assert headers(redacted(packets)) == headers(packets)
    assert not any(b"page" in packet.data for packet in redacted(packets))


def test_a_connection_that_is_joined_inside_a_page_is_followed_from_its_next_message() -> None:
    packets = capture(Connection().segments(stream())[1:])
    assert len(headers(redacted(packets))) == 6
    assert not any(b"page" in packet.data for packet in redacted(packets))


def test_a_page_that_looks_like_a_huge_message_does_not_hide_the_real_ones() -> None:
    connection = Connection()
    fake = wire.encode_message(1, {"term": 2}, entries=[(2, 1, bytes(1 << 20))])[:200]
    heartbeat = wire.encode_message(1, {"term": 7})
    packets = capture([connection.data(0, b"page" + fake), connection.data(204, heartbeat)])
    assert redacted(packets)[1].data.endswith(heartbeat)


def test_damaged_packets_keep_their_lengths() -> None:
    chance, packets = random.Random(0), []
    for packet in (*read(TEST_DATA / "clients" / "locked.pcap"), *capture(Connection().whole(stream(), (90,)))):
        data = bytearray(packet.data[: chance.choice((30, 50, 70, 100, 9000, 9000, 9000))])
        data[chance.randrange(len(data))] = chance.randrange(256)
        packets.append(packet._replace(data=bytes(data)))
    assert [len(packet.data) for packet in redacted(packets)] == [len(packet.data) for packet in packets]
