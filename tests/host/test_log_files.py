"""The test process stands in for a server that holds its log open."""

import os
import time

from raft_dissect.host import log_files
from raft_dissect.host.log_files import log_fault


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
