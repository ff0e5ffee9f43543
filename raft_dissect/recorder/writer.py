"""Writes a live capture to the ring, one chunk per second, while passing it on to the analysis."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, cast

from raft_dissect.capture.record_writing import rows_before
from raft_dissect.capture.written_formats import Pcapng
from raft_dissect.recorder.chunks import ChunkBuilder
from raft_dissect.recorder.directory import NO_SPACE
from raft_dissect.recorder.redaction import Redactor
from raft_dissect.util.units import NEVER_NS, SECOND_NS
from raft_dissect.values import Place, ProcessEvent, TimePassed
from raft_dissect.values.batches import PacketBlock

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator

    from raft_dissect.capture.capturing import Capturing, LiveItem
    from raft_dissect.capture.interfaces.ring_scan import RingColumns
    from raft_dissect.recorder.chunks import Chunk
    from raft_dissect.recorder.ring import Ring

_CHUNK_NS = SECOND_NS
"""Maximum duration of a chunk, which limits the data lost in a crash."""
_CHUNK_SIZE = 128 * 1024
"""Compressed size in bytes at which a chunk is ended early."""
_RECORDS_SIZE = 256 * 1024
"""Bytes of packet data between two checks of the compressed size."""
_FAILING_NS = 30 * SECOND_NS


class RingWriter:
    """A `PacketSource` that passes on all items of a capture unchanged.

    Reading it raises UnavailableError if recording has become impossible for another reason than a full disk.
    """

    def __init__(
        self,
        capture: Capturing,
        ring: Ring,
        log: Callable[[str], object],
        *,
        content: bool,
        ports: Collection[int] | None = None,
    ) -> None:
        self._capture = capture
        self._ring = ring
        self._log = log
        self._format = Pcapng(capture, ports)
        self._redactor = None if content else Redactor()
        self._chunk: ChunkBuilder | None = None
        self._written_ns = self._packet_ns = 0
        self.stored_ns = 0
        """The time of the latest packet that was stored; 0 if there is none."""
        self._failing_since_ns: int | None = None
        self._running: list[tuple[str, ...]] = []
        """The addresses of each traced process that has not exited."""
        self.is_writing = True
        """Whether the latest chunk was stored."""
        self.follower: Callable[[Chunk | None], None] | None = None
        """A callback that receives each stored chunk, or None for a lost chunk."""

    def blocks(self) -> Iterator[LiveItem]:
        """Yield the items of the capture, each after it was recorded."""
        for item in self._capture.blocks():
            self._write(item)
            yield item

    def flush(self) -> None:
        """Store the current chunk."""
        if self._chunk is None:
            return
        chunk, self._chunk = self._chunk.finish(), None
        try:
            self._ring.append(chunk)
        except OSError as error:
            self._pause(error, chunk.extent.last_ns)
        else:
            if not self.is_writing:
                self._log("recording resumed")
            self.is_writing, self._failing_since_ns, self.stored_ns = True, None, self._packet_ns
        if self.follower is not None:
            self.follower(chunk if self.is_writing else None)

    def prepare_bundle(self, time_ns: int) -> None:
        """Store the current chunk, and ensure that the ring ends with an intact segment, which a bundle can copy."""
        self.flush()
        self._repair(is_thorough=True)
        if not self._ring.current_run():
            self._open_chunk(self._written_ns or time_ns)
            self.flush()

    def _pause(self, error: OSError, time_ns: int) -> None:
        """Wait for free space indefinitely. Give up after other errors, so that a service manager sees the failure."""
        if self.is_writing:
            self._log(f"recording paused: {error.strerror}")
        self.is_writing = False
        self._failing_since_ns = None if error.errno in NO_SPACE else self._failing_since_ns or time_ns
        if self._failing_since_ns is not None and time_ns - self._failing_since_ns >= _FAILING_NS:
            raise self._ring.directory.unavailable(error) from error

    def _repair(self, *, is_thorough: bool = False) -> None:
        with suppress(OSError):  # storing the chunk fails as well, and reports the error
            if self._ring.repair(is_thorough=is_thorough):
                self._log(f"warning: files in {self._ring.directory.path} were removed or changed; recording continues")

    def close(self) -> None:
        self.flush()
        self._capture.close()

    def _write(self, item: LiveItem) -> None:
        if isinstance(item, PacketBlock):
            self._write_block(item if self._redactor is None else self._redactor.block(item))
        elif isinstance(item, ProcessEvent):
            self._add(self._format.process_record(item), item.time_ns)
            self._running = [hosts for hosts in self._running if not {*hosts} <= {*item.hosts}]
            if item.kind != "exited" and item.hosts:
                self._running.append(item.hosts)
        elif isinstance(item, TimePassed):
            self._add(self._format.process_record(item), item.time_ns)
            self._flush_if_due(item.time_ns)
        elif item.kind == "dropped":
            time_ns = self._written_ns or item.time_ns or 0
            chunk = self._open_chunk(time_ns)  # first, because a new segment resets the format
            chunk.add(self._format.drop_record(item), time_ns)
            chunk.dropped += item.size or 0

    def _write_block(self, block: PacketBlock) -> None:
        row, columns = block.begin, cast("RingColumns", block.columns)
        while row < block.end:
            self._open_chunk(columns.times[row])  # first, because a new segment resets the format
            end = rows_before(columns, row, block.end, 0, _RECORDS_SIZE, NEVER_NS)
            records, row = self._format.records(block, row, max(end, row + 1))
            self._packet_ns = columns.times[row - 1]
            self._add(records, self._packet_ns)

    def _add(self, records: bytes, time_ns: int) -> None:
        if records:
            self._open_chunk(time_ns).add(records, time_ns)
            self._written_ns = time_ns
            self._flush_if_due(time_ns)

    def _flush_if_due(self, time_ns: int) -> None:
        chunk = self._chunk
        if chunk is not None and (chunk.size >= _CHUNK_SIZE or abs(time_ns - chunk.first_ns) >= _CHUNK_NS):
            self.flush()

    def _open_chunk(self, time_ns: int) -> ChunkBuilder:
        if self._chunk is None:
            self._repair()
            self._chunk = ChunkBuilder(time_ns)
            if self._ring.is_segment_due():
                attached = (ProcessEvent("attached", Place(time_ns, 0), hosts) for hosts in self._running)
                self._chunk.add(self._format.begin() + b"".join(map(self._format.process_record, attached)), time_ns)
        return self._chunk
