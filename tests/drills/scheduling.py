"""Set the priority and the cores of a running process. Linux keeps both for each thread."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def schedule(process: int, *, cores: set[int] | None = None, nice: int | None = None) -> None:
    """By default a process gets the cores and the priority of this one."""
    for thread in Path(f"/proc/{process}/task").glob("*"):
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores or os.sched_getaffinity(0))
            os.setpriority(os.PRIO_PROCESS, int(thread.name), os.nice(0) if nice is None else nice)
