"""A detected server is followed across restarts, and no other process of its name is."""

from __future__ import annotations

import os
import sys
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

from raft_dissect.capture.detection import detect_sources
from raft_dissect.capture.processes import succession
from raft_dissect.capture.processes.program import Program
from raft_dissect.tls.joined import open_both
from raft_dissect.values import ProcessEvent
from tests.support.rig import networks
from tests.support.rig.networks import needs_root
from tests.support.rig.scripted import server

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from tests.support.rig.scripted import Server

pytestmark = needs_root

OWN, OTHER, PORT = "10.1.0.1", "10.1.0.2", 9000


class Host:
    """Starts processes of one program. Each dials a closed port of its own, which identifies it in the events."""

    def __init__(self, program: Path, stack: ExitStack) -> None:
        self.program, self._stack = program, stack
        self.log: list[str] = []

    def start(self, host: str = "", port: int = PORT, *, dials: int = 1, before: str = "pass") -> Server:
        statements = before, f"listen({host!r}, {port})", f"dial('127.0.0.1', {dials})"
        return self._stack.enter_context(server(*statements, program=str(self.program)))

    def follow(self, process: Server) -> None:
        sources = detect_sources(int(process.pid))
        self._capture = open_both(["lo"], sources.followed(self.log.append), ring_size=4 << 20)
        self._stack.enter_context(self._capture)

    def read_until(self, condition: Callable[[], bool]) -> None:
        next(None for _ in self._capture.blocks() if condition())

    def events(self) -> list[str | int]:
        """The exits, the starts and the dialled ports."""
        self._capture.stop()
        events = (item for item in self._capture.blocks() if isinstance(item, ProcessEvent))
        return [event.kind if event.peer is None else event.peer.port for event in events if event.kind != "attached"]


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    monkeypatch.setattr("raft_dissect.capture.detection.servers.other_processes", list)
    monkeypatch.setattr("raft_dissect.capture.detection.sources.program_of", lambda _: program.name)
    program = tmp_path / f"next{os.getpid()}"
    program.symlink_to(os.path.realpath(sys.executable))
    with networks.new_namespace(), ExitStack() as stack:
        for address in (OWN, OTHER):
            networks.ip(f"address add {address}/32 dev lo")
        yield Host(program, stack)


@pytest.mark.parametrize("may_unfollow", [True, False])
def test_a_server_in_another_network_namespace_is_not_followed(
    may_unfollow: bool, host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Before Linux 5.19, a process without root may be unable to change the set of traced processes."""
    if not may_unfollow:
        monkeypatch.setattr(Program, "unfollow", lambda *_: False)
    first = host.start()
    host.follow(first)
    with networks.new_namespace():
        host.start(dials=2)
    first.kill()
    with networks.new_namespace():
        host.start(dials=3)
    host.start(dials=4)
    assert host.events() == ["exited", "started", 4]


@pytest.mark.parametrize(("other_host", "other_port"), [(OWN, PORT + 1), (OTHER, PORT)])
def test_of_two_servers_with_one_name_the_selected_one_is_followed(
    other_host: str, other_port: int, host: Host
) -> None:
    first, other = host.start(OWN), host.start(other_host, other_port)
    host.follow(first)
    first.kill()
    other.kill()
    host.start(other_host, other_port, dials=2)
    second = host.start(OWN, dials=3)
    second.kill()
    third = host.start(OWN, dials=4)
    assert host.events() == ["exited", "started", 3, "exited", "started", 4]
    assert [line.removeprefix(host.program.name) for line in host.log[-2:]] == [
        f" (PID {second.pid}) has exited; waiting for it to restart",
        f" has restarted; following PID {third.pid}",
    ]


def test_calls_of_the_successor_before_it_binds_its_address_are_kept(host: Host) -> None:
    first = host.start()
    host.follow(first)
    first.kill()
    host.start(dials=3, before=f"listen({OWN!r}); dial('127.0.0.1', 2)")
    assert host.events() == ["exited", "started", 2, 3]


def test_a_successor_that_binds_before_its_predecessor_exits_is_followed(host: Host) -> None:
    first = host.start()
    host.follow(first)
    first.do("listener.close()")
    second = host.start(dials=2)
    first.kill()
    second.do("dial('127.0.0.1', 3)")
    assert host.events() == ["exited", "started", 2, 3]


def test_a_server_that_renames_itself_is_followed(host: Host) -> None:
    rename = "open('/proc/self/comm', 'w').write('renamed')"
    first = host.start(before=rename)
    host.follow(first)
    first.kill()
    host.start(dials=2, before=rename)
    assert host.events() == ["exited", "started", 2]


def test_the_successor_is_found_if_proc_hides_it(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    first = host.start()
    host.follow(first)
    monkeypatch.setattr(succession, "network_id", lambda _: None)
    with networks.new_namespace():
        host.start(dials=2)
    first.kill()
    host.start(dials=3)
    assert host.events() == ["exited", "started", 3]


def test_a_hidden_server_with_the_same_address_in_another_namespace_is_no_successor(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = host.start(OWN)
    host.follow(first)
    monkeypatch.setattr(succession, "network_id", lambda _: None)
    first.kill()
    with networks.new_namespace():
        networks.ip(f"address add {OWN}/32 dev lo")
        host.start(OWN, dials=2)
    assert host.events() == ["exited"]


def test_a_successor_that_cannot_be_traced_causes_a_warning(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(succession, "_CHECK_SECONDS", 0.0)
    first = host.start()
    host.follow(first)
    first.kill()
    with server(f"listen('', {PORT})"):
        host.read_until(lambda: len(host.log) == 2)
    assert "the new process is not traced" in host.log[1]
