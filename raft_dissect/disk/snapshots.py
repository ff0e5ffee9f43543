"""Parses and verifies a snapshot and its `.meta` file in bounded memory.

Source: `uv_snapshot.c` and `compress.c` of canonical/raft v0.15.0, and `uv_fs.c` of dqlite v1.18.6.
"""

from __future__ import annotations

import ctypes
import re
import struct
from functools import cache
from typing import IO, Literal, NamedTuple

from raft_dissect.disk.segments import (
    CHUNK_BYTES,
    FORMAT,
    MAX_CONFIGURATION_BYTES,
    Members,
    check_format,
    checksum_matches,
    members_of,
)
from raft_dissect.wire import dqlite

NAME = re.compile(r"snapshot-(\d{1,20})-(\d{1,20})-(\d{1,20})", re.ASCII)
"""The term, the index, and a time in milliseconds that can count from the host's boot."""
META_SUFFIX = ".meta"

_META = struct.Struct("<Q4s4xQQ")
_LZ4_MAGIC = b"\x04\x22\x4d\x18"
_LZ4_VERSION = 100
_LZ4_HEADER = struct.Struct("<4xBxQx")
"""The flags and the content size of a frame. The libraries always write the size."""
_LZ4_HAS_SIZE = 0x08
_MAX_DATABASES = 1 << 20
_MAX_NAME_WORDS = 512

State = Literal["intact", "unverified", "invalid", "truncated", "unterminated", "uncompressed", "foreign"]
"""The result of verifying a snapshot's data.

For an LZ4 frame: `intact`; `unverified` without liblz4; `invalid` if liblz4 reports an error; `truncated` if the frame
ends before the content is complete; `unterminated` if the content is complete but its checksum is never reached.
Other files have no checksum: they are `uncompressed` if they have the structure of dqlite's snapshots, else `foreign`.
"""


class Meta(NamedTuple):
    """The content of a snapshot's `.meta` file."""

    configuration_index: int = 0
    members: Members = ()
    damage: str = ""
    """Completes a sentence about the file; empty if it is intact."""


class Data(NamedTuple):
    """The summary of a snapshot's data file."""

    size: int
    state: State


class Snapshot(NamedTuple):
    """A pair of files. The first three fields order snapshots as the libraries do."""

    term: int
    last_index: int
    time_ms: int
    name: str
    meta: Meta
    data: Data


def read_meta(file: IO[bytes]) -> Meta:
    """Parse a `.meta` file. Raises UnsupportedError and OSError."""
    content = file.read(_META.size + MAX_CONFIGURATION_BYTES)
    if len(content) < _META.size:
        return Meta(damage="is truncated" if content else "is empty")
    number, checksum, index, size = _META.unpack_from(content)
    check_format(number)
    if number != FORMAT or not 0 < size <= MAX_CONFIGURATION_BYTES:
        return Meta(damage="has an invalid header")
    end = _META.size + size
    if end > len(content):
        return Meta(damage="is truncated")
    if not checksum_matches(content[16:end], checksum):
        return Meta(damage="has a checksum mismatch")
    members = members_of(content[_META.size : end])
    return Meta(damage="has an invalid configuration") if members is None else Meta(index, members)


def read_data(file: IO[bytes], size: int) -> Data:
    """Verify a snapshot file of `size` bytes. Raises OSError."""
    head = file.read(dqlite.SNAPSHOT.size)
    if not head.startswith(_LZ4_MAGIC):
        return Data(size, "uncompressed" if _has_dqlite_structure(head, file, size) else "foreign")
    library = _liblz4()
    if library is None:
        return Data(size, "unverified")
    context = ctypes.c_void_p()
    if library.LZ4F_createDecompressionContext(ctypes.byref(context), _LZ4_VERSION):
        return Data(size, "unverified")
    try:
        return Data(size, _decompress(library, context, head, file))
    finally:
        library.LZ4F_freeDecompressionContext(context)


def _has_dqlite_structure(head: bytes, file: IO[bytes], size: int) -> bool:
    """Whether the file holds as many complete databases as its header announces."""
    if len(head) < dqlite.SNAPSHOT.size:
        return False
    number, databases = dqlite.SNAPSHOT.unpack(head)
    if number != dqlite.FORMAT or databases > _MAX_DATABASES:
        return False
    for _ in range(databases):
        has_name = any(0 in file.read(8) for _ in range(_MAX_NAME_WORDS))
        sizes = file.read(dqlite.SIZES.size)
        if not has_name or len(sizes) < dqlite.SIZES.size:
            return False
        end = file.tell() + sum(dqlite.SIZES.unpack(sizes))
        if end > size:
            return False
        file.seek(end)
    return True


@cache
def _liblz4() -> ctypes.CDLL | None:
    """The system's LZ4 library, which the servers use too. It also works in the single file, unlike a package."""
    for name in ("liblz4.so.1", "liblz4.1.dylib"):
        try:
            library = ctypes.CDLL(name)
        except OSError:
            continue
        library.LZ4F_decompress.restype = ctypes.c_ssize_t  # errors are small negative numbers
        return library
    return None


def _decompress(library: ctypes.CDLL, context: ctypes.c_void_p, head: bytes, file: IO[bytes]) -> State:
    """Decompress and discard a frame. Like the servers, accept no more output than the frame announces."""
    if len(head) < _LZ4_HEADER.size:
        return "invalid"
    flags, announced = _LZ4_HEADER.unpack_from(head)
    missing = announced if flags & _LZ4_HAS_SIZE else 0
    output = ctypes.create_string_buffer(CHUNK_BYTES)
    data = head + file.read(CHUNK_BYTES)
    while True:
        produced, consumed = ctypes.c_size_t(min(missing, CHUNK_BYTES)), ctypes.c_size_t(len(data))
        result = library.LZ4F_decompress(context, output, ctypes.byref(produced), data, ctypes.byref(consumed), None)
        if result <= 0:
            return "invalid" if result else "intact"
        missing -= produced.value
        if not produced.value and not consumed.value:
            return "truncated" if missing else "unterminated"
        data = data[consumed.value :] or file.read(CHUNK_BYTES)
