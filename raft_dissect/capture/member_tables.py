"""Splits the tabular output of `lxc cluster list` and `incus cluster list` into one row of cells per member.

The formats are table, markdown, compact and csv. The header is optional and may be translated, and Incus can select
and reorder the columns, so columns are also recognized by their content.
"""

from __future__ import annotations

import csv
import io
import re
import unicodedata
from collections import Counter
from itertools import pairwise
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.values.members import MemberRole

    Row = Sequence[str]

DATABASE_ROLES: dict[str, MemberRole] = {
    "database-leader": "voter",
    "database-voter": "voter",  # LXD's later name for "database"
    "database": "voter",
    "database-standby": "standby",
    "database-client": "spare",  # a setting of Incus; the member keeps one of the roles above until it is demoted
}
"""The LXD and Incus roles that are relevant to Raft, in order of precedence. A member with none of them is a spare."""
HOST = r"\[[0-9A-Fa-f:.]+(?:%[\w.-]+)?\]|[\w.-]+"
URL = re.compile(rf"https?://({HOST})(?::(\d{{1,5}}))?/?", re.ASCII | re.IGNORECASE)
_RULE = re.compile(r"[-+|: ]*")
"""A border, or the line below a Markdown header."""
_FREE_TEXT = ("name", "description", "failure domain", "message")
"""The titles of columns whose text can look like a role."""
_MAX_QUOTED = 60
"""Maximum characters of a value in an error message."""
_MAX_LINE = 4096
"""Maximum characters of a line in a table with aligned columns."""


def table_records(text: str) -> list[dict[str, str]]:
    """Return a record with the keys of LXD's JSON for each member; empty if no cell is a URL. Raises ValueError."""
    readings = ([[cell.strip() for cell in row] for row in rows] for rows in _readings(text))
    rows = max(readings, key=_rows_with_url)
    return _records(rows) if _rows_with_url(rows) else []


def _readings(text: str) -> Iterator[Iterable[Row]]:
    """Yield the rows that the text would have in each format."""
    lines = [line for line in text.split("\n") if not _RULE.fullmatch(line)]
    yield _bordered_rows([line for line in lines if "|" in line])
    if not any(re.match(r"\s*(- +)?\w+: ", line) and "://" in line for line in lines):  # YAML is not a table
        yield from (_csv_rows(text, delimiter) for delimiter in ",;\t")
        yield _compact_rows(lines)


def _bordered_rows(lines: Sequence[str]) -> list[Row]:
    """Split the lines of a table or of Markdown at their bars. Neither format escapes a bar inside a cell."""
    whole = (line for line in lines if line.lstrip().startswith("|") and line.rstrip().endswith("|"))
    plain = _on_screen(min(whole, key=lambda line: line.count("|"), default=""))
    bars = [position for position, character in enumerate(plain) if character == "|"]
    rows: list[Row] = []
    for line in lines:
        shown = _on_screen(line)
        is_aligned = bars and all(shown[bar : bar + 1] == "|" for bar in bars)
        rows.append(_cells(shown, [bar + 1 for bar in bars], 1) if is_aligned else line.split("|")[1:-1])
    return rows


def _compact_rows(lines: Sequence[str]) -> list[Row]:
    """Split lines whose cells are aligned on the left, and separated by at least two spaces.

    The columns are those of the lines with a URL. Unlike a shell prompt, the other lines of the table are indented.
    """
    lines = [_on_screen(line) for line in lines if line.startswith(" ") or URL.search(line)]
    filled = {at for line in lines if URL.search(line) for at, character in enumerate(line) if character != " "}
    starts = sorted(at for at in filled if at - 1 not in filled and at - 2 not in filled)
    return [_cells(line, [0, *starts[1:], _MAX_LINE], 0) for line in lines]


def _on_screen(line: str) -> str:
    """Return a line with one character per terminal column. NUL stands for the second half of a wide character."""
    if line.isascii():
        return line[:_MAX_LINE]
    visible = (character for character in line[:_MAX_LINE] if not unicodedata.combining(character))
    return "".join(character + "\0" * (unicodedata.east_asian_width(character) in "WF") for character in visible)


def _cells(shown: str, starts: Sequence[int], separator: int) -> Row:
    """Cut a line before each start, without the `separator` characters that end each cell."""
    return [shown[start : end - separator].replace("\0", "") for start, end in pairwise(starts)]


def _csv_rows(text: str, delimiter: str) -> list[Row]:
    reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=True)
    try:
        return [row for row in reader if len(row) > 1 or "://" in "".join(row)]
    except csv.Error:
        return []


def _rows_with_url(rows: Iterable[Row]) -> int:
    return sum(any(map(URL.fullmatch, row)) for row in rows)


def _records(rows: Sequence[Row]) -> list[dict[str, str]]:
    url = _url_column(rows)
    first = next(number for number, row in enumerate(rows) if len(row) > url and URL.fullmatch(row[url]))
    for row in rows[:first]:
        if any(map(_is_role_cell, row)):  # not a title or a header
            raise ValueError(f"no URL in the row {quoted(','.join(row))}")
    header = next((row for row in reversed(rows[:first]) if len(row) > url and row[url]), [])
    lines = [row for row in rows[first:] if any(row) and row != header]
    titles = [title.lower() for title in header]
    roles = titles.index("roles") if "roles" in titles else _roles_column(lines, url, titles)
    name = titles.index("name") if "name" in titles else _name_column(lines, url, roles)
    body = _join_lines(lines, {url} if name is None else {url, name})
    columns = {"url": url, "roles": roles, "server_name": name}
    records = []
    last = max(url, roles or 0, name or 0)
    for row in body:
        # In the second case, the file may be truncated inside its last cell.
        if len(row) <= last or len(row) == last + 1 < len(body[0]):
            raise ValueError(f"incomplete row {quoted(','.join(row))}")
        records.append({key: row[column] for key, column in columns.items() if column is not None})
    return records


def _url_column(rows: Sequence[Row]) -> int:
    """The column with the most URLs, because a description can be a URL too. A member's own URL has a port."""
    found = ((column, URL.fullmatch(cell)) for row in rows for column, cell in enumerate(row))
    counts = Counter(column for column, match in found if match for _ in range(1 + bool(match[2])))
    return counts.most_common(1)[0][0]


def _join_lines(rows: Sequence[Row], keys: set[int]) -> list[Row]:
    """Join the lines of multi-line cells, which a table prints as rows whose `keys` (name and URL) are empty."""
    joined: list[list[list[str]]] = []
    for row in rows:
        if len(row) > max(keys) and not any(row[key] for key in keys):
            for lines, cell in zip(joined[-1], row, strict=False):
                lines.append(cell)
        else:
            joined.append([[cell] for cell in row])
    return [["\n".join(lines).strip() for lines in row] for row in joined]


def _roles_column(rows: Sequence[Row], url: int, titles: Sequence[str]) -> int | None:
    """The column that holds the most database roles. By default it follows the URL column."""
    excluded = {column for column, title in enumerate(titles) if title in _FREE_TEXT}
    cells = ((column, cell) for row in rows for column, cell in enumerate(row) if column not in excluded)
    counts = Counter(column for column, cell in cells if _is_role_cell(cell))
    return max(counts, key=lambda column: (counts[column], column == url + 1, column != url - 1), default=None)


def _name_column(rows: Sequence[Row], url: int, roles: int | None) -> int | None:
    """The column before the URL, if it can hold names."""
    if not url or roles == url - 1:
        return None
    names = [row[url - 1] for row in rows if len(row) > url and row[url]]
    are_names = len(set(names)) == len(names) and all(len(name.split()) == 1 for name in names)
    return url - 1 if are_names else None


def _is_role_cell(cell: str) -> bool:
    return cell.islower() and not DATABASE_ROLES.keys().isdisjoint(split_roles(cell))


def split_roles(cell: str) -> list[str]:
    """Return the roles in a cell, in lower case."""
    return [role.strip() for role in re.split(r"[,;\n]", cell.lower())]


def quoted(value: object) -> str:
    """Quote a value for an error message, shortened and with its control characters escaped."""
    text = str(value)
    return repr(text if len(text) <= _MAX_QUOTED else f"{text[:_MAX_QUOTED]}...")
