"""Databases created by SQLite itself, the dqlite commands that replicate them, and responses to DUMP."""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire.dqlite import Command, encode_command
from tests.support.build.scripts import Script
from tests.support.build.transformations import segments

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.values import Packet

FRAMES, UNDO, CHECKPOINT = 2, 3, 4
PAGE = 512
_FILES = 9


class Step(NamedTuple):
    """A transaction: the pages that it changed, and the whole database after it."""

    pages: dict[int, bytes]
    image: bytes

    def frames(self, name: str = "db", transaction: int = 0, commits: int = 1) -> bytes:
        """The command that replicates it."""
        numbers, pages = tuple(self.pages), tuple(self.pages.values())
        size = len(pages[0]) if pages else PAGE
        return encode_command(Command(FRAMES, name, transaction, 0, commits, size, numbers, pages))


def steps(*statements: str, page_size: int = PAGE) -> list[Step]:
    """Run statements in SQLite, each as its own transaction."""
    found: list[Step] = []
    with TemporaryDirectory() as folder:
        file = Path(folder, "db")
        with closing(sqlite3.connect(file, isolation_level=None)) as connection:
            connection.execute(f"PRAGMA page_size = {page_size}")
            for statement in statements:
                before = pages_of(found[-1].image, page_size) if found else {}
                connection.execute(statement)
                image = file.read_bytes()
                pages = pages_of(image, page_size)
                changed = {number: page for number, page in pages.items() if before.get(number) != page}
                found.append(Step(changed, image))
    return found


def pages_of(image: bytes, size: int = PAGE) -> dict[int, bytes]:
    return {at // size + 1: image[at : at + size] for at in range(0, len(image), size)}


def checkpointed(main: bytes, wal: bytes) -> bytes:
    """A database with its WAL applied by SQLite."""
    with TemporaryDirectory() as folder:
        file = Path(folder, "db")
        file.write_bytes(main)
        Path(folder, "db-wal").write_bytes(wal)
        with closing(sqlite3.connect(file)) as connection:
            assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        return file.read_bytes()


def replicated(commands: Sequence[bytes], *, first: int = 1, commit: int | None = None) -> Script:
    """Leader 1 of term 1 sends each command to server 2 in its own message, and finally the commit index."""
    script = Script()
    for index, data in enumerate(commands, first):
        append(script, 2, index, data, commit=index - 1)
    last = first + len(commands) - 1
    return append(script, 2, last + 1, commit=last if commit is None else commit)


def append(
    script: Script, follower: int, index: int, *commands: bytes, commit: int = 0, term: int = 1, leader: int = 1
) -> Script:
    """AppendEntries whose first entry has this index; all entries before it are of term 1."""
    fields = {"term": term, "prev_log_index": index - 1, "prev_log_term": int(index > 1), "leader_commit": commit}
    return script.send(leader, follower, "AppendEntries", fields, entries=[(term, 1, data) for data in commands])


def dumps(packets: Iterable[Packet], port: int) -> list[dict[str, bytes]]:
    """The files in the DUMP responses of the servers on a port (dqlite's documentation, "Wire protocol")."""
    streams: defaultdict[bytes, bytearray] = defaultdict(bytearray)
    for segment in segments(packets):
        if int.from_bytes(segment.header[:2], "big") == port:
            streams[segment.key] += segment.data  # these captures have no loss or retransmission
    return [_files(bytes(answer)) for stream in streams.values() for answer in _answers(stream) if answer[4] == _FILES]


def _answers(stream: bytes) -> Iterable[bytes]:
    at = 0
    while at + 8 <= len(stream):
        end = at + 8 + 8 * int.from_bytes(stream[at : at + 4], "little")
        yield stream[at:end]
        at = end


def _files(answer: bytes) -> dict[str, bytes]:
    files = {}
    at = 16
    for _ in range(int.from_bytes(answer[8:16], "little")):
        end = answer.index(b"\0", at)
        name = answer[at:end].decode()
        at += (end - at + 8) // 8 * 8
        size = int.from_bytes(answer[at : at + 8], "little")
        files[name] = answer[at + 8 : at + 8 + size]
        at += 8 + size
    return files
