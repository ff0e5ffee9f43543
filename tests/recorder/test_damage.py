"""The recorder keeps recording, or says that it cannot, whatever happens to its files."""

from __future__ import annotations

import errno
import json
import os
import shutil
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.capture.errors import UnavailableError
from raft_dissect.live.metrics import MetricsView
from raft_dissect.recorder import ring
from raft_dissect.recorder.directory import Directory
from raft_dissect.values import TimePassed
from tests.support.build.capture_files import read
from tests.support.build.packets import START
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, outages, record
from tests.support.drive.scrapes import ANYWHERE, Scrape
from tests.support.effort import thorough
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from pathlib import Path

    from raft_dissect.values import Packet

    Damage = Callable[[Path], object]

SECOND = 10**9
STORED = TEST_DATA / "released" / "recorder"


def remove(path: Path) -> None:
    shutil.rmtree(path) if path.is_dir() else path.unlink()


def replaced_by(create: Damage) -> Damage:
    return lambda path: (remove(path), create(path))


def each(pattern: str, damage: Damage) -> Damage:
    return lambda folder: [damage(path) for path in sorted(folder.glob(pattern))]


def interrupted(packets: Iterable[Packet], second: int, action: Callable[[], object]) -> Iterator[Packet]:
    is_done = False
    for packet in packets:
        if not is_done and packet.time_ns >= START + second * SECOND:
            action()
            is_done = True
        yield packet


def periods(folder: Path, out: Path) -> list[tuple[int, int]]:
    """The first and the last second of each file of a dump, newest first."""
    done = run("record", "dump", "--dir", str(folder), "--output", str(out / "dump.pcapng"))
    files = [read(line.partition(": ")[0]) for line in done.lines]
    return [((file[0].time_ns - START) // SECOND, (file[-1].time_ns - START) // SECOND) for file in files]


WHILE_RUNNING: dict[str, Damage] = {
    "rm -r D": remove,
    "rm -r D/*": each("*", remove),
    "rm -r D/*/*": each("*/*", remove),
    "rm -r D/ring": each("ring", remove),
    "rm -r D/pending": each("pending", remove),
    "rm segments": each("ring/*.gz", remove),
    "mv D": lambda folder: folder.rename(folder.with_name("old")),
    "truncate all": each("**/*.*", lambda path: path.write_bytes(b"")),
}


@pytest.mark.parametrize(
    "second", [pytest.param(3, marks=thorough), 12], ids=["before the incident", "during the incident"]
)
@pytest.mark.parametrize("damage", WHILE_RUNNING)
def test_recording_continues_after_files_are_removed(damage: str, second: int, tmp_path: Path) -> None:
    folder = tmp_path / "recorder"
    log = record(interrupted(outages(20, (2, 6, 20)), second, lambda: WHILE_RUNNING[damage](folder)), folder)
    assert any("removed or changed" in line for line in log)
    first, last = periods(folder, tmp_path)[0]
    assert (first <= second + 2, last) == (True, 19)
    (manifest,) = manifests(folder)
    assert manifest["end"].endswith("13:39Z")
    assert not list(folder.glob("pending/*"))


def test_a_restored_directory_is_locked_again(tmp_path: Path) -> None:
    def start_another() -> None:
        with pytest.raises(UnavailableError, match="another recorder"):
            record([], tmp_path)

    record(interrupted(interrupted(outages(8), 2, lambda: each("*", remove)(tmp_path)), 6, start_another), tmp_path)


def test_the_recorder_exits_if_it_cannot_restore_its_folders(tmp_path: Path) -> None:
    block = replaced_by(lambda path: path.touch())
    with pytest.raises(UnavailableError, match="cannot record here"):
        record(interrupted(outages(8), 2, lambda: block(tmp_path / "ring")), tmp_path)


def test_the_recorder_exits_if_its_disk_keeps_failing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with pytest.raises(UnavailableError, match="Input/output error"):
        record(interrupted(outages(40), 2, lambda: monkeypatch.setattr(ring, "append", fail)), tmp_path)


def test_a_removed_segment_is_a_gap_and_not_an_outage(tmp_path: Path) -> None:
    folder = tmp_path / "recorder"
    packets = interrupted(outages(80, (2, 70, 80)), 65, lambda: remove(sorted(folder.glob("ring/*.gz"))[1]))
    record(packets, folder)
    (new, _), (_, old) = periods(folder, tmp_path)
    assert old < 32 < 58 < new
    assert "1 gap" in run("record", "list", "--dir", str(folder)).lines[0]
    assert manifests(folder)[0]["begin"] >= "2023-11-14T22:14:18Z"


def test_a_fault_is_saved_again_if_its_earlier_bundle_was_removed(tmp_path: Path) -> None:
    record(outages(16, (2, 5, 16)), tmp_path)
    packets = interrupted(outages(116, (2, 105, 116), start=100), 102, lambda: each("incidents/*", remove)(tmp_path))
    record(packets, tmp_path)
    assert len(manifests(tmp_path)) == 1


def test_a_recorder_without_traffic_says_so(tmp_path: Path) -> None:
    with MetricsView(ANYWHERE) as metrics:
        silence = (TimePassed(START + second * SECOND) for second in range(3, 130))
        log = record([*outages(2), *silence], tmp_path, metrics=metrics)
        assert 120 < Scrape(metrics).one("raft_dissect_ring_idle_seconds") < 130
    assert [line.partition(" for ")[0] for line in log] == ["warning: no packet has been recorded"]


# Stored files

STORED_DAMAGE: dict[str, Damage] = {
    "removed": remove,
    "empty": lambda path: path.write_bytes(b""),
    "zeros": lambda path: path.write_bytes(bytes(path.stat().st_size)),
    "half": lambda path: os.truncate(path, path.stat().st_size // 2),
    "nested": lambda path: path.write_text("[" * 100_000),
    "folder": replaced_by(lambda path: path.mkdir()),
    "FIFO": replaced_by(os.mkfifo),
    "dangling": replaced_by(lambda path: path.symlink_to("nothing")),
}


@pytest.fixture
def stored(tmp_path: Path) -> Path:
    """A directory with a ring, a finished bundle and a pending one, whose capture is the ring's first segment."""
    folder = shutil.copytree(STORED, tmp_path / "recorder")
    (finished,) = folder.glob("incidents/*")
    pending = shutil.copytree(finished, folder / "pending" / "20231114T221400Z-server_down")
    shutil.copy(min(folder.glob("ring/*.gz")), pending / "capture.pcapng.gz")
    (pending / "members.json").write_text('[{"Address": "10.0.0.1:9001", "ID": 1, "Role": 0}]')
    return folder


@pytest.mark.parametrize("damage", STORED_DAMAGE)
@pytest.mark.parametrize("pattern", ["*/**/*.json", "*/**/*.gz"])
def test_damaged_files_stop_no_command_and_leave_nothing_pending(pattern: str, damage: str, stored: Path) -> None:
    each(pattern, STORED_DAMAGE[damage])(stored)
    listed = run("record", "list", "--dir", str(stored))
    assert (listed.code, listed.lines[1]) == (0, "Incidents: 1")
    assert run("record", "dump", "--dir", str(stored), "--output", f"{stored}.pcapng").code in (0, 3)
    log = record(outages(103, start=100), stored)
    assert not list(stored.glob("pending/*"))
    has_capture = pattern.endswith("json") or damage == "half"
    assert any(stored.glob("incidents/*-server_down/report.txt")) == has_capture
    assert any("is lost" in line for line in log) != has_capture


def test_incidents_are_listed_without_a_ring(stored: Path) -> None:
    remove(stored / "ring")
    assert run("record", "list", "--dir", str(stored)).lines[:2] == ["Ring: empty", "Incidents: 1"]


def test_dump_names_a_segment_that_is_damaged_from_its_start(stored: Path) -> None:
    segment = min(stored.glob("ring/*.gz"))
    STORED_DAMAGE["zeros"](segment)
    done = run("record", "dump", "--dir", str(stored), "--output", f"{stored}.pcapng")
    assert (done.code, segment.name in done.err, len(done.lines)) == (3, True, 1)


@pytest.mark.parametrize("wrong", [1.5, [[]], {"a": []}])
def test_a_manifest_with_any_value_of_the_wrong_type_is_an_unreadable_row(wrong: Any, stored: Path) -> None:
    (path,) = stored.glob("incidents/*/manifest.json")
    manifest = json.loads(path.read_bytes())
    changes = [{key: wrong} for key in manifest]
    changes += [{"findings": [manifest["trigger"] | {key: wrong}]} for key in manifest["trigger"]]
    for change in changes:
        path.write_text(json.dumps(manifest | change))
        assert run("record", "list", "--dir", str(stored)).lines[2].endswith("(unreadable manifest)"), change


def test_a_pending_bundle_of_a_later_format_is_left_alone(stored: Path) -> None:
    (path,) = stored.glob("pending/*/manifest.json")
    path.write_text('{"format": 2}')
    record([], stored)
    assert path.read_text() == '{"format": 2}'


def test_a_folder_of_another_program_is_not_used(tmp_path: Path) -> None:
    (tmp_path / "incidents").mkdir()
    (tmp_path / "incidents").chmod(0o755)
    (tmp_path / "incidents" / "tickets.csv").touch()
    with pytest.raises(UnavailableError, match="other data"), Directory(tmp_path).locked():
        pass
    assert (tmp_path / "incidents").stat().st_mode & 0o777 == 0o755
