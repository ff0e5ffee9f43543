"""The ring stays within its bounds, and can be read after a crash or a full disk."""

from __future__ import annotations

import json
import random
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture.errors import CaptureError, UnavailableError
from raft_dissect.recorder.directory import MIN_SIZE, Directory, Space
from raft_dissect.values import Packet
from tests.support.build.capture_files import read
from tests.support.build.packets import START, Connection
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, outages, record

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

SECOND = 10**9


def noise(megabytes: int, start: int = 0) -> Iterator[Packet]:
    """Incompressible packets, a megabyte a second."""
    chance, connection = random.Random(start), Connection()
    for number in range(20 * megabytes):
        frame = connection.data(50_000 * number, chance.randbytes(50_000))
        yield Packet(frame, START + start * SECOND + number * SECOND // 20, 1, len(frame), number + 1)


def occupied(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*"))


def dumped(folder: Path, *options: str) -> list[list[float]]:
    """The seconds of the packets in each file of a dump, newest file first."""
    done = run("record", "dump", "--dir", str(folder), "--output", str(folder / "dump.pcapng.gz"), *options)
    assert (done.code, done.err) == (0, "")
    files = [line.partition(": ")[0] for line in done.lines]
    return [[(packet.time_ns - START) / SECOND for packet in read(file)] for file in files]


def test_the_ring_keeps_the_last_minutes(tmp_path: Path) -> None:
    record(outages(200), tmp_path, keep_ns=60 * SECOND)
    (seconds,) = dumped(tmp_path)
    assert 120 <= seconds[0] <= 140
    assert seconds[-1] >= 199.5


def test_dump_can_take_only_the_end(tmp_path: Path) -> None:
    record(outages(200), tmp_path)
    (seconds,) = dumped(tmp_path, "--last", "1m")
    assert 105 <= seconds[0] <= 140


def test_the_size_bound_holds_at_every_packet_and_across_runs(tmp_path: Path) -> None:
    def checked(packets: Iterator[Packet]) -> Iterator[Packet]:
        for packet in packets:
            assert occupied(tmp_path) <= MIN_SIZE // 2
            yield packet

    for start in (0, 100):
        record(checked(noise(3, start)), tmp_path, content=True, max_size=MIN_SIZE)
    assert occupied(tmp_path) > MIN_SIZE // 3
    new, old = dumped(tmp_path)
    assert (new[0], old[-1]) == (100, 2.95)
    assert old[0] > 0


def test_a_bundle_is_cut_off_at_an_eighth_of_the_bound(tmp_path: Path) -> None:
    record([*outages(30, (2, 10, 30)), *noise(3, 30)], tmp_path, content=True, max_size=MIN_SIZE)
    (manifest,) = manifests(tmp_path)
    assert manifest["truncated"]
    assert MIN_SIZE // 16 < manifest["files"]["capture.pcapng.gz"] <= MIN_SIZE // 8


def test_what_preceded_a_long_downtime_is_kept(tmp_path: Path) -> None:
    record(outages(20), tmp_path)
    record(outages(90_010, start=90_000), tmp_path)
    assert [seconds[0] // 1 for seconds in dumped(tmp_path)] == [90_000, 0]


@pytest.mark.parametrize("lost", [1, 30, 100])
def test_a_torn_chunk_costs_only_its_own_packets(lost: int, tmp_path: Path) -> None:
    record(outages(10), tmp_path)
    (segment,) = tmp_path.glob("ring/*.gz")
    segment.write_bytes(segment.read_bytes()[:-lost])
    (seconds,) = dumped(tmp_path)
    assert 8 <= seconds[-1] < 9.5


def test_dump_reports_a_damaged_segment_and_writes_the_rest(tmp_path: Path) -> None:
    record(outages(40), tmp_path)
    segment = min(tmp_path.glob("ring/*.gz"))
    segment.write_bytes(segment.read_bytes()[:-20] + bytes(20))
    done = run("record", "dump", "--dir", str(tmp_path), "--output", str(tmp_path / "dump.pcapng"))
    assert (done.code, segment.name in done.err) == (3, True)
    assert read(tmp_path / "dump.pcapng")[-1].time_ns > START + 39 * SECOND


def test_recording_pauses_before_the_disk_is_full_and_resumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def filling(packets: list[Packet]) -> Iterator[Packet]:
        for packet in packets:
            free = 1 << 20 if 10 <= (packet.time_ns - START) / SECOND < 40 else 1 << 30
            monkeypatch.setattr(Directory, "space", lambda _, free=free: Space(free, reserve=1 << 20))
            yield packet

    log = record(filling(outages(50, (2, 15, 30))), tmp_path)
    assert [line.partition(":")[0] for line in log] == [
        "recording paused",
        "incident without a bundle (recording is paused)",
        "recording resumed",
    ]
    after, before = dumped(tmp_path)
    assert before[-1] < 10 < 38 < after[0]


def test_a_ring_that_outgrows_its_disk_keeps_turning(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Directory, "space", lambda _: Space((4 << 20) - occupied(tmp_path), reserve=1 << 20))
    assert record(noise(5), tmp_path, content=True) == []
    assert occupied(tmp_path) < 3 << 20
    assert dumped(tmp_path)[0][-1] == 4.95


def test_a_ring_that_fills_a_small_disk_makes_room_for_a_bundle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The ring has two segments of 1 MB, and the disk has no room for a copy of the second."""
    monkeypatch.setattr(Directory, "space", lambda _: Space((3 << 20) - occupied(tmp_path), reserve=1 << 18))
    packets = sorted([*noise(1), *noise(1, start=12), *outages(20, (2, 13, 20))], key=lambda packet: packet.time_ns)
    assert record(packets, tmp_path, content=True, keep_ns=160 * SECOND)[0].startswith("incident 2023")


def test_a_second_recorder_is_refused(tmp_path: Path) -> None:
    with Directory(tmp_path).locked(), pytest.raises(UnavailableError, match="another recorder"):
        record([], tmp_path)


def test_a_ring_of_a_later_format_is_neither_read_nor_changed(tmp_path: Path) -> None:
    record(outages(3), tmp_path)
    (tmp_path / "ring" / "format.json").write_text(json.dumps({"format": 2}))
    with pytest.raises(CaptureError, match="format 2"):
        record(outages(3), tmp_path)
    assert run("record", "dump", "--dir", str(tmp_path)).code == 3
    assert len(list(tmp_path.glob("ring/*.gz"))) == 1
