"""Captures are stored in chunks: gzip members whose header records their size and time range.

Any sequence of chunks is a valid gzip file. A file can be indexed without decompressing it, and a chunk that was only
partly written before a crash (a torn chunk) is detected.
"""

from __future__ import annotations

import os
import struct
import zlib
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_MAGIC = b"\x1f\x8b\x08\x04" + bytes(5) + b"\xff" + struct.pack("<H2sH", 32, b"RD", 28)
"""A gzip header with one extra field (RFC 1952, section 2.3.1.1)."""
_HEADER = struct.Struct(f"<{len(_MAGIC)}sIqqQ")
_TRAILER = struct.Struct("<II")
_LEVEL = 1
_STEP = 1 << 20


class Extent(NamedTuple):
    """The size and the content of one or more chunks."""

    size: int = 0
    """Bytes on disk."""
    first_ns: int = 0
    last_ns: int = 0
    dropped: int = 0
    """Number of packets that the capture dropped during this period."""

    @property
    def span_ns(self) -> int:
        return max(self.last_ns - self.first_ns, 0)

    def followed_by(self, other: Extent) -> Extent:
        first_ns = self.first_ns if self.size else other.first_ns
        return Extent(self.size + other.size, first_ns, other.last_ns, self.dropped + other.dropped)


class Chunk(NamedTuple):
    extent: Extent
    data: bytes


class ChunkBuilder:
    """Compresses the records of one chunk as they arrive."""

    def __init__(self, time_ns: int) -> None:
        self.first_ns = self._last_ns = time_ns
        self.dropped = 0
        self._compressor = zlib.compressobj(_LEVEL, wbits=-zlib.MAX_WBITS)
        self._compressed = bytearray()
        self._crc = self._length = 0

    @property
    def size(self) -> int:
        """Compressed bytes so far."""
        return len(self._compressed)

    def add(self, records: bytes, time_ns: int) -> None:
        self._compressed += self._compressor.compress(records)
        self._crc = zlib.crc32(records, self._crc)
        self._length += len(records)
        self._last_ns = time_ns

    def finish(self) -> Chunk:
        body = self._compressed + self._compressor.flush() + _TRAILER.pack(self._crc, self._length & 0xFFFFFFFF)
        extent = Extent(_HEADER.size + len(body), self.first_ns, self._last_ns, self.dropped)
        return Chunk(extent, _HEADER.pack(_MAGIC, *extent) + body)


def extent_of(path: Path) -> Extent:
    """Return the extent of a file up to its first torn chunk, from the headers alone. Raises OSError."""
    total = Extent()
    with path.open("rb", buffering=0) as file:
        for extent in _extents(file.fileno()):
            total = total.followed_by(extent)
    return total


def read_chunks(descriptor: int) -> Iterator[Chunk]:
    """Yield the chunks of an open file, up to the first one that is torn or damaged. Raises OSError."""
    offset = 0
    for extent in _extents(descriptor):
        data = os.pread(descriptor, extent.size, offset)
        if not _is_intact(data):
            return
        yield Chunk(extent, data)
        offset += extent.size


def decompressed(chunk: bytes) -> Iterator[bytes]:
    """Yield the records of a chunk in pieces of bounded size. Raises zlib.error."""
    decompressor = zlib.decompressobj(zlib.MAX_WBITS | 16)
    while not decompressor.eof:
        piece, chunk = decompressor.decompress(chunk, _STEP), decompressor.unconsumed_tail
        if not piece and not chunk and not decompressor.eof:
            raise zlib.error("incomplete chunk")
        yield piece


def _extents(descriptor: int) -> Iterator[Extent]:
    offset, end = 0, os.fstat(descriptor).st_size
    while len(header := os.pread(descriptor, _HEADER.size, offset)) == _HEADER.size:
        magic, *fields = _HEADER.unpack(header)
        extent = Extent(*fields)
        if magic != _MAGIC or not _HEADER.size + _TRAILER.size < extent.size <= end - offset:
            return
        yield extent
        offset += extent.size


def _is_intact(chunk: bytes) -> bool:
    try:
        for _ in decompressed(chunk):
            pass
    except zlib.error:
        return False
    return True
