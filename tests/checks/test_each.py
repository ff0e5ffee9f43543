"""`audit --each` and `health --each` give the same rows in a loop, in a process pool and on Dask."""

from __future__ import annotations

import csv
import json
import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import sys
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.checks.rows import check_capture
from tests.support.build.capture_files import pcap_header, pcap_record
from tests.support.captures import packets
from tests.support.drive.command import COMMAND, environment, one_line, run, run_process
from tests.support.effort import EVERY, thorough
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

pytestmark = pytest.mark.xdist_group("each")  # the 200 captures are made and checked once

HEALTHY = "s1-cowsql-0.22.1.pcap"
VOTES_TWICE = str(TEST_DATA / "broken" / "votes-twice.pcap.xz")
LEADERLESS = str(SITUATIONS / "quorum-lost-known-voters.pcap")
COMMANDS = ["audit", "health"] if EVERY else ["audit"]


@pytest.fixture
def truncated(tmp_path: Path) -> str:
    (tmp_path / "cut.pcap").write_bytes((PCAPS / HEALTHY).read_bytes()[:50_001])
    return str(tmp_path / "cut.pcap")


def test_audit_lists_the_worst_first_and_continues_after_errors(truncated: str) -> None:
    files = [HEALTHY, "README.md", "dq1-dqlite-1.18.6.node4.pcap", truncated, LEADERLESS, VOTES_TWICE]
    done = run("audit", "--each", "--json", *files)
    assert [(row["capture"], row["exit_code"], row["error"] is not None) for row in done.records] == [
        (VOTES_TWICE, 1, False),
        ("README.md", 3, True),
        (truncated, 3, True),
        (LEADERLESS, 0, False),
        ("dq1-dqlite-1.18.6.node4.pcap", 0, False),
        (HEALTHY, 0, False),
    ]
    assert [row["result"] for row in done.records] == ["violation", "unreadable", "ok", "warning", "no_raft", "ok"]
    assert (done.records[0]["rules"], done.code, done.err) == (["EL-02"], 1, "")


def test_health_lists_the_worst_first() -> None:
    done = run("health", "--each", "--csv", "s1-canon-0.18.1.pcap", "missing.pcap", LEADERLESS)
    rows = [(row["state"], row["leader"], row["term"], row["exit_code"]) for row in csv.DictReader(done.lines)]
    assert rows == [("no_leader", "", "", "11"), ("unreadable", "", "", "3"), ("healthy", "3", "2", "0")]
    assert done.code == 11


@pytest.mark.parametrize(
    "arguments",
    [
        ("audit", "--off", "EL", VOTES_TWICE),
        ("audit", "--fail-on", "warning", LEADERLESS),
        ("audit", "--require-raft", "--port", "1", HEALTHY),
        ("audit", "--tls-keys", "missing.keys", HEALTHY),
        ("health", "--servers", "5", "s1-mid-cowsql-0.22.1.mid.pcap"),
    ],
    ids=lambda arguments: arguments[1],
)
def test_options_have_the_same_effect_as_for_one_capture(arguments: tuple[str, ...]) -> None:
    assert run(*arguments, "--each").code == run(*arguments).code


def test_a_folder_is_one_capture_without_its_other_files(tmp_path: Path) -> None:
    for file in (*PCAPS.glob("s1-5n-cowsql-0.22.1.node*.pcap"), PCAPS / "README.md"):
        shutil.copy(file, tmp_path)
    (tmp_path / "empty").mkdir()
    empty, whole = run("audit", "--each", "--json", str(tmp_path), str(tmp_path / "empty")).records
    sent = json.loads((PCAPS / "s1-5n-cowsql-0.22.1.truth.json").read_text())["wire"]["s1-5n-cowsql-0.22.1.pcap"]
    assert (whole["messages"], whole["error"]) == (sum(sent["messages"].values()), None)
    assert "no capture file" in empty["error"]


def test_an_unreadable_capture_in_a_folder_is_reported(tmp_path: Path) -> None:
    shutil.copy(PCAPS / HEALTHY, tmp_path)
    (tmp_path / "node2.pcap").write_bytes(b"")
    (row,) = run("health", "--each", "--json", str(tmp_path)).records
    assert (row["state"], row["exit_code"], "node2.pcap" in row["error"]) == ("healthy", 3, True)


def test_an_internal_error_is_a_row_that_quotes_no_data() -> None:
    def check(_: object) -> Any:
        raise KeyError("captured data")

    problem = check_capture(check, HEALTHY).problem
    assert problem == ("internal", "internal error (KeyError); check this capture alone")


@pytest.mark.parametrize(
    "arguments",
    [
        f"audit --jobs 2 {HEALTHY}",
        f"health --csv {HEALTHY}",
        f"audit --each --junit - {HEALTHY}",
        f"audit --each --csv --json {HEALTHY}",
        f"health --each --for 1 {HEALTHY}",
        "health --each",
        "audit --each -",
    ],
)
def test_wrong_usage(arguments: str) -> None:
    done = run(*arguments.split())
    assert (done.code, done.out, bool(one_line(done.err))) == (2, "", True)


def test_without_dask_the_command_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "distributed", None)
    done = run("audit", "--each", "--scheduler", "tcp://127.0.0.1:1", HEALTHY)
    assert (done.code, "distributed>=" in one_line(done.err)) == (4, True)


@thorough
def test_an_unreachable_scheduler_gives_a_one_line_error() -> None:
    pytest.importorskip("distributed")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"tcp://127.0.0.1:{closed.getsockname()[1]}"
        done = run_process("audit", "--each", "--scheduler", address, HEALTHY, env={"PYTHONWARNINGS": ""})
    assert (done.code, "cannot connect" in one_line(done.err)) == (4, True)


# A hundred captures


@pytest.fixture(scope="module")
def captures(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Prefixes of real captures, of different lengths. Every tenth ends inside a packet, and one is not a capture."""
    folder = tmp_path_factory.mktemp("captures")
    sources = [packets(file) for file in (HEALTHY, "s5-canon-0.18.1.pcap", "s7-cowsql-0.22.1-nopv.pcap")]
    for number in range(98):
        records = map(pcap_record, sources[number % 3][: 20 + (2 * number if EVERY else number // 3)])
        data = pcap_header() + b"".join(records)
        (folder / f"{number:03}.pcap").write_bytes(data if number % 10 else data[:-7])
    (folder / "098.pcap").write_text("no capture")
    shutil.copy(VOTES_TWICE, folder / "099.pcap.xz")
    return sorted(map(str, folder.iterdir()))


@pytest.fixture(scope="module", params=COMMANDS)
def loop(request: pytest.FixtureRequest, captures: list[str]) -> tuple[list[str], str]:
    """The arguments that check the captures, and what they print without workers."""
    arguments = [request.param, "--each", "--json", *captures]
    done = run(*arguments)
    assert sorted(row["capture"] for row in done.records) == captures
    assert sum(row["error"] is not None for row in done.records) == 11
    return arguments, done.out


def watched(arguments: list[str], midway: Callable[[int], object] | None = None) -> tuple[str, str, int]:
    """Run with standard error on a terminal; return both outputs and the exit code.

    `midway` gets the id of the process as soon as the progress bar counts 10 captures.
    """
    ours, terminal = pty.openpty()
    env = environment({"PYTHONWARNINGS": ""})
    with (
        subprocess.Popen(
            [*COMMAND, *arguments], stdout=subprocess.PIPE, stderr=terminal, env=env, text=True
        ) as process,
        open(ours, "rb", buffering=0) as screen,
        ThreadPoolExecutor() as threads,
    ):
        os.close(terminal)
        out, shown = threads.submit(process.communicate), b""
        with suppress(OSError):  # Linux ends a terminal with EIO
            while data := screen.read(4096):
                shown += data
                if midway is not None and b" 10/" in shown:
                    midway, _ = None, midway(process.pid)
        return out.result()[0], shown.decode(), process.returncode


def workers_of(pid: int) -> list[int]:
    listed = subprocess.run(["ps", "-o", "pid=", "--ppid", str(pid)], capture_output=True, text=True, check=True)
    return [int(word) for word in listed.stdout.split()]


@pytest.mark.parametrize("is_killed", [True, pytest.param(False, marks=thorough)], ids=["killed worker", "undisturbed"])
def test_a_pool_gives_the_same_rows_and_shows_progress(loop: tuple[list[str], str], is_killed: bool) -> None:
    def kill_a_worker(pid: int) -> None:
        os.kill(workers_of(pid)[0], signal.SIGKILL)

    out, shown, _ = watched([*loop[0], "--jobs", "2"], kill_a_worker if is_killed else None)
    assert out == loop[1]
    assert re.findall(r"(\d+)/100 captures \[#* *\]", shown) == [str(done) for done in range(101)]
    assert shown.endswith("\r\x1b[K")


def test_a_capture_that_always_kills_its_worker_is_the_only_error() -> None:
    script = (
        "import os\n"
        "from raft_dissect.checks import executors, rows\n"
        "def check(path): return os._exit(1) if path == 'c' else rows.Checked({'path': path})\n"
        "print([(at, one.problem is None) for at, one in sorted(executors.in_pool(check, 'abcdefg', 2))])"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], env=environment(), capture_output=True, text=True, check=False
    )
    assert (done.stdout, done.stderr) == (f"{[(at, at != 2) for at in range(7)]}\n", "")


@pytest.mark.parametrize(("number", "code"), [(signal.SIGINT, 130), pytest.param(signal.SIGKILL, -9, marks=thorough)])
def test_no_worker_outlives_the_command(captures: list[str], number: int, code: int) -> None:
    workers: list[int] = []

    def interrupt(pid: int) -> None:
        workers.extend(workers_of(pid))
        os.kill(pid, number)

    out, shown, found = watched(["audit", "--each", "--jobs", "2", *captures * 4], interrupt)
    assert (len(workers), out, "Traceback" in shown, found) == (2, "", False, code)  # they had the terminal open


@pytest.fixture(scope="module")
def cluster() -> Iterator[Any]:
    """Two worker processes on loopback, without a dashboard."""
    distributed, psutil = pytest.importorskip("distributed"), pytest.importorskip("psutil")
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # the scheduler's own HTTP port may be in use
        started = distributed.LocalCluster(n_workers=2, threads_per_worker=2, host="127.0.0.1", dashboard_address=None)
    with started:
        processes = [psutil.Process(pid) for pid in (os.getpid(), *(value.pid for value in started.workers.values()))]
        listening = {
            connection.laddr.ip
            for process in processes
            for connection in process.net_connections()
            if connection.status == "LISTEN"
        }
        assert listening == {"127.0.0.1"}
        yield started


@thorough
def test_dask_gives_the_same_rows(loop: tuple[list[str], str], cluster: Any) -> None:
    out, shown, _ = watched([*loop[0], "--scheduler", cluster.scheduler_address])
    assert out == loop[1]
    assert "200/100 captures" in shown


def test_dask_survives_a_killed_worker(loop: tuple[list[str], str], cluster: Any) -> None:
    victim = next(worker.pid for worker in cluster.workers.values() if worker.pid)
    out, shown, _ = watched(
        [*loop[0], "--scheduler", cluster.scheduler_address], lambda _: os.kill(victim, signal.SIGKILL)
    )
    assert out == loop[1]
    assert (" 10/100 captures" in shown, os.path.exists(f"/proc/{victim}")) == (True, False)
