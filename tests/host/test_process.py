"""What /proc shows about a server's writes. One stall of a disk is one sample, however many writes it delays."""

import ctypes
import os
import subprocess
import time
from pathlib import Path

import pytest

from raft_dissect.host.process import (
    DiskWrites,
    SlowAppends,
    aio_fault,
    inspect_process,
    waits_for_memory,
    write_latency_ms,
)

FREEZER = Path("/sys/fs/cgroup/freezer")
PTRACE_ATTACH = 16


@pytest.mark.parametrize(
    ("totals", "expected"),
    [
        ([(0, 0), (3, 2100)], None),
        ([(0, 0), (3, 2100), (3, 2100), (4, 2102)], 2),
        ([(0, 0), (3, 2100), (3, 2100), (4, 2800)], 700),
        ([(0, 0), (1, 700), (2, 1400), (700, 2100)], 3),
    ],
    ids=["one stall", "one stall, then fast", "slow", "mostly fast"],
)
def test_the_latency_of_a_device_needs_two_intervals(totals, expected):
    assert write_latency_ms([DiskWrites(*total) for total in totals]) == expected


@pytest.mark.parametrize(
    ("samples", "expected"),
    [
        ("a b c d e f", ()),
        ("a a a a - -", (750,)),
        ("a a a - b b b", (500, 500)),
        ("a ab ab b b -", (1000,)),
        ("a a a" + " -" * 41, ()),
    ],
    ids=["fast", "one stall", "two stalls", "overlapping calls", "long ago"],
)
def test_blocked_calls_are_timed_by_sampling(samples, expected):
    """Each word has the calls that are in progress, and the words are 250 ms apart."""
    appends = SlowAppends()
    for number, calls in enumerate(samples.split()):
        appends.note([(call, "") for call in calls.strip("-")], number / 4)
    assert appends.milliseconds == expected


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"aio-nr": 65535, "aio-max-nr": 65536}, None),
        ({"aio-nr": 65536, "aio-max-nr": 65536}, "exhausted"),
        ({"aio-nr": 2, "aio-max-nr": 0}, "exhausted"),
        ({"file-max": 1000}, "unsupported"),
        ({}, None),
    ],
    ids=["one left", "used up", "lowered", "no CONFIG_AIO", "hidden"],
)
def test_the_kernel_settings_show_whether_asynchronous_io_is_available(tmp_path, settings, expected):
    for name, value in settings.items():
        (tmp_path / name).write_text(f"{value}\n")
    assert aio_fault(tmp_path) == expected


@pytest.mark.parametrize(("function", "waits"), [("mem_cgroup_oom_synchronize", True), ("hrtimer_nanosleep", False)])
def test_one_thread_at_the_memory_limit_stalls_the_server(tmp_path, function, waits):
    """The kernel functions are those of a go-dqlite node in a cgroup with `under_oom 1`."""
    for thread, name in (("1", "__futex_wait"), ("2", function)):
        (tmp_path / thread).mkdir()
        (tmp_path / thread / "wchan").write_text(name)
    assert waits_for_memory(tmp_path) == waits


@pytest.mark.skipif(not os.access(FREEZER / "cgroup.procs", os.W_OK), reason="needs the freezer of cgroup v1")
def test_a_frozen_process_is_paused():
    group = FREEZER / f"raft-dissect-{os.getpid()}"
    state = group / "freezer.state"
    group.mkdir()
    with subprocess.Popen(["sleep", "600"]) as process:
        try:
            (group / "cgroup.procs").write_text(str(process.pid))
            assert not inspect_process(process.pid, None).is_paused
            state.write_text("FROZEN")
            while state.read_text().strip() != "FROZEN":
                time.sleep(0.01)
            assert inspect_process(process.pid, None).is_paused
        finally:
            state.write_text("THAWED")
            process.kill()
            process.wait()
            group.rmdir()


def test_a_process_that_a_debugger_holds_is_paused():
    with subprocess.Popen(["sleep", "600"]) as process:
        try:
            if ctypes.CDLL(None).ptrace(PTRACE_ATTACH, process.pid, None, None):
                pytest.skip("ptrace is not permitted")
            os.waitpid(process.pid, 0)
            assert inspect_process(process.pid, None).is_paused
        finally:
            process.kill()


def test_a_process_that_has_exited_is_not_inspected_while_it_awaits_its_parent():
    with subprocess.Popen(["true"]) as process:
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        with pytest.raises(ProcessLookupError):
            inspect_process(process.pid, None)
