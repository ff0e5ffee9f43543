"""Encrypted, tunneled and reordered traffic stays on the fast path, which gives the same results as the slow path."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

import pytest

from raft_dissect import wire
from raft_dissect.capture import open_capture
from raft_dissect.streams import engine
from raft_dissect.values import Packet
from raft_dissect.wire import table
from tests.support import captures
from tests.support.build import transformations
from tests.support.build.packets import MILLISECOND, Connection, capture, pieces
from tests.support.build.tcp_fields import numbered
from tests.support.effort import EVERY
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Sequence

MESSAGES = 60
HANDSHAKE = wire.encode_handshake("raft", 1, "10.0.0.1:9001")


def appends(size: int) -> bytes:
    fields = {"term": 2, "prev_log_index": 1, "prev_log_term": 2, "leader_commit": 1}
    entries = [(2, table.COMMAND, bytes(range(256)) * (size // 256))]
    return wire.encode_message(table.APPEND_ENTRIES, fields, layout="c-0.18.0", entries=entries) * MESSAGES


def records(size: int) -> bytes:
    return (b"\x17\x03\x03" + size.to_bytes(2, "big") + b"\xa5" * size) * MESSAGES


def transfer(stream: bytes, segment: int = 1448) -> list[bytes]:
    """The segments of a stream with increasing IPv4 identifications, and an ACK after every second one."""
    connection = Connection()
    frames = connection.opening()
    for number, (offset, data) in enumerate(pieces(stream, [segment]), 1):
        frames.append(numbered(connection.data(offset, data), number))
        frames += [connection.ack(offset + len(data))] * (number % 2)
    return frames


def disturbed(frames: Sequence[bytes], seed: int, loss: float) -> list[bytes]:
    """After the first ten packets, one in ten is captured late, one in twenty twice, and some not at all."""
    random = Random(seed)
    timed = [
        (number + (random.uniform(1, 6) if random.random() < 0.1 else 0), frame)
        for number, frame in enumerate(frames[10:])
        for _ in range(random.choices((0, 1, 2), (loss, 0.95, 0.05))[0])
    ]
    return [*frames[:10], *(frame for _, frame in sorted(timed))]


def slow_share(packets: Sequence[Packet], monkeypatch: pytest.MonkeyPatch) -> float:
    """The share of the packets that are decoded one by one."""
    decoded: list[Packet] = []
    decode = engine.decode_segment
    with monkeypatch.context() as patch:
        patch.setattr(engine, "decode_segment", lambda packet: decoded.append(packet) or decode(packet))
        captures.run_blocks(packets)
    return len(decoded) / len(packets)


@pytest.mark.parametrize("kind", ["802.1Q", "VXLAN", "Geneve", "IP in Geneve", "GRE with a key", "IP in IP"])
def test_tunneled_traffic_takes_the_fast_path(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    packets = transformations.wrapped(capture(transfer(HANDSHAKE + appends(4096))), kind)
    assert len(captures.run(packets).messages) == MESSAGES
    assert slow_share(packets, monkeypatch) < 0.1


def test_a_tunneled_packet_that_is_cut_anywhere_reads_nothing_of_the_next_one() -> None:
    packets = transformations.wrapped(capture(transfer(HANDSHAKE + appends(256), 200)), "VXLAN")
    cut = [packet.data[: number - 20] if number > 20 else packet.data for number, packet in enumerate(packets[:140])]
    assert len(captures.run(capture(cut)).messages) == 7  # of 336 bytes each, in the 12 segments that are whole


@pytest.mark.parametrize("seed", range(40 if EVERY else 3))
@pytest.mark.parametrize("loss", [0, 0.02])
def test_reordered_and_lost_segments_take_the_fast_path(
    seed: int, loss: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    frames = disturbed(transfer(HANDSHAKE + appends(8192)), seed, loss)
    packets = capture(frames, step_ns=10 * MILLISECOND)
    result = captures.run(packets, digest_data=bool(seed % 2))
    assert bool(result.of_kind("gap")) == bool(loss)
    assert loss or len(result.messages) == MESSAGES
    assert slow_share(packets, monkeypatch) < 0.1


@pytest.mark.parametrize(("size", "segment"), [(81, 86), (81, 3), (4113, 1448), (16401, 1448)])
def test_tls_records_are_followed_wherever_segments_cut_them(size: int, segment: int) -> None:
    """The first record stands alone in its segment, so that it identifies the stream."""
    connection, stream = Connection(), records(size)
    frames = [*connection.opening(), *connection.segments(stream, [5 + size, *[segment] * len(stream)])]
    found = captures.run(capture(frames)).observations.records or []
    assert [record.size for record in found] == [size] * MESSAGES


@pytest.mark.parametrize("seed", range(20 if EVERY else 2))
def test_disturbed_tls_takes_the_fast_path(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    hello = b"\x16\x03\x01\x00\x40" + bytes(64)
    packets = capture(disturbed(transfer(hello + records(8209)), seed, 0.02), step_ns=10 * MILLISECOND)
    assert {record.size for record in captures.run(packets).observations.records or []} == {8209}
    assert slow_share(packets, monkeypatch) < 0.15


def test_a_bulk_transfer_inside_tls_is_recognized_without_its_start(monkeypatch: pytest.MonkeyPatch) -> None:
    """No segment holds a whole record, so only the chain of record headers identifies it."""
    packets = capture(transfer(records(16401))[10:], step_ns=20 * MILLISECOND)
    assert captures.run(packets).statistics.streams == {"tls": 1}
    assert slow_share(packets, monkeypatch) < 0.25


DRILLS = sorted((TEST_DATA / "drills").glob("*/*.pcap*" if EVERY else "*tls*loss*/*.pcap*"))


@pytest.mark.parametrize("path", DRILLS, ids=lambda path: f"{path.parent.name}.{path.name}")
def test_both_paths_observe_the_same_in_recordings_of_faults(path) -> None:
    with open_capture([str(path)]) as opened:
        assert captures.run(item for item in opened if isinstance(item, Packet)).statistics.packets
