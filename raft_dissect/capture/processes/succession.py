"""Follows one server across restarts, and ignores all other processes that share its name.

The kernel traces each new process of the server's program from its start, so that no connection is missed. Such a
candidate's events are held back until it proves to be the successor: it binds the server's address in the server's
network namespace, and the previous process has exited.
"""

from __future__ import annotations

import math
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.process_records import is_loopback
from raft_dissect.capture.processes.finding import (
    TCP_TABLES,
    WILDCARDS,
    is_running,
    network_id,
    parse_tcp_table,
    socket_address,
)
from raft_dissect.capture.processes.program import Kind
from raft_dissect.util.bounded import put

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.capture.processes.finding import Address
    from raft_dissect.capture.processes.program import Program, SocketEvent

_MAX_CANDIDATES, _MAX_IGNORED = 32, 4096
_MAX_HELD = 1 << 20
"""Bytes of events per candidate. A server binds its address long before it has exchanged that much."""
_EVENT_BYTES = 400
_CHECK_SECONDS = 5.0


class FollowedServer(NamedTuple):
    """The identity of a server, which outlasts its process."""

    pid: int
    name: str
    programs: Sequence[str]
    """The process names under which it can start again."""
    listeners: Sequence[Address]
    log: Callable[[str], object]
    """Receives a line for the user when the process exits or is replaced."""


@dataclass
class _Candidate:
    events: list[SocketEvent] = field(default_factory=list)
    size: int = 0
    has_bound: bool = False
    """Whether it has bound the server's address, in the server's network namespace."""
    unconfirmed: tuple[int, Address] | None = None
    """A socket with the server's address whose namespace is not known yet, and that address."""


class Succession:
    """Selects the events of the server's current process. Create it before root is dropped."""

    def __init__(self, server: FollowedServer, program: Program) -> None:
        self._server, self._program = server, program
        self._pid: int | None = server.pid
        """None from the exit of a process until its successor is known."""
        self._exited_ns = 0
        self._network = network_id(server.pid)
        self._candidates: dict[int, _Candidate] = {}
        self._ignored: dict[int, float] = {}
        """For each rejected process, the monotonic time of its last possible event. Its PID can be reused later."""
        self._check_at, self._was_listening = math.inf, False
        self._files = ExitStack()
        self._tables = []
        """Open files keep showing the namespace's sockets after the process has exited."""
        for name, family in TCP_TABLES.items():
            with suppress(OSError):  # IPv6 may be disabled
                table = open(f"/proc/{server.pid}/net/{name}", "rb", buffering=0)  # noqa: SIM115 - closed in `close`
                self._tables.append((self._files.enter_context(table), family))

    def select(self, events: Iterable[SocketEvent]) -> Iterator[SocketEvent]:
        """Yield the server's events, including those that were held back. Call this regularly, even without events."""
        for event in events:
            if event.process != self._pid:
                self._consider(event)
            elif event.kind != Kind.EXITED:
                yield event
                continue
            else:
                yield event
                self.exited(event.process, event.time_ns)
            yield from self._adopt()
        yield from self._adopt()
        if time.monotonic() >= self._check_at:
            self._check_listener()

    def exited(self, pid: int, time_ns: int) -> None:
        """Note that a process has exited, at a monotonic time."""
        if pid == self._pid:
            self._pid, self._exited_ns, self._was_listening = None, time_ns, False
            self._check_at = time.monotonic() + _CHECK_SECONDS
            self._server.log(f"{self._server.name} (PID {pid}) has exited; waiting for it to restart")

    def close(self) -> None:
        self._files.close()

    def _consider(self, event: SocketEvent) -> None:
        pid = event.process
        if event.kind == Kind.EXITED:
            self._candidates.pop(pid, None)
            self._ignored.pop(pid, None)
        elif event.time_ns <= self._ignored.get(pid, 0):
            self._program.mute(event.socket)
        else:
            self._hold(self._candidates.setdefault(pid, _Candidate()), event)
            if len(self._candidates) > _MAX_CANDIDATES:
                self._reject(next(iter(self._candidates)))

    def _hold(self, candidate: _Candidate, event: SocketEvent) -> None:
        candidate.events.append(event)
        candidate.size += event.size + _EVENT_BYTES
        address = socket_address(event.data) if event.kind == Kind.BOUND else None
        if address is not None and self._is_own(address):
            candidate.unconfirmed = event.socket, address
        if candidate.unconfirmed is not None and _shows_network(event, candidate.unconfirmed[0]):
            candidate.has_bound = self._shares_network(event.process, candidate.unconfirmed[1])
            candidate.unconfirmed = None
            if not candidate.has_bound:
                self._reject(event.process)
        elif candidate.size > _MAX_HELD:
            self._reject(event.process)

    def _reject(self, pid: int) -> None:
        del self._candidates[pid]
        put(self._ignored, pid, time.monotonic_ns() if self._program.unfollow(pid) else math.inf, _MAX_IGNORED)

    def _adopt(self) -> list[SocketEvent]:
        """If the server has exited and its successor is known, follow that process and return its events so far."""
        if self._pid is not None:
            return []
        for pid, candidate in self._candidates.items():
            if candidate.has_bound:
                self._pid, self._check_at = pid, math.inf
                self._server.log(f"{self._server.name} has restarted; following PID {pid}")
                # A start that preceded the exit would leave the server looking down.
                events = self._candidates.pop(pid).events
                return [event._replace(time_ns=max(event.time_ns, self._exited_ns + 1)) for event in events]
        return []

    def _is_own(self, address: Address) -> bool:
        """Whether a listener at this address conflicts with one of the server's, so that both cannot run at once."""
        host, port = address
        listeners = self._server.listeners
        return any(port == own[1] and (host == own[0] or WILDCARDS & {host, own[0]}) for own in listeners)

    def _shares_network(self, pid: int, bound: Address) -> bool:
        network = network_id(pid)
        if network is not None:
            return network == self._network
        if self._pid is not None:
            return False
        # If the process has already exited, only its address is left. Few hosts have it in two namespaces.
        is_routable = bound[0] not in WILDCARDS and not is_loopback(bound[0])
        return self._is_listening() or (is_routable and bound in self._server.listeners and not is_running(pid))

    def _is_listening(self) -> bool:
        """Whether any process in the server's network namespace listens at the server's address."""
        for file, family in self._tables:
            file.seek(0)
            sockets = parse_tcp_table(file.readall().decode(), family)
            if any(ends.is_listening and self._is_own(ends.local) for _, ends in sockets):
                return True
        return False

    def _check_listener(self) -> None:
        """Warn once if the server is back, but in a process that is not traced.

        The listener must be seen twice, because the successor's events may still be in the ring the first time.
        """
        was_listening, self._was_listening = self._was_listening, self._is_listening()
        self._check_at = time.monotonic() + _CHECK_SECONDS
        if was_listening and self._was_listening:
            self._check_at = math.inf
            self._server.log(
                f"warning: the address of {self._server.name} is in use again, but the new process is not traced, "
                "so only its packets are captured; restart this command"
            )


def _shows_network(event: SocketEvent, socket: int) -> bool:
    """Whether a process's namespace can be decided now. If /proc hides the process, only its listener shows that."""
    is_listening = (event.kind, event.socket) == (Kind.LISTENING, socket)
    return is_listening or network_id(event.process) is not None or not is_running(event.process)
