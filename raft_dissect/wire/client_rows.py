"""The rows of a response of dqlite, counted without decoding their values."""

from __future__ import annotations

import struct
from functools import lru_cache

from raft_dissect.util import octets
from raft_dissect.wire.client_table import ROWS_ENDS, ROWS_GO_ON, VALUE_TYPES
from raft_dissect.wire.errors import MalformedError

COMPILED = not __file__.endswith(".py")

MAX_COLUMNS = 32767
"""Columns of a row, which is the most that any build of SQLite allows; a response with more is malformed."""
_WORD = 8
_TEXT, _ISO_8601, _BLOB = 3, 10, 4
"""The types of values that are of variable size."""
_unpack_word = struct.Struct("<Q").unpack_from


def rows_in(body: bytes) -> tuple[int, bool]:
    """How many rows a ROWS response has, and whether another response follows.

    Raises MalformedError when the body contradicts itself.
    """
    rows, end = _count(body)
    if end not in ROWS_ENDS:
        raise MalformedError(f"{len(body)} bytes are no rows")
    return rows, end == ROWS_GO_ON


def whole_rows_in(body: bytes) -> int:
    """How many rows the beginning of a ROWS response has, not counting the one in which it ends."""
    return _count(body)[0]


def _count(body: bytes) -> tuple[int, int]:
    """The number of whole rows, and the last word that was read after one: their end mark if the body is whole."""
    rows = 0
    end = 0
    try:
        n_columns = _word(body, 0)
        at = _WORD
        for _ in range(n_columns):
            at = _behind_text(body, at)
        head = (n_columns + 2 * _WORD - 1) // (2 * _WORD) * _WORD
        end = _word(body, at)
        while end not in ROWS_ENDS:
            types = column_types(body[at : at + head], n_columns)
            at += head
            for type_ in types:
                if type_ in (_TEXT, _ISO_8601):
                    at = _behind_text(body, at)
                elif type_ == _BLOB:
                    at = _behind_blob(body, at)
                else:
                    at += _WORD
            end = _word(body, at)
            rows += 1
    except (ValueError, IndexError, struct.error):
        pass
    return rows, end


@lru_cache(maxsize=256)
def column_types(head: bytes, n_columns: int) -> tuple[int, ...]:
    """The type of each column of a row, from the words before its values; raises ValueError when these are none."""
    if n_columns > MAX_COLUMNS:
        raise ValueError("too many columns")
    types = tuple(head[column // 2] >> 4 * (column % 2) & 15 for column in range(n_columns))
    if not types or not VALUE_TYPES.keys() >= set(types):
        raise ValueError("no types of columns")
    return types


def _word(body: bytes, at: int) -> int:
    if COMPILED:
        return octets.u64le(body, at)
    (word,) = _unpack_word(body, at)
    assert isinstance(word, int)
    return word


def _behind_text(body: bytes, at: int) -> int:
    """Where the word after a text begins, which ends with a NUL."""
    if COMPILED:
        while body[at]:
            at += 1
    else:
        at = body.index(0, at)
    return (at | _WORD - 1) + 1


def _behind_blob(body: bytes, at: int) -> int:
    """Where the word after a blob begins, which has its size before it."""
    size = _word(body, at)
    if size > len(body):
        raise ValueError("a blob ends behind its message")
    return at + _WORD + (size + _WORD - 1) // _WORD * _WORD
