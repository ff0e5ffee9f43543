"""Measures what a server's process spends its time on, from the counters in /proc and from its snapshot files."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from raft_dissect.disk.snapshots import META_SUFFIX
from raft_dissect.disk.snapshots import NAME as SNAPSHOT_NAME
from raft_dissect.host.process import status_of
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values.host import RECENT_SECONDS, Load, SnapshotTimes

_LEAST_NS = SECOND_NS
_MAJOR_FAULTS_FIELD = 9


class ThreadTimes(NamedTuple):
    """The totals of one thread since its start."""

    running_ns: int
    waiting_ns: int
    """Its time in a run queue, which includes throttling by a CPU quota. A wait is counted when it ends."""
    is_runnable: bool


class Counters(NamedTuple):
    """The totals of a process at a monotonic time."""

    time_ns: int
    threads: dict[str, ThreadTimes]
    major_faults: int


def counters(pid: int) -> Counters | None:
    """Return None if the process has exited. `threads` is empty if the kernel keeps no scheduler statistics."""
    threads = {}
    with suppress(OSError, ValueError, IndexError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(OSError):
                running, waiting, _ = Path(f"/proc/{pid}/task/{thread}/schedstat").read_text().split()
                threads[thread] = ThreadTimes(int(running), int(waiting), status_of(f"{pid}/task/{thread}")[0] == b"R")
        return Counters(time.monotonic_ns(), threads, int(status_of(pid)[_MAJOR_FAULTS_FIELD]))
    return None


def load_between(old: Counters | None, new: Counters | None) -> Load | None:
    """Return None unless both readings are of one process, and at least a second apart."""
    if old is None or new is None or (span_ns := new.time_ns - old.time_ns) < _LEAST_NS:
        return None
    pairs = [(old.threads[thread], times) for thread, times in new.threads.items() if thread in old.threads]
    if not pairs:
        return None
    running_ns = max(now.running_ns - then.running_ns for then, now in pairs)
    waiting_ns = max(
        span_ns if now == then and now.is_runnable else now.waiting_ns - then.waiting_ns for then, now in pairs
    )
    return Load(
        running_percent=min(100 * running_ns // span_ns, 100),
        waiting_percent=min(100 * waiting_ns // span_ns, 100),
        major_faults=(new.major_faults - old.major_faults) * SECOND_NS // span_ns,
    )


def recent_snapshot_bytes(folder: str) -> int:
    """Return the size of the largest snapshot file that was written in the last `RECENT_SECONDS`, complete or not."""
    sizes = [0]
    with suppress(OSError):  # it was renamed or removed meanwhile
        for name in filter(SNAPSHOT_NAME.search, os.listdir(folder)):
            status = os.lstat(os.path.join(folder, name))
            if abs(time.time() - status.st_mtime) <= RECENT_SECONDS:
                sizes.append(status.st_size)
    return max(sizes)


def snapshot_times(folder: str) -> SnapshotTimes | None:
    """Return None unless there are two complete snapshots whose files have not been touched since.

    The `.meta` file is written first. The data gets its name once it is on the disk, which changes its inode.
    """
    with suppress(OSError, ValueError):  # there are fewer, or one was removed meanwhile
        paths = (os.path.join(folder, name) for name in filter(SNAPSHOT_NAME.fullmatch, os.listdir(folder)))
        periods = sorted((os.lstat(path + META_SUFFIX).st_mtime, os.lstat(path).st_ctime) for path in paths)
        (begun, ended), (last_begun, last_ended) = periods[-2:]
        if begun <= ended <= last_begun <= last_ended <= (now := time.time()):
            seconds = min(ended - begun, last_ended - last_begun), last_begun - begun, now - last_begun
            return SnapshotTimes(*(round(1000 * each) for each in seconds))
    return None
