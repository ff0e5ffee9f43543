"""Opens one capture file or standard input, detects its compression and format, and reads it."""

from __future__ import annotations

import os
import select
import stat
import sys
import time
from contextlib import closing
from functools import cache
from typing import TYPE_CHECKING

from raft_dissect.capture.borrowed import BorrowedFile
from raft_dissect.capture.compression import (
    CompressionError,
    DecompressedStream,
    MemoryLimitError,
    MissingPackageError,
    detect_compression,
    skip_leading_frames,
)
from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.formats import HEAD_SIZE, MAGIC_SIZE, reader_class
from raft_dissect.capture.order import in_order
from raft_dissect.capture.pcapng import PcapngReader, recorded_ports
from raft_dissect.capture.stream import PeekableStream
from raft_dissect.capture.terminal import FromTerminal, is_only_banner, went_through_terminal
from raft_dissect.values import CaptureProblem, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Generator

    from raft_dissect.capture.records import Item, RecordReader
    from raft_dissect.capture.stream import RawFile

STANDARD_INPUT = "-"

BEFORE_ALL_TIMES = -(2**63)
"""A time in nanoseconds that precedes every capture time."""

_CHUNK_SIZE = 1024 * 1024
_LARGE_BLOCK = 16 * _CHUNK_SIZE
_UNKNOWN_SIZE = 1024 * 1024
"""Bytes examined to identify a file that is not a capture."""
_PEEK_SIZE = 4096
_PEEK_LIMIT = 1024 * 1024
"""Maximum bytes to read when looking for a file's first packet, before several files are merged."""
_POLL_SECONDS = 0.2


def is_pipe(path: str | os.PathLike[str]) -> bool:
    """Whether a path can be read only once: `-`, a FIFO, a process substitution or a terminal. It is not opened."""
    try:
        mode = stat.S_IFIFO if path == STANDARD_INPUT else os.stat(path).st_mode
    except OSError, ValueError:
        return False  # opening it reports the error
    return not (stat.S_ISREG(mode) or stat.S_ISDIR(mode))


class CaptureFile:
    """One file of a capture, or standard input. In a merge, a regular file stays closed until it is needed."""

    def __init__(self, origin: str | BorrowedFile, index: int, *, follow: bool = False) -> None:
        self.origin = origin
        self.path = origin if isinstance(origin, str) else origin.name
        self.index = index
        self._follow = follow
        self.size: int | None = None
        self.first_time_ns = BEFORE_ALL_TIMES
        """The time of the first packet; `BEFORE_ALL_TIMES` if it is unknown until the file is read."""
        self.ports: frozenset[int] = frozenset()
        """The Raft ports to which the recording was restricted; empty if the file does not list any."""
        self._opened: _OpenFile | None = None

    @property
    def bytes_read(self) -> int:
        """Bytes read so far, before decompression."""
        return self._opened.bytes_read if self._opened else 0

    @property
    def can_reopen(self) -> bool:
        """Whether the file, once it has been opened, can be read again from its start."""
        if isinstance(self.origin, BorrowedFile):
            return self.origin.start is not None
        return self.size is not None and self.path != STANDARD_INPUT

    def open(self, *, keep_open: bool) -> None:
        """Open the file and detect its format. Raises CaptureError if it is unreadable or not a capture."""
        _raise_mmap_threshold()
        self._opened = _OpenFile(self.origin, follow=self._follow)
        self.size, self.ports = self._opened.size, self._opened.ports()
        if self.can_reopen and not keep_open:
            self.first_time_ns = _first_time(self._opened)
            self._opened.close()
            self._opened = None

    def close(self) -> None:
        if self._opened:
            self._opened.close()

    def stop_following(self) -> None:
        """If the file is being followed, treat the current position as its end. Otherwise do nothing."""
        if self._opened:
            self._opened.stop_following()

    def items(self, piece: int = _CHUNK_SIZE) -> Generator[Item]:
        """Yield the file's items, and close it. A block is valid until the next item is requested.

        `piece` is the number of bytes read at a time.
        """
        with closing(self._items(piece)) as items:
            yield from in_order(items, self.path)

    def _items(self, piece: int) -> Generator[Item]:
        try:
            opened = self._opened = self._opened or _OpenFile(self.origin, follow=self._follow)
        except CaptureError as error:
            # The file was readable earlier, so it has changed since.
            yield CaptureProblem("file_damaged", self.index, 0, 0, error.problem)
            return
        reader = opened.reader_class(self.index)
        try:
            while not reader.stopped and (data := opened.content.read(piece)):
                yield from reader.feed(data)
            for item in reader.close():
                # The last record of a file that is still being written may be incomplete.
                if not (opened.was_stopped and isinstance(item, CaptureProblem) and item.kind == "file_truncated"):
                    yield item
        except CompressionError as error:
            yield from reader.stop(error.kind, str(error))
        except OSError as error:
            yield from reader.stop("file_damaged", f"reading stopped: {_reason(error)}")
        finally:
            opened.close()


class _WaitingFile:
    """An unbuffered file whose `read` waits for data even when the file is in non-blocking mode."""

    def __init__(self, file: RawFile) -> None:
        self._file = file

    def read(self, size: int, /) -> bytes:
        while (data := self._file.read(size)) is None:
            select.select([self._file], [], [])
        return data


class _OpenFile:
    """An open file or standard input, with its decompressed content."""

    def __init__(self, origin: str | BorrowedFile, *, follow: bool) -> None:
        """With `follow`, reads wait at the end of a regular file.

        Raises CaptureError if the file is unreadable or not a capture.
        """
        self._path = origin if isinstance(origin, str) else origin.name
        self._file = _open(origin)
        try:
            size = _regular_size(self._file)
            self._followed = FollowedFile(self._file) if follow and size is not None else None
            self.size = None if self._followed else size
            self._raw = PeekableStream(self._followed or _WaitingFile(self._file))
            self.content = self._open_content()
            if not follow:
                self._undo_terminal()
            self.reader_class = self._detect_format()
        except BaseException:
            self.close()
            raise

    @property
    def bytes_read(self) -> int:
        return self._raw.bytes_read

    @property
    def was_stopped(self) -> bool:
        return self._followed is not None and self._followed.stopped

    def ports(self) -> frozenset[int]:
        """Return the Raft ports in the file's header. Nothing must have been read yet."""
        try:
            return recorded_ports(self.content.peek) if self.reader_class is PcapngReader else frozenset()
        except CompressionError, OSError:
            return frozenset()  # the error is reported later, when the file is read

    def stop_following(self) -> None:
        if self._followed:
            self._followed.stop()

    def close(self) -> None:
        if self._path != STANDARD_INPUT:
            self._file.close()

    @property
    def _head_size(self) -> int:
        # A followed file that is not a capture may never grow to `HEAD_SIZE`.
        return MAGIC_SIZE if self._followed else HEAD_SIZE

    def _open_content(self) -> PeekableStream:
        try:
            skip_leading_frames(self._raw)
            compression = detect_compression(self._raw.peek(self._head_size))
            if compression is None:
                return self._raw
            if self._followed:
                raise CaptureError(
                    self._path, f"it is {compression.name}-compressed; only a plain file can be followed"
                )
            return PeekableStream(DecompressedStream(self._raw, compression))
        except OSError as error:
            raise CaptureError(self._path, _reason(error)) from error
        except MissingPackageError as error:
            raise CaptureError(self._path, str(error)) from error

    def _undo_terminal(self) -> None:
        head = self._peek()
        while is_only_banner(head) and len(more := self._peek(len(head) + HEAD_SIZE)) > len(head):
            head = more
        if went_through_terminal(head):
            self.content = PeekableStream(FromTerminal(self.content))

    def _peek(self, size: int = 0) -> bytes:
        """Return the start of the content: `size` bytes, or by default enough to detect the format."""
        try:
            return self.content.peek(max(size, self._head_size))
        except MemoryLimitError as error:
            raise CaptureError(self._path, str(error)) from error
        except CompressionError as error:
            raise CaptureError(self._path, f"{error}; copy it again") from error
        except OSError as error:
            raise CaptureError(self._path, _reason(error)) from error

    def _detect_format(self) -> type[RecordReader]:
        head = self._peek()
        if not head and isinstance(self._file, BorrowedFile) and self._file.start:
            raise CaptureError(self._path, "it is positioned at its end; call seek(0) first")
        if not head:
            raise CaptureError(self._path, "it is empty; was anything captured?")
        found = reader_class(head)
        if found is None:
            from raft_dissect.capture.foreign_formats import (
                describe_unknown,  # imported lazily: most files are captures
            )

            inside = "" if self.content is self._raw else "after decompression, "
            # The writer of a pipe may leave it open without sending more.
            head = self._peek(_UNKNOWN_SIZE if self.size is not None else 0)
            raise CaptureError(self._path, inside + describe_unknown(head, self._path))
        return found


def _first_time(opened: _OpenFile) -> int:
    """Return the time of a file's first packet, or `BEFORE_ALL_TIMES` if there is none near the start."""
    reader = opened.reader_class()
    peeked = 0
    try:
        while peeked < _PEEK_LIMIT and (data := opened.content.read(_PEEK_SIZE)):
            peeked += len(data)
            for item in reader.feed(data):
                if isinstance(item, (ProcessEvent, TimePassed)):
                    return item.time_ns
                return item.columns.times[item.begin] if isinstance(item, PacketBlock) else BEFORE_ALL_TIMES
    except CompressionError, OSError:
        # The error is reported later, when the file is read.
        return BEFORE_ALL_TIMES
    return BEFORE_ALL_TIMES


def _open(origin: str | BorrowedFile) -> RawFile:
    if isinstance(origin, BorrowedFile):
        return origin.rewound()
    if origin == STANDARD_INPUT:
        return _standard_input()
    try:
        return open(origin, "rb", buffering=0)
    except OSError as error:
        raise CaptureError(origin, _reason(error)) from error
    except ValueError as error:
        raise CaptureError(origin, "no file can have this name") from error


def _standard_input() -> RawFile:
    if sys.stdin is None or sys.stdin.closed:
        raise CaptureError(STANDARD_INPUT, "it is closed; pipe a capture into it")
    if sys.stdin.isatty():
        raise CaptureError(STANDARD_INPUT, "it is a terminal; pipe a capture into it")
    buffered = sys.stdin.buffer
    # An unbuffered pipe returns data as soon as it arrives, which live analysis needs.
    raw: RawFile = getattr(buffered, "raw", buffered)
    return raw


def _regular_size(file: RawFile) -> int | None:
    try:
        status = os.fstat(file.fileno())
    except OSError:
        return None
    return status.st_size if stat.S_ISREG(status.st_mode) else None


def _reason(error: OSError) -> str:
    """Return the user message for an OS error on a capture file."""
    if isinstance(error, FileNotFoundError):
        return "there is no such file; check the name"
    if isinstance(error, PermissionError):
        return "no permission to read it; change its mode or read it as the user who owns it"
    if isinstance(error, IsADirectoryError):
        return "it is a directory; give the capture files in it, or use `raft-dissect disk` for a data directory"
    return f"it cannot be read: {error.strerror or error}"


class FollowedFile:
    """An unbuffered regular file whose `read` waits for data until the file is deleted. Renaming has no effect."""

    def __init__(self, file: RawFile) -> None:
        self._file = file
        self._position = 0
        self.stopped = False

    def stop(self) -> None:
        """Stop waiting, and treat the current position as the end. A signal handler may call this during `read`."""
        self.stopped = True

    def read(self, size: int, /) -> bytes:
        """Return data as soon as any is available, or empty bytes at the end. Raises OSError if the file shrinks."""
        while not self.stopped:
            # Check before reading, so that data written just before the deletion is not missed.
            status = os.fstat(self._file.fileno())
            data = self._file.read(size) or b""
            self._position += len(data)
            if data or status.st_nlink == 0:
                return data
            if status.st_size < self._position:
                raise OSError("the file shrank while it was being followed; if it was rewritten, read it again")
            time.sleep(_POLL_SECONDS)
        return b""


@cache
def _raise_mmap_threshold() -> None:
    """Free one large block, so that glibc reuses read buffers instead of mapping and faulting in each one.

    The first block is mapped and never touched. A second one would come from the heap, and have to be cleared.
    """
    bytes(_LARGE_BLOCK)
