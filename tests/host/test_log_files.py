"""The test process stands in for a server that holds its log open."""

import lzma
import os
import re
import shutil
import subprocess
import time
from contextlib import contextmanager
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


def test_an_open_segment_that_was_emptied_is_noticed_after_the_next_write(tmp_path):
    with (tmp_path / "open-1").open("wb", buffering=0) as segment:
        os.posix_fallocate(segment.fileno(), 0, 4 << 20)
        assert log_fault(os.getpid(), None) is None
        segment.write(b"\1" * (2 << 20))
        assert log_fault(os.getpid(), None) is None
        os.truncate(segment.name, 0)
        segment.write(b"\1" * 4096)
        assert log_fault(os.getpid(), None) == "incomplete"


def test_only_lxd_needs_its_log_beside_local_db(tmp_path, monkeypatch):
    (tmp_path / "global.old").mkdir()
    with (tmp_path / "global.old/open-1").open("w"), (tmp_path / "local.db").open("w"):
        assert log_fault(os.getpid(), None) is None
        monkeypatch.setattr(log_files, "name_of", lambda _: "lxd")
        assert log_fault(os.getpid(), None) == "moved"
        (tmp_path / "global").symlink_to("global.old")
        assert log_fault(os.getpid(), None) is None


@contextmanager
def server_in(folder, *arguments):
    """Run a process that holds a segment open, and has these arguments."""
    command = ["sh", "-c", "echo >&2; read _", *map(str, arguments)]
    with (folder / "open-1").open("w") as segment:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=segment, stderr=subprocess.PIPE)
    with process:
        process.stderr.readline()  # /proc shows the arguments only once exec has finished
        yield process.pid


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_directory_that_was_renamed_under_a_running_server_is_noticed(tmp_path, is_replaced):
    folder = directories.write(tmp_path / "backend", {})
    with server_in(folder, "sh", f"--storage-dir={folder}") as pid:
        os.utime(folder, (1, 1))  # the clock of a file system may not advance during a test
        assert log_fault(pid, None) is None
        folder.rename(tmp_path / "backend.bak")
        if is_replaced:
            shutil.copytree(tmp_path / "backend.bak", folder)
        assert log_fault(pid, None) == "moved"


def test_a_server_may_keep_its_log_in_a_folder_that_its_command_line_does_not_name(tmp_path):
    with server_in(directories.write(tmp_path / "raft", {}), "sh", f"--dir={tmp_path}") as pid:
        assert log_fault(pid, None) is None


def test_an_argument_that_is_too_long_for_a_path_does_not_fail_the_inspection(tmp_path):
    with server_in(tmp_path, "sh", f"--prefix=/{'x' * 300}") as pid:
        assert log_fault(pid, None) is None


def test_a_copy_in_place_of_the_directory_of_lxd_is_not_its_log(tmp_path, monkeypatch):
    monkeypatch.setattr(log_files, "name_of", lambda _: "lxd")
    folder = directories.write(tmp_path / "global", {})
    with (folder / "open-1").open("w"), (tmp_path / "local.db").open("w"):
        shutil.copytree(folder.rename(tmp_path / "old"), folder)
        assert log_fault(os.getpid(), None) == "moved"


_FIRST = directories.closed(1, [directories.change(1, 1, 2, 3), *directories.commands(1, 4)])
_SECOND, _THIRD = (directories.closed(first, directories.commands(1, 5)) for first in (6, 11))
_OPEN = directories.opened(1, directories.commands(1, 2))
_TERM = directories.metadata(1)


@pytest.mark.parametrize(
    ("files", "fault"),
    [
        pytest.param(_TERM | _FIRST | _SECOND | _THIRD | _OPEN, None, id="whole"),
        pytest.param(_TERM | _FIRST | _THIRD | _OPEN, "incomplete", id="gap"),
        pytest.param(_TERM | _FIRST | dict.fromkeys(_SECOND, b"") | _OPEN, "incomplete", id="emptied segment"),
        pytest.param(_TERM | _OPEN, "incomplete", id="no closed segment"),
        pytest.param(_FIRST | _OPEN, "incomplete", id="no metadata"),
        pytest.param(_TERM | _THIRD | directories.snapshot(1, 12, 1, 2, 3), None, id="compacted"),
        pytest.param(_TERM | _THIRD, "incomplete", id="no snapshot"),
        pytest.param(_TERM | _FIRST | _THIRD | directories.snapshot(1, 12, 1, 2, 3), None, id="covered gap"),
        pytest.param(_TERM | _FIRST | _OPEN | directories.snapshot(1, 99, 1, 2, 3), None, id="installing"),
        pytest.param(_TERM | _FIRST | {"open-1": _OPEN["open-1"][:30]}, None, id="appending"),
        pytest.param({}, None, id="spare"),
    ],
)
def test_a_running_server_lacks_files_if_its_next_start_needs_them(tmp_path, files, fault):
    assert log_fault(os.getpid(), str(directories.write(tmp_path, files))) == fault


def test_a_gap_that_closes_at_once_is_a_change_in_progress(tmp_path, monkeypatch):
    directories.write(tmp_path, _TERM | _FIRST | _THIRD)
    monkeypatch.setattr(time, "sleep", lambda _: directories.write(tmp_path, _SECOND))
    assert log_fault(os.getpid(), str(tmp_path)) is None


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
