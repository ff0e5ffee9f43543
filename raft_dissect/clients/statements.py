"""The result types for SQL statements and transactions."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.clients.errors import without_values
from raft_dissect.util.reprs import brief
from raft_dissect.wire.client_table import BUSY, FAILURES, LEADERSHIP_LOST, NOT_LEADER, REQUEST_NUMBERS, primary_code
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from raft_dissect.clients.sql import Sql
    from raft_dissect.values import Place, Stream
    from raft_dissect.values.clients import ClientMessage
    from raft_dissect.wire.client_codec import Value

_PREPARE, _EXEC_SQL = REQUEST_NUMBERS["PREPARE"], REQUEST_NUMBERS["EXEC_SQL"]


class Failure(NamedTuple):
    """Why a statement failed."""

    code: int
    """A primary or extended SQLite result code, or one of dqlite's own from 1001 on. See `client_table.FAILURES`."""
    message: str
    """The server's message, verbatim. It may contain private values."""
    normal: str | None = None
    """The statement's normal form, if known. Names that appear in the normal form are safe to show in the message."""

    @property
    def is_busy(self) -> bool:
        """Whether another connection had locked the database (SQLITE_BUSY)."""
        return primary_code(self.code) == BUSY

    @property
    def text(self) -> str:
        """The redacted message, or the meaning of the code if the message is misleading or unknown."""
        if self.code in (NOT_LEADER, LEADERSHIP_LOST):  # SQLite's message for these is "disk I/O error"
            return FAILURES[self.code]
        return without_values(self.code, self.message, self.normal)

    def __repr__(self) -> str:
        return brief(self, "code")


TransactionEnd = Literal["committed", "rolled_back", "leadership_lost", "connection_closed"]


class Transaction:
    """An explicit transaction, from BEGIN or the outermost SAVEPOINT to its end.

    Autocommit statements do not have one.
    """

    __slots__ = (
        "begun",
        "database",
        "end",
        "ended",
        "failed",
        "is_unread",
        "number",
        "savepoint",
        "statements",
        "stream",
        "wrote",
    )

    def __init__(self, number: int, stream: Stream, database: str | None, begun: Place | None) -> None:
        self.number = number
        """1-based number of the transaction within the capture."""
        self.stream = stream
        """The client-to-server stream."""
        self.database = database
        self.begun = begun
        """The request that began the transaction; None if it was not captured."""
        self.wrote: Place | None = None
        """The request that took the write lock."""
        self.ended: Place | None = None
        """The response that ended the transaction; None while it is open."""
        self.end: TransactionEnd | None = None
        self.failed: Place | None = None
        """The last error that may have caused an automatic rollback. Only later statements reveal whether it did."""
        self.statements = 0
        """Number of statements, including those that began and ended the transaction."""
        self.is_unread = False
        """Whether the transaction contains a statement whose text was not captured, and which may have been a write."""
        self.savepoint: str | None = None
        """The name of the savepoint that began the transaction, if any.

        Releasing this savepoint commits the transaction.
        """

    def __repr__(self) -> str:
        return brief(self, "number", "statements", "end")

    @property
    def seconds(self) -> float | None:
        """How long the transaction was open; None if it is still open, or if it began before the capture."""
        if self.begun is None or self.ended is None:
            return None
        return (self.ended.time_ns - self.begun.time_ns) / 1e9


class Holder(NamedTuple):
    """The holder of the write lock that a statement waited for or failed to get."""

    stream: Stream
    """The stream from the lock holder to the server."""
    since: Place
    """The request with which the holder began to write or, if the holder itself had to wait, the end of that wait."""
    until: Place | None
    """The response that released the lock; None if no release has been seen."""
    transaction: Transaction | None
    """The holder's transaction; None for an autocommit statement."""
    sql: str | None
    """The normal form of the holder's first write."""
    database: str | None
    """The database name; None if the holder had opened it before the capture."""
    is_certain: bool = False
    """Whether the holder and the blocked client are known to use the same database. Each database has its own lock."""

    def seconds(self, until: Place) -> float:
        """Return how long the lock had been held at `until`, in seconds."""
        return (min(until, self.until or until).time_ns - self.since.time_ns) / 1e9

    def __repr__(self) -> str:
        return brief(self, "stream", since_frame=self.since.frame)


class Write(NamedTuple):
    """The Raft entries that the leader replicated for a statement."""

    entries: int
    bytes: int
    """Total size of the entries' data, which each server stores."""
    sent: Place
    """The first packet that carries the first entry to a follower."""
    stored: Place | None
    """The follower acknowledgement of the last entry that let the leader commit; None if it was not captured."""


class Waits(NamedTuple):
    """The latency of a write, broken down into phases, in seconds."""

    execution: float
    """Time until the leader sent the entry, spent executing in SQLite and queueing behind earlier statements."""
    followers: float
    """Further time until a quorum had stored the entry, spent on the network and on the followers' disks."""
    leader: float
    """Further time until the client got the response, spent on the leader's disk if it is slower than the followers."""

    @property
    def longest(self) -> str:
        """The name of the longest phase."""
        return max(zip(self, self._fields, strict=True))[1]


StatementOutcome = Literal["done", "failed", "interrupted", "unanswered"]


class Statement(NamedTuple):
    """One request to execute SQL, and its outcome."""

    request: ClientMessage
    """The request as sent, including private values."""
    begun: Place
    """The first packet of the request."""
    ended: Place | None
    """The last packet of the response; None if it was not captured."""
    outcome: StatementOutcome
    """`unanswered` means that no response was captured; the statement may or may not have been executed."""
    database: str | None
    """The database name; None if the client had opened it before the capture."""
    sql: str | None
    """The SQL as sent, including private values; None if it was prepared before the capture."""
    understood: Sql | None
    """The SQL without its values, and its classification."""
    rows: int | None
    """Number of rows that a query returned; None for other statements."""
    changes: int | None
    """Number of rows inserted, updated or deleted; None if not applicable or unknown."""
    failure: Failure | None
    transaction: Transaction | None
    """The enclosing transaction, if the capture shows one."""
    first_rows: tuple[tuple[Value, ...], ...] = ()
    """The first rows of the result, if `keep_rows` requested them."""
    write: Write | None = None
    """The replicated entries, if they were captured. In a transaction, they belong to the COMMIT."""
    locked_by: Holder | None = None
    """The lock holder that made the statement fail or wait.

    If there were several, the one that held the lock longest.
    """
    unblocked: Place | None = None
    """The response that released the lock, if the statement waited. dqlite 1.18.2 and later can queue writers."""

    @property
    def stream(self) -> Stream:
        """The client-to-server stream."""
        return self.request.stream

    @property
    def seconds(self) -> float | None:
        """Latency from the first packet of the request to the last packet of the response; None if unanswered."""
        return None if self.ended is None else (self.ended.time_ns - self.begun.time_ns) / 1e9

    @property
    def parts(self) -> tuple[tuple[str, ...], ...]:
        """The items of `understood.statements` that the request executes.

        Only EXEC_SQL executes more than the first item.
        """
        if self.understood is None or self.request.type == _PREPARE:
            return ()
        return self.understood.statements if self.request.type == _EXEC_SQL else self.understood.statements[:1]

    @property
    def ends_transaction(self) -> bool:
        """Whether this statement ended its transaction."""
        transaction = self.transaction
        return transaction is not None and transaction.ended is not None and transaction.ended == self.ended

    @property
    def waits(self) -> Waits | None:
        """The latency breakdown of a write; None if the capture does not show it."""
        write = self.write
        if write is None or write.stored is None or self.ended is None:
            return None
        times = (self.begun.time_ns, write.sent.time_ns, write.stored.time_ns, self.ended.time_ns)
        return Waits(*((after - before) / 1e9 for before, after in pairwise(times)))

    @property
    def lock_wait_seconds(self) -> float | None:
        """Time spent queued behind other writers, which is part of `waits.execution`; None if it did not wait."""
        return None if self.unblocked is None else (self.unblocked.time_ns - self.begun.time_ns) / 1e9

    @property
    def parameters(self) -> tuple[Value, ...]:
        """The parameter values; empty if they are malformed or truncated."""
        try:
            values: tuple[Value, ...] = self.request.fields.get("parameters", ())
        except MalformedError:
            return ()
        return values

    def __repr__(self) -> str:
        return brief(self, "outcome", "rows", "changes", "seconds", request=self.request.name, frame=self.begun.frame)
