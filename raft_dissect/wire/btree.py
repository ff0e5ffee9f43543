"""SQLite b-tree pages and the records in them (sqlite.org/fileformat2.html, sections 1.6 and 2.1)."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Iterator

    Value = int | float | str | bytes | None

INTERIOR_INDEX, INTERIOR_TABLE, LEAF_INDEX, LEAF_TABLE = 2, 5, 10, 13
_INTERIOR = (INTERIOR_INDEX, INTERIOR_TABLE)
_KINDS = (*_INTERIOR, LEAF_INDEX, LEAF_TABLE)
_HEAD = struct.Struct(">B2xHHB")
_CHILD = struct.Struct(">I")
_FILE_HEAD = 100
_MAX_FRAGMENTED = 60
_INTEGERS = (0, 1, 2, 3, 4, 6, 8)
"""Size in bytes of an integer, by serial type."""
_FLOAT, _ZERO, _ONE, _BLOB = 7, 8, 9, 12


class Cell(NamedTuple):
    """One cell of a b-tree page."""

    key: int | None
    """The rowid; None in an index."""
    record: bytes
    """The part of the record that is stored on this page."""
    overflow: int
    """The first overflow page; 0 if there is none."""


class Span(NamedTuple):
    """The offsets of one cell within its page."""

    key: int | None
    """The rowid; None in an index."""
    begin: int
    record: int
    stop: int
    """The end offset of the part of the record that is stored on this page.

    The overflow page number, if any, follows.
    """
    end: int


class Btree:
    """A page of a table or an index."""

    __slots__ = ("_cells", "_content", "_head", "_page", "kind")

    def __init__(self, page: bytes, number: int) -> None:
        """Parse the header of page `number`. Raises MalformedError if it is not a b-tree page."""
        self._page = page
        at = _FILE_HEAD if number == 1 else 0
        if len(page) < at + _HEAD.size:
            raise MalformedError(f"{len(page)} bytes are too few for a page")
        self.kind, self._cells, content, fragmented = _HEAD.unpack_from(page, at)
        self._content = content or 65536
        self._head = at + (12 if self.is_interior else 8)
        end = self._head + 2 * self._cells
        if self.kind not in _KINDS or fragmented > _MAX_FRAGMENTED or not end <= self._content <= len(page):
            raise MalformedError("not a b-tree page", at)

    @property
    def is_interior(self) -> bool:
        return self.kind in _INTERIOR

    def __len__(self) -> int:
        """Return the number of cells."""
        cells: int = self._cells
        return cells

    def head(self) -> slice:
        """Return the byte range that holds the page header and the cell pointer array."""
        return slice(self._head - (12 if self.is_interior else 8), self._head + 2 * self._cells)

    def children(self) -> list[int]:
        """Return the numbers of the child pages. Raises MalformedError as `cells` does."""
        if not self.is_interior:
            return []
        page, unpack = self._page, _CHILD.unpack_from
        try:
            return [unpack(page, at)[0] for at in (*self._cell_offsets(), self._head - _CHILD.size)]
        except struct.error:
            raise MalformedError("a cell starts beyond the end of its page") from None

    def cells(self) -> Iterator[Cell]:
        """Iterate over the cells in key order. Raises MalformedError if cells overlap or extend beyond the page."""
        return map(self._cell, self.spans())

    def last(self) -> Cell:
        """The cell with the highest key."""
        return self._cell(self._span(self._cell_offsets()[-1]))

    def newest(self) -> Cell:
        """Return the cell that was probably written last: SQLite allocates cells from the end of the page downwards."""
        return self._cell(self._span(self._content))

    def _cell_offsets(self) -> tuple[int, ...]:
        return struct.unpack_from(f">{self._cells}H", self._page, self._head)

    def _cell(self, span: Span) -> Cell:
        key, _, start, stop, end = span
        return Cell(key, self._page[start:stop], int.from_bytes(self._page[stop:end], "big"))

    def spans(self) -> Iterator[Span]:
        """Yield the offsets of each cell, in key order. Raises MalformedError as `cells` does."""
        room = len(self._page)
        for span in map(self._span, self._cell_offsets()):
            room -= span.end - span.begin
            if room < 0:  # many pointers to one large cell would take quadratic time
                raise MalformedError("cells overlap", span.begin)
            yield span

    def _span(self, begin: int) -> Span:
        page, at, key = self._page, begin, None
        try:
            if self.is_interior:
                at += _CHILD.size
            size, at = _varint(page, at)
            if self.kind == INTERIOR_TABLE:
                return Span(size, begin, at, at, at)
            if self.kind == LEAF_TABLE:
                key, at = _varint(page, at)
        except IndexError:
            raise MalformedError("a cell starts beyond the end of its page", at) from None
        stop = at + self._local(size)
        end = stop + (_CHILD.size if stop < at + size else 0)
        if end > len(page):
            raise MalformedError("a cell ends beyond the end of its page", at)
        return Span(key, begin, at, stop, end)

    def _local(self, size: int) -> int:
        """Return how many bytes of a record of `size` bytes are stored on the page itself."""
        usable = len(self._page)
        most = usable - 35 if self.kind == LEAF_TABLE else (usable - 12) * 64 // 255 - 23
        if size <= most:
            return size
        least = (usable - 12) * 32 // 255 - 23
        local = least + (size - least) % (usable - 4)
        return local if local <= most else least


def values(record: bytes, encoding: str = "utf-8") -> Iterator[Value]:
    """Iterate over the column values that are complete in `record`. Raises MalformedError for an invalid record."""
    return (_value(type_, record[start:end], encoding) for type_, start, end in columns(record) if end <= len(record))


def columns(record: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield the serial type, start and end of each column. The offsets can point past the end of a truncated record."""
    try:
        at, types_at = _varint(record, 0)
        end = at
        while types_at < end:
            type_, types_at = _varint(record, types_at)
            yield type_, at, at + _size(type_)
            at += _size(type_)
    except IndexError:
        raise MalformedError("truncated record header") from None


def is_integer(type_: int) -> bool:
    """Whether a serial type denotes an integer."""
    return 0 < type_ < _FLOAT or type_ in (_ZERO, _ONE)


def is_text(type_: int) -> bool:
    """Whether a serial type denotes text."""
    return type_ > _BLOB and type_ % 2 == 1


def _size(type_: int) -> int:
    if type_ < len(_INTEGERS):
        return _INTEGERS[type_]
    return (type_ - _BLOB) // 2 if type_ >= _BLOB else 8 if type_ == _FLOAT else 0


def _value(type_: int, data: bytes, encoding: str) -> Value:
    if type_ == 0:
        return None
    if type_ < _FLOAT:
        return int.from_bytes(data, "big", signed=True)
    if type_ == _FLOAT:
        return float(struct.unpack(">d", data)[0])
    if type_ in (_ZERO, _ONE):
        return type_ - _ZERO
    return data.decode(encoding, "backslashreplace") if type_ % 2 else data


def _varint(data: bytes, at: int) -> tuple[int, int]:
    """Read a varint of 1 to 9 bytes, and return it with the next offset. Raises IndexError if it is truncated."""
    value = 0
    for _ in range(8):
        byte = data[at]
        at += 1
        value = value << 7 | byte & 0x7F
        if byte < 0x80:
            return value, at
    return value << 8 | data[at], at + 1
