"""The test process stands in for a server that holds its log open."""

import lzma
import os
import re
import time
from datetime import datetime

import pytest

from raft_dissect.host import log_files
from raft_dissect.host.log_files import log_fault
from raft_dissect.host.lxd_records import with_lxd_records
from raft_dissect.values.host import HostFacts
from tests.support.build import directories
from tests.support.paths import TEST_DATA


def test_a_deleted_segment_is_noticed_while_it_is_open(tmp_path):
    with (tmp_path / "open-1").open("w"):
        assert log_fault(os.getpid(), str(tmp_path)) is None
        (tmp_path / "open-1").unlink()
        assert log_fault(os.getpid(), str(tmp_path)) == "deleted"


def test_only_lxd_needs_its_log_beside_local_db(tmp_path, monkeypatch):
    (tmp_path / "global.old").mkdir()
    with (tmp_path / "global.old/open-1").open("w"), (tmp_path / "local.db").open("w"):
        assert log_fault(os.getpid(), None) is None
        monkeypatch.setattr(log_files, "name_of", lambda _: "lxd")
        assert log_fault(os.getpid(), None) == "moved"
        (tmp_path / "global").symlink_to("global.old")
        assert log_fault(os.getpid(), None) is None


def test_discarded_segments_count_for_a_day(tmp_path, monkeypatch):
    (tmp_path / "corrupt-1798616768-open-1").touch()
    assert log_fault(os.getpid(), str(tmp_path)) == "truncated"
    later = time.time() + 25 * 3600
    monkeypatch.setattr(time, "time", lambda: later)
    assert log_fault(os.getpid(), str(tmp_path)) is None


@pytest.mark.parametrize(("later", "writes", "is_overdue"), [(10, 0, False), (60, 0, True), (60, 400, True)])
def test_heartbeats_of_lxd_are_overdue_after_two_rounds(tmp_path, monkeypatch, later, writes, is_overdue):
    segment = lzma.decompress((TEST_DATA / "services/lxd-upgrade.segment.xz").read_bytes())
    (tmp_path / "open-1").write_bytes(segment + bytes(4096))
    (tmp_path / "open-2").write_bytes(directories.segment(directories.commands(1, writes)))
    last = max(re.findall(rb"20\d\d-\d\d-\d\d \d\d:\d\d:\d\d", segment)).decode()
    monkeypatch.setattr(time, "time", lambda: datetime.fromisoformat(f"{last}+00:00").timestamp() + later)
    assert bool(with_lxd_records(HostFacts(), str(tmp_path)).heartbeat_overdue_seconds) == is_overdue


def test_a_deleted_lock_file_is_not_a_deleted_log(tmp_path):
    with (tmp_path / "dqlite-lock").open("w"):
        (tmp_path / "dqlite-lock").unlink()
        assert log_fault(os.getpid(), str(tmp_path)) is None
