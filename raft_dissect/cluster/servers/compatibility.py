"""Detects pairs of servers whose releases cannot decode each other's messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Incompatibility
from raft_dissect.wire import MESSAGE_NAMES, table
from raft_dissect.wire.releases import CANONICAL, COWSQL, DQLITE, Versions, layouts_of, layouts_of_some

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.facts import Consequence, Traffic
    from raft_dissect.cluster.servers.registry import Server


class _Rule(NamedTuple):
    """Messages that some releases send and others cannot decode."""

    writers: tuple[Versions, ...]
    messages: tuple[int, ...]
    readers: Versions
    """The releases that cannot decode the messages."""
    consequence: Consequence


_RULES = (
    # Before v0.17.1 the whole type word is compared, so a version byte turns it into an unknown type.
    _Rule(
        (Versions(COWSQL, "v0.20.0"),),
        (table.REQUEST_VOTE, table.REQUEST_VOTE_RESULT, table.APPEND_ENTRIES_RESULT),
        Versions(CANONICAL, before="v0.17.1"),
        "refused",
    ),
    # These readers expect flags that such old vote requests lack.
    _Rule(
        (Versions(CANONICAL, before="v0.9.15"),),
        (table.REQUEST_VOTE,),
        Versions(COWSQL, "v0.21.0"),
        "read_beyond_end",
    ),
    # TimeoutNow exists since v0.9.15.
    _Rule(
        (Versions(CANONICAL, "v0.9.15"), Versions(DQLITE), Versions(COWSQL)),
        (table.TIMEOUT_NOW,),
        Versions(CANONICAL, before="v0.9.15"),
        "refused",
    ),
)
"""The known incompatibilities, found by testing each release's decoder. All other messages were accepted."""


def incompatibilities(servers: Sequence[Server], traffic: Iterable[Traffic]) -> tuple[Incompatibility, ...]:
    """Return the pairs in which one server sent messages that the other cannot decode, in chronological order."""
    by_name = {server.name: server for server in servers}
    found = []
    for flow in traffic:
        writer, reader = by_name.get(flow.sender), by_name.get(flow.receiver)
        if writer is not None and reader is not None:
            found += [fact for rule in _RULES if (fact := _broken(rule, writer, reader, flow)) is not None]
    return tuple(sorted(found, key=lambda fact: fact.place))


def _broken(rule: _Rule, writer: Server, reader: Server, flow: Traffic) -> Incompatibility | None:
    names = tuple(MESSAGE_NAMES[type_] for type_ in rule.messages if MESSAGE_NAMES[type_] in flow.messages)
    if not names or not writer.labels or not reader.labels:
        return None
    certain, perhaps = layouts_of(rule.readers), layouts_of_some(rule.readers)
    if not writer.labels <= layouts_of(*rule.writers) or not reader.labels <= certain | perhaps:
        return None
    return Incompatibility(writer.name, reader.name, names, rule.consequence, reader.labels <= certain, flow.first)
