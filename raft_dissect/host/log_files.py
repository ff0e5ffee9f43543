"""Checks that a running server still has its Raft log.

It reads the log only when it starts or sends a snapshot, and keeps writing to open files that were deleted or moved.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY
from raft_dissect.capture.detection.servers import named_directories
from raft_dissect.capture.processes.finding import name_of
from raft_dissect.disk.segments import NAME as SEGMENT_NAME
from raft_dissect.disk.small_files import METADATA_FILES, UNCLUSTERED
from raft_dissect.disk.sources import SET_ASIDE, read_small_files, skim_directory, stored_configuration
from raft_dissect.disk.startup import LIBRARIES, start

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from raft_dissect.values.host import LogFault

_DELETED = " (deleted)"
_CHANGING_SECONDS = 0.2
"""The files are inconsistent for a moment while a server closes a segment, or truncates or replaces its log."""
_SET_ASIDE_SECONDS = 24 * 3600
_BLOCK_BYTES = 4096


def log_fault(pid: int, folder: str | None) -> LogFault | None:
    """Return what has happened to the log of a process, if anything. Raises OSError if the process exits."""
    if faults := [*_lost_files(pid, folder)]:
        time.sleep(_CHANGING_SECONDS)
        if lasting := next((found for found in _lost_files(pid, folder) if found in faults), None):
            return lasting[0]
    return "truncated" if folder is not None and _has_set_aside(folder) else None


def has_forgotten_cluster(folder: str) -> bool:
    """Whether LXD or Incus is standalone on the log of a cluster, as it is after the loss of `local.db`."""
    with suppress(OSError):
        if read_small_files(folder).own == UNCLUSTERED and (found := stored_configuration(folder)):
            return len(found.members) > 1
    return False


def _lost_files(pid: int, folder: str | None) -> Iterator[tuple[LogFault, str]]:
    """Yield each fault with the file that shows it, causes first."""
    files = _open_files(pid)
    for path, descriptor in files.items():
        if not SEGMENT_NAME.fullmatch(path.name.removesuffix(_DELETED)):
            continue
        if path.name.endswith(_DELETED):
            yield "deleted", path.name
        elif any(not _leads_to(home / path.name, descriptor, pid) for home in _homes(pid, path, files)):
            yield "moved", path.name
        elif _was_emptied(descriptor):
            yield "incomplete", path.name
    if folder is not None and (name := _unloadable_file(folder)):
        yield "incomplete", name


def _open_files(pid: int) -> dict[PurePosixPath, str]:
    """Return the link in /proc for each path that a process has open, as the process sees that path."""
    files, root = {}, f"{os.readlink(f'/proc/{pid}/root')}/"  # after chroot(), the kernel puts it in front of a path
    for descriptor in list(os.scandir(f"/proc/{pid}/fd")):
        with suppress(FileNotFoundError):  # the descriptor was closed
            files[PurePosixPath("/", os.readlink(descriptor).removeprefix(root))] = descriptor.path
    return files


def _homes(pid: int, segment: PurePosixPath, files: Mapping[PurePosixPath, str]) -> Iterator[PurePosixPath]:
    """Yield the paths by which a server refers to the directory of an open segment."""
    name, root, actual = name_of(pid), f"/proc/{pid}/root", segment.parent
    try:
        status = os.stat(f"{root}{actual}")
    except OSError:
        return  # the path is not that of its own mounts
    yield actual  # another file system may have been mounted over it
    if name.startswith(("lxd", "incus")):  # another program may have a file of the same name
        yield from (path.with_name(LXD_RAFT_DIRECTORY) for path in files if path.name == LXD_DATABASE)
        return
    # A rename changes only the inode's time, and the server can then no longer change the directory's content.
    named = [*named_directories(pid, name)]
    is_named = any(_leads_to(path / segment.name, files[segment], pid) for path in named)
    if status.st_ctime_ns > status.st_mtime_ns and not is_named:
        yield from (path for path in named if path.parent == actual.parent)


def _leads_to(path: PurePosixPath, descriptor: str, pid: int) -> bool:
    """Whether a path may be that of an open file. A symbolic link may leave the process's mounts."""
    file, *parents = (f"/proc/{pid}/root{part}" for part in (path, *path.parents))
    try:
        is_possible = os.path.samefile(file, descriptor)
    except OSError as error:  # any other error would make the server seem to have exited
        is_possible = not isinstance(error, (FileNotFoundError, NotADirectoryError))
    return is_possible or any(map(os.path.islink, parents[:-1]))


def _was_emptied(descriptor: str) -> bool:
    """Whether an open segment has data behind a hole. After a truncation, the server writes on at its old offset."""
    if not os.path.isfile(descriptor):  # a FIFO would block
        return False
    with suppress(OSError), open(descriptor, "rb", buffering=0) as file:
        offset = os.lseek(file.fileno(), 0, os.SEEK_DATA)  # fails if the segment is unused
        return offset > 0 and any(file.read(_BLOCK_BYTES))
    return False


def _unloadable_file(folder: str) -> str | None:
    """Return a file that keeps every library from loading the whole log. An open one may just be half-written."""
    with suppress(OSError):
        directory = skim_directory(folder)
        if directory is None or not (log := directory.stored_log()).last_index:
            return None
        if not any(os.path.lexists(os.path.join(folder, name)) for name in METADATA_FILES):
            return METADATA_FILES[0]
        if log.lacks_beginning:
            return log.spans[0].segment.name
        closed = directory.without([segment.name for segment in directory.open_segments()])
        starts = (start(closed, library) for library in LIBRARIES)
        culprits = [found.failure.file if found.failure else next(iter(found.set_aside), None) for found in starts]
        return culprits[0] if all(culprits) else None
    return None


def _has_set_aside(folder: str) -> bool:
    """Whether a recent start renamed damaged segments, which changes the time of their inodes."""
    with suppress(OSError):
        paths = (os.path.join(folder, name) for name in os.listdir(folder) if SET_ASIDE.fullmatch(name))
        return any(time.time() - os.lstat(path).st_ctime <= _SET_ASIDE_SECONDS for path in paths)
    return False
