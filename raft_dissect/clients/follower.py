"""Turn request/response pairs into statements, tracking each connection's databases, statements and transaction."""

from __future__ import annotations

from functools import lru_cache
from itertools import count
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.clients.normal import understand
from raft_dissect.clients.statements import Failure, Statement
from raft_dissect.clients.transactions import TransactionTracker
from raft_dissect.values.clients import ClientClosed, ClientGap
from raft_dissect.wire.client_codec import decode_start
from raft_dissect.wire.client_rows import rows_in, whole_rows_in
from raft_dissect.wire.client_table import EMPTY, MAX_BODY, REQUEST_NUMBERS, RESPONSE_NUMBERS, ROWS
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.clients.sql import Sql
    from raft_dissect.clients.statements import StatementOutcome
    from raft_dissect.values import Stream
    from raft_dissect.values.clients import ClientEvent, ClientExchange, ClientMessage
    from raft_dissect.wire.client_codec import Value

_OPEN, _PREPARE, _FINALIZE = (REQUEST_NUMBERS[name] for name in ("OPEN", "PREPARE", "FINALIZE"))
_PREPARED = (REQUEST_NUMBERS["EXEC"], REQUEST_NUMBERS["QUERY"])
_EXECUTING = frozenset((*_PREPARED, REQUEST_NUMBERS["EXEC_SQL"], REQUEST_NUMBERS["QUERY_SQL"]))
_RESULT = RESPONSE_NUMBERS["RESULT"]
_UNTRACKED = ("capture_end", "limit")
"""Close reasons that mean that tracking stopped, although the connection may still be open."""
_UNKNOWN: tuple[str | None, Sql | None] = None, None
"""Placeholder for a statement that was prepared before the capture."""
MAX_PREPARED = 10_000
"""Maximum prepared statements per connection whose text is kept. Real clients have dozens."""
MAX_PREPARED_TEXT = 16 << 20
"""Maximum total characters of prepared SQL per connection.

Beyond either limit, a statement's text is treated as unknown.
"""
_WITH_NUMBER = (REQUEST_NUMBERS["EXEC"], REQUEST_NUMBERS["QUERY"])
_WORD = 8
_LONGEST = 4096
"""Maximum size in bytes of a cached request."""


class Clients:
    """Tracks the client connections of a capture.

    `feed` consumes the stream engine's client events, and returns each statement once its outcome is known. Memory is
    used only for open connections, prepared statements and transactions. The first `keep_rows` rows of each query are
    kept; the default is none, because rows are private data.
    """

    def __init__(self, keep_rows: int = 0) -> None:
        self._keep_rows = keep_rows
        self._sessions: dict[Stream, _Session] = {}
        self._numbers = count(1)

    def feed(self, event: ClientEvent) -> Statement | None:
        """Process a client event, and return the statement that it completes, if any."""
        if isinstance(event, ClientGap):
            return None
        stream = event.stream if isinstance(event, ClientClosed) else event.request.stream
        session = self._sessions.get(stream)
        if session is None:
            session = self._sessions[stream] = _Session(self._numbers, self._keep_rows)
        if isinstance(event, ClientClosed):
            if event.reason not in _UNTRACKED:
                session.transactions.close(event.place)
            del self._sessions[stream]
            return None
        return session.exchange(event)


class _Session:
    """The open databases, prepared statements and transaction of one connection."""

    __slots__ = ("_databases", "_keep_rows", "_kept", "_prepared", "_prepared_size", "_rows", "transactions")

    def __init__(self, numbers: Iterator[int], keep_rows: int) -> None:
        self._databases: dict[int, str] = {}
        self._prepared: dict[tuple[int, int], tuple[str, Sql]] = {}
        self._prepared_size = 0
        self._keep_rows = keep_rows
        self._kept: list[tuple[Value, ...]] = []
        self._rows = 0  # rows received so far for the current request
        self.transactions = TransactionTracker(numbers)

    def exchange(self, exchange: ClientExchange) -> Statement | None:
        """Process a request and its response, and return the statement that they complete, if any."""
        request, response, is_last = exchange
        if response is not None and response.type == ROWS and not response.is_failure:
            self._rows += _rows_of(response)
            if len(self._kept) < self._keep_rows:
                self._kept += _fields(response).get("rows", ())[: self._keep_rows - len(self._kept)]
        if not is_last:
            return None
        rows, self._rows = self._rows, 0
        kept: tuple[tuple[Value, ...], ...] = ()
        if self._kept:
            kept, self._kept = tuple(self._kept), []
        failed = response is None or response.is_failure
        if request.type in _EXECUTING or (request.type == _PREPARE and response is not None and failed):
            return self._statement(request, response, rows, kept)
        if not failed:
            self._learn(request, response)
        return None

    def _learn(self, request: ClientMessage, response: ClientMessage | None) -> None:
        """Record the database or statement id that a request allocates or frees."""
        if response is None or request.type not in (_OPEN, _PREPARE, _FINALIZE):
            return
        asked, answer = _fields(request), _fields(response)
        if request.type == _FINALIZE:
            self._finalize((asked.get("database", 0), asked.get("statement", 0)))
        elif request.type == _OPEN and "filename" in asked:
            self._databases[answer.get("database", 0)] = asked["filename"]
        elif "sql" in asked:
            text = asked["sql"]
            if answer.get("rest"):
                text = text.encode("utf-8", "surrogateescape")[: answer["rest"]].decode("utf-8", "surrogateescape")
            self._prepare((answer.get("database", 0), answer.get("statement", 0)), text)

    def _prepare(self, key: tuple[int, int], text: str) -> None:
        self._finalize(key)
        if len(self._prepared) < MAX_PREPARED and self._prepared_size + len(text) <= MAX_PREPARED_TEXT:
            self._prepared[key] = text, understand(text)
            self._prepared_size += len(text)

    def _finalize(self, key: tuple[int, int]) -> None:
        if key in self._prepared:
            self._prepared_size -= len(self._prepared.pop(key)[0])

    def _statement(
        self, request: ClientMessage, response: ClientMessage | None, rows: int, kept: tuple[tuple[Value, ...], ...]
    ) -> Statement:
        database, number, sql, understood = decode_target(request)
        if request.type in _PREPARED:
            sql, understood = self._prepared.get((database, number), _UNKNOWN)
        failure, changes = None, None
        outcome: StatementOutcome = "done"
        if response is None:
            outcome = "unanswered"
        elif response.is_failure:
            error, normal = _fields(response), understood.normal if understood is not None else None
            outcome, failure = "failed", Failure(error.get("code", 0), error.get("message", ""), normal)
        elif response.type == EMPTY:
            outcome = "interrupted"
        elif response.type == _RESULT and understood is not None and understood.changes_rows:
            changes = _fields(response).get("rows_affected")
        statement = Statement(
            request=request,
            begun=request.first,
            ended=None if response is None else response.place,
            outcome=outcome,
            database=self._databases.get(database),
            sql=sql,
            understood=understood,
            rows=rows if response is not None and response.type == ROWS else None,
            changes=changes,
            failure=failure,
            transaction=self.transactions.open,
            first_rows=kept,
        )
        transaction = self.transactions.follow(statement)
        return statement if transaction is statement.transaction else statement._replace(transaction=transaction)


def _fields(message: ClientMessage) -> dict[str, Any]:
    """Return the fields of a message; empty if it is malformed."""
    try:
        return message.fields
    except MalformedError:
        return {}


def _rows_of(response: ClientMessage) -> int:
    """Count the rows of a response.

    dqlite ends a response after a large row, so a response that was truncated at `MAX_BODY` has one row more than its
    complete rows.
    """
    if response.missing:
        return whole_rows_in(response.body) + (len(response.body) >= MAX_BODY)
    try:
        return rows_in(response.body)[0]
    except MalformedError:
        return 0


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
