"""Split snapshots and large entries into pages as they arrive, so that no large payload is buffered in full.

A reader is a generator: it yields the number of bytes that it needs next, receives them through `send`, and finally
returns its result.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.wire import MalformedError, dqlite, sqlite, table
from raft_dissect.wire.configuration import text_of

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

    from raft_dissect.values import Message

    type Reader[T] = Generator[int, bytes, T]

MAX_BUFFERED = 1 << 20
"""Maximum size in bytes of a payload or entry that is buffered in full. Larger ones are streamed."""
MAX_NAME = 1 << 16
"""Maximum size in bytes of a database name. A snapshot or large entry with a longer name is treated as missing."""
MAX_DATABASES = 100_000
"""Maximum databases per snapshot. A snapshot with more databases is treated as missing."""
_WORD = 8
_SKIPPED = 1 << 16
"""Chunk size in bytes for skipping data."""


class SnapshotFile(NamedTuple):
    """One database of a snapshot."""

    name: str
    pages: dict[int, bytes]
    """The pages by number, with the committed pages of the WAL applied."""
    is_valid: bool
    """Whether the main database file is empty or begins with the SQLite header."""


class PagePool:
    """Remembers the last page seen at each position, so that equal pages share their memory.

    A leader sends the same pages to each follower, and again in each snapshot.
    """

    def __init__(self) -> None:
        self._pages: dict[str, dict[int, bytes]] = {}

    def share(self, name: str, number: int, page: bytes) -> bytes:
        """Return an equal page that is already in memory, or else the page itself."""
        pages = self._pages.setdefault(name, {})
        if pages.get(number) != page:
            pages[number] = page
        return pages[number]


class PayloadStream:
    """Feeds a reader with the payload of one message, which arrives in pieces of any size."""

    def __init__(self, reader: Reader[Any], message: Message, results: dict[Message, Any]) -> None:
        self._reader: Reader[Any] | None = reader
        self._message = message
        self._results = results
        self._result: Any = None
        self._buffer = bytearray()
        self._needed = next(reader)

    def feed(self, data: bytes) -> None:
        """Process the next bytes of the payload."""
        if self._reader is None:
            return
        buffer = self._buffer
        buffer += data
        try:
            while len(buffer) >= self._needed:
                piece = bytes(buffer[: self._needed])
                del buffer[: self._needed]
                self._needed = self._reader.send(piece)
        except StopIteration as end:
            self._reader, self._result = None, end.value
        except MalformedError:
            self._reader = None

    def finish(self) -> None:
        """Publish the reader's result, which is None if the payload is malformed or too short."""
        self._results[self._message] = self._result


class Payloads:
    """Provides the entries and snapshots of messages, whether their payload was buffered or streamed via `open`."""

    def __init__(self) -> None:
        self.pool = PagePool()
        self._streamed: dict[Message, Any] = {}

    def open(self, message: Message) -> PayloadStream | None:
        """Return a consumer for a payload that is too large to keep; see `large_payloads` of `Dissection`."""
        if message.type == table.INSTALL_SNAPSHOT:
            return PayloadStream(_snapshot(self.pool), message, self._streamed)
        if message.type == table.APPEND_ENTRIES and message.entries:
            return PayloadStream(
                _entries([entry.size for entry in message.entries], self.pool), message, self._streamed
            )
        return None

    def __contains__(self, message: Message) -> bool:
        """Whether the whole payload of a message was streamed."""
        return message in self._streamed

    def entries(self, message: Message) -> Sequence[bytes | dqlite.Command]:
        """Return the data of each entry of an AppendEntries, decoded if large; empty if the payload is incomplete."""
        if not message.payload:
            return self._streamed.pop(message, None) or ()
        entries, at = [], 0
        for entry in message.entries:
            entries.append(message.payload[at : at + entry.size])
            at += entry.size
        return entries

    def snapshot(self, message: Message) -> Sequence[SnapshotFile] | None:
        """Return the databases of an InstallSnapshot; None if the payload is incomplete or not from dqlite."""
        if message.payload and (stream := self.open(message)):
            stream.feed(message.payload)
            stream.finish()
        return self._streamed.pop(message, None)  # type: ignore[no-any-return]  # the result of `_snapshot`


def _entries(sizes: Sequence[int], pool: PagePool) -> Reader[list[bytes | dqlite.Command]]:
    entries: list[bytes | dqlite.Command] = []
    for size in sizes:
        entry = (yield size) if size <= MAX_BUFFERED else (yield from _frames(size, pool))
        entries.append(entry)
    return entries


def _frames(size: int, pool: PagePool) -> Reader[bytes | dqlite.Command]:
    """Read a large entry. Only FRAMES commands can be large; for anything else, return just the first word."""
    head = yield dqlite.HEAD.size
    left = size - len(head)
    format_, type_ = dqlite.HEAD.unpack(head)
    if format_ == dqlite.FORMAT and dqlite.COMMANDS.get(type_) == "FRAMES":
        name, name_size = yield from _name()
        tx_id, truncate, is_commit, _, count, page_size = dqlite.FRAMES.unpack((yield dqlite.FRAMES.size))
        left -= name_size + dqlite.FRAMES.size
        if page_size in sqlite.PAGE_SIZES and count * (_WORD + page_size) <= left:
            numbers = struct.unpack(f"<{count}Q", (yield count * _WORD))
            pages = yield from _pages(name, numbers, page_size, pool)
            yield from _skip(left - count * (_WORD + page_size))
            in_order = tuple(pages[number] for number in numbers)
            return dqlite.Command(type_, name, tx_id, truncate, is_commit, page_size, numbers, in_order)
    yield from _skip(left)
    return head


def _snapshot(pool: PagePool) -> Reader[list[SnapshotFile]]:
    format_, count = dqlite.SNAPSHOT.unpack((yield dqlite.SNAPSHOT.size))
    if format_ != dqlite.FORMAT or count > MAX_DATABASES:
        raise MalformedError("not a dqlite snapshot")
    files = []
    for _ in range(count):
        name, _ = yield from _name()
        main_size, wal_size = dqlite.SIZES.unpack((yield dqlite.SIZES.size))
        file = yield from _main_file(name, main_size, pool)
        file.pages.update((yield from _wal(name, wal_size, pool)))
        files.append(file)
    return files


def _main_file(name: str, size: int, pool: PagePool) -> Reader[SnapshotFile]:
    header = yield min(size, sqlite.HEADER_SIZE)
    if not sqlite.is_header(header) or size < sqlite.page_size(header):
        yield from _skip(size - len(header))
        return SnapshotFile(name, {}, is_valid=not size)
    page_size = sqlite.page_size(header)
    first = header + (yield page_size - len(header))
    pages = yield from _pages(name, range(2, size // page_size + 1), page_size, pool)
    yield from _skip(size % page_size)
    pages[1] = first
    return SnapshotFile(name, pages, is_valid=True)


def _wal(name: str, size: int, pool: PagePool) -> Reader[dict[int, bytes]]:
    """Read the pages that the transactions in a WAL have committed."""
    committed: dict[int, bytes] = {}
    if size >= sqlite.WAL_HEADER.size:
        page_size, salts = sqlite.WAL_HEADER.unpack((yield sqlite.WAL_HEADER.size))
        size -= sqlite.WAL_HEADER.size
        written = {}
        while page_size in sqlite.PAGE_SIZES and size >= sqlite.FRAME_HEADER.size + page_size:
            number, commits, frame_salts = sqlite.FRAME_HEADER.unpack((yield sqlite.FRAME_HEADER.size))
            page = yield page_size
            size -= sqlite.FRAME_HEADER.size + page_size
            if frame_salts != salts:
                break  # left over from an earlier use of the file
            written[number] = pool.share(name, number, page)
            if commits:
                committed.update(written)
                written.clear()
    yield from _skip(size)
    return committed


def _pages(name: str, numbers: Sequence[int], size: int, pool: PagePool) -> Reader[dict[int, bytes]]:
    pages = {}
    for number in numbers:
        page = yield size
        pages[number] = pool.share(name, number, page)
    return pages


def _name() -> Reader[tuple[str, int]]:
    """Read a padded string, and return it together with its size including the padding."""
    text = bytearray((yield _WORD))
    while 0 not in text[-_WORD:]:
        if len(text) > MAX_NAME:
            raise MalformedError("unterminated database name")
        text += yield _WORD
    return text_of(bytes(text[: text.index(0)])), len(text)


def _skip(size: int) -> Reader[None]:
    while size > 0:
        size -= len((yield min(size, _SKIPPED)))
