"""The data directories of go-dqlite members: file systems of their own, and how much of the log they hold."""

from __future__ import annotations

import fcntl
import os
import struct
import subprocess
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_SIZE = 48 << 20
"""Enough for three preallocated segments of 8 MiB and a few closed ones."""
_MARGIN = 16384
"""Bytes left allocated after the end of a segment, for entries that are being written."""
_SHUT_DOWN, _WITHOUT_FLUSH = 0x8004587D, 2
"""EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH."""


@contextmanager
def small_disk(folder: Path, kind: str) -> Iterator[None]:
    """Mount an empty `tmpfs` or `ext4` on a folder."""
    if kind == "ext4":
        image = folder.with_suffix(".img")
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", image, f"{2 * _SIZE >> 10}k"], check=True, capture_output=True)
        arguments = ["-o", "loop,errors=remount-ro", str(image)]
    else:
        arguments = ["-o", f"size={_SIZE}", "tmpfs"]
    subprocess.run(["mount", "-t", kind, *arguments, folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def make_read_only(folder: Path) -> None:
    """Abort an ext4 file system, as the kernel does after an I/O error. `remount,ro` fails while files are open."""
    subprocess.run(["mount", "-o", "remount,abort", folder], check=True)


def shut_down(folder: Path) -> None:
    """Make a `small_disk` of `ext4` fail every read and write of its files, as a disk does that has died."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, _SHUT_DOWN, struct.pack("I", _WITHOUT_FLUSH))
    finally:
        os.close(descriptor)


def fill(folder: Path) -> None:
    """Use up a `small_disk`, and the space that is preallocated in its segments, as on a copy-on-write file system."""
    for segment in folder.glob("open-*"):
        with suppress(FileNotFoundError), segment.open("r+b") as file:  # the server renames a segment that it closes
            used = _used_bytes(segment)
            hole = f"--offset={used + _MARGIN if used else 0}", f"--length={_SIZE}"
            subprocess.run(["fallocate", "--punch-hole", *hole, "/dev/stdin"], stdin=file, check=True)
    status = os.statvfs(folder)
    with (folder / "filler").open("wb") as filler, suppress(OSError):
        os.posix_fallocate(filler.fileno(), 0, status.f_bavail * status.f_frsize)


def free_bytes(folder: Path) -> int:
    status = os.statvfs(folder)
    return status.f_bavail * status.f_frsize


def stored_bytes(folder: Path) -> int:
    """The size of the Raft log on disk, without the unused part of open segments."""
    segments = [*folder.glob("open-*"), *folder.glob("0*-0*")]
    return sum(map(_used_bytes, segments))


def _used_bytes(segment: Path) -> int:
    return len(segment.read_bytes().rstrip(b"\0"))
