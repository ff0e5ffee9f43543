"""Raft data directories: those that real servers wrote, and small constructed ones."""

from __future__ import annotations

import io
import json
import sqlite3
import struct
import tarfile
from contextlib import closing
from functools import cache
from typing import TYPE_CHECKING

import lz4.frame

from raft_dissect.wire.configuration import ConfigurationServer, encode_configuration
from raft_dissect.wire.dqlite import Database, encode_snapshot
from tests.support.paths import PCAPS, TEST_DATA

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    Entry = tuple[int, int, bytes]
    """Term, type and data."""

TRUTH = json.loads((TEST_DATA / "disk" / "truth.json").read_text())
"""What real servers did with each case."""
FORMAT = struct.pack("<Q", 1)


def extract_cases(folder: Path) -> None:
    with tarfile.open(TEST_DATA / "disk" / "cases.tar.xz") as archive:
        archive.extraction_filter = lambda member, _: member
        archive.extractall(folder)


@cache
def crc(data: bytes) -> int:
    """The libraries' checksum, bit by bit from its definition."""
    value = 0
    for byte in data:
        value ^= byte << 24
        for _ in range(8):
            value = (value << 1) ^ (0x104C11DB7 if value & 0x80000000 else 0)
    return value


def address(id_: int) -> str:
    return f"10.0.0.{id_ % 250}:9000"


def voters(*ids: int) -> bytes:
    return encode_configuration(ConfigurationServer(id_, address(id_), 1) for id_ in ids)


def change(term: int, *ids: int) -> Entry:
    return term, 3, voters(*ids)


def commands(term: int, count: int, text: bytes = b"payload!") -> list[Entry]:
    return [(term, 1, text)] * count


def batch(entries: Sequence[Entry]) -> bytes:
    headers = b"".join(struct.pack("<QB3xI", term, type_, len(data)) for term, type_, data in entries)
    header, data = struct.pack("<Q", len(entries)) + headers, b"".join(data for *_, data in entries)
    return struct.pack("<II", crc(header), crc(data)) + header + data


def segment(entries: Sequence[Entry]) -> bytes:
    """A segment with one batch for each entry."""
    return FORMAT + b"".join(batch([entry]) for entry in entries)


def name(first: int, last: int) -> str:
    return f"{first:016}-{last:016}"


def closed(first: int, entries: Sequence[Entry]) -> dict[str, bytes]:
    return {name(first, first + len(entries) - 1): segment(entries)}


def opened(counter: int, entries: Sequence[Entry]) -> dict[str, bytes]:
    return {f"open-{counter}": segment(entries) + bytes(256)}


def metadata(term: int, version: int = 1) -> dict[str, bytes]:
    return {f"metadata{2 - version % 2}": struct.pack("<4Q", 1, version, term, 0)}


def snapshot(
    term: int, index: int, *ids: int, compressed: bool = True, content: bytes = bytes(512), configuration_index: int = 1
) -> dict[str, bytes]:
    data, configuration = encode_snapshot([Database("db", content, b"")]), voters(*ids)
    checked = struct.pack("<QQ", configuration_index, len(configuration)) + configuration
    stem = f"snapshot-{term}-{index}-{index}000"
    return {
        stem: lz4.frame.compress(data, content_checksum=True) if compressed else data,
        f"{stem}.meta": struct.pack("<QQ", 1, crc(checked)) + checked,
    }


def yaml_files(own: int, *ids: int) -> dict[str, bytes]:
    listed = "".join(f"- Address: {address(id_)}\n  ID: {id_}\n  Role: 0\n" for id_ in ids)
    return {"info.yaml": f"Address: {address(own)}\nID: {own}\nRole: 0\n".encode(), "cluster.yaml": listed.encode()}


def member(own: int = 2, term: int = 1) -> dict[str, bytes]:
    """One of three voters, with entries 1 to 5."""
    return yaml_files(own, 1, 2, 3) | metadata(term) | closed(1, [change(1, 1, 2, 3), *commands(1, 4)])


def flipped(data: bytes, offset: int) -> bytes:
    changed = bytearray(data)
    changed[offset] ^= 0x10
    return bytes(changed)


def write(folder: Path, files: Mapping[str, bytes]) -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    for file, content in files.items():
        (folder / file).write_bytes(content)
    return folder


def archive(files: Mapping[str, bytes], prefix: str = "data/", format_: int = tarfile.GNU_FORMAT) -> bytes:
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=format_) as tar:
        for file, content in files.items():
            entry = tarfile.TarInfo(prefix + file)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return output.getvalue()


def archive_members(folder: Path) -> None:
    """Write node1.tar.gz and so on, one for each data directory of the example."""
    with tarfile.open(PCAPS / "members.tar.xz") as example:
        for member in ("node1", "node2", "node3"):
            with tarfile.open(folder / f"{member}.tar.gz", "w:gz", compresslevel=1) as archive:
                for file in example:
                    if file.name.startswith(f"{member}/"):
                        archive.addfile(file, example.extractfile(file))


def local_database(folder: Path, nodes: Sequence[tuple[int, str, int, str]], own: str | None = None) -> None:
    """Write LXD's `local.db`. A node has an id, an address, a role and a name; `own` is the server's address."""
    with closing(sqlite3.connect(folder / "local.db")) as database, database:
        database.execute("CREATE TABLE raft_nodes (id INTEGER PRIMARY KEY, address, role, name)")
        database.execute("CREATE TABLE config (id INTEGER PRIMARY KEY, key, value)")
        database.executemany("INSERT INTO raft_nodes VALUES (?, ?, ?, ?)", nodes)
        database.execute("INSERT INTO config VALUES (1, 'cluster.https_address', ?)", [own])
