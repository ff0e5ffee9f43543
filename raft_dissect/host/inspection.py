"""Reads the facts about the local server from /proc and from its data directory. Needs root; sends nothing."""

from __future__ import annotations

import os
import signal
import time
from collections import deque
from contextlib import contextmanager, suppress
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.member_lists import LXD_RAFT_DIRECTORY
from raft_dissect.capture.detection.servers import find_servers, inspect
from raft_dissect.capture.errors import CaptureError
from raft_dissect.disk.analysis import analyze_directories
from raft_dissect.disk.host import programs_of
from raft_dissect.disk.sources import read_directories
from raft_dissect.disk.startup import likely_library, start
from raft_dissect.host.file_system import disks_of, with_file_system
from raft_dissect.host.kernel_log import (
    errors_since_last_write,
    killed_after_last_write,
    killed_before_start,
    recent_write_errors,
)
from raft_dissect.host.load import recent_snapshot_bytes, snapshot_times
from raft_dissect.host.log_files import log_fault
from raft_dissect.host.lxd_records import with_lxd_records
from raft_dissect.host.process import DiskWrites, disk_writes, inspect_process, require_running, write_latency_ms
from raft_dissect.host.proxy import has_proxy_for
from raft_dissect.host.queues import (
    is_socket_deleted,
    stuck_listen_queue,
    unaccepted_connections,
    unacknowledging_hosts,
    unsent_to,
    usable_sockets,
)
from raft_dissect.host.restarts import restart_times
from raft_dissect.host.stopped import is_port_taken
from raft_dissect.host.stored_members import despite_damage, from_directory, with_list
from raft_dissect.util.addresses import is_place, split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values.host import RECENT_SECONDS, HostFacts, ServerProcess

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.values import Member
    from raft_dissect.values.host import OomKills

_DISK_SAMPLES = 5
"""The latency of the disk is averaged over this many inspections, and its errors are counted once in as many."""


class Target(NamedTuple):
    """What to inspect. Without a server and a folder, only the user's members are resolved and probed."""

    server: LocalServer | None = None
    folder: str | None = None
    """The Raft directory of a server that is not running."""
    members: tuple[Member, ...] | None = None
    """The user's member list, which replaces the stored one."""
    disk_seconds: float = 0
    """How long to check the directory of a server that is not running; 0 for no limit."""

    @property
    def has_api(self) -> bool:
        """Whether the members are LXD or Incus servers."""
        folder = self.folder or (self.server and _folder(self.server))
        return os.path.basename(folder or "") == LXD_RAFT_DIRECTORY


class _TimeLimitError(Exception):
    """Not an OSError, which the readers would report as a fault of a file."""


class _Predecessors:
    """Finds out once for each process of a server what preceded it. The kernel log may have megabytes."""

    def __init__(self) -> None:
        self._pid = 0
        self._kills: OomKills | None = None
        self._restarts_ns: tuple[int, ...] = ()

    def added_to(self, facts: HostFacts, server: LocalServer, process: ServerProcess) -> HostFacts:
        if server.pid != self._pid:
            self._pid, self._restarts_ns = server.pid, ()
            self._kills = killed_before_start(server.pid, server.name, process.started_ns)
        if not self._restarts_ns and (folder := _folder(server)):  # an attempt fails while a segment is being closed
            self._restarts_ns = restart_times(folder, process.started_ns)
        return facts._replace(oom_kills=self._kills, process=process._replace(restarts_ns=self._restarts_ns))


def inspections(target: Target) -> Iterator[tuple[HostFacts, LocalServer | None]]:
    """Yield the facts that need no name lookup and the server's process, each time as they are now.

    A server is followed across restarts by its data directory. If it was not running, there is only one inspection.
    """
    server, facts = target.server, _stored_facts(target)
    identity = server and _identity(server)
    starts: dict[int, int] = {}
    samples: deque[DiskWrites] = deque(maxlen=_DISK_SAMPLES)
    predecessors, errors = _Predecessors(), 0
    for number in count():
        has_exited = target.server is not None and server is None  # its disk's errors may be the reason
        errors = errors if number % _DISK_SAMPLES or has_exited else _write_errors(facts, server, target.folder)
        if identity is not None and (sample := disk_writes(identity[0])) is not None:
            samples.append(sample)
            facts = facts._replace(write_ms=write_latency_ms(samples))
        if server is not None and facts.process is not None:
            starts[server.pid] = facts.process.started_ns
            facts = predecessors.added_to(facts, server, facts.process)
        starts = {pid: at_ns for pid, at_ns in starts.items() if time.time_ns() - at_ns <= RECENT_SECONDS * SECOND_NS}
        latest = facts._replace(recent_starts=len(starts), write_errors=errors)
        yield latest, server and _without_broken_connections(server)
        if target.folder is not None:
            return
        if target.server is not None:
            was_running, server = server is not None, _reinspected(server or target.server, identity)
            if server is not None:
                facts = _stored_facts(target._replace(server=server))
            elif was_running:
                facts = _after_exit(facts._replace(process=None, oom_kills=None), target, identity)


def _write_errors(facts: HostFacts, server: LocalServer | None, stopped: str | None) -> int:
    """Count the failed writes to the disk of a running server, or to that of the Raft directory `stopped`."""
    with suppress(OSError):
        if server is not None and facts.process is not None and (folder := _folder(server)):
            return recent_write_errors(disks_of(folder, server), facts.process.started_ns)
        if stopped is not None:
            return errors_since_last_write(disks_of(stopped, None), stopped)
    return 0


def _after_exit(facts: HostFacts, target: Target, identity: tuple[int, int] | None) -> HostFacts:
    """Check the directory of a server that has just exited, unless only its container had that path."""
    folder = str(target.server and target.server.directory)
    with suppress(OSError):
        status = os.stat(folder)
        if (status.st_dev, status.st_ino) == identity:
            kills = killed_after_last_write(folder, [target.server.name] if target.server else ())
            return _with_damage(facts._replace(oom_kills=kills), folder, target.disk_seconds)
    return facts


def _without_broken_connections(server: LocalServer) -> LocalServer:
    with suppress(OSError):  # it has just exited
        sockets = usable_sockets(server.pid)
        require_running(server.pid)
        return server._replace(sockets=sockets)
    return server


def _reinspected(server: LocalServer, identity: tuple[int, int] | None) -> LocalServer | None:
    with suppress(OSError):
        if (found := inspect(server.pid, is_server=True)) is not None:
            return found._replace(directory=found.directory or server.directory)
    return next((found for found in find_servers().servers if identity and _identity(found) == identity), None)


def _folder(server: LocalServer) -> str | None:
    return None if server.directory is None else f"/proc/{server.pid}/root{server.directory}"


def _identity(server: LocalServer) -> tuple[int, int] | None:
    """The device and the inode of a server's Raft directory. Servers in containers use the same path."""
    with suppress(OSError):
        status = os.stat(_folder(server) or "")
        return status.st_dev, status.st_ino
    return None


def _stored_facts(target: Target) -> HostFacts:
    server = target.server
    folder = target.folder if server is None else _folder(server)
    facts = HostFacts()
    if folder is not None:
        with suppress(OSError):
            facts = from_directory(folder)
            facts = with_file_system(facts, folder, server)
    if target.members is not None:
        facts = with_list(facts, target.members)
    if server is not None:
        with suppress(OSError, ValueError, IndexError):  # it has just exited
            facts = facts._replace(process=_process(server.pid, folder, facts, has_api=target.has_api))
            facts = despite_damage(facts, folder) if folder and target.members is None else facts
    if folder is not None and server is not None and target.has_api and len(facts.members) > 1:
        facts = with_lxd_records(facts, folder)
    if folder is not None and server is None:
        facts = _with_damage(facts, folder, target.disk_seconds)
        facts = facts._replace(
            is_port_taken=facts.own is not None and is_port_taken(facts.own.address),
            oom_kills=killed_after_last_write(folder, programs_of(folder)),
        )
    elif folder is not None and server is not None and not server.sockets:
        facts = facts._replace(blocking_file=_endless_start(folder))
    return facts


def _process(pid: int, folder: str | None, facts: HostFacts, *, has_api: bool) -> ServerProcess:
    process = inspect_process(pid, folder)
    api_peers = [member.address for member in facts.members if has_api and member != facts.own]
    is_stalled = process.is_paused or process.stalled_on  # that explains waiting connections
    waiting = {} if is_stalled else unaccepted_connections(pid)
    return process._replace(
        snapshot_bytes=recent_snapshot_bytes(folder) if folder else 0,
        snapshots=snapshot_times(folder) if folder else None,
        log_fault=log_fault(pid, folder),
        unacknowledging=unacknowledging_hosts(pid),
        unsent=unsent_to(pid),
        unaccepted=sum(waiting.values()),
        is_loop_blocked=any(path.startswith("@") for path in waiting),
        listen_queue=0 if is_stalled or not facts.own else stuck_listen_queue(pid, split(facts.own.address)[1]),
        is_socket_deleted=is_socket_deleted(pid),
        has_proxy=bool(api_peers) and has_proxy_for(pid, filter(is_place, api_peers)),
    )


@contextmanager
def _time_limit(seconds: float) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise _TimeLimitError

    if not seconds:
        yield
        return
    previous = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


def _with_damage(facts: HostFacts, folder: str, seconds: float) -> HostFacts:
    try:
        with _time_limit(seconds):
            report = analyze_directories([folder]).directories[0]
    except CaptureError:
        return facts
    except _TimeLimitError:
        return facts._replace(is_damaged=None)
    facts = facts._replace(is_reconfigured=any(finding.kind == "recovered" for finding in report.findings))
    prediction = report.libraries.get(report.library)
    is_spare = facts.own is not None and facts.own.role == "spare"  # it needs no log
    is_damaged = report.state == "damaged" and not is_spare
    return facts._replace(is_damaged=is_damaged, blocking_file=prediction and prediction.file)


def _endless_start(folder: str) -> str | None:
    """Return the damaged file, if any, that keeps a running server in the busy loop of its start."""
    with suppress(CaptureError):
        directory = read_directories(folder)[0]
        failure = start(directory, likely_library(directory)).failure
        # Only a snapshot can be judged while its server runs, because segments change.
        if failure is not None and failure.outcome == "hangs" and failure.file.startswith("snapshot-"):
            return failure.file
    return None
