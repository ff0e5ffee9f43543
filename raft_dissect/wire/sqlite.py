"""The headers of SQLite's database and WAL files (sqlite.org/fileformat2.html)."""

from __future__ import annotations

import struct

PAGE_SIZES = frozenset(1 << bits for bits in range(9, 17))
"""Valid page sizes in bytes: the powers of two from 512 to 65536."""
HEADER_SIZE = 100
"""Size in bytes of the database header at the start of page 1."""
WAL_HEADER = struct.Struct(">8xI4x8s8x")
"""The page size and the salts in the WAL header."""
FRAME_HEADER = struct.Struct(">II8s8x")
"""The fields of a WAL frame header: page number, page count (0 unless this is a commit frame), and salts."""

_MAGIC = b"SQLite format 3\0"
_SIZE = slice(16, 18)
_COUNT = slice(28, 32)
_LARGEST = 65536
_LOCK_BYTE = 1 << 30
_LARGEST_ROOT = slice(52, 56)
_ENCODING = slice(56, 60)
_UTF_16 = {2: "utf-16-le", 3: "utf-16-be"}
_EMPTY_LEAF = b"\x0d\0\0\0\0"
_POINTER_SIZE = 5


def begins_database(page: bytes) -> bool:
    """Whether `page` is the first page of a database."""
    return is_header(page) and len(page) == page_size(page)


def is_header(data: bytes) -> bool:
    """Whether data begins with a database header that has a valid page size."""
    return data.startswith(_MAGIC) and page_size(data) in PAGE_SIZES


def page_size(first: bytes) -> int:
    """Return the page size in bytes, read from the first page."""
    return int.from_bytes(first[_SIZE], "big") if first[_SIZE] != b"\0\1" else _LARGEST


def page_count(first: bytes) -> int:
    """Return the number of pages in the database, read from the first page."""
    return int.from_bytes(first[_COUNT], "big")


def lock_page(size: int) -> int:
    """Return the number of the lock-byte page, which SQLite never writes. Only databases over 1 GiB have one."""
    return _LOCK_BYTE // size + 1


def text_encoding(first: bytes) -> str:
    """Return the Python codec name of the database's text encoding."""
    return _UTF_16.get(int.from_bytes(first[_ENCODING], "big"), "utf-8")


def is_deleted(first: bytes) -> bool:
    """Whether this is page 1 as written by dqlite's `PRAGMA delete_database`, with no pages and an empty schema."""
    return page_count(first) == 0 and first.startswith(_EMPTY_LEAF, HEADER_SIZE)


def is_pointer_map(first: bytes, number: int) -> bool:
    """Whether a page is a pointer-map page. Such pages exist only in databases with auto-vacuum."""
    return any(first[_LARGEST_ROOT]) and (number - 2) % (len(first) // _POINTER_SIZE + 1) == 0
