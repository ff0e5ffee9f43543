"""Map the pages of a database to their tables and indexes, to the extent that the captured pages permit."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire import MalformedError, sqlite
from raft_dissect.wire.btree import INTERIOR_INDEX, LEAF_TABLE, Btree, columns, is_text, values

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

SCHEMA = 1
"""The root page of sqlite_schema."""
MAX_DEPTH = 24
"""Maximum links followed from a page towards its root. SQLite's b-trees have at most 20 levels."""
_SCHEMA_COLUMNS = 5


class Tree(NamedTuple):
    """A table, or one of its indexes."""

    table: str
    index_name: str | None = None
    """Empty for an index whose name is not known."""


class Trees:
    """Tracks the parent of each page, and the root pages that are listed in the schema.

    SQLite reuses freed pages, so each write of a page replaces all of that page's outgoing links. Otherwise rows of a
    table could be mistaken for rows of the schema, and private values could be shown as names.
    """

    def __init__(self) -> None:
        self.roots: dict[int, Tree] = {}
        """The tables and indexes in the schema, keyed by root page.

        The mapping is replaced, never modified in place.
        """
        self.encoding = "utf-8"
        """The database's text encoding. UTF-8 is assumed until page 1 is seen."""
        self._first = b""
        self._parents: dict[int, int] = {}
        self._children: dict[int, set[int]] = {}
        # By schema page: its content and the trees it names.
        self._schema: dict[int, tuple[bytes, dict[int, Tree]]] = {}

    @property
    def has_first_page(self) -> bool:
        """Whether page 1 has been seen. Without it, no names can be read from the schema."""
        return bool(self._first)

    def put(self, pages: Mapping[int, bytes]) -> dict[int, Btree]:
        """Process pages that were written together, and return those that are b-tree pages."""
        if sqlite.begins_database(pages.get(SCHEMA, b"")):
            self._first = pages[SCHEMA]
            self.encoding = sqlite.text_encoding(self._first)
        trees = dict(self._btrees(pages))
        self._link(pages, trees)
        self._read_schema(pages, trees)
        return trees

    def top(self, number: int) -> int:
        """Return a page's highest known ancestor, which is the root of its tree if no page is missing."""
        for _ in range(MAX_DEPTH):
            if number not in self._parents:
                break
            number = self._parents[number]
        return number

    def tree(self, top: int) -> Tree | None:
        """Return the table or index whose root is page `top`, if it is listed in the schema."""
        return Tree("sqlite_schema") if top == SCHEMA else self.roots.get(top)

    def owner(self, number: int) -> Tree | None:
        """The table or index that a page belongs to, if that is known."""
        return self.tree(self.top(number))

    def _btrees(self, pages: Mapping[int, bytes]) -> Iterator[tuple[int, Btree]]:
        for number, page in pages.items():
            try:
                if not sqlite.is_pointer_map(self._first, number):
                    yield number, Btree(page, number)
            except MalformedError:
                continue

    def _link(self, pages: Mapping[int, bytes], trees: Mapping[int, Btree]) -> None:
        # Reading every cell is slow. It is needed only if overflow pages are written, or cells with overflow may move.
        has_overflow = len(trees) < len(pages) or any(
            self._children.get(number) for number, tree in trees.items() if not tree.is_interior
        )
        others = {number: page for number, page in pages.items() if number not in trees}
        for number, tree in trees.items():
            children, overflows = _links(tree, with_overflow=has_overflow or tree.kind == INTERIOR_INDEX)
            self._set_children(number, (*children, *overflows))
            for first in overflows:
                if first in others:
                    self._set_children(first, _chain(first, others))
        for number in others:
            if number not in self._parents:  # the page was freed
                self._set_children(number, ())

    def _set_children(self, number: int, children: Iterable[int]) -> None:
        new = set(children) - {0, SCHEMA, number}
        for gone in self._children.pop(number, set()) - new:
            if self._parents.get(gone) == number:
                del self._parents[gone]
        if new:
            self._parents.update(dict.fromkeys(new, number))
            self._children[number] = new

    def _read_schema(self, pages: Mapping[int, bytes], trees: Mapping[int, Btree]) -> None:
        has_changed = False
        for number, page in pages.items():
            if number not in trees or self.top(number) != SCHEMA:
                has_changed |= self._schema.pop(number, None) is not None
                continue
            content = page[sqlite.HEADER_SIZE :] if number == SCHEMA else page  # the header changes with most writes
            if number not in self._schema or self._schema[number][0] != content:
                self._schema[number] = content, dict(_roots(trees[number], self.encoding))
                has_changed = True
        if has_changed:
            self._schema = {number: known for number, known in self._schema.items() if self.top(number) == SCHEMA}
            self.roots = {root: tree for _, roots in self._schema.values() for root, tree in roots.items()}
            for root in self.roots:
                self._parents.pop(root, None)


def _links(tree: Btree, *, with_overflow: bool) -> tuple[list[int], list[int]]:
    """Return a page's child pages, and the first overflow page of each cell that overflows."""
    try:
        return tree.children(), [cell.overflow for cell in tree.cells() if cell.overflow] if with_overflow else []
    except MalformedError:
        return [], []


def _chain(number: int, pages: dict[int, bytes]) -> list[int]:
    """Follow an overflow chain from page `number`, removing its pages from `pages`. Return the linked page numbers."""
    chain = []
    while number in pages:
        number = int.from_bytes(pages.pop(number)[:4], "big")
        chain.append(number)
    return chain


def _roots(tree: Btree, encoding: str) -> Iterator[tuple[int, Tree]]:
    """Return the root pages of the tables and indexes that are listed on a page of the schema."""
    try:
        for cell in tree.cells() if tree.kind == LEAF_TABLE else ():
            match list(islice(values(cell.record, encoding), _SCHEMA_COLUMNS - 1)):
                case ["table" | "index" as kind, str(name), str(table), int(root)] if root > SCHEMA:
                    if _ends_with_sql(cell.record, encoding):
                        yield root, Tree(table, name if kind == "index" else None)
    except MalformedError:
        return


def _ends_with_sql(record: bytes, encoding: str) -> bool:
    """Whether the record has exactly five columns, and the on-page part of the fifth is NULL or a CREATE statement."""
    found = list(islice(columns(record), _SCHEMA_COLUMNS + 1))
    type_, start, _ = found[-1]
    create = "CREATE ".encode(encoding)
    is_sql = is_text(type_) and create.startswith(record[start : start + len(create)])
    return len(found) == _SCHEMA_COLUMNS and (is_sql or type_ == 0)
