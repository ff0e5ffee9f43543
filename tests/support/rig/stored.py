"""Read C-Raft's on-disk state."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

_METADATA = struct.Struct("<QQQ")
"""Format, version and term in its metadata files."""


def stored_term(folder: Path) -> int:
    """The last term that a server persisted in its folder."""
    files = (_METADATA.unpack_from(file.read_bytes()) for file in folder.glob("metadata?"))
    _format, _version, term = max(files, key=lambda of: of[1])
    return int(term)
