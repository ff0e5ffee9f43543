"""The recorder's directory: its layout, its lock, private files, and the space that it may use."""

from __future__ import annotations

import errno
import fcntl
import json
import os
import re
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
PRIVATE_FOLDER, _PRIVATE_FILE = 0o700, 0o600
NO_SPACE = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
"""The errors that end by themselves when space is freed."""
_FORMAT_FILE = "format.json"
_OWN_NAME = re.compile(r"\d{10}-\d{10}\.|\d{8}T\d{6}Z-")
"""Matches the start of the name of a segment or a bundle."""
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
        self.folders = (self.ring, self.incidents, self.pending)
        self._format = self.ring / _FORMAT_FILE
        self._lock: int | None = None

    def space(self) -> Space:
        found = os.statvfs(self.path)
        reserve = min(max(found.f_blocks * found.f_frsize // 20, _MIN_RESERVE), _MAX_RESERVE)
        return Space(found.f_bavail * found.f_frsize, reserve)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Create the layout, and lock out other recorders.

        Raises UnavailableError, or CaptureError if the directory's format is not supported.
        """
        try:
            with self.explained():
                self._create()
            yield
        finally:
            self._unlock()

    def repair(self) -> bool:
        """Restore the layout and the lock if they were removed or changed, and return whether that was necessary.

        Raises OSError if the disk is full. Raises the errors of `locked` if recording cannot continue.
        """
        with suppress(OSError):
            if self._is_locked() and self._format.is_file() and all(map(_is_private, self.folders)):
                return False
        try:
            self._create()
        except OSError as error:
            if error.errno in NO_SPACE:
                raise
            raise self.unavailable(error) from error
        return True

    def _create(self) -> None:
        self.check_format()
        if foreign := self.foreign_folder():
            raise UnavailableError(str(foreign), "this holds other data than the recorder's; choose another --dir")
        for folder in (self.path, *self.folders):
            folder.mkdir(PRIVATE_FOLDER, exist_ok=True)
        for folder in self.folders:
            folder.chmod(PRIVATE_FOLDER)  # this also fails if another user owns the folder
        if not self._is_locked():
            self._unlock()
            self._lock = os.open(self.ring, os.O_RDONLY | os.O_DIRECTORY)
            try:
                fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise UnavailableError(str(self.path), "another recorder is using this directory") from None
        if self._stored_format() is None:
            with suppress(OSError):
                self._format.rmdir()  # only a folder cannot be replaced
            replace_file(self._format, json.dumps({"format": FORMAT}).encode() + b"\n")

    def _is_locked(self) -> bool:
        return self._lock is not None and os.path.samestat(os.fstat(self._lock), self.ring.stat())

    def _unlock(self) -> None:
        lock, self._lock = self._lock, None
        if lock is not None:
            os.close(lock)

    def foreign_folder(self) -> Path | None:
        """Return a folder that has the name of one of the recorder's, but belongs to another program."""
        if self._lock is not None or self.has_format():
            return None
        for folder in self.folders:
            with suppress(OSError):
                names = os.listdir(folder)
                if names and not _is_private(folder) and not any(map(_OWN_NAME.match, names)):
                    return folder
        return None

    def has_format(self) -> bool:
        """Whether the format file exists, which shows that a recorder has used the directory."""
        return os.path.isfile(self._format)

    def check_format(self) -> None:
        """Raise CaptureError if the ring has an unknown format.

        A missing or damaged format file is no obstacle, because chunks and manifests identify themselves.
        """
        found = self._stored_format()
        if found is not None and found != FORMAT:
            raise CaptureError(str(self.path), f"the ring has format {found!r}, and this release reads only {FORMAT}")

    def _stored_format(self) -> object:
        found = read_json(self._format)
        return found.get("format") if isinstance(found, dict) else None

    @contextmanager
    def explained(self) -> Iterator[None]:
        """Convert an OSError into an UnavailableError."""
        try:
            yield
        except OSError as error:
            raise self.unavailable(error) from error

    def unavailable(self, error: OSError) -> UnavailableError:
        """Explain to the user that an error prevents recording."""
        from raft_dissect.capture.interfaces.privileges import user_name  # Linux only

        user = user_name(os.geteuid())
        advice = (f"create a directory for the recorder: sudo install -d -m 700 -o {user} DIRECTORY",)
        problem = f"user {user} cannot record here: {error.strerror}"
        return UnavailableError(str(self.path), problem, advice * isinstance(error, PermissionError))


def _is_private(folder: Path) -> bool:
    return folder.stat().st_mode & ~stat.S_ISGID == stat.S_IFDIR | PRIVATE_FOLDER


def entries_of(folder: Path) -> list[Path]:
    """Return the sorted entries of a folder; none if it is missing or is not a folder. Raises OSError."""
    try:
        return sorted(folder.iterdir())
    except FileNotFoundError, NotADirectoryError:
        return []


def read_json(path: Path) -> object:
    """Return the value in a JSON file; None if the file is missing, unreadable or damaged."""
    try:
        return json.loads(path.read_bytes()) if path.is_file() else None  # opening a FIFO would block
    except OSError, ValueError, RecursionError:
        return None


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
    path.mkdir(PRIVATE_FOLDER)


def append(descriptor: int, size: int, data: bytes) -> None:
    """Append to a file that is `size` bytes long. On failure, leave the file unchanged and raise OSError."""
    if os.fstat(descriptor).st_size != size:  # writing at the old end would leave a hole
        raise OSError(errno.ESTALE, "another program has changed the file")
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
