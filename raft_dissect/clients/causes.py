"""Explain slow and failed statements in terms of their Raft entries and of the clients that held the write lock."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients.locks import Locks
from raft_dissect.clients.writes import Writes
from raft_dissect.wire.client_table import REQUEST_NUMBERS

if TYPE_CHECKING:
    from raft_dissect.clients.statements import Statement, Transaction
    from raft_dissect.values.batches import MessageBatch

_PREPARE = REQUEST_NUMBERS["PREPARE"]
_READING = frozenset(("SELECT", "VALUES", "EXPLAIN"))


class Causes:
    """Consumes Raft messages, and then annotates statements in response order."""

    def __init__(self) -> None:
        self._writes = Writes()
        self._locks = Locks()

    def note(self, batch: MessageBatch) -> None:
        """Record the entries that leaders replicate."""
        self._writes.note(batch)

    def explain(self, statement: Statement) -> Statement:
        """Return the statement with its Raft entries and the lock holder that blocked it."""
        statement = self._outside_rolled_back(statement)
        if statement.failure is not None and statement.failure.is_busy:
            statement = statement._replace(locked_by=self._locks.holder(statement))
        else:
            statement = self._locks.with_wait(self._with_entries(statement))
        self._locks.note(statement)
        return statement

    def _with_entries(self, statement: Statement) -> Statement:
        most = _most_entries(statement)
        write = self._writes.of(statement, most) if most else None
        return statement if write is None else statement._replace(write=write)

    def _outside_rolled_back(self, statement: Statement) -> Statement:
        """Detach the statement from its transaction if an earlier error turns out to have caused a rollback."""
        transaction = statement.transaction
        if transaction is None or transaction.failed is None or statement.begun <= transaction.failed:
            return statement
        if transaction.ended != transaction.failed and self._commits_by_itself(statement, transaction):
            transaction.end, transaction.ended = "rolled_back", transaction.failed
        if transaction.ended != transaction.failed:
            return statement
        transaction.statements -= 1
        return statement._replace(transaction=None)

    def _commits_by_itself(self, statement: Statement, transaction: Transaction) -> bool:
        """Whether a write produced its own Raft entry, which is impossible inside a transaction."""
        if transaction.end in ("committed", "rolled_back") or statement.outcome != "done":
            return False  # the server has accepted a COMMIT or ROLLBACK, so the transaction was still open
        return statement.understood is not None and statement.understood.writes and self._writes.has_entry(statement)


def _most_entries(statement: Statement) -> int:
    """Return the maximum number of entries that a statement can produce: one per write, or one for a commit."""
    transaction, sql = statement.transaction, statement.understood
    if statement.outcome != "done" or statement.request.type == _PREPARE:
        return 0
    if transaction is not None:
        commits = transaction.end == "committed" and statement.ends_transaction
        return int(commits and (transaction.wrote is not None or transaction.is_unread or transaction.begun is None))
    if sql is None:
        return int(statement.rows is None)
    return sum(words[0] not in _READING for words in statement.parts)
