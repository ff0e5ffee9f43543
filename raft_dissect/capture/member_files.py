"""Reads the `--members` file: go-dqlite's cluster.yaml, or the output of `lxc cluster list` or `incus cluster list`.

The format is detected from the content. JSON, YAML, CSV and tables are all converted to records that use the keys of
the JSON format.
"""

from __future__ import annotations

import codecs
import json
import os
import re
from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.capture.errors import CaptureError
from raft_dissect.capture.member_tables import DATABASE_ROLES, HOST, URL, quoted, split_roles, table_records
from raft_dissect.util import flat_yaml
from raft_dissect.values import Member, MemberList
from raft_dissect.wire.client_table import ROLES

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.values.members import MemberRole

    Record = Mapping[str, object]

MAX_BYTES = 1024 * 1024
_EXPECTED = (
    "expected go-dqlite's cluster.yaml, or the output of `lxc cluster list` or `incus cluster list` in any format"
)
_DQLITE_ROLES = {str(number): role for number, role in ROLES.items()}
_DEFAULT_PORT = "8443"
"""The default port of LXD and Incus."""
_ADDRESS = re.compile(rf"(?:{HOST}):\d{{1,5}}", re.ASCII)
_YAML_ITEM = re.compile(r"^ *- +\w+:(?: |$)", re.MULTILINE)
_DECORATION = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|^```\w*$", re.MULTILINE)
"""Terminal escape sequences and Markdown fences, which copied output often contains."""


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
    if records := table_records(text):
        return records
    if _YAML_ITEM.search(text):
        return flat_yaml.load(text)
    if not DATABASE_ROLES.keys().isdisjoint(re.findall(r"[\w-]+", text)):
        raise ValueError("it has roles but no URLs; list the columns NAME, URL and ROLES")
    return []


def _json_records(text: str) -> Sequence[Record]:
    try:
        document = json.loads(text)
    except json.JSONDecodeError as error:
        raise ValueError(f"line {error.lineno}, column {error.colno}: malformed JSON ({error.msg})") from None
    except RecursionError, ValueError:
        raise ValueError(_EXPECTED) from None
    if isinstance(document, dict):
        document = document.get("metadata")  # the envelope of the REST API
    if not isinstance(document, list) or not all(isinstance(item, dict) for item in document):
        raise ValueError(f"the JSON is not an array of members; {_EXPECTED}")
    return document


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
        raise ValueError(f"Address {quoted(address)} is not host:port")
    if role is not None and str(role) not in _DQLITE_ROLES:
        raise ValueError(f"Role {quoted(role)} is not 0 (voter), 1 (stand-by) or 2 (spare)")
    if id_ is not None and not (re.fullmatch(r"[0-9]{1,20}", str(id_)) and int(str(id_)) < 2**64):
        raise ValueError(f"ID {quoted(id_)} is not an unsigned 64-bit integer")
    if str(id_) == "0":
        # go-dqlite first stores the addresses to join, all with ID 0 and Role 0.
        raise ValueError("ID 0 marks a server that has not joined yet; use the cluster.yaml of a running member")
    return Member(address, _DQLITE_ROLES.get(str(role)), None if id_ is None else int(str(id_)))


def _lxd_member(fields: Record) -> Member:
    url, name = fields.get("url"), fields.get("server_name")
    if url is None:
        raise ValueError(f"no Address and no url; {_EXPECTED}")
    match = URL.fullmatch(str(url))
    if match is None:
        raise ValueError(f"URL {quoted(url)} is not https://host:port")
    if name is not None and not (isinstance(name, str) and name.isprintable()):
        raise ValueError(f"name {quoted(name)} is not printable text")
    role = _lxd_role(fields["roles"]) if "roles" in fields else None
    return Member(f"{match[1]}:{match[2] or _DEFAULT_PORT}", role, name=name or None)


def _lxd_role(value: object) -> MemberRole:
    roles = split_roles(",".join(map(str, value)) if isinstance(value, list) else str(value))
    for known, role in DATABASE_ROLES.items():
        if known in roles:
            return role
    for unknown in roles:
        if "database" in unknown:
            raise ValueError(f"unknown role {quoted(unknown)}")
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
