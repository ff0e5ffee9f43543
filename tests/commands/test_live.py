"""The command `live` with full disks, small rings, changing interfaces and invalid options."""

from __future__ import annotations

import fcntl
import re
import signal
import subprocess
import threading
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support import captures
from tests.support.drive.command import run
from tests.support.drive.live_command import line_with, live
from tests.support.drive.written import read
from tests.support.rig import networks
from tests.support.rig.networks import ip, needs_root, send, veth, wait_for
from tests.support.rig.numbered import numbered, numbers

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = needs_root


@pytest.fixture(autouse=True)
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        yield


def test_kernel_drops_are_reported_in_packets() -> None:
    with live("-i", "lo", "--ring-size", "1") as process:
        send("lo", numbered(20_000))
        line = line_with(process, "dropped")
    assert re.search(r"  dropped: the kernel dropped [\d,]+ packets of lo: its ring buffer was full", line)


def test_a_full_disk_is_reported_at_once(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200k,mode=777", "none", str(tmp_path)], check=True)
    try:
        file = tmp_path / "live.pcapng"
        with live("-i", "lo", "--user", "root", "--write", str(file)) as process:
            send("lo", numbered(3000))
            line = line_with(process, "written")
            process.terminate()
            _, errors = process.communicate()
        problem = f"{file}: No space left on device: no more packets are written; the capture continues"
        assert f"  not_written: {problem}" in line
        assert (process.returncode, errors) == (3, f"raft-dissect: {problem}\n")
    finally:
        subprocess.run(["umount", str(tmp_path)], check=True)


def test_rotation_goes_on_once_a_full_disk_has_room_again(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=3m,mode=777", "none", str(tmp_path)], check=True)
    try:
        other = tmp_path / "other"
        other.write_bytes(bytes(2_900_000))
        writing = ["--write", str(tmp_path / "live.pcapng"), "--rotate-size", "100M"]
        with live("-i", "lo", "--user", "root", *writing) as process:
            send("lo", numbered(3000))
            assert "No space left on device: no packets are written until" in line_with(process, "not_written")
            other.unlink()
            with sending_from(3000) as sent:
                again = line_with(process, "has resumed")
            process.terminate()
            process.communicate()
        first, second = sorted(tmp_path.iterdir())
        before, after = numbers(read(first)), numbers(read(second))
        assert before == list(range(len(before)))
        assert after == list(range(after[0], 3000 + len(sent)))
        missing = after[0] - len(before)
        assert f"  not_written: {second}: writing has resumed; {missing:,} packets are missing" in again
        assert process.returncode == 3
    finally:
        subprocess.run(["umount", str(tmp_path)], check=True)


@contextmanager
def sending_from(first: int) -> Iterator[list[int]]:
    """Send numbered packets at intervals, and yield the numbers that were sent."""
    sent: list[int] = []
    enough = threading.Event()

    def consume_steady() -> None:
        while not enough.wait(0.1):
            sent.append(first + len(sent))
            send("lo", numbered(1, first=sent[-1]))

    thread = threading.Thread(target=consume_steady)
    thread.start()
    try:
        yield sent
    finally:
        enough.set()
        thread.join()


def is_stuck(pid: int) -> bool:
    """Whether a process is blocked writing its output, with no signal pending."""
    return "pipe_write" in Path(f"/proc/{pid}/wchan").read_text()


@pytest.mark.parametrize(("signals", "code"), [([signal.SIGTERM], 0), ([signal.SIGINT, signal.SIGINT], 130)])
def test_signals_end_live_with_a_complete_file_when_its_output_is_not_read(
    signals: list[int], code: int, tmp_path: Path
) -> None:
    file = tmp_path / "live.pcap"
    packets = captures.packets("s3-cowsql-0.22.1.pcap")
    frames = [packet.data for packet in packets if packet.data[12:14] == b"\x08\x00"]  # the others are of ARP
    with live("-i", "lo", "--user", "root", "--write", str(file)) as process:
        assert process.stdout is not None
        fcntl.fcntl(process.stdout, fcntl.F_SETPIPE_SZ, 4096)
        send("lo", frames)
        for number in signals:
            wait_for(lambda: is_stuck(process.pid))
            process.send_signal(number)
        assert process.wait(60) == code
    assert [packet.data for packet in read(file)] == frames


def test_removed_interfaces_are_reported_with_their_own_times() -> None:
    """There is no earlier packet whose time could be used."""
    veth()
    with live("-i", "v*") as process:
        begun = time.time()
        ip("link delete v0")
        output, _ = process.communicate()
        ended = time.time()
    found = re.findall(r"(?m)^(\S+)  interface_gone: (v.) is gone", output)
    assert sorted(name for _, name in found) == ["v0", "v1"]
    clocks = [time.strftime("%H:%M:%S", time.gmtime(second)) for second in range(int(begun), int(ended) + 1)]
    assert {moment.partition(".")[0] for moment, _ in found} <= set(clocks)


def test_interfaces_that_do_not_exist_yet_are_awaited() -> None:
    begun_ns = time.time_ns()
    done = run("live", "-i", "w*", "--json", "--for", "0.5")
    assert done.err == "raft-dissect: w*: no matching interface yet; waiting for one to appear\n"
    (summary,) = done.records
    assert (done.code, summary["event"]) == (0, "summary")
    assert begun_ns < summary["time_ns"] < time.time_ns()


@pytest.mark.parametrize("number", ["0", "x"])
def test_an_invalid_number_of_files_is_rejected(number: str, tmp_path: Path) -> None:
    rotation = ["--write", str(tmp_path / "live.pcapng"), "--rotate-size", "1M", "--rotate-files", number]
    done = run("live", "-i", "lo", "--user", "root", *rotation)
    assert done.code == 2
    assert done.err.splitlines()[-1].endswith(
        f"error: argument --rotate-files: not a positive number of files: {number}"
    )
    assert not list(tmp_path.iterdir())
