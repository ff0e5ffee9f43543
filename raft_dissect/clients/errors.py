"""Redact private values from the error messages of SQLite and dqlite.

A message can contain any value, quoted or not: RAISE() supplies the whole text, and a failed CHECK is named after its
expression. Therefore only messages on an allow-list are shown, and their variable parts are checked.
"""

from __future__ import annotations

import re
from functools import cache

from raft_dissect.clients.sql import TokenKind, tokenize
from raft_dissect.wire.client_table import CONSTRAINT_TRIGGER, FAILURES, primary_code

MAX_MESSAGE = 1000
"""Maximum characters examined, half from each end. The middle of a longer message is always user input."""

_MEANINGS = {
    1: "SQL logic error",
    2: "internal error",
    3: "access permission denied",
    4: "query aborted",
    5: "database is locked",
    6: "database table is locked",
    7: "out of memory",
    8: "attempt to write a readonly database",
    9: "interrupted",
    10: "disk I/O error",
    11: "database disk image is malformed",
    12: "unknown operation",
    13: "database or disk is full",
    14: "unable to open database file",
    15: "locking protocol",
    17: "database schema has changed",
    18: "string or blob too big",
    19: "constraint failed",
    20: "datatype mismatch",
    21: "bad parameter or other API misuse",
    23: "authorization denied",
    25: "column index out of range",
    26: "file is not a database",
    100: "another row available",
    101: "no more rows available",
}
"""The descriptions of SQLite's primary result codes (sqlite.org/rescode.html), which are also its default messages."""

_OF_DQLITE = """a configuration change is already in progress
a database for this connection is already open
bad format version
barrier error
bind parameters
changing page size is not supported
checkpoint in progress
database does not exists
empty statement
failed to dump database
failed to dump main database file
failed to dump wal file
failed to dump WAL file
failed to open database
finalize statement
leader exec failed
leadership lost
no database opened
no statement with the given id
nonempty statement tail
not leader
PRAGMA delete_database must be run in a write transaction. Use BEGIN IMMEDIATE to start one.
PRAGMA delete_database must be the only statement run in the transaction.
rows yielded when none expected for EXEC request
server address already in use
server has lost leadership
server ID already in use
server ID is not valid
server is not the leader
stmt registry add failed
unrecognized request type
unrecognized schema version"""
_OF_SQLITE = """abort due to ROLLBACK
aggregate functions are not allowed in the GROUP BY clause
all VALUES must have the same number of terms
AUTOINCREMENT is only allowed on an INTEGER PRIMARY KEY
AUTOINCREMENT not allowed on WITHOUT ROWID tables
Cannot add a column with non-constant default
Cannot add a NOT NULL column with default value NULL
Cannot add a PRIMARY KEY column
Cannot add a REFERENCES column with non-NULL default value
Cannot add a UNIQUE column
cannot commit - no transaction is active
cannot commit transaction - SQL statements in progress
cannot open savepoint - SQL statements in progress
cannot release savepoint - SQL statements in progress
cannot rollback - no transaction is active
cannot start a transaction within a transaction
cannot VACUUM - SQL statements in progress
cannot VACUUM from within a transaction
ESCAPE expression must be a single character
FOREIGN KEY constraint failed
HAVING clause on a non-aggregate query
incomplete input
integer overflow
JSON cannot hold BLOB values
json_object() labels must be TEXT
json_object() requires an even number of arguments
LIKE or GLOB pattern too complex
malformed JSON
no tables specified
not an error
not authorized
ON CONFLICT clause does not match any PRIMARY KEY or UNIQUE constraint
parameters are not allowed in views
parser stack overflow
RAISE() may only be used within a trigger-program
row value misused
Safety level may not be changed inside a transaction
statement too long
too many columns in result set
too many levels of trigger recursion
too many SQL variables
too many terms in compound SELECT
unknown error
unterminated string"""
_FIXED = frozenset((*_OF_DQLITE.splitlines(), *_OF_SQLITE.splitlines(), *_MEANINGS.values(), *FAILURES.values()))
"""Messages without variable parts."""

_TEMPLATES = """{count} columns assigned {count} values
{count} values for {count} columns
ambiguous column name: {name}
bad JSON path: {value}
cannot modify {name} because it is a view
cannot store {schema} value in {schema} column {schema}
CHECK constraint failed: {value}
database table is locked: {schema}
duplicate column name: {name}
Expression tree is too large (maximum depth {count})
foreign key mismatch - "{schema}" referencing "{schema}"
fts5: syntax error near "{value}"
hex literal too big: {value}
index {name} already exists
JSON path error near {value}
malformed database schema {value}
malformed MATCH expression: {value}
misuse of aggregate function {name}()
misuse of aggregate: {name}()
near "{value}": syntax error
no such collation sequence: {name}
no such column: {name}
no such database: {name}
no such function: {name}
no such index: {name}
no such module: {name}
no such savepoint: {name}
no such table: {name}
no such trigger: {name}
no such view: {name}
NOT NULL constraint failed: {schema}
sub-select returns {count} columns - expected {count}
table {name} already exists
table {name} has {count} columns but {count} values were supplied
table {name} has no column named {name}
table {name} may not be modified
there is already an index named {name}
there is already another table or index with this name: {name}
too many attached databases - max {count}
trigger {name} already exists
unable to open database: {value}
UNIQUE constraint failed: index '{schema}'
UNIQUE constraint failed: {schema}
unknown database {name}
unrecognized token: "{value}"
unsupported encoding: {value}
view {name} already exists
wrong number of arguments to function {name}()"""
"""Templates of the SQLite messages that have variable parts.

A `count` or a name from the `schema` is always shown, and a `value` is never shown. A `name` comes from the statement,
where it may have been meant as a string, so it is shown only if it also appears in the statement's normal form.
"""
_PART = re.compile(r"\{(\w+)\}")
_SCHEMA_NAMES = re.compile(r"[\w$]+(?:(?:\.|, )[\w$]+)*")


def without_values(code: int, message: str, normal: str | None) -> str:
    """Return an error message with each possible value replaced by `?`.

    An unrecognized message is replaced by the description of its code. `normal` is the normal form of the statement
    that failed, or None if the statement was not captured.
    """
    if message in _FIXED:
        return message
    if not message:
        return _meaning(code)
    if code == CONSTRAINT_TRIGGER:
        return "constraint failed in a trigger (message hidden)"
    if len(message) > MAX_MESSAGE:
        message = f"{message[: MAX_MESSAGE // 2]}\0{message[-MAX_MESSAGE // 2 :]}"
    for template, pattern in _patterns():
        if found := pattern.fullmatch(message):
            return _filled(template, found.groups(), normal or "")
    return f"{_meaning(code)} (message hidden)"


def masked(message: bytes) -> bytes:
    """Return a message of the same length, with its variable parts masked by `x`.

    Unrecognized messages are fully masked.
    """
    text = message.decode("latin-1")
    if text in _FIXED:
        return message
    for template, pattern in _patterns():
        # Matching several variable parts takes more than linear time.
        if (len(text) <= MAX_MESSAGE or pattern.groups == 1) and (found := pattern.fullmatch(text)):
            return _PART.sub("{}", template).format(*("x" * len(part) for part in found.groups())).encode()
    return b"x" * len(message)


def _meaning(code: int) -> str:
    return _MEANINGS.get(primary_code(code)) or FAILURES.get(code, f"code {code}")


@cache
def _patterns() -> list[tuple[str, re.Pattern[str]]]:
    return [(template, _pattern(template)) for template in _TEMPLATES.splitlines()]


def _pattern(template: str) -> re.Pattern[str]:
    literals, kinds = _PART.split(template)[::2], _PART.findall(template)
    groups = [r"(\d{1,6})" if kind == "count" else "(.*)" for kind in kinds]
    return re.compile("".join(map(str.__add__, map(re.escape, literals), (*groups, ""), strict=False)), re.DOTALL)


def _filled(template: str, parts: tuple[str, ...], normal: str) -> str:
    """Fill a template with the variable parts that are safe to show, and `?` for the others."""
    kinds = _PART.findall(template)
    names = _names(normal) if "name" in kinds else set()
    shown = [part if _is_safe(kind, part, names) else "?" for kind, part in zip(kinds, parts, strict=True)]
    return _PART.sub("{}", template).format(*shown)


def _is_safe(kind: str, part: str, names: set[str]) -> bool:
    if kind == "name":
        return names.issuperset(part.strip('"`[]').lower().split("."))
    return kind == "count" or (kind == "schema" and _SCHEMA_NAMES.fullmatch(part) is not None)


def _names(normal: str) -> set[str]:
    """Return the words of a normal form, unquoted and in lower case, plus the names of SQLite's schemas."""
    words = (normal[start:end] for kind, start, end in tokenize(normal) if kind in (TokenKind.NAME, TokenKind.KEYWORD))
    return {"main", "temp", *(word.strip('"`[]').lower() for word in words)}
