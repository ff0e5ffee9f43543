"""What C-Raft keeps on its disk."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

_METADATA = struct.Struct("<QQQ")
"""Format, version and term of the files in which it keeps its vote."""


def stored_term(folder: Path) -> int:
    """The term in which a server was last, by its folder."""
    files = (_METADATA.unpack_from(file.read_bytes()) for file in folder.glob("metadata?"))
    _format, _version, term = max(files, key=lambda of: of[1])
    return int(term)
