"""Names of tables and indexes that no schema tells: what is written together gives them away."""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING

from raft_dissect.content.known import PUBLIC_TABLES, known_table
from raft_dissect.content.trees import Tree
from raft_dissect.wire import MalformedError
from raft_dissect.wire.btree import LEAF_INDEX, LEAF_TABLE, Btree, values

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from raft_dissect.content.trees import Trees
    from raft_dissect.wire.btree import Cell

MAX_SEQUENCES = 200
"""Rows of a page that is taken for one of sqlite_sequence, which has one for each table."""
MAX_SEQUENCE_PAGES = 8
"""Pages of one entry that may look like sqlite_sequence; with more, they are of an ordinary table and name nothing."""
_SEQUENCES = Tree("sqlite_sequence")
_LEAST_VOTES = 2
"""Entries that must agree on a name: a number that two tables have in common may mislead one of them."""


class Names:
    """What entries say of the name of one tree."""

    def __init__(self) -> None:
        self._counted: Counter[Tree] = Counter()
        self._looks_like: set[str] = set()

    def add(self, other: Names) -> None:
        self._counted.update(other._counted)
        self._looks_like |= other._looks_like

    def count(self, name: Tree) -> None:
        """An entry has given the tree a row, and counted it for this table."""
        self._counted[name] += 1

    def look_at(self, tree: Btree, encoding: str) -> None:
        """Compare the rows of a table with those of tables that many clusters have."""
        name = known_table(tree, encoding)
        if name is not None:
            self._looks_like.add(name)

    @property
    def certain(self) -> Tree | None:
        """The name that several entries agree on."""
        (name, votes), *others = self._counted.most_common(2) or ((None, 0),)
        return name if votes >= _LEAST_VOTES and not others else None

    @property
    def likely(self) -> str | None:
        """The only table that anything speaks for: of an index, the one that it belongs to."""
        tables = {name.table for name in self._counted} | self._looks_like
        return tables.pop() if len(tables) == 1 else None


class Sequences:
    """Follows sqlite_sequence, which has the number of the last row for each table with AUTOINCREMENT.

    Without the schema, any table of a text and an integer looks the same, and its texts are values. So a text counts as
    a name only if it is in `PUBLIC_TABLES`, or if the schema confirms the page, or if values may be shown.
    """

    def __init__(self, trees: Trees, *, with_values: bool) -> None:
        self._trees = trees
        self._with_values = with_values
        self._last: dict[str, int] = {}

    def names(self, btrees: Mapping[int, Btree]) -> Iterator[tuple[int, Tree]]:
        """By their pages the trees that an entry names: one new row of a table has the number that was counted."""
        candidates = [page for page, tree in btrees.items() if self._may_be_sequences(page, tree)]
        if len(candidates) > MAX_SEQUENCE_PAGES:
            return
        counted = [(page, *row) for page in candidates for row in self._counted(page, btrees[page])]
        if not counted:
            return
        by_newest: dict[int | None, list[int]] = {}
        for page, tree in btrees.items():
            by_newest.setdefault(_newest_row(tree), []).append(page)
        row_ids = {page: _row_ids(tree) for page, tree in btrees.items()}
        for page, table, number in counted:
            new = [other for other in by_newest.get(number, ()) if other != page]
            tables = [other for other in new if btrees[other].kind == LEAF_TABLE]
            if len(tables) != 1:
                continue
            yield page, _SEQUENCES
            yield tables[0], Tree(table)
            # An index could also be that of another table which has such a row.
            if sum(number in ids for other, ids in row_ids.items() if other != page) == 1:
                yield from ((other, Tree(table, "")) for other in new if other != tables[0])

    def _may_be_sequences(self, page: int, tree: Btree) -> bool:
        if tree.kind != LEAF_TABLE or not 0 < len(tree) <= MAX_SEQUENCES:
            return False
        try:
            return self._trees.owner(page) in (None, _SEQUENCES) and self._row(tree.newest()) is not None
        except MalformedError:
            return False

    def _counted(self, page: int, tree: Btree) -> list[tuple[str, int]]:
        """The rows that have changed in a page of sqlite_sequence, as far as their names may be shown."""
        try:
            found, newest = [self._row(cell) for cell in tree.cells()], self._row(tree.newest())
        except MalformedError:
            return []
        if None in found:
            return []
        rows = dict(filter(None, found))
        changed = [row for row in rows.items() if self._last.get(row[0], row[1]) != row[1]]
        if self._last.keys().isdisjoint(rows):  # nothing is known of what was there before
            changed = [newest] if newest and list(rows.values()).count(newest[1]) == 1 else []
        self._last.update(rows)
        return [row for row in changed if self._is_name(row[0], page)]

    def _row(self, cell: Cell) -> tuple[str, int] | None:
        match list(islice(values(cell.record, self._trees.encoding), 3)):
            case [str(table), int(last)]:
                return table, last
            case _:
                return None

    def _is_name(self, text: str, page: int) -> bool:
        is_certain = text in PUBLIC_TABLES or self._trees.owner(page) == _SEQUENCES
        return is_certain or (self._with_values and text.isidentifier())


def _row_ids(tree: Btree) -> set[int | None]:
    try:
        return {span.key for span in tree.spans()} if tree.kind == LEAF_TABLE else set()
    except MalformedError:
        return set()


def _newest_row(tree: Btree) -> int | None:
    """The number of the row that was probably written last; None if there is none."""
    try:
        if tree.kind == LEAF_TABLE:
            return tree.last().key if len(tree) else None
        if tree.kind == LEAF_INDEX and len(tree):
            *_, row = values(tree.newest().record)
            return row if isinstance(row, int) else None
    except (MalformedError, ValueError):
        pass
    return None
