"""Traces processes across restarts, and turns their socket calls into packets and process events."""

from __future__ import annotations

import math
import time
from typing import TYPE_CHECKING

from raft_dissect.capture.drops import PendingDrops, discarded, dropped
from raft_dissect.capture.errors import ProcessGoneError
from raft_dissect.capture.interfaces.live import RING_SIZE
from raft_dissect.capture.processes.conversations import Conversations
from raft_dissect.capture.processes.finding import is_running, name_of, processes_of, program_names, service_of
from raft_dissect.capture.processes.lifecycle import Lifecycle
from raft_dissect.capture.processes.permission import check_system, refused
from raft_dissect.capture.processes.program import Kind, Program
from raft_dissect.capture.processes.succession import FollowedServer, Succession
from raft_dissect.util.units import NEVER_NS, counted
from raft_dissect.values import CaptureProblem

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.capture.interfaces.names import InterfaceNames
    from raft_dissect.capture.processes.packets import Packets
    from raft_dissect.capture.shutdown import Shutdown

_CLOCK_ERROR_NS = 1_000_000
_LOSING_NS = 1_000_000_000
_COUNT_SECONDS = 1.0
_SKIP_REPORT_SECONDS = 60.0
_FILLING = 1 / 8
"""The fill level of the ring above which the reader must not pause."""


class ProcessReader:
    """Reads the kernel's ring of socket calls, and adds the resulting packets to a `Packets`."""

    def __init__(
        self,
        given: Sequence[str] | FollowedServer,
        names: InterfaceNames,
        file: int,
        packets: Packets,
        shutdown: Shutdown,
        ring_size: int = RING_SIZE,
        *,
        clients: bool = False,
    ) -> None:
        """Start tracing processes, given by PID or by name, or one server across its restarts.

        A name also matches processes that start later. With `clients`, the traffic of dqlite's clients is read too.
        Each process gets an interface number in `names`, under the source index `file`. Raises UnavailableError if
        tracing is not permitted or not supported, and CaptureError for an unknown PID.
        """
        server = given if isinstance(given, FollowedServer) else None
        self.name = given.name if isinstance(given, FollowedServer) else " ".join(given)
        check_system(self.name)
        self._names, self._file = names, file
        self._packets = packets
        numbers, wanted = _targets(given)
        self._succession: Succession | None = None
        self._expects_more = bool(wanted)
        """Whether more processes may start later."""
        self._ahead_ns = 0
        self._interfaces: dict[int, int] = {}
        """The interface number of each process."""
        self._has_seen_process = self._has_seen_tcp = False
        self._shutdown = shutdown
        self._drops = PendingDrops()
        self._reported = self._reaped = self._discarded = self._skipped = 0
        self._losing_until_ns = self._loss_ns = 0
        """Monotonic time of the last loss that was counted."""
        self._counted_at = self._skip_reported_at = -math.inf
        self._event_ns = time.monotonic_ns()
        """Monotonic time of the last event that was read."""
        self._set_clock()
        since_ns = time.monotonic_ns()
        self._lifecycle = Lifecycle(packets.put_event, self._clock_ns, file, follows=self._expects_more)
        try:
            self._program = Program(wanted, 1 << max(ring_size, 1 << 16).bit_length() - 1)
        except OSError as error:
            raise refused(self.name, error) from error
        try:
            self._conversations = Conversations(
                packets,
                self._interface_of,
                self._program.mute,
                self._clock_ns,
                self._lifecycle.serves,
                clients=clients,
            )
            self._followed = set(numbers)
            if server is None:
                self._followed.update(process for name in wanted for process in processes_of(name))
            else:
                self._succession = Succession(server, self._program)
            for process in self._followed:
                self._follow(process, since_ns, must_exist=process in numbers)
        except BaseException:
            self.close()
            raise

    @property
    def followed(self) -> int:
        """The current number of traced processes."""
        return len(self._followed)

    @property
    def is_over(self) -> bool:
        """Whether all processes have exited, and none was given by name."""
        return not self._expects_more and not self._followed

    @property
    def lost(self) -> int:
        """The number of system calls that were dropped or discarded."""
        return self._program.lost + self._discarded

    @property
    def read_ns(self) -> int:
        """The time of the last event that was read, in nanoseconds since the epoch."""
        return self._clock_ns(self._event_ns)

    @property
    def is_losing(self) -> bool:
        """Whether system calls were dropped near the reader's current position in the ring."""
        return self._program.lost > self._reported or self._event_ns < self._losing_until_ns

    @property
    def is_filling(self) -> bool:
        """Whether the ring is filling up, so that the reader must not pause."""
        return self._program.ring.filled > _FILLING

    def explain_silence(self) -> str | None:
        """Explain why the processes may have yielded no traffic so far, and what to try; None if there is traffic."""
        if self._conversations.has_begun:
            return None
        if not (self._followed or self._has_seen_process):
            return "no such process has run; `ps -eo pid,comm` lists the names of processes"
        if not self._has_seen_tcp:
            return "the process has exchanged no TCP data; it may be the wrong process, or have no reachable peer"
        return (
            "the process has TCP traffic, but no Raft passed through its UNIX sockets; it may be the wrong process, "
            "have no reachable peer, be a spare, or run without TLS, in which case -i IFACE reads its traffic"
        )

    def read(self) -> bool:
        """Process one batch of events; return False if the ring was empty."""
        self._set_clock()
        events = self._program.events()
        if events:
            self._event_ns = events[-1].time_ns
        elif self._program.lost > self._reaped:
            self._reap()
        self._conversations.is_lossy = self.is_losing
        if self._conversations.is_lossy:
            self._lifecycle.forget_attempts()
        for event in events if self._succession is None else self._succession.select(events):
            if event.kind == Kind.EXITED:
                self._exited(event.process, event.time_ns)
                continue
            if not event.is_unix:
                self._has_seen_tcp |= event.kind <= Kind.WRITTEN
                self._lifecycle.feed(event)
            self._conversations.feed(event)
        return bool(events)

    def problems(self, time_ns: int, frame: int) -> Iterator[CaptureProblem]:
        """Yield the reports of skipped payloads, and of the drops that start at or before a time."""
        now = time.monotonic()
        skipped, self._skipped = self._skipped, self._program.skipped
        if self._skipped > skipped and now - self._skip_reported_at >= _SKIP_REPORT_SECONDS:
            self._skip_reported_at = now
            detail = f"the analysis is behind, so large payloads of process {self.name} are skipped"
            yield CaptureProblem("limit", self._file, frame, 0, detail)
        if now - self._counted_at >= _COUNT_SECONDS:
            self._count_drops()
        yield from self._drops.due(time_ns, frame)

    def last_problems(
        self, end_ns: int, frame: int, unused: int = 0, unused_ns: int = NEVER_NS
    ) -> Iterator[CaptureProblem]:
        """After `stop`, discard the unread events and yield all remaining reports.

        `unused` is the number of packets, starting at `unused_ns`, that were read but never yielded. They count as
        discarded too.
        """
        self._count_drops()
        self._discarded = self._program.discard() + unused
        if self._discarded:
            self._drops.add(
                discarded(f"process {self.name}", self._file, self._discarded, min(self.read_ns, unused_ns), end_ns)
            )
        yield from self.problems(NEVER_NS, frame)

    def _count_drops(self) -> None:
        count = self._program.lost - self._reported
        if not count:
            return
        self._reported += count
        self._counted_at = time.monotonic()
        self._losing_until_ns = time.monotonic_ns() + _LOSING_NS  # a gap shows at a stream's next event
        self._shutdown.note_drop()
        first_ns, last_ns = self._program.take_loss_times()
        first_ns, self._loss_ns = first_ns or self._loss_ns, last_ns  # first_ns is 0 after a race with the last call
        detail = f"the kernel dropped {counted(count, 'system call')} of process {self.name}: its ring buffer was full"
        self._drops.add(dropped(self._file, count, self._clock_ns(first_ns), self._clock_ns(last_ns), detail))

    def _reap(self) -> None:
        """Mark processes as exited if their exit event was lost, which is certain only when the ring is empty."""
        lost = self._program.lost
        gone = [pid for pid in {*self._followed, *self._lifecycle.processes, *self._interfaces} if not is_running(pid)]
        if not self._program.ring.filled:
            self._reaped = lost
            for process in gone:
                self._exited(process, time.monotonic_ns())
                if self._succession is not None:
                    self._succession.exited(process, time.monotonic_ns())

    def stop(self) -> None:
        """Stop tracing. The events in the ring can still be read."""
        self._program.stop()

    def close(self) -> None:
        self._program.close()
        if self._succession is not None:
            self._succession.close()

    def _follow(self, process: int, since_ns: int, *, must_exist: bool) -> None:
        try:
            sockets = self._program.follow(process)
            for found in sockets:
                self._conversations.register(found)
            ends = [found.ends for found in sockets if found.ends is not None]
            self._lifecycle.attach(process, since_ns, ends, is_server=must_exist)
        except PermissionError as error:
            raise refused(self.name, error) from error
        except OSError as error:  # the process has exited
            if must_exist:
                raise ProcessGoneError(str(process), "there is no such process") from error

    def _exited(self, process: int, time_ns: int) -> None:
        self._has_seen_process = True
        self._followed.discard(process)
        self._lifecycle.exited(process, time_ns)
        self._conversations.exited(process, time_ns)
        if (interface := self._interfaces.pop(process, None)) is not None:
            self._names.leave(interface)

    def _interface_of(self, process: int) -> int:
        self._has_seen_process = True
        number = self._names.number(name_of(process), self._file, process, service_of(process))
        self._interfaces[process] = number
        return number

    def _set_clock(self) -> None:
        """Measure the offset between the wall clock and the monotonic clock, which the kernel uses for event times."""
        before = time.monotonic_ns()
        ahead = time.time_ns() - before
        is_exact = time.monotonic_ns() - before < _CLOCK_ERROR_NS  # otherwise this thread was preempted
        if (is_exact and abs(ahead - self._ahead_ns) > _CLOCK_ERROR_NS) or not self._ahead_ns:
            self._ahead_ns = ahead
            self._packets.newest_ns = 0

    def _clock_ns(self, monotonic_ns: int) -> int:
        return monotonic_ns + self._ahead_ns


def _targets(given: Sequence[str] | FollowedServer) -> tuple[list[int], list[str]]:
    """Return the PIDs to trace now, and the names of the processes to trace when they start."""
    if isinstance(given, FollowedServer):
        return [given.pid], list(given.programs)
    return [int(target) for target in given if target.isdecimal()], program_names(given)
