"""Detects whether a server keeps its database on the same file system as the ring."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.capture.processes.finding import selected_processes

if TYPE_CHECKING:
    from collections.abc import Sequence

_RAFT_FILE = re.compile(r"open-\d+|dqlite-lock")
"""Files that a server keeps open in its data directory."""


def database_devices(processes: Sequence[str]) -> dict[int, str]:
    """Return the data directories of the given processes, by device. Requires root.

    The processes are specified in the same way as for `--process`.
    """
    found = {}
    for pid in selected_processes(processes):
        with suppress(OSError):
            for descriptor in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(OSError):  # the descriptor was closed meanwhile
                    folder, name = os.path.split(os.readlink(descriptor))
                    if _RAFT_FILE.fullmatch(name):
                        found[descriptor.stat().st_dev] = folder
    return found
