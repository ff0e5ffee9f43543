"""Starve the members of a cluster of CPU time, without starving the rest of the machine."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from tests.drills.scheduling import schedule

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_SPINNERS = 3
_NICE = 10
"""The nice value of the members and of the competing busy loops, so that other programs keep their share."""
_SPIN = 'while [ "$SECONDS" -lt "$0" ]; do :; done'


@contextmanager
def overloaded(processes: Sequence[int], seconds: float) -> Iterator[None]:
    """Confine processes to one core that they share with busy loops. The loops end by themselves after `seconds`."""
    with ExitStack() as undo:
        for process in processes:
            undo.callback(schedule, process)
            undo.callback(_weigh_session, process, 0)
            _confine(process)
        for _ in range(_SPINNERS):
            command = ["bash", "-c", _SPIN, str(int(seconds) + 1)]
            spinner = undo.enter_context(subprocess.Popen(command, start_new_session=True))
            undo.callback(spinner.kill)
            _confine(spinner.pid)
        yield


def _confine(process: int) -> None:
    schedule(process, cores={max(os.sched_getaffinity(0))}, nice=_NICE)
    _weigh_session(process, _NICE)


def _weigh_session(process: int, nice: int) -> None:
    """With autogroups, a nice value counts only within a session. Each of these processes has a session of its own."""
    with suppress(FileNotFoundError, ProcessLookupError):
        Path(f"/proc/{process}/autogroup").write_text(str(nice))
