"""Finding a member in a restart loop, or one that has forgotten its cluster or lost its data."""

import os
from argparse import Namespace

import pytest

from raft_dissect.capture.detection import servers, sources
from raft_dissect.capture.detection.member_lists import StoredMembers
from raft_dissect.capture.detection.servers import LocalServer, Scan
from raft_dissect.capture.errors import CaptureError
from raft_dissect.commands import local_member
from raft_dissect.commands.exits import usage
from raft_dissect.disk import host
from raft_dissect.values import MemberList
from tests.support.build.directories import local_database, member, write
from tests.support.drive.command import run, run_process

EXITED, RUNNING = (LocalServer(pid, "node", (), None) for pid in (1 << 30, 1))


@pytest.mark.parametrize("first", [[], [EXITED]], ids=["starts", "exits"])
def test_the_search_is_repeated(monkeypatch, tmp_path, first):
    def sources_of(server, ports):
        if server == EXITED:
            raise CaptureError("node", "the process has exited")
        return sources.Sources(server, None, [], ports)

    scans = iter([Scan(first, []), Scan([RUNNING], [])])
    monkeypatch.setattr(servers, "find_servers", lambda: next(scans))
    monkeypatch.setattr(sources, "sources_of", sources_of)
    monkeypatch.setattr("raft_dissect.host.stopped.uses", lambda *_: True)
    monkeypatch.setattr("raft_dissect.disk.host.is_in_use", lambda _: True)
    monkeypatch.setattr(local_member, "_RESCAN_SECONDS", 0)
    options = Namespace(interface=None, process=None, pid=None, port=None, data_dir=str(tmp_path))
    assert local_member.find_member(options, 0).running.server == RUNNING


@pytest.mark.parametrize("is_selected", [False, True])
def test_lxd_with_the_log_of_a_cluster_is_neither_standalone_nor_the_first_member(monkeypatch, tmp_path, is_selected):
    folder = write(tmp_path / "global", {name: data for name, data in member().items() if ".yaml" not in name})
    local_database(tmp_path, [])
    server = LocalServer(os.getpid(), "lxd", (), StoredMembers(tmp_path / "local.db", MemberList(())), folder)
    monkeypatch.setattr(servers, "find_servers", lambda: Scan([server], []))
    monkeypatch.setattr(local_member, "_stopped", lambda _: [])
    done = run("health", *["--data-dir", str(folder)] * is_selected)
    assert done.code == 2
    assert "its Raft log belongs to a cluster" in done.err


@pytest.mark.parametrize("is_wiped", [True, False])
def test_an_empty_data_directory_of_a_product_is_named_if_no_server_runs(monkeypatch, tmp_path, is_wiped):
    for module in (servers, host):
        monkeypatch.setattr(module, "find_servers", lambda: Scan([], []))
    monkeypatch.setattr(host, "_PRODUCT_DIRECTORIES", {str(tmp_path if is_wiped else tmp_path / "absent"): ()})
    monkeypatch.setattr(local_member, "detect", lambda _: usage("no running Raft server found"))
    done = run("health")
    assert (done.code, f"{tmp_path} is empty; check the service's log" in done.err) == (2, is_wiped)


@pytest.mark.parametrize(("role", "is_damaged"), [(2, False), (0, True)], ids=["spare", "voter"])
def test_the_empty_raft_directory_of_a_stopped_lxd_member_is_damaged_only_for_a_voter(tmp_path, role, is_damaged):
    (tmp_path / "global").mkdir()
    local_database(tmp_path, [(1, "10.0.0.1:8443", 0, "a"), (2, "10.0.0.2:8443", role, "b")], "10.0.0.2:8443")
    done = run_process("health", "--data-dir", str(tmp_path / "global"))
    assert (done.code, "server b is not running" in done.out, "damaged" in done.out) == (12, True, is_damaged)
