"""The base class of the capture format readers: bytes are fed in, and blocks of packets come out. It does no I/O."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.capture.recovery import ENOUGH_RECORDS, MAX_STEPS, STEPS_PER_SEARCH, Search
from raft_dissect.values import CaptureProblem, Packet, ProcessEvent, TimePassed, TlsSecrets
from raft_dissect.values.batches import PacketBlock, PacketColumns

if TYPE_CHECKING:
    from raft_dissect.capture.recovery import Rules

Item = PacketBlock | Packet | CaptureProblem | TlsSecrets | ProcessEvent | TimePassed

LINK_RAW = 101
"""The link type of packets that start with their IP header."""
OF_PROCESS = 1 << 16
"""A flag added to the link type of an interface that represents a process."""

MIN_LARGEST_RECORD = 256 * 1024
"""Packets up to this size in bytes are always accepted. It is the default snaplen of capture tools."""

LARGEST_RECORD = 16 * 1024 * 1024
"""Maximum size in bytes of a record or block, regardless of the file header, to bound memory."""


class _Damage(NamedTuple):
    """A damaged record, and the search for the next valid one."""

    offset: int
    frame: int
    detail: str
    search: Search
    is_certain: bool
    """If false, the record is accepted after all, provided that the search finds no later record."""


class RecordReader(ABC):
    """An incremental reader for one capture file, which accepts input in chunks of any size.

    `feed` never raises on bad data. Damage is reported as a `CaptureProblem` once the next valid record has been found,
    ahead of the packets that follow the damage. An unrecoverable problem is always the last item. The results do not
    depend on how the input is split, and are valid until the next `feed`.
    """

    def __init__(self, file: int = 0) -> None:
        """`file` is the index of the file within its capture."""
        self.file = file
        self.frame = 0
        """Frame number of the last complete packet."""
        self.offset = 0
        """Byte offset of the first record that has not been read yet."""
        self.stopped = False
        """True once further input is ignored."""
        self._at_end = False
        self._longest = 0
        self._damage: _Damage | None = None
        self._accepted = -1
        """Byte offset of a doubtful record that has been accepted."""
        self._steps = MAX_STEPS
        self._pending = bytearray()
        self._needed = 1
        self._columns = PacketColumns()
        self._begun = 0
        """The first row that has not been emitted in a block yet."""
        self._rows = 0
        self._link_type = 0
        """The link type of the packets that have not been emitted yet."""

    def feed(self, data: bytes) -> list[Item]:
        """Process the next bytes of the file, and return the blocks and other items that they complete."""
        if self.stopped:
            return []
        if len(self._pending) + len(data) < self._needed:
            self._pending += data
            return []
        return self._read(bytes(self._pending) + data)

    def close(self) -> list[Item]:
        """Signal the end of the file. Return the remaining items, plus a problem if the file ended inside a record."""
        items = self._read_to_end()
        if self._pending:
            detail = (
                f"the file ends inside a record: {len(self._pending)} of at least {self._needed} bytes are present "
                "(perhaps the capture was still being written, its copy is incomplete, or other parts follow it)"
            )
            items.append(self._stop("file_truncated", 0, detail))
        return items

    def stop(self, kind: Literal["file_damaged", "file_truncated"], detail: str) -> list[Item]:
        """Signal that the input failed. Return the remaining items, followed by the problem."""
        return [*self._read_to_end(), self._stop(kind, 0, detail)]

    @abstractmethod
    def _read_records(self, buffer: bytes, position: int, items: list[Item]) -> int:
        """Read the complete records of `buffer` from `position`, and return the offset after them.

        Implementations put packets into the columns, append blocks to `items`, and set `_longest` and `_needed` (the
        minimum size of the next record). On damage they call `_search_behind` or append the result of `_stop`, and
        return. A doubtful record at `_accepted` counts as valid.
        """

    def _end_block(self, buffer: bytes, items: list[Item]) -> None:
        """Append the pending packets, which end with the current frame, to `items` as one block."""
        begin, end = self._begun, self._rows
        if end > begin:
            first = self.frame - (end - begin) + 1
            block = PacketBlock(self._columns, begin, end, buffer, self._link_type & ~OF_PROCESS, first, self.file)
            block.is_from_process = bool(self._link_type & OF_PROCESS)
            items.append(block)
            self._begun = end

    def _stop(self, kind: Literal["file_damaged", "file_truncated"], position: int, detail: str) -> CaptureProblem:
        """Return the problem that ends this file at `position` of the current buffer."""
        self.stopped = True
        self._pending.clear()
        return CaptureProblem(kind, self.file, self.frame, self.offset + position, detail)

    def _search_behind(self, position: int, detail: str, first: int, rules: Rules, *, is_certain: bool = True) -> None:
        """Search from offset `first`, after damage at `position`. Damage can be uncertain only at end of file."""
        reach = min(self._longest, MIN_LARGEST_RECORD) if self.frame else MIN_LARGEST_RECORD
        fewest = 1 if is_certain else ENOUGH_RECORDS
        search = Search(rules, self.offset + first, reach, fewest=fewest, steps=self._steps)
        self._damage = _Damage(self.offset + position, self.frame, detail, search, is_certain)

    def _read_to_end(self) -> list[Item]:
        if self.stopped:
            return []
        self._at_end = True
        return self._read(bytes(self._pending))

    def _read(self, buffer: bytes) -> list[Item]:
        items: list[Item] = []
        self._begun = self._rows = 0
        position = 0 if self._damage else self._read_records(buffer, 0, items)
        while damage := self._damage:
            offset = self._resume(damage, buffer, items)
            if offset is None:
                position = damage.search.keep - self.offset
                break
            position = self._read_records(buffer, offset - self.offset, items)
        self.offset += position
        self._pending = bytearray() if self.stopped else bytearray(buffer[position:])
        return items

    def _resume(self, damage: _Damage, buffer: bytes, items: list[Item]) -> int | None:
        """Continue the search. When it finishes, append the problem and return the offset to resume at, if any."""
        search = damage.search
        found = search.run(buffer, self.offset, at_end=self._at_end)
        if not found and not damage.is_certain:
            self._damage = None
            self._accepted = damage.offset
            return damage.offset
        if found:
            passed = search.position - damage.offset
            outcome = f"{passed} bytes were skipped, and reading resumes at byte {search.position}"
        elif search.steps <= 0:
            outcome = "recovery was abandoned, because too much of the file is damaged"
            self.stopped = True
        elif self._at_end:
            outcome = "nothing after it could be read"
            self.stopped = True
        else:
            self._needed = search.position - search.keep + search.needed
            return None
        self._damage = None
        self._steps = search.steps - STEPS_PER_SEARCH
        detail = f"{damage.detail}; {outcome}"
        items.append(CaptureProblem("file_damaged", self.file, damage.frame, damage.offset, detail))
        return search.position if found else None
