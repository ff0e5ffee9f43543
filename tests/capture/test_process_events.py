"""Process events of real processes: start, exit and failed connection attempts, live and from the written file."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture.processes import open_processes
from raft_dissect.capture.writer import CaptureWriter, Rotation
from raft_dissect.dissection import Dissection
from raft_dissect.live.recording import Recording
from raft_dissect.tls.joined import open_both
from raft_dissect.values import Endpoint, ProcessEvent
from tests.support.build.plaintext import HEARTBEAT, HELLO
from tests.support.drive.written import read, tshark
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.proxying import process_pair
from tests.support.rig.scripted import server

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from raft_dissect.capture.capturing import Capturing

pytestmark = needs_root

OWN, SILENT, BLACKHOLE, PROHIBITED, NO_ROUTE = "10.1.0.1", "10.1.0.2", "10.2.0.1", "10.3.0.1", "10.4.0.1"
CLOSED_PORT = 1


@pytest.fixture(autouse=True)
def _namespace() -> Iterator[None]:
    with networks.new_namespace():
        networks.veth()
        networks.ip(f"address add {OWN}/24 dev v0")
        networks.ip(f"neighbour add {SILENT} lladdr 02:00:00:00:00:09 dev v0")
        networks.ip(f"route add blackhole {BLACKHOLE}")
        networks.ip(f"route add prohibit {PROHIBITED}")
        yield


def process_events(dissection: Dissection) -> list[ProcessEvent]:
    return [event for event in dissection if isinstance(event, ProcessEvent)]


def finish(capture: Capturing) -> list[ProcessEvent]:
    capture.stop()
    return process_events(Dissection(capture))


def failures(*statements: str) -> list[tuple[Endpoint | None, str | None]]:
    with server(f"listen({OWN!r})") as process, open_processes([process.pid]) as capture:
        process.do(*statements)
        return [(event.peer, event.error) for event in finish(capture) if event.kind == "connect_failed"]


def test_a_killed_process_has_its_address_and_the_time_of_its_exit() -> None:
    with server("local = socket.create_server(('127.0.0.1', 0))", f"listen({OWN!r})") as process:
        with open_processes([process.pid]) as capture:
            before = time.time_ns()
            process.kill()
            after = time.time_ns()
            attached, exited = finish(capture)
        assert [(event.kind, event.hosts) for event in (attached, exited)] == [("attached", (OWN,)), ("exited", (OWN,))]
        assert attached.time_ns < before <= exited.time_ns <= after
        assert not exited.is_followed


def test_a_restart_is_recorded_but_not_a_helper_process_of_the_same_name(tmp_path: Path) -> None:
    program = tmp_path / f"server{os.getpid()}"
    program.symlink_to(os.path.realpath(sys.executable))
    with open_processes([program.name]) as capture:
        with server(f"dial({OWN!r}, {CLOSED_PORT})", program=str(program)):
            pass
        with server(f"listen({OWN!r})", program=str(program)):
            pass
        started, exited = finish(capture)
        assert [(event.kind, event.hosts) for event in (started, exited)] == [("started", (OWN,)), ("exited", (OWN,))]
        assert exited.is_followed


def test_a_process_on_the_wildcard_address_is_located_by_its_first_connection() -> None:
    with server("listen('')") as process, open_processes([process.pid]) as capture:
        process.do(f"dial({OWN!r}, listener.getsockname()[1])")
        assert [(event.kind, event.hosts) for event in finish(capture)] == [("attached", ()), ("attached", (OWN,))]


def test_a_process_that_starts_to_use_another_address_is_located_again() -> None:
    networks.ip("address add 10.1.0.7/24 dev v0")
    with server(f"listen({OWN!r})") as process, open_processes([process.pid]) as capture:
        process.do(f"held = socket.create_connection(({OWN!r}, listener.getsockname()[1]), 5, ('10.1.0.7', 0))")
        process.do("held.getsockname()")
        assert [event.hosts for event in finish(capture)] == [(OWN,), (OWN, "10.1.0.7")]


def test_failed_connection_attempts_have_their_peer_and_error() -> None:
    errors = {OWN: "refused", BLACKHOLE: "unreachable", NO_ROUTE: "unreachable", PROHIBITED: "prohibited"}
    errors[SILENT] = "timeout"
    found = failures(*(f"dial({host!r}, {CLOSED_PORT}, 1)" for host in errors))
    assert found == [(Endpoint(host, CLOSED_PORT), error) for host, error in errors.items()]


def test_attempts_that_succeed_or_are_cancelled_and_udp_are_no_failures() -> None:
    assert not failures(
        f"held = socket.create_connection(({OWN!r}, listener.getsockname()[1]), 5)",
        "import time; time.sleep(1); held.close()",
        f"dial({SILENT!r}, {CLOSED_PORT}, 0)",
        f"dial({NO_ROUTE!r}, 53, kind=socket.SOCK_DGRAM)",
    )


@pytest.mark.parametrize(("port", "per_interval"), [("1", 1), ("number + 1", 32)])
def test_the_rate_of_failures_is_bounded(port: str, per_interval: int) -> None:
    begin = time.monotonic()
    found = failures(f"for number in range(1000): dial({BLACKHOLE!r}, {port})")
    assert per_interval <= len(found) <= per_interval * (1 + (time.monotonic() - begin) / 0.5)


@pytest.mark.parametrize("interface", [None, "lo", "any"])
def test_the_written_file_has_the_same_events_and_lasts_as_long(tmp_path: Path, interface: str | None) -> None:
    file = tmp_path / "inside.pcapng"
    with process_pair() as both, server(f"listen({OWN!r})") as process:
        pids = [both.connecting, process.pid]
        capture = open_processes(pids) if interface is None else open_both([interface], pids)
        both.send(HELLO, HEARTBEAT)
        process.do(f"dial({BLACKHOLE!r}, {CLOSED_PORT})")
        both.close()
        time.sleep(0.3)
        stopped_ns = time.time_ns()
        capture.stop()
        live = Dissection(Recording(capture, CaptureWriter(str(file), capture)))
        recorded = [event._replace(place=event.place._replace(file=0)) for event in process_events(live)]
    stored = Dissection(file)
    assert [event.kind for event in recorded if event.hosts != ("127.0.0.1",)][-1] == "connect_failed"
    assert "exited" in {event.kind for event in recorded}
    assert process_events(stored) == recorded
    assert stored.statistics.last_ns == live.statistics.last_ns
    assert (stored.statistics.last_ns or 0) >= stopped_ns
    frames = [str(packet.frame) for packet in read(file)]
    assert [number for (number,) in tshark(file, "frame.number")] == frames
    lines = subprocess.run(["tcpdump", "-nr", "-"], input=file.read_bytes(), capture_output=True, check=True).stdout
    assert len(lines.splitlines()) == len(frames)


def test_each_file_of_a_rotation_names_the_running_process(tmp_path: Path) -> None:
    with server(f"listen({OWN!r})") as process:
        capture = open_processes([process.pid])
        recording = Recording(capture, CaptureWriter(str(tmp_path / "part.pcapng"), capture, Rotation(size=500)))
        process.do(f"for port in range(1, 11): dial({BLACKHOLE!r}, port)")
        recording.close()
    parts = [process_events(Dissection(file)) for file in sorted(tmp_path.iterdir())]
    assert len(parts) > 1
    assert {(events[0].kind, events[0].hosts) for events in parts} == {("attached", (OWN,))}
    assert [event.peer.port for events in parts for event in events if event.peer] == list(range(1, 11))
