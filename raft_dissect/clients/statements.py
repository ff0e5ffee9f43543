"""Statements and transactions of clients, as plain values."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.clients.errors import without_values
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
    """SQLite's, extended or not, or dqlite's own from 1001 on; see `FAILURES` in the wire table."""
    message: str
    """As the server wrote it; it may hold values."""
    normal: str | None = None
    """The normal form of the statement, if it is known: names in it may be shown in the message too."""

    @property
    def is_busy(self) -> bool:
        """Whether the database was locked by somebody else."""
        return primary_code(self.code) == BUSY

    @property
    def text(self) -> str:
        """The message without values, or the meaning of the code where the message is misleading or unknown."""
        if self.code in (NOT_LEADER, LEADERSHIP_LOST):  # SQLite has no words for these: "disk I/O error"
            return FAILURES[self.code]
        return without_values(self.code, self.message, self.normal)


TransactionEnd = Literal["committed", "rolled_back", "leadership_lost", "connection_closed"]


class Transaction:
    """What a client did between BEGIN, or a first SAVEPOINT, and the end of that; single statements are none."""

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
        """Counts the transactions of a capture from 1."""
        self.stream = stream
        """From the client to the server."""
        self.database = database
        self.begun = begun
        """The request that began it; None when that is not in the capture."""
        self.wrote: Place | None = None
        """Its first change: from there on others cannot write to the database."""
        self.ended: Place | None = None
        """The response that ended it; None as long as it is open."""
        self.end: TransactionEnd | None = None
        self.failed: Place | None = None
        """Its last error after which SQLite may have rolled it back; only later statements show whether it did."""
        self.statements = 0
        """How many it had, those that began and ended it included."""
        self.is_unread = False
        """Whether it has a statement whose text is not in the capture, which may have written."""
        self.savepoint: str | None = None
        """The outermost savepoint, if that began it: its release commits."""

    @property
    def seconds(self) -> float | None:
        """How long it was open; None of one that is still open, or was begun before the capture."""
        if self.begun is None or self.ended is None:
            return None
        return (self.ended.time_ns - self.begun.time_ns) / 1e9


class Holder(NamedTuple):
    """Who held the write lock that a statement waited for, or did not get."""

    stream: Stream
    """From that client to the server."""
    since: Place
    """The request with which it began to write, or the end of its own wait for the lock."""
    until: Place | None
    """The response that ended that; None when it still went on at the end of what is known."""
    transaction: Transaction | None
    """None of a statement outside of one."""
    sql: str | None
    """What it began to write with, without values."""
    database: str | None
    """Its name; None when the client had opened it before the capture began."""
    is_certain: bool = False
    """Whether both are known to use the same database: others on the server have locks of their own."""

    def seconds(self, until: Place) -> float:
        """How long it had held the lock by a place."""
        return (min(until, self.until or until).time_ns - self.since.time_ns) / 1e9


class Write(NamedTuple):
    """What a statement made its leader replicate."""

    entries: int
    bytes: int
    """Of data in them: what each server stores."""
    sent: Place
    """The first packet that takes the first of them to a follower."""
    stored: Place | None
    """The acknowledgement of the last one that the leader has waited for; None when the capture has none."""


class Waits(NamedTuple):
    """The parts of the time that a client has waited for a change, in seconds."""

    execution: float
    """Until the leader sent the entry: SQLite, and whatever was executed before it."""
    followers: float
    """Until a majority had stored it: the network, and the disks of followers."""
    leader: float
    """Until the client had its answer: the leader's own disk, if it takes longer than its followers."""

    @property
    def longest(self) -> str:
        """The name of the longest part."""
        return max(zip(self, self._fields, strict=True))[1]


StatementOutcome = Literal["done", "failed", "interrupted", "unanswered"]


class Statement(NamedTuple):
    """One request to execute SQL, with what became of it."""

    request: ClientMessage
    """What the client sent, values included."""
    begun: Place
    """The first packet of the request."""
    ended: Place | None
    """The last packet of the response; None when the capture has none."""
    outcome: StatementOutcome
    """`unanswered` where the response is not in the capture: the statement may have been executed or not."""
    database: str | None
    """Its name; None when the client had opened it before the capture began."""
    sql: str | None
    """The text as it was sent, values included; None when it was prepared before the capture began."""
    understood: Sql | None
    """What the text says without its values."""
    rows: int | None
    """Rows that a query gave; None of anything else."""
    changes: int | None
    """Rows that it inserted, updated or deleted; None when it does nothing of that, or the capture does not say."""
    failure: Failure | None
    transaction: Transaction | None
    """The one that it belongs to, as far as the capture shows it."""
    first_rows: tuple[tuple[Value, ...], ...] = ()
    """The values of its first rows, if they were asked for."""
    write: Write | None = None
    """What it made the leader replicate, where the capture has that. Of a transaction the COMMIT does."""
    locked_by: Holder | None = None
    """Who held the write lock, if it failed for that reason or waited for the lock; of several, who held it longest."""
    unblocked: Place | None = None
    """The response that released the lock, if it waited for one. dqlite 1.18.2 and later can queue writers."""

    @property
    def stream(self) -> Stream:
        """From the client to the server."""
        return self.request.stream

    @property
    def seconds(self) -> float | None:
        """From the first packet of the request to the last one of the response."""
        return None if self.ended is None else (self.ended.time_ns - self.begun.time_ns) / 1e9

    @property
    def parts(self) -> tuple[tuple[str, ...], ...]:
        """Those of `understood.statements` that the request runs: only EXEC_SQL goes past the first."""
        if self.understood is None or self.request.type == _PREPARE:
            return ()
        return self.understood.statements if self.request.type == _EXEC_SQL else self.understood.statements[:1]

    @property
    def ends_transaction(self) -> bool:
        """Whether its transaction was over with it."""
        transaction = self.transaction
        return transaction is not None and transaction.ended is not None and transaction.ended == self.ended

    @property
    def waits(self) -> Waits | None:
        """Where the time of a change went; None where the capture does not show it."""
        write = self.write
        if write is None or write.stored is None or self.ended is None:
            return None
        times = (self.begun.time_ns, write.sent.time_ns, write.stored.time_ns, self.ended.time_ns)
        return Waits(*((after - before) / 1e9 for before, after in pairwise(times)))

    @property
    def lock_wait_seconds(self) -> float | None:
        """How long it was queued behind other writers, which is part of `waits.execution`; None if it was not."""
        return None if self.unblocked is None else (self.unblocked.time_ns - self.begun.time_ns) / 1e9

    @property
    def parameters(self) -> tuple[Value, ...]:
        """The values for its parameters; none if they are malformed or truncated."""
        try:
            values: tuple[Value, ...] = self.request.fields.get("parameters", ())
        except MalformedError:
            return ()
        return values
