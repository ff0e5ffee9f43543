"""The activity of dqlite clients at each server: successful writes, repeated failures and long waits.

`streams/turns.py` collects this data in every raft-dissect command, from the first bytes of each request and response.
SQL text and error messages are stored verbatim, including private values, so only `clients/observed.py` may convert
them to output.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.observed.activity import Activity
from raft_dissect.observed.leader_requests import WORD_RECORDS, LeaderRequests
from raft_dissect.observed.statement_waits import StatementWaits
from raft_dissect.util.bounded import put
from raft_dissect.values.messages import Place
from raft_dissect.wire.table import DQLITE_REQUESTS

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.observed.observations import ObservedConnection, TlsRecord
    from raft_dissect.values.messages import Stream

MAX_SERVERS = 256
"""Maximum listening addresses whose clients are tracked. The oldest is dropped."""
MAX_RUNS = 100
"""Maximum failure runs, and maximum long waits, kept per server. The oldest are dropped."""
MAX_TEXT = 2048
"""Maximum bytes kept per request."""
QUIET_NS = 30_000_000_000
"""Failures separated by more than this interval belong to different runs. An idle LXD writes every 10 s."""
LONG_NS = 1_000_000_000
"""Waits and lock contention shorter than this are not kept."""
_SAMPLES = 1000
_QUICK = 64  # a power of two
_MEMBER_ROWS = 32
_QUEUE = 8
_LARGEST_HEAD = max(WORD_RECORDS)
"""The Go client writes the 8-byte header of a request separately."""
_ENTRY_RECORD = 1000
"""Minimum size in bytes of a TLS record that can hold a database page."""
_HANDSHAKE_NS = 1_000_000_000
_MAX_CONNECTIONS, _MAX_FAILED_HOSTS = 10_000, 64

REQUEST_TYPES = {name: number for number, name in DQLITE_REQUESTS.items()}
PREPARED = REQUEST_TYPES["EXEC"], REQUEST_TYPES["QUERY"]
EXECUTING = (*PREPARED, REQUEST_TYPES["EXEC_SQL"], REQUEST_TYPES["QUERY_SQL"])

Fault = Literal["locked", "storage", "leadership"]
"""Causes of a failed statement, other than errors in the application itself."""


class Request(NamedTuple):
    """A request to prepare or execute a statement."""

    stream: Stream
    """The client-to-server stream."""
    place: Place
    body: bytes
    """The start of the request body that carried the SQL: 8 bytes, then the SQL text if it was captured."""


class Refusal(NamedTuple):
    """A statement that failed because of a `Fault`."""

    request: Request
    place: Place
    """The packet of the error response."""
    code: int
    message: str
    holder: Request | None = None
    """The statement with which another client acquired the write lock, if it was captured."""
    is_same_database: bool = False
    """Whether the request and the lock holder are known to use the same database."""

    @property
    def held_ns(self) -> int:
        """How long the other client had held the write lock at the time of the failure; 0 if unknown."""
        return 0 if self.holder is None else self.place.time_ns - self.holder.place.time_ns


class FailureRun(NamedTuple):
    """Consecutive failures of one kind at one server. A `locked` run ends when the lock changes hands."""

    fault: Fault
    first: Place
    """The first request that failed; never earlier than the last successful write before the run."""
    times: int
    latest: Refusal
    database: bytes | None
    """The database on which the first failure occurred; None if it was opened before the capture started."""
    writes: int
    """The value of `ServerActivity.writes` at the first failure."""
    succeeded: int = 0
    """Writes that succeeded at this server between the first and the latest failure."""
    released: Place | None = None
    """The response that showed that the lock was free again."""
    hosts: tuple[str, ...] = ()
    """The client's host for each of the latest failures."""

    @property
    def span_ns(self) -> int:
        """Time from the first request to the latest failure."""
        return self.latest.place.time_ns - self.first.time_ns

    @property
    def held_ns(self) -> int:
        """Lower bound on how long the lock had been held at the latest failure."""
        return max(self.span_ns, self.latest.held_ns)


class Wait(NamedTuple):
    """A request that got no response for a long time."""

    request: Request
    answered: Place | None
    is_execution: bool
    """False if the request only prepares the statement."""
    quick: tuple[bytes, ...]
    """Request bodies of the most recent statements that this server executed without delay."""
    closed: Place | None = None
    """The packet that closed the connection, if it ended without a response."""


class Session:
    """One client connection."""

    __slots__ = (
        "asked_file",
        "asked_frame",
        "asked_ns",
        "body",
        "database",
        "has_changes",
        "in_transaction",
        "is_waiting",
        "observed",
        "prepared",
        "server",
        "stream",
        "type",
    )

    def __init__(self, stream: Stream, observed: ObservedConnection, server: ServerActivity) -> None:
        self.stream, self.observed, self.server = stream, observed, server
        self.type = 0
        """The type of the latest request."""
        self.body = b""
        self.asked_ns = self.asked_frame = self.asked_file = 0
        self.is_waiting = False
        self.prepared: dict[bytes, bytes] = {}
        """The body of each PREPARE request, keyed by statement id."""
        self.database: bytes | None = None
        self.in_transaction = self.has_changes = False

    def abandon(self) -> None:
        """Forget the open request and transaction, whose end cannot show once the connection is no longer tracked."""
        self.is_waiting = False
        self.server.holders.pop(self, None)

    def request(self) -> Request:
        """Return the latest request, with the text of its prepared statement."""
        body = self.prepared.get(self.body[:8], self.body[:8]) if self.type in PREPARED else self.body
        return Request(self.stream, Place(self.asked_ns, self.asked_frame, self.asked_file), body)

    def wait(self, answered: Place | None) -> Wait:
        """Return a `Wait` record for the latest request."""
        end = self.observed.end
        closed = None if answered is not None or end is None else end.place
        return Wait(self.request(), answered, self.type in EXECUTING, tuple(filter(None, self.server.quick)), closed)


class ServerActivity:
    """The client activity at one listening address."""

    __slots__ = (
        "_limit",
        "_quick_at",
        "errors",
        "failing",
        "holders",
        "latencies",
        "locked",
        "member_rows",
        "quick",
        "runs",
        "sessions",
        "stalls",
        "waits",
        "writes",
        "written",
    )

    def __init__(self) -> None:
        self.sessions: list[Session] = []
        self._limit = 16
        self.holders: dict[Session, tuple[int, int, int, bytes]] = {}
        """The open write transactions, oldest first, each with the time, frame, file and body of its first write."""
        self.quick = [b""] * _QUICK
        """Ring buffer of the bodies of the latest statements that were executed without delay."""
        self._quick_at = 0
        self.reset()

    def reset(self) -> None:
        """Clear the history, but keep the open sessions and transactions."""
        self.writes = 0
        """Number of successful commits and autocommit statements that changed rows."""
        self.written = Activity()
        self.latencies: deque[int] = deque(maxlen=_SAMPLES)
        """Latencies of the most recent writes, in nanoseconds."""
        self.stalls: deque[tuple[int, int]] = deque(maxlen=MAX_RUNS)
        """The request and response times of the most recent slow writes."""
        self.errors: deque[tuple[int, int]] = deque(maxlen=MAX_RUNS)
        """The times and result codes of the most recent failures that belong to no `FailureRun`."""
        self.failing: dict[Fault, FailureRun] = {}
        """The ongoing failure runs, which the next failure may extend."""
        self.runs: deque[FailureRun] = deque(maxlen=MAX_RUNS)
        """Finished runs, excluding brief lock contention."""
        self.locked = Contention(0, None, None)
        self.waits: deque[Wait] = deque(maxlen=MAX_RUNS)
        self.member_rows: deque[tuple[Place, bytes]] = deque(maxlen=_MEMBER_ROWS)
        """The latest responses that contain rows of the `nodes` table of LXD or Incus."""

    def add(self, session: Session) -> None:
        """Add a session, and periodically drop the sessions that have ended."""
        if len(self.sessions) >= self._limit:
            for old in self.sessions:
                if old.observed.is_over:
                    self._drop(old)
            self.sessions = [old for old in self.sessions if not old.observed.is_over]
            self._limit = 2 * len(self.sessions) + 16
        self.sessions.append(session)

    def note_quick(self, body: bytes) -> None:
        """Record a statement that was executed without delay."""
        self._quick_at = at = (self._quick_at + 1) & (_QUICK - 1)
        self.quick[at] = body

    def open_writes(self) -> list[tuple[Session, Request]]:
        """Return the connections with an open write transaction, each with its first write, newest first."""
        return [
            (session, Request(session.stream, Place(time_ns, frame, file), body))
            for session, (time_ns, frame, file, body) in reversed(self.holders.items())
            if session.observed.end is None
        ]

    def _drop(self, session: Session) -> None:
        self.holders.pop(session, None)
        if session.is_waiting and session.observed.end is not None:
            self.waited(session.wait(None))

    def waited(self, wait: Wait) -> None:
        """Record a wait, unless the request was queued behind many others.

        This keeps a long queue from evicting the record of the statement at its head.
        """
        front = self.waits[-_QUEUE] if len(self.waits) >= _QUEUE else None
        until = None if front is None else front.answered or front.closed
        if front is None or until is None or not front.request.place <= wait.request.place <= until:
            self.waits.append(wait)

    def refused(self, session: Session, fault: Fault, refusal: Refusal) -> FailureRun:
        """Count a failure, and return the run that it belongs to."""
        run = self.failing.get(fault)
        if run is not None and refusal.request.place.time_ns - run.latest.place.time_ns > QUIET_NS:
            self.runs.append(run)
            run = None
        if run is None:
            first = refusal.request.place
            if first.time_ns < self.written.last_ns:  # the request was queued, or its timestamp is out of order
                first = first._replace(time_ns=self.written.last_ns)
            run = FailureRun(fault, first, 1, refusal, session.database, self.writes)
        else:
            run = run._replace(times=run.times + 1, latest=refusal, succeeded=self.writes - run.writes)
        run = run._replace(hosts=(*run.hosts, session.stream.source.host)[-_MAX_FAILED_HOSTS:])
        self.failing[fault] = run
        if fault == "locked":
            times, longest, _ = self.locked
            longest = refusal if longest is None or refusal.held_ns > longest.held_ns else longest
            self.locked = Contention(times + 1, longest, refusal.place)
        return run

    def unlocked(self, session: Session, place: Place) -> bool:
        """Record that a client acquired or released the write lock.

        Return whether this ends a long period of contention.
        """
        run = self.failing.get("locked")
        if run is None or not may_be_equal(run.database, session.database):
            return False
        del self.failing["locked"]
        is_long = run.held_ns >= LONG_NS
        if is_long:
            self.runs.append(run._replace(released=place))
        return is_long

    def all_waits(self) -> list[Wait]:
        """Return the long waits and the unanswered requests, in request order."""
        pending = [session.wait(None) for session in self.sessions if session.is_waiting]
        return sorted([*self.waits, *pending], key=lambda wait: wait.request.place)

    def all_runs(self) -> list[FailureRun]:
        """Return the runs of failures, finished or not."""
        return [*self.runs, *self.failing.values()]

    def forget(self, before_ns: int) -> None:
        """Drop everything that ended before `before_ns`."""
        self.written.timeline().forget(before_ns)
        while self.runs and self.runs[0].latest.place.time_ns < before_ns:
            self.runs.popleft()
        while self.waits and self.waits[0].request.place.time_ns < before_ns:
            self.waits.popleft()
        if self.locked.last is not None and self.locked.last.time_ns < before_ns:
            self.locked = Contention(0, None, None)


class Contention(NamedTuple):
    """A summary of the statements that failed at one server because a database was locked."""

    times: int
    longest: Refusal | None
    """The failure at which the lock had been held longest."""
    last: Place | None


class ClientActivity:
    """The client activity at all servers in a capture."""

    def __init__(self) -> None:
        self.servers: dict[str, ServerActivity] = {}
        """The activity at each server, keyed by listening address."""
        self.changed_ns = 0
        """Time of the last observation that could start or end a finding."""
        self.encrypted: dict[ObservedConnection, Place] = {}
        """TLS connections that seem to carry statements, each with its latest request."""
        self.preexisting: deque[ObservedConnection] = deque(maxlen=_MAX_CONNECTIONS)
        """All connections that were opened before the capture, regardless of protocol."""
        self.large: dict[str, Activity] = {}
        """The times at which each host sent TLS records large enough to hold a log entry."""
        self.leader_requests = LeaderRequests()
        self.statement_waits = StatementWaits()
        self._head: TlsRecord | None = None

    def server(self, address: str) -> ServerActivity:
        """Return the client activity at a listening address, creating the record if needed."""
        if address not in self.servers:
            if len(self.servers) >= MAX_SERVERS:
                del self.servers[min(self.servers, key=lambda known: self.servers[known].written.last_ns)]
            self.servers[address] = ServerActivity()
        return self.servers[address]

    def take_records(self, records: Iterable[TlsRecord]) -> None:
        """Detect statements in TLS traffic by their record sizes: a request header followed by a longer body.

        Leader probes are not counted, because their body is short.
        """
        for record in records:
            if not record.by_client or (self._head is None and _LARGEST_HEAD < record.size < _ENTRY_RECORD):
                continue
            connection, head = record.connection, self._head
            self._head = record if record.size in WORD_RECORDS else None
            if head is not None and head.connection is connection and _is_body(record.size - head.size):
                self._sent_statement(connection, head.place)
            elif record.size >= _ENTRY_RECORD and _is_established(record):
                if (host := connection.client.host) not in self.large:
                    put(self.large, host, Activity(), _MAX_CONNECTIONS)
                self.large[host].note(*record.place)

    def time_requests(self, records: Sequence[TlsRecord]) -> None:
        """Match responses to requests, after `take_records`. Only captures with facts about a host are worth it."""
        self.leader_requests.take_records(records)
        self.statement_waits.take_records(records, self.encrypted)

    def _sent_statement(self, connection: ObservedConnection, place: Place) -> None:
        self.encrypted.pop(connection, None)
        put(self.encrypted, connection, place, _MAX_CONNECTIONS)

    def reset(self) -> None:
        """Clear the history, but keep the open sessions and transactions."""
        for server in self.servers.values():
            server.reset()

    def forget(self, before_ns: int) -> None:
        """Drop everything that ended before `before_ns` (nanoseconds since the epoch)."""
        for server in self.servers.values():
            server.forget(before_ns)
        for sent in self.large.values():
            sent.timeline().forget(before_ns)
        for connection, place in list(self.encrypted.items()):
            if connection.is_over and place.time_ns < before_ns:
                del self.encrypted[connection]


def may_be_equal(database: bytes | None, other: bytes | None) -> bool:
    """Whether two connections could be using the same database.

    None stands for a database opened before the capture.
    """
    return database is None or other is None or database == other


def _is_body(more: int) -> bool:
    return more > 0 and not more % 8


def _is_established(record: TlsRecord) -> bool:
    """Whether a TLS record arrived too long after its connection was accepted to be a client certificate."""
    accepted = record.connection.accepted
    return accepted is None or record.place.time_ns - accepted.time_ns > _HANDSHAKE_NS
