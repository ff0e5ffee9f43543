"""Run commands in one process, and store what each prints. Standard input is a JSON list of `[arguments, file]`.

This script imports nothing else from the checkout, so that it runs with the package of any commit or installation.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any

from raft_dissect.cli import main


def run(arguments: list[str]) -> dict[str, Any]:
    """The exit code, the JSON values on standard output, and the text on standard error."""
    errors = StringIO()
    with tempfile.TemporaryFile("w+") as output:
        try:
            with redirect_stdout(output), redirect_stderr(errors):
                code = main(arguments)
        except SystemExit as end:
            code = end.code
        output.seek(0)
        return {"exit": code, "stdout": _values(output.read()), "stderr": errors.getvalue()}


def _values(text: str) -> list[Any]:
    try:
        return [json.loads(text)]
    except ValueError:
        return [json.loads(line) for line in text.splitlines()]


if __name__ == "__main__":
    for arguments, file in json.load(sys.stdin):
        partial = Path(f"{file}.{os.getpid()}")  # an interrupted run must not leave a result
        partial.write_text(json.dumps(run(arguments)))
        partial.replace(file)
