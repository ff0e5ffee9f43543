"""The modules that a command imports. For a small capture, imports take most of the time."""

from __future__ import annotations

import subprocess
import sys

import pytest

from raft_dissect import cli
from raft_dissect.commands.interface import commands_of
from tests.support.drive.command import environment
from tests.support.paths import PCAPS

HEAVY = {
    "scapy",
    "numpy",
    "pyarrow",
    "pandas",
    "polars",
    "duckdb",
    "dask",
    "distributed",
    "multiprocessing",
    "pyshark",
    "dataclasses",
    "inspect",
    "statistics",
    "http",
    "importlib.metadata",
}
UNNEEDED = {
    "messages": {"raft_dissect.diagnosis", "raft_dissect.report.tables"},
    "events": {"json", "raft_dissect.report.tables"},
    "report": {
        "json",
        "raft_dissect.clients",
        "raft_dissect.tls",
        "raft_dissect.audit",
        "raft_dissect.diagnosis.topics",
    },
    "audit": {"raft_dissect.diagnosis.kinds", "raft_dissect.content"},
}
"""By command: the modules that only other commands, options or captures need."""


def loaded(*arguments: str) -> set[str]:
    """The modules that are loaded when a command has finished."""
    code = (
        "import atexit, sys; atexit.register(lambda: print(*sys.modules, file=sys.stderr));"
        "from raft_dissect.cli import main; main(sys.argv[1:])"
    )
    command = [sys.executable, "-c", code, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, cwd=PCAPS, env=environment(), check=True)
    return set(done.stderr.split())


@pytest.mark.parametrize("command", UNNEEDED)
def test_a_command_loads_only_what_it_needs(command: str) -> None:
    others = {f"raft_dissect.commands.{name}" for name in commands_of(cli._parser()) if name != command}
    modules = loaded(command, "s1-canon-0.18.1.pcap")
    assert f"raft_dissect.commands.{command}" in modules
    assert modules & (HEAVY | others | UNNEEDED[command]) == set()


def test_help_loads_no_analysis() -> None:
    assert "raft_dissect.cluster" not in loaded("--help")
