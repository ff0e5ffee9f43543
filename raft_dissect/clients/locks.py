"""Find the holder of the write lock that blocked a statement. SQLite allows one writer per database at a time."""

from __future__ import annotations

from collections import deque
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.clients.statements import Holder

if TYPE_CHECKING:
    from raft_dissect.clients.statements import Statement, Transaction
    from raft_dissect.values import Place

_MAX_TRACKED = 1000
"""Maximum recent writes, transactions and distinct lock holders that are tracked."""
MAX_HOLDER_TEXT = 2000
"""Maximum characters kept of a lock holder's statement. No output format shows more than this."""
_MIN_WAIT_NS = 10_000_000
"""Statements that complete faster than this are not checked for lock waits."""
_REORDER_NS = 2_000_000
"""Maximum delay between the release of the lock and the server's response to the client that held it."""


class Conflict(NamedTuple):
    """The statements that failed or waited because one holder had locked a database."""

    holder: Holder | None
    """None if the capture does not show the holder."""
    database: str | None
    """The database name; None if the blocked client had opened it before the capture."""
    last: Place
    """The response to the last blocked statement."""
    times: int

    def ended(self) -> Conflict:
        """Return a copy with the end of the holder's transaction, if that is now known."""
        holder = self.holder
        if holder is None or holder.transaction is None:
            return self
        return self._replace(holder=holder._replace(until=holder.transaction.ended))


class Conflicts:
    """Counts the statements that found a database locked, by lock holder."""

    def __init__(self) -> None:
        self._known: dict[tuple[Place | None, str | None], Conflict] = {}
        self.times = 0
        """Number of statements that found a database locked."""

    def add(self, statement: Statement) -> None:
        """Count the statement if it was blocked.

        If too many lock holders are tracked, the one that blocked the fewest statements is evicted.
        """
        is_busy = statement.failure is not None and statement.failure.is_busy
        if statement.ended is not None and (is_busy or statement.locked_by is not None):
            self._add(Conflict(statement.locked_by, statement.database, statement.ended, 1))

    def merge(self, other: Conflicts) -> None:
        """Add the counts of another instance."""
        for conflict in other._known.values():
            self._add(conflict)

    def _add(self, conflict: Conflict) -> None:
        holder = conflict.holder
        key = (None, conflict.database) if holder is None else (holder.since, None)
        before = self._known.get(key)
        if before is None and len(self._known) >= _MAX_TRACKED:
            del self._known[min(self._known, key=lambda known: self._known[known].times)]
        if before is not None:
            conflict = conflict._replace(last=max(before.last, conflict.last), times=before.times + conflict.times)
        self._known[key] = conflict
        self.times += conflict.times

    def known(self) -> list[Conflict]:
        """Return the conflicts in order of first occurrence."""
        return [conflict.ended() for conflict in self._known.values()]


class Locks:
    """Tracks which connection held the write lock at each point in time."""

    def __init__(self) -> None:
        self._changes: deque[Holder] = deque(maxlen=_MAX_TRACKED)
        self._transactions: deque[tuple[Transaction, Holder]] = deque(maxlen=_MAX_TRACKED)

    def note(self, statement: Statement) -> None:
        """Record a statement. Statements must be passed in response order."""
        understood, transaction = statement.understood, statement.transaction
        if statement.ended is None or understood is None or (transaction is None and not understood.writes):
            return
        since, sql = statement.unblocked or statement.request.place, understood.normal[:MAX_HOLDER_TEXT]
        if transaction is not None and transaction.wrote == statement.request.place:
            holder = Holder(statement.stream, since, None, transaction, sql, statement.database)
            self._transactions.append((transaction, holder))
        elif transaction is None and statement.outcome == "done":
            self._changes.append(Holder(statement.stream, since, statement.ended, None, sql, statement.database))

    def holder(self, statement: Statement) -> Holder | None:
        """Return the holder of the lock that a statement failed to get; None if the capture does not show it."""
        return min(self._holders(statement), key=lambda holder: holder.since, default=None)

    def with_wait(self, statement: Statement) -> Statement:
        """Return the statement, with `locked_by` and `unblocked` set if it spent most of its time waiting for the lock.

        The protocol does not report lock waits. A wait is inferred when a statement needs the write lock and proceeds
        only after another connection has released the lock.
        """
        begun, ended = statement.begun, statement.ended
        if ended is None or ended.time_ns - begun.time_ns < _MIN_WAIT_NS or not _needs_lock(statement):
            return statement
        proceeded = ended if statement.write is None else statement.write.sent
        released = [
            (min(holder.until, proceeded), holder)
            for holder in self._holders(statement)
            if holder.until is not None and holder.until.time_ns <= proceeded.time_ns + _REORDER_NS
        ]
        held_ns = [until.time_ns - max(holder.since, begun).time_ns for until, holder in released]
        if 2 * sum(held_ns) <= ended.time_ns - begun.time_ns:
            return statement
        _, longest = released[held_ns.index(max(held_ns))]
        return statement._replace(locked_by=longest, unblocked=max(until for until, _ in released))

    def _holders(self, statement: Statement) -> list[Holder]:
        """Return the other connections that held the lock on a statement's database at any time while it ran."""
        if statement.ended is None:
            return []
        begun_ns, database = statement.begun.time_ns, statement.database
        transactions = (
            holder._replace(until=transaction.ended)
            for transaction, holder in self._transactions
            if transaction.ended is None or transaction.ended.time_ns >= begun_ns
        )
        changes = takewhile(lambda holder: (holder.until or holder.since).time_ns >= begun_ns, reversed(self._changes))
        return [
            holder._replace(is_certain=database is not None and holder.database == database)
            for holder in (*transactions, *changes)
            if holder.stream.destination == statement.stream.destination
            and holder.stream is not statement.stream
            and holder.since.time_ns <= statement.ended.time_ns
            and (None in (holder.database, database) or holder.database == database)
        ]


def _needs_lock(statement: Statement) -> bool:
    """Whether a statement had to acquire the write lock, as an autocommit write or a transaction's first write does."""
    transaction, sql = statement.transaction, statement.understood
    if transaction is not None:
        return transaction.wrote == statement.request.place
    return sql.writes if sql is not None else statement.write is not None
