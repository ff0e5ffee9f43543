"""Normalize SQL by removing its values, and classify its statements.

Normalization takes linear time. Clients repeat their SQL, verbatim or with different literals, so recent results are
cached.
"""

from __future__ import annotations

import re
from functools import lru_cache

from raft_dissect.clients.sql import Sql, TokenKind, mask_literals, tokenize

MAX_NORMAL = 100_000
"""Maximum characters of a normal form.

A longer one is truncated with `...`. A list of values counts as a single value.
"""
MAX_STATEMENTS = 100_000
"""Maximum statements per SQL text whose kinds are recorded. Each further statement replaces the last recorded one."""
_MAX_CACHED = 4096
"""Maximum characters of a text whose result is cached."""
_REPEATED = re.compile(r"(, ?(?:(?:0|''|\?)(?=,)|\([-0'?, xXNUL]+\)))\1{2,1000}")
"""Matches list items or rows that are equal after masking.

Repetition is bounded, because each iteration uses memory.
"""

_CHANGES = frozenset(("INSERT", "UPDATE", "DELETE", "REPLACE"))
_SCHEMA = frozenset(("CREATE", "DROP", "ALTER", "REINDEX", "ANALYZE", "VACUUM"))
_STORED_PRAGMAS = frozenset(("APPLICATION_ID", "SCHEMA_VERSION", "USER_VERSION"))
_FIRST_WORDS = 3
_BEFORE_CONSTANT = frozenset(("(", ",", "=", "==", "!=", "<", "<=", "<>", ">", ">="))
_MORE = ", ..."
_ROWS = ("(?)", f"(?{_MORE})")


def understand(text: str) -> Sql:
    """Analyze SQL text that contains one or more statements, and that may be truncated or invalid."""
    return _cached_by_text(text) if len(text) <= _MAX_CACHED else _by_shape(text)


def _by_shape(text: str) -> Sql:
    shape = _REPEATED.sub(r"\1\1", mask_literals(text))
    return _cached_by_shape(shape) if len(shape) <= _MAX_CACHED else _analyze(shape)


def _analyze(text: str) -> Sql:
    form, outline = _NormalForm(), _Outline()
    position = 0
    for kind, start, end in tokenize(text):
        if kind is not TokenKind.COMMENT:
            token = "?" if kind is TokenKind.VALUE else text[start:end]
            form.add(token, is_spaced=start > position)
            outline.add(token.upper())
            position = end
    statements = tuple(outline.statements)
    return Sql(form.text(), statements, outline.changes_rows, outline.changes_rows or any(map(_alters, statements)))


_cached_by_text = lru_cache(maxsize=2048)(_by_shape)
_cached_by_shape = lru_cache(maxsize=2048)(_analyze)


def _alters(words: tuple[str, ...]) -> bool:
    """Whether a statement changes the schema or the database header."""
    if words[0] == "PRAGMA":
        return len(words) == _FIRST_WORDS and words[1] in _STORED_PRAGMAS
    return words[0] in _SCHEMA


class _NormalForm:
    """Builds a normal form from tokens, collapsing lists of values as they arrive."""

    def __init__(self) -> None:
        self._tokens: list[str] = []
        self._blanks: list[str] = []  # the whitespace before each token

    def add(self, token: str, *, is_spaced: bool) -> None:
        tokens = self._tokens
        if len(tokens) > MAX_NORMAL:
            return
        blank = " " if is_spaced else ""
        if token == "?" and self._ends_with(_BEFORE_CONSTANT, ("-", "+")):
            blank = self._remove(1)
        elif token.upper() == "NULL" and self._ends_with(_BEFORE_CONSTANT):
            token = "?"
        elif token == ")" and (row := self._open_row()):
            token, blank = f"{''.join(row)})", self._remove(len(row))
        if token == "?" and self._ends_with(("?",)):
            return
        if not self._folds(token):
            tokens.append(token)
            self._blanks.append(blank)

    def text(self) -> str:
        text = "".join(map(str.__add__, self._blanks, self._tokens, strict=False)).strip(" ;")
        return text if len(text) <= MAX_NORMAL else f"{text[: MAX_NORMAL - 3]}..."

    def _folds(self, token: str) -> bool:
        """If `token` is another value or row in a list, collapse it into `, ...`. Return whether it was collapsed."""
        items = ("?",) if token == "?" else _ROWS
        if token not in items:
            return False
        if self._ends_with(items, (",",)):
            self._tokens[-1], self._blanks[-1] = _MORE, ""
        elif self._ends_with(items, (_MORE,), (",",)):
            self._remove(1)
        else:
            return False
        return True

    def _open_row(self) -> list[str] | None:
        """Return the trailing tokens if they are an opening parenthesis followed only by values."""
        return next((row for row in (["(", "?"], ["(", "?", _MORE]) if self._tokens[-len(row) :] == row), None)

    def _ends_with(self, *choices: frozenset[str] | tuple[str, ...]) -> bool:
        last = self._tokens[-len(choices) :]
        return len(last) == len(choices) and all(token in choice for token, choice in zip(last, choices, strict=True))

    def _remove(self, count: int) -> str:
        """Remove the last `count` tokens, and return the whitespace that preceded them."""
        blank = self._blanks[-count]
        del self._tokens[-count:], self._blanks[-count:]
        return blank


class _Outline:
    """Splits tokens into statements. The body of a trigger belongs to its CREATE TRIGGER."""

    def __init__(self) -> None:
        self.statements: list[tuple[str, ...]] = []
        self.changes_rows = False
        self._words: list[str] = []
        self._last = ""
        self._in_trigger = False

    def add(self, token: str) -> None:
        words, last = self._words, self._last
        self._last = token
        if len(words) < _FIRST_WORDS and token != ";":
            words.append(token)
            self._in_trigger = self._in_trigger or (token == "TRIGGER" and words[0] == "CREATE")
            if len(words) == 1:
                del self.statements[MAX_STATEMENTS - 1 :]
                self.statements.append(())
            self.statements[-1] = tuple(words)
        if self._in_trigger:
            self._in_trigger = (last, token) != (";", "END")
        elif token == ";":
            words.clear()
        elif token in _CHANGES and (len(words) == 1 or (words[0] == "WITH" and last == ")")):
            self.changes_rows = True
