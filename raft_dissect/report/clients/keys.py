"""The JSON keys and CSV columns of statements and statement groups.

Values in statements are private content, and are omitted without `--values`.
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
    """Extracts the value from a statement or a group."""
    type: ColumnType = "text"
    """Column type in the typed table of statements."""


STATEMENT: dict[str, Key] = {
    "client": Key("client's address and port", lambda item: str(item.stream.source)),
    "server": Key("server's address and port", lambda item: str(item.stream.destination)),
    "stream": Key("`stream // 2` is Wireshark's `tcp.stream`", lambda item: item.stream.number, "int"),
    "database": Key("database name; null if opened before the capture", lambda item: item.database),
    "statement": Key(
        "SQL with `?` for values; null if prepared before the capture",
        lambda item: item.understood.normal if item.understood is not None else None,
    ),
    "outcome": Key(
        "`done`, `failed`, `interrupted`, or `unanswered` if no response was captured", lambda item: item.outcome
    ),
    "seconds": Key("from the request's first packet to the response's last", lambda item: item.seconds, "float"),
    "rows": Key("rows returned", lambda item: item.rows, "int"),
    "changes": Key("rows inserted, updated or deleted", lambda item: item.changes, "int"),
    "code": Key(
        "SQLite's error code, or dqlite's from 1001",
        lambda item: item.failure.code if item.failure is not None else None,
        "int",
    ),
    "error": Key(
        "error message without values, or the code's meaning if the message may contain one",
        lambda item: item.failure.text if item.failure is not None else None,
    ),
    "transaction": Key(
        "transaction number",
        lambda item: item.transaction.number if item.transaction is not None else None,
        "int",
    ),
    "transaction_seconds": Key(
        "duration of the transaction that this statement ended",
        lambda item: item.transaction.seconds if item.ends_transaction else None,
        "float",
    ),
    "entries": Key(
        "log entries written, if captured; a transaction's entries are counted at its COMMIT",
        lambda item: item.write.entries if item.write is not None else None,
        "int",
    ),
    "bytes": Key("data in these entries", lambda item: item.write.bytes if item.write is not None else None, "int"),
    "execution_seconds": Key(
        "part of `seconds` until the leader sent the entry",
        lambda item: item.waits.execution if item.waits is not None else None,
        "float",
    ),
    "followers_seconds": Key(
        "further time until followers had persisted it",
        lambda item: item.waits.followers if item.waits is not None else None,
        "float",
    ),
    "leader_seconds": Key(
        "further time until the response", lambda item: item.waits.leader if item.waits is not None else None, "float"
    ),
    "locked_by": Key(
        "client whose write lock failed or delayed the statement",
        lambda item: str(item.locked_by.stream.source) if item.locked_by is not None else None,
    ),
    "locked_by_is_certain": Key(
        "whether both clients are known to use the same database",
        lambda item: item.locked_by.is_certain if item.locked_by else None,
        "bool",
    ),
    "locked_by_transaction": Key(
        "the lock holder's transaction; null for a single statement",
        lambda item: item.locked_by.transaction.number if item.locked_by and item.locked_by.transaction else None,
        "int",
    ),
    "locked_seconds": Key(
        "how long the lock had been held",
        lambda item: item.locked_by.seconds(item.ended) if item.locked_by else None,
        "float",
    ),
    "lock_wait_seconds": Key(
        "part of `execution_seconds` queued behind other writers", lambda item: item.lock_wait_seconds, "float"
    ),
    "truncated": Key(
        "whether the request was only partly read, because of the size limit or a gap",
        lambda item: item.request.missing > 0,
        "bool",
    ),
}
"""The keys of a statement.

They come after the keys that locate its first packet: `frame`, `file` (if there are several files), `time` and
`time_ns`.
"""

VALUES: dict[str, Key] = {
    "text": Key("SQL as sent", lambda item: item.sql),
    "parameters": Key("parameter values", lambda item: list(map(plain, item.parameters))),
    "first_rows": Key(
        "values of the first result rows", lambda item: [list(map(plain, row)) for row in item.first_rows]
    ),
    "message": Key("error message as sent", lambda item: item.failure and item.failure.message),
}
"""The keys that `--values` adds."""

GROUP: dict[str, Key] = {
    "statement": Key("normalized SQL; null if not captured", lambda item: item.sql),
    "count": Key("number of statements", lambda item: item.count),
    "failures": Key("number of failed statements", lambda item: item.failures),
    "seconds": Key(
        "total time; a COMMIT's time is attributed to its transaction's writes",
        lambda item: round(item.seconds, 9),
    ),
    "slowest_seconds": Key("time of the slowest statement, without its COMMIT", lambda item: item.slowest_seconds),
    "slowest_frame": Key("its first packet", lambda item: item.slowest.frame if item.slowest is not None else None),
    "rows": Key("rows returned", lambda item: item.rows),
    "changes": Key("rows inserted, updated or deleted", lambda item: item.changes),
    "bytes": Key("data replicated", lambda item: item.bytes),
    "errors": Key(
        "list of `{error, count}`, without values",
        lambda item: [{"error": error, "count": count} for error, count in item.errors.items()],
    ),
}


def plain(value: Value) -> Any:
    """Convert a value for JSON.

    A blob becomes `{"blob": hex}`, and a non-finite float becomes an object such as `{"float": "-Infinity"}`.
    """
    if isinstance(value.value, float) and not isfinite(value.value):
        return {"float": json.dumps(value.value)}
    return {"blob": value.value.hex()} if isinstance(value.value, bytes) else value.value


class ClientRecords:
    """Builds the records of statements. A record includes its file name if there are several `files`."""

    def __init__(self, files: Sequence[str], clock: Clock, *, values: bool = False) -> None:
        self._files = files if len(files) > 1 else ()
        self._clock = clock
        self._keys = tuple({**STATEMENT, **(VALUES if values else {})}.items())

    @property
    def names(self) -> list[str]:
        """The keys of every record, in order."""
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
    """Return one line of CSV, without a newline. A list becomes JSON in one cell."""
    text = StringIO()
    cells = (json.dumps(value) if isinstance(value, list) else value for value in values)
    csv.writer(text, lineterminator="").writerow(map(cell, cells))
    return text.getvalue()
