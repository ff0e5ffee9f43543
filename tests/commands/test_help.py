"""The help: commands grouped by task, and examples that work."""

from __future__ import annotations

import re
import shutil
from typing import TYPE_CHECKING

import pytest

from raft_dissect import cli
from raft_dissect.commands.interface import commands_of
from tests.support.build.directories import archive_members
from tests.support.drive.command import run
from tests.support.paths import PCAPS

if TYPE_CHECKING:
    from pathlib import Path

COMMANDS = [*commands_of(cli._parser())]


def test_every_command_is_listed_once_under_a_task() -> None:
    text = run("--help").out
    assert sorted(re.findall(r"^  ([a-z]+)  ", text, re.MULTILINE)) == sorted(COMMANDS)
    assert "diagnose a cluster:\n  health " in text


def test_without_arguments_the_help_is_printed_as_a_usage_error() -> None:
    done = run()
    assert (done.code, done.out, done.err) == (2, "", run("--help").out)


def test_an_unknown_command_lists_the_choices() -> None:
    done = run("repot")
    assert done.code == 2
    assert "COMMAND" in done.err
    assert "report" in done.err


@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_examples_that_work(command: str, tmp_path: Path) -> None:
    """Those that need root or change the user's files are only parsed."""
    text = run(command, "--help").out
    assert text.startswith(f"usage: raft-dissect {command} ")
    examples = re.findall(r"^  (sudo )?raft-dissect (.*)$", text.partition("\nexamples:\n")[2], re.MULTILINE)
    assert 2 <= len(examples) <= 3
    for name in ("raft.pcap", "node1.pcap", "node2.pcap"):
        shutil.copy(PCAPS / "s5-canon-0.18.1.pcap", tmp_path / name)
    if command == "disk":
        archive_members(tmp_path)
    for sudo, line in examples:
        cli._parser(command).parse_args(line.split())
        if not sudo and command != "wireshark":
            (tmp_path / "public.pcapng").unlink(missing_ok=True)
            done = run(*(str(tmp_path / word) if "." in word or word == "out" else word for word in line.split()))
            assert done.code in (0, 1), done.err


@pytest.mark.parametrize("command", ["report", "health", "events", "messages", "ladder", "audit", "sql", "databases"])
def test_every_command_that_analyzes_files_has_the_common_options(command: str) -> None:
    common = "--port --layout --tls-keys --tz --name --members --follow --via-tshark --quiet --no-progress"
    expected = {*common.split(), "--mermaid" if command == "ladder" else "--json"}
    assert expected <= set(re.findall(r"--[\w-]+", run(command, "--help").out))
