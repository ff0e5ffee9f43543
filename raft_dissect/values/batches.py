"""Packets and messages in columnar form, so that stages can pass many at once. Objects are created on demand.

A column is a list of integers, or an array of 64-bit integers if this module is compiled.
"""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING, TypeVar, cast
from zlib import crc32

from raft_dissect import wire
from raft_dissect.util.reprs import brief, counts
from raft_dissect.values.messages import Message, Packet, Place
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.values.messages import Event, Stream

T = TypeVar("T")
COMPILED = not __file__.endswith(".py")
_CAPACITY = 4096
WORDS = 5
"""Number of 64-bit header words that have a column. No fixed-size header is longer."""
_WORD = 8
_LARGEST = 2**63 - 1
_LONGEST = 2**31 - 1
_SIZE = 32
"""Bit offset of the header length within a value of the `shapes` column."""
_MAX_PREAMBLES = 4096
_MAX_SHARED = 8192
_APPEND_ENTRIES = table.APPEND_ENTRIES
_new_tuple = tuple.__new__
"""Creates a named tuple without the overhead of its Python-level constructor."""


def column(room: int, code: str = "q") -> list[int]:
    """Return a column of length `room`, filled with zeros. Pass `code="Q"` for unsigned values."""
    return cast("list[int]", array(code, bytes(room * 8))) if COMPILED else [0] * room


def _grown(column: list[int], code: str = "q") -> list[int]:
    if not COMPILED:
        return column + [0] * len(column)
    content = memoryview(cast("array[int]", column)).tobytes()
    return cast("list[int]", array(code, content + bytes(len(content))))


class PacketColumns:
    """An index of the packets in a capture reader's current buffer.

    It is overwritten whenever the reader gets new data.
    """

    __slots__ = ("captured", "originals", "room", "starts", "times")

    def __init__(self, room: int = _CAPACITY) -> None:
        self.room = room
        self.starts = column(room)
        """Offset of each packet in the buffer."""
        self.captured = column(room)
        self.originals = column(room)
        self.times = column(room)

    def longest(self, begin: int, end: int) -> int:
        """Return the largest captured length in rows `begin` to `end`, or 0 if the range is empty."""
        if not COMPILED:
            return max(self.captured[begin:end], default=0)
        longest = 0
        for row in range(begin, end):
            longest = max(longest, self.captured[row])
        return longest

    def size(self, begin: int, end: int) -> int:
        """Return the total captured length of rows `begin` to `end`."""
        if not COMPILED:
            return sum(self.captured[begin:end])
        size = 0
        for row in range(begin, end):
            size += self.captured[row]
        return size

    def newest(self, begin: int, end: int) -> int:
        """Return the latest timestamp in rows `begin` to `end`, or -1 if the range is empty."""
        if not COMPILED:
            return max(self.times[begin:end], default=-1)
        newest = -1
        for row in range(begin, end):
            newest = max(newest, self.times[row])
        return newest

    def set_back(self, begin: int, end: int, newest: int, by: int) -> int:
        """Return the first row whose timestamp jumps back by more than `by` ns, or `end` if there is none.

        Each timestamp is compared with the maximum of `newest` and the timestamps of the preceding rows.
        """
        if not COMPILED:
            newest_of_all = max(newest, self.newest(begin, end))
            if newest_of_all - min(self.times[begin:end], default=newest_of_all) <= by:
                return end
        for row in range(begin, end):
            time = self.times[row]
            if time > newest:
                newest = time
            elif newest - time > by:
                return row
        return end

    def grow(self) -> None:
        self.room *= 2
        self.starts = _grown(self.starts)
        self.captured = _grown(self.captured)
        self.originals = _grown(self.originals)
        self.times = _grown(self.times)


class PacketBlock:
    """Consecutive packets of one file. The block is valid until the file's reader gets new data."""

    __slots__ = ("begin", "buffer", "columns", "end", "file", "frame", "is_from_process", "link_type", "losing")

    def __init__(
        self, columns: PacketColumns, begin: int, end: int, buffer: bytes, link_type: int, frame: int, file: int
    ) -> None:
        self.columns = columns
        self.begin = begin
        self.end = end
        """The block covers the rows from `begin` up to, but not including, `end`."""
        self.buffer = buffer
        self.link_type = link_type
        self.frame = frame
        """Frame number of the first packet."""
        self.file = file
        self.losing = False
        """Whether packets were dropped within this block or shortly before it."""
        self.is_from_process = False
        """Whether the packets were synthesized from a process's system calls, with synthetic sequence numbers."""

    @property
    def is_told(self) -> bool:
        """The released name of `is_from_process`."""
        return self.is_from_process

    def __len__(self) -> int:
        return self.end - self.begin

    def __iter__(self) -> Iterator[Packet]:
        return map(self.packet, range(self.begin, self.end))

    def packet(self, index: int) -> Packet:
        columns = self.columns
        start = columns.starts[index]
        data = self.buffer[start : start + columns.captured[index]]
        frame = self.frame + index - self.begin
        fields = data, columns.times[index], self.link_type, columns.originals[index], frame, self.file
        return _new_tuple(Packet, fields)

    def part(self, begin: int, end: int) -> PacketBlock:
        frame = self.frame + begin - self.begin
        part = PacketBlock(self.columns, begin, end, self.buffer, self.link_type, frame, self.file)
        part.losing, part.is_from_process = self.losing, self.is_from_process
        return part

    def replacing(self, found: Iterable[tuple[int, Iterable[T]]]) -> Iterator[PacketBlock | T]:
        """Yield the block in parts, replacing the packet at each index in `found` (ascending) with the given items."""
        begin = self.begin
        for index, others in found:
            if index > begin:
                yield self.part(begin, index)
            begin = index + 1
            yield from others
        if begin < self.end:
            yield self.part(begin, self.end)


class MessageBatch:
    """The messages that were completed by one block of packets, and the other events that the block produced.

    The batch is valid until the stream engine gets its next input. Messages and lists created from the batch stay
    valid.
    """

    __slots__ = (
        "_keep_payload",
        "_kept",
        "_layout",
        "_others",
        "_shared",
        "buffer",
        "digest_entries",
        "file",
        "frames",
        "headers",
        "offsets",
        "ordinary",
        "partial",
        "payloads",
        "room",
        "rows",
        "shapes",
        "streams",
        "times",
        "word0",
        "word1",
        "word2",
        "word3",
        "word4",
    )

    def __init__(
        self, layout: str | None, room: int = _CAPACITY, digest_entries: bool = False, keep_payload: bool = False
    ) -> None:
        self._layout = layout
        self._keep_payload = keep_payload
        self.digest_entries = digest_entries
        """Whether entry digests are computed.

        If so, the buffer holds all entry data of every row that points into it.
        """
        self._kept: dict[int, Message] = {}
        self._shared: dict[int, Message] = {}
        self._others: list[tuple[int, Event]] = []
        self.buffer = b""
        self.file = 0
        self.rows = 0
        self.partial = 0
        """Number of messages truncated by a gap or a short snaplen."""
        self.ordinary = 0
        """Number of leading rows that are complete, consecutive messages; -1 if the batch contains nothing else."""
        self.room = room
        self.streams: list[Stream | None] = [None] * room
        self.shapes = column(room)
        """The first word of the preamble, with the header length in bits 32 and above."""
        self.headers = column(room)
        """Offset of each header in the buffer."""
        self.offsets = column(room)
        """Offset of each message in its stream; -1 if the start of the stream was not captured."""
        self.frames = column(room)
        self.times = column(room)
        self.payloads = column(room)
        """Length of each payload; -1 when it is unknown."""
        self.word0 = column(room, "Q")
        self.word1 = column(room, "Q")
        self.word2 = column(room, "Q")
        self.word3 = column(room, "Q")
        self.word4 = column(room, "Q")

    def __repr__(self) -> str:
        return brief(self, "rows", **counts(self, "others"))

    @staticmethod
    def of(events: Sequence[Event]) -> MessageBatch:
        """Build a batch from event objects."""
        batch = MessageBatch(None, max(len(events), 1))
        for event in events:
            batch.add(event)
        return batch

    def begin(self, buffer: bytes, file: int) -> None:
        """Clear the batch, to reuse it for another block."""
        self._kept.clear()
        self._shared.clear()
        self._others.clear()
        self.buffer = buffer
        self.file = file
        self.rows = self.partial = 0
        self.ordinary = -1

    def grow(self) -> None:
        self.streams += [None] * self.room
        self.room *= 2
        self.shapes = _grown(self.shapes)
        self.headers = _grown(self.headers)
        self.offsets = _grown(self.offsets)
        self.frames = _grown(self.frames)
        self.times = _grown(self.times)
        self.payloads = _grown(self.payloads)
        self.word0 = _grown(self.word0, "Q")
        self.word1 = _grown(self.word1, "Q")
        self.word2 = _grown(self.word2, "Q")
        self.word3 = _grown(self.word3, "Q")
        self.word4 = _grown(self.word4, "Q")

    def add(self, event: Event) -> None:
        """Append an event object."""
        if not isinstance(event, Message):
            self._others.append((self.rows, event))
            return
        if self.rows == self.room:
            self.grow()
        row = self.rows
        self.rows += 1
        self.partial += event.partial
        self._kept[row] = event
        preamble = event.preamble
        self.streams[row] = event.stream
        self.shapes[row] = shape_column(preamble)
        self.headers[row] = -1
        self.offsets[row] = -1 if event.offset is None else event.offset
        self.frames[row] = event.place.frame
        self.times[row] = event.place.time_ns
        self.payloads[row] = -1 if event.payload_length is None else min(event.payload_length, _LARGEST)
        header = event.header[: WORDS * _WORD].ljust(WORDS * _WORD, b"\0")
        words = [int.from_bytes(header[at : at + _WORD], "little") for at in range(0, WORDS * _WORD, _WORD)]
        self.word0[row], self.word1[row], self.word2[row], self.word3[row], self.word4[row] = words

    def take_payloads(self) -> list[tuple[Message, bytes]]:
        """Detach and return the payloads of AppendEntries messages, so that the messages do not keep them in memory."""
        taken = []
        for message in self._kept.values():
            if message.payload and message.preamble.type == _APPEND_ENTRIES:
                taken.append((message, message.payload))
                message.payload = None
        return taken

    @property
    def others(self) -> list[tuple[int, Event]]:
        """The non-message events, each with the number of messages that precede it."""
        return self._others

    def __len__(self) -> int:
        return self.rows

    def __iter__(self) -> Iterator[Event]:
        return self.events(0)

    def events(self, row: int) -> Iterator[Event]:
        """Yield all events in order, skipping the messages before `row`."""
        for before, event in self._others:
            while row < before:
                yield self.message(row)
                row += 1
            yield event
        while row < self.rows:
            yield self.message(row)
            row += 1

    def preamble(self, row: int) -> wire.Preamble:
        kept = self._kept.get(row)
        if kept is not None:
            return kept.preamble
        shape = self.shapes[row]
        preamble = _PREAMBLES.get(shape)
        if preamble is None:
            if len(_PREAMBLES) == _MAX_PREAMBLES:
                _PREAMBLES.clear()
            preamble = _PREAMBLES[shape] = wire.Preamble(shape & 0xFF, shape >> 16 & 0xFF, shape >> _SIZE, True)
        return preamble

    def is_whole(self, row: int) -> bool:
        return self.headers[row] >= 0 or not self._kept[row].partial

    def size(self, row: int) -> int:
        """Return the header length in bytes, as given by the preamble."""
        return self.shapes[row] >> _SIZE

    def place(self, row: int) -> Place:
        kept = self._kept.get(row)
        return _new_tuple(Place, (self.times[row], self.frames[row], self.file)) if kept is None else kept.place

    def time_ns(self, row: int) -> int:
        """Return a row's time. In the compiled build, plain Python creates a new view for each access to a column."""
        return self.times[row]

    def first_from(self, time_ns: int, row: int, end: int) -> int:
        """Return the first row at or after a time, or `end`. The rows from `row` up to `end` must be in order."""
        while row < end:
            middle = (row + end) // 2
            if self.times[middle] < time_ns:
                row = middle + 1
            else:
                end = middle
        return row

    def message(self, row: int) -> Message:
        kept = self._kept.get(row)
        if kept is not None:
            return kept
        preamble = self.preamble(row)
        stream = self.streams[row]
        assert stream is not None
        offset: int | None = self.offsets[row]
        if offset == -1:
            offset = None
        message = Message(stream, offset, self.place(row), preamble, self._layout)
        at = self.headers[row]
        end = at + self.size(row)
        message.header = self.buffer[at:end]
        message.payload_length = self.payloads[row]
        if self._keep_payload:
            message.payload = b""  # messages with a payload are created by the framer
        if self.digest_entries and message.payload_length and preamble.type == _APPEND_ENTRIES:
            self._digest(message, end)
        return message

    def shared(self, row: int) -> Message:
        """Like `message`, but cached, so that several consumers create and decode the message only once."""
        message = self._shared.get(row)
        if message is None:
            if len(self._shared) == _MAX_SHARED:
                self._shared.clear()
            message = self._shared[row] = self.message(row)
        return message

    def release_shared(self) -> None:
        """Free the messages that `shared` has cached, once their last consumer is done with them."""
        self._shared.clear()

    def _digest(self, message: Message, at: int) -> None:
        """Compute the digests of the message's entries, whose complete data starts at buffer offset `at`."""
        digests = []
        for entry in message.entries:
            digests.append(crc32(self.buffer[at : at + entry.size]))
            at += entry.size
        message.digests = tuple(digests)


def shape_column(preamble: wire.Preamble) -> int:
    """Return the value of the `shapes` column for a preamble. Header lengths are capped at 2 GiB."""
    return preamble.type | preamble.version << 16 | min(preamble.header_length, _LONGEST) << _SIZE


_PREAMBLES: dict[int, wire.Preamble] = {}
"""Preambles cached by shape, so that messages of the same shape share one object."""
