"""Finds processes by name, and their open sockets, in /proc. Only root sees the sockets of other users."""

from __future__ import annotations

import os
import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

KNOWN = ("lxd", "incusd", "k8s-dqlite", "k8sd", "jujud", "jujuagentd", "microcephd", "microovnd", "microcloudd")
"""The programs that `--process auto` traces. They store their data in dqlite and encrypt server-to-server traffic."""
NAME_SIZE = 15
"""The kernel truncates process names to this many bytes."""
WILDCARDS = frozenset(("0.0.0.0", "::"))
TCP_TABLES = {"tcp": socket.AF_INET, "tcp6": socket.AF_INET6}
"""The files under /proc/PID/net that list TCP sockets, with their address families."""
_ADDRESS_SIZE = 28
_SOCKET = "socket:["
_MAPPED = "::ffff:"
"""The prefix of an IPv4-mapped IPv6 address."""

Address = tuple[str, int]


class Ends(NamedTuple):
    """The local and the remote address of a TCP socket."""

    local: Address
    remote: Address

    @property
    def is_listening(self) -> bool:
        return not self.remote[1]


class OpenSocket(NamedTuple):
    descriptor: int
    inode: int
    ends: Ends | None
    """None unless it is a TCP socket."""


def other_processes() -> list[int]:
    """The PIDs of all processes but this one, in ascending order."""
    return sorted({int(entry) for entry in os.listdir("/proc") if entry.isdecimal()} - {os.getpid()})


def processes_of(name: str) -> list[int]:
    """Return the PIDs of all other processes that have the given name."""
    kept = os.fsdecode(os.fsencode(name)[:NAME_SIZE])
    return [process for process in other_processes() if name_of(process) == kept]


def program_names(given: Iterable[str]) -> list[str]:
    """Return the process names among the arguments of `--process`, with the known programs for `auto`."""
    return [name for target in given if not target.isdecimal() for name in (KNOWN if target == "auto" else (target,))]


def selected_processes(given: Sequence[str]) -> set[int]:
    """Return the PIDs that the arguments of `--process` select now."""
    named = {process for name in program_names(given) for process in processes_of(name)}
    return named | {int(target) for target in given if target.isdecimal()}


def name_of(process: int) -> str:
    """Return a process's name as the kernel reports it; empty if the process has exited."""
    with suppress(OSError):
        return os.fsdecode(Path(f"/proc/{process}/comm").read_bytes()[:-1])
    return ""


def program_of(process: int) -> str:
    """Return the file name of a process's executable; empty if it has exited, or belongs to another user."""
    with suppress(OSError):
        return os.path.basename(os.readlink(f"/proc/{process}/exe")).removesuffix(" (deleted)")
    return ""


def network_id(process: int | str) -> int | None:
    """Identify a process's network namespace; None if the process has exited, or /proc hides it.

    Unlike /proc/PID/ns/net, the files under /proc/PID/net need no privileges. Each namespace has its own inodes there.
    """
    with suppress(OSError):
        return os.stat(f"/proc/{process}/net/tcp").st_ino
    return None


def service_of(process: int) -> str:
    """Return a process's cgroup path, which names its container and service; empty if it has none."""
    with suppress(OSError):
        for line in Path(f"/proc/{process}/cgroup").read_text().splitlines():
            _number, controllers, path = line.split(":", 2)
            if controllers in ("", "name=systemd") and path != "/":
                return path
    return ""


def is_running(process: int) -> bool:
    """Whether a process exists. This needs no privileges."""
    try:
        os.kill(process, 0)  # signal 0 only checks that the process exists
    except ProcessLookupError:
        return False
    except PermissionError:
        pass
    return True


def sockets_of(process: int) -> Iterator[OpenSocket]:
    """Yield the open sockets of a process. Raises PermissionError for another user's process."""
    known = tcp_sockets(process)
    for entry in os.listdir(f"/proc/{process}/fd"):
        inode = socket_inode(process, int(entry))
        if inode is not None:
            yield OpenSocket(int(entry), inode, known.get(inode))


def socket_inode(process: int, descriptor: int) -> int | None:
    """Return the inode of the socket behind a descriptor; None if it is not a socket."""
    with suppress(OSError):  # the descriptor was closed
        target = os.readlink(f"/proc/{process}/fd/{descriptor}")
        if target.startswith(_SOCKET):
            return int(target[len(_SOCKET) : -1])
    return None


def address(family: int, raw: bytes, port: int) -> Address:
    host = socket.inet_ntop(family, raw)
    return host.removeprefix(_MAPPED) if "." in host else host, port


def socket_address(data: bytes) -> Address | None:
    """Read a `struct sockaddr_in` or `sockaddr_in6`."""
    if len(data) < _ADDRESS_SIZE:
        return None
    (family,), (port,) = struct.unpack_from("=H", data), struct.unpack_from(">H", data, 2)
    if family not in (socket.AF_INET, socket.AF_INET6):
        return None
    return address(family, data[4:8] if family == socket.AF_INET else data[8:24], port)


def tcp_sockets(process: int | str) -> dict[int, Ends]:
    """Return the TCP sockets in a process's network namespace, by inode."""
    found: dict[int, Ends] = {}
    for name, family in TCP_TABLES.items():
        with suppress(OSError):  # IPv6 may be disabled
            found.update(parse_tcp_table(Path(f"/proc/{process}/net/{name}").read_text(), family))
    return found


def parse_tcp_table(text: str, family: int) -> Iterator[tuple[int, Ends]]:
    """Yield the inode and the addresses of each socket in one of `TCP_TABLES`."""
    for line in text.splitlines()[1:]:
        _number, local, remote, *more = line.split()
        yield int(more[6]), Ends(_address(family, local), _address(family, remote))


def _address(family: int, text: str) -> Address:
    """Parse an address of /proc/net/tcp: hexadecimal 32-bit words in native byte order, and the port."""
    host, port = text.split(":")
    words = (int(host[at : at + 8], 16) for at in range(0, len(host), 8))
    return address(family, b"".join(struct.pack("=I", word) for word in words), int(port, 16))
