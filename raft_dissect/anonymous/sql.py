"""Rebuild SQL from its tokens: keywords and operators are kept, names get pseudonyms, and the rest becomes filler."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients.sql import TokenKind, tokenize

if TYPE_CHECKING:
    from raft_dissect.anonymous.identifiers import Identifiers

_BUILT_IN_NAMES = frozenset(b"BLOB DATETIME INTEGER REAL ROWID TEXT".split())
_FUNCTIONS = frozenset(
    b"""ABS AVG CHANGES COALESCE COUNT DATE DATETIME GROUP_CONCAT HEX IFNULL INSTR JULIANDAY LAST_INSERT_ROWID LENGTH
    LOWER MAX MIN NULLIF PRINTF QUOTE RANDOM RANDOMBLOB ROUND STRFTIME SUBSTR SUM TIME TOTAL TRIM TYPEOF UNIXEPOCH UPPER
    ZEROBLOB""".split()
)
"""Built-in functions. Unless a parenthesis follows, these words are treated as ordinary names."""
_QUOTES = b'"`['
_PARAMETERS = b"?:@$#"


def statement(text: bytes, identifiers: Identifiers) -> bytes:
    """Return anonymized SQL of the same length and structure. Comments are replaced with spaces."""
    out = bytearray(b" " * len(text))
    for kind, start, end in tokenize(text.decode("latin-1")):
        token = text[start:end]
        if kind in (TokenKind.KEYWORD, TokenKind.OPERATOR):
            out[start:end] = token
        elif kind is TokenKind.NAME:
            out[start:end] = _name(token, identifiers, is_called=text.startswith(b"(", end))
        elif kind is TokenKind.VALUE:
            out[start:end] = _value(token)
    return bytes(out)


def _name(token: bytes, identifiers: Identifiers, *, is_called: bool) -> bytes:
    if token[0] in _QUOTES and len(token) > 1:
        return token[:1] + identifiers.pseudonym(token[1:-1]) + (b"]" if token.startswith(b"[") else token[:1])
    is_built_in = token in _BUILT_IN_NAMES or (is_called and token.upper() in _FUNCTIONS)
    return token if is_built_in else identifiers.pseudonym(token)


def _value(token: bytes) -> bytes:
    if token[0] in _PARAMETERS:
        return b"?".ljust(len(token), b"1")
    if token[:1].isdigit() or len(token) == 1:
        return b"1" * len(token)
    return b"'" + b"x" * (len(token) - 2) + b"'"
