"""Write a live capture to one file or a rotation. Each file is a valid capture at all times."""

from __future__ import annotations

import math
import os
import time
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, cast

from raft_dissect.capture.errors import CaptureError, UnavailableError
from raft_dissect.capture.record_writing import rows_before
from raft_dissect.capture.written_formats import Format, Pcap, Pcapng
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Place, ProcessEvent, TimePassed

if TYPE_CHECKING:
    from collections.abc import Collection

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.interfaces.ring_scan import RingColumns
    from raft_dissect.values import CaptureProblem
    from raft_dissect.values.batches import PacketBlock

_PCAP, _PCAPNG = ".pcap", ".pcapng"
_ETHERNET = 1
_NO_LIMIT = 2**62
_MODE = 0o600
"""Files are accessible only to their owner, as in Wireshark, because packets contain private data."""
_RETRY_SECONDS = 2.0
_MARK_NS = 5_000_000_000
"""Interval between time markers in an idle recording. They preserve its length if the writer is killed."""
_ROOM = 1 << 20
"""Free bytes required to resume after a full disk. A lower threshold would create many small files."""


class Rotation(NamedTuple):
    """When to start the next file, and how many files to keep. None means no limit."""

    size: int | None = None
    """Maximum file size in bytes, excluding the closing statistics. A file always holds at least one packet."""
    seconds: float | None = None
    """Maximum capture time per file, counted from its first packet."""
    files: int | None = None
    """Number of files to keep; older ones are removed. Requires `size` or `seconds`."""


NO_ROTATION = Rotation()


class CaptureWriter:
    """Writes the packets of a live capture to one file, or to a rotation of files.

    File names in a rotation include a sequence number and the start time in UTC: `c.pcapng` becomes
    `c-0000001-20260131T235959Z.pcapng`. No file is overwritten, and only files created by this writer are removed.
    Packets are in the file as soon as `write` returns.
    """

    def __init__(
        self, path: str, capture: Capturing, rotation: Rotation = NO_ROTATION, ports: Collection[int] | None = None
    ) -> None:
        """Create the first file. Its suffix, .pcapng or .pcap, selects the format. Only pcapng stores the `ports`.

        Raises UnavailableError if the current user cannot write it. Raises CaptureError for another suffix, for .pcap
        with several link types, for a rotation without a size or time limit, and for an existing file.
        """
        if rotation.files is not None and rotation.size is None and rotation.seconds is None:
            raise CaptureError(path, "a limit on the number of files requires a size or a time at which to rotate")
        self._path = Path(path)
        self._rotation = rotation
        self._format = _format(path, capture, ports)
        self.path = self._path
        """The current file, or the last one."""
        self._kept: deque[Path] = deque(maxlen=rotation.files or 1)
        self._begun = 0
        self._size = 0
        self._since_ns: int | None = None
        """Time of the first packet of the file; None before it."""
        self._last_ns = time.time_ns()
        self._marked_ns = self._last_ns
        """Time of the last packet, process event or time marker in the file."""
        self._running: list[tuple[str, ...]] = []
        """The addresses of each traced process that has not exited."""
        self._file = -1
        self._has_skipped = False
        self._missing = 0
        """Packets lost since the last successful write."""
        self._retry = math.inf
        """When to retry after a write error, in monotonic seconds."""
        try:
            self._begin()
        except OSError as error:
            self._abandon_file()
            raise _cannot_write(path, error) from error

    @property
    def is_writing(self) -> bool:
        """Whether a file is open. False after `close` and after a write error."""
        return self._file != -1

    @property
    def _rotates(self) -> bool:
        return self._rotation.size is not None or self._rotation.seconds is not None

    def write(self, block: PacketBlock) -> str | None:
        """Write a block of packets. Return a one-line notice when writing stops, resumes, or skips packets.

        After a write error the file is truncated to its last complete packet, and the capture continues. A rotation
        resumes with a new file once there is space; a single file is not written again.
        """
        if not self.is_writing and not self._resume(block.columns.times[block.begin]):
            self._missing += len(block)
            return None
        if not self._format.takes(block.link_type):
            return self._skip_link_type(block.link_type)
        row = block.begin
        try:
            while row < block.end:
                row = self._write_rows(block, row)
        except OSError as error:
            self._missing += block.end - row
            return self._suspend(error)
        missing, self._missing = self._missing, 0
        return f"{self.path}: writing has resumed; {missing:,} packets are missing" if missing else None

    def write_event(self, event: ProcessEvent) -> str | None:
        """Write a process event, which only pcapng can hold; errors are handled as in `write`."""
        time_ns, record = event.time_ns, self._format.process_record(event)
        try:
            if record and (self.is_writing or self._resume(time_ns)):
                self._last_ns = self._marked_ns = time_ns
                if not self._fits(record, time_ns):
                    self._end()
                    self._begin()
                self._since_ns = self._since_ns or time_ns
                self._put(record)
        except OSError as error:
            return self._suspend(error)
        finally:
            self._remember(event)
        return None

    def write_drop(self, problem: CaptureProblem) -> str | None:
        """Write a report of dropped packets, which only pcapng can hold; errors are handled as in `write`."""
        record = self._format.drop_record(problem)
        if record and self.is_writing:
            try:
                self._put(record)
            except OSError as error:
                return self._suspend(error)
        return None

    def pass_time(self, time_ns: int) -> str | None:
        """Record that the capture is still running, which only pcapng can hold. Errors are handled as in `write`.

        An idle period never starts a new file, so a rotation retains the packets that preceded it.
        """
        record = self._format.process_record(TimePassed(time_ns))
        if not record or not self.is_writing:
            return None
        self._last_ns = max(self._last_ns, time_ns)
        if abs(time_ns - self._marked_ns) >= _MARK_NS and self._fits(record, time_ns):
            self._marked_ns = time_ns
            try:
                self._put(record)
            except OSError as error:
                return self._suspend(error)
        return None

    def close(self) -> str | None:
        """Finish the file. Return a one-line description of the error if that fails."""
        self._retry = math.inf
        if not self.is_writing:
            return None
        try:
            self._end()
        except OSError as error:
            self._abandon_file()
            return f"{self.path}: {error.strerror}: its end may be missing"
        return None

    def _write_rows(self, block: PacketBlock, row: int) -> int:
        """Write packets from `row` for as long as they fit in the file; rotate if none fits. Return the next row."""
        columns = cast("RingColumns", block.columns)
        is_first = self._since_ns is None
        if self._since_ns is None:
            self._since_ns = columns.times[row]
        room, until_ns = self._room(columns.times[row], self._since_ns)
        around = self._format.around(columns.interfaces[row])
        end = rows_before(columns, row, block.end, around, room, until_ns)
        if end == row and not is_first:
            self._end()
            self._last_ns = columns.times[row]
            self._begin()
            return row
        records, next_row = self._format.records(block, row, max(end, row + 1))
        self._put(records)
        self._last_ns = self._marked_ns = columns.times[next_row - 1]
        return next_row

    def _fits(self, record: bytes, time_ns: int) -> bool:
        if self._since_ns is None:
            return True
        room, until_ns = self._room(time_ns, self._since_ns)
        return len(record) <= room and time_ns < until_ns

    def _remember(self, event: ProcessEvent) -> None:
        """Track the running processes. If a process has gained addresses, its earlier entry is replaced."""
        self._running = [hosts for hosts in self._running if not {*hosts} <= {*event.hosts}]
        if event.kind != "exited" and event.hosts:
            self._running.append(event.hosts)

    def _attachments(self) -> bytes:
        """Return the `attached` events to write at the start of each rotated file, so that it is self-contained."""
        place = Place(self._last_ns, 0)
        return b"".join(self._format.process_record(ProcessEvent("attached", place, hosts)) for hosts in self._running)

    def _room(self, time_ns: int, since_ns: int) -> tuple[int, int]:
        """Return the file's remaining bytes and its end time. `time_ns` is the time of the next packet."""
        size, seconds, _files = self._rotation
        room = _NO_LIMIT if size is None else size - self._size
        if seconds is None:
            return room, _NO_LIMIT
        span_ns = round(seconds * SECOND_NS)
        # If the clock was set back, end the file now, or it would be written for longer than requested.
        return room, since_ns + span_ns if time_ns > since_ns - span_ns else time_ns

    def _begin(self, room: int = 0) -> None:
        """Remove the oldest file if there are too many, and start a new file if `room` bytes are free."""
        if len(self._kept) == self._rotation.files:
            self._kept[0].unlink(missing_ok=True)
            self._kept.popleft()
        self.path = self._next_path()
        self._size = 0
        self._since_ns = None
        self._file = _create(self.path)
        if room:
            os.posix_fallocate(self._file, 0, room)
            os.ftruncate(self._file, 0)
        self._put(self._format.begin() + self._attachments())
        self._kept.append(self.path)
        self._begun += 1

    def _resume(self, time_ns: int) -> bool:
        """After a write error, start a new file if the retry is due and there is space."""
        if time.monotonic() < self._retry:
            return False
        self._last_ns = time_ns
        try:
            self._begin(_ROOM)
        except OSError as error:
            self._suspend(error)
        return self.is_writing

    def _next_path(self) -> Path:
        if not self._rotates:
            return self._path
        moment = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(self._last_ns // SECOND_NS))
        return self._path.with_name(f"{self._path.stem}-{self._begun + 1:07}-{moment}{self._path.suffix}")

    def _end(self) -> None:
        self._put(self._format.end(self._last_ns))
        file, self._file = self._file, -1
        os.close(file)

    def _put(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(self._file, rest) :]
        self._size += len(data)

    def _suspend(self, error: OSError) -> str:
        """Stop writing, and return a notice with the reason. A rotation retries later; a single file does not."""
        self._abandon_file()
        problem = f"{error.filename or self.path}: {error.strerror}"
        if not self._rotates:
            return f"{problem}: no more packets are written; the capture continues"
        self._retry = time.monotonic() + _RETRY_SECONDS
        return f"{problem}: no packets are written until the next file can be created; the capture continues"

    def _abandon_file(self) -> None:
        """Close the file, truncated to its size before the failed write."""
        file, self._file = self._file, -1
        if file != -1:
            with suppress(OSError):
                os.ftruncate(file, self._size)
            with suppress(OSError):
                os.close(file)
            if not self._size and self.path.is_file():
                self.path.unlink(missing_ok=True)

    def _skip_link_type(self, link_type: int) -> str | None:
        if self._has_skipped:
            return None
        self._has_skipped = True
        return (
            f"{self.path}: packets of link type {link_type} are not written, because .pcap allows only one link type; "
            "write .pcapng"
        )


def _format(path: str, capture: Capturing, ports: Collection[int] | None) -> Format:
    suffix = Path(path).suffix
    if suffix == _PCAPNG:
        return Pcapng(capture, ports)
    if suffix != _PCAP:
        raise CaptureError(path, f"its name must end in {_PCAPNG} or {_PCAP}, which selects the format")
    link_types = capture.link_types
    if len(link_types) > 1:
        raise CaptureError(path, "a .pcap file has one link type, and the interfaces have several; write .pcapng")
    return Pcap(next(iter(link_types), _ETHERNET))


def _create(path: Path) -> int:
    """Create a new file, or open an existing special file such as a named pipe."""
    flags = os.O_WRONLY | os.O_CLOEXEC
    if path.exists() and not path.is_file():
        return os.open(path, flags)
    return os.open(path, flags | os.O_CREAT | os.O_EXCL, _MODE)


def _cannot_write(path: str, error: OSError) -> CaptureError:
    if isinstance(error, FileExistsError):
        return CaptureError(path, "it exists, and captures are never overwritten; choose another name or remove it")
    directory = Path(path).absolute().parent
    if isinstance(error, FileNotFoundError):
        return UnavailableError(path, f"there is no directory {directory}; create it first")
    if isinstance(error, PermissionError):
        return _not_permitted(path, directory)
    return UnavailableError(path, f"it cannot be written: {error.strerror}")


def _not_permitted(path: str, directory: Path) -> UnavailableError:
    """Return an error that names the user and the directory, with remedies."""
    from raft_dissect.capture.interfaces.privileges import user_name  # Linux only

    user = user_name(os.geteuid())
    closed = next(
        (folder for folder in (*reversed(directory.parents), directory) if not os.access(folder, os.X_OK)), None
    )
    problem = f"write to the directory {directory}" if closed is None else f"enter the directory {closed}"
    where = "" if closed is None else f" outside of {closed}"
    return UnavailableError(
        path,
        f"user {user} may not {problem}",
        (
            "choose a directory that this user can write to",
            f"or create one{where}: sudo install -d -o {user} DIRECTORY",
        ),
    )
