"""Decode and encode the entry and snapshot payloads of dqlite and cowsql."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.wire.configuration import pad, text_of
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Sequence

FORMAT = 1
HEAD = struct.Struct("<BB6x")
"""The command header: format and type."""
FRAMES = struct.Struct("<QIBxHIHxx")
"""The fields after the file name in FRAMES: transaction, truncate, is_commit, unused, page count, page size."""
_COUNT = struct.Struct("<Q")
SIZES = struct.Struct("<QQ")
"""The fields after each file name in a snapshot: the sizes in bytes of the main file and of the WAL."""
SNAPSHOT = struct.Struct("<QQ")
"""The snapshot header: format and number of databases."""
COMMANDS: dict[int, str] = {1: "OPEN", 2: "FRAMES", 3: "UNDO", 4: "CHECKPOINT"}


class Command(NamedTuple):
    """One dqlite command. Fields that do not apply to the command type keep their defaults."""

    type: int
    """The command type: 1 = OPEN, 2 = FRAMES, 3 = UNDO, 4 = CHECKPOINT."""
    filename: str = ""
    tx_id: int = 0
    truncate: int = 0
    is_commit: int = 0
    page_size: int = 0
    """Size of each page in bytes."""
    page_numbers: tuple[int, ...] = ()
    pages: tuple[bytes, ...] = ()


class Database(NamedTuple):
    """One database of a dqlite snapshot."""

    filename: str
    main: bytes
    """The SQLite database file. Before dqlite v1.17.0, it may be incomplete without the WAL."""
    wal: bytes
    """The SQLite WAL file, empty since dqlite v1.17.0."""


def _text(data: bytes, offset: int) -> tuple[str, int]:
    end = data.find(b"\0", offset)
    if end < 0:
        raise MalformedError("unterminated text", offset)
    return text_of(data[offset:end]), offset + (end - offset + 8) // 8 * 8


def _encode_text(text: str) -> bytes:
    return pad(text.encode() + b"\0")


def decode_command(data: bytes) -> Command:
    """Decode the data of a command entry. Raises MalformedError if it is not a dqlite command."""
    if len(data) < HEAD.size:
        raise MalformedError(f"{len(data)} bytes are too short for a dqlite command")
    format_, type_ = HEAD.unpack_from(data)
    if format_ != FORMAT or type_ not in COMMANDS:
        raise MalformedError(f"not a dqlite command: format {format_}, type {type_}")
    if COMMANDS[type_] == "UNDO":
        _need(data, HEAD.size + _COUNT.size)
        return Command(type_, tx_id=_COUNT.unpack_from(data, HEAD.size)[0])
    filename, offset = _text(data, HEAD.size)
    if COMMANDS[type_] != "FRAMES":
        return Command(type_, filename)
    _need(data, offset + FRAMES.size)
    tx_id, truncate, is_commit, _, n_pages, page_size = FRAMES.unpack_from(data, offset)
    offset += FRAMES.size
    _need(data, offset + n_pages * (_COUNT.size + page_size))
    numbers = struct.unpack_from(f"<{n_pages}Q", data, offset)
    offset += n_pages * _COUNT.size
    pages = tuple(data[offset + i * page_size : offset + (i + 1) * page_size] for i in range(n_pages))
    return Command(type_, filename, tx_id, truncate, is_commit, page_size, numbers, pages)


def _need(data: bytes, size: int) -> None:
    if len(data) < size:
        raise MalformedError(f"truncated: {len(data)} of {size} bytes", len(data))


def encode_command(command: Command) -> bytes:
    """Encode the data of a command entry in the format that dqlite has used since v1.9.1."""
    head = HEAD.pack(FORMAT, command.type)
    if COMMANDS[command.type] == "UNDO":
        return head + _COUNT.pack(command.tx_id)
    body = head + _encode_text(command.filename)
    if COMMANDS[command.type] != "FRAMES":
        return body
    n_pages = len(command.page_numbers)
    frames = FRAMES.pack(command.tx_id, command.truncate, command.is_commit, 0, n_pages, command.page_size)
    return body + frames + struct.pack(f"<{n_pages}Q", *command.page_numbers) + b"".join(command.pages)


def decode_snapshot(data: bytes) -> tuple[Database, ...]:
    """Decode the payload of a dqlite snapshot. Raises MalformedError if it is invalid or truncated."""
    _need(data, SNAPSHOT.size)
    format_, n_databases = SNAPSHOT.unpack_from(data)
    if format_ != FORMAT:
        raise MalformedError(f"dqlite snapshot format {format_}, not 1")
    databases = []
    offset = SNAPSHOT.size
    for _ in range(n_databases):
        filename, offset = _text(data, offset)
        _need(data, offset + SIZES.size)
        main_size, wal_size = SIZES.unpack_from(data, offset)
        offset += SIZES.size
        _need(data, offset + main_size + wal_size)
        wal = offset + main_size
        databases.append(Database(filename, data[offset:wal], data[wal : wal + wal_size]))
        offset = wal + wal_size
    return tuple(databases)


def encode_snapshot(databases: Sequence[Database]) -> bytes:
    """Encode the payload of a dqlite snapshot."""
    parts = [SNAPSHOT.pack(FORMAT, len(databases))]
    for database in databases:
        sizes = SIZES.pack(len(database.main), len(database.wal))
        parts += [_encode_text(database.filename), sizes, database.main, database.wal]
    return b"".join(parts)
