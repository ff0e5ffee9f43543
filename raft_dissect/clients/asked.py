"""What a request asks to execute: clients ask the same again and again, so the last ones are remembered."""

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
"""Bytes of a request that is remembered."""


class Asked(NamedTuple):
    database: int = 0
    """Its number on the connection."""
    statement: int = 0
    """The number of one that was prepared."""
    sql: str | None = None
    """The text of one that was not."""
    understood: Sql | None = None


def asked(request: ClientMessage) -> Asked:
    """What is in a request up to the values for its parameters, which are decoded when somebody asks for them."""
    if request.missing:
        try:
            return _asked(request.fields)
        except MalformedError:
            return Asked()
    body = request.body
    start = body[: _WORD if request.type in _WITH_NUMBER else body.find(0, _WORD) + 1]
    remembered = _remembered if len(start) <= _LONGEST else _decoded
    return remembered(request.type, request.schema, start)


def _decoded(type_: int, schema: int, start: bytes) -> Asked:
    try:
        return _asked(decode_start(type_, schema, start, 2))
    except MalformedError:
        return Asked()


_remembered = lru_cache(maxsize=2048)(_decoded)


def _asked(fields: dict[str, int | str]) -> Asked:
    sql = fields.get("sql")
    text = sql if isinstance(sql, str) else None
    understood = None if text is None else understand(text)
    return Asked(int(fields.get("database", 0)), int(fields.get("statement", 0)), text, understood)
