"""Finds what the kernel log, but not the server's own, shows: kills by the OOM killer, and failed writes to a disk."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values.host import OomKills

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

_DEVICE, _DEVICE_NUMBER = "/dev/kmsg", (1, 11)
_RECORD_BYTES = 8192
_KERNEL_RECORD = re.compile(r"[0-7],\d+,(\d+),[^;]*;(.*)")
"""Records that programs have written have a facility, and so a higher first number."""
_VICTIM = re.compile(r"oom-kill:.*,task_memcg=(.*),task=.*,pid=(\d+),")
_KILL = re.compile(r"(Memory cgroup )?(?:[^:]*: )?Killed process (\d+) \((.*)\) total-vm:\d+kB, anon-rss:(\d+)kB")
_FAILED_WRITE = re.compile(r"(?:I/O|timeout|offline|critical [a-z ]+) error, dev (\S+), sector \d+ op 0x1:\(WRITE\)")
"""Since Linux 5.3. Sound disks reject some operations, such as discards, and flushes that they do not support."""
_GAP_SECONDS = 60
"""A server writes at least this often, and its service manager restarts it this soon."""
_SERIES_SECONDS = 3600
_LOG_BURST_SECONDS = 5
"""The kernel logs only the first few failed writes in such a period."""
_SLACK_SECONDS, _DRIFT = 2, 2e-4
"""The log has a clock of its own, which NTP does not adjust. Its error grows with the uptime."""


class Kill(NamedTuple):
    """A process that the OOM killer has ended."""

    uptime: float
    """The time in seconds since the boot, by the log's clock."""
    name: str
    resident_bytes: int
    at_cgroup_limit: bool
    cgroup: str | None
    """None before Linux 5.0, and if the kernel has limited its messages."""


def killed_before_start(pid: int, name: str, started_ns: int) -> OomKills | None:
    """Return the kills of a running server's predecessors; None unless the last one led to its start.

    `started_ns` is in nanoseconds since the epoch. Servers in containers share the log, and differ in their cgroup.
    """
    with suppress(OSError):  # it has exited
        groups = {line.split(":", 2)[-1] for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines()}
        own = [kill for kill in kills(_records()) if kill.name == name and kill.cgroup in (None, *groups)]
        started = _uptime_at(started_ns)
        return series(own, started - _GAP_SECONDS, started)
    return None


def killed_after_last_write(folder: str, names: Collection[str]) -> OomKills | None:
    """Return the kills of a stopped server; None unless the last one followed the last write to its Raft directory."""
    with suppress(OSError, ValueError):  # there is no file
        written = _last_write(folder)
        return series([kill for kill in kills(_records()) if kill.name in names], written, written + _GAP_SECONDS)
    return None


def recent_write_errors(disks: Collection[str], started_ns: int) -> int:
    """Count the last minute's failed writes to a running server's block devices; 0 if the log is unreadable.

    `started_ns` is in nanoseconds since the epoch. Before then, a name such as `loop0` may have been another disk's.
    """
    now = time.monotonic()
    return _write_errors(disks, max(now - _GAP_SECONDS - _DRIFT * now, _uptime_at(started_ns)))


def errors_since_last_write(disks: Collection[str], folder: str) -> int:
    """Count the failed writes to a stopped server's block devices since the last write to its Raft directory."""
    with suppress(OSError, ValueError):  # there is no file
        return _write_errors(disks, _last_write(folder) - _LOG_BURST_SECONDS)
    return 0


def _write_errors(disks: Collection[str], since_uptime: float) -> int:
    with suppress(OSError):
        records = filter(None, map(_KERNEL_RECORD.match, _records() if disks else ()))
        failed = (_FAILED_WRITE.search(record[2]) for record in records if int(record[1]) / 1e6 >= since_uptime)
        return sum(write[1] in disks for write in failed if write)
    return 0


def series(found: Sequence[Kill], earliest: float, latest: float) -> OomKills | None:
    """Summarize the last kill within a period of the uptime, and those of the hour before it."""
    slack = _SLACK_SECONDS + _DRIFT * latest
    last = next((kill for kill in reversed(found) if earliest - slack <= kill.uptime <= latest + slack), None)
    if last is None or latest < 0:
        return None
    ages = [age for kill in found if 0 <= (age := last.uptime - kill.uptime) <= _SERIES_SECONDS]
    return OomKills(len(ages), round(max(ages)), last.resident_bytes, last.at_cgroup_limit)


def kills(records: Iterable[str]) -> list[Kill]:
    """Parse records in the format of /dev/kmsg, oldest first."""
    groups: dict[str, str] = {}
    found: dict[str, Kill] = {}  # by pid: the victim is logged again if its whole cgroup is killed
    for record in filter(None, map(_KERNEL_RECORD.match, records)):
        if victim := _VICTIM.match(record[2]):
            groups[victim[2]] = victim[1].replace(r"\x5c", "\\")  # systemd's names have backslashes
        elif kill := _KILL.match(record[2]):
            limit, pid, name, kibibytes = kill.groups()
            found.setdefault(pid, Kill(int(record[1]) / 1e6, name, int(kibibytes) << 10, bool(limit), groups.get(pid)))
    return [*found.values()]


def _records() -> Iterator[str]:
    """Yield what the kernel still holds. Raises OSError. Reading removes nothing.

    Some containers have a link to their console instead, which must not be opened.
    """
    if os.stat(_DEVICE).st_rdev != os.makedev(*_DEVICE_NUMBER):
        return
    descriptor = os.open(_DEVICE, os.O_RDONLY | os.O_NONBLOCK)
    try:
        while True:
            with suppress(BrokenPipeError):  # the next record was overwritten
                yield os.read(descriptor, _RECORD_BYTES).decode(errors="replace")
    except BlockingIOError:
        return
    finally:
        os.close(descriptor)


def _last_write(folder: str) -> float:
    """Return the uptime at the last write to a folder's files. Raises OSError, and ValueError if there are none."""
    return _uptime_at(max(os.lstat(os.path.join(folder, name)).st_mtime_ns for name in os.listdir(folder)))


def _uptime_at(time_ns: int) -> float:
    return time.monotonic() - (time.time_ns() - time_ns) / 1e9
