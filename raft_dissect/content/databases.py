"""The databases that dqlite's commands make, page by page."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire import MalformedError, sqlite
from raft_dissect.wire.dqlite import COMMANDS, decode_command

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.content.payloads import PagePool, SnapshotFile
    from raft_dissect.wire.dqlite import Command


class Database(NamedTuple):
    """A database as it was at one entry of the log."""

    name: str
    page_size: int | None
    """Bytes; None when the first page is missing, which says it."""
    n_pages: int | None
    """None when the first page is missing or does not say."""
    missing: tuple[tuple[int, int], ...]
    """Runs of pages that are not known, from one number to another."""
    pages: Mapping[int, bytes]
    """Those that are known, by their numbers, which begin at 1."""
    is_deleted: bool = False
    """Whether `PRAGMA delete_database` has deleted it, or a later snapshot does not have it."""
    is_invalid: bool = False
    """Whether its first page is known, but has no valid SQLite header."""

    @property
    def is_whole(self) -> bool:
        return self.n_pages is not None and not self.missing

    @property
    def size(self) -> int | None:
        """Bytes of the file."""
        return None if self.n_pages is None or self.page_size is None else self.n_pages * self.page_size

    def content(self) -> Iterator[bytes]:
        """The file, page by page; only of a whole database."""
        if self.n_pages is None or self.page_size is None or self.missing:
            raise ValueError(f"pages of {self.name} are missing")
        unwritten = bytes(self.page_size)
        return (self.pages.get(number, unwritten) for number in range(1, self.n_pages + 1))


class Databases:
    """The state machine of dqlite: applies its commands, also such as come late, as other entries were lost."""

    def __init__(self, pool: PagePool) -> None:
        self._pool = pool
        self._databases: defaultdict[str, _Pages] = defaultdict(_Pages)
        self._open: dict[int, list[tuple[int, Command]]] = {}  # of transactions that span entries, by their number
        self._snapshot_index = 0

    def apply(self, index: int, data: bytes | Command, *, latest: bool) -> bool:
        """Apply a command; False for what is none, or for one that has come too late.

        Unless it is the `latest`, commands with higher indexes were applied before it.
        """
        try:
            command = decode_command(data) if isinstance(data, bytes) else data
        except MalformedError:
            return False
        kind = COMMANDS[command.type]
        if kind == "UNDO":
            self._open.pop(command.tx_id, None)
        elif kind == "FRAMES":
            return self._write(index, command, latest=latest)
        return True

    def restore(self, index: int, files: Sequence[SnapshotFile]) -> None:
        """Apply a snapshot of all commands up to an index."""
        self._snapshot_index = max(self._snapshot_index, index)
        for file in files:
            if file.pages or not file.is_valid:
                self._databases[file.name].replace(index, file.pages if file.is_valid else {1: b""})

    def known(self, since: int) -> tuple[Database, ...]:
        """All databases of which something was written or restored by entry `since` or later, in order of their names.

        Older pages may have been written again by entries that are missing, so they do not count. Nor do pages from
        before a snapshot, which has all that still existed.
        """
        found = []
        for name, pages in sorted(self._databases.items()):
            if current := pages.since(max(since, self._snapshot_index)):
                found.append(_database(name, current))
            elif since <= self._snapshot_index:
                found.append(Database(name, None, None, (), {}, is_deleted=True))
        return tuple(found)

    def _write(self, index: int, command: Command, *, latest: bool) -> bool:
        if command.pages and command.page_size not in sqlite.PAGE_SIZES:
            return False
        if not command.is_commit:
            if latest:  # of an older transaction it may be known already how it ended
                self._open.setdefault(command.tx_id, []).append((index, command))
            return latest
        for part_index, part in (*self._open.pop(command.tx_id, ()), (index, command)):
            if part.pages:
                pages = map(partial(self._pool.share, part.filename), part.page_numbers, part.pages)
                self._databases[part.filename].put(part_index, zip(part.page_numbers, pages, strict=True))
        return True


class _Pages:
    """The pages of one database, each with the index of the entry that wrote it last."""

    __slots__ = ("_indexes", "_pages")

    def __init__(self) -> None:
        self._pages: dict[int, bytes] = {}
        self._indexes: dict[int, int] = {}

    def put(self, index: int, pages: Iterable[tuple[int, bytes]]) -> None:
        for number, page in pages:
            if self._indexes.get(number, 0) <= index:
                self._pages[number], self._indexes[number] = page, index

    def replace(self, index: int, pages: dict[int, bytes]) -> None:
        """Take over the pages of a snapshot. Of the others, only those of later entries stay."""
        later = {number: at for number, at in self._indexes.items() if at > index}
        pages.update((number, self._pages[number]) for number in later)
        self._pages, self._indexes = pages, dict.fromkeys(pages, index)
        self._indexes.update(later)

    def since(self, index: int) -> dict[int, bytes]:
        """The pages that were last written by this entry or a later one; not a copy if that is all of them."""
        if min(self._indexes.values(), default=index) >= index:
            return self._pages
        return {number: page for number, page in self._pages.items() if self._indexes[number] >= index}


def _database(name: str, pages: Mapping[int, bytes]) -> Database:
    first = pages.get(1)
    if first is None or not sqlite.begins_database(first):
        return Database(name, None, None, ((1, 1),), pages, is_invalid=first is not None)
    size, count = sqlite.page_size(first), sqlite.page_count(first)
    if sqlite.is_deleted(first):
        return Database(name, None, None, (), {}, is_deleted=True)
    there = chain((number for number, page in pages.items() if len(page) == size), [sqlite.lock_page(size)])
    return Database(name, size, count or None, tuple(_missing(there, count)), pages)


def _missing(there: Iterable[int], count: int) -> Iterator[tuple[int, int]]:
    """The runs of page numbers up to `count` that are not there."""
    behind = 0
    for number in (*sorted(number for number in there if number <= count), count + 1):
        if number > behind + 1:
            yield behind + 1, number - 1
        behind = number
