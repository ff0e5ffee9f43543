"""Count the rows of a dqlite response without decoding their values."""

from __future__ import annotations

import struct
from functools import lru_cache

from raft_dissect.util import octets
from raft_dissect.wire.client_table import ROWS_ENDS, ROWS_GO_ON, VALUE_TYPES
from raft_dissect.wire.errors import MalformedError

COMPILED = not __file__.endswith(".py")

MAX_COLUMNS = 32767
"""The maximum number of columns in any build of SQLite. A response with more columns is malformed."""
_WORD = 8
_TEXT, _ISO_8601, _BLOB = 3, 10, 4
"""The value types of variable size."""
_unpack_word = struct.Struct("<Q").unpack_from


def rows_in(body: bytes) -> tuple[int, bool]:
    """Return the number of rows in a ROWS response, and whether another response follows.

    Raises MalformedError if the body is inconsistent.
    """
    rows, end = _count(body)
    if end not in ROWS_ENDS:
        raise MalformedError(f"invalid ROWS body of {len(body)} bytes")
    return rows, end == ROWS_GO_ON


def whole_rows_in(body: bytes) -> int:
    """Return the number of complete rows in a truncated ROWS response."""
    return _count(body)[0]


def _count(body: bytes) -> tuple[int, int]:
    """Return the number of complete rows and the word after them, which is the end marker if the body is complete."""
    rows = 0
    end = 0
    try:
        n_columns = _word(body, 0)
        at = _WORD
        for _ in range(n_columns):
            at = _skip_text(body, at)
        head = (n_columns + 2 * _WORD - 1) // (2 * _WORD) * _WORD
        end = _word(body, at)
        while end not in ROWS_ENDS:
            types = column_types(body[at : at + head], n_columns)
            at += head
            for type_ in types:
                if type_ in (_TEXT, _ISO_8601):
                    at = _skip_text(body, at)
                elif type_ == _BLOB:
                    at = _skip_blob(body, at)
                else:
                    at += _WORD
            end = _word(body, at)
            rows += 1
    except (ValueError, IndexError, struct.error):
        pass
    return rows, end


@lru_cache(maxsize=256)
def column_types(head: bytes, n_columns: int) -> tuple[int, ...]:
    """Decode the column types from a row header. Raises ValueError if they are invalid."""
    if n_columns > MAX_COLUMNS:
        raise ValueError("too many columns")
    types = tuple(head[column // 2] >> 4 * (column % 2) & 15 for column in range(n_columns))
    if not types or not VALUE_TYPES.keys() >= set(types):
        raise ValueError("invalid column types")
    return types


def _word(body: bytes, at: int) -> int:
    if COMPILED:
        return octets.u64le(body, at)
    (word,) = _unpack_word(body, at)
    assert isinstance(word, int)
    return word


def _skip_text(body: bytes, at: int) -> int:
    """Return the offset of the word after a NUL-terminated string."""
    if COMPILED:
        while body[at]:
            at += 1
    else:
        at = body.index(0, at)
    return (at | _WORD - 1) + 1


def _skip_blob(body: bytes, at: int) -> int:
    """Return the offset of the word after a size-prefixed blob."""
    size = _word(body, at)
    if size > len(body):
        raise ValueError("a blob exceeds its message")
    return at + _WORD + (size + _WORD - 1) // _WORD * _WORD
