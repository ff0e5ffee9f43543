"""The rings and bundles of earlier releases keep opening.

`STORED` holds `outages(20, (2, 8, 20))`. `REAL` was written by `record` of commit a720f9cb at a follower of go-dqlite
with TLS, while the other two members were unplugged for 340 s.
"""

from __future__ import annotations

import gzip
import json
import shutil
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from tests.support.build.capture_files import read
from tests.support.drive.command import run
from tests.support.drive.recording import manifests, outages, record
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

STORED = TEST_DATA / "released" / "recorder"
REAL = TEST_DATA / "released" / "recorder-a720f9cb"


def test_the_stored_ring_is_dumped_completely(tmp_path: Path) -> None:
    out = tmp_path / "dump.pcapng"
    assert run("record", "dump", "--dir", str(STORED), "--output", str(out)).code == 0
    assert [packet.time_ns for packet in read(out)] == [packet.time_ns for packet in outages(20, (2, 8, 20))]
    assert analyze(out).findings[0].servers[0] == 2


@pytest.mark.parametrize("folder", [STORED, REAL])
def test_the_segments_are_gzip_files_that_other_programs_read(folder: Path, tmp_path: Path) -> None:
    assert run("record", "dump", "--dir", str(folder), "--output", str(tmp_path / "dump.pcapng")).code == 0
    segments = b"".join(path.read_bytes() for path in sorted(folder.glob("ring/*.gz")))
    assert gzip.decompress(segments) == (tmp_path / "dump.pcapng").read_bytes()


@pytest.mark.parametrize("folder", [STORED, REAL])
def test_the_stored_manifest_is_listed_with_all_its_keys(folder: Path) -> None:
    (listed,) = json.loads(run("record", "list", "--json", "--dir", str(folder)).out)["incidents"]
    assert listed["manifest"].items() >= manifests(folder)[0].items()


def test_the_capture_of_a_stored_bundle_is_read_with_its_member_list() -> None:
    (bundle,) = REAL.glob("incidents/*")
    done = run("report", "--json", "--members", str(bundle / "members.json"), str(bundle / "capture.pcapng.gz"))
    now, released = json.loads(done.out), json.loads((bundle / "report.json").read_bytes())
    assert (done.code, now["capture"]["packets"]) == (0, released["capture"]["packets"])
    assert now.keys() >= released.keys()


def test_a_bundle_that_a_release_left_pending_is_finished(tmp_path: Path) -> None:
    (bundle,) = REAL.glob("incidents/*")
    shutil.copytree(REAL / "ring", tmp_path / "ring")
    shutil.copytree(bundle, tmp_path / "pending" / bundle.name)
    record([], tmp_path)
    (finished,), (released,) = manifests(tmp_path), manifests(REAL)
    assert finished["files"].keys() == released["files"].keys()
    assert [finished[key] for key in ("trigger", "begin", "end")] == [
        released[key] for key in ("trigger", "begin", "end")
    ]


def test_a_recorder_continues_in_the_stored_directory(tmp_path: Path) -> None:
    shutil.copytree(STORED, tmp_path, dirs_exist_ok=True)
    record(outages(120, (2, 108, 120), start=100), tmp_path)
    assert [manifest["repeats"] for manifest in manifests(tmp_path)] == [1]
    assert json.loads(run("record", "list", "--json", "--dir", str(tmp_path)).out)["ring"]["runs"] == 2
