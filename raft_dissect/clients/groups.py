"""Aggregate the statements that differ only in their values.

The time and the replicated bytes of a COMMIT are divided among the writes in its transaction, because those writes
caused the cost.
"""

from __future__ import annotations

import re
from itertools import accumulate
from typing import TYPE_CHECKING

from raft_dissect.clients.locks import Conflicts
from raft_dissect.clients.statements import Waits
from raft_dissect.util.bounded import trim

if TYPE_CHECKING:
    from raft_dissect.clients.statements import Statement, Transaction
    from raft_dissect.values import Place

_MAX_GROUPS = 100_000
"""Default maximum number of groups."""
_MAX_CHANGES = 1000
"""Maximum number of writes per transaction that share the cost of its COMMIT."""
MAX_GROUP_TEXT = 32 << 20
"""Maximum total characters of SQL in all groups. Beyond this limit, the groups with the least total time are merged."""
MAX_ERRORS = 5
"""Maximum distinct error messages counted per group."""
_MAX_OPEN = 1000
"""Maximum open write transactions that are tracked. A transaction on a lost connection is never seen to end."""
_CONTROL = re.compile(r"(?:BEGIN|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE)\b[^;]*;?", re.IGNORECASE)


class Group:
    """Totals for the statements that share one normal form."""

    __slots__ = (
        "bytes",
        "changes",
        "count",
        "errors",
        "failures",
        "is_overflow",
        "rows",
        "seconds",
        "slowest",
        "slowest_seconds",
        "sql",
    )

    def __init__(self, sql: str | None) -> None:
        self.sql = sql
        """The normal form; None for statements whose text was not captured."""
        self.count = 0
        self.failures = 0
        self.errors: dict[str, int] = {}
        """Number of failures by redacted error message."""
        self.rows = 0
        """Rows returned."""
        self.changes = 0
        """Rows inserted, updated or deleted."""
        self.bytes = 0
        """Bytes that the leader replicated for these statements."""
        self.seconds = 0.0
        """Total latency of the statements that got a response."""
        self.slowest_seconds = 0.0
        self.slowest: Place | None = None
        """The request of the slowest statement."""
        self.is_overflow = False
        """Whether this is the overflow group, into which other groups are merged when there are too many."""

    @property
    def is_specific(self) -> bool:
        """Whether the SQL is known, and does more than begin or end a transaction."""
        return self.sql is not None and not _CONTROL.fullmatch(self.sql)

    def add(self, statement: Statement) -> None:
        self.count += 1
        self.failures += statement.outcome == "failed"
        if statement.failure is not None:
            self._note_error(statement.failure.text, 1)
        self.rows += statement.rows or 0
        self.changes += statement.changes or 0
        if statement.seconds is not None:
            self._note_slowest(statement.seconds, statement.begun)

    def merge(self, other: Group) -> None:
        self.is_overflow = self.is_overflow or other.is_overflow
        self.count += other.count
        self.failures += other.failures
        for error, count in other.errors.items():
            self._note_error(error, count)
        self.rows += other.rows
        self.changes += other.changes
        self.bytes += other.bytes
        self.seconds += other.seconds
        if other.slowest is not None:
            self._note_slowest(other.slowest_seconds, other.slowest)

    def _note_error(self, error: str, count: int) -> None:
        if error not in self.errors and len(self.errors) >= MAX_ERRORS:
            error = "other errors"
        self.errors[error] = self.errors.get(error, 0) + count

    def _note_slowest(self, seconds: float, begun: Place) -> None:
        if self.slowest is None or seconds > self.slowest_seconds:
            self.slowest_seconds, self.slowest = seconds, begun


class Groups:
    """Aggregates statements by their normal form."""

    def __init__(self, most: int = _MAX_GROUPS) -> None:
        """Once there are `most` groups, the half with the least total time is merged into one group without SQL."""
        self._most = most
        self._groups: dict[str | None, Group] = {}
        self._text_size = 0
        self._changing: dict[Transaction, list[str | None]] = {}
        """The normal forms of the writes in each open transaction."""
        self.writes = 0
        """Number of writes with a known latency breakdown."""
        self.waits = Waits(0.0, 0.0, 0.0)
        """The sum of the latency breakdowns of those writes."""
        self.lock_wait_seconds = 0.0
        """The part of `waits.execution` that was spent queued behind other writers."""
        self.longest: Transaction | None = None
        """The longest transaction that both began and ended in the capture."""
        self.conflicts = Conflicts()

    def add(self, statement: Statement) -> None:
        sql = _normal_form(statement)
        self._group(sql).add(statement)
        if statement.waits is not None:
            self._note_waits(1, statement.waits, statement.lock_wait_seconds or 0.0)
        self._share(statement, self._causes(statement) or [sql])
        self.conflicts.add(statement)
        if statement.ends_transaction:
            self._note_transaction(statement.transaction)

    def merge(self, other: Groups) -> None:
        """Add the totals of another instance."""
        for sql, group in other._groups.items():
            self._group(sql).merge(group)
        self._note_waits(other.writes, other.waits, other.lock_wait_seconds)
        self.conflicts.merge(other.conflicts)
        self._note_transaction(other.longest)

    def _note_waits(self, writes: int, waits: Waits, lock_wait_seconds: float) -> None:
        self.writes += writes
        self.lock_wait_seconds += lock_wait_seconds
        self.waits = Waits(*(whole + part for whole, part in zip(self.waits, waits, strict=True)))

    def _note_transaction(self, transaction: Transaction | None) -> None:
        """Keep the transaction if it is the longest so far."""
        if transaction is None or transaction.seconds is None:
            return
        if self.longest is None or transaction.seconds > (self.longest.seconds or 0.0):
            self.longest = transaction

    def _group(self, sql: str | None) -> Group:
        group = self._groups.get(sql)
        if group is None:
            if len(self._groups) >= self._most or self._text_size >= MAX_GROUP_TEXT:
                self._make_room()
            group = self._groups.setdefault(sql, Group(sql))
            self._text_size += len(sql or "")
        return group

    def _make_room(self) -> None:
        """Merge the groups with the least total time, to make room for new groups that may be more expensive."""
        groups = self.by_time()
        sizes = accumulate(len(group.sql or "") for group in groups[: self._most // 2])
        n_kept = sum(size <= MAX_GROUP_TEXT // 2 for size in sizes)
        kept = {group.sql: group for group in groups[:n_kept]}
        rest = kept.setdefault(None, self._groups.get(None, Group(None)))
        rest.is_overflow = True
        for group in groups[n_kept:]:
            if group is not rest:
                rest.merge(group)
        self._groups = kept
        self._text_size = sum(len(sql or "") for sql in kept)

    def _causes(self, statement: Statement) -> list[str | None]:
        """Return the writes that a statement commits; empty unless it commits a transaction."""
        transaction = statement.transaction
        if transaction is None:
            return []
        if statement.ends_transaction:
            changing = self._changing.pop(transaction, [])
            return changing if transaction.end == "committed" else []
        sql = statement.understood
        if sql.writes if sql is not None else statement.rows is None:
            changing = self._changing.setdefault(transaction, [])
            if len(changing) < _MAX_CHANGES:
                changing.append(_normal_form(statement))
            trim(self._changing, _MAX_OPEN)
        return []

    def _share(self, statement: Statement, causes: list[str | None]) -> None:
        """Divide a statement's time and replicated bytes among the groups in `causes`."""
        size = statement.write.bytes if statement.write is not None else 0
        share, rest = divmod(size, len(causes))
        for number, sql in enumerate(causes):
            group = self._group(sql)
            group.bytes += share + (rest if number == 0 else 0)
            group.seconds += (statement.seconds or 0.0) / len(causes)

    def by_time(self) -> list[Group]:
        """Return the groups by total time, largest first."""
        return sorted(self._groups.values(), key=lambda group: (-group.seconds, -group.count, group.sql or ""))


def _normal_form(statement: Statement) -> str | None:
    """Return the statement's normal form; None if its text is unknown."""
    return statement.understood.normal if statement.understood is not None else None
