"""Transparent decompression: gzip, xz, bzip2, zstd and lz4, recognised by their first bytes.

The libraries' own file objects are not used: they lose the data before a damaged block, do not all detect truncation,
and have no memory limit.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Literal, NamedTuple, Protocol, cast

from raft_dissect.util.installation import install_command

if TYPE_CHECKING:
    import zlib
    from collections.abc import Callable

    from raft_dissect.capture.stream import PeekableStream, Readable

    _Loaded = tuple[Callable[[], "_Decompressor"], type[Exception]]
    """A factory for the decompressor of one member, and the exception that it raises on damaged data."""

_INPUT_SIZE = 16 * 1024
"""Compressed bytes per decompression call. If a call hits damaged data, all of its output is lost."""

_XZ_MEMORY = 256 * 1024 * 1024
"""Memory limit in bytes for an xz dictionary. `xz -9` needs 65 MiB."""
_ZSTD_WINDOW = 128 * 1024 * 1024
"""Maximum zstd window in bytes: enough for `zstd --ultra -22` and for the default of `--long`."""
_MEMORY_ERRORS = ("Memory usage limit", "too much memory")
"""The error messages with which xz and zstd report an exceeded memory limit; neither has a dedicated exception."""


class CompressionError(Exception):
    """Compressed data is damaged or truncated. `kind` is the kind of the resulting `CaptureProblem`."""

    def __init__(self, kind: Literal["file_damaged", "file_truncated"], detail: str) -> None:
        super().__init__(detail)
        self.kind = kind


class MemoryLimitError(CompressionError):
    """Compressed data that may be intact, but needs more memory than the limit allows."""

    def __init__(self, name: str) -> None:
        super().__init__(
            "file_damaged",
            f"decompressing this {name} data exceeds the memory limit; decompress the file with `{name} -d` first",
        )


class MissingPackageError(Exception):
    """The package needed to decompress a format is not installed; the message explains how to install it."""


class _Decompressor(Protocol):
    """Decompresses one member of a file, like the classes of `bz2`, `lzma`, `compression.zstd` and `lz4`."""

    @property
    def eof(self) -> bool: ...
    @property
    def needs_input(self) -> bool: ...
    @property
    def unused_data(self) -> bytes | None: ...
    def decompress(self, data: bytes, max_length: int) -> bytes: ...


class Compression(NamedTuple):
    name: str
    magic: bytes
    load: Callable[[], _Loaded]
    """Imports the decompression library."""


def skip_leading_frames(stream: PeekableStream) -> None:
    """Consume the skippable frames at the start of a file, such as pzstd writes.

    zstd and lz4 share their format (RFC 8878, section 3.1.2), so only the next frame shows which of the two follows.
    """
    while (head := stream.peek(4))[1:4] == b"\x2a\x4d\x18" and head[0] >> 4 == 5:
        stream.skip(8 + int.from_bytes(stream.peek(8)[4:8], "little"))


def detect_compression(head: bytes) -> Compression | None:
    """Return the compression format, if any, of a file that begins with `head` (6 bytes or more)."""
    return next((known for known in _COMPRESSIONS if head.startswith(known.magic)), None)


def _missing_support(name: str) -> str:
    if name == "lz4":
        return f"requires another package: {install_command('lz4>=4.4.5')}"
    return f"this Python was built without {name}; decompress the file with `{name} -d` first"


class DecompressedStream:
    """The decompressed content of a file, with all its members concatenated.

    If the data is damaged or truncated, `read` first returns the data before that point, and then raises
    `CompressionError`. If it is damaged, the output of the last 16 KiB of input is lost.
    """

    def __init__(self, source: Readable, compression: Compression) -> None:
        """Raise `MissingPackageError` if the format needs a package that is not installed."""
        self._source = source
        self._name = compression.name
        try:
            self._new_decompressor, self._error = compression.load()
        except ImportError as error:
            raise MissingPackageError(f"it is {self._name}-compressed and {_missing_support(self._name)}") from error
        self._decompressor = self._new_decompressor()
        self._bytes_in = 0

    def read(self, size: int, /) -> bytes:
        while True:
            if self._decompressor.eof:
                rest = self._next_member()
                if not rest:
                    return b""
                data = self._decompress(rest, size)
            elif self._decompressor.needs_input:
                data = self._decompress(self._input(), size)
            else:
                data = self._decompress(b"", size)
            if data:
                return data

    def _next_member(self) -> bytes:
        """Start the next member, and return its first bytes; empty if there is none."""
        rest = (self._decompressor.unused_data or b"").lstrip(b"\0")
        while not rest:
            more = self._read_source()
            if not more:
                return b""
            rest = more.lstrip(b"\0")
        self._decompressor = self._new_decompressor()
        return rest

    def _input(self) -> bytes:
        data = self._read_source()
        if not data:
            raise CompressionError(
                "file_truncated",
                f"the {self._name} data is truncated after {self._bytes_in} compressed bytes",
            )
        return data

    def _read_source(self) -> bytes:
        data = self._source.read(_INPUT_SIZE)
        self._bytes_in += len(data)
        return data

    def _decompress(self, data: bytes, size: int) -> bytes:
        try:
            return self._decompressor.decompress(data, size)
        except self._error as error:
            if any(text in str(error) for text in _MEMORY_ERRORS):
                raise MemoryLimitError(self._name) from error
            raise CompressionError(
                "file_damaged",
                f"the {self._name} data cannot be decompressed up to compressed byte {self._bytes_in}: {error}; "
                "the rest is lost",
            ) from error


class _GzipDecompressor:
    """`zlib` with the interface of `bz2`."""

    def __init__(self, member: zlib._Decompress) -> None:
        self._member = member
        self._output_waits = False

    @property
    def eof(self) -> bool:
        return self._member.eof

    @property
    def needs_input(self) -> bool:
        return not self._output_waits

    @property
    def unused_data(self) -> bytes:
        return self._member.unused_data

    def decompress(self, data: bytes, max_length: int) -> bytes:
        output = self._member.decompress(self._member.unconsumed_tail + data, max_length)
        self._output_waits = len(output) >= max_length
        return output


def _gzip() -> _Loaded:
    import zlib

    return lambda: _GzipDecompressor(zlib.decompressobj(wbits=zlib.MAX_WBITS | 16)), zlib.error


def _xz() -> _Loaded:
    import lzma

    return lambda: lzma.LZMADecompressor(lzma.FORMAT_XZ, memlimit=_XZ_MEMORY), lzma.LZMAError


def _bzip2() -> _Loaded:
    import bz2

    return bz2.BZ2Decompressor, OSError


def _lz4() -> _Loaded:
    # lz4 has no type annotations, hence the cast.
    frame = importlib.import_module("lz4.frame")
    return cast("type[_Decompressor]", frame.LZ4FrameDecompressor), RuntimeError


def _zstd() -> _Loaded:
    from compression import zstd

    options: dict[int, int] = {zstd.DecompressionParameter.window_log_max: _ZSTD_WINDOW.bit_length() - 1}
    return lambda: zstd.ZstdDecompressor(options=options), zstd.ZstdError


_COMPRESSIONS = (
    Compression("gzip", b"\x1f\x8b", _gzip),
    Compression("xz", b"\xfd7zXZ\x00", _xz),
    Compression("bzip2", b"BZh", _bzip2),
    Compression("zstd", b"\x28\xb5\x2f\xfd", _zstd),
    Compression("lz4", b"\x04\x22\x4d\x18", _lz4),
)
