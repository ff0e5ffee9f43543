"""Helpers for naming servers in findings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis import words
from raft_dissect.util.references import Text

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.audit.knowledge.coverage import Coverage
    from raft_dissect.cluster.facts import ServerName


def server(name: ServerName) -> str:
    return f"server {name}"


def servers(names: Sequence[ServerName]) -> str:
    return Text(words.servers(names))


def sender_of(coverage: Coverage) -> str:
    return server(str(coverage.stream.source) if coverage.sender is None else coverage.sender)


def receiver_of(coverage: Coverage) -> str:
    return server(str(coverage.stream.destination) if coverage.receiver is None else coverage.receiver)


def id_of(name: ServerName) -> int | None:
    """Return a server's id; None if the server is known only by its host."""
    return name if isinstance(name, int) else None


def servers_by_id(ids: Iterable[int]) -> str:
    """Name servers in ascending order: "servers 1, 2 and 3"."""
    ordered = sorted(ids)
    return servers(ordered) if ordered else "no server"
