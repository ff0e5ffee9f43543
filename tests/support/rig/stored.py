"""Read C-Raft's on-disk state."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_METADATA = struct.Struct("<QQQ")
"""Format, version and term in its metadata files."""


def stored_term(folder: Path) -> int:
    """The last term that a server persisted in its folder."""
    files = (_METADATA.unpack_from(file.read_bytes()) for file in folder.glob("metadata?"))
    _format, _version, term = max(files, key=lambda of: of[1])
    return int(term)


def stored_log(folder: Path) -> list[tuple[int, bytes]]:
    """The term and data of each entry in a folder's segments, oldest first. Checksums are not verified."""
    closed = sorted(folder.glob("[0-9]*-[0-9]*"))
    opened = sorted(folder.glob("open-*"), key=lambda path: int(path.name.removeprefix("open-")))
    return [entry for path in (*closed, *opened) for entry in _entries(path.read_bytes())]


def _entries(segment: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the entries of each batch. The zeros that fill an open segment read as an empty batch."""
    at = 8
    while count := int.from_bytes(segment[at + 8 : at + 16], "little"):
        headers, at = segment[at + 16 : at + 16 + 16 * count], at + 16 + 16 * count
        for term, size in struct.iter_unpack("<Q4xI", headers):
            yield term, segment[at : at + size]
            at += size
