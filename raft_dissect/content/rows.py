"""Find the table rows that an entry changed, and a text value that identifies each."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.wire import MalformedError
from raft_dissect.wire.btree import INTERIOR_TABLE, Btree, values

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.wire.btree import Cell

_LONGEST = 200
"""Maximum length in characters of a text value that is used to identify a row."""


def changed_rows(before: Mapping[int, Btree], after: Mapping[int, Btree], encoding: str = "utf-8") -> set[str]:
    """Return the new or modified rows of one table, each identified by its first short text value.

    `after` holds the pages that were written together, and `before` their known previous versions, both by page number.
    A row that only moved between pages counts as unchanged.
    """
    try:
        old = {cell for tree in before.values() if tree.kind != INTERIOR_TABLE for cell in tree.cells()}
        pages = ((number, tree) for number, tree in after.items() if tree.kind != INTERIOR_TABLE and len(tree))
        changed = (cell for number, tree in pages for cell in _changed(tree, old, was_seen=number in before))
        return {text for cell in changed if (text := _text(cell.record, encoding)) is not None}
    except MalformedError:
        return set()


def _changed(tree: Btree, old: set[Cell], *, was_seen: bool) -> Sequence[Cell]:
    cells = list(tree.cells())
    changed = [cell for cell in cells if cell not in old]
    if was_seen or len(changed) < len(cells):
        return changed
    return [tree.newest()]  # the table's other rows are unknown, and mostly old


def _text(record: bytes, encoding: str) -> str | None:
    texts = (value for value in values(record, encoding) if isinstance(value, str) and 0 < len(value) <= _LONGEST)
    return next(texts, None)
