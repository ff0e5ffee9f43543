"""A ring and a manifest of format 1 keep opening. The stored ones are of `outages(20, (2, 8, 20))`."""

from __future__ import annotations

import gzip
import json
import shutil
from typing import TYPE_CHECKING

from raft_dissect import analyze
from tests.support.build.capture_files import read
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, outages, record
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

STORED = TEST_DATA / "released" / "recorder"


def test_the_stored_ring_is_dumped_completely(tmp_path: Path) -> None:
    out = tmp_path / "dump.pcapng"
    assert run("record", "dump", "--dir", str(STORED), "--output", str(out)).code == 0
    assert [packet.time_ns for packet in read(out)] == [packet.time_ns for packet in outages(20, (2, 8, 20))]
    assert analyze(out).findings[0].servers[0] == 2


def test_the_segments_are_gzip_files_that_other_programs_read(tmp_path: Path) -> None:
    run("record", "dump", "--dir", str(STORED), "--output", str(tmp_path / "dump.pcapng"))
    segments = b"".join(path.read_bytes() for path in sorted(STORED.glob("ring/*.gz")))
    assert gzip.decompress(segments) == (tmp_path / "dump.pcapng").read_bytes()


def test_the_stored_manifest_is_listed_with_all_its_keys() -> None:
    (listed,) = json.loads(run("record", "list", "--json", "--dir", str(STORED)).out)["incidents"]
    assert listed["manifest"].items() >= manifests(STORED)[0].items()


def test_a_recorder_continues_in_the_stored_directory(tmp_path: Path) -> None:
    shutil.copytree(STORED, tmp_path, dirs_exist_ok=True)
    record(outages(120, (2, 108, 120), start=100), tmp_path)
    assert [manifest["repeats"] for manifest in manifests(tmp_path)] == [1]
    assert json.loads(run("record", "list", "--json", "--dir", str(tmp_path)).out)["ring"]["runs"] == 2
