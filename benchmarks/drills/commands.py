"""Run `report`, `health` and `events` in this process, which saves the start of Python for each of them."""

from __future__ import annotations

import json
import tempfile
import traceback
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.drills.scene import Output
from raft_dissect.cli import main

if TYPE_CHECKING:
    from collections.abc import Sequence


def diagnose(capture: Path, options: Sequence[str] = ()) -> Output:
    """A command that prints nothing, as for a capture without Raft traffic, makes no statement."""
    printed, crashes = {}, []
    for command in ("report", "health", "events"):
        try:
            printed[command] = _run([command, "--json", *options, str(capture)])
        except Exception as error:
            origin = traceback.extract_tb(error.__traceback__)[-1]
            crashes.append(f"{command}: {error!r} at {Path(origin.filename).name}:{origin.lineno}")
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
                main(arguments)
        except SystemExit as error:
            raise ValueError(f"usage error: {errors.getvalue().strip()[-200:]}") from error
        output.seek(0)
        return output.read()
