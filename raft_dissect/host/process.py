"""Reads the state of a server's process from /proc: its age, its limits, and what it waits for."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.units import SECOND_NS
from raft_dissect.values.host import SLOW_WRITE_MS, ServerProcess

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.values.host import AioFault, Resource

_PRESSURE_FILES: dict[Resource, str] = {"CPU": "cpu.pressure", "memory": "memory.pressure", "I/O": "io.pressure"}
_STALLED_PERCENT = 50.0
_FLAGS_FIELD, _STARTED_FIELD = 6, 19
"""The positions of the flags and the start time in /proc/PID/stat, after the process name."""
_EXITING = 0x4
"""PF_EXITING."""
_BLOCKED_SECONDS = 2.0
_POLL_SECONDS = 0.05
_APPENDS_SECONDS = 10.0
_IO_SUBMIT = {"x86_64": "209", "aarch64": "2"}
"""The number of the system call that writes the log. Its first argument is not a file descriptor."""


class DiskWrites(NamedTuple):
    """The totals of a block device since the boot."""

    completed: int
    milliseconds: int


class SlowAppends:
    """Times the system calls that write the log, by sampling a server's threads.

    These calls block on file systems without asynchronous I/O, such as ZFS, which also have no device statistics.
    """

    def __init__(self) -> None:
        self._begun: dict[tuple[str, str], float] = {}
        self._slow: dict[float, float] = {}  # the latest sample of each slow call, by its first sample

    def note(self, calls: Collection[tuple[str, str]], now: float) -> None:
        """Record the result of `appending` at a time in seconds. Calls that overlap count as one stall."""
        self._begun = {call: self._begun.get(call, now) for call in calls}
        first = min(self._begun.values(), default=now)
        if now - first >= SLOW_WRITE_MS / 1000:
            first = next((begun for begun, last in self._slow.items() if last >= first), first)
            self._slow[first] = now
        self._slow = {begun: last for begun, last in self._slow.items() if now - last <= _APPENDS_SECONDS}

    @property
    def milliseconds(self) -> tuple[int, ...]:
        """The durations of the recent stalls, oldest first."""
        return tuple(round((last - first) * 1000) for first, last in self._slow.items())


def appending(pid: int) -> list[tuple[str, str]]:
    """Identify the calls in which threads are blocked while they write the log."""
    calls = []
    with suppress(OSError):  # it has exited
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(OSError):
                task = Path(f"/proc/{pid}/task/{thread}")
                if (task / "syscall").read_text().partition(" ")[0] == _IO_SUBMIT.get(os.uname().machine):
                    calls.append((thread, _switches(task)))
    return calls


def inspect_process(pid: int, folder: str | None) -> ServerProcess:
    """`folder` is the server's Raft directory. Raises OSError, ValueError or IndexError if the process exits."""
    require_running(pid)
    status = status_of(pid)
    limit = re.search(r"^Max open files +(\d+)", Path(f"/proc/{pid}/limits").read_text(), re.MULTILINE)
    is_paused = is_suspended(pid)
    stalled_on = [resource for resource, name in _PRESSURE_FILES.items() if _is_stalled(_cgroup_file(pid, name))]
    if "memory" not in stalled_on and waits_for_memory(Path(f"/proc/{pid}/task")):
        stalled_on.append("memory")
    if folder is not None and not is_paused and "I/O" not in stalled_on and _is_blocked(pid, folder):
        stalled_on.append("I/O")
    return ServerProcess(
        started_ns=time.time_ns() - _age_ns(status),
        is_paused=is_paused,
        open_files=len(os.listdir(f"/proc/{pid}/fd")),
        max_open_files=int(limit[1]) if limit else None,
        stalled_on=tuple(stalled_on),
    )


def is_suspended(pid: int) -> bool:
    """Whether a signal, a debugger or the cgroup freezer has stopped a process; False if it has exited."""
    with suppress(OSError, IndexError):
        return status_of(pid)[0] == b"T" or _is_frozen(pid) or _is_held_by_debugger(pid)
    return False


def require_running(pid: int) -> None:
    """Raise OSError if a process has exited or is exiting. Until its parent reaps it, it only seems to lack sockets."""
    if int(status_of(pid)[_FLAGS_FIELD]) & _EXITING:
        raise ProcessLookupError(pid)


def own_age_seconds() -> float:
    """Return the time since this process was created; 0 without /proc."""
    try:
        return _age_ns(status_of("self")) / SECOND_NS
    except OSError:
        return 0


def disk_writes(device: int) -> DiskWrites | None:
    """Return the totals for a file system's device; None if it has no single block device, as with ZFS or Btrfs."""
    number = [str(os.major(device)), str(os.minor(device))]
    with suppress(OSError):
        for fields in map(str.split, Path("/proc/diskstats").read_text().splitlines()):
            if fields[:2] == number:
                return DiskWrites(int(fields[7]), int(fields[10]))
    return None


def write_latency_ms(samples: Sequence[DiskWrites]) -> int | None:
    """Return the mean latency over successive totals, as far as two intervals show it. One may hold a single stall."""

    def mean(old: DiskWrites, new: DiskWrites) -> int:
        return (new.milliseconds - old.milliseconds) // (new.completed - old.completed)

    means = sorted(mean(old, new) for old, new in pairwise(samples) if new.completed > old.completed)
    is_valid = len(means) > 1 and samples[-1].completed > samples[0].completed
    return min(means[-2], mean(samples[0], samples[-1])) if is_valid else None


def status_of(pid: int | str) -> list[bytes]:
    """Return the fields of /proc/PID/stat that follow the name. Raises OSError."""
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()


def _age_ns(status: Sequence[bytes]) -> int:
    started_ns = int(status[_STARTED_FIELD]) * SECOND_NS // os.sysconf("SC_CLK_TCK")
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) - started_ns


def _is_held_by_debugger(pid: int) -> bool:
    """Whether a tracer has stopped every thread. One such as strace stops single threads, and only for a moment."""
    with suppress(OSError):  # a thread has exited
        return all(status_of(f"{pid}/task/{thread}")[0] == b"t" for thread in os.listdir(f"/proc/{pid}/task"))
    return False


def _is_frozen(pid: int) -> bool:
    """Whether the process waits in the freezer of cgroup v1 or v2.

    Containers often lack the cgroup's own files. Since Linux 6.1, v1 freezes most threads in the call where they sleep.
    """
    with suppress(OSError):
        threads = os.listdir(f"/proc/{pid}/task") if status_of(pid)[0] == b"D" else [str(pid)]
        if any(re.search("freezer|refrigerator", Path(f"/proc/{pid}/task/{n}/wchan").read_text()) for n in threads):
            return True
        group = re.search(r"^\d+:freezer:(/.+)", Path(f"/proc/{pid}/cgroup").read_text(), re.MULTILINE)
        if group and Path(f"/sys/fs/cgroup/freezer{group[1]}/freezer.state").read_text().strip() == "FROZEN":
            return True
    return "frozen 1" in _cgroup_file(pid, "cgroup.events")


def waits_for_memory(threads: Path) -> bool:
    """Whether a thread sleeps at the limit of a cgroup v1 whose OOM killer is disabled. That shows in no pressure."""
    with suppress(OSError):
        return any("mem_cgroup_oom" in path.read_text() for path in threads.glob("*/wchan"))
    return False


def _is_blocked(pid: int, folder: str) -> bool:
    """Whether a thread stays in one system call on the Raft directory. Pressure omits a hung or frozen file system."""
    calls = {thread: _call_on(pid, thread, folder) for thread in os.listdir(f"/proc/{pid}/task")}
    deadline = time.monotonic() + _BLOCKED_SECONDS
    while calls := {thread: call for thread, call in calls.items() if call and call == _call_on(pid, thread, folder)}:
        if time.monotonic() > deadline:
            return True
        time.sleep(_POLL_SECONDS)
    return False


def _call_on(pid: int, thread: str, folder: str) -> str | None:
    """Identify the system call in which a thread sleeps, if that call accesses the folder or a file in it."""
    with suppress(OSError, ValueError):
        task = Path(f"/proc/{pid}/task/{thread}")
        number, argument, *_ = (task / "syscall").read_text().split()
        if status_of(f"{pid}/task/{thread}")[0] != b"D":
            return None
        if number != _IO_SUBMIT.get(os.uname().machine):
            path = f"/proc/{pid}/root{os.readlink(f'/proc/{pid}/fd/{int(argument, 16)}')}"
            if folder not in (path, os.path.dirname(path)):
                return None
        return _switches(task)
    return None


def _switches(task: Path) -> str:
    """Return a thread's counts of context switches, which change once it runs."""
    return (task / "status").read_text().partition("voluntary_ctxt_switches")[2]


def _is_stalled(pressure: str) -> bool:
    """Whether a pressure file says that no task of the cgroup could run for most of the last ten seconds."""
    full = re.search(r"^full avg10=(\d+\.\d+)", pressure, re.MULTILINE)
    return full is not None and float(full[1]) >= _STALLED_PERCENT


def _cgroup_file(pid: int, name: str) -> str:
    """Read a file of the process's cgroup v2; empty if the cgroup is the root or ours, and so describes others too."""
    with suppress(OSError, ValueError):
        path, ours = (Path(f"/proc/{who}/cgroup").read_text().partition("0::")[2].strip() for who in (pid, "self"))
        if path not in ("", "/", ours) and ".." not in path:
            mount = "/sys/fs/cgroup/unified" if os.path.isdir("/sys/fs/cgroup/unified") else "/sys/fs/cgroup"
            return Path(f"{mount}{path}/{name}").read_text()
    return ""


def aio_fault(settings: Path = Path("/proc/sys/fs")) -> AioFault | None:
    """Return why `io_setup` would fail; None if it would not, or if the kernel's settings are hidden."""
    try:
        used, limit = (int((settings / name).read_text()) for name in ("aio-nr", "aio-max-nr"))
    except FileNotFoundError:
        return "unsupported" if (settings / "file-max").exists() else None
    except OSError, ValueError:
        return None
    return "exhausted" if used >= limit else None
