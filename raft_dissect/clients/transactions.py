"""Track the transaction state of one connection from its statements and their errors."""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING

from raft_dissect.clients.statements import Transaction
from raft_dissect.wire.client_table import LEADERSHIP_LOST, NOT_LEADER, primary_code

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.clients.statements import Failure, Statement, TransactionEnd
    from raft_dissect.values import Place

    Words = tuple[str, ...]

_CONTROL = frozenset(("BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"))
_LOCKING = (("IMMEDIATE",), ("EXCLUSIVE",))
_NOMEM, _INTERRUPT, _IOERR, _FULL, _CONSTRAINT = 7, 9, 10, 13, 19
_MAY_ROLL_BACK = frozenset((_NOMEM, _INTERRUPT, _IOERR, _FULL, _CONSTRAINT))
"""Errors after which SQLite may roll back automatically (sqlite.org/lang_transaction.html).

A constraint violation causes a rollback if the schema has ON CONFLICT ROLLBACK or RAISE(ROLLBACK), which cannot be seen
from the statement.
"""
_CONFLICTS = frozenset((_CONSTRAINT, 275, 1299, 1555, 2067, 2579))
"""Codes to which OR ROLLBACK applies: CHECK, NOT NULL, PRIMARY KEY, UNIQUE and ROWID."""
_NONE_IS_OPEN = ("cannot commit - no transaction is active", "cannot rollback - no transaction is active")
_ALREADY_OPEN = "cannot start a transaction within a transaction"


class TransactionTracker:
    """Follows the transaction control statements on one connection."""

    __slots__ = ("_numbers", "open")

    def __init__(self, numbers: Iterator[int]) -> None:
        """`numbers` supplies the transaction numbers, and is shared by all connections of a capture."""
        self._numbers = numbers
        self.open: Transaction | None = None
        """The open transaction. The next statement belongs to it, unless that statement begins a new one."""

    def follow(self, statement: Statement) -> Transaction | None:
        """Apply the next statement, and return the transaction that it began, continued or ended."""
        if self.open is not None and self.open.ended is not None:
            self.open = None  # a Raft entry has shown that the transaction was rolled back
        statements = statement.parts
        if statement.failure is not None:
            transaction = self._fail(statement, statement.failure, statements)
        else:
            transaction = self._execute(statement, statements if statement.outcome == "done" else ())
        if transaction is not None:
            transaction.statements += 1
            transaction.is_unread = transaction.is_unread or statement.sql is None
            if transaction.wrote is None and _took_write_lock(statement):
                transaction.wrote = statement.request.place
        return transaction

    def close(self, place: Place) -> None:
        """End the open transaction: the server rolls it back when the connection closes."""
        if self.open is not None and self.open.ended is None:
            self._end("connection_closed", place)

    def _execute(self, statement: Statement, statements: Sequence[Words]) -> Transaction | None:
        transaction = self.open
        for words in statements:
            if words[0] in _CONTROL:
                transaction = self._control(words, statement) or transaction
        return transaction

    def _fail(self, statement: Statement, failure: Failure, statements: Sequence[Words]) -> Transaction | None:
        """Apply a failed request.

        The error does not say which statement failed, so assume the first one that can fail.
        """
        if failure.code in (NOT_LEADER, LEADERSHIP_LOST):
            return self._end("leadership_lost", statement.ended)
        if failure.message in _NONE_IS_OPEN:
            self._forget()
            return None
        if failure.message == _ALREADY_OPEN:
            self.open = self.open or self._begin(statement, None)
            return self.open
        before = takewhile(lambda words: _succeeds(words, failure), statements[:-1])
        transaction = self._execute(statement, list(before))
        if self.open is not None and statements and _rolls_back(statement, failure, statements):
            self._end("rolled_back", statement.ended)
        elif self.open is not None and primary_code(failure.code) in _MAY_ROLL_BACK:
            self.open.failed = statement.ended
        return transaction

    def _control(self, words: Words, statement: Statement) -> Transaction | None:
        """Apply a transaction control statement, and return the transaction that it begins or ends."""
        verb, name = words[0], words[-1].strip('"`[]')
        if verb == "BEGIN" or (verb == "SAVEPOINT" and self.open is None):
            self._forget()
            self.open = self._begin(statement, statement.begun)
            if verb == "SAVEPOINT":
                self.open.savepoint = name
            elif words[1:2] in _LOCKING:
                self.open.wrote = statement.request.place
            return self.open
        if verb in ("COMMIT", "END") or (verb == "ROLLBACK" and "TO" not in words):
            self.open = self.open or self._begin(statement, None)  # the transaction began before the capture
            return self._end("rolled_back" if verb == "ROLLBACK" else "committed", statement.ended)
        if verb == "RELEASE" and self.open is not None and self.open.savepoint == name:
            return self._end("committed", statement.ended)
        return None

    def _begin(self, statement: Statement, place: Place | None) -> Transaction:
        return Transaction(next(self._numbers), statement.stream, statement.database, place)

    def _end(self, end: TransactionEnd, place: Place | None) -> Transaction | None:
        transaction, self.open = self.open, None
        if transaction is not None:
            transaction.end, transaction.ended = end, place
        return transaction

    def _forget(self) -> None:
        """Drop a transaction that is no longer open on the server: it was rolled back, or its end was not captured."""
        if self.open is not None and self.open.failed is not None:
            self._end("rolled_back", self.open.failed)
        self.open = None


def _succeeds(words: Words, failure: Failure) -> bool:
    """Whether a statement cannot be the cause of an error."""
    if words[0] == "BEGIN":
        return not (failure.is_busy and words[1:2] in _LOCKING)
    return words[0] in _CONTROL and not failure.message.startswith(("no such savepoint", "FOREIGN KEY"))


def _rolls_back(statement: Statement, failure: Failure, statements: Sequence[Words]) -> bool:
    """Whether an error is certain to have rolled back the transaction."""
    if failure.code == _INTERRUPT:
        return statement.understood is not None and statement.understood.writes
    candidates = [words for words in statements if words[0] not in _CONTROL]
    has_clause = bool(candidates) and all(words[1:] == ("OR", "ROLLBACK") for words in candidates)
    return has_clause and failure.code in _CONFLICTS


def _took_write_lock(statement: Statement) -> bool:
    """Whether a statement took the write lock. A write that violates a constraint is undone, but keeps the lock."""
    failure = statement.failure
    ran = statement.outcome == "done" if failure is None else primary_code(failure.code) == _CONSTRAINT
    return ran and statement.understood is not None and statement.understood.writes
