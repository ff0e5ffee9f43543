"""Skeletons of the SQLite pages in dqlite's commands, from which the report can still count writes by table.

A skeleton is a new page of the same type that contains no rows, no row ids and no bytes of the original. It keeps only
the links to pages that the sampled commands write, because those commands reveal the page numbers anyway. Only
descendants of page 1 are treated as the schema. For each table and index in the schema, the skeleton holds only the
type, the pseudonyms and the root page.
"""

from __future__ import annotations

import struct
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.content.trees import SCHEMA, Trees
from raft_dissect.wire import MalformedError, btree, sqlite
from raft_dissect.wire.dqlite import Command, decode_command, encode_command

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.anonymous.identifiers import Identifiers

_PAGE_NUMBERS = 1 << 32
_COMMAND_PADDING = slice(2, 8)
_NAME_AT = 8
_FILE_HEADER = struct.Struct(">16s2s6s4xI68x")
"""The magic string, page size, format constants and page count. The user version and application id are omitted."""
_MAGIC, _FORMAT = b"SQLite format 3\0", bytes([2, 2, 0, 64, 32, 32])
_PAGE_HEADER = struct.Struct(">B2xHHx")
_LINK = 4
_NO_LINK = bytes(_LINK)
_EMPTY_RECORD = b"\x01"
_BLANK_CELLS = {
    btree.LEAF_TABLE: b"\x01\0" + _EMPTY_RECORD,
    btree.LEAF_INDEX: b"\x01" + _EMPTY_RECORD,
    btree.INTERIOR_TABLE: _NO_LINK + b"\0",
    btree.INTERIOR_INDEX: _NO_LINK + b"\x01" + _EMPTY_RECORD,
}
"""A blank cell for each page type, with row id 0 and an empty record where the page type has these fields."""
_ROOT_COLUMN = 3
_FILLER = ord(".")


class Commands:
    """Collects the sampled commands, and builds their skeletons once all page numbers are known."""

    def __init__(self, identifiers: Identifiers) -> None:
        self._identifiers = identifiers
        self._by_database: dict[bytes, dict[bytes, Command]] = {}  # by name, then by tag

    def take(self, tag: bytes, data: bytes) -> None:
        """Record the data of an entry. It is ignored unless it is exactly one dqlite command with pages."""
        try:
            command = decode_command(data)
        except MalformedError:
            return
        if command.page_size not in sqlite.PAGE_SIZES or not 0 < max(command.page_numbers, default=0) < _PAGE_NUMBERS:
            return
        name = data[_NAME_AT : data.index(0, _NAME_AT)]  # the decoded text is longer where the bytes are not UTF-8
        if len(encode_command(command._replace(filename="x" * len(name)))) == len(data):
            self._by_database.setdefault(name, {}).setdefault(tag, command)

    def skeletons(self) -> dict[bytes, bytes]:
        """Return the rebuilt commands, keyed by tag.

        Each embeds part of its tag, so distinct commands remain distinct.
        """
        skeletons = {}
        for name, commands in self._by_database.items():
            database = _Database({n for command in commands.values() for n in command.page_numbers}, self._identifiers)
            filename = self._identifiers.pseudonym(name).decode()
            transactions = {0: 0}
            for tag, command in commands.items():
                rebuilt = Command(
                    type=command.type,
                    filename=filename,
                    tx_id=transactions.setdefault(command.tx_id, len(transactions)),
                    truncate=command.truncate,
                    is_commit=bool(command.is_commit),
                    page_size=command.page_size,
                    page_numbers=command.page_numbers,
                    pages=database.skeletons(command),
                )
                data = bytearray(encode_command(rebuilt))
                data[_COMMAND_PADDING] = tag[_COMMAND_PADDING]
                skeletons[tag] = bytes(data)
        return skeletons


class _Cell(NamedTuple):
    """A cell of a skeleton: `head`, then `free` unused bytes, then `tail`."""

    head: bytes
    free: int = 0
    tail: bytes = b""


class _Database:
    def __init__(self, written: Collection[int], identifiers: Identifiers) -> None:
        self._written = written
        self._identifiers = identifiers
        self._trees = Trees()
        self._last: dict[int, tuple[bytes, bytes]] = {}  # the latest version of each page, and its skeleton

    def skeletons(self, command: Command) -> tuple[bytes, ...]:
        """Return the skeletons of a command's pages. Commands must be passed in log order."""
        pages = list(zip(command.page_numbers, command.pages, strict=True))
        trees = self._trees.put(dict(pages))
        return tuple(self._skeleton(number, page, trees.get(number)) for number, page in pages)

    def _skeleton(self, number: int, page: bytes, tree: btree.Btree | None) -> bytes:
        try:
            out, free = self._other(page) if tree is None else self._btree(number, page, tree)
        except MalformedError:
            out, free = self._other(page)
        before, skeleton_before = self._last.get(number, (b"", b""))
        if len(before) == len(page):
            _fill(out, free, skeleton_before, _distance(before, page))
        self._last[number] = page, bytes(out)
        return bytes(out)

    def _link(self, number: int) -> bytes:
        return (number if number in self._written else 0).to_bytes(_LINK, "big")

    def _other(self, page: bytes) -> tuple[bytearray, list[int]]:
        """Like `_btree`, for pages that are not b-tree pages.

        An overflow page starts with the number of the next page.
        """
        out = bytearray(self._link(int.from_bytes(page[:_LINK], "big")).ljust(len(page), b"\0"))
        return out, list(range(_FILE_HEADER.size + _PAGE_HEADER.size, len(page)))

    def _btree(self, number: int, page: bytes, tree: btree.Btree) -> tuple[bytearray, list[int]]:
        """Return the skeleton of a b-tree page and the offsets of its unused bytes."""
        *children, right = [self._link(child) for child in tree.children() if child in self._written] or [_NO_LINK]
        blank = _BLANK_CELLS[tree.kind]
        cells = [_Cell(child + blank[_LINK:]) for child in children]
        if tree.kind == btree.LEAF_TABLE and self._trees.top(number) == SCHEMA:
            cells += self._schema_rows(tree)
        overflows = (cell.overflow for cell in tree.cells() if cell.overflow and cell.overflow in self._written)
        cells += (_overflowing(tree.kind, len(page), self._link(first)) for first in overflows)
        if len(tree) and not cells:  # the report would treat an empty page as freed
            cells = [_Cell(blank)]
        prefix = _file_header(page) if number == SCHEMA else b""
        return _laid_out(prefix, tree.kind, right if tree.is_interior else b"", cells, len(page))

    def _schema_rows(self, page: btree.Btree) -> Iterator[_Cell]:
        for row, cell in enumerate(page.cells(), 1):
            root = next(islice(btree.values(cell.record), _ROOT_COLUMN, None), None)
            if isinstance(root, int) and root in self._written and (tree := self._trees.roots.get(root)):
                kind = b"table" if tree.index_name is None else b"index"
                names = (
                    self._identifiers.pseudonym(name.encode()) for name in (tree.index_name or tree.table, tree.table)
                )
                record = _schema_record([kind, *names], root)
                yield _Cell(_varint(len(record)) + _varint(row) + record)


def _file_header(page: bytes) -> bytes:
    if not sqlite.begins_database(page):
        return bytes(_FILE_HEADER.size)
    size = (1 if len(page) == max(sqlite.PAGE_SIZES) else len(page)).to_bytes(2, "big")
    return _FILE_HEADER.pack(_MAGIC, size, _FORMAT, sqlite.page_count(page))


def _schema_record(texts: list[bytes], root: int) -> bytes:
    """Build a schema record with three text values, a 4-byte integer, and NULL in place of the SQL."""
    types = b"".join(_varint(13 + 2 * len(text)) for text in texts) + bytes([4, 0])
    return _varint(len(types) + 1) + types + b"".join(texts) + root.to_bytes(4, "big")


def _overflowing(kind: int, page_size: int, link: bytes) -> _Cell:
    """The smallest cell that continues on an overflow page (sqlite.org/fileformat2.html, section 1.6)."""
    local = (page_size - 12) * 32 // 255 - 23
    child = _NO_LINK if kind == btree.INTERIOR_INDEX else b""
    row_id = b"\0" if kind == btree.LEAF_TABLE else b""
    head = child + _varint(local + page_size - _LINK) + row_id + _EMPTY_RECORD
    return _Cell(head, local - len(_EMPTY_RECORD), link)


def _laid_out(prefix: bytes, kind: int, right: bytes, cells: list[_Cell], size: int) -> tuple[bytearray, list[int]]:
    """Return a page with as many of the cells as fit, and the offsets of its unused bytes."""
    out = bytearray(size)
    pointers_at = len(prefix) + _PAGE_HEADER.size + len(right)
    pointers, content, free = b"", size, list[int]()
    for cell in cells:
        data = cell.head + bytes(cell.free) + cell.tail
        if content - len(data) >= pointers_at + len(pointers) + 2:
            content -= len(data)
            out[content : content + len(data)] = data
            pointers += content.to_bytes(2, "big")
            free += range(content + len(cell.head), content + len(cell.head) + cell.free)
    head = prefix + _PAGE_HEADER.pack(kind, len(pointers) // 2, content % 65536) + right + pointers
    out[: len(head)] = head
    return out, [*range(len(head), content), *free]


def _fill(out: bytearray, free: list[int], before: bytes, changed: int) -> None:
    """Set unused bytes so that the skeleton changes by as many bytes as the original page did."""
    for at in free:
        out[at] = before[at] if before[at] == _FILLER else 0
    unchanged = [at for at in free if out[at] == before[at]]
    for at in unchanged[: max(changed - _distance(before, out), 0)]:
        out[at] ^= _FILLER


def _distance(page: bytes, other: bytes | bytearray) -> int:
    """The number of bytes in which two pages differ."""
    return len(page) - (int.from_bytes(page, "big") ^ int.from_bytes(other, "big")).to_bytes(len(page), "big").count(0)


def _varint(number: int) -> bytes:
    """SQLite's variable-length encoding of a number below 2**56."""
    groups = [number >> shift & 0x7F for shift in range(0, max(number.bit_length(), 1), 7)]
    return bytes([*(group | 0x80 for group in reversed(groups[1:])), groups[0]])
