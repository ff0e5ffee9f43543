"""Exit codes, and error messages on standard error."""

from __future__ import annotations

import os
import shutil
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING, NoReturn

from raft_dissect.util.escape import escaped

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.errors import UnavailableError
    from raft_dissect.cluster.state.health import HealthState

FINE, FAILED, USAGE, DAMAGED, MISSING = 0, 1, 2, 3, 4
"""Exit codes; USAGE is also what argparse uses."""
HEALTH: dict[HealthState, int] = {"healthy": FINE, "degraded": 10, "no_leader": 11, "unknown": 12}
"""Exit codes of `health`, by cluster state."""
INTERNAL_ERROR = 70
"""The exit code for an unexpected exception: EX_SOFTWARE in sysexits.h.

Python's default of 1 cannot be used, because it means that `audit` failed.
"""


def complain(line: str, code: int = DAMAGED) -> int:
    """Print a message on standard error, wrapped on a terminal, and return `code`."""
    lines = [f"raft-dissect: {escaped(line)}"]
    if sys.stderr.isatty():
        from raft_dissect.report.text.terminal import wrapped  # imported lazily: start-up time

        lines = wrapped(lines[0], shutil.get_terminal_size().columns, "")
    print(*lines, sep="\n", file=sys.stderr)
    return code


def drop_output() -> None:
    """Discard buffered standard output. Otherwise Python's flush at exit fails again and prints an error."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


@contextmanager
def ignore_broken_pipe() -> Iterator[None]:
    """Ignore a closed standard output, so that output files and the exit code are still produced."""
    try:
        yield
        sys.stdout.flush()
    except BrokenPipeError:
        drop_output()


def unavailable(error: UnavailableError) -> int:
    complain(str(error))
    for advice in error.advice:
        print(f"  {advice}", file=sys.stderr)
    return MISSING


def internal_error(error: Exception) -> int:
    """Report an unexpected exception in one line, after its traceback if RAFT_DISSECT_TRACEBACK is set.

    The line omits the exception's message, which may quote captured data.
    """
    try:
        sys.stdout.flush()
    except OSError:
        drop_output()  # otherwise the flush at exit fails too, and replaces the exit code
    if os.environ.get("RAFT_DISSECT_TRACEBACK", "") not in ("", "0"):
        sys.__excepthook__(type(error), error, error.__traceback__)
    return complain(
        f"internal error ({type(error).__name__} in {_origin(error)}); please report this bug with the output of "
        "--version and the traceback that RAFT_DISSECT_TRACEBACK=1 prints",
        INTERNAL_ERROR,
    )


def _origin(error: Exception) -> str:
    """Return the module and line of the innermost traceback frame that belongs to this package."""
    origin, entry = "raft_dissect", error.__traceback__
    while entry is not None:
        module = entry.tb_frame.f_globals.get("__name__", "")
        if module.startswith("raft_dissect."):
            origin = f"{module}:{entry.tb_lineno}"
        entry = entry.tb_next
    return origin


def usage(line: str) -> NoReturn:
    """Print a message on standard error, and exit with code 2."""
    raise SystemExit(complain(line, USAGE))
