"""A server has the same name in every command."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pytest

from raft_dissect import Dissection
from raft_dissect.live.lines import TextLines
from raft_dissect.live.loop import Loop
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

if TYPE_CHECKING:
    from pathlib import Path

DQLITE = str(TEST_DATA / "members" / "go-dqlite.pcap.xz")
"""Starts mid-connection. 10.55.0.1 leads; 10.55.0.2 is cut off, and reveals its id when it requests pre-votes."""
ID = "16257132885886813258"
LXD = str(TEST_DATA / "situations" / "lxd-leader-killed.pcapng.xz")
"""Server 1, at 10.77.0.1:8443, has the placeholder address "1" in its first configuration."""

COMMANDS = [
    "report --full",
    "report --html -",
    "report --trace -",
    "health",
    "events",
    "audit",
    "messages",
    "ladder --limit 0",
    "ladder --mermaid",
    "sql",
]


def printed(command: str, *arguments: str) -> str:
    """Return the output without the places that state the id on purpose: the server table, tooltips and attributes."""
    text = run(*command.split(), *arguments).out
    return re.sub(rf'(title|data-server)="{ID}"|\bid {ID}', "", text)


@pytest.mark.parametrize("command", ["report --full", "events", "audit", "messages"])
def test_a_server_with_a_long_id_is_named_by_its_host(command: str) -> None:
    text = printed(command, DQLITE)
    assert "10.55.0.2" in text
    assert ID[-4:] not in re.findall(r"(?:~|\d{16})(\d{4})\b", text)
    assert "server 10.55.0.2:9000" not in text.lower()


@pytest.mark.parametrize("command", COMMANDS)
def test_name_and_members_apply_to_every_command(command: str, tmp_path: Path) -> None:
    members = tmp_path / "members.csv"
    members.write_text("".join(f"n{host},https://10.55.0.{host}:9000,database\n" for host in (1, 2, 3)))
    text = printed(command, DQLITE, "--members", str(members), "--name", "10.55.0.2=bravo")
    assert "bravo" in text
    assert command == "sql" or re.search(r"\bn1\b", text)  # the leader runs no client
    assert ID not in text
    assert not re.search(r"(?i)(servers?|leader) 10\.55\.0", text)


@pytest.mark.parametrize("command", ["report", "events", "messages"])
def test_the_error_for_an_unknown_server_lists_the_server_names(command: str) -> None:
    listed = run(command, "--server", "9", "--name", "10.55.0.2=bravo", DQLITE).err.partition("has servers ")[2]
    assert "bravo" in listed
    assert ID not in listed


def test_events_of_a_server_without_an_id_are_selected_by_its_host() -> None:
    done = run("events", "--server", "10.55.0.1", DQLITE)
    assert "server 10.55.0.1 is leader" in done.out
    assert done.err == ""


def test_live_uses_the_same_names(capsys: pytest.CaptureFixture[str]) -> None:
    Loop(Dissection(DQLITE), [TextLines(Clock(), Style(), None, {"10.55.0.2": "bravo"})]).run()
    text = capsys.readouterr().out
    assert "LIVE-03" in text  # an audit finding about that server
    assert set(re.findall(r"(?i)\bserver ([\w.:~]*\w)", text)) == {"10.55.0.1", "bravo", "10.55.0.3"}


@pytest.mark.parametrize("command", ["report --full", "report --html -", "events"])
def test_the_placeholder_of_lxd_is_not_shown_as_an_address(command: str) -> None:
    text = printed(command, LXD)
    assert "10.77.0.1:8443" in text
    assert not re.search(r'8443 1\b|\b(is at|from) 1\s(?!of )|class="minor">1<', text)
