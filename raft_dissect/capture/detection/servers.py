"""Finds Raft servers among the processes in /proc.

The process name is not enough: LXD runs helpers under its own name, and a program that embeds dqlite can have any name.
A process counts as a server if it listens on TCP, and either has a file open in a Raft directory or has loaded a Raft
library. One that has lost its listening socket must have both, or a Raft file and a known name.
"""

from __future__ import annotations

import errno
import os
import re
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY, own_port, stored_members
from raft_dissect.capture.processes.finding import KNOWN, name_of, other_processes, sockets_of
from raft_dissect.util.addresses import split

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.capture.detection.member_lists import StoredMembers
    from raft_dissect.capture.processes.finding import Ends

_RAFT_FILE = re.compile(r"open-\d+|dqlite-lock")
"""Matches open segments, which exist from the first append after startup, and the lock file of recent dqlite."""
_LIBRARY = re.compile(rb"/lib(?:dqlite|cowsql|raft)\.so\.\d")
_DEFAULT_DIRECTORIES = {
    "jujud": "/var/lib/juju/dqlite",
    "jujuagentd": "/var/lib/juju/dqlite",
    "k8s-dqlite": "/var/tmp/k8s-dqlite",
}


class LocalServer(NamedTuple):
    """A Raft server that runs on this host, or in one of its containers."""

    pid: int
    name: str
    sockets: tuple[Ends, ...]
    """Its TCP listeners and connections."""
    stored: StoredMembers | None
    directory: PurePosixPath | None = None
    """Its Raft directory, as the server sees it; None if that is unknown."""

    @property
    def member_addresses(self) -> list[tuple[str, int]]:
        """The hosts and ports in its member list."""
        listed = self.stored and self.stored.members
        addresses = (split(member.address) for member in (listed.members if listed else ()))
        return [(host, int(port)) for host, port in addresses if 0 < int(port) < 1 << 16]

    @property
    def ports(self) -> list[int]:
        """The server's listening ports, limited to those in the member list if that list has any of them."""
        listening = {ends.local[1] for ends in self.sockets if ends.is_listening}
        return sorted(listening & {port for _, port in self.member_addresses} or listening)

    @property
    def is_standalone(self) -> bool:
        """Whether it is an LXD or Incus server that is not clustered, and so has no Raft traffic."""
        return self.stored is not None and self.stored.members is not None and not self.stored.members.members


class Scan(NamedTuple):
    """The result of inspecting all processes."""

    servers: list[LocalServer]
    denied: list[int]
    """The processes that this user is not permitted to inspect."""


def find_servers(processes: Iterable[int] | None = None) -> Scan:
    """Inspect some processes, by default all."""
    servers: dict[tuple[int, ...], LocalServer] = {}
    denied = []
    for pid in other_processes() if processes is None else sorted(processes):
        try:
            if (server := inspect(pid)) is not None:
                # A forked child has the sockets of its parent, which usually has the lower PID.
                inodes = sorted(found.inode for found in sockets_of(pid) if found.ends and found.ends.is_listening)
                servers.setdefault(tuple(inodes) or (-pid,), server)
        except PermissionError:
            denied.append(pid)
        except OSError:
            continue  # the process has exited
    return Scan(list(servers.values()), denied)


def inspect(pid: int, *, is_server: bool = False) -> LocalServer | None:
    """Describe a process if it is a server. With `is_server`, any TCP listener counts as one. Raises OSError."""
    targets = list(descriptor_targets(pid))
    if not any(target.startswith("socket:") for target in targets):
        return None
    name, root = name_of(pid), f"/proc/{pid}/root"
    directory = _open_raft_directory(root, targets)
    if directory is None and not (is_server or name in KNOWN or _has_raft_library(pid)):
        return None
    server = LocalServer(pid, name, tuple(found.ends for found in sockets_of(pid) if found.ends), None)
    if directory is not None:
        server = server._replace(stored=stored_members(root, directory), directory=directory)
        has_lost_listener = not server.ports and (name in KNOWN or _has_raft_library(pid))
        return server if server.ports or server.is_standalone or has_lost_listener else None
    # A server has no Raft file open after a restart without quorum.
    for candidate in named_directories(pid, name):
        configured = server._replace(stored=stored_members(root, candidate), directory=candidate)
        # The list of a server that has not joined has no usable entry, and a crash can leave it empty.
        if {own_port(root, candidate), *(port for _, port in configured.member_addresses)} & {*server.ports}:
            return configured
    # Without a Raft directory, a process with a known name is a helper, such as `lxd forkproxy`, or a Juju agent.
    return server if server.ports and (is_server or name not in KNOWN) else None


def descriptor_targets(pid: int) -> Iterator[str]:
    """Yield the paths and sockets that a process has open. Raises OSError."""
    for descriptor in os.listdir(f"/proc/{pid}/fd"):
        with suppress(FileNotFoundError):  # the descriptor was closed
            yield os.readlink(f"/proc/{pid}/fd/{descriptor}")


def _open_raft_directory(root: str, targets: list[str]) -> PurePosixPath | None:
    """The Raft directory that contains some of the open files, as a path in the process's own file system."""
    for target in targets:
        parent, _, name = target.rpartition("/")
        if name != LXD_DATABASE and not _RAFT_FILE.fullmatch(name):
            continue
        # After chroot(), the kernel shows a path with the root directory in front.
        directory = PurePosixPath("/", f"{parent}/".removeprefix(f"{os.readlink(root)}/"))
        markers: tuple[str, ...] = ("metadata1", "info.yaml")
        if name == LXD_DATABASE:
            directory, markers = directory / LXD_RAFT_DIRECTORY, ("",)  # a spare's directory is empty
        if any(may_exist(f"{root}{directory}/{marker}") for marker in markers):
            return directory
    return None


def may_exist(path: str) -> bool:
    """Like `os.path.lexists`, but true if the file system has failed, so that it cannot tell."""
    try:
        os.lstat(path)
    except OSError as error:
        return error.errno == errno.EIO
    return True


def _has_raft_library(pid: int) -> bool:
    return _LIBRARY.search(Path(f"/proc/{pid}/maps").read_bytes()) is not None


def named_directories(pid: int, name: str) -> Iterator[PurePosixPath]:
    """Yield the paths that a server's command line suggests for its Raft directory; they may not exist.

    k8s-dqlite specifies the directory with `--storage-dir`, microcluster uses `database` under `--state-dir`, and other
    programs use `data`. Raises OSError.
    """
    arguments = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[1:]
    paths = [argument.partition("=")[2] if argument.startswith("-") else argument for argument in arguments]
    for path in paths:
        if path.startswith("/") and not os.path.isfile(f"/proc/{pid}/root{path}"):
            yield from (PurePosixPath(path, below) for below in ("", "database", "data"))
    if name in _DEFAULT_DIRECTORIES:
        yield PurePosixPath(_DEFAULT_DIRECTORIES[name])
