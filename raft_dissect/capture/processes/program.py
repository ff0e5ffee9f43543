"""Loads the BPF program that records socket calls, and controls which processes and sockets it traces."""

from __future__ import annotations

import os
import struct
import time
from contextlib import suppress
from resource import RLIM_INFINITY, RLIMIT_MEMLOCK, setrlimit
from typing import NamedTuple

from raft_dissect.capture.processes import bpf
from raft_dissect.capture.processes.finding import NAME_SIZE, Ends, socket_inode, sockets_of
from raft_dissect.capture.processes.ring import Ring

_BUILT = "capture/processes/program.json"
_TRACEPOINTS = {"exec": "sched_process_exec", "exit": "sched_process_exit", "close": "sys_enter", "call": "sys_exit"}
"""The tracepoint for each part of the program, in attachment order. The last part depends on the others."""
_MAX_PROCESSES, _MAX_SOCKETS = 4096, 65536
_UNIX, _INET = 1, 2
_SOCKET = struct.Struct("=QQ16xI4x")
_DESCRIPTOR = struct.Struct("=II")
_EVENT = struct.Struct("=QQQIIIIII")
_BATCH_BYTES = 512 << 10
"""Bytes of events read per batch. A stop takes effect between batches."""
_LOST, _FIRST_LOST, _LAST_LOST, _SKIPPED = _LOSSES = range(4)
"""The fields of `struct losses` in program.c."""


class Kind:
    """The kinds of events, as in program.c. They are plain integers, because enum members are slow to look up."""

    READ = 0
    WRITTEN = 1
    OPENED = 2
    LOCAL = 3
    REMOTE = 4
    CLOSED = 5
    BROKEN = 6
    EXITED = 7
    FINISHED = 8
    LISTENING = 9
    CHECKED = 10
    BOUND = 11


class SocketEvent(NamedTuple):
    time_ns: int
    """On the monotonic clock."""
    socket: int
    """A number that uniquely identifies the socket."""
    offset: int
    """Bytes that the process had read or written before this call, since the socket was opened or discovered.

    For REMOTE, BROKEN and CHECKED events, this field holds the errno, or 0.
    """
    kind: int
    process: int
    thread: int
    family: int
    size: int
    whole: int
    """Bytes that the call transferred; `data` may hold fewer."""
    data: bytes

    @property
    def is_unix(self) -> bool:
        return self.family == _UNIX


class ExistingSocket(NamedTuple):
    """A socket that was already open when tracing began."""

    socket: int
    process: int
    ends: Ends | None
    """None unless it is a TCP socket."""


class Program:
    def __init__(self, names: list[str], ring_size: int) -> None:
        """Load the program, which traces every new process whose name is in `names`. Raises OSError."""
        with suppress(OSError, ValueError):  # before Linux 5.11, maps count as locked memory
            setrlimit(RLIMIT_MEMLOCK, (RLIM_INFINITY, RLIM_INFINITY))
        self.ring = Ring(ring_size)
        self._descriptors = [self.ring.descriptor]
        self._found = 0
        try:
            maps = self._make_maps()
            self._processes, self._sockets = maps["processes"], maps["sockets"]
            self._muted = bpf.mapped_numbers(maps["wishes"], _MAX_SOCKETS)
            self._lost = bpf.mapped_numbers(maps["lost"], len(_LOSSES))
            for name in names:
                bpf.put(maps["names"], os.fsencode(name)[:NAME_SIZE].ljust(16, b"\0"), bytes(4))
            parts = bpf.linked(_BUILT, maps)
            self._links = [
                self._keep(bpf.attach(self._keep(bpf.load(parts[part])), tracepoint))
                for part, tracepoint in _TRACEPOINTS.items()
            ]
        except BaseException:
            self.close()
            raise

    def follow(self, process: int) -> list[ExistingSocket]:
        """Trace a running process, and return its open sockets. Raises OSError."""
        since = time.monotonic_ns()
        try:
            bpf.put(self._processes, struct.pack("=I", process), struct.pack("=Q", since), new_only=True)
        except FileExistsError:  # the process has just started, and is already traced
            return []
        found = []
        for known in sockets_of(process):
            self._found += 1
            key = _DESCRIPTOR.pack(process, known.descriptor)
            value = _SOCKET.pack(self._found, since, _UNIX if known.ends is None else _INET)
            with suppress(FileExistsError):  # the socket has just been opened, and is already traced
                bpf.put(self._sockets, key, value, new_only=True)
                if socket_inode(process, known.descriptor) == known.inode:
                    found.append(ExistingSocket(self._found, process, known.ends))
                else:  # the descriptor may now be a file, which must not be read
                    bpf.remove(self._sockets, key)
        return found

    def unfollow(self, process: int) -> bool:
        """Stop tracing a process. Returns False if the kernel refuses, as it can without root before Linux 5.19."""
        try:
            bpf.remove(self._processes, struct.pack("=I", process))
        except OSError:
            return False
        return True

    def events(self) -> list[SocketEvent]:
        """Take the next batch of events from the ring."""
        return [_event(raw) for raw in self.ring.events(_BATCH_BYTES)]

    def mute(self, socket: int, *, except_close: bool = False) -> None:
        """Stop reporting events for a socket. With `except_close`, only its reads and writes are suppressed."""
        self._muted[socket % _MAX_SOCKETS] = socket << 1 | except_close

    @property
    def lost(self) -> int:
        """The number of events that were dropped because the ring was full."""
        return self._lost[_LOST]

    @property
    def skipped(self) -> int:
        """Bytes of payload that were left out because the ring was half full."""
        return self._lost[_SKIPPED]

    def take_loss_times(self) -> tuple[int, int]:
        """Return the monotonic times of the first and last loss since the previous call; the first may be 0."""
        first_ns, self._lost[_FIRST_LOST] = self._lost[_FIRST_LOST], 0
        return first_ns, self._lost[_LAST_LOST]

    def discard(self) -> int:
        """Empty the ring, and return the number of events that it held."""
        return self.ring.discard()

    def stop(self) -> None:
        """Detach the program. The events in the ring can still be read."""
        while self._links:
            link = self._links.pop()
            self._descriptors.remove(link)
            os.close(link)

    def close(self) -> None:
        while self._descriptors:
            os.close(self._descriptors.pop())

    def _make_maps(self) -> dict[str, int]:
        hashed, array = bpf.HASH, bpf.ARRAY
        return {
            "ring": self.ring.descriptor,
            "names": self._keep(bpf.create_map(hashed, 16, 4, _MAX_PROCESSES)),
            "processes": self._keep(bpf.create_map(hashed, 4, 8, _MAX_PROCESSES)),
            "sockets": self._keep(bpf.create_map(bpf.LRU_HASH, _DESCRIPTOR.size, _SOCKET.size, _MAX_SOCKETS)),
            "wishes": self._keep(bpf.create_map(array, 4, 8, _MAX_SOCKETS, may_be_mapped=True)),
            "lost": self._keep(bpf.create_map(array, 4, 8 * len(_LOSSES), 1, may_be_mapped=True)),
        }

    def _keep(self, descriptor: int) -> int:
        self._descriptors.append(descriptor)
        return descriptor


def _event(raw: memoryview) -> SocketEvent:
    """Parse a `struct event` of program.c. Its slot may be longer than its data."""
    fields = _EVENT.unpack_from(raw)
    size = fields[7]
    return tuple.__new__(SocketEvent, (*fields, bytes(raw[_EVENT.size : _EVENT.size + size]) if size else b""))
