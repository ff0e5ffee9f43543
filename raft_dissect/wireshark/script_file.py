"""The dissector as a file, which tshark wants: built from its parts when it is asked for, and kept for next time."""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path
from zlib import crc32

NAME = "craft.lua"


def path() -> Path:
    """The dissector as a file, for `tshark -X lua_script:FILE`, which needs no installation.

    The file is in the user's cache folder, or in one for temporary files where that cannot be written. Raises OSError
    when neither can.
    """
    from raft_dissect.wireshark.generate import script  # whoever reads what pyshark gives does not need it

    content = script().encode()
    # Several releases, used at the same time, do not write over each other's.
    place = Path(f"{crc32(content):08x}", NAME)
    for folder in (os.environ.get("XDG_CACHE_HOME", ""), os.path.expanduser("~/.cache")):
        if os.path.isabs(folder):
            with suppress(OSError):
                return _kept(Path(folder, "raft_dissect", place), content)
    return _kept(_temporary_folder() / place, content)


def write_whole(target: Path, content: bytes) -> None:
    """Write a file that is there whole or not at all, whoever else writes it."""
    fresh = target.with_suffix(f".{os.urandom(8).hex()}")
    try:
        fresh.write_bytes(content)
        fresh.replace(target)
    finally:
        fresh.unlink(missing_ok=True)


def _kept(target: Path, content: bytes) -> Path:
    """The file with this content, which is written only if it is not there."""
    with suppress(OSError):
        if target.read_bytes() == content:
            return target
    target.parent.mkdir(parents=True, exist_ok=True)
    write_whole(target, content)
    return target


def _temporary_folder() -> Path:
    """A folder of this user alone. Raises PermissionError when others can write there: tshark runs what is in it."""
    from tempfile import gettempdir  # slow, and seldom needed

    folder = Path(gettempdir(), f"raft_dissect-{os.getuid()}")
    folder.mkdir(mode=0o700, exist_ok=True)
    found = folder.lstat()
    if found.st_uid != os.getuid() or found.st_mode & 0o022:
        raise PermissionError(errno.EPERM, "folder is writable by other users", str(folder))
    return folder
