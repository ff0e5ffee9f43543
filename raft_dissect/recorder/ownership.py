"""As root, prepares the directory for the user who will record in it. Other data keeps its owner and mode.

The directory's owner may replace its entries meanwhile. So each file is opened without following links, and is checked
and changed through that descriptor.
"""

from __future__ import annotations

import fcntl
import os
import stat
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from raft_dissect.recorder.directory import PRIVATE_FOLDER

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.capture.interfaces.privileges import ProcessIdentity
    from raft_dissect.recorder.directory import Directory

_ENTRY = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK


def hand_over(directory: Directory, user: ProcessIdentity, *, takes_over: bool) -> None:
    """Create the missing folders for `user`. Raises UnavailableError.

    The directory itself changes its owner only if it is private and empty, as after `mktemp -d`. With `takes_over`, an
    earlier recording of another user changes its owner too, and so does a private directory that holds nothing else.
    """
    names = [folder.name for folder in directory.folders]
    with directory.explained():
        with suppress(FileExistsError):
            directory.path.mkdir(PRIVATE_FOLDER)
        with _opened(str(directory.path), os.O_RDONLY | os.O_DIRECTORY) as top:
            if _is_unused(top):
                os.fchown(top, user.uid, user.gid)
            if takes_over and directory.has_format():
                with suppress(OSError):  # `Directory.locked` reports a running recorder, or a folder that is unusable
                    _take_over(top, names, user)
            if os.fstat(top).st_uid != user.uid and directory.foreign_folder() is None:
                for name in names:
                    _create(top, name, user)


def _create(top: int, name: str, user: ProcessIdentity) -> None:
    with suppress(FileExistsError):
        os.mkdir(name, PRIVATE_FOLDER, dir_fd=top)
        with _opened(name, _ENTRY | os.O_DIRECTORY, top) as folder:
            if _is_unused(folder):
                os.fchown(folder, user.uid, user.gid)


def _take_over(top: int, names: list[str], user: ProcessIdentity) -> None:
    with _opened(names[0], _ENTRY | os.O_DIRECTORY, top) as ring:
        previous = os.fstat(ring).st_uid
        if previous == user.uid:
            return
        fcntl.flock(ring, fcntl.LOCK_EX | fcntl.LOCK_NB)
        found = os.fstat(top)
        if found.st_uid == previous and _is_private(top) and {*os.listdir(top)} <= {*names}:
            os.fchown(top, user.uid, user.gid)
        for name in names:
            _change_owner(top, name, previous, user, depth=2)


def _change_owner(parent: int, name: str, previous: int, user: ProcessIdentity, depth: int) -> None:
    """Give a file, or a folder with its content, to `user` if it belongs to `previous`."""
    with suppress(OSError), _opened(name, _ENTRY, parent) as entry:
        found = os.fstat(entry)
        is_folder = stat.S_ISDIR(found.st_mode)
        if found.st_uid == previous and (is_folder or found.st_nlink == 1):
            for inner in os.listdir(entry) if is_folder and depth else ():
                _change_owner(entry, inner, previous, user, depth - 1)
            os.fchown(entry, user.uid, user.gid)


def _is_unused(folder: int) -> bool:
    return os.fstat(folder).st_uid == 0 and _is_private(folder) and not os.listdir(folder)


def _is_private(folder: int) -> bool:
    return os.fstat(folder).st_mode & 0o777 == PRIVATE_FOLDER


@contextmanager
def _opened(name: str, flags: int, parent: int | None = None) -> Iterator[int]:
    descriptor = os.open(name, flags, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
