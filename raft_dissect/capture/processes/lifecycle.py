"""Derives process events from system calls: start, exit, local addresses and failed connection attempts."""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.process_records import is_loopback
from raft_dissect.capture.processes.finding import WILDCARDS, socket_address
from raft_dissect.capture.processes.program import Kind
from raft_dissect.values import Endpoint, Place, ProcessEvent

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from raft_dissect.capture.processes.finding import Ends
    from raft_dissect.capture.processes.program import SocketEvent
    from raft_dissect.values import ConnectError, ProcessEventKind

_ERRORS: dict[int, ConnectError] = {
    errno.ECONNREFUSED: "refused",
    errno.ETIMEDOUT: "timeout",
    errno.ENETUNREACH: "unreachable",
    errno.EHOSTUNREACH: "unreachable",
    errno.ENETDOWN: "unreachable",
    errno.EHOSTDOWN: "unreachable",
    errno.EINVAL: "unreachable",  # a blackhole route
    errno.EACCES: "prohibited",
    errno.EPERM: "prohibited",
}
"""The connection errors to record. Others, such as running out of local ports, reveal nothing about the peer."""
_DEADLINE_NS = 900_000_000
"""An attempt that is closed before this deadline counts as cancelled, not as failed.

go-dqlite dials all servers, and cancels the remaining attempts once it finds the leader.
"""
_REPEAT_NS = 500_000_000
"""Identical failures to connect to the same peer are recorded at most once per interval of this length."""
_MAX_FAILURES = 32
"""Maximum number of distinct failures recorded per `_REPEAT_NS`."""
_MAX_HOSTS, _MAX_ATTEMPTS = 16, 4096


class _Attempt(NamedTuple):
    peer: Endpoint
    since_ns: int


class _Process:
    def __init__(self, opening: ProcessEventKind, *, is_server: bool) -> None:
        self.opening: ProcessEventKind | None = opening
        """The kind of the process's first event; None once that event has been emitted."""
        self.is_server = is_server
        self.addresses: dict[str, None] = {}
        self.announced: tuple[str, ...] = ()
        """The addresses in its latest event."""
        self.attempts: dict[int, _Attempt] = {}
        """Connection attempts in progress, by socket."""
        self.failures: dict[tuple[Endpoint, ConnectError], int] = {}
        """When each recent failure was recorded."""

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(sorted([host for host in self.addresses if not is_loopback(host)] or self.addresses))

    def add_address(self, host: str) -> None:
        if host not in WILDCARDS and len(self.addresses) < _MAX_HOSTS:
            self.addresses[host] = None


class Lifecycle:
    """Emits events only for servers: processes that were specified by PID, listen on TCP or carry Raft.

    LXD and Incus run helper processes under their own name. A helper's start or exit is not a server restart.
    """

    def __init__(
        self, emit: Callable[[ProcessEvent], None], clock_ns: Callable[[int], int], file: int, *, follows: bool = False
    ) -> None:
        """`clock_ns` converts monotonic times, which all methods take, to times since the epoch.

        `follows` states that processes which start later are traced too.
        """
        self._follows = follows
        self._emit = emit
        self._clock_ns = clock_ns
        self._file = file
        self._processes: dict[int, _Process] = {}

    @property
    def processes(self) -> list[int]:
        """The PIDs of the processes that have not exited."""
        return list(self._processes)

    def attach(self, pid: int, time_ns: int, sockets: Iterable[Ends], *, is_server: bool) -> None:
        """Register a process that was already running, with its TCP sockets."""
        process = self._processes[pid] = _Process("attached", is_server=is_server)
        for ends in sockets:
            process.add_address(ends.local[0])
            process.is_server |= ends.is_listening
        self._open(process, time_ns)

    def serves(self, pid: int, time_ns: int) -> None:
        """Note that a process carries dqlite traffic."""
        process = self._process(pid)
        process.is_server = True
        self._announce(process, time_ns)

    def feed(self, event: SocketEvent) -> None:
        """Process an event on a TCP socket."""
        process, kind = self._process(event.process), event.kind
        attempt = process.attempts.pop(event.socket, None) if kind != Kind.LOCAL else None
        if kind == Kind.LOCAL and (address := socket_address(event.data)) is not None:
            process.add_address(address[0])
            self._announce(process, event.time_ns)
        elif kind == Kind.LISTENING:
            self.serves(event.process, event.time_ns)
        elif kind == Kind.REMOTE and (address := socket_address(event.data)) is not None:
            self._connect_returned(process, event, Endpoint(*address))
        elif attempt is not None and kind in (Kind.CHECKED, Kind.BROKEN):
            self._failed(process, event.time_ns, attempt.peer, _ERRORS.get(event.offset))
        elif attempt is not None and kind == Kind.CLOSED and event.time_ns - attempt.since_ns >= _DEADLINE_NS:
            self._failed(process, event.time_ns, attempt.peer, "timeout")

    def exited(self, pid: int, time_ns: int) -> None:
        process = self._processes.pop(pid, None)
        if process is not None:
            self._open(process, time_ns)
            self._event(process, "exited", time_ns)

    def forget_attempts(self) -> None:
        """Forget pending connection attempts after events were lost, since they may have succeeded unobserved."""
        for process in self._processes.values():
            process.attempts.clear()

    def _process(self, pid: int) -> _Process:
        process = self._processes.get(pid)
        if process is None:
            process = self._processes[pid] = _Process("started", is_server=False)
        return process

    def _connect_returned(self, process: _Process, event: SocketEvent, peer: Endpoint) -> None:
        if event.offset != errno.EINPROGRESS:
            self._failed(process, event.time_ns, peer, _ERRORS.get(event.offset))
        elif len(process.attempts) < _MAX_ATTEMPTS:
            process.attempts[event.socket] = _Attempt(peer, event.time_ns)

    def _failed(self, process: _Process, time_ns: int, peer: Endpoint, error: ConnectError | None) -> None:
        if error is None:
            return
        recent = process.failures = {key: at for key, at in process.failures.items() if time_ns - at < _REPEAT_NS}
        if (peer, error) not in recent and len(recent) < _MAX_FAILURES:
            recent[peer, error] = time_ns
            self._open(process, time_ns)
            self._event(process, "connect_failed", time_ns, peer, error)

    def _announce(self, process: _Process, time_ns: int) -> None:
        """Emit a server's first event once it has an address. Emit `attached` again for each new routable address."""
        hosts = process.hosts
        if hosts and process.opening is not None:
            self._open(process, time_ns)
        elif hosts and hosts != process.announced and not is_loopback(hosts[0]):
            self._event(process, "attached", time_ns)

    def _open(self, process: _Process, time_ns: int) -> None:
        if process.is_server and process.opening is not None:
            kind, process.opening = process.opening, None
            self._event(process, kind, time_ns)

    def _event(
        self,
        process: _Process,
        kind: ProcessEventKind,
        time_ns: int,
        peer: Endpoint | None = None,
        error: ConnectError | None = None,
    ) -> None:
        if process.is_server:
            hosts = process.announced = process.hosts
            place = Place(self._clock_ns(time_ns), 0, self._file)
            self._emit(ProcessEvent(kind, place, hosts, peer, error, is_followed=self._follows and kind == "exited"))
