"""Convert the raw requests that `streams/turns.py` keeps into redacted SQL and `Statement` objects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients.normal import understand
from raft_dissect.clients.statements import Failure, Holder, Statement
from raft_dissect.values.clients import ClientMessage
from raft_dissect.wire.client_table import REQUEST_NUMBERS

if TYPE_CHECKING:
    from raft_dissect.clients.sql import Sql
    from raft_dissect.observed.client_activity import Refusal

_TEXT_AT = 8


def _text(body: bytes) -> str | None:
    return body[_TEXT_AT:].partition(b"\0")[0].decode("utf-8", "surrogateescape") or None


def sql_of(body: bytes) -> Sql | None:
    """Return the statement in the body of a `Request`; None if its text is not in the capture."""
    text = _text(body)
    return None if text is None else understand(text)


def failure_of(refusal: Refusal) -> Failure:
    """Return the `Failure` for a refused statement. Its `text` property is redacted."""
    sql = sql_of(refusal.request.body)
    return Failure(refusal.code, refusal.message, None if sql is None else sql.normal)


def statement_of(refusal: Refusal) -> Statement:
    """Convert a `Refusal` to a failed statement.

    The statement's request is a synthetic EXEC_SQL that contains the start of the SQL text.
    """
    stream, place, body = refusal.request
    holder = None
    if refusal.holder is not None:
        sql = sql_of(refusal.holder.body)
        normal = None if sql is None else sql.normal
        holder = Holder(refusal.holder.stream, refusal.holder.place, None, None, normal, None, refusal.is_same_database)
    return Statement(
        request=ClientMessage(stream, 0, place, REQUEST_NUMBERS["EXEC_SQL"], 0, body),
        begun=place,
        ended=refusal.place,
        outcome="failed",
        database=None,
        sql=_text(body),
        understood=sql_of(body),
        rows=None,
        changes=None,
        failure=failure_of(refusal),
        transaction=None,
        locked_by=holder,
    )
