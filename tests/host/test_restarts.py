"""The restarts that the files of a Raft log show. The times are from `stat` on go-dqlite 1.11.5 and LXD 5.0.2."""

import os
import subprocess
import time

import pytest

from raft_dissect.host.restarts import SegmentFile, restart_times, restarts_in

SECOND, OPEN = 1_000_000_000, 8 << 20


def ns(seconds):
    return round(seconds * SECOND)


def log(*files):
    return [SegmentFile(ns(created), ns(modified), size) for created, modified, size in files]


KILLED_STOPPED_KILLED = log(
    (3.044, 21.848, 1_400_504),
    (22.668, 36.776, 470_248),
    (39.960, 56.248, 392_216),
    (57.088, 67.868, OPEN),
    (57.312, 57.312, OPEN),
    (57.336, 57.336, OPEN),
)
CLOSED_BY_SNAPSHOTS = log(
    (54.428, 56.916, 54_264), (54.440, 63.232, 66_824), (54.440, 65.316, OPEN), (57.228, 57.228, OPEN)
)


def test_each_crash_and_clean_stop_is_a_restart():
    assert restarts_in(KILLED_STOPPED_KILLED, ns(56.1)) == (ns(22.668), ns(39.960), ns(56.1))


def test_the_bootstrap_of_a_cluster_is_no_restart():
    """LXD's first member also recovers its log when clustering is enabled. It was killed at 13.8 and at 39.5."""
    closed = (9.252, 9.252, 64), (9.284, 10.424, 855_008), (10.512, 10.512, 80), (10.576, 14.708, 136_784)
    segments = log(*closed, (18.196, 40.424, 623_960), (41.260, 63.212, OPEN))
    assert restarts_in(segments, ns(40.1)) == (ns(18.196), ns(40.1))


def test_the_first_process_of_a_member_is_no_restart():
    assert restarts_in(CLOSED_BY_SNAPSHOTS, ns(53.5)) == ()


def test_snapshots_of_an_earlier_process_are_no_restarts():
    assert restarts_in(CLOSED_BY_SNAPSHOTS, ns(100)) == (ns(100),)


@pytest.mark.parametrize(
    "files",
    [
        pytest.param([(50, 50.1, 900), (50.2, 50.3, 900), (50.4, 50.5, 900)], id="copied"),
        pytest.param([(50, 10, 900), (50.2, 20, 900), (50.4, 30, 900)], id="copied with their times"),
        pytest.param([(1, 10, 900), (30, 30.01, 900), (2, 60, 900)], id="truncated"),
        pytest.param([(1, 10, OPEN), (10.1, 20, OPEN), (20.1, 30, OPEN)], id="filled faster than they are prepared"),
        pytest.param([(1, 10, 900), (11, 101, 900), (102, 110, 900), (111, 120, 900)], id="never prepared"),
    ],
)
def test_other_reasons_for_a_new_segment_are_no_restarts(files):
    assert restarts_in(log(*files), ns(100)) == (ns(100),)


def test_the_birth_times_are_those_of_the_file_system(tmp_path):
    paths = [tmp_path / name for name in ("0000000000000009-0000000000000009", "open-9", "open-10")]
    paths[0].touch()
    time.sleep(1.1)
    for path in paths:
        path.touch()
    born = subprocess.run(["stat", "-c", "%.9W", paths[1]], capture_output=True, text=True, check=True).stdout
    born_ns, later_ns = int(born.replace(".", "").replace(",", "")), time.time_ns() + 60 * SECOND
    for path in paths[1:]:
        os.utime(path, ns=(later_ns, later_ns))
    assert restart_times(str(tmp_path), later_ns) == ((born_ns, later_ns) if born_ns else ())


def test_a_directory_that_is_gone_shows_no_restart(tmp_path):
    assert restart_times(str(tmp_path / "gone"), time.time_ns()) == ()
