"""Checks whether the file system lets a server write to its data directory, without writing to it."""

from __future__ import annotations

import fcntl
import os
import struct
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.host.process import aio_fault

if TYPE_CHECKING:
    from raft_dissect.capture.detection.servers import LocalServer
    from raft_dissect.values.host import HostFacts

_READ_ONLY_OPTIONS = {"ro", "emergency_ro", "shutdown"}
"""After an error in ext4, recent kernels show one of these mount options instead of setting the read-only flag."""
_GET_FLAGS = 0x80086601
"""FS_IOC_GETFLAGS on x86-64 and arm64."""
_IMMUTABLE_OR_APPEND_ONLY = 0x30


class _Mount(NamedTuple):
    number: str
    """The device number, as `major:minor`."""
    source: str = ""
    options: str = ""
    """Those of the file system itself, rather than of one mount."""


def with_file_system(facts: HostFacts, folder: str, server: LocalServer | None) -> HostFacts:
    """Add the free space and the restrictions of a Raft directory. Raises OSError."""
    status = os.statvfs(folder)
    owner = os.stat(folder if server is None else f"/proc/{server.pid}").st_uid
    blocks = 0 if status.f_files and not status.f_ffree else status.f_bavail if owner else status.f_bfree
    free_bytes = blocks * status.f_frsize if status.f_blocks else None
    options = {*_mount(folder, server).options.split(",")}
    is_read_only = bool(status.f_flag & os.ST_RDONLY or options & _READ_ONLY_OPTIONS)
    return facts._replace(
        free_bytes=free_bytes, is_read_only=is_read_only, is_immutable=_is_immutable(folder), aio_fault=aio_fault()
    )


def disks_of(folder: str, server: LocalServer | None, sysfs: Path = Path("/sys")) -> set[str]:
    """Return the names of a directory's block device, and of those below it whose errors reach it. Raises OSError.

    RAID and multipath hide the errors of their members, so the descent ends at a device that has several.
    """
    mount = _mount(folder, server)
    named = [sysfs / "class/block" / Path(mount.source).resolve().name] if mount.source.startswith("/dev/") else []
    found, names = [*sysfs.glob(f"dev/block/{mount.number}")] or named, set()
    while len(found) == 1:
        device = found[0].resolve()
        names.add(device.name)
        found = [device.parent] if (device / "partition").exists() else [*device.glob("slaves/*")]
    return names


def _mount(folder: str, server: LocalServer | None) -> _Mount:
    """Find a folder's file system. A subvolume of Btrfs has a device number of its own, which no mount shows."""
    descriptor = os.open(folder, os.O_PATH)
    try:
        device, info = os.fstat(descriptor).st_dev, Path(f"/proc/self/fdinfo/{descriptor}").read_text()
    finally:
        os.close(descriptor)
    mount_id, number = info.partition("mnt_id:")[2].split()[:1], f"{os.major(device)}:{os.minor(device)}"
    table = Path(f"/proc/{'self' if server is None else server.pid}/mountinfo").read_text(errors="replace")
    own = (fields for fields in map(str.split, table.splitlines()) if fields[2] == number or fields[:1] == mount_id)
    return next((_Mount(number, *fields[-2:]) for fields in own), _Mount(number))


def _is_immutable(folder: str) -> bool:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        (flags,) = struct.unpack_from("I", fcntl.ioctl(descriptor, _GET_FLAGS, bytes(8)))
    except OSError:  # the file system has no attributes
        return False
    finally:
        os.close(descriptor)
    return bool(flags & _IMMUTABLE_OR_APPEND_ONLY)
