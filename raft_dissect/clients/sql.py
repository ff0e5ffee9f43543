"""The SQL tokenizer, which splits text as SQLite does and decides which tokens may be private.

It runs in linear time and constant memory. The schema is unknown, so a token counts as a name only where SQLite's
grammar cannot read it as a value. An ambiguous token is treated as a value.
"""

from __future__ import annotations

import re
from enum import Enum
from io import StringIO
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from collections.abc import Iterator


class TokenKind(Enum):
    """The class of a token."""

    KEYWORD = "keyword"
    """One of `KEYWORDS`, compared case-insensitively."""
    NAME = "name"
    """An identifier, with its quotes if it has any: a table, column, function, type, PRAGMA and so on."""
    OPERATOR = "operator"
    """An operator or punctuation."""
    VALUE = "value"
    """A token that may be private.

    This covers literals, parameters, double-quoted tokens that may be strings, arguments of a PRAGMA or virtual table,
    and the remainder of a text with broken quoting.
    """
    COMMENT = "comment"
    """A comment, which may be private."""


class Token(NamedTuple):
    """A token, located at `text[start:end]`."""

    kind: TokenKind
    start: int
    end: int

    @property
    def is_private(self) -> bool:
        """Whether the token may contain a value, and must therefore be hidden."""
        return self.kind is TokenKind.VALUE or self.kind is TokenKind.COMMENT


class Sql(NamedTuple):
    """SQL text with its values removed, as built by `normal.understand`."""

    normal: str
    """The text with `?` for each value, `...` for the rest of a list of values, and single spaces between tokens."""
    statements: tuple[tuple[str, ...], ...]
    """The first three tokens of each statement, in upper case.

    They determine the statement's effect on a transaction.
    """
    changes_rows: bool
    """Whether the SQL inserts, updates or deletes rows."""
    writes: bool
    """Whether the SQL needs the write lock, because it changes rows, the schema or the database header."""

    def __repr__(self) -> str:
        return brief(self, "writes", "changes_rows", **counts(self, "statements"))


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


KEYWORDS = _words(
    """ABORT ACTION ADD AFTER ALL ALTER ALWAYS ANALYZE AND AS ASC ATTACH AUTOINCREMENT BEFORE BEGIN BETWEEN BY CASCADE
    CASE CAST CHECK COLLATE COLUMN COMMIT CONFLICT CONSTRAINT CREATE CROSS CURRENT CURRENT_DATE CURRENT_TIME
    CURRENT_TIMESTAMP DATABASE DEFAULT DEFERRABLE DEFERRED DELETE DESC DETACH DISTINCT DO DROP EACH ELSE END ESCAPE
    EXCEPT EXCLUDE EXCLUSIVE EXISTS EXPLAIN FAIL FILTER FIRST FOLLOWING FOR FOREIGN FROM FULL GENERATED GLOB GROUP
    GROUPS HAVING IF IGNORE IMMEDIATE IN INDEX INDEXED INITIALLY INNER INSERT INSTEAD INTERSECT INTO IS ISNULL JOIN KEY
    LAST LEFT LIKE LIMIT MATCH MATERIALIZED NATURAL NO NOT NOTHING NOTNULL NULL NULLS OF OFFSET ON OR ORDER OTHERS OUTER
    OVER PARTITION PLAN PRAGMA PRECEDING PRIMARY QUERY RAISE RANGE RECURSIVE REFERENCES REGEXP REINDEX RELEASE RENAME
    REPLACE RESTRICT RETURNING RIGHT ROLLBACK ROW ROWS SAVEPOINT SELECT SET TABLE TEMP TEMPORARY THEN TIES TO
    TRANSACTION TRIGGER UNBOUNDED UNION UNIQUE UPDATE USING VACUUM VALUES VIEW VIRTUAL WHEN WHERE WINDOW WITH WITHOUT"""
)
"""SQLite's keywords, as `sqlite3_keyword_name()` lists them."""

_LETTER = r"[^\x00-\x23\x25-\x2f\x3a-\x40\x5b-\x5e\x60\x7b-\x7f\xab\u2018-\u201f]"
"""A character of an identifier: alphanumeric, `_`, `$` or non-ASCII.

Typographic quotes are excluded even though SQLite accepts them, because they enclose text that was meant as a string.
"""
_LETTER_OR_COLON = _LETTER.replace(r"\x3a", r"\x3b")
# A doubled quote continues a token. The repeats are possessive, because otherwise each iteration would take memory.
_TOKEN = re.compile(
    rf"""[ \t\n\f\r]*(?:
        (?P<string>[xX]?(?:'[^']*'?)++)
        |(?P<number>0[xX][\da-fA-F_]+|(?:\d[\d_]*(?:\.[\d_]*)?|\.\d[\d_]*)(?:[eE][+-]?\d+)?)(?!{_LETTER}|\.)
        |(?P<parameter>\?\d*|[:@$\#]{_LETTER_OR_COLON}+(?!{_LETTER_OR_COLON}|\())
        |(?P<word>(?![\d$]){_LETTER}+)
        |(?P<comment>--[^\n]*|/\*.*?(?:\*/|\Z))
        |(?P<operator>->>?|\|\||<[<=>]|>[>=]|[=!]=|[-+*/%&|~<>=(),;]|\.(?!\d))
        |(?P<quoted>(?:"[^"]*"?)++)
        |(?P<bracketed>(?:`[^`]*`?)++|\[[^\]]*\])
        |(?P<illegal>[^ \t\n\f\r])
    )""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_QUOTING = re.compile(r"""'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|--[^\n]*|/\*.*?(?:\*/|\Z)|(['"`\[])""", re.DOTALL)
"""Matches the tokens that can contain a quote. The group matches a quote that is never closed."""
_MASKED = re.compile(
    rf"""['"`\[\d/-](?:
        (?<=')[^']*(?P<string>')?
        |(?P<number>(?<=[ (,=<>]\d)\d*(?:\.\d+)?(?!{_LETTER}|\.))
        |(?<=")[^"]*"?|(?<=`)[^`]*`?|(?<=\[)[^\]]*\]?
        |(?P<comment>(?<=-)-[^\n]*|(?<=/)\*.*?(?:\*/|\Z))
    )""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
"""Matches plain literals and comments. It also matches quoted names, so that their content is skipped.

Matching on the first character makes the search fast.
"""
_MASKS = {"string": "''", "number": "0", "comment": "/**/"}
_LONGEST_KEYWORD = max(map(len, KEYWORDS))

_BEFORE_NAME = _words(
    """. ADD AS COLLATE COLUMN CONSTRAINT EXISTS FROM INDEX INTO JOIN RECURSIVE REFERENCES RELEASE RENAME SAVEPOINT
    TABLE TO TRIGGER UPDATE VIEW WITH"""
)
_CONFLICT_ACTIONS = _words("ABORT FAIL IGNORE REPLACE ROLLBACK")
_BEFORE_COLUMN_LIST = _words("INTO KEY REFERENCES TABLE UNIQUE USING VIEW")
"""Keywords that are followed by a list of column names, with at most a table name between them."""
_IN_TABLE_NAME = _words(". AS EXISTS IF NOT")
_AFTER_ASSIGNMENTS = _words("FROM LIMIT ON ORDER RETURNING WHERE")
_AFTER_DEFAULT = _words("CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP DEFERRABLE NOT NULL ON VALUES")
_AFTER_ALIAS = frozenset(("", ",", ")", ";", "FROM"))
_NAME, _STRING, _OTHER = "name", "string", "other"
"""Grammar symbols for tokens other than keywords and operators. Keywords and operators use their upper-case text."""


def tokenize(text: str) -> Iterator[Token]:
    """Yield the tokens of any text, in order. Only ASCII whitespace is skipped between tokens.

    To get offsets in bytes, pass the bytes decoded as Latin-1.

    Where quoting is broken, as in `'O'Brien'`, the content of strings looks like SQL. The rest of the text is then
    returned as a single `VALUE` token. The same happens after a character or number that SQLite rejects.
    """
    context = _Context(text)
    has_open_quote = any(found.lastindex for found in _QUOTING.finditer(text))
    position = 0
    while found := _TOKEN.match(text, position):
        form = found.lastgroup or ""
        start, position = found.start(form), found.end()
        if form == "comment":
            yield Token(TokenKind.COMMENT, start, position)
            continue
        symbol = _symbol(found)
        is_unreliable = has_open_quote and form in ("string", "quoted", "bracketed")
        if form == "illegal" or is_unreliable or context.is_stray(symbol, position):
            yield Token(TokenKind.VALUE, start, len(text))
            return
        kind = context.classify(form, symbol, position)
        context.advance(_STRING if form == "quoted" and kind is TokenKind.VALUE else symbol)
        yield Token(kind, start, position)


def mask_literals(text: str) -> str:
    """Replace plain literals and comments with constants, keeping the token kinds and all public tokens.

    This is much faster than `tokenize`. The result is meant as a cache key, and may still contain private data.
    """
    masked, position = StringIO(), 0  # `re.sub` would hold a list of all pieces
    for found in _MASKED.finditer(text):
        if found.lastgroup:
            masked.write(text[position : found.start()] + _MASKS[found.lastgroup])
            position = found.end()
    masked.write(text[position:])
    return masked.getvalue()


def _symbol(found: re.Match[str]) -> str:
    """Return the grammar symbol of a token."""
    form = found.lastgroup
    if form == "operator":
        return found[form]
    if form == "word" and found.end() - found.start(form) <= _LONGEST_KEYWORD and found[form].isascii():
        word = found[form].upper()
        return word if word in KEYWORDS else _OTHER if word in ("TRUE", "FALSE") else _NAME
    if form in ("word", "quoted", "bracketed"):
        return _NAME
    return _STRING if form == "string" else _OTHER


class _Context:
    """Tracks enough of SQLite's grammar to distinguish names from values."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._last = self._before_last = ""
        self._begin_statement()

    def _begin_statement(self) -> None:
        self._verb = ""
        self._depth = 0
        """Number of open parentheses.

        Each of the clause depths below is -1 while the tokenizer is outside that clause.
        """
        self._columns_depth = self._assignments_depth = self._rows_depth = self._raise_depth = -1
        self._expects_columns = self._is_virtual = self._in_arguments = False

    def is_stray(self, symbol: str, end: int) -> bool:
        """Whether a token is a word that was probably meant to be inside a string."""
        if symbol != _NAME:
            return False
        return self._last == ";" or (self._last == _STRING and self._peek(end) not in _AFTER_ALIAS)

    def classify(self, form: str, symbol: str, end: int) -> TokenKind:
        """Return the kind of the next token, which ends at offset `end`."""
        if symbol in (_STRING, _OTHER):
            return TokenKind.VALUE
        if self._is_argument(symbol):
            return TokenKind.VALUE
        if form == "operator":
            return TokenKind.OPERATOR
        if self._last == "DEFAULT" and symbol not in _AFTER_DEFAULT:
            return TokenKind.VALUE
        if symbol != _NAME:
            return TokenKind.KEYWORD
        is_name = self._must_be_name(end) if form == "quoted" else not self._may_be_string(end)
        return TokenKind.NAME if is_name else TokenKind.VALUE

    def advance(self, symbol: str) -> None:
        """Move past a token."""
        if symbol == ";":
            self._begin_statement()
        elif symbol == "(":
            self._open()
        elif symbol == ")":
            self._close()
        elif symbol in KEYWORDS:
            self._enter_clause(symbol)
        if symbol in ("=", "==") and self._verb == "PRAGMA":
            self._in_arguments = True
        if symbol != _NAME and symbol not in _IN_TABLE_NAME:
            self._expects_columns = symbol in _BEFORE_COLUMN_LIST and self._verb not in ("ATTACH", "VACUUM")
        self._before_last, self._last = self._last, symbol

    def _open(self) -> None:
        self._depth += 1
        if self._verb == "PRAGMA" or self._is_virtual:
            self._in_arguments = True
        elif self._last == "RAISE":
            self._raise_depth = self._depth
        elif self._expects_columns and self._last != "AS":
            self._columns_depth = self._depth

    def _close(self) -> None:
        if self._depth == self._columns_depth:
            self._columns_depth = -1
        if self._depth == self._raise_depth:
            self._raise_depth = -1
        self._depth = max(0, self._depth - 1)
        if self._depth < self._rows_depth - 1:
            self._rows_depth = -1

    def _enter_clause(self, keyword: str) -> None:
        if not self._verb and keyword not in ("EXPLAIN", "QUERY", "PLAN"):
            self._verb = keyword
        if keyword == "SET":
            self._assignments_depth = self._depth
        elif keyword == "VALUES":
            self._rows_depth = self._depth + 1
        elif keyword == "VIRTUAL" and self._last == "CREATE":
            self._is_virtual = True
        elif keyword in _AFTER_ASSIGNMENTS and self._depth == self._assignments_depth:
            self._assignments_depth = -1
        if keyword == "SELECT" or (keyword != "VALUES" and self._depth < self._rows_depth):
            self._rows_depth = -1

    def _is_argument(self, symbol: str) -> bool:
        """Whether a token belongs to the argument of a PRAGMA or a virtual table, which can be any text."""
        if symbol in (";", "(", ")"):
            return False
        if self._in_arguments:
            return True
        return self._verb == "PRAGMA" and self._last not in ("PRAGMA", ".") and symbol not in (".", "=", "==")

    def _may_be_string(self, end: int) -> bool:
        """Whether an identifier without double quotes is in a position where it may be meant as a string."""
        if self._verb in ("ATTACH", "VACUUM"):
            return self._last not in ("AS", "VACUUM")
        if self._last == _STRING or self._depth == self._raise_depth:
            return True
        # A row of VALUES has no columns to refer to, except those of a trigger.
        return self._depth == self._rows_depth and self._last != "." and self._peek(end) not in ("(", ".")

    def _must_be_name(self, end: int) -> bool:
        """Whether a double-quoted token is in a position where no expression is allowed.

        Elsewhere it may be a string.
        """
        last, following = self._last, self._peek(end)
        if self._may_be_string(end) or (last, self._before_last) == ("FROM", "DISTINCT"):
            return False
        if last in _BEFORE_NAME or following in (".", "(") or (last in _CONFLICT_ACTIONS and self._before_last == "OR"):
            return True
        if self._depth == self._columns_depth:
            return last in ("(", ",")
        return self._depth == self._assignments_depth and last in ("SET", ",") and following == "="

    def _peek(self, position: int) -> str:
        found = _TOKEN.match(self._text, position)
        return _symbol(found) if found else ""
