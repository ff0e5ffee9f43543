"""The lines of the kernel log. They are those of Linux 6, and of 4.15 where a test says so."""

import os
import time

import pytest

from raft_dissect.disk.host import programs_of
from raft_dissect.host import kernel_log
from raft_dissect.host.kernel_log import (
    Kill,
    errors_since_last_write,
    killed_after_last_write,
    killed_before_start,
    kills,
    recent_write_errors,
    series,
)
from raft_dissect.values.host import OomKills

_USAGE = "total-vm:1492508kB, anon-rss:2048kB, file-rss:9460kB, shmem-rss:0kB"


def killed(uptime, pid=7, name="lxd", cause="Memory cgroup out of memory: ", priority=3):
    return f"{priority},90,{round(uptime * 1e6)},-;{cause}Killed process {pid} ({name}) {_USAGE}\n"


def chosen(cgroup, pid=7):
    fields = f"constraint=CONSTRAINT_MEMCG,nodemask=(null),oom_memcg={cgroup},task_memcg={cgroup},task=lxd,pid={pid}"
    return f"6,89,1,-;oom-kill:{fields},uid=0\n"


@pytest.mark.parametrize(
    ("records", "limited", "cgroup"),
    [
        ([chosen("/a\\x5cx2db.service"), killed(12.5)], True, "/a\\x2db.service"),
        ([killed(12.5, cause="Out of memory: ")], False, None),
        ([killed(12.5, cause="")], False, None),  # 4.15
        ([killed(12.5), killed(12.6)], True, None),  # `memory.oom.group`
    ],
)
def test_each_victim_is_one_kill(records, limited, cgroup):
    assert kills(records) == [Kill(12.5, "lxd", 2 << 20, limited, cgroup)]


def test_a_line_that_a_program_wrote_is_no_kill():
    assert not kills([killed(12.5, priority=12)])


def test_a_series_is_the_last_kill_and_those_of_the_hour_before():
    found = kills(killed(uptime, pid) for pid, uptime in enumerate((1000, 4900, 4950, 5000)))
    assert series(found, 4960, 5020) == OomKills(3, 100, 2 << 20, at_cgroup_limit=True)
    assert series(found, 5100, 5160) is None


def test_the_clock_of_the_log_may_be_minutes_off_after_months():
    uptime = 100 * 86_400
    assert series(kills([killed(uptime + 300)]), uptime - 60, uptime)


def own_cgroup():
    with open("/proc/self/cgroup") as file:
        return file.readline().strip().split(":", 2)[2]


@pytest.mark.parametrize(
    ("name", "cgroup", "is_own"), [("lxd", None, True), ("qemu", None, False), ("lxd", "/another.container", False)]
)
def test_a_running_server_is_told_only_of_its_own_predecessor(monkeypatch, name, cgroup, is_own):
    records = [chosen(cgroup or own_cgroup()), killed(time.monotonic() - 5, name=name)]
    monkeypatch.setattr(kernel_log, "_records", lambda: records)
    assert bool(killed_before_start(os.getpid(), "lxd", time.time_ns())) == is_own


@pytest.mark.parametrize(("name", "later", "is_own"), [("lxd", 5, True), ("qemu", 5, False), ("lxd", 100_000, False)])
def test_a_stopped_server_was_killed_only_if_that_followed_its_last_write(monkeypatch, tmp_path, name, later, is_own):
    folder = tmp_path / "global"
    folder.mkdir()
    (folder / "open-1").touch()
    monkeypatch.setattr(kernel_log, "_records", lambda: [killed(time.monotonic() + later, name=name)])
    assert bool(killed_after_last_write(str(folder), programs_of(str(folder)))) == is_own


def test_a_device_that_is_not_the_kernel_log_is_left_unread(monkeypatch, tmp_path):
    (tmp_path / "console").write_text(killed(time.monotonic()))
    monkeypatch.setattr(kernel_log, "_DEVICE", str(tmp_path / "console"))
    assert next(kernel_log._records(), None) is None


def failed(seconds_ago, disk="sda", operation="0x1:(WRITE)", error="I/O"):
    line = f"{error} error, dev {disk}, sector 304 op {operation} flags 0x808800 phys_seg 1 prio class 2"
    return f"3,91,{round((time.monotonic() - seconds_ago) * 1e6)},-;{line}\n"


@pytest.mark.parametrize(
    ("record", "age", "errors"),
    [
        ((5,), 20, 1),
        ((5, "sda", "0x1:(WRITE)", "critical space allocation"), 20, 1),  # a full thin pool
        ((5, "sda", "0x1:(WRITE)", "operation not supported"), 20, 0),
        ((5, "sdaa"), 20, 0),
        ((5, "sda", "0x3:(DISCARD)"), 20, 0),
        ((15,), 10, 0),  # the name may have been that of another disk
    ],
)
def test_only_failed_writes_to_its_own_disk_count_against_a_running_server(monkeypatch, record, age, errors):
    monkeypatch.setattr(kernel_log, "_records", lambda: [failed(*record)])
    assert recent_write_errors({"sda", "sda1"}, time.time_ns() - age * 10**9) == errors


def test_a_disk_that_has_worked_since_its_errors_is_not_failing(monkeypatch):
    monkeypatch.setattr(time, "monotonic", lambda: 86_400)
    monkeypatch.setattr(kernel_log, "_records", lambda: [failed(600)])
    assert recent_write_errors({"sda"}, 0) == 0


@pytest.mark.parametrize(("seconds_ago", "errors"), [(3600, 1), (3700, 0)])
def test_failed_writes_explain_a_server_that_stopped_an_hour_ago(monkeypatch, tmp_path, seconds_ago, errors):
    (tmp_path / "open-1").touch()
    os.utime(tmp_path / "open-1", (0, time.time() - 3600))
    monkeypatch.setattr(time, "monotonic", lambda: 86_400)
    monkeypatch.setattr(kernel_log, "_records", lambda: [failed(seconds_ago)])
    assert errors_since_last_write({"sda"}, str(tmp_path)) == errors
