"""Run `report`, `health` and `events` in this process, which saves the start of Python for each of them."""

from __future__ import annotations

import json
import socket
import tempfile
from contextlib import AbstractContextManager, redirect_stderr, redirect_stdout
from io import StringIO
from typing import TYPE_CHECKING, Any
from unittest.mock import patch

from raft_dissect.cli import main
from tests.drills.scene import Output

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

COMMANDS = ("report", "health", "events")
_FAILURES = (2, 70)
"""The exit codes for wrong usage and for an internal error."""


class _CommandError(Exception):
    """A command that failed instead of diagnosing."""


def resolving(hosts: Mapping[str, str]) -> AbstractContextManager[object]:
    """Resolve names as a member's hosts file did, and never through this machine's resolver."""
    real = socket.getaddrinfo

    def resolve(host: str, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:
        return real(hosts.get(host, host), port, family, type, proto, flags | socket.AI_NUMERICHOST)

    return patch.object(socket, "getaddrinfo", resolve)


def diagnose(capture: Path, options: Sequence[str] = (), commands: Sequence[str] = COMMANDS) -> Output:
    """`options` may end with further files. A command that prints nothing, as without Raft, makes no statement."""
    printed, crashes = {}, []
    for command in commands:
        try:
            printed[command] = _run([command, "--json", *options, str(capture)])
        except Exception as error:  # older releases let their exceptions through
            crashes.append(f"{command}: {error!r}")
    return Output(
        findings=json.loads(printed.get("report") or "{}").get("findings", []),
        health=json.loads(printed.get("health") or "{}"),
        events=[json.loads(line) for line in printed.get("events", "").splitlines()],
        crashes=tuple(crashes),
    )


def _run(arguments: list[str]) -> str:
    errors = StringIO()
    with tempfile.TemporaryFile("w+") as output:
        try:
            with redirect_stdout(output), redirect_stderr(errors):
                code = main(arguments)
        except SystemExit as exit_:
            code = exit_.code
        if code in _FAILURES:
            raise _CommandError(errors.getvalue().strip().rpartition("\n")[2][:140])
        output.seek(0)
        return output.read()
