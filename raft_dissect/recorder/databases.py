"""Detects whether a server keeps its database on the same file system as the ring."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.capture.processes.finding import KNOWN, processes_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_RAFT_FILE = re.compile(r"open-\d+|dqlite-lock")
"""Files that a server keeps open in its data directory."""


def database_devices(processes: Iterable[str]) -> dict[int, str]:
    """Return the data directories of the given processes, by device. Requires root.

    The processes are specified in the same way as for `--process`.
    """
    found = {}
    for pid in _pids(processes):
        with suppress(OSError):
            for descriptor in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(OSError):  # the descriptor was closed meanwhile
                    folder, name = os.path.split(os.readlink(descriptor))
                    if _RAFT_FILE.fullmatch(name):
                        found[descriptor.stat().st_dev] = folder
    return found


def _pids(processes: Iterable[str]) -> Iterator[int]:
    for given in processes:
        if given.isdecimal():
            yield int(given)
        else:
            for name in KNOWN if given == "auto" else [given]:
                yield from processes_of(name)
