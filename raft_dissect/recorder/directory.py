"""The recorder's directory: its layout, its lock, private files, and the space that it may use."""

from __future__ import annotations

import errno
import fcntl
import json
import os
import stat
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.errors import CaptureError, UnavailableError

if TYPE_CHECKING:
    from collections.abc import Iterator

FORMAT = 1
"""The format version of the ring and the manifests; see docs/compatibility.md."""
MIN_SIZE = 8 << 20
_PRIVATE_FOLDER, _PRIVATE_FILE = 0o700, 0o600
_BLOCK = 4096
_BOOKKEEPING = 128 * 1024
"""Bytes reserved for the folders, the format file and a manifest that is being replaced."""
_MIN_RESERVE, _MAX_RESERVE = 1 << 20, 1 << 30


class Budget(NamedTuple):
    """The division of the directory's size limit, in bytes."""

    total: int

    @property
    def ring(self) -> int:
        return self.total // 2 - _BOOKKEEPING

    @property
    def bundles(self) -> int:
        """The budget for all bundles, finished or not, excluding reports that are being written."""
        return self.total * 3 // 8

    @property
    def capture(self) -> int:
        """The budget for the capture of one bundle."""
        return self.total // 8

    @property
    def reports(self) -> int:
        """The budget for the reports of one bundle."""
        return self.total // 8


class Space(NamedTuple):
    """The space on a file system, in bytes."""

    free: int
    reserve: int
    """The space that the recorder leaves free: 5 %, but at least 1 MiB and at most 1 GiB."""

    @property
    def usable(self) -> int:
        return self.free - self.reserve

    def require(self, size: int) -> None:
        """Raise OSError unless the given number of bytes can be written."""
        if on_disk(size) > self.usable:
            raise OSError(errno.ENOSPC, "the disk is almost full")


class Directory:
    """The paths under `--dir`."""

    def __init__(self, path: str | Path) -> None:
        self.path = Path(path).absolute()
        self.ring = self.path / "ring"
        self.incidents = self.path / "incidents"
        self.pending = self.path / "pending"
        """Bundles that are incomplete: being recorded, awaiting their reports, or being removed."""
        self._format = self.ring / "format.json"

    def space(self) -> Space:
        found = os.statvfs(self.path)
        reserve = min(max(found.f_blocks * found.f_frsize // 20, _MIN_RESERVE), _MAX_RESERVE)
        return Space(found.f_bavail * found.f_frsize, reserve)

    def hand_over(self, uid: int, gid: int) -> None:
        """As root, create the missing directories for the recording user. Raises UnavailableError.

        The owner of an existing directory is changed only if the directory is private and empty, as after `mktemp -d`.
        """
        with self._explained():
            with suppress(FileExistsError):
                self.path.mkdir(_PRIVATE_FOLDER)
            top = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
            try:
                self._hand_over(top, uid, gid)
            finally:
                os.close(top)

    def _hand_over(self, top: int, uid: int, gid: int) -> None:
        found = os.fstat(top)
        if found.st_uid != 0:
            return  # the folder's owner could replace its entries while root works on them
        if stat.S_IMODE(found.st_mode) == _PRIVATE_FOLDER and not os.listdir(top):
            os.fchown(top, uid, gid)
            return
        for folder in (self.ring, self.incidents, self.pending):
            with suppress(FileExistsError):
                os.mkdir(folder.name, _PRIVATE_FOLDER, dir_fd=top)
                os.chown(folder.name, uid, gid, dir_fd=top, follow_symlinks=False)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Create the layout, and lock out other recorders.

        Raises UnavailableError, or CaptureError if the directory's format is not supported.
        """
        with self._explained():
            for folder in (self.path, self.ring, self.incidents, self.pending):
                folder.mkdir(_PRIVATE_FOLDER, exist_ok=True)
            for folder in (self.ring, self.incidents, self.pending):
                folder.chmod(_PRIVATE_FOLDER)  # this also fails if another user owns the folder
            lock = os.open(self.ring, os.O_RDONLY | os.O_DIRECTORY)
        try:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise UnavailableError(str(self.path), "another recorder is using this directory") from None
            if self._format.exists():
                self.check_format()
            else:
                with self._explained():
                    replace_file(self._format, json.dumps({"format": FORMAT}).encode() + b"\n")
            yield
        finally:
            os.close(lock)

    def check_format(self) -> None:
        """Raise CaptureError unless this is a recorder's directory in a format that this release knows."""
        try:
            found = json.loads(self._format.read_bytes())["format"]
        except FileNotFoundError:
            raise CaptureError(str(self.path), "nothing was recorded here; name the directory with --dir") from None
        except PermissionError:
            raise CaptureError(str(self.path), "permission denied; run this with sudo") from None
        except (OSError, ValueError, LookupError, TypeError):
            raise CaptureError(str(self._format), "unreadable or damaged") from None
        if found != FORMAT:
            raise CaptureError(str(self.path), f"the ring has format {found!r}, and this release reads only {FORMAT}")

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            from raft_dissect.capture.interfaces.privileges import user_name  # Linux only

            user = user_name(os.geteuid())
            advice = (f"create a directory for the recorder: sudo install -d -m 700 -o {user} DIRECTORY",)
            problem = f"user {user} cannot record here: {error.strerror}"
            raise UnavailableError(str(self.path), problem, advice * isinstance(error, PermissionError)) from error


def on_disk(size: int) -> int:
    """Return the disk space in bytes that a file of the given size occupies."""
    return -(-size // _BLOCK) * _BLOCK


def folder_size(folder: Path) -> int:
    """Bytes that a folder and its files occupy."""
    total = _BLOCK
    with suppress(OSError):  # the file was removed meanwhile
        for entry in folder.iterdir():
            total += on_disk(entry.lstat().st_size)
    return total


def create_file(path: Path) -> int:
    """Open a new file that only its owner can read."""
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, _PRIVATE_FILE)


def create_folder(path: Path) -> None:
    """Create a folder that only its owner can enter."""
    path.mkdir(_PRIVATE_FOLDER)


def append(descriptor: int, size: int, data: bytes) -> None:
    """Append to a file that is `size` bytes long. On failure, leave the file unchanged and raise OSError."""
    written = 0
    try:
        while written < len(data):
            written += os.pwrite(descriptor, memoryview(data)[written:], size + written)
    except OSError:
        with suppress(OSError):
            os.ftruncate(descriptor, size)
        raise


def replace_file(path: Path, data: bytes, scratch: Path | None = None) -> None:
    """Write a private file atomically, using a temporary file in `scratch` or next to the target."""
    temporary = (scratch or path.parent) / f".{path.name}"
    temporary.unlink(missing_ok=True)
    try:
        with open(create_file(temporary), "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
