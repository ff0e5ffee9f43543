"""The entry point of the client stage: turns a capture's client events into statements, in request order."""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import TYPE_CHECKING

from raft_dissect.clients.follower import Clients
from raft_dissect.clients.locks import Locks
from raft_dissect.clients.writes import Writes
from raft_dissect.values.clients import ClientGap
from raft_dissect.wire.client_table import REQUEST_NUMBERS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.clients.statements import Statement, Transaction
    from raft_dissect.values import Place
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.clients import ClientEvent

_ANSWERED_NS = 2_000_000_000
"""Delay after which every stream has been processed up to a given time: twice the engine's reordering timeout."""
_ASKED_NS = 2 * _ANSWERED_NS
MAX_WAITING = 100_000
"""Maximum buffered items. Beyond this limit, the oldest are released early."""
MAX_WAITING_BYTES = 8 << 20
"""Maximum buffered bytes. Beyond this limit, all items are released early."""
_place, _entry_size = itemgetter(0), itemgetter(2)
_PREPARE = REQUEST_NUMBERS["PREPARE"]
_READING = frozenset(("SELECT", "VALUES", "EXPLAIN"))


class StatementTracker:
    """Consumes the output of a `Dissection` with `clients=True`, and yields statements with their causes.

    The first `keep_rows` rows of each query are kept. Streams are processed with different delays, so a statement is
    yielded 4 s of capture time after its request. A statement that took more than 2 s may be yielded later, out of
    order. With `at_once`, for interactive use, statements are yielded immediately, and some of their causes may be
    missing.
    """

    def __init__(self, keep_rows: int = 0, *, at_once: bool = False) -> None:
        self._clients = Clients(keep_rows)
        self._writes = Writes()
        self._causes = _Causes(self._writes)
        self._at_once = at_once
        self._answered: _InOrder[Statement] = _InOrder(_ANSWERED_NS)
        self._asked: _InOrder[Statement | ClientGap] = _InOrder(_ASKED_NS)

    def feed(
        self, batch: MessageBatch, events: Iterable[ClientEvent], now_ns: int | None
    ) -> Iterator[Statement | ClientGap]:
        """Process a batch and the events that `take_clients` returned after it.

        `now_ns` is the current capture time.
        """
        self._writes.note(batch)
        self._take(events)
        yield from self._until(None if self._at_once else now_ns)

    def close(self, events: Iterable[ClientEvent] = ()) -> Iterator[Statement | ClientGap]:
        """End the capture, and yield everything that is still pending."""
        self._take(events)
        yield from self._until(None)

    def _take(self, events: Iterable[ClientEvent]) -> None:
        for event in events:
            if isinstance(event, ClientGap):
                self._asked.add(event.place, event)
            else:
                statement = self._clients.feed(event)
                if statement is not None:
                    self._answered.add(statement.ended or statement.begun, statement, _size(statement))

    def _until(self, now_ns: int | None) -> Iterator[Statement | ClientGap]:
        for statement in self._answered.until(now_ns):
            self._asked.add(statement.begun, self._causes.explain(statement), _size(statement))
        yield from self._asked.until(now_ns)


def _size(statement: Statement) -> int:
    """Return the total size in bytes of a statement's potentially large fields."""
    size = len(statement.request.body) + (len(statement.failure.message) if statement.failure is not None else 0)
    for row in statement.first_rows:
        size += sum(len(value) for _, value in row if isinstance(value, (str, bytes)))
    return size


class _InOrder[T]:
    """Releases items sorted by packet position. Items with the same position keep their order.

    Items are sorted on release, which is cheaper than a heap because they are nearly sorted already.
    """

    def __init__(self, wait_ns: int) -> None:
        self._wait_ns = wait_ns
        self._waiting: list[tuple[Place, T, int]] = []
        self._bytes = 0

    def add(self, place: Place, item: T, size: int = 0) -> None:
        """Buffer an item that holds `size` bytes of text and values."""
        self._waiting.append((place, item, size))
        self._bytes += size

    def until(self, now_ns: int | None) -> list[T]:
        """Remove and return the items that are at least `wait_ns` older than `now_ns`.

        If `now_ns` is None, all items are returned.
        """
        waiting = self._waiting
        waiting.sort(key=_place)
        n_ready = len(waiting)
        if now_ns is not None and self._bytes <= MAX_WAITING_BYTES:
            n_ready = bisect_right(waiting, now_ns - self._wait_ns, key=lambda entry: entry[0].time_ns)
            n_ready = max(n_ready, len(waiting) - MAX_WAITING)
        ready = [item for _, item, _ in waiting[:n_ready]]
        self._bytes -= sum(map(_entry_size, waiting[:n_ready]))
        del waiting[:n_ready]
        return ready


class _Causes:
    """Annotates statements, in response order, with the entries that `writes` has seen by then."""

    def __init__(self, writes: Writes) -> None:
        self._writes = writes
        self._locks = Locks()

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
