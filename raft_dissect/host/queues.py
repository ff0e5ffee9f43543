"""Reads the state of a server's sockets. It shows old faults, for which a short capture may hold no packet."""

from __future__ import annotations

import os
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from raft_dissect.capture.detection.servers import descriptor_targets, may_exist
from raft_dissect.capture.processes.finding import sockets_of
from raft_dissect.host.connections import unsent
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from raft_dissect.capture.processes.finding import Ends

_ESTABLISHED, _SYN_SENT, _LISTEN = "01", "02", "0A"
_STUCK = {_ESTABLISHED: 4, _SYN_SENT: 1}
"""So many retransmission timeouts in a row take at least a second. Clients soon abandon an attempt to connect."""
_ACCEPTING = "00010000"
"""The flags of a listening UNIX socket."""
_API_SOCKETS = ("unix.socket", "control.socket", "kine.sock")
"""The prefixes of the file names in LXD and Incus, MicroCeph and MicroK8s. Other sockets may be unlinked on purpose."""
_ACCEPT_SAMPLES = 10
_SAMPLE_SECONDS = 0.1
_MAX_HOSTS = 100
_MAX_QUERIES = 1000


def usable_sockets(pid: int) -> tuple[Ends, ...]:
    """Return the listening and the established sockets; the others prove no running peer. Raises OSError."""
    return tuple(ends for ends, state, _ in _tcp_sockets(pid) if state in (_ESTABLISHED, _LISTEN))


def unacknowledging_hosts(pid: int) -> tuple[str, ...]:
    """Return the hosts to which a connection of the process keeps retransmitting. Raises OSError."""
    hosts = {ends.remote[0] for ends, state, timeouts in _tcp_sockets(pid) if 0 < _STUCK.get(state, 0) <= timeouts}
    return tuple(sorted(hosts)[:_MAX_HOSTS])


def unsent_to(pid: int) -> tuple[str, ...]:
    """Return the remote ends to which the process's own host fails to send. Raises OSError.

    Call this in the network namespace of the process.
    """
    waiting = [ends for ends, state, _ in _tcp_sockets(pid) if state in _STUCK]
    return tuple(sorted({str(Endpoint(*ends.remote)) for ends in unsent(waiting[:_MAX_QUERIES])})[:_MAX_HOSTS])


def unaccepted_connections(pid: int) -> Counter[str]:
    """Count the connections that waited at each UNIX socket of the process throughout a second. Raises OSError.

    The kernel lists only those of clients in the same network namespace. An abstract name begins with `@`.
    """
    owned, least = {*descriptor_targets(pid)}, None
    for _ in range(_ACCEPT_SAMPLES):
        named = [row for row in _table(pid, "unix") if len(row) > 7]
        listeners = [row for row in named if row[3] == _ACCEPTING]
        # Servers in containers can have the same path.
        foreign = [row[7:] for row in listeners if f"socket:[{row[6]}]" not in owned]
        paths = [row[7:] for row in listeners if row[7:] not in foreign]
        waiting = Counter(row[7] for row in named if row[6] == "0" and row[7:] in paths)  # accept() assigns the inode
        if not (least := waiting & (least or waiting)):
            break
        time.sleep(_SAMPLE_SECONDS)
    return least or Counter()


def stuck_listen_queue(pid: int, port: str) -> int:
    """Return the length of the process's TCP listen queue, if it has not shrunk for a second. Raises OSError."""
    owned, length = {*descriptor_targets(pid)}, 1
    for _ in range(_ACCEPT_SAMPLES):
        listeners = (row for name in ("tcp", "tcp6") for row in _table(pid, name) if row[3] == _LISTEN)
        own = (row for row in listeners if f"socket:[{row[9]}]" in owned and str(_second_number(row[1])) == port)
        before, length = length, sum(_second_number(row[4]) for row in own)
        if length < before:
            return 0
        time.sleep(_SAMPLE_SECONDS)
    return length


def _second_number(field: str) -> int:
    """Return the port of `address:port`, or the receive queue of `send:receive`."""
    return int(field.partition(":")[2], 16)


def is_socket_deleted(pid: int) -> bool:
    """Whether the process listens on an API socket whose file is missing from its directory. Raises OSError."""
    owned = {*descriptor_targets(pid)}
    listeners = (row for row in _table(pid, "unix") if len(row) == 8 and row[3] == _ACCEPTING)
    paths = (Path(row[7]) for row in listeners if f"socket:[{row[6]}]" in owned)
    return any(_is_missing(path, pid) for path in paths if path.is_absolute() and path.name.startswith(_API_SOCKETS))


def _is_missing(path: Path, pid: int) -> bool:
    """Whether a directory lacks a file. A symbolic link may leave the process's mounts, and so proves nothing."""
    file, *parents = (f"/proc/{pid}/root{part}" for part in (path, *path.parents))
    return os.access(parents[0], os.X_OK) and not any(map(os.path.islink, parents)) and not may_exist(file)


def _tcp_sockets(pid: int) -> list[tuple[Ends, str, int]]:
    """Return each socket with its state and its consecutive retransmission timeouts."""
    states = {int(row[9]): (row[3], int(row[6], 16)) for name in ("tcp", "tcp6") for row in _table(pid, name)}
    return [(found.ends, *states[found.inode]) for found in sockets_of(pid) if found.ends and found.inode in states]


def _table(pid: int, name: str) -> list[list[str]]:
    with suppress(OSError):  # IPv6 may be disabled
        return [line.split() for line in Path(f"/proc/{pid}/net/{name}").read_text(errors="replace").splitlines()[1:]]
    return []
