"""The data directories on this host, and whether a server is running on one."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY
from raft_dissect.capture.detection.servers import find_servers, inspect
from raft_dissect.capture.processes.finding import other_processes

_PRODUCT_DIRECTORIES = {
    "/var/snap/lxd/common/lxd/database/global": ("lxd",),
    "/var/lib/lxd/database/global": ("lxd",),
    "/var/lib/incus/database/global": ("incusd",),
    "/var/snap/microk8s/current/var/kubernetes/backend": ("k8s-dqlite",),
    "/var/snap/k8s/common/var/lib/k8s-dqlite": ("k8s-dqlite",),
    "/var/snap/k8s/common/var/lib/k8sd/state/database": ("k8sd",),
    "/var/snap/microceph/common/state/database": ("microcephd",),
    "/var/snap/microcloud/common/state/database": ("microcloudd",),
    "/var/snap/microovn/common/state/database": ("microovnd",),
    "/var/lib/juju/dqlite": ("jujud", "jujuagentd"),
}
"""The usual Raft directories, with the names of the processes that use them."""
_HOME_VARIABLES = ("LXD_DIR", "INCUS_DIR")


def local_directories(*, with_empty: bool = False) -> list[str]:
    """Return the products' Raft directories that exist, and those of running servers. Raises PermissionError.

    `with_empty` includes empty ones, such as that of an LXD spare.
    """
    paths = [f"{home}/database/{LXD_RAFT_DIRECTORY}" for name in _HOME_VARIABLES if (home := os.environ.get(name))]
    paths += _PRODUCT_DIRECTORIES
    for server in find_servers().servers if os.path.isdir("/proc") else ():
        if server.stored is not None:
            file = server.stored.path
            folder = file.with_name(LXD_RAFT_DIRECTORY) if file.name == LXD_DATABASE else file.parent
            in_its_root = f"/proc/{server.pid}/root{folder}"
            paths.append(str(folder) if _is_same(str(folder), in_its_root) else in_its_root)
    found: dict[tuple[int, int], str] = {}
    for path in paths:
        with suppress(FileNotFoundError, NotADirectoryError):
            if os.listdir(path) or with_empty:
                status = os.stat(path)
                found.setdefault((status.st_dev, status.st_ino), path)
    return [*found.values()]


def programs_of(folder: str) -> tuple[str, ...]:
    """Return the possible process names of a Raft directory's server; none if the product is unknown."""
    elsewhere = ("lxd", "incusd") if Path(folder).name == LXD_RAFT_DIRECTORY else ()
    return next((names for path, names in _PRODUCT_DIRECTORIES.items() if _is_same(path, folder)), elsewhere)


def is_in_use(folder: str) -> bool:
    """Whether a process that this user may inspect is running on a Raft directory."""
    for pid in other_processes() if os.path.isdir("/proc") else ():
        with suppress(OSError):  # it has exited, or belongs to another user
            if _writes_to(pid, folder) or (_has_argument(pid, folder) and inspect(pid) is not None):
                return True
    return False


def _is_same(path: str, other: str) -> bool:
    try:
        return os.path.samefile(path, other)
    except OSError:
        return False


def _writes_to(pid: int, folder: str) -> bool:
    """Whether the process has an open segment, the lock file or LXD's `local.db` open for writing."""
    for descriptor in list(os.scandir(f"/proc/{pid}/fd")):  # an early return must not leave it open
        with suppress(FileNotFoundError):  # the descriptor was closed
            name = os.readlink(descriptor).rpartition("/")[2]
            if name.startswith(("open-", "dqlite-lock")) or name == LXD_DATABASE:
                path = os.path.join(folder, "..", name) if name == LXD_DATABASE else os.path.join(folder, name)
                is_live = name != LXD_DATABASE or _is_same(folder, os.path.join(folder, "..", LXD_RAFT_DIRECTORY))
                is_writable = descriptor.stat(follow_symlinks=False).st_mode & stat.S_IWUSR
                if is_live and is_writable and _is_same(descriptor.path, path):
                    return True
    return False


def _has_argument(pid: int, folder: str) -> bool:
    """Whether the command line names the folder. Older servers keep no file open until their first write."""
    for argument in os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[1:]:
        path = argument.partition("=")[2] if argument.startswith("-") else argument
        base = f"/proc/{pid}/root" if path.startswith("/") else f"/proc/{pid}/cwd/"
        if path and any(_is_same(f"{base}{path}/{below}", folder) for below in ("", "database", "data")):
            return True
    return False
