"""Records the bundle of an open incident: first the ring's chunks from before the incident, then each new chunk."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from raft_dissect.recorder.directory import append, create_file, replace_file
from raft_dissect.recorder.manifest import CAPTURE, MEMBERS, time_text
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.recorder.bundles import Bundles
    from raft_dissect.recorder.chunks import Chunk
    from raft_dissect.recorder.incidents import ClosedBy
    from raft_dissect.recorder.manifest import FindingRecord, Manifest
    from raft_dissect.recorder.ring import Segment

LEAD_IN_NS = 60 * SECOND_NS
"""Minimum time by which a bundle precedes the first evidence of its trigger, if the ring reaches back that far."""
_SMALL_FILES = 128 * 1024
"""Bytes reserved for the folder, the manifest and the member list."""
_COPY_STEP = 1 << 20


class Evidence:
    """The pending bundle of the open incident. Its manifest is always on disk, so the bundle survives a crash."""

    def __init__(self, bundles: Bundles, manifest: Manifest, time_ns: int, max_size: int) -> None:
        """`max_size` bounds the capture, in bytes. Raises OSError."""
        self._bundles, self.manifest, self._max_size = bundles, manifest, max_size
        self.time_ns = time_ns
        self._path = bundles.create(time_ns, manifest.trigger["kind"])
        self.name = self._path.name
        self._file: int | None = None
        self._size = 0

    def begin(self, run: Sequence[Segment], since_ns: int, members: bytes | None) -> None:
        """Copy the ring from the given time on, up to half the size limit. On OSError, no files are left behind."""
        try:
            self._bundles.reserve(self.name, _SMALL_FILES)
            self._file = create_file(self._path / CAPTURE)
            for segment in _lead_in(run, since_ns, min(self._max_size, self._bundles.directory.space().usable) // 2):
                self._copy(segment, self._file)
            if members is not None:
                replace_file(self._path / MEMBERS, members)
            self.manifest.write(self._path)
        except OSError:
            self.discard()
            raise

    def is_intact(self) -> bool:
        """Whether the capture is still on disk as it was written."""
        with suppress(OSError):
            return (self._path / CAPTURE).lstat().st_size == self._size
        return False

    def discard(self) -> None:
        """Delete whatever is left of the bundle."""
        self._release()
        with suppress(OSError):
            self._bundles.remove(self.name)

    def add(self, chunk: Chunk | None) -> None:
        """Append a chunk. A lost chunk (None) ends the capture, because a gap would look like an outage."""
        if self.manifest.truncated:
            return
        self.manifest.truncated = True
        if self._file is not None and chunk is not None and self._size + len(chunk.data) <= self._max_size:
            with suppress(OSError):
                self._append(self._file, chunk.data)
                self.manifest.truncated = False
        if self.manifest.truncated:
            self._save()

    def note(self, finding: FindingRecord) -> None:
        self.manifest.findings.append(finding)
        self._save()

    def close(self, time_ns: int, closed_by: ClosedBy) -> None:
        self.manifest.closed, self.manifest.closed_by = time_text(time_ns), closed_by
        self._save()
        self._release()

    def _copy(self, segment: Segment, target: int) -> None:
        with segment.path.open("rb") as file:
            for offset in range(0, segment.extent.size, _COPY_STEP):
                self._append(target, file.read(min(_COPY_STEP, segment.extent.size - offset)))

    def _append(self, file: int, data: bytes) -> None:
        self._bundles.reserve(self.name, len(data))
        append(file, self._size, data)
        self._size += len(data)

    def _save(self) -> None:
        with suppress(OSError):  # on a full disk the earlier manifest stays
            self.manifest.write(self._path)

    def _release(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            os.close(file)
        self._bundles.in_use.discard(self.name)


def room_needed(run: Sequence[Segment]) -> int:
    """Return the bytes that the smallest bundle needs: the latest segment, plus the same size for the incident."""
    return _SMALL_FILES + 2 * run[-1].occupied


def _lead_in(run: Sequence[Segment], since_ns: int, room: int) -> Sequence[Segment]:
    """Return the latest segments. The last one is always included, because the next chunk continues it."""
    first, size = len(run) - 1, run[-1].extent.size
    while first and run[first].extent.first_ns > since_ns and size + run[first - 1].extent.size <= room:
        first -= 1
        size += run[first].extent.size
    return run[first:]
