"""`live --process` from the user's side: a private output file, and clear errors where it cannot work."""

from __future__ import annotations

import os
import pwd
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from scapy.utils import rdpcap

from tests.support.build.plaintext import HEARTBEAT, HELLO
from tests.support.drive.command import COMMAND, environment, run, run_process
from tests.support.drive.live_command import line_with, live
from tests.support.drive.written import tshark
from tests.support.rig import networks
from tests.support.rig.live_watching import shared_folder
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair

if TYPE_CHECKING:
    from collections.abc import Sequence


@needs_root
def test_the_output_file_is_private_and_names_its_processes() -> None:
    with networks.new_namespace(), shared_folder() as folder, process_pair() as both:
        file = folder / "clear.pcapng"
        process_id, name = int(both.connecting), Path(f"/proc/{both.connecting}/comm").read_text()[:-1]
        with live("--process", both.connecting, "--write", str(file)) as process:
            both.send(HELLO, HEARTBEAT)
            assert "server 7 connected to" in line_with(process, "connected")
            both.close()
            process.wait(timeout=60)
        status = file.stat()
        messages = run("messages", "--json", str(file)).records
        reported = {(packet.sniffed_on, packet.process_information["proc"]["id"]) for packet in rdpcap(str(file))}
        shown = tshark(file, "frame.interface_name")
    assert (status.st_uid, status.st_mode & 0o777) == (pwd.getpwnam("nobody").pw_uid, 0o600)
    assert [(each["message"], each["term"]) for each in messages] == [("AppendEntries", 3)]
    assert reported == {(f"{name}[{process_id}]", process_id)}
    assert {interface for (interface,) in shown} == {f"{name}[{process_id}]"}, "also for who does not know processes"


@needs_root
def test_live_does_not_preempt_the_servers_but_keeps_its_share_of_the_cpu() -> None:
    with live("--process", str(os.getpid())) as process:
        assert os.sched_getscheduler(process.pid) == os.SCHED_BATCH
        assert os.getpriority(os.PRIO_PROCESS, process.pid) == os.getpriority(os.PRIO_PROCESS, 0)


@needs_root
@pytest.mark.parametrize(
    ("before", "missing"),
    [
        (["unshare", "--pid", "--fork", "--mount-proc"], "on the host, not in a container"),
        (["setpriv", "--bounding-set=-bpf,-perfmon,-sys_admin"], "root lacks one of CAP_BPF, CAP_PERFMON"),
    ],
)
def test_one_line_says_what_is_missing_and_what_works_without_it(before: Sequence[str], missing: str) -> None:
    command = [*before, *COMMAND, "live", "--process", "lxd"]
    done = subprocess.run(command, capture_output=True, text=True, env=environment(), check=False)
    (line,) = done.stderr.splitlines()
    assert done.returncode == 4
    assert missing in line
    assert "`raft-dissect report` estimates the leader" in line


@needs_root
def test_an_unmatched_process_name_is_the_reason_for_an_unknown_state() -> None:
    done = run_process("health", "--process", f"none{os.getpid()}", "--for", "0.1")
    assert done.code == 12
    assert "no such process has run" in done.err


@needs_root
@pytest.mark.parametrize(
    ("traffic", "reason"),
    [((), "has exchanged no TCP data"), ((b"GET / HTTP/1.0\r\n\r\n",), "without TLS"), ((HELLO, HEARTBEAT), None)],
)
def test_live_says_why_a_process_may_have_yielded_nothing(traffic: Sequence[bytes], reason: str | None) -> None:
    with networks.new_namespace(), process_pair() as both, live("--process", both.connecting) as process:
        both.send(*traffic)
        process.terminate()
        _, errors = process.communicate(timeout=60)
    assert reason in errors if reason else errors == "", errors
