"""Reads the member list that a running server keeps on disk.

go-dqlite's `app` package (k8s-dqlite, Juju, microcluster) keeps `cluster.yaml` in the Raft directory. LXD and Incus
keep the table `raft_nodes` in the SQLite file `local.db`, beside their Raft directory `global`.

Any local user can run a process that looks like a server, so these files are untrusted input that is read as root.
`local.db` is therefore parsed in Python. This also avoids taking a lock, which would delay the server's writes.
"""

from __future__ import annotations

import os
import re
import stat
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.capture.member_files import MAX_BYTES, members_from, parse_members
from raft_dissect.values import MemberList
from raft_dissect.wire import sqlite
from raft_dissect.wire.btree import LEAF_TABLE, Btree, values

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import PurePosixPath

    from raft_dissect.wire.btree import Value

LXD_DATABASE, LXD_RAFT_DIRECTORY = "local.db", "global"
MAX_DATABASE_BYTES = 16 * MAX_BYTES


class StoredMembers(NamedTuple):
    """The result of reading a server's member list."""

    path: PurePosixPath
    """The file's path as the server sees it."""
    members: MemberList | None
    """None if the file is unusable. Empty for an LXD or Incus server that is not clustered."""
    problem: str = ""


def stored_members(root: str, directory: PurePosixPath) -> StoredMembers | None:
    """Read the member list for a Raft directory under a process's root directory; None if there is no such file."""
    is_lxd = directory.name == LXD_RAFT_DIRECTORY and os.path.lexists(f"{root}{directory.with_name(LXD_DATABASE)}")
    path = directory.with_name(LXD_DATABASE) if is_lxd else directory / "cluster.yaml"
    try:
        content = _read_regular_file(f"{root}{path}", MAX_DATABASE_BYTES if is_lxd else MAX_BYTES)
        return StoredMembers(path, raft_nodes(content) if is_lxd else parse_members(content))
    except FileNotFoundError:
        return None
    except OSError as error:
        return StoredMembers(path, None, error.strerror or str(error))
    except ValueError as error:
        return StoredMembers(path, None, str(error))


def own_port(root: str, directory: PurePosixPath) -> int | None:
    """Return the port in go-dqlite's `info.yaml`; None if there is none."""
    try:
        found = re.search(
            rb"(?m)^Address: .*:([0-9]{1,5})\W*$", _read_regular_file(f"{root}{directory}/info.yaml", MAX_BYTES)
        )
    except OSError, ValueError:
        return None
    return int(found[1]) if found else None


def _read_regular_file(path: str, limit: int) -> bytes:
    """Read a file after checking its type: a FIFO would block, and opening a device or symlink is unsafe."""
    handle = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise ValueError("not a regular file")
        with open(f"/proc/self/fd/{handle}", "rb") as file:
            content = file.read(limit + 1)
    finally:
        os.close(handle)
    if len(content) > limit:
        raise ValueError(f"larger than {limit >> 20} MiB")
    return content


def raft_nodes(database: bytes) -> MemberList:
    """Parse the table `raft_nodes` of a `local.db`; raises ValueError.

    Its columns are id, address, role and name; the oldest releases lack the last two.
    """
    rows = [
        dict(zip(("id", "address", "role", "name"), (id_, *row[1:]), strict=False))
        for id_, row in _table(database, "raft_nodes")
    ]
    members = members_from(rows) if rows else ()
    return MemberList(tuple(member._replace(name=_name(row)) for member, row in zip(members, rows, strict=True)))


def cluster_address(database: bytes) -> Value:
    """Return the server's own address from a `local.db`; None if it is not set. Raises ValueError."""
    settings = {row[1]: row[2] for _, row in _table(database, "config") if len(row) > 2}
    return settings.get("cluster.https_address") or settings.get("core.https_address")


def _table(database: bytes, name: str) -> Iterator[tuple[int | None, list[Value]]]:
    if not sqlite.is_header(database):
        raise ValueError("not an SQLite database")
    schema = (row for _, row in _rows(database, 1) if row[:2] == ["table", name] and len(row) > 3)
    root = next((row[3] for row in schema), None)
    if not isinstance(root, int):
        raise ValueError(f"no table {name}")
    return _rows(database, root)


def _name(row: dict[str, Value]) -> str | None:
    name = row.get("name")
    return name if isinstance(name, str) and name and name.isprintable() else None


def _rows(database: bytes, root: int) -> Iterator[tuple[int | None, list[Value]]]:
    """The row id and the columns of each row of a table, omitting columns that overflow their page."""
    size, pending, visited = sqlite.page_size(database), [root], set()
    while pending:
        number = pending.pop()
        if number < 1 or number in visited:
            raise ValueError("the database is corrupt")
        visited.add(number)
        page = Btree(database[(number - 1) * size : number * size], number)
        pending += reversed(page.children())
        if page.kind == LEAF_TABLE:
            yield from ((cell.key, list(values(cell.record))) for cell in page.cells())
