"""Why statements took so long, or failed: what their leader replicated meanwhile, and who was writing."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients.locks import Locks
from raft_dissect.clients.writes import Writes
from raft_dissect.wire.client_table import REQUEST_NUMBERS

if TYPE_CHECKING:
    from raft_dissect.clients.statements import Statement
    from raft_dissect.values.batches import MessageBatch

_PREPARE = REQUEST_NUMBERS["PREPARE"]
_READING = frozenset(("SELECT", "VALUES", "EXPLAIN"))


class Causes:
    """Takes what servers say to each other, and then the statements in the order in which they were answered."""

    def __init__(self) -> None:
        self._writes = Writes()
        self._locks = Locks()

    def note(self, batch: MessageBatch) -> None:
        """Learn what leaders replicate."""
        self._writes.note(batch)

    def explain(self, statement: Statement) -> Statement:
        """The statement with its entries, and with who kept it from writing."""
        self._locks.note(statement)
        if statement.failure is not None and statement.failure.is_busy:
            return statement._replace(locked_by=self._locks.holder(statement))
        most = _most_entries(statement)
        write = self._writes.of(statement, most) if most else None
        return statement if write is None else statement._replace(write=write)


def _most_entries(statement: Statement) -> int:
    """How many entries a statement can have become: one for each change, or one for the transaction that it commits."""
    transaction, sql = statement.transaction, statement.understood
    if statement.outcome != "done" or statement.request.type == _PREPARE:
        return 0
    if transaction is not None:
        commits = transaction.end == "committed" and statement.ends_transaction
        return int(commits and (transaction.wrote is not None or transaction.is_unread or transaction.begun is None))
    if sql is None:
        return int(statement.rows is None)
    return sum(words[0] not in _READING for words in sql.statements)
