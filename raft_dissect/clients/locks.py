"""Who kept others from writing: SQLite lets one connection at a time write to a database."""

from __future__ import annotations

from collections import deque
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.clients.statements import Holder

if TYPE_CHECKING:
    from raft_dissect.clients.statements import Statement, Transaction
    from raft_dissect.values import Place

_MOST = 1000
"""Changes that are remembered, because a lock is asked for while it is held; and holders that are told apart."""
MAX_HOLDER_TEXT = 2000
"""Characters of a holder's statement that are kept, which is as many as any output shows."""
_MIN_WAIT_NS = 10_000_000
"""A statement that takes less is not examined for a lock wait."""
_REORDER_NS = 2_000_000
"""How long after releasing the lock the server may take to respond to its holder."""


class Conflict(NamedTuple):
    """Statements that found a database locked by the same holder, and failed or waited."""

    holder: Holder | None
    """None where the capture does not show who was writing."""
    database: str | None
    """Its name; None when the client that was kept waiting had opened it before the capture began."""
    last: Place
    """The response to the last of them."""
    times: int

    def ended(self) -> Conflict:
        """The same with the end of the holder's transaction, if that is known by now."""
        holder = self.holder
        if holder is None or holder.transaction is None:
            return self
        return self._replace(holder=holder._replace(until=holder.transaction.ended))


class Conflicts:
    """Adds up statements that found a database locked, by who held the lock."""

    def __init__(self) -> None:
        self._known: dict[tuple[Place | None, str | None], Conflict] = {}
        self.times = 0
        """Statements that found a database locked."""

    def add(self, statement: Statement) -> None:
        """Take any statement; of the holders those that kept few others from writing are forgotten first."""
        is_busy = statement.failure is not None and statement.failure.is_busy
        if statement.ended is not None and (is_busy or statement.locked_by is not None):
            self._add(Conflict(statement.locked_by, statement.database, statement.ended, 1))

    def merge(self, other: Conflicts) -> None:
        """Add what others have added up."""
        for conflict in other._known.values():
            self._add(conflict)

    def _add(self, conflict: Conflict) -> None:
        holder = conflict.holder
        key = (None, conflict.database) if holder is None else (holder.since, None)
        before = self._known.get(key)
        if before is None and len(self._known) >= _MOST:
            del self._known[min(self._known, key=lambda known: self._known[known].times)]
        if before is not None:
            conflict = conflict._replace(last=max(before.last, conflict.last), times=before.times + conflict.times)
        self._known[key] = conflict
        self.times += conflict.times

    def known(self) -> list[Conflict]:
        """In the order in which their holders were found first."""
        return [conflict.ended() for conflict in self._known.values()]


class Locks:
    """Remembers who wrote when."""

    def __init__(self) -> None:
        self._changes: deque[Holder] = deque(maxlen=_MOST)
        self._transactions: deque[tuple[Transaction, Holder]] = deque(maxlen=_MOST)

    def note(self, statement: Statement) -> None:
        """Take a statement, in the order in which they were answered."""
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
        """Who held the lock when a statement found the database locked; None where the capture does not show it."""
        return min(self._holders(statement), key=lambda holder: holder.since, default=None)

    def with_wait(self, statement: Statement) -> Statement:
        """The statement with `locked_by` and `unblocked`, if it spent most of its time queued behind other writers.

        The protocol does not show a wait. It is inferred when a statement needs the write lock, and proceeds only
        after another connection has released it.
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
        """The other connections that held the lock of a statement's database at some time during it."""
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
    """Whether a statement had to acquire the write lock: it is the first write of its transaction, or has none."""
    transaction, sql = statement.transaction, statement.understood
    if transaction is not None:
        return transaction.wrote == statement.request.place
    return sql.writes if sql is not None else statement.write is not None
