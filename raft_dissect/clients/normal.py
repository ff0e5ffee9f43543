"""What a text of SQL says without its values: its normal form, and the kinds of its statements.

It takes linear time whatever the text is. Texts come back again and again, whole or with other values, so the last ones
are remembered.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import NamedTuple

_PARTS = re.compile(
    r"""['"`\[\d?:@$\#/-](?:
        (?P<value>(?<=')[^']*(?:''[^']*)*(?:'|\Z)
            |(?<=\d)(?<![\w$].)(?:[\w.]|(?<=[eE])[+-])*
            |(?<=[?:@$\#])(?<![\w$].)[\w:]*)
        |(?P<name>(?<=")[^"]*(?:""[^"]*)*(?:"|\Z)|(?<=`)[^`]*(?:`|\Z)|(?<=\[)[^\]]*(?:\]|\Z))
        |(?<=-)-[^\n]*
        |(?<=/)\*[^*]*(?:\*(?!/)[^*]*)*(?:\*/|\Z)
    )""",
    re.VERBOSE,
)
"""Values, names in quotes and comments, found by their first character, because searching for that is fast."""
_BLOBS = re.compile(r"\b[xX]\?")
_CONSTANTS = re.compile(r"([(,=<>] ?)(?:[-+] ?\?|(?:NULL|TRUE|FALSE)\b)", re.IGNORECASE)
"""Values that are not one token alone, or that look like names."""
_LISTS = re.compile(r"\?(?: ?, ?\?)+")
_ROWS = re.compile(r"(\(\?(?:, \.\.\.)?\))(?: ?, ?\(\?(?:, \.\.\.)?\))+")

_QUOTED = re.compile(r'"[^"]*(?:""[^"]*)*(?:"|\Z)')
_LAST = re.compile(r"(\w+|\S) ?\Z")
_NEXT = re.compile(r" ?(\w+|\S)")
_NAMED = "FROM|INTO|TABLE|INDEX|REFERENCES|SELECT|DISTINCT|BY|SET"
_LIST_OF = re.compile(rf"\b(?:({_NAMED})|VALUES|WHERE|ON|HAVING|IN|LIMIT|RETURNING|DEFAULT|CHECK)\b", re.IGNORECASE)
_BEFORE_NAMES = frozenset(
    (
        *_NAMED.split("|"),
        *["JOIN", "UPDATE", "VIEW", "TRIGGER", "AS", "EXISTS", "COLUMN", "ADD", "RENAME", "TO", "SAVEPOINT", "RELEASE"],
    )
)
_BEFORE_COMPARED = frozenset(("WHERE", "AND", "OR", "ON", "NOT", "HAVING", "WHEN"))
_COMPARISONS = frozenset(("=", "<", ">", "!", "IS", "IN", "LIKE", "GLOB", "BETWEEN", "NOT"))
_NEAR = 64
"""Characters before a name that are looked at."""

_CHANGES = frozenset(("INSERT", "UPDATE", "DELETE", "REPLACE"))
_SCHEMA = frozenset(("CREATE", "DROP", "ALTER", "REINDEX", "ANALYZE", "VACUUM"))
_LONGEST = 65536
"""Characters of a text that is remembered."""


class Sql(NamedTuple):
    """What a text says without its values."""

    normal: str
    """The text with `?` for each value, `...` for the rest of a list of values, and one blank between tokens."""
    statements: tuple[tuple[str, ...], ...]
    """The first words of each statement, in capitals: enough to tell what it does to a transaction."""
    changes_rows: bool
    """Whether it inserts, updates or deletes."""
    writes: bool
    """Whether it does that, or changes the schema: then nobody else can write to the database meanwhile."""


def understand(text: str) -> Sql:
    """Read a text of one or several statements, or what there is of one."""
    return _remembered(text) if len(text) <= _LONGEST else _understand(text)


def _understand(text: str) -> Sql:
    shape = " ".join(_PARTS.sub(_part, text).split()).strip(" ;")
    has_blobs = "x'" in text or "X'" in text
    return (_remembered_shape if len(shape) <= _LONGEST else _understand_shape)(shape, has_blobs)


def _understand_shape(normal: str, has_blobs: bool) -> Sql:
    """The rest, which is the same for all texts that differ in plain values alone."""
    if '"' in normal:
        normal = _without_quoted_values(normal)
    if has_blobs:
        normal = _BLOBS.sub("?", normal)
    normal = _CONSTANTS.sub(r"\1?", normal)
    normal = _ROWS.sub(r"\1, ...", _LISTS.sub("?, ...", normal))
    statements = tuple(tuple(words) for part in _statements(normal) if (words := part.upper().split(None, 3)[:3]))
    changes = any(words[0] in _CHANGES for words in statements)
    with_changes = any(words[0] == "WITH" for words in statements) and not _CHANGES.isdisjoint(normal.upper().split())
    changes = changes or with_changes
    return Sql(normal, statements, changes, changes or any(words[0] in _SCHEMA for words in statements))


_remembered = lru_cache(maxsize=4096)(_understand)
_remembered_shape = lru_cache(maxsize=4096)(_understand_shape)


def _part(found: re.Match[str]) -> str:
    if found.lastgroup == "name":
        return found[0]
    return "?" if found.lastgroup == "value" else " "


def _statements(normal: str) -> list[str]:
    """The single statements; a trigger, in which there are others, ends the list."""
    parts = normal.split(";")
    for number, part in enumerate(parts):
        if part.upper().split(None, 4)[:1] == ["CREATE"] and "TRIGGER" in part.upper().split(None, 4)[:4]:
            return parts[: number + 1]
    return parts


def _without_quoted_values(text: str) -> str:
    """The text without values in double quotes: SQLite takes such a text for a value where it is no name."""
    parts: list[str] = []
    end, is_list_of_names = 0, False
    for found in _QUOTED.finditer(text):
        between = text[end : found.start()]
        for word in _LIST_OF.finditer(between):
            is_list_of_names = word[1] is not None
        end = found.end()
        before = _LAST.search(text[max(0, found.start() - _NEAR) : found.start()])
        after = _NEXT.match(text, end)
        is_name = _is_name(before[1].upper() if before else "", after[1].upper() if after else "", is_list_of_names)
        parts += (between, found[0] if is_name else "?")
    return "".join((*parts, text[end:]))


def _is_name(before: str, after: str, is_list_of_names: bool) -> bool:
    """Whether a text in double quotes between two tokens must be a name."""
    if "." in (before, after) or before in _BEFORE_NAMES:
        return True
    return is_list_of_names if before in (",", "(") else before in _BEFORE_COMPARED and after in _COMPARISONS


def without_values(message: str) -> str:
    """A message of SQLite without what it quotes from a statement."""
    return re.sub(r"\"[^\n]*\"|'[^\n]*'", '"?"', message)
