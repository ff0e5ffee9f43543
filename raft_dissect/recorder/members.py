"""The member list of a bundle, which supplies the roles that a few minutes of traffic do not show."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, cast

from raft_dissect.capture.member_files import parse_members
from raft_dissect.values import Member
from raft_dissect.wire import client_table, table

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.values.members import MemberRole
    from raft_dissect.wire import ConfigurationServer

_ROLE_NUMBERS = {role: number for number, role in client_table.ROLES.items()}


def members_of(servers: Iterable[ConfigurationServer]) -> tuple[Member, ...]:
    """The members of a Raft configuration."""
    return tuple(
        Member(server.address, cast("MemberRole | None", table.ROLES.get(server.role)), server.id) for server in servers
    )


def members_file(members: Iterable[Member]) -> bytes | None:
    """Return the list as JSON with the keys of go-dqlite's cluster.yaml; None if `--members` would reject it."""
    records = [
        {"Address": member.address, "ID": member.id, "Role": member.role and _ROLE_NUMBERS[member.role]}
        for member in members
    ]
    content = json.dumps(records, indent=2).encode() + b"\n"
    try:
        parse_members(content)
    except ValueError:
        return None
    return content
