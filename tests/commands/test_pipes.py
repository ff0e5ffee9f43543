"""Every input can be a pipe, or is refused with the reason."""

from __future__ import annotations

import os
import shutil
import threading
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

from raft_dissect.tls.keylog import KeyLog
from tests.support.drive.command import run, run_process
from tests.support.paths import PCAPS, SITUATIONS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    Piped = Callable[[Path], str]

needs_tshark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark, which decrypts, is not installed")
CAPTURE = SITUATIONS / "handover.pcap"
TLS, KEYS = PCAPS / "tls13-cowsql-0.22.1.pcap", PCAPS / "tls13-cowsql-0.22.1.keys"


@pytest.fixture
def piped() -> Iterator[Piped]:
    """A function that is to a file what `<(cat FILE)` is in the shell."""
    started = []

    def feed(writer: int, content: bytes) -> None:
        with suppress(BrokenPipeError), open(writer, "wb") as file:
            file.write(content)

    def substitute(path: Path) -> str:
        reader, writer = os.pipe()
        started.append((reader, threading.Thread(target=feed, args=(writer, path.read_bytes()))))
        started[-1][1].start()
        return f"/dev/fd/{reader}"

    yield substitute
    for reader, thread in started:
        os.close(reader)
        thread.join()


@pytest.mark.parametrize("line", ["report", "health", "health --each", "events", "audit", "ladder --from 0", "sql"])
def test_a_capture_in_a_pipe_reads_like_the_file(line: str, piped: Piped) -> None:
    command, pipe = line.split(), piped(CAPTURE)
    expected, found = run(*command, str(CAPTURE)), run(*command, pipe)
    assert found.code == expected.code
    assert found.out.replace(pipe, "").split() == expected.out.replace(str(CAPTURE), "").split()


def test_a_time_of_day_does_not_consume_the_pipe(piped: Piped) -> None:
    """To find the day of a time that precedes the capture, a file is read twice."""
    expected, found = (run("messages", "--json", "--to", "00:00:01", path) for path in (str(CAPTURE), piped(CAPTURE)))
    assert [record["frame"] for record in found.records] == [record["frame"] for record in expected.records] != []


def test_a_member_list_in_a_pipe_reads_like_the_file(piped: Piped) -> None:
    members, capture = TEST_DATA / "members" / "cluster.yaml", str(TEST_DATA / "members" / "go-dqlite.pcap.xz")
    assert run("health", "--members", piped(members), capture) == run("health", "--members", str(members), capture)


@needs_tshark
def test_a_key_log_in_a_pipe_reads_like_the_file(piped: Piped) -> None:
    found = run("messages", "--tls-keys", piped(KEYS), str(TLS))
    assert "AppendEntries" in found.out
    assert found == run("messages", "--tls-keys", str(KEYS), str(TLS))


def test_a_growing_key_log_can_be_a_fifo_that_stays_open(tmp_path: Path) -> None:
    fifo = tmp_path / "keys"
    os.mkfifo(fifo)
    with open(fifo, "r+b", buffering=0) as writer:
        writer.write(f"CLIENT_RANDOM {'11' * 32} {'aa' * 48}\n".encode())
        log = KeyLog(str(fifo), grows=True)
        assert len(log.secrets) == 1
        writer.write(f"CLIENT_RANDOM {'22' * 32} {'bb' * 48}\n".encode())
        log.refresh()
        log.close()
    assert log.secrets.is_complete(b"\x22" * 32)


def test_what_is_read_more_than_once_cannot_be_a_pipe(piped: Piped, tmp_path: Path) -> None:
    for done in (
        run("anonymize", piped(CAPTURE), str(tmp_path / "out.pcap")),
        run("health", "--each", "--tls-keys", piped(KEYS), str(TLS), str(TLS)),
    ):
        assert done.code == 2
        assert "must be a file and not a pipe" in done.err


def test_a_dash_is_standard_input_for_a_member_list_too() -> None:
    members, capture = TEST_DATA / "members" / "cluster.yaml", str(TEST_DATA / "members" / "go-dqlite.pcap.xz")
    found = run_process("health", "--members", "-", capture, stdin=members.read_bytes())
    assert found == run("health", "--members", str(members), capture)


def test_two_inputs_cannot_share_a_pipe() -> None:
    done = run_process("health", "--members", "/dev/stdin", "-", stdin=b"")
    assert (done.code, "the same pipe" in done.err) == (2, True)


def test_an_unreadable_file_beside_a_pipe_is_the_one_that_is_reported(piped: Piped) -> None:
    pipe = piped(CAPTURE)
    done = run("report", pipe, "missing.pcap")
    assert "missing.pcap: there is no such file" in done.err
    assert pipe not in done.err


def test_merging_a_pipe_says_that_its_clock_is_not_corrected(piped: Piped) -> None:
    first, second = (SITUATIONS / f"clocks-differ.{name}.pcap" for name in ("a", "b-3s-ahead"))
    assert "clock is not corrected" in run("report", str(first), piped(second)).err
