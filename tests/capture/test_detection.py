"""Finding the local server, its ports, interfaces and member list. Detection sees only the processes of the test."""

from __future__ import annotations

import os
import sqlite3
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.capture.detection import SelectionError, detect_sources
from raft_dissect.capture.errors import CaptureError
from raft_dissect.values import Member
from tests.support.rig import networks
from tests.support.rig.lookalikes import lookalike
from tests.support.rig.networks import ip, needs_root

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    Start = Callable[..., int]

pytestmark = needs_root

OWN = ("10.0.0.1", 9000)
PEERS = ("10.0.0.2:9000", "10.0.0.3:9000")


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Starts processes on a host with 10.0.0.1 and fd00::1 on `v0`, and 10.1.0.1 on `w0`."""
    pids: list[int] = []
    for module in ("detection.servers", "processes.finding"):
        monkeypatch.setattr(f"raft_dissect.capture.{module}.other_processes", lambda: pids)

    def started(name: str, **details: Any) -> int:
        pids.append(stack.enter_context(lookalike(name, **details)))
        return pids[-1]

    with networks.new_namespace(), ExitStack() as stack:
        networks.veth("v0", "v1")
        networks.veth("w0", "w1")
        for address in ("10.0.0.1/24 dev v0", "fd00::1/64 dev v0 nodad", "10.1.0.1/24 dev w0"):
            ip(f"address add {address}")
        yield started


def raft_directory(path: Path, addresses: Sequence[str] = ("10.0.0.1:9000", *PEERS)) -> Path:
    """Create a directory as go-dqlite does, and return its open segment."""
    path.mkdir(parents=True, exist_ok=True)
    for name in ("metadata1", "open-1"):
        (path / name).touch()
    if addresses:
        members = (f"- ID: {id_}\n  Address: '{at}'\n  Role: 0\n" for id_, at in enumerate(addresses, 1))
        (path / "cluster.yaml").write_text("".join(members))
    return path / "open-1"


def lxd_directory(path: Path, rows: Sequence[tuple[int, str, int, str]]) -> Path:
    """Create the database directory of LXD or Incus, and return its local.db."""
    raft_directory(path / "global", ())
    with closing(sqlite3.connect(path / "local.db")) as database, database:
        database.execute("CREATE TABLE config (key, value)")
        database.execute("CREATE TABLE raft_nodes (id INTEGER PRIMARY KEY, address TEXT UNIQUE, role INT, name TEXT)")
        database.executemany("INSERT INTO raft_nodes VALUES (?, ?, ?, ?)", rows)
    return path / "local.db"


def test_a_program_of_any_name_is_found_by_its_raft_directory(start: Start, tmp_path: Path) -> None:
    start("nginx", listen=[("0.0.0.0", 80)])
    pid = start("shop", files=[raft_directory(tmp_path)], listen=[OWN, ("0.0.0.0", 8080)])
    found = detect_sources()
    assert (found.server.pid, found.namespace, found.interfaces, found.ports) == (pid, None, ["v0"], [9000])
    assert found.describe() == f"shop (PID {pid}), port 9000, interface v0, 3 members in {tmp_path}/cluster.yaml"


@pytest.mark.parametrize("spares", [0, 250])
def test_lxd_is_distinguished_from_its_helpers_and_its_members_have_names(
    spares: int, start: Start, tmp_path: Path
) -> None:
    """Many members need several pages."""
    rows = [(1, "10.0.0.1:8443", 0, "alpha"), (2, "10.0.0.2:8443", 1, "beta")]
    rows += [(3 + n, f"10.0.0.{3 + n}:8443", 2, f"spare-{n}") for n in range(spares)]
    start("lxd", listen=[("0.0.0.0", 80)], arguments=["forkproxy"])
    pid = start("lxd", files=[lxd_directory(tmp_path, rows)], listen=[("0.0.0.0", 8443), ("0.0.0.0", 8444)])
    found = detect_sources()
    assert (found.server.pid, found.interfaces, found.ports) == (pid, ["v0"], [8443])
    assert found.members is not None
    roles = ("voter", "standby", "spare")
    assert found.members.members == tuple(Member(at, roles[role], id_, name) for id_, at, role, name in rows)


def test_lxd_without_a_cluster_is_not_selected(start: Start, tmp_path: Path) -> None:
    pid = start("lxd", files=[lxd_directory(tmp_path / "lxd", [])], listen=[("0.0.0.0", 8443)])
    with pytest.raises(SelectionError, match=rf"no running Raft server .*lxd \(PID {pid}\) is not clustered"):
        detect_sources()
    start("shop", files=[raft_directory(tmp_path / "shop")], listen=[OWN])
    assert detect_sources().server.name == "shop"


@pytest.mark.parametrize(
    ("name", "option", "below"), [("k8s-dqlite", "--storage-dir={}", ""), ("microovnd", "--state-dir {}", "database")]
)
def test_a_server_without_open_files_is_found_by_its_arguments(
    name: str, option: str, below: str, start: Start, tmp_path: Path
) -> None:
    raft_directory(tmp_path / below)
    start(name, listen=[OWN], arguments=option.format(tmp_path).split())
    assert f"3 members in {tmp_path / below}/cluster.yaml" in detect_sources().describe()


def test_a_server_without_open_files_or_a_member_list_is_found_by_its_own_address(start: Start, tmp_path: Path) -> None:
    (tmp_path / "info.yaml").write_text(f"Address: {OWN[0]}:{OWN[1]}\nID: 7\n")
    (tmp_path / "cluster.yaml").touch()
    start("k8s-dqlite", listen=[OWN], arguments=[f"--storage-dir={tmp_path}"])
    assert str(detect_sources().server.directory) == str(tmp_path)


def test_a_juju_controller_is_distinguished_from_an_agent_under_their_own_root(start: Start, tmp_path: Path) -> None:
    raft_directory(tmp_path / "var/lib/juju/dqlite")
    start("jujuagentd", listen=[("127.0.0.1", 6060)], root=tmp_path)
    pid = start("jujuagentd", listen=[OWN], root=tmp_path)
    assert detect_sources().server.pid == pid


def test_open_files_are_resolved_below_the_root_of_the_process(start: Start, tmp_path: Path) -> None:
    start("shop", files=[raft_directory(tmp_path / "srv")], listen=[OWN], root=tmp_path)
    assert "3 members in /srv/cluster.yaml" in detect_sources().describe()


@pytest.mark.parametrize(
    ("peers", "interfaces", "ports"),
    [
        (["10.0.0.2:9000", "10.1.0.3:9003"], ["v0", "w0"], [9000, 9003]),
        (["[fd00::2]:9000"], ["v0"], [9000]),
        (["10.0.0.1:9001"], ["lo"], [9000, 9001]),
        (["10.0.0.2:9000", "192.0.2.1:9000"], ["any"], [9000]),
        (["db-2.invalid:9000"], ["any"], [9000]),
        ([], ["any"], [9000]),
    ],
)
def test_interfaces_are_those_that_lead_to_the_members(
    peers: list[str], interfaces: list[str], ports: list[int], start: Start, tmp_path: Path
) -> None:
    start("shop", files=[raft_directory(tmp_path, ["10.0.0.1:9000", *peers])], listen=[("0.0.0.0", 9000)])
    found = detect_sources()
    assert (found.interfaces, found.ports) == (interfaces, ports)


@pytest.mark.parametrize(
    ("own", "peer", "setting"),
    [
        ("0.0.0.0", "10.0.0.2", "neigh add 10.0.0.2 lladdr 02:00:00:00:00:09 dev w0 nud stale"),
        ("0.0.0.0", "10.9.0.2", "route add 10.9.0.0/24 nexthop via 10.0.0.254 nexthop via 10.1.0.254"),
        ("10.1.0.1", "10.9.0.2", "route add 10.9.0.0/24 via 10.0.0.254"),
    ],
    ids=["ARP on both", "multipath", "own address"],
)
def test_interfaces_on_which_a_peer_may_only_arrive_are_captured_too(own, peer, setting, start, tmp_path):
    start("shop", files=[raft_directory(tmp_path, ["10.1.0.1:9000", f"{peer}:9000"])], listen=[(own, 9000)])
    networks.ip(setting)
    assert detect_sources().interfaces == ["v0", "w0"]


@pytest.mark.parametrize(("peer_port", "ports"), [(9000, [9000]), (9002, None)])
def test_without_a_member_list_the_connections_show_the_peers(
    peer_port: int, ports: list[int] | None, start: Start, tmp_path: Path
) -> None:
    start("shop", files=[raft_directory(tmp_path, ())], listen=[OWN], connect=[("10.1.0.2", peer_port)])
    found = detect_sources()
    assert (found.interfaces, found.ports, found.members) == (["v0", "w0"], ports, None)


def test_interfaces_are_looked_up_in_the_network_namespace_of_the_server(start: Start, tmp_path: Path) -> None:
    pid = start("shop", files=[raft_directory(tmp_path)], listen=[OWN])
    with networks.new_namespace():
        before = os.readlink("/proc/thread-self/ns/net")
        found = detect_sources()
        assert os.readlink("/proc/thread-self/ns/net") == before
    assert (found.namespace, found.interfaces) == (pid, ["v0"])


def test_a_port_or_a_pid_selects_one_of_several_servers(start: Start, tmp_path: Path) -> None:
    places = [("shop", "10.0.0.1", 9000), ("shop", "10.1.0.1", 9000), ("microcephd", "10.0.0.1", 7443)]
    first, second, third = (
        start(name, files=[raft_directory(tmp_path / f"{host}-{port}", [f"{host}:{port}"])], listen=[(host, port)])
        for name, host, port in places
    )
    with pytest.raises(SelectionError, match="found 3 servers") as raised:
        detect_sources()
    options = [" ".join(choice.split()[:2]) for choice in raised.value.choices]
    assert options == [f"--pid {first}", f"--pid {second}", "--port 7443"]
    assert detect_sources(ports=[7443]).server.pid == third
    assert detect_sources(second).server.pid == second
    with pytest.raises(SelectionError, match="no server listens on that port"):
        detect_sources(ports=[1])


def test_a_pid_selects_a_server_that_is_not_recognised(start: Start) -> None:
    server, other = start("static", listen=[OWN]), start("sleep")
    with pytest.raises(SelectionError, match="no running Raft server"):
        detect_sources()
    assert detect_sources(server).ports == [9000]
    with pytest.raises(CaptureError, match="listens on no TCP port"):
        detect_sources(other)
    with pytest.raises(CaptureError, match="no such process"):
        detect_sources(1 << 30)


@pytest.mark.parametrize(
    ("create", "problem"),
    [
        (os.mkfifo, "not a regular file"),
        (lambda path: path.symlink_to("metadata1"), "not a regular file"),
        (lambda path: path.write_text("- ID: 0\n  Address: 10.0.0.2:9000\n  Role: 0\n"), "has not joined yet"),
        (lambda path: path.write_bytes(bytes(2 << 20)), "larger than 1 MiB"),
    ],
)
def test_an_unusable_member_list_is_ignored_with_the_reason(
    create: Callable[[Path], object], problem: str, start: Start, tmp_path: Path
) -> None:
    start("shop", files=[raft_directory(tmp_path, ())], listen=[OWN])
    create(tmp_path / "cluster.yaml")
    found = detect_sources()
    assert (found.members, found.ports) == (None, [9000])
    assert problem in found.describe()


@pytest.mark.parametrize("size", [0, 100, 4096, 9000])
def test_a_truncated_local_database_is_ignored(size: int, start: Start, tmp_path: Path) -> None:
    database = lxd_directory(tmp_path, [(1, "10.0.0.1:9000", 0, "alpha")])
    os.truncate(database, size)
    start("incusd", files=[database], listen=[OWN])
    assert f"ignored {database}" in detect_sources().describe()
