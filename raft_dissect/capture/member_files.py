"""Reads the `--members` file: go-dqlite's cluster.yaml, or the output of `lxc cluster list` or `incus cluster list`.

The format is detected from the content. JSON, YAML, CSV and tables are all converted to records that use the keys of
the JSON format.
"""

from __future__ import annotations

import codecs
import csv
import io
import json
import os
import re
from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import CaptureError
from raft_dissect.util import flat_yaml
from raft_dissect.values import Member, MemberList
from raft_dissect.wire.client_table import ROLES

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from raft_dissect.values.members import MemberRole

    Record = Mapping[str, object]
    Row = Sequence[str]

MAX_BYTES = 1024 * 1024
_EXPECTED = (
    "expected go-dqlite's cluster.yaml, or the output of `lxc cluster list` or `incus cluster list` "
    "(table, csv, json or yaml)"
)
_DATABASE_ROLES: dict[str, MemberRole] = {
    "database-leader": "voter",
    "database-voter": "voter",  # LXD's later name for "database"
    "database": "voter",
    "database-standby": "standby",
    "database-client": "spare",  # a setting of Incus; the member keeps one of the roles above until it is demoted
}
"""The LXD and Incus roles that are relevant to Raft, in order of precedence. A member with none of them is a spare."""
_DQLITE_ROLES = {str(number): role for number, role in ROLES.items()}
_DEFAULT_PORT = "8443"
"""The default port of LXD and Incus."""
_HOST = r"\[[0-9A-Fa-f:.]+(?:%[\w.-]+)?\]|[\w.-]+"
_ADDRESS = re.compile(rf"(?:{_HOST}):\d{{1,5}}", re.ASCII)
_URL = re.compile(rf"https?://({_HOST})(?::(\d{{1,5}}))?/?", re.ASCII | re.IGNORECASE)
_YAML_ITEM = re.compile(r"^ *- +\w+:(?: |$)", re.MULTILINE)
_DECORATION = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|^```\w*$", re.MULTILINE)
"""Terminal escape sequences and Markdown fences, which copied output often contains."""
_MAX_QUOTED = 60
"""Maximum characters of a value in an error message."""


def read_members(path: str | os.PathLike[str]) -> MemberList:
    """Read a list of cluster members from a file of at most `MAX_BYTES`.

    Raises CaptureError if the file cannot be read, or is not a consistent member list.
    """
    name = os.fspath(path)
    try:
        with open(name, "rb") as file:
            content = file.read(MAX_BYTES + 1)
        if len(content) > MAX_BYTES:
            raise CaptureError(name, f"too large for a member list (more than 1 MiB); {_EXPECTED}")
        return parse_members(content)
    except OSError as error:
        raise CaptureError(name, f"cannot read the member list: {error.strerror or error}") from None
    except ValueError as error:
        raise CaptureError(name, f"invalid member list: {error}") from None


def parse_members(content: bytes) -> MemberList:
    """Parse the content of a member list; raises ValueError."""
    return MemberList(members_from(_records(_decode(content))))


def _decode(content: bytes) -> str:
    """Decode a text file in the encodings that editors, spreadsheets and PowerShell use."""
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    elif 0 in content[:2]:
        encoding = "utf-16-le" if content[0] else "utf-16-be"
    else:
        encoding = "utf-8-sig"
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError:
        text = content.decode("cp1252", "replace")
    text = re.sub(r"\r+\n?", "\n", text).replace("\N{NO-BREAK SPACE}", " ")
    return _DECORATION.sub("", text)


def _records(text: str) -> Sequence[Record]:
    if re.match(r'\s*(\[\s*[{\]"]|\{)', text):
        return _json_records(text)
    if rows := _table_rows(text) or _csv_rows(text):
        return _row_records(rows)
    if _YAML_ITEM.search(text):
        return flat_yaml.load(text)
    return []


def _json_records(text: str) -> Sequence[Record]:
    try:
        document = json.loads(text)
    except json.JSONDecodeError as error:
        raise ValueError(f"line {error.lineno}, column {error.colno}: malformed JSON ({error.msg})") from None
    except (RecursionError, ValueError):
        raise ValueError(_EXPECTED) from None
    if isinstance(document, dict):
        document = document.get("metadata")  # the envelope of the REST API
    if not isinstance(document, list) or not all(isinstance(item, dict) for item in document):
        raise ValueError(f"the JSON is not an array of members; {_EXPECTED}")
    return document


def _table_rows(text: str) -> list[Row]:
    """The rows of a table with borders; empty unless some cell contains a URL."""
    return _with_url(line.split("|")[1:-1] for line in text.split("\n") if "|" in line)


def _csv_rows(text: str) -> list[Row]:
    """The rows of a CSV file, split at whichever delimiter yields a cell with a URL; empty if no delimiter does."""
    for delimiter in ",;\t":
        reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=True)
        try:
            rows = _with_url(row for row in reader if len(row) > 1 or "://" in "".join(row))
        except csv.Error:
            continue
        if rows:
            return rows
    return []


def _with_url(rows: Iterable[Row]) -> list[Row]:
    stripped: list[Row] = [[cell.strip() for cell in row] for row in rows]
    return stripped if any(_url_column(row) is not None for row in stripped) else []


def _url_column(row: Row) -> int | None:
    return next((column for column, cell in enumerate(row) if _URL.fullmatch(cell)), None)


def _row_records(rows: Sequence[Row]) -> list[Record]:
    """Convert rows to records. The header is optional and may be translated, and Incus can reorder the columns."""
    first, url = next((number, url) for number, row in enumerate(rows) if (url := _url_column(row)) is not None)
    for row in rows[:first]:
        if any(map(_is_role_cell, row)):  # not a title or a header
            raise ValueError(f"no URL in the row {_quoted(','.join(row))}")
    header = next((row for row in reversed(rows[:first]) if len(row) > url and row[url]), [])
    body = _join_lines([row for row in rows[first:] if any(row) and row != header], url)
    titles = [title.lower() for title in header]
    roles = titles.index("roles") if "roles" in titles else _roles_column(body, url)
    name = titles.index("name") if "name" in titles else _name_column(body, url, roles)
    columns = {"url": url, "roles": roles, "server_name": name}
    records: list[Record] = []
    last = max(url, roles or 0, name or 0)
    for row in body:
        # In the second case, the file may be truncated inside its last cell.
        if len(row) <= last or len(row) == last + 1 < len(body[0]):
            raise ValueError(f"incomplete row {_quoted(','.join(row))}")
        records.append({key: row[column] for key, column in columns.items() if column is not None})
    return records


def _join_lines(rows: Sequence[Row], url: int) -> list[Row]:
    """Join the lines of multi-line cells, which a table prints as rows with neither a name nor a URL."""
    joined: list[list[list[str]]] = []
    for row in rows:
        if len(row) > url and not any(row[max(url - 1, 0) : url + 1]):
            for lines, cell in zip(joined[-1], row, strict=False):
                lines.append(cell)
        else:
            joined.append([[cell] for cell in row])
    return [["\n".join(lines).strip() for lines in row] for row in joined]


def _roles_column(rows: Sequence[Row], url: int) -> int | None:
    """The column that holds the database roles; by default it follows the URL column."""
    found = {column for row in rows for column, cell in enumerate(row) if _is_role_cell(cell)}
    return url + 1 if url + 1 in found else min(found - {url - 1} or found, default=None)


def _name_column(rows: Sequence[Row], url: int, roles: int | None) -> int | None:
    """The column before the URL, if it can hold names."""
    if not url or roles == url - 1:
        return None
    names = [row[url - 1] for row in rows if len(row) > url]
    return url - 1 if len(set(names)) == len(names) else None


def _is_role_cell(cell: str) -> bool:
    return cell.islower() and not _DATABASE_ROLES.keys().isdisjoint(_split_roles(cell))


def _split_roles(cell: str) -> list[str]:
    return [role.strip() for role in re.split(r"[,;\n]", cell.lower())]


def members_from(records: Sequence[Record]) -> tuple[Member, ...]:
    """Validate records that have the keys of cluster.yaml or of LXD's JSON; raises ValueError."""
    if not records:
        raise ValueError(f"no members found; {_EXPECTED}")
    members = []
    for number, record in enumerate(records, 1):
        fields = {key.lower(): value for key, value in record.items()}
        try:
            members.append(_dqlite_member(fields) if "address" in fields else _lxd_member(fields))
        except ValueError as error:
            raise ValueError(f"member {number}: {error}") from None
    _check(members)
    return tuple(members)


def _dqlite_member(fields: Record) -> Member:
    address, id_, role = fields["address"], fields.get("id"), fields.get("role")
    if not isinstance(address, str) or not _ADDRESS.fullmatch(address):
        raise ValueError(f"Address {_quoted(address)} is not host:port")
    if role is not None and str(role) not in _DQLITE_ROLES:
        raise ValueError(f"Role {_quoted(role)} is not 0 (voter), 1 (stand-by) or 2 (spare)")
    if id_ is not None and not (re.fullmatch(r"[0-9]{1,20}", str(id_)) and int(str(id_)) < 2**64):
        raise ValueError(f"ID {_quoted(id_)} is not an unsigned 64-bit integer")
    if str(id_) == "0":
        # go-dqlite first stores the addresses to join, all with ID 0 and Role 0.
        raise ValueError("ID 0 marks a server that has not joined yet; use the cluster.yaml of a running member")
    return Member(address, _DQLITE_ROLES.get(str(role)), None if id_ is None else int(str(id_)))


def _lxd_member(fields: Record) -> Member:
    url, name = fields.get("url"), fields.get("server_name")
    if url is None:
        raise ValueError(f"no Address and no url; {_EXPECTED}")
    match = _URL.fullmatch(str(url))
    if match is None:
        raise ValueError(f"URL {_quoted(url)} is not https://host:port")
    if name is not None and not (isinstance(name, str) and name.isprintable()):
        raise ValueError(f"name {_quoted(name)} is not printable text")
    role = _lxd_role(fields["roles"]) if "roles" in fields else None
    return Member(f"{match[1]}:{match[2] or _DEFAULT_PORT}", role, name=name or None)


def _lxd_role(value: object) -> MemberRole:
    roles = _split_roles(",".join(map(str, value)) if isinstance(value, list) else str(value))
    for known, role in _DATABASE_ROLES.items():
        if known in roles:
            return role
    for unknown in roles:
        if "database" in unknown:
            raise ValueError(f"unknown role {_quoted(unknown)}")
    return "spare"


def _check(members: Sequence[Member]) -> None:
    """Reject lists that would give a wrong number of voters."""
    counts = Counter(key for member in members for key in (member.address, member.id) if key is not None)
    repeated, count = counts.most_common(1)[0]
    if count > 1:
        raise ValueError(f"{repeated} is listed {count} times")
    roles = [member.role for member in members]
    if None in roles and any(roles):
        raise ValueError(f"member {roles.index(None) + 1} has no role, although others do; is the file truncated?")
    if any(roles) and "voter" not in roles:
        raise ValueError("no member is a voter; save the list of all members")


def _quoted(value: object) -> str:
    text = str(value)
    return repr(text if len(text) <= _MAX_QUOTED else f"{text[:_MAX_QUOTED]}...")
