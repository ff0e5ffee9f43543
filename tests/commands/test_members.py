"""The option `--members`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect import CaptureError, analyze
from tests.support.drive.command import run
from tests.support.drive.live_command import line_with, live
from tests.support.drive.written import read
from tests.support.paths import TEST_DATA
from tests.support.rig.networks import needs_root, new_namespace, send

if TYPE_CHECKING:
    from pathlib import Path

CAPTURE = TEST_DATA / "members" / "go-dqlite.pcap.xz"
"""10.55.0.1 leads, and 10.55.0.2 is cut off."""


@pytest.fixture
def members(tmp_path: Path) -> str:
    path = tmp_path / "members.csv"
    names = ("alpha", "bravo", "charlie")
    path.write_text("".join(f"{name},https://10.55.0.{host}:9000,database\n" for host, name in enumerate(names, 1)))
    return str(path)


@pytest.mark.parametrize("command", ["report", "health", "events"])
def test_names_label_servers(command: str, members: str) -> None:
    assert "bravo" in run(command, "--members", members, str(CAPTURE)).out


@pytest.mark.parametrize("server", ["10.55.0.2", "10.55.0.2:9000"])
def test_explicit_name_wins(server: str, members: str) -> None:
    out = run("report", "--name", f"{server}=mine", "--members", members, str(CAPTURE)).out
    assert "mine" in out
    assert "alpha" in out
    assert "bravo" not in out


def test_server_is_selected_by_its_name(members: str) -> None:
    by_name, by_host = (
        run("events", "--members", members, "--server", server, str(CAPTURE)) for server in ("bravo", "10.55.0.2")
    )
    assert by_name == by_host
    assert "bravo" in by_name.out


@needs_root
def test_names_label_servers_in_live(members: str) -> None:
    with new_namespace(), live("-i", "lo", "--members", members) as process:
        send("lo", [packet.data for packet in read(CAPTURE)[:200]])
        assert "alpha" in line_with(process, "is leader")


@pytest.mark.parametrize("command", ["report", "health", "events", "live"])
def test_missing_file_is_one_line_and_exit_code_3(command: str, tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    source = ("-i", "no-such-device") if command == "live" else (str(CAPTURE),)
    error = f"raft-dissect: {path}: cannot read the member list: No such file or directory\n"
    assert run(command, "--members", str(path), *source) == ("", error, 3)


def test_analyze_rejects_an_invalid_member_list() -> None:
    with pytest.raises(CaptureError, match="invalid member list"):
        analyze(CAPTURE, members=CAPTURE)
