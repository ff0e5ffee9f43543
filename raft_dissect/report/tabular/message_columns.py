"""The table of messages as Arrow batches, built from the columns of `MessageBatch` without per-message objects.

The table has the same rows as `message_table`. Values that are constant per stream or header shape are stored once and
repeated by Arrow. The fields of plain headers, which contain only integers, are extracted from the header words. Other
messages are converted one by one.
"""

from __future__ import annotations

from array import array
from collections import deque
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute as pc

from raft_dissect.report.records import AHEAD, is_plain, is_plain_shape
from raft_dissect.report.tabular.arrow import TYPES, arrow_array, arrow_schema
from raft_dissect.report.tabular.messages import CONTENT, ENDS, MESSAGES, message_row
from raft_dissect.report.tabular.schema import row_of
from raft_dissect.values.batches import WORDS
from raft_dissect.wire.codec import form_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.report.records import MessageRecords
    from raft_dissect.report.tabular.schema import Row, Schema
    from raft_dissect.values import Event, Message, Stream
    from raft_dissect.values.batches import MessageBatch

_ROWS = 32_768
"""Maximum messages per chunk."""
_CONTENTS = 8192
"""Maximum length of `_Chunk.contents`, whose items are Python tuples."""
_SIGNED = ("times", "frames", "offsets", "payloads")
_WORDS = tuple(f"word{number}" for number in range(WORDS))

Positions = tuple[tuple[str, int, int], ...]
"""Name, byte offset and size of each field of a plain header."""


def message_batches(batches: Iterable[MessageBatch], records: MessageRecords, files: Sequence[str]) -> Iterator[Any]:
    """Yield `pyarrow.RecordBatch` objects with the schema `MESSAGES`. `records` must be a fresh instance."""
    collector = _Collector(records, files)
    for batch in batches:
        collector.feed(batch)
        yield from collector.take_complete()
    yield from collector.take_all()


class _Chunk:
    """Consecutive messages, which become one Arrow batch."""

    def __init__(self) -> None:
        self.columns = {name: array("q" if name in _SIGNED else "Q") for name in (*_SIGNED, *_WORDS)}
        self.file_of = array("i")
        self.streams: list[Stream | None] = []
        self.ends: dict[Row, int] = {}
        """The distinct values of `ENDS`, with their indexes."""
        self.ends_of = array("i")
        """For each message whose servers have been looked up so far, its index into `ends`."""
        self.contents: list[Row] = []
        """Values of `CONTENT`."""
        self.positions: list[Positions] = []
        """For each item of `contents`, the fields to extract from the header words; empty unless the item is plain."""
        self.content_of = array("i")
        self.by_shape: dict[int, int] = {}
        """For each header shape of plain messages, its index into `contents`."""

    def is_full(self) -> bool:
        return len(self.streams) >= _ROWS or len(self.contents) >= _CONTENTS

    def is_identified(self) -> bool:
        return len(self.ends_of) == len(self.streams)


class _Collector:
    """Fills chunks, and looks up the servers of each message `AHEAD` events later, as `MessageRecords.ahead` does."""

    def __init__(self, records: MessageRecords, files: Sequence[str]) -> None:
        self._records = records
        self._files = files
        self._chunks = deque([_Chunk()])
        self._events = 0
        """The number of events in all previous batches."""
        self._others: deque[int] = deque()
        """The positions in the event sequence of the recent events that are not messages."""
        self._identified = 0
        """The number of events, including those that are not messages, whose servers have been looked up."""

    def feed(self, batch: MessageBatch) -> None:
        informative = self._add(batch) if batch.rows else []
        # `batch.others` lists each event with the row of the message that it precedes.
        ordered = [(row, 0, event) for row, event in batch.others] + [(row, 1, message) for row, message in informative]
        others = 0
        for row, is_message, event in sorted(ordered, key=lambda item: item[:2]):
            self._learn(event, self._events + row + others, is_message=bool(is_message))
            others += not is_message
        self._events += batch.rows + others

    def take_complete(self) -> Iterator[Any]:
        if self._chunks[-1].is_full():
            self._chunks.append(_Chunk())
        if len(self._chunks) > 1:
            self._identify(self._events - AHEAD)
        while len(self._chunks) > 1 and self._chunks[0].is_identified():
            yield _as_batch(self._chunks.popleft(), self._files)

    def take_all(self) -> Iterator[Any]:
        self._identify(self._events)
        yield from (_as_batch(chunk, self._files) for chunk in self._chunks if chunk.streams)

    def _add(self, batch: MessageBatch) -> list[tuple[int, Message]]:
        """Append the messages of a batch; return those that are not plain, with their rows."""
        chunk, rows = self._chunks[-1], batch.rows
        for name, column in chunk.columns.items():
            _extend(column, getattr(batch, name), rows)
        chunk.streams += batch.streams[:rows]
        chunk.file_of += array("i", [batch.file]) * rows
        shapes, headers = _values(batch.shapes, rows), _values(batch.headers, rows)
        if -1 not in headers and self._knows_shapes(chunk, batch, shapes):
            chunk.content_of.extend(map(chunk.by_shape.__getitem__, shapes))
            return []
        found = []
        for row, (shape, header) in enumerate(zip(shapes, headers, strict=True)):
            if header < 0 or shape not in chunk.by_shape:
                message = batch.message(row)
                chunk.file_of[row - rows] = message.place.file
                if not is_plain(message):
                    found.append((row, message))
                    chunk.content_of.append(self._add_content(chunk, message, ()))
                    continue
                self._add_shape(chunk, shape, message)
            chunk.content_of.append(chunk.by_shape[shape])
        return found

    def _knows_shapes(self, chunk: _Chunk, batch: MessageBatch, shapes: list[int]) -> bool:
        """Register the new header shapes in a batch of complete messages, and return whether all are plain."""
        for shape in set(shapes).difference(chunk.by_shape):
            message = batch.message(shapes.index(shape))
            if not is_plain_shape(message.preamble):
                return False
            self._add_shape(chunk, shape, message)
        return True

    def _add_shape(self, chunk: _Chunk, shape: int, message: Message) -> None:
        if shape not in chunk.by_shape:
            chunk.by_shape[shape] = self._add_content(chunk, message, _positions(message))

    def _add_content(self, chunk: _Chunk, message: Message, positions: Positions) -> int:
        chunk.contents.append(message_row(message, self._records, (), CONTENT))
        chunk.positions.append(positions)
        return len(chunk.contents) - 1

    def _learn(self, event: Event, position: int, *, is_message: bool) -> None:
        self._identify(position - AHEAD)
        if not is_message:
            self._others.append(position)
        self._records.learn(event)

    def _identify(self, events: int) -> None:
        """Identify the servers of the messages among the first `events` events, using the identities known so far."""
        rows = max(events - self._identified, 0)
        self._identified += rows
        while self._others and self._others[0] < events:
            self._others.popleft()
            rows -= 1
        for chunk in self._chunks:
            streams = chunk.streams[len(chunk.ends_of) : len(chunk.ends_of) + rows]
            index = {stream: self._ends_index(chunk, stream) for stream in set(streams) if stream is not None}
            chunk.ends_of.extend(map(index.__getitem__, streams))  # type: ignore[arg-type]  # no row is without a stream
            rows -= len(streams)

    def _ends_index(self, chunk: _Chunk, stream: Stream) -> int:
        return chunk.ends.setdefault(row_of(ENDS, self._records.ends(stream)), len(chunk.ends))


def _extend(target: array[int], column: Any, rows: int) -> None:
    if isinstance(column, list):
        target.fromlist(column[:rows])
    else:
        target.frombytes(memoryview(column)[:rows].tobytes())


def _values(column: Any, rows: int) -> list[int]:
    return column[:rows] if isinstance(column, list) else memoryview(column)[:rows].tolist()


def _positions(message: Message) -> Positions:
    type_, version, length, _ = message.preamble
    form = form_of(type_, version, message.header, length, message.layout)
    assert form is not None, "a plain message has one"
    positions, offset = [], 0
    for field in form.fields:
        if field.name in message.fields:
            positions.append((field.name, offset, field.size))
        offset += field.size
    return tuple(positions)


def _as_batch(chunk: _Chunk, files: Sequence[str]) -> Any:
    raw = {
        name: _view(column, pa.int64() if name in _SIGNED else pa.uint64()) for name, column in chunk.columns.items()
    }
    content_of, file_of = _view(chunk.content_of, pa.int32()), _view(chunk.file_of, pa.int32())
    zero, null = arrow_array([0, None], "int")
    columns = {
        "time": raw["times"].view(TYPES["time"]),
        "time_ns": raw["times"],
        "frame": raw["frames"],
        "file": arrow_array(files, "text").take(file_of) if files else pa.nulls(len(file_of), TYPES["text"]),
        "offset": pc.if_else(pc.less(raw["offsets"], zero), null, raw["offsets"]),
        **_repeated(ENDS, chunk.ends, _view(chunk.ends_of, pa.int32())),
        **_repeated(CONTENT, chunk.contents, content_of),
    }
    for positions in set(filter(None, chunk.positions)):
        applies = arrow_array([other == positions for other in chunk.positions], "bool").take(content_of)
        fields = {name: _field(raw, offset, size) for name, offset, size in positions}
        for name, values in {**fields, "payload_length": raw["payloads"].view(pa.uint64())}.items():
            columns[name] = pc.if_else(applies, values, columns[name])
    return pa.RecordBatch.from_arrays([columns[name] for name in MESSAGES], schema=arrow_schema(MESSAGES))


def _view(column: array[int], type_: Any) -> Any:
    return pa.Array.from_buffers(type_, len(column), [None, pa.py_buffer(column)])


def _repeated(schema: Schema, rows: Iterable[Row], indexes: Any) -> dict[str, Any]:
    columns = zip(schema.items(), zip(*rows, strict=True), strict=True)
    return {name: arrow_array(values, type_).take(indexes) for (name, type_), values in columns}


def _field(raw: dict[str, Any], offset: int, size: int) -> Any:
    """Extract a little-endian integer from a column of header words."""
    word = raw[_WORDS[offset // 8]]
    if size == 8:
        return word
    shift, mask = arrow_array([offset % 8 * 8, (1 << 8 * size) - 1], "uint")
    return pc.bit_wise_and(pc.shift_right(word, shift), mask)
