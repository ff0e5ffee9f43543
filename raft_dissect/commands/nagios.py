"""Runs `health --nagios` as a monitoring plugin, which always prints a status line and exits with 0 to 3."""

from __future__ import annotations

import sys
from contextlib import redirect_stderr, suppress
from io import StringIO
from typing import TYPE_CHECKING

from raft_dissect.commands.exits import HEALTH, drop_output
from raft_dissect.report.nagios import STATUS, Status, status_line

if TYPE_CHECKING:
    from collections.abc import Callable

_STATUS_BY_CODE = {HEALTH[state]: status for state, status in STATUS.items()}


def run_as_plugin(command: Callable[[], int]) -> int:
    """Run a command, and translate its exit code to a Nagios status.

    Nagios shows only standard output, and would interpret exit code 2 (a usage error) as CRITICAL. Errors are therefore
    repeated on standard output and reported as UNKNOWN.
    """
    with redirect_stderr(StringIO()) as errors:
        try:
            code = command()
        except SystemExit as end:
            code = int(end.code or 0)
    if sys.stderr is not None:
        with suppress(OSError):
            sys.stderr.write(errors.getvalue())
    if code in _STATUS_BY_CODE:
        return _STATUS_BY_CODE[code].value
    try:
        print(status_line(Status.UNKNOWN, _reason(errors.getvalue())), flush=True)
    except OSError:
        drop_output()
    return Status.UNKNOWN.value


def _reason(errors: str) -> str:
    """Return the last error message without the program name, skipping earlier notes and argparse's usage."""
    messages = [line.partition(": ")[2] for line in errors.splitlines() if line.startswith("raft-dissect")]
    return messages[-1].removeprefix("error: ") if messages else "interrupted"
