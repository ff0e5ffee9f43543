"""Starve the members of a cluster of CPU time, without starving the rest of the machine."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from benchmarks.drills.scheduling import schedule

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_SPINNERS = 3
_NICE = 10
"""Of the members and of the busy loops that compete with them, so that other programs keep their share."""
_SPIN = 'while [ "$SECONDS" -lt "$0" ]; do :; done'


@contextmanager
def overloaded(processes: Sequence[int], seconds: float) -> Iterator[None]:
    """Confine processes to one core that they share with busy loops. The loops end by themselves after `seconds`."""
    last_core = {max(os.sched_getaffinity(0))}
    with ExitStack() as undo:
        for process in processes:
            undo.callback(schedule, process)
            schedule(process, cores=last_core, nice=_NICE)
        for _ in range(_SPINNERS):
            spinner = undo.enter_context(subprocess.Popen(["bash", "-c", _SPIN, str(int(seconds) + 1)]))
            undo.callback(spinner.kill)
            schedule(spinner.pid, cores=last_core, nice=_NICE)
        yield
