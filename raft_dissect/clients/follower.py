"""From the exchanges of clients to their statements: what each connection has opened, prepared and begun."""

from __future__ import annotations

from itertools import count
from typing import TYPE_CHECKING, Any

from raft_dissect.clients.asked import asked
from raft_dissect.clients.normal import understand
from raft_dissect.clients.statements import Failure, Statement, Transaction
from raft_dissect.values.clients import ClientClosed, ClientGap
from raft_dissect.wire.client_rows import rows_in
from raft_dissect.wire.client_table import (
    EMPTY,
    LEADERSHIP_LOST,
    NOT_LEADER,
    REQUEST_NUMBERS,
    RESPONSE_NUMBERS,
    ROWS,
)
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.clients.normal import Sql
    from raft_dissect.clients.statements import StatementOutcome, TransactionEnd
    from raft_dissect.values import Place, Stream
    from raft_dissect.values.clients import ClientEvent, ClientExchange, ClientMessage
    from raft_dissect.wire.client_codec import Value

_OPEN, _PREPARE, _FINALIZE = (REQUEST_NUMBERS[name] for name in ("OPEN", "PREPARE", "FINALIZE"))
_PREPARED = (REQUEST_NUMBERS["EXEC"], REQUEST_NUMBERS["QUERY"])
_EXECUTING = frozenset((*_PREPARED, REQUEST_NUMBERS["EXEC_SQL"], REQUEST_NUMBERS["QUERY_SQL"]))
_RESULT = RESPONSE_NUMBERS["RESULT"]
_CONTROL = frozenset(("BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"))
_ENDS_OF_KNOWLEDGE = ("capture_end", "limit")
"""Why a connection is followed no longer, although it goes on."""
_UNKNOWN: tuple[str | None, Sql | None] = None, None
"""Text of a statement that was prepared before the capture."""
_MAX_PREPARED = 10_000
"""Statements of one connection that are remembered; real clients have dozens."""


class Clients:
    """Follows the clients of a capture.

    `feed` takes what the stream engine gives of them, and gives each statement once its outcome is known. Memory is
    bounded by what is open: connections, prepared statements, transactions. Of the rows of a query it keeps the first
    `keep_rows`; they are content, so none unless somebody asks for them.
    """

    def __init__(self, keep_rows: int = 0) -> None:
        self._keep_rows = keep_rows
        self._sessions: dict[Stream, _Session] = {}
        self._numbers = count(1)

    def feed(self, event: ClientEvent) -> Statement | None:
        """Take an exchange, or the end of a connection; give the statement that is complete with it."""
        if isinstance(event, ClientGap):
            return None
        stream = event.stream if isinstance(event, ClientClosed) else event.request.stream
        session = self._sessions.get(stream)
        if session is None:
            session = self._sessions[stream] = _Session(stream, self._numbers, self._keep_rows)
        if isinstance(event, ClientClosed):
            if event.reason not in _ENDS_OF_KNOWLEDGE:
                session.close(event.place)
            del self._sessions[stream]
            return None
        return session.exchange(event)


class _Session:
    """What one connection has opened, prepared and begun."""

    __slots__ = ("_databases", "_keep_rows", "_kept", "_numbers", "_prepared", "_rows", "_stream", "transaction")

    def __init__(self, stream: Stream, numbers: Iterator[int], keep_rows: int) -> None:
        self._stream = stream
        self._numbers = numbers
        self._databases: dict[int, str] = {}
        self._prepared: dict[tuple[int, int], tuple[str, Sql]] = {}
        self._keep_rows = keep_rows
        self._kept: list[tuple[Value, ...]] = []
        self._rows = 0  # in the responses so far to the request that is being answered
        self.transaction: Transaction | None = None

    def exchange(self, exchange: ClientExchange) -> Statement | None:
        """Take a request with a response; give the statement that is complete with it."""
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

    def close(self, place: Place) -> None:
        """The server rolls back what a connection leaves open."""
        self._end("connection_closed", place)

    def _learn(self, request: ClientMessage, response: ClientMessage | None) -> None:
        """Remember what a number means from now on."""
        if response is None or request.type not in (_OPEN, _PREPARE, _FINALIZE):
            return
        asked, told = _fields(request), _fields(response)
        if request.type == _FINALIZE:
            self._prepared.pop((asked.get("database", 0), asked.get("statement", 0)), None)
        elif request.type == _OPEN and "filename" in asked:
            self._databases[told.get("database", 0)] = asked["filename"]
        elif "sql" in asked and len(self._prepared) < _MAX_PREPARED:
            text = asked["sql"]
            if told.get("rest"):
                text = text.encode("utf-8", "surrogateescape")[: told["rest"]].decode("utf-8", "surrogateescape")
            self._prepared[told.get("database", 0), told.get("statement", 0)] = text, understand(text)

    def _statement(
        self, request: ClientMessage, response: ClientMessage | None, rows: int, kept: tuple[tuple[Value, ...], ...]
    ) -> Statement:
        database, number, sql, understood = asked(request)
        if request.type in _PREPARED:
            sql, understood = self._prepared.get((database, number), _UNKNOWN)
        failure, changes = None, None
        outcome: StatementOutcome = "done"
        if response is None:
            outcome = "unanswered"
        elif response.is_failure:
            told = _fields(response)
            outcome, failure = "failed", Failure(told.get("code", 0), told.get("message", ""))
        elif response.type == EMPTY:
            outcome = "interrupted"
        elif response.type == _RESULT and understood is not None and understood.changes_rows:
            changes = _fields(response).get("rows_affected")
        ended = None if response is None else response.place
        if request.type != _PREPARE and outcome == "done" and understood is not None:
            transaction = self._executed(understood, request, ended)
        else:
            transaction = self.transaction
        if transaction is not None:
            transaction.statements += 1
            transaction.is_unread = transaction.is_unread or sql is None
        if failure is not None and failure.code in (NOT_LEADER, LEADERSHIP_LOST):
            self._end("leadership_lost", ended)
        return Statement(
            request,
            request.first,
            ended,
            outcome,
            self._databases.get(database),
            sql,
            understood,
            rows if response is not None and response.type == ROWS else None,
            changes,
            failure,
            transaction,
            kept,
        )

    def _executed(self, sql: Sql, request: ClientMessage, ended: Place | None) -> Transaction | None:
        """The transaction of a statement that was executed, which may have begun or ended it."""
        transaction = self.transaction
        for words in sql.statements:
            if words[0] in _CONTROL:
                transaction = self._control(words, request, ended) or transaction
        if transaction is not None and sql.writes and transaction.wrote is None:
            transaction.wrote = request.place
        return transaction

    def _control(self, words: tuple[str, ...], request: ClientMessage, ended: Place | None) -> Transaction | None:
        """Do what a statement does to the connection's transaction; give the one that it begins or ends."""
        verb, name = words[0], words[-1]
        if verb == "BEGIN" or (verb == "SAVEPOINT" and self.transaction is None):
            self.transaction = self._begun(request.first)
            if verb == "SAVEPOINT":
                self.transaction.savepoint = name
            elif words[1:2] in (("IMMEDIATE",), ("EXCLUSIVE",)):
                self.transaction.wrote = request.place
            return self.transaction
        if verb in ("COMMIT", "END"):
            return self._end("committed", ended)
        if verb == "ROLLBACK" and "TO" not in words:
            return self._end("rolled_back", ended)
        if verb == "RELEASE" and self.transaction is not None and self.transaction.savepoint == name:
            return self._end("committed", ended)
        return None

    def _begun(self, place: Place | None) -> Transaction:
        return Transaction(next(self._numbers), self._stream, next(iter(self._databases.values()), None), place)

    def _end(self, end: TransactionEnd, place: Place | None) -> Transaction | None:
        """End the transaction; one that was begun before the capture is known from its end alone."""
        transaction, self.transaction = self.transaction, None
        if transaction is None and end in ("committed", "rolled_back"):
            transaction = self._begun(None)
        if transaction is not None:
            transaction.end, transaction.ended = end, place
        return transaction


def _fields(message: ClientMessage) -> dict[str, Any]:
    """The fields of a message; none of one that is not what the table says."""
    try:
        return message.fields
    except MalformedError:
        return {}


def _rows_of(response: ClientMessage) -> int:
    """The rows of a response; those of one that is cut are not counted."""
    try:
        return rows_in(response.body)[0]
    except MalformedError:
        return 0
