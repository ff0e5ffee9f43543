"""Attribute the writes in the first entries of a capture to tables and indexes."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Literal

from raft_dissect.cluster.facts import Written
from raft_dissect.content.names import Names, Sequences
from raft_dissect.content.trees import Tree, Trees
from raft_dissect.wire import MalformedError, sqlite
from raft_dissect.wire.btree import INTERIOR_INDEX, INTERIOR_TABLE, LEAF_INDEX, Btree, values
from raft_dissect.wire.dqlite import decode_command

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster import Analysis, Clusters
    from raft_dissect.values import Message, Place
    from raft_dissect.wire.btree import Cell
    from raft_dissect.wire.dqlite import Command

SAMPLES = 1 << 20
"""Number of bytes of entry data that a dissection samples for this analysis. Examining more would take too long."""
_COMMAND = 1
_LONGEST = 200
"""Maximum length in characters of a text value that is used to identify a row."""


class Samples:
    """Analyzes the sampled entries of all clusters in a capture."""

    def __init__(self, clusters: Clusters[Analysis], with_rows: bool) -> None:
        """`with_rows` allows private values in the result: the most frequently written row, and inferred names."""
        self._clusters = clusters
        self._with_rows = with_rows
        self._writes: dict[Analysis, tuple[Writes, Callable[[], Analysis]]] = {}

    def message(self, message: Message, payload: bytes) -> None:
        """Process an AppendEntries and its payload, after the cluster analysis has seen the message."""
        following = self._clusters.following(message.stream)
        analysis = following()
        if analysis not in self._writes:
            self._writes[analysis] = Writes(self._with_rows), following
        self._writes[analysis][0].message(message, payload)

    def facts(self, analysis: Analysis) -> tuple[Written, ...]:
        """Return a cluster's writes.

        If several partial clusters were merged into it, use the one with the most entries.
        """
        found = (writes.facts() for writes, following in self._writes.values() if following() is analysis)
        return max(found, key=lambda written: written[0].of_entries if written else 0, default=())


class Writes:
    """Analyzes each entry of one cluster once, when it is first sent to any follower."""

    def __init__(self, with_rows: bool) -> None:
        self._with_rows = with_rows
        self._last = 0
        self._entries = 0
        self._databases: dict[str, _Database] = {}

    def message(self, message: Message, payload: bytes) -> None:
        """Process an AppendEntries and its payload."""
        at = 0
        for index, entry in enumerate(message.entries, message.fields["prev_log_index"] + 1):
            data = payload[at : at + entry.size]
            at += entry.size
            if index > self._last and entry.type == _COMMAND:
                self._last = index
                self._entry(index, data, message.place)

    def _entry(self, index: int, data: bytes, place: Place) -> None:
        try:
            command = decode_command(data)
        except MalformedError:
            return
        if command.page_numbers and command.page_size in sqlite.PAGE_SIZES:
            self._entries += 1
            database = self._databases.setdefault(command.filename, _Database(self._with_rows))
            database.take(index, command, place)

    def facts(self) -> tuple[Written, ...]:
        """Return the writes per table and index, most bytes first."""
        found = (
            written._replace(database=name, of_entries=self._entries)
            for name, database in self._databases.items()
            for written in database.written()
        )
        return tuple(sorted(found, key=lambda written: (-written.bytes, written.place)))


class _Count:
    """Write totals for one b-tree, or for a subtree whose root is not known yet."""

    def __init__(self, place: Place, top: int) -> None:
        self.place = place
        self.top = top
        self.entries: set[int] = set()
        self.pages = self.bytes = self.compared = self.changed = 0
        self.kind: Literal["table", "index", "other"] = "other"
        self.names = Names()
        self.rows: Counter[str] = Counter()

    def add(self, other: _Count, top: int) -> None:
        self.top = min(self.top, top)
        self.place = min(self.place, other.place)
        self.entries |= other.entries
        self.pages += other.pages
        self.bytes += other.bytes
        self.compared += other.compared
        self.changed += other.changed
        self.kind = other.kind if self.kind == "other" else self.kind
        self.names.add(other.names)
        self.rows.update(other.rows)


class _Database:
    """Attributes each page to its b-tree at the time of the write, because SQLite reuses pages."""

    def __init__(self, with_rows: bool) -> None:
        self._with_rows = with_rows
        self._trees = Trees()
        self._sequences = Sequences(self._trees, with_values=with_rows)
        self._pages: dict[int, int] = {}  # each page as one integer, to count changed bytes with XOR
        self._btrees: dict[int, Btree] = {}
        self._counts: dict[Tree | int, _Count] = {}
        """Totals by tree, or by topmost page if the tree can no longer be identified."""
        self._unnamed: dict[int, _Count] = {}
        """Totals by topmost known page. Later entries may reveal its parent or its name."""

    def take(self, index: int, command: Command, place: Place) -> None:
        pages = dict(zip(command.page_numbers, command.pages, strict=True))
        trees = self._trees
        before = {number: (trees.top(number), trees.owner(number)) for number in (*pages, *self._unnamed)}
        roots, knew_schema = trees.roots, trees.has_first_page
        btrees = trees.put(pages)
        # After a change of the schema, any page may belong to another tree.
        is_altered = knew_schema and trees.roots is not roots and trees.roots != roots
        for number in list(self._unnamed) if is_altered else self._freed(pages, btrees):
            self._settle(self._unnamed.pop(number), *before[number])
        counts = {number: self._count(number, before[number], place) for number in pages}
        for number, page in pages.items():
            self._add_page(counts[number], index, number, page)
        for number, tree in btrees.items():
            counts[number].kind = "index" if tree.kind in (INTERIOR_INDEX, LEAF_INDEX) else "table"
        if any(trees.owner(number) is None for number in btrees):
            self._guess(btrees, counts)
        if self._with_rows:
            self._find_rows(btrees, counts)
        self._btrees.update(btrees)

    def written(self) -> Iterator[Written]:
        """Return the totals per tree. The caller fills in `database` and `of_entries`."""
        whole: dict[Tree | int, _Count] = {}
        for key, count in self._counts.items():
            whole.setdefault(key, _Count(count.place, count.top)).add(count, count.top)
        for number, count in self._unnamed.items():
            top = self._trees.top(number)
            key = self._trees.tree(top) or count.names.certain or top
            whole.setdefault(key, _Count(count.place, top)).add(count, top)
        return (_written(count, key if isinstance(key, Tree) else None) for key, count in whole.items())

    def _freed(self, pages: Iterable[int], btrees: Mapping[int, Btree]) -> list[int]:
        """Return the unnamed pages that an entry freed or emptied. SQLite may reuse them for another table."""
        had_rows = (number for number in pages if number in self._unnamed and len(self._btrees.get(number, ())))
        return [number for number in had_rows if not len(btrees.get(number, ()))]

    def _settle(self, count: _Count, top: int, owner: Tree | None) -> None:
        key = owner or count.names.certain or top
        self._counts.setdefault(key, _Count(count.place, top)).add(count, top)

    def _count(self, number: int, before: tuple[int, Tree | None], place: Place) -> _Count:
        """Return the totals that a page counts towards. A page that was just freed counts towards its former tree."""
        top = self._trees.top(number)
        owner = self._trees.tree(top)
        if owner is None and before[1] is not None:
            top, owner = before
        if owner is None:
            return self._unnamed.get(top) or self._unnamed.setdefault(top, _Count(place, top))
        return self._counts.get(owner) or self._counts.setdefault(owner, _Count(place, top))

    def _add_page(self, count: _Count, index: int, number: int, page: bytes) -> None:
        count.entries.add(index)
        count.pages += 1
        count.bytes += len(page)
        before, now = self._pages.get(number), int.from_bytes(page, "big")
        self._pages[number] = now
        if before is not None and before.bit_length() <= 8 * len(page):
            count.compared += len(page)
            count.changed += len(page) - (before ^ now).to_bytes(len(page), "big").count(0)

    def _guess(self, btrees: Mapping[int, Btree], counts: Mapping[int, _Count]) -> None:
        """Infer table and index names without the schema."""
        for number, name in self._sequences.names(btrees):
            counts[number].names.count(name)
        for number, tree in btrees.items():
            counts[number].names.match_known(tree, self._trees.encoding)

    def _find_rows(self, btrees: Mapping[int, Btree], counts: Mapping[int, _Count]) -> None:
        tables: dict[_Count, dict[int, Btree]] = {}
        for number, tree in btrees.items():
            if _kind(counts[number], self._trees.owner(number)) == "table":
                tables.setdefault(counts[number], {})[number] = tree
        for count, after in tables.items():
            before = {number: self._btrees[number] for number in after if number in self._btrees}
            count.rows.update(changed_rows(before, after, self._trees.encoding))


def _kind(count: _Count, tree: Tree | None) -> Literal["table", "index", "other"]:
    """Classify a tree. Its name takes precedence, because a WITHOUT ROWID table uses index pages."""
    if tree is None:
        return count.kind
    return "table" if tree.index_name is None else "index"


def _written(count: _Count, tree: Tree | None) -> Written:
    is_internal = tree is not None and tree.table.startswith("sqlite_")
    row, times = (None, 0) if is_internal else next(iter(count.rows.most_common(1)), (None, 0))
    return Written(
        database="",
        table=None if tree is None else tree.table,
        index_name=None if tree is None else tree.index_name or None,
        kind=_kind(count, tree),
        page=count.top,
        entries=len(count.entries),
        of_entries=0,
        pages=count.pages,
        bytes=count.bytes,
        changed_bytes=round(count.bytes * count.changed / count.compared) if count.compared else None,
        row=row,
        row_entries=times,
        place=count.place,
        likely_table=count.names.likely if tree is None else None,
    )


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
