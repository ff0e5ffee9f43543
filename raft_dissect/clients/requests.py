"""Decode the statement that a request executes. Clients repeat their requests, so recent results are cached."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.clients.normal import understand
from raft_dissect.wire.client_codec import decode_start
from raft_dissect.wire.client_table import REQUEST_NUMBERS
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from raft_dissect.clients.sql import Sql
    from raft_dissect.values.clients import ClientMessage

_WITH_NUMBER = (REQUEST_NUMBERS["EXEC"], REQUEST_NUMBERS["QUERY"])
_WORD = 8
_LONGEST = 4096
"""Maximum size in bytes of a cached request."""


class Target(NamedTuple):
    """The database and the statement that a request refers to."""

    database: int = 0
    """The database's id on this connection."""
    statement: int = 0
    """The id of a prepared statement."""
    sql: str | None = None
    """The SQL text, unless the request executes a prepared statement."""
    understood: Sql | None = None


def decode_target(request: ClientMessage) -> Target:
    """Decode a request up to its parameter values, which are decoded separately on demand."""
    if request.missing:
        try:
            return _target(request.fields)
        except MalformedError:
            return Target()
    body = request.body
    start = body[: _WORD if request.type in _WITH_NUMBER else body.find(0, _WORD) + 1]
    decode = _cached if len(start) <= _LONGEST else _decoded
    return decode(request.type, request.schema, start)


def _decoded(type_: int, schema: int, start: bytes) -> Target:
    try:
        return _target(decode_start(type_, schema, start, 2))
    except MalformedError:
        return Target()


_cached = lru_cache(maxsize=2048)(_decoded)


def _target(fields: dict[str, int | str]) -> Target:
    sql = fields.get("sql")
    text = sql if isinstance(sql, str) else None
    understood = None if text is None else understand(text)
    return Target(int(fields.get("database", 0)), int(fields.get("statement", 0)), text, understood)
