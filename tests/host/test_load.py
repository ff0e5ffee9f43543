"""The load of a process, from two readings of its counters."""

import os
import time

import pytest

from raft_dissect.host.load import Counters, ThreadTimes, counters, load_between, recent_snapshot_bytes, snapshot_times
from raft_dissect.values.host import Load

SECOND = 1_000_000_000


@pytest.mark.parametrize(
    ("old", "new", "load"),
    [
        pytest.param((0, 0, False), (0, 0, False), Load(0, 0, 25), id="asleep"),
        pytest.param((0, 0, True), (3 * SECOND, SECOND, True), Load(75, 25, 25), id="busy"),
        pytest.param((5, 5, True), (5, 5, True), Load(0, 100, 25), id="still waiting"),
        pytest.param((0, 0, True), (1, 9 * SECOND, False), Load(0, 100, 25), id="end of a longer wait"),
    ],
)
def test_four_seconds_of_a_thread(old, new, load):
    before, after = Counters(0, {"1": ThreadTimes(*old)}, 0), Counters(4 * SECOND, {"1": ThreadTimes(*new)}, 100)
    assert load_between(before, after) == load


def test_a_restarted_server_is_not_compared_with_its_predecessor():
    old, new = counters(os.getppid()), counters(os.getpid())
    assert load_between(old, new._replace(time_ns=old.time_ns + 2 * SECOND)) is None


def test_an_unfinished_snapshot_counts_and_an_old_one_does_not(tmp_path):
    for name, size in (("snapshot-1-5-9", 300), ("tmp-snapshot-1-8-12", 200), ("open-1", 400)):
        (tmp_path / name).write_bytes(bytes(size))
    os.utime(tmp_path / "snapshot-1-5-9", (0, 0))
    assert recent_snapshot_bytes(str(tmp_path)) == 200


def _write_snapshot(folder, index, seconds):
    """Return when the snapshot was started, by the file system's clock."""
    data, meta = (folder / f"snapshot-1-{index}-9{suffix}" for suffix in ("", ".meta"))
    data.touch()
    meta.touch()
    begun = data.stat().st_ctime - seconds
    os.utime(meta, (begun, begun))
    return begun


def test_the_files_of_two_snapshots_show_how_long_they_took(tmp_path):
    first = _write_snapshot(tmp_path, 5, 8)
    assert snapshot_times(str(tmp_path)) is None
    time.sleep(0.1)
    second = _write_snapshot(tmp_path, 10, 0.05)
    times = snapshot_times(str(tmp_path))
    assert times[:2] == pytest.approx((50, 1000 * (second - first)), abs=1)
    (tmp_path / "snapshot-1-5-9").chmod(0o600)  # its inode no longer shows the end of the write
    assert snapshot_times(str(tmp_path)) is None
