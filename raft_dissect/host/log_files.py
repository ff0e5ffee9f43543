"""Checks that a running server still has its Raft log. It keeps writing to open files that were deleted or moved."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY
from raft_dissect.capture.detection.servers import descriptor_targets
from raft_dissect.capture.processes.finding import name_of
from raft_dissect.disk.segments import NAME as SEGMENT_NAME
from raft_dissect.disk.sources import SET_ASIDE, stored_configuration

if TYPE_CHECKING:
    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.values.host import LogFault

_DELETED = " (deleted)"
_CLOSING_SECONDS = 0.2
"""A server may remove a segment that it is about to close."""
_SET_ASIDE_SECONDS = 24 * 3600


def log_fault(pid: int, folder: str | None) -> LogFault | None:
    """Return what has happened to the log of a process, if anything. Raises OSError if the process exits."""
    targets = {*descriptor_targets(pid)}
    segments = {path for path in targets if SEGMENT_NAME.fullmatch(os.path.basename(path).removesuffix(_DELETED))}
    if deleted := {path for path in segments if path.endswith(_DELETED)}:
        time.sleep(_CLOSING_SECONDS)
        return None if deleted.isdisjoint(descriptor_targets(pid)) else "deleted"
    databases = (os.path.dirname(path) for path in targets if os.path.basename(path) == LXD_DATABASE)
    expected = [f"/proc/{pid}/root{parent}/{LXD_RAFT_DIRECTORY}" for parent in databases]
    if segments and any(_is_missing(path, pid) for path in expected):
        return "moved"
    return "truncated" if folder is not None and _has_set_aside(folder) else None


def has_forgotten_cluster(server: LocalServer) -> bool:
    """Whether LXD or Incus runs standalone on the log of a cluster, as it does after the loss of `local.db`."""
    with suppress(OSError):
        if server.is_standalone and (found := stored_configuration(f"/proc/{server.pid}/root{server.directory}")):
            return len(found.members) > 1
    return False


def _is_missing(path: str, pid: int) -> bool:
    """Whether LXD or Incus lacks its Raft directory. Another program may have a file of the same name."""
    is_lxd = name_of(pid).startswith(("lxd", "incus"))
    return is_lxd and os.path.isdir(os.path.dirname(path)) and not os.path.lexists(path)


def _has_set_aside(folder: str) -> bool:
    """Whether a recent start renamed damaged segments, which changes the time of their inodes."""
    with suppress(OSError):
        paths = (os.path.join(folder, name) for name in os.listdir(folder) if SET_ASIDE.fullmatch(name))
        return any(time.time() - os.lstat(path).st_ctime <= _SET_ASIDE_SECONDS for path in paths)
    return False
