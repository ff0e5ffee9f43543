"""Parses the metadata files, and the files in which go-dqlite, LXD and Incus keep their own copy of the members."""

from __future__ import annotations

import re
import struct
import textwrap
from typing import IO, TYPE_CHECKING, NamedTuple

from raft_dissect.capture.detection.member_lists import MAX_DATABASE_BYTES, cluster_address, raft_nodes
from raft_dissect.capture.member_files import MAX_BYTES
from raft_dissect.disk.segments import FORMAT, Members, UnsupportedError, check_format
from raft_dissect.util import flat_yaml
from raft_dissect.values import Member
from raft_dissect.wire.client_table import ROLES

if TYPE_CHECKING:
    from collections.abc import Mapping

METADATA_FILES = ("metadata1", "metadata2")
INFO, CLUSTER, JOIN = "info.yaml", "cluster.yaml", "join"

_METADATA = struct.Struct("<4Q")
_MISTYPED = re.compile(r"(?m)^- \w(?:(?:(?!:\s).)*\n +|[^\n{\[]*\n\t+)\w+: ")
"""Errors from editing by hand: an item's first key lacks its colon, or its second is indented with a tab."""
_NOT_YAML = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
"""Characters that YAML forbids."""
UNCLUSTERED = Member("1", "voter", 1)
"""The identity of an LXD or Incus server that is not clustered."""


class Metadata(NamedTuple):
    """The content of `metadata1` or `metadata2`. They have no checksum, and are written alternately."""

    version: int = 0
    """0 if the file is too short, which a server treats like a missing file."""
    term: int = 0
    voted_for: int = 0
    damage: str = ""
    """Completes a sentence about the file; empty if a server accepts it."""


class MemberFile(NamedTuple):
    """The content of `cluster.yaml`, `info.yaml` or `local.db`."""

    members: Members = ()
    own: Member | None = None
    """The server that the file belongs to; None if the file does not identify it."""
    damage: str = ""
    """Completes a sentence about the file; empty unless the file is certainly unusable."""


def read_metadata(file: IO[bytes], size: int) -> Metadata:
    """Parse a metadata file of `size` bytes. Raises UnsupportedError and OSError."""
    content = file.read(_METADATA.size)
    if len(content) < _METADATA.size:
        return Metadata()
    if size > _METADATA.size:
        return Metadata(damage=f"has {size:,} bytes instead of {_METADATA.size}")
    number, version, term, voted_for = _METADATA.unpack(content)
    check_format(number)
    if number != FORMAT or not version:
        return Metadata(damage="has an invalid header" if any(content) else "contains only zeros")
    return Metadata(version, term, voted_for)


def read_yaml(name: str, file: IO[bytes], size: int) -> MemberFile:
    """Parse `cluster.yaml` or `info.yaml`. Raises UnsupportedError for valid YAML in another style, and OSError."""
    if size > MAX_BYTES:
        raise UnsupportedError("is larger than 1 MiB")
    text = file.read(MAX_BYTES).decode("utf-8-sig", "replace").replace("\r\n", "\n")
    if _NOT_YAML.search(text) and not text.startswith("\ufffd"):  # UTF-16 is valid, and starts with a byte order mark
        return MemberFile(damage="is not valid YAML")
    text = re.sub(r"(?m)^(?:---|\[\]|null|\s*#.*)\s*$", "", text).strip("\n")
    if _MISTYPED.search(text):
        return MemberFile(damage="is not valid YAML")
    if name == INFO and not text.strip():
        return MemberFile(damage="is empty")
    try:
        records = flat_yaml.load("- " + textwrap.indent(text, "  ").lstrip() if name == INFO else text)
        members = tuple(_member({key.lower(): value for key, value in record.items()}) for record in records)
    except ValueError, KeyError:
        raise UnsupportedError("cannot be parsed as go-dqlite writes it (Address, ID and Role)") from None
    return MemberFile(own=members[0]) if name == INFO else MemberFile(members)


def _member(fields: Mapping[str, flat_yaml.Value]) -> Member:
    """go-dqlite first stores the addresses to join with ID 0, and omitted the ID and the role in old releases."""
    id_, role = int(str(fields.get("id", 0))[:21]), int(str(fields.get("role", 0))[:21])
    return Member(str(fields["address"]), ROLES[role], id_ or None)


def read_local_database(file: IO[bytes]) -> MemberFile:
    """Parse the `local.db` of LXD or Incus. Raises OSError."""
    content = file.read(MAX_DATABASE_BYTES)
    try:
        members, address = raft_nodes(content).members, cluster_address(content)
    except ValueError:
        return MemberFile(damage="has no readable table raft_nodes")
    own = next((member for member in members if member.address == address), None if members else UNCLUSTERED)
    return MemberFile(members, own)
