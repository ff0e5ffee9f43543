"""Finds the Raft directories in a folder or a tar archive, and reads their files. Archives are read as a stream."""

from __future__ import annotations

import errno
import os
import posixpath
import re
import stat
import sys
import tarfile
from collections import deque
from contextlib import nullcontext, suppress
from typing import IO, TYPE_CHECKING, cast

from raft_dissect.capture.compression import (
    CompressionError,
    DecompressedStream,
    MissingPackageError,
    detect_compression,
)
from raft_dissect.capture.detection.member_lists import LXD_DATABASE, LXD_RAFT_DIRECTORY
from raft_dissect.capture.errors import CaptureError, UnavailableError
from raft_dissect.disk import segments, small_files, snapshots
from raft_dissect.disk.directory import LOCK, LXD_DUMP, Configuration, Content, Directory, Unreadable
from raft_dissect.disk.host import is_in_use
from raft_dissect.disk.segments import CHUNK_BYTES, Segment, UnsupportedError
from raft_dissect.disk.small_files import CLUSTER, INFO, JOIN, METADATA_FILES, MemberFile
from raft_dissect.disk.snapshots import META_SUFFIX, Data, Meta

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator
    from io import BufferedReader

    from raft_dissect.capture.borrowed import BorrowedFile

SET_ASIDE = re.compile(r"corrupt-\d+-(?:\d+-\d+|open-\d+)")
"""The name that a server gives to a segment that it excludes from the log."""

_RAFT_FILE = re.compile(rf"metadata[12]|\d{{16}}-\d{{16}}|open-\d+|{snapshots.NAME.pattern}(?:\.meta)?", re.ASCII)
_PRODUCT_LAYOUTS = ("database/global", "common/lxd/database/global", "current/var/kubernetes/backend")
"""Paths that make it unnecessary to search a product's other folders, which hold containers and old revisions."""
_BACKUP_SUFFIXES = (".bak", ".backup")
"""LXD and MicroK8s keep such a copy beside the Raft directory."""
_MAX_SEARCHED_FOLDERS = 20_000
_MAX_RETAINED_BYTES = 40 << 20
_FILE_OVERHEAD_BYTES = 1000
_MAX_TAR_HEADER_BYTES = 1 << 20
_MAX_TAR_PADDING_BYTES = 16 << 20
_READ_ATTEMPTS = 3
_TAIL_SEGMENTS = 5
"""A server keeps up to three open segments, of which two are still blank."""
_EXPECTED = "expected a Raft data directory (it contains metadata1), a folder above it, or a tar archive of either"


def read_directories(path: str, archive: BorrowedFile | None = None) -> list[Directory]:
    """Read the Raft directories in a folder or a tar archive; `-` is an archive on standard input.

    If an open `archive` is given, `path` is only its name.

    Raises CaptureError if the path is unreadable or has no Raft directory, and UnavailableError without permission.
    """
    budget = _Budget(path)
    try:
        if archive is not None:
            found = _read_archive(path, archive.buffered(), budget)
        elif path != "-" and os.path.isdir(path):
            found = [_read_folder(folder, budget) for folder in _raft_folders(path)]
        else:
            with nullcontext(sys.stdin.buffer) if path == "-" else open(path, "rb") as file:
                found = _read_archive(path, cast("BufferedReader", file), budget)
    except PermissionError as error:
        raise UnavailableError(error.filename or path, "permission denied; run the command with sudo") from None
    except OSError as error:
        raise CaptureError(path, error.strerror or str(error)) from None
    if not found:
        raise CaptureError(path, f"no Raft files found; {_EXPECTED}")
    return found


def stored_configuration(folder: str | os.PathLike[str]) -> Configuration | None:
    """Return the newest configuration in a Raft directory; None if there is none. Raises OSError.

    The server may be running. The result can be uncommitted, and is outdated if the server lags.
    """
    directory = skim_directory(os.fspath(folder))
    return directory and directory.stored_log().configuration()


def skim_directory(path: str) -> Directory | None:
    """Read the structure of a log whose server may be running; None if some file is unsupported. Raises OSError.

    This reads only the batch headers after the newest snapshot, and verifies only the batches that hold a
    configuration. The member files are left out.
    """
    for _ in range(_READ_ATTEMPTS):
        names = os.listdir(path)
        files: dict[str, Content] = {}
        with suppress(FileNotFoundError):  # the server has closed a segment or replaced a snapshot
            for name in names:
                if snapshots.NAME.fullmatch(name):
                    files[name] = Data(os.lstat(os.path.join(path, name)).st_size, "unverified")
                elif name.endswith(META_SUFFIX) and _is_relevant(name):
                    files[name] = _read_file(path, name)
            covered = Directory(path, files).stored_log().snapshot_index
            for name in names:
                match = segments.NAME.fullmatch(name)
                if match and (match[2] is None or int(match[2]) > covered):
                    files[name] = _read_file(path, name, verifies=False)
                elif match:  # only its name is needed, to number the open segments
                    files[name] = Segment(name, int(match[1]), int(match[2]))
            directory = Directory(path, files)
            directory.require_sound_disk()
            return None if directory.having(Unreadable) else directory
    return None


def log_tail(folder: str, count: int) -> tuple[list[bytes], int | None]:
    """Return the last `count` commands in a Raft directory, newest first, and the time of the log's last write.

    The time is in nanoseconds since the epoch; None if the log has no command. The server may be running, so the
    commands can be uncommitted or incomplete. Raises OSError.
    """
    matches = filter(None, map(segments.NAME.fullmatch, os.listdir(folder)))
    newest_first = sorted(matches, key=lambda match: (match[3] is not None, int(match[3] or match[1])), reverse=True)
    commands: list[bytes] = []
    written_ns = None
    for match in newest_first[:_TAIL_SEGMENTS]:
        path = os.path.join(folder, match[0])
        status = os.lstat(path)
        if len(commands) < count and stat.S_ISREG(status.st_mode):
            with suppress(UnsupportedError), _opened(path, 512) as file:
                commands += segments.last_commands(file, status.st_size, count - len(commands))
            written_ns = written_ns or (status.st_mtime_ns if commands else None)
    return commands, written_ns


def read_small_files(folder: str) -> Directory:
    """Read only the metadata and the member files of a Raft directory. The server may be running. Raises OSError."""
    names = {*os.listdir(folder)} & {*METADATA_FILES, INFO, CLUSTER, JOIN}
    files = {name: _read_file(folder, name) for name in sorted(names)}
    # Resolving the path would leave the root directory of a server in a container.
    if os.path.basename(folder) == LXD_RAFT_DIRECTORY and os.path.lexists(f"{folder}/../{LXD_DATABASE}"):
        files[LXD_DATABASE] = _read_file(f"{folder}/..", LXD_DATABASE)
    return Directory(folder, files)


def _is_relevant(name: str) -> bool:
    return bool(
        name in (*METADATA_FILES, INFO, CLUSTER, JOIN, LOCK, LXD_DATABASE, LXD_DUMP)
        or segments.NAME.fullmatch(name)
        or snapshots.NAME.fullmatch(name.removesuffix(META_SUFFIX))
        or SET_ASIDE.fullmatch(name)
    )


def _is_raft_directory(names: Collection[str]) -> bool:
    return any(map(_RAFT_FILE.fullmatch, names)) or (INFO in names and CLUSTER in names)


def _parse(name: str, file: IO[bytes], size: int, *, verifies: bool = True) -> Content:
    """Parse a relevant file according to its name."""
    try:
        if segments.NAME.fullmatch(name):
            return segments.read_segment(name, file, size, verifies=verifies)
        if name.startswith("snapshot-"):
            return snapshots.read_meta(file) if name.endswith(META_SUFFIX) else snapshots.read_data(file, size)
        if name in METADATA_FILES:
            return small_files.read_metadata(file, size)
        if name in (INFO, CLUSTER):
            return small_files.read_yaml(name, file, size)
    except UnsupportedError as error:
        return Unreadable(str(error))
    return small_files.read_local_database(file) if name == LXD_DATABASE else None


class _Budget:
    """Limits the memory that the summaries of one input's files use."""

    def __init__(self, path: str) -> None:
        self._path, self._left = path, _MAX_RETAINED_BYTES

    def charge(self, content: Content, path: str = "") -> Content:
        self._left -= _FILE_OVERHEAD_BYTES + len(path)
        if isinstance(content, Segment):
            self._left -= content.retained_bytes
        elif isinstance(content, (Meta, MemberFile)):
            self._left -= sum(_FILE_OVERHEAD_BYTES + len(member.address) for member in content.members)
        if self._left < 0:
            raise CaptureError(self._path, "too many files or entries to analyze at once")
        return content


def _raft_folders(top: str) -> Iterator[str]:
    """Search breadth-first, without following symbolic links other than those in `_PRODUCT_LAYOUTS`."""
    pending, searched, denied, has_found = deque([top.rstrip("/") or "/"]), 0, None, False
    while pending:
        folder = pending.popleft()
        searched += 1
        try:
            entries = sorted(os.scandir(folder), key=lambda entry: entry.name)
        except PermissionError as error:
            denied = denied or error
            continue
        names = {entry.name for entry in entries}
        if _is_raft_directory(names) or _local_database(folder):
            has_found = True
            yield folder
            continue
        layouts = [path for layout in _PRODUCT_LAYOUTS if os.path.isdir(path := os.path.join(folder, layout))]
        below = (entry.path for entry in entries if entry.is_dir(follow_symlinks=False))
        pending += layouts or [path for path in below if not _is_backup(os.path.basename(path), names)]
        if searched + len(pending) > _MAX_SEARCHED_FOLDERS:
            raise CaptureError(top, "too many folders to search; pass the Raft data directory itself")
    if denied and not (has_found and denied.filename.endswith("lost+found")):
        raise denied  # it may hide a member, which would make a comparison wrong


def _is_backup(path: str, others: Collection[str]) -> bool:
    stem, suffix = posixpath.splitext(path)
    return suffix in _BACKUP_SUFFIXES and stem in others


def _local_database(folder: str) -> str | None:
    """The folder that holds the `local.db` of an LXD or Incus server whose Raft directory is `folder`."""
    parent, name = os.path.split(os.path.realpath(folder))
    return parent if name == LXD_RAFT_DIRECTORY and os.path.lexists(os.path.join(parent, LXD_DATABASE)) else None


def _read_folder(folder: str, budget: _Budget) -> Directory:
    is_running = is_in_use(folder)
    files: dict[str, Content] = {}
    for _ in range(_READ_ATTEMPTS):
        before = _listing(folder)
        # A closed segment or a snapshot never changes, so a repeated attempt does not read it again.
        files = {name: files[name] for name in before if name in files and name.startswith(("0", "snapshot-"))}
        for name in before:
            with suppress(FileNotFoundError):
                files[name] = files.get(name) or budget.charge(_read_file(folder, name))
        after = _listing(folder)
        is_running |= before != after
        if before.keys() == after.keys():
            break
    if parent := _local_database(folder):
        files[LXD_DATABASE] = budget.charge(_read_file(parent, LXD_DATABASE))
    return Directory(folder, files, is_running)


def _listing(folder: str) -> dict[str, int]:
    """The modification time of each relevant file."""
    times = {}
    for name in sorted(filter(_is_relevant, os.listdir(folder))):
        with suppress(FileNotFoundError):
            times[name] = os.lstat(os.path.join(folder, name)).st_mtime_ns
    return times


def _read_file(folder: str, name: str, *, verifies: bool = True) -> Content:
    """Parse a file. The directory may be untrusted: a FIFO would block, and a device or a symbolic link is unsafe."""
    path = os.path.join(folder, name)
    if not stat.S_ISREG(os.lstat(path).st_mode):
        return Unreadable("is not a regular file")
    try:
        with _opened(path, 1 << 16 if verifies else 512) as file:
            return _parse(name, file, os.fstat(file.fileno()).st_size, verifies=verifies)
    except PermissionError, FileNotFoundError:
        raise
    except OSError as error:
        return Unreadable(f"cannot be read ({error.strerror})", error.errno == errno.EIO)


def _opened(path: str, buffering: int) -> IO[bytes]:
    return open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb", buffering=buffering)


def _read_archive(path: str, file: BufferedReader, budget: _Budget) -> list[Directory]:
    folders: dict[str, dict[str, Content]] = {}
    for name, content in _archived_files(path, file, folders):
        folder, base = posixpath.split(name)
        folders.setdefault(folder, {})[base] = budget.charge(content, name)
    for folder, files in [*folders.items()]:
        if LXD_DATABASE in files and (raft := folders.get(posixpath.join(folder, LXD_RAFT_DIRECTORY))) is not None:
            raft[LXD_DATABASE] = files[LXD_DATABASE]
    return [
        Directory(posixpath.join(path, folder).rstrip("/"), files)
        for folder, files in sorted(folders.items())
        if _is_raft_directory(files) and not _is_backup(folder, folders)
    ]


def _archived_files(
    path: str, file: BufferedReader, earlier: dict[str, dict[str, Content]]
) -> Iterator[tuple[str, Content]]:
    """Yield the relevant files of an archive. An incomplete archive raises, because it would look like damage."""
    has_header = False
    try:
        stream = _TarStream(file)
        with tarfile.TarFile(fileobj=cast("IO[bytes]", stream)) as archive:
            has_header = True
            while (member := archive.next()) is not None:
                archive.members.clear()  # type: ignore[attr-defined]  # the list would grow without a limit
                name = _normalized(member.name)
                stream.allowance = None
                if _is_relevant(posixpath.basename(name)):
                    yield name, _archived_content(archive, member, earlier)
                stream.allowance = _MAX_TAR_HEADER_BYTES
            stream.finish()
    except (CompressionError, MissingPackageError) as error:
        raise CaptureError(path, f"cannot read the archive: {error}") from None
    except tarfile.TarError, ValueError, IndexError, OverflowError, RecursionError:  # tarfile raises all of these
        problem = "the archive is truncated or damaged" if has_header else f"not a tar archive; {_EXPECTED}"
        raise CaptureError(path, problem) from None


def _normalized(name: str) -> str:
    return posixpath.normpath("/" + name).lstrip("/")


def _archived_content(
    archive: tarfile.TarFile, member: tarfile.TarInfo, earlier: dict[str, dict[str, Content]]
) -> Content:
    name = posixpath.basename(member.name)
    if member.islnk():
        folder, target = posixpath.split(_normalized(member.linkname))
        if target == name and name in earlier.get(folder, {}):
            return earlier[folder][name]
    file = archive.extractfile(member) if member.isreg() else None
    return _parse(name, file, member.size) if file else Unreadable("is not a regular file")


class _TarStream:
    """The decompressed archive as a file that only seeks forward.

    tarfile reads an extended header of any size into memory, and takes a damaged header for the end of the archive.
    This class prevents both.
    """

    def __init__(self, file: BufferedReader) -> None:
        compression = detect_compression(file.peek(6))
        self._source = DecompressedStream(file, compression) if compression else file
        self._buffer, self._used, self._position = b"", 0, 0
        self._ended_with_zeros = False
        self.allowance: int | None = _MAX_TAR_HEADER_BYTES
        """The number of bytes that may still be read; None while a member's data is read."""

    def tell(self) -> int:
        return self._position

    def seekable(self) -> bool:
        return True

    def seek(self, position: int) -> None:
        if position < self._position:
            raise tarfile.ReadError
        while self._position < position and self._take(position - self._position):
            pass

    def read(self, size: int) -> bytes:
        if self.allowance is not None:
            self.allowance -= size
            if self.allowance < 0 or size < 0:
                raise tarfile.ReadError
        pieces = []
        while size and (piece := self._take(size)):
            pieces.append(piece)
            size -= len(piece)
        data = b"".join(pieces)
        self._ended_with_zeros = data == bytes(tarfile.BLOCKSIZE)
        return data

    def finish(self) -> None:
        """Require the end-of-archive marker, and read on to the checksum of the compressed data."""
        if not self._ended_with_zeros:
            raise tarfile.ReadError
        limit = self._position + _MAX_TAR_PADDING_BYTES
        while self._position < limit and (piece := self._take(CHUNK_BYTES)):
            if piece != bytes(len(piece)):  # the marker was a zeroed header
                raise tarfile.ReadError

    def _take(self, size: int) -> bytes:
        if self._used == len(self._buffer):
            self._buffer, self._used = self._source.read(CHUNK_BYTES), 0
        piece = self._buffer[self._used : self._used + size]
        self._used += len(piece)
        self._position += len(piece)
        return piece
