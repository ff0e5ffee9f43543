"""Apply dqlite's commands to in-memory databases, page by page."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.reprs import brief
from raft_dissect.wire import MalformedError, sqlite
from raft_dissect.wire.dqlite import COMMANDS, decode_command

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.content.payloads import PagePool, SnapshotFile
    from raft_dissect.wire.dqlite import Command


class Database(NamedTuple):
    """A database as of one log index."""

    name: str
    page_size: int | None
    """Page size in bytes; None if the first page is missing."""
    n_pages: int | None
    """Number of pages; None if the first page is missing or has no page count."""
    missing: tuple[tuple[int, int], ...]
    """Inclusive ranges of the page numbers that are unknown."""
    pages: Mapping[int, bytes]
    """The known pages, by 1-based page number."""
    is_deleted: bool = False
    """Whether `PRAGMA delete_database` deleted the database, or a later snapshot lacks it."""
    is_invalid: bool = False
    """Whether the first page was captured, but has no valid SQLite header."""

    @property
    def is_whole(self) -> bool:
        return self.n_pages is not None and not self.missing

    @property
    def size(self) -> int | None:
        """File size in bytes; None if unknown."""
        return None if self.n_pages is None or self.page_size is None else self.n_pages * self.page_size

    def content(self) -> Iterator[bytes]:
        """Iterate over the pages of the file. Raises ValueError if any are missing."""
        if self.n_pages is None or self.page_size is None or self.missing:
            raise ValueError(f"pages of {self.name} are missing")
        unwritten = bytes(self.page_size)
        return (self.pages.get(number, unwritten) for number in range(1, self.n_pages + 1))

    def __repr__(self) -> str:
        return brief(self, "name", "n_pages", "page_size", "is_whole")


class Databases:
    """dqlite's state machine. It also accepts commands out of order, as happens after gaps in the capture."""

    def __init__(self, pool: PagePool) -> None:
        self._pool = pool
        self._databases: defaultdict[str, _Pages] = defaultdict(_Pages)
        self._open: dict[int, list[tuple[int, Command]]] = {}  # transactions that span entries, by id
        self._snapshot_index = 0

    def apply(self, index: int, data: bytes | Command, *, latest: bool) -> bool:
        """Apply a command. Return False if the data is not a command, or arrives too late to be applied.

        `latest` is false if commands with higher indexes have already been applied.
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
        """Apply a snapshot that covers the log up to `index`."""
        self._snapshot_index = max(self._snapshot_index, index)
        for file in files:
            if file.pages or not file.is_valid:
                self._databases[file.name].replace(index, file.pages if file.is_valid else {1: b""})

    def known(self, since: int) -> tuple[Database, ...]:
        """Return the databases that were written or restored at index `since` or later, sorted by name.

        Older pages are excluded, because missing entries may have overwritten them. Pages from before a snapshot are
        also excluded, because the snapshot contains every page that still existed.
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
            if latest:  # an older transaction may already have ended
                self._open.setdefault(command.tx_id, []).append((index, command))
            return latest
        for part_index, part in (*self._open.pop(command.tx_id, ()), (index, command)):
            if part.pages:
                pages = map(partial(self._pool.share, part.filename), part.page_numbers, part.pages, strict=False)
                self._databases[part.filename].put(part_index, zip(part.page_numbers, pages, strict=True))
        return True


class _Pages:
    """The pages of one database, each with the index of the last entry that wrote it."""

    __slots__ = ("_indexes", "_pages")

    def __init__(self) -> None:
        self._pages: dict[int, bytes] = {}
        self._indexes: dict[int, int] = {}

    def put(self, index: int, pages: Iterable[tuple[int, bytes]]) -> None:
        for number, page in pages:
            if self._indexes.get(number, 0) <= index:
                self._pages[number], self._indexes[number] = page, index

    def replace(self, index: int, pages: dict[int, bytes]) -> None:
        """Replace the pages with those of a snapshot, but keep the pages that were written by later entries."""
        later = {number: at for number, at in self._indexes.items() if at > index}
        pages.update((number, self._pages[number]) for number in later)
        self._pages, self._indexes = pages, dict.fromkeys(pages, index)
        self._indexes.update(later)

    def since(self, index: int) -> dict[int, bytes]:
        """Return the pages last written at `index` or later.

        If all pages qualify, they are returned without copying.
        """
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
    present = chain((number for number, page in pages.items() if len(page) == size), [sqlite.lock_page(size)])
    return Database(name, size, count or None, tuple(_missing(present, count)), pages)


def _missing(present: Iterable[int], count: int) -> Iterator[tuple[int, int]]:
    """Yield the inclusive ranges of page numbers up to `count` that are not in `present`."""
    previous = 0
    for number in (*sorted(number for number in present if number <= count), count + 1):
        if number > previous + 1:
            yield previous + 1, number - 1
        previous = number
