"""The bundles on disk. Each is built in `pending/`, and enters and leaves `incidents/` by a rename."""

from __future__ import annotations

import errno
import os
import re
import shutil
import stat
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING

from raft_dissect.recorder.directory import create_folder, entries_of, folder_size
from raft_dissect.recorder.manifest import CAPTURE, MANIFEST, MEMBERS, read_manifest, time_in_name

if TYPE_CHECKING:
    from pathlib import Path

    from raft_dissect.recorder.directory import Directory

_NAME = re.compile(r"\d{8}T\d{6}Z-\w+(-\d+)?", re.ASCII)
_REMOVED = ".removed"


def bundles_in(folder: Path) -> list[Path]:
    """Return the bundles in `incidents/` or `pending/`, oldest first. Bundles that the user has renamed are ignored."""
    return [path for path in entries_of(folder) if _NAME.fullmatch(path.name) and stat.S_ISDIR(_mode(path))]


def _mode(path: Path) -> int:
    with suppress(FileNotFoundError):
        return path.lstat().st_mode
    return 0


def remove_reports(bundle: Path) -> None:
    """Delete the files left by an interrupted attempt to finish a pending bundle."""
    for path in bundle.iterdir():
        if stat.S_ISDIR(_mode(path)):
            shutil.rmtree(path)
        elif path.name not in (CAPTURE, MANIFEST, MEMBERS) or not path.is_file():
            path.unlink()


class Bundles:
    """Limits the number and size of all bundles, finished or not, by deleting the oldest. Methods raise OSError."""

    def __init__(self, directory: Directory, max_count: int, max_size: int) -> None:
        self.directory = directory
        self._max_count, self._max_size = max_count, max_size
        self.in_use: set[str] = set()
        """Names of the bundles that are being written, which are not deleted."""
        for leftover in directory.pending.glob(f"{_REMOVED}*"):
            shutil.rmtree(leftover, ignore_errors=True)
        self._sizes: dict[str, int] = {}
        self._scan()
        self._trim(0, 0)

    def path(self, name: str) -> Path:
        """Return the current path of a bundle."""
        pending = self.directory.pending / name
        return pending if os.path.exists(pending) else self.directory.incidents / name

    def exists(self, name: str) -> bool:
        return os.path.isdir(self.path(name))

    def names(self) -> list[str]:
        """Return the names of all bundles, oldest first."""
        return sorted(self._sizes)

    def create(self, time_ns: int, kind: str) -> Path:
        """Create a pending bundle, and add it to `in_use`."""
        self.directory.space().require(1)
        self._scan()
        stem = f"{time_in_name(time_ns)}-{kind}"
        name = next(name for n in count(1) if (name := stem if n == 1 else f"{stem}-{n}") not in self._sizes)
        self._trim(0, 1)
        create_folder(self.directory.pending / name)
        self._sizes[name] = 0
        self.in_use.add(name)
        return self.directory.pending / name

    def reserve(self, name: str, size: int) -> None:
        """Make room for a bundle to grow by the given number of bytes."""
        self.directory.space().require(size)
        self._trim(size, 0)
        if sum(self._sizes.values()) + size > self._max_size:
            raise OSError(errno.EFBIG, "--max-size is reached")
        self._sizes[name] = self._sizes.get(name, 0) + size

    def publish(self, name: str) -> Path:
        """Move a finished bundle into `incidents/`."""
        target = self.directory.incidents / name
        with suppress(FileExistsError):
            create_folder(self.directory.incidents)  # the user may have deleted it with all bundles
        shutil.rmtree(target, ignore_errors=True)  # an earlier copy, restored together with the pending one
        os.rename(self.directory.pending / name, target)
        self._sizes[name] = folder_size(target)
        self._trim(0, 0)
        return target

    def count_repeats(self, name: str, repeats: int) -> None:
        """Increase the repeat count of a bundle that is not `in_use`, if it still exists."""
        bundle = self.path(name)
        if manifest := read_manifest(bundle):
            manifest.repeats += repeats
            manifest.write(bundle, self.directory.pending)

    def remove(self, name: str) -> None:
        """Delete a bundle atomically, so that a partial bundle is never visible."""
        bundle, removed = self.path(name), self.directory.pending / f"{_REMOVED}-{name}"
        self._sizes.pop(name, None)
        # A bundle that is gone, or that belongs to another user, must not prevent new bundles.
        with suppress(FileNotFoundError, PermissionError):
            shutil.rmtree(removed, ignore_errors=True)
            bundle.rename(removed)
            shutil.rmtree(removed, ignore_errors=True)

    def _scan(self) -> None:
        """Rescan the bundles, since the user may have deleted some. Bundles in use keep their reserved space."""
        found = (*bundles_in(self.directory.incidents), *bundles_in(self.directory.pending))
        reserved = {name: size for name, size in self._sizes.items() if name in self.in_use}
        self._sizes = {bundle.name: folder_size(bundle) for bundle in found} | reserved

    def _trim(self, size: int, number: int) -> None:
        """Delete the oldest bundles until the given number of additional bytes and bundles fit."""
        for name in self.names():
            if sum(self._sizes.values()) + size <= self._max_size and len(self._sizes) + number <= self._max_count:
                return
            if name not in self.in_use:
                self.remove(name)
