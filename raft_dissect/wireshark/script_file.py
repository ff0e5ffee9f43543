"""Writes the dissector to a cached file on demand, because tshark loads scripts only from files."""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path
from zlib import crc32

NAME = "craft.lua"


def path() -> Path:
    """Return the path of the dissector, for use with `tshark -X lua_script:FILE` without installing it.

    The file is in the user's cache folder, or else in a temporary folder. Raises OSError if neither is writable.
    """
    from raft_dissect.wireshark.generate import script  # imported lazily: `messages()` does not need it

    content = script().encode()
    # The checksum keeps different versions from overwriting each other's file.
    place = Path(f"{crc32(content):08x}", NAME)
    for folder in (os.environ.get("XDG_CACHE_HOME", ""), os.path.expanduser("~/.cache")):
        if os.path.isabs(folder):
            with suppress(OSError):
                return _cached(Path(folder, "raft_dissect", place), content)
    return _cached(_temporary_folder() / place, content)


def write_whole(target: Path, content: bytes) -> None:
    """Write a file atomically, even with concurrent writers."""
    fresh = target.with_suffix(f".{os.urandom(8).hex()}")
    try:
        fresh.write_bytes(content)
        fresh.replace(target)
    finally:
        fresh.unlink(missing_ok=True)


def _cached(target: Path, content: bytes) -> Path:
    """Return `target`, writing it first unless it already has this content."""
    with suppress(OSError):
        if target.read_bytes() == content:
            return target
    target.parent.mkdir(parents=True, exist_ok=True)
    write_whole(target, content)
    return target


def _temporary_folder() -> Path:
    """Return a private temporary folder.

    Raises PermissionError if other users can write to the folder, because tshark executes the scripts in it.
    """
    from tempfile import gettempdir  # imported lazily: slow

    folder = Path(gettempdir(), f"raft_dissect-{os.getuid()}")
    folder.mkdir(mode=0o700, exist_ok=True)
    found = folder.lstat()
    if found.st_uid != os.getuid() or found.st_mode & 0o022:
        raise PermissionError(errno.EPERM, "folder is writable by other users", str(folder))
    return folder
