"""What dqlite's clients say, without what is private: other names in their SQL, and no values."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from raft_dissect.wire import MalformedError
from raft_dissect.wire.client_codec import HEAD, Value, encode_request, encode_response
from raft_dissect.wire.client_table import FAILURES

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.anonymous.pseudonyms import Names, Words
    from raft_dissect.values.clients import ClientMessage

_ERRORS = "surrogateescape"
_TOKENS = re.compile(rb"'(?:[^']|'')*'?|[0-9][\w.]*|[\w\x80-\xff]+", re.ASCII)
"""Values in quotes, numbers, and words."""
_KEYWORDS = frozenset(
    b"""ABORT ACTION ADD AFTER ALL ALTER ALWAYS ANALYZE AND AS ASC ATTACH AUTOINCREMENT BEFORE BEGIN BETWEEN BLOB BY
    CASCADE CASE CAST CHECK COLLATE COLUMN COMMIT CONFLICT CONSTRAINT CREATE CROSS CURRENT CURRENT_DATE
    CURRENT_TIME CURRENT_TIMESTAMP DATABASE DATETIME DEFAULT DEFERRABLE DEFERRED DELETE DESC DETACH DISTINCT DO
    DROP EACH ELSE END ESCAPE EXCEPT EXCLUDE EXCLUSIVE EXISTS EXPLAIN FAIL FALSE FILTER FIRST FOLLOWING FOR
    FOREIGN FROM FULL GENERATED GLOB GROUP GROUPS HAVING IF IGNORE IMMEDIATE IN INDEX INDEXED INITIALLY INNER
    INSERT INSTEAD INTEGER INTERSECT INTO IS ISNULL JOIN KEY LAST LEFT LIKE LIMIT MATCH MATERIALIZED NATURAL NO
    NOT NOTHING NOTNULL NULL NULLS OF OFFSET ON OR ORDER OTHERS OUTER OVER PARTITION PLAN PRAGMA PRECEDING
    PRIMARY QUERY RAISE RANGE REAL RECURSIVE REFERENCES REGEXP REINDEX RELEASE RENAME REPLACE RESTRICT RETURNING
    RIGHT ROLLBACK ROW ROWS SAVEPOINT SELECT SET TABLE TEMP TEMPORARY TEXT THEN TIES TO TRANSACTION TRIGGER TRUE
    UNBOUNDED UNION UNIQUE UPDATE USING VACUUM VALUES VIEW VIRTUAL WHEN WHERE WINDOW WITH WITHOUT""".split()
)
"""Words of SQLite (sqlite.org/lang_keywords.html) and its types, which are nobody's names."""
_FUNCTIONS = frozenset(
    b"""ABS AVG CHANGES COALESCE COUNT DATE DATETIME GROUP_CONCAT HEX IFNULL INSTR JULIANDAY LAST_INSERT_ROWID LENGTH
    LOWER MAX MIN NULLIF PRINTF QUOTE RANDOM RANDOMBLOB ROUND STRFTIME SUBSTR SUM TIME TOTAL TRIM TYPEOF UNIXEPOCH UPPER
    ZEROBLOB""".split()
)
"""Its functions, which are words like others where no parenthesis follows."""
_NAMES = ("filename", "column", "columns")
_COUNTED = 8


def message(told: ClientMessage, words: Words, names: Names) -> bytes:
    """A request or response, as long as before; of what cannot be read only the head is left."""
    try:
        fields = {name: _replaced(name, value, words, names) for name, value in told.fields.items()}
        encode = encode_request if told.is_request else encode_response
        written = encode(told.type, fields, schema=told.schema)
    except (MalformedError, KeyError):
        written = b""
    if len(written) == HEAD.size + len(told.body) and not told.missing:
        return written
    return HEAD.pack((len(told.body) + told.missing) // _COUNTED, told.type, told.schema, 0)


def sql(text: bytes, words: Words) -> bytes:
    """A statement with other names and values, which reads like the old one and is as long."""
    return _TOKENS.sub(lambda found: _token(found[0], text[found.end() : found.end() + 1], words.other), text)


def _token(token: bytes, follows: bytes, other: Callable[[bytes], bytes]) -> bytes:
    if token.startswith(b"'"):
        end = b"'" if len(token) > 1 and token.endswith(b"'") else b""
        return b"'" + b"x" * (len(token) - 1 - len(end)) + end
    if token[:1].isdigit():
        return b"1" * len(token)
    known = token.upper() in (_KEYWORDS | _FUNCTIONS if follows == b"(" else _KEYWORDS)
    return token if known else other(token)


def _replaced(name: str, value: Any, words: Words, names: Names) -> Any:
    """A field with other content; numbers that are no values of somebody's rows stay."""
    if isinstance(value, Value):
        return value._replace(value=_blank(value.value))
    if isinstance(value, tuple):
        return tuple(_replaced(name, item, words, names) for item in value)
    if isinstance(value, dict):
        return {key: _replaced(key, item, words, names) for key, item in value.items()}
    if isinstance(value, bytes):
        return bytes(len(value))
    if not isinstance(value, str) or value in FAILURES.values():
        return value
    if name == "address":
        return names.advertised(value) if value else value
    text = value.encode("utf-8", _ERRORS)
    new = sql(text, words) if name == "sql" else words.other(text) if name in _NAMES else b"x" * len(text)
    return new.decode("ascii")


def _blank(value: float | str | bytes | None) -> float | str | bytes | None:
    """A value of the same type and length that says nothing."""
    if isinstance(value, str):
        return "x" * len(value.encode("utf-8", _ERRORS))
    if isinstance(value, bytes):
        return bytes(len(value))
    return None if value is None else type(value)(0)
