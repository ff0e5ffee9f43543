"""Reads a binary file that the caller has opened, and that the caller closes."""

from __future__ import annotations

import io
import os
from typing import Any, Protocol, TypeIs


class BinaryFile(Protocol):
    """An open binary file, such as the result of `open(path, "rb")` or `gzip.open(path)`, or a `BytesIO`."""

    def read(self, size: int, /) -> bytes | None:
        """Return up to `size` bytes."""


def is_binary_file(item: object) -> TypeIs[BinaryFile]:
    """Whether an object can be read like a file. A runtime-checkable protocol would import `inspect` on first use."""
    return hasattr(item, "read")


class BorrowedFile:
    """A `RawFile` that starts at the current position of the caller's file. Raises TypeError for a text file."""

    def __init__(self, file: BinaryFile, position: int | None = None) -> None:
        name = getattr(file, "name", None)
        self.name = os.fsdecode(name) if name and isinstance(name, (str, bytes, os.PathLike)) else "<stream>"
        if isinstance(file, io.TextIOBase) or hasattr(file, "encoding"):
            raise TypeError(f"{self.name} is open in text mode; open it in binary mode, as in open(path, 'rb')")
        self._file = file
        self.start = self._position = _position(file) if position is None else position
        """The position of the first byte; None if the file is not seekable, and so can be read only once."""

    def rewound(self) -> BorrowedFile:
        """Return another reader of the same file, with its own position."""
        return BorrowedFile(self._file, self.start)

    def buffered(self) -> io.BufferedReader:
        """Return a standard reader of the file, which does not seek."""
        return io.BufferedReader(_Raw(self))

    def fileno(self) -> int:
        """Return the descriptor of a plain file. That of a decompressing file would refer to other bytes."""
        raw = getattr(self._file, "raw", self._file)
        if not isinstance(raw, io.FileIO) or raw.closed:
            raise io.UnsupportedOperation("fileno")
        return raw.fileno()

    def read(self, size: int, /) -> bytes | None:
        """Return up to `size` bytes as soon as any are available. Raises OSError for any failure of the file."""
        try:
            if self._position is not None and self._position != _position(self._file):
                self._file.seek(self._position)  # type: ignore[attr-defined]  # it has a position, so it is seekable
            data = self._read_some(size)
        except OSError:
            raise
        except Exception as error:  # each decompressor has its own exceptions, and a closed file raises ValueError
            raise OSError(str(error)) from error
        if data and self._position is not None:
            self._position += len(data)
        return data and bytes(data)

    def _read_some(self, size: int) -> bytes | None:
        """Prefer `read1`: `read` waits for all bytes, and discards them if a compressed file is truncated."""
        try:
            data: bytes | None = getattr(self._file, "read1", self._file.read)(size)
        except io.UnsupportedOperation:
            return self._file.read(size)
        return data

    def close(self) -> None:
        """Leave the file open."""


class _Raw(io.RawIOBase):
    def __init__(self, file: BorrowedFile) -> None:
        self._file = file

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        data = self._file.read(len(buffer)) or b""
        buffer[: len(data)] = data
        return len(data)


def _position(file: BinaryFile) -> int | None:
    inner = getattr(file, "fileobj", file)  # a GzipFile claims to be seekable even on a pipe
    try:
        return int(file.tell()) if inner.seekable() else None  # type: ignore[attr-defined, union-attr]  # both methods are optional
    except AttributeError, OSError, ValueError:
        return None
