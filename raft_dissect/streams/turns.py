"""Tracks dqlite clients from the first bytes of each request and response, cheaply enough to run in every command.

A client and its server take turns, so a message starts whenever the sending side changes. Nothing is reassembled, and
only the first word of a statement is read. The result types are in `observed/client_activity.py`.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from raft_dissect.observed import client_activity, slow_writes
from raft_dissect.observed.client_activity import REQUEST_TYPES, ClientActivity, Refusal, Session, may_be_equal
from raft_dissect.util import octets
from raft_dissect.values import ClientWait
from raft_dissect.wire.errors import MalformedError

if TYPE_CHECKING:
    from raft_dissect.observed.client_activity import Fault, Request
    from raft_dissect.observed.observations import ObservedConnection
    from raft_dissect.streams.directions import Direction

COMPILED = not __file__.endswith(".py")

# These module-level names are C constants in the compiled build.
_LONG_WAIT = 100_000_000
"""Initial threshold for a long wait, in nanoseconds."""
_SLOW_NS, _LONG_NS, _MAX_TEXT = slow_writes.SLOW_NS, client_activity.LONG_NS, client_activity.MAX_TEXT
_HEAD, _TYPE_AT = 8, 4
_OPEN, _PREPARE = REQUEST_TYPES["OPEN"], REQUEST_TYPES["PREPARE"]
_EXEC, _QUERY = REQUEST_TYPES["EXEC"], REQUEST_TYPES["QUERY"]
_EXEC_SQL = REQUEST_TYPES["EXEC_SQL"]
_FAILURE, _DB, _STMT, _RESULT, _ROWS = 0, 4, 5, 6, 7
_ROWS_AT = 16
"""Offset of `rows_affected` in a RESULT."""
_MAX_PREPARED = 1000
_PROTOCOL = (1).to_bytes(8, "little")
_LEADER = (1).to_bytes(4, "little")
"""The type and schema of the response to a `Leader` request."""
_SMALLEST_MSS = 500
_NO_ROWS = bytes(8)
_MEMBER_COLUMNS = b"schema\0\0api_extensions\0"
_SCHEMA_AT = 56
"""Offset of these columns in a member list, after `id`, `name`, `address` and `description`."""
_S = ord("s")
_MEMBERS_POLL_NS = 10_000_000_000

# The effect of a statement on the write lock.
_OTHER, _WRITE, _BEGIN, _BEGIN_LOCKED, _COMMIT, _ROLLBACK = range(6)
_FIRST_WORD = re.compile(rb"(?:\s|--[^\n]*\n|/\*.*?\*/)*([a-zA-Z]*)", re.DOTALL)
_VERBS = {
    **dict.fromkeys((b"INSERT", b"UPDATE", b"DELETE", b"REPLACE", b"CREATE", b"DROP", b"ALTER", b"WITH"), _WRITE),
    b"BEGIN": _BEGIN,
    b"COMMIT": _COMMIT,
    b"END": _COMMIT,
    b"ROLLBACK": _ROLLBACK,
}
_USUAL_WRITES = frozenset((b"INSERT", b"UPDATE", b"DELETE", b"REPLAC", b"\nINSER", b"\nUPDAT", b"\nDELET", b""))
"""The first six bytes of most writes. An EXEC whose text was not captured is assumed to be a write."""

_BUSY, _BUSY_SNAPSHOT = 5, 517
_LEADERSHIP = (10250, 10506)
"""The "not leader" and "leadership lost" codes, which dqlite reports as extended I/O errors."""
_STORAGE = (7, 8, 10, 11, 13, 14, 26)
"""SQLite's primary codes NOMEM, READONLY, IOERR, CORRUPT, FULL, CANTOPEN and NOTADB."""
_DONE = "no more rows available"
"""SQLite's message after a successful statement. With it, the commit has failed, and the code may be any of Raft's."""


def _effect(body: bytes) -> int:
    """The effect of a request's statements on the write lock."""
    text = body[_HEAD:].partition(b"\0")[0].upper()
    first = _FIRST_WORD.match(text)
    effect = _OTHER if first is None else _VERBS.get(first[1], _OTHER)
    if effect == _ROLLBACK and b"TO" in text.split():
        return _OTHER
    if first is not None and first[1] in (b"CREATE", b"DROP") and b"EXISTS" in text.split()[:6]:
        return _OTHER  # the statement may be a no-op, which succeeds even if the database is locked
    if effect != _BEGIN:
        return effect
    begin, _, rest = text.rstrip(b"; \t\r\n").partition(b";")
    if rest.endswith((b"COMMIT", b"END", b"TRANSACTION")) or len(body) >= _MAX_TEXT:
        return _WRITE
    return _BEGIN_LOCKED if rest or b"IMMEDIATE" in begin or b"EXCLUSIVE" in begin else _BEGIN


def _usual_effect(body: bytes) -> int:
    """Like `_effect`, with shortcuts for the most common statements."""
    if body.startswith(b"BEGIN\0", _HEAD):
        return _BEGIN
    if body.startswith(b"COMMIT", _HEAD):
        return _COMMIT
    return _WRITE if body[_HEAD:14] in _USUAL_WRITES else _effect(body)


def _fault(code: int, message: str) -> Fault | None:
    """Classify an error; None for an application error, such as a constraint violation."""
    if code in _LEADERSHIP:
        return "leadership"
    if code & 0xFF == _BUSY and code != _BUSY_SNAPSHOT:
        return "locked"
    return "storage" if code & 0xFF in _STORAGE or message == _DONE else None


def _error(response: bytes) -> tuple[int, str]:
    """The code and the message of a FAILURE; 0 if they are not in its first segment."""
    from raft_dissect.wire.client_codec import decode_response  # imported lazily: few captures have failures

    try:
        fields = decode_response(_FAILURE, 0, response[_HEAD:])
    except MalformedError:
        return 0, ""
    return fields["code"], fields["message"]


def _is_request(direction: Direction, segment: bytes) -> bool:
    """Whether the first segment of a turn opens a database or has a statement."""
    words, type_ = int.from_bytes(segment[:_TYPE_AT], "little"), segment[_TYPE_AT]
    if type_ not in (_OPEN, _PREPARE, *client_activity.EXECUTING) or segment[5] > 1 or segment[6] or segment[7]:
        return False
    size = _HEAD * (words + 1)
    if not words or not (len(segment) in (_HEAD, size) or _SMALLEST_MSS <= len(segment) < size):
        return False
    if direction.connection.client is not None:
        return direction.connection.client is direction
    # Responses use the same type numbers as requests. But a server never sends a header in its own segment, and its DB
    # and EMPTY responses are one word long.
    is_certain = len(segment) == _HEAD or (type_ in (_PREPARE, _EXEC_SQL) and words > 1)
    observed = direction.stream.observed
    return is_certain or (observed is not None and observed.client == direction.stream.source)


def _note_leader(direction: Direction, observed: ObservedConnection, segment: bytes) -> None:
    """Record a response to the `Leader` request, which holds an id and an address. Both are empty without a leader."""
    words = int.from_bytes(segment[:_TYPE_AT], "little")
    if words > 1 and len(segment) == _HEAD * (words + 1) and direction.stream.source == observed.server:
        route = observed.observations.route(observed.client.host, observed.server)
        route.mark("led" if any(segment[_HEAD:]) else "leaderless", direction.last)


def _holder(session: Session) -> tuple[Request | None, bool]:
    """Return the first write of the transaction that blocks a client, and whether their databases surely match."""
    for other, request in session.server.open_writes():
        if other is not session and may_be_equal(other.database, session.database):
            is_same = other.database is not None and session.database is not None
            if is_same or session.server.written.last_ns <= request.place.time_ns:
                return request, is_same
    return None, False


class ClientTurns:
    """Processes every segment that is not known to carry Raft."""

    __slots__ = ("_long_wait", "_members_ns", "activity", "has_statements", "waits")

    def __init__(self) -> None:
        self.activity = ClientActivity()
        self.has_statements = False
        """Whether any client has sent a statement."""
        self.reset()

    def reset(self) -> None:
        """Clear the history, but keep the open sessions."""
        self._long_wait = _LONG_WAIT
        self._members_ns = 0
        self.waits: list[ClientWait] = []
        """The waits that set a new maximum; each is at least twice as long as the previous one."""
        self.activity.reset()

    def feed_payload(self, direction: Direction, data: bytes, at: int, stop: int) -> bool:
        """Process the payload of a segment, `data[at:stop]`. Return whether it may change a finding."""
        session = direction.session
        if session is None:
            if not direction.sent_last:
                self._recognise(direction, data, at, stop)
            return False
        if session.stream is not direction.stream:
            if not session.is_waiting or stop - at < _HEAD:
                return False
            session.is_waiting = False
            return self._response(session, direction, data, at, stop)
        if not session.is_waiting or session.body:
            # While a request is open, another one starts only if the capture lacks the response.
            if stop - at < _HEAD or (session.is_waiting and not _is_request(direction, data[at:stop])):
                return False
            session.is_waiting = True
            session.type = data[at + _TYPE_AT]
            session.asked_ns = direction.last_ns
            session.asked_frame = direction.last_frame
            session.asked_file = direction.last_file
            at += _HEAD
            if at == stop:  # Go sends the header separately
                session.body = b""
                return False
        if stop - at > _MAX_TEXT:
            stop = at + _MAX_TEXT
        session.body = octets.part(data, at, stop - at) if COMPILED else data[at:stop]
        return False

    def _recognise(self, direction: Direction, data: bytes, at: int, stop: int) -> None:
        """Examine the first segment of a turn on a connection that is not known to belong to a client."""
        if direction.framer.kind == "tls":
            direction.sent_last = direction.peer.sent_last = True  # both flags stay set from now on
            return
        if data.startswith(_PROTOCOL, at, stop):
            at += _HEAD
        if stop - at < _HEAD:
            return
        direction.sent_last, direction.peer.sent_last = True, False
        stream = direction.stream
        if stream.observed is not None and _is_request(direction, data[at:stop]):
            session = Session(stream, stream.observed, self.activity.server(str(stream.destination)))
            session.server.add(session)
            direction.session = direction.peer.session = session
            self.has_statements = True
            self.feed_payload(direction, data, at, stop)
        elif stream.observed is not None and data.startswith(_LEADER, at + _TYPE_AT):
            _note_leader(direction, stream.observed, data[at:stop])

    def _response(self, session: Session, direction: Direction, data: bytes, at: int, stop: int) -> bool:
        """Process the first segment of a response."""
        type_, waited_ns, body = data[at + _TYPE_AT], direction.last_ns - session.asked_ns, session.body
        is_notable = (waited_ns >= self._long_wait or waited_ns >= _LONG_NS) and self._waited(session, direction)
        if type_ in (_ROWS, _RESULT):
            if session.type in (_EXEC, _QUERY):
                body = session.prepared.get(body[:_HEAD]) or body[:_HEAD]
            if type_ == _RESULT:
                return self._executed(session, direction, body, data, at) or is_notable
            if waited_ns < _LONG_WAIT:
                session.server.note_quick(body)
            schema = at + _SCHEMA_AT
            if schema < stop and data[schema] == _S and data.startswith(_MEMBER_COLUMNS, schema):
                return self._members(session, direction, data[at:stop]) or is_notable
        elif type_ == _STMT and session.type == _PREPARE:
            if len(session.prepared) >= _MAX_PREPARED:
                session.prepared.clear()
            session.prepared[data[at + _HEAD : at + 16]] = body
        elif type_ == _FAILURE:
            return self._failed(session, direction, data[at:stop]) or is_notable
        elif type_ == _DB and session.type == _OPEN:
            session.database = body.partition(b"\0")[0]
        return is_notable

    def _waited(self, session: Session, direction: Direction) -> bool:
        wait = session.wait(direction.last)
        waited_ns = direction.last_ns - session.asked_ns
        # Reparsing a wait explains little if the start of the connection is missing, so in that case record only long
        # waits.
        if waited_ns >= self._long_wait and (direction.connection.client is not None or waited_ns >= _LONG_NS):
            self._long_wait = 2 * waited_ns
            self.waits.append(ClientWait(direction.stream, wait.request.place, direction.last))
        if waited_ns < _LONG_NS:
            return False
        session.server.waited(wait)
        self.activity.changed_ns = direction.last_ns
        return True

    def _executed(self, session: Session, direction: Direction, body: bytes, data: bytes, at: int) -> bool:
        """Process the RESULT that starts at `data[at]`."""
        effect, server = _usual_effect(body), session.server
        if effect == _WRITE:
            if direction.last_ns - session.asked_ns < _LONG_WAIT:
                server.note_quick(body)
            session.has_changes = session.has_changes or not data.startswith(_NO_ROWS, at + _ROWS_AT)
            if session.in_transaction and session in server.holders:
                return False
        elif effect == _OTHER:
            return False
        else:
            was_holder = bool(server.holders) and server.holders.pop(session, None) is not None
            session.in_transaction = effect in (_BEGIN, _BEGIN_LOCKED)
            session.has_changes = session.has_changes and not session.in_transaction
            if effect == _BEGIN or not (was_holder or session.in_transaction):
                return False
        if session.in_transaction:
            server.holders[session] = session.asked_ns, session.asked_frame, session.asked_file, body
        return self._lock_passed(session, direction, effect != _ROLLBACK)

    def _lock_passed(self, session: Session, direction: Direction, is_committed: bool) -> bool:
        """Record that a client took or released the write lock. `is_committed` is false for a rollback."""
        server, is_notable = session.server, False
        if server.failing:
            is_notable = server.unlocked(session, direction.last)
        if session.has_changes and not session.in_transaction:
            session.has_changes = False
            if is_committed:
                server.writes += 1
                server.written.note(direction.last_ns, direction.last_frame, direction.last_file)
                server.latencies.append(direction.last_ns - session.asked_ns)
                if direction.last_ns - session.asked_ns >= _SLOW_NS:
                    server.stalls.append((session.asked_ns, direction.last_ns))
        if is_notable:
            self.activity.changed_ns = direction.last_ns
        return is_notable

    def _failed(self, session: Session, direction: Direction, response: bytes) -> bool:
        if session.type not in (_PREPARE, *client_activity.EXECUTING):
            return False  # a refused configuration change has the code of a locked database
        code, message = _error(response)
        request, fault, server = session.request(), _fault(code, message), session.server
        effect = _effect(request.body)
        if fault in ("storage", "leadership") or (fault is None and effect in (_COMMIT, _ROLLBACK)):
            session.in_transaction = session.has_changes = False
            server.holders.pop(session, None)
        is_write = effect == _WRITE or (session.type in (_EXEC, _EXEC_SQL) and effect != _ROLLBACK)
        if fault is None or not (is_write or fault == "locked"):
            if fault != "leadership" and effect != _ROLLBACK:  # clients also roll back what has already ended
                server.errors.append((direction.last_ns, code))
            return False
        holder = _holder(session) if fault == "locked" else (None, False)
        run = server.refused(session, fault, Refusal(request, direction.last, code, message, *holder))
        is_notable = fault != "locked" or run.held_ns >= _LONG_NS
        if is_notable:
            self.activity.changed_ns = direction.last_ns
        return is_notable

    def _members(self, session: Session, direction: Direction, response: bytes) -> bool:
        """Record the rows that list the version of each LXD or Incus cluster member."""
        session.server.member_rows.append((direction.last, response))
        if direction.last_ns - self._members_ns < _MEMBERS_POLL_NS:
            return False
        self._members_ns = self.activity.changed_ns = direction.last_ns
        return True
