"""What programs read of statements and of groups of them: the keys of JSON, which are the columns of CSV.

Values of statements are content. They are left out unless a user asks for them.
"""

from __future__ import annotations

import csv
import json
from io import StringIO
from math import isfinite
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.report.records import place_record
from raft_dissect.util.escape import cell

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from raft_dissect.clients.groups import Group
    from raft_dissect.clients.statements import Statement
    from raft_dissect.report.tabular.schema import ColumnType
    from raft_dissect.report.times import Clock
    from raft_dissect.wire.client_codec import Value

    Record = dict[str, Any]


class Key(NamedTuple):
    meaning: str
    of: Callable[[Any], Any]
    """Its value, from a statement or a group."""
    type: ColumnType = "text"
    """That of its column in the table of statements."""


STATEMENT: dict[str, Key] = {
    "client": Key("client's address and port", lambda one: str(one.stream.source)),
    "server": Key("server's address and port", lambda one: str(one.stream.destination)),
    "stream": Key("`stream // 2` is Wireshark's `tcp.stream`", lambda one: one.stream.number, "int"),
    "database": Key("database name; null if opened before the capture", lambda one: one.database),
    "statement": Key(
        "SQL with `?` for values; null if prepared before the capture",
        lambda one: one.understood.normal if one.understood is not None else None,
    ),
    "outcome": Key(
        "`done`, `failed`, `interrupted`, or `unanswered` if no response was captured", lambda one: one.outcome
    ),
    "seconds": Key("from the request's first packet to the response's last", lambda one: one.seconds, "float"),
    "rows": Key("rows returned", lambda one: one.rows, "int"),
    "changes": Key("rows inserted, updated or deleted", lambda one: one.changes, "int"),
    "code": Key(
        "SQLite's error code, or dqlite's from 1001",
        lambda one: one.failure.code if one.failure is not None else None,
        "int",
    ),
    "error": Key(
        "error message without values, or the code's meaning if the message may contain one",
        lambda one: one.failure.text if one.failure is not None else None,
    ),
    "transaction": Key(
        "transaction number",
        lambda one: one.transaction.number if one.transaction is not None else None,
        "int",
    ),
    "transaction_seconds": Key(
        "duration of the transaction that this statement ended",
        lambda one: one.transaction.seconds if one.ends_transaction else None,
        "float",
    ),
    "entries": Key(
        "log entries written, if captured; a transaction's entries are counted at its COMMIT",
        lambda one: one.write.entries if one.write is not None else None,
        "int",
    ),
    "bytes": Key("data in these entries", lambda one: one.write.bytes if one.write is not None else None, "int"),
    "execution_seconds": Key(
        "part of `seconds` until the leader sent the entry",
        lambda one: one.waits.execution if one.waits is not None else None,
        "float",
    ),
    "followers_seconds": Key(
        "further time until followers had persisted it",
        lambda one: one.waits.followers if one.waits is not None else None,
        "float",
    ),
    "leader_seconds": Key(
        "further time until the response", lambda one: one.waits.leader if one.waits is not None else None, "float"
    ),
    "locked_by": Key(
        "client whose write lock failed or delayed the statement",
        lambda one: str(one.locked_by.stream.source) if one.locked_by is not None else None,
    ),
    "locked_by_is_certain": Key(
        "whether both clients are known to use the same database",
        lambda one: one.locked_by.is_certain if one.locked_by else None,
        "bool",
    ),
    "locked_by_transaction": Key(
        "the lock holder's transaction; null for a single statement",
        lambda one: one.locked_by.transaction.number if one.locked_by and one.locked_by.transaction else None,
        "int",
    ),
    "locked_seconds": Key(
        "how long the lock had been held",
        lambda one: one.locked_by.seconds(one.ended) if one.locked_by else None,
        "float",
    ),
    "lock_wait_seconds": Key(
        "part of `execution_seconds` queued behind other writers", lambda one: one.lock_wait_seconds, "float"
    ),
    "truncated": Key(
        "whether the request was only partly read, because of the size limit or a gap",
        lambda one: one.request.missing > 0,
        "bool",
    ),
}
"""Behind the packet that began the request: `frame`, `file` where there are several, `time` and `time_ns`."""

VALUES: dict[str, Key] = {
    "text": Key("SQL as sent", lambda one: one.sql),
    "parameters": Key("parameter values", lambda one: list(map(plain, one.parameters))),
    "first_rows": Key("values of the first result rows", lambda one: [list(map(plain, row)) for row in one.first_rows]),
    "message": Key("error message as sent", lambda one: one.failure and one.failure.message),
}
"""What there is with `--values` in addition."""

GROUP: dict[str, Key] = {
    "statement": Key("normalized SQL; null if not captured", lambda one: one.sql),
    "count": Key("number of statements", lambda one: one.count),
    "failures": Key("number of failed statements", lambda one: one.failures),
    "seconds": Key(
        "total time; a COMMIT's time is attributed to its transaction's writes",
        lambda one: round(one.seconds, 9),
    ),
    "slowest_seconds": Key("time of the slowest statement, without its COMMIT", lambda one: one.slowest_seconds),
    "slowest_frame": Key("its first packet", lambda one: one.slowest.frame if one.slowest is not None else None),
    "rows": Key("rows returned", lambda one: one.rows),
    "changes": Key("rows inserted, updated or deleted", lambda one: one.changes),
    "bytes": Key("data replicated", lambda one: one.bytes),
    "errors": Key(
        "list of `{error, count}`, without values",
        lambda one: [{"error": error, "count": count} for error, count in one.errors.items()],
    ),
}


def plain(value: Value) -> Any:
    """A value for JSON. A blob is `{"blob": hex}`, and a float that JSON lacks is like `{"float": "-Infinity"}`."""
    if isinstance(value.value, float) and not isfinite(value.value):
        return {"float": json.dumps(value.value)}
    return {"blob": value.value.hex()} if isinstance(value.value, bytes) else value.value


class ClientRecords:
    """Makes the records of statements; `files` are named in them when there are several."""

    def __init__(self, files: Sequence[str], clock: Clock, *, values: bool = False) -> None:
        self._files = files if len(files) > 1 else ()
        self._clock = clock
        self._keys = tuple({**STATEMENT, **(VALUES if values else {})}.items())

    @property
    def names(self) -> list[str]:
        """The keys of every record, in their order."""
        placed = ("frame", "file", "time", "time_ns") if self._files else ("frame", "time", "time_ns")
        return [*placed, *(name for name, _ in self._keys)]

    def statement(self, statement: Statement) -> Record:
        record = place_record(statement.begun, self._files, self._clock)
        for name, key in self._keys:
            record[name] = key.of(statement)
        return record


def group_record(group: Group) -> Record:
    return {name: key.of(group) for name, key in GROUP.items()}


def csv_line(values: Iterable[object]) -> str:
    """One line of CSV, without its end; lists are JSON in one cell."""
    text = StringIO()
    cells = (json.dumps(value) if isinstance(value, list) else value for value in values)
    csv.writer(text, lineterminator="").writerow(map(cell, cells))
    return text.getvalue()
