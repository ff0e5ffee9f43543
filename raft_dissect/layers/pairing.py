"""Match each result in a session to its request.

`PacketList.sr()` pairs each request with the first later result that fits. Heartbeats are identical, so an unanswered
one would take the result of the next, and shift all later pairs. A session tracks connections, and avoids that.
"""

from __future__ import annotations

from collections import deque
from itertools import count, islice, pairwise
from typing import TYPE_CHECKING

from raft_dissect.layers.messages import AppendEntries, AppendEntriesResult, InstallSnapshot
from raft_dissect.layers.routes import is_return_path

if TYPE_CHECKING:
    from raft_dissect.layers.base import RaftMessage
    from raft_dissect.values import Stream

_MAX_PENDING = 1024
"""Maximum unanswered requests kept per stream. The oldest are dropped."""
_MAX_SEARCHED = 64
_MAX_STREAMS = 256


class Pairing:
    """Sets `pair` of each AppendEntries, InstallSnapshot and result."""

    def __init__(self) -> None:
        self._pending: dict[Stream, deque[RaftMessage]] = {}
        """Unanswered requests by stream, the oldest stream first."""
        self._numbers = count(1)

    def add(self, message: RaftMessage, stream: Stream) -> None:
        """Process the next message of the capture."""
        if not isinstance(message, (AppendEntries, InstallSnapshot, AppendEntriesResult)):
            return
        if isinstance(message, AppendEntriesResult):
            pending = next(iter(self._answered_on(stream)), deque())
            request = _take_request(pending, message)
            message.pair = 0 if request is None else -(request.pair or 0)
            return
        message.pair = next(self._numbers)
        self._pending.setdefault(stream, deque(maxlen=_MAX_PENDING)).append(message)
        if len(self._pending) > _MAX_STREAMS:
            del self._pending[next(iter(self._pending))]

    def interrupt(self, stream: Stream) -> None:
        """Drop the pending requests of a stream that ended or has a gap, because their results may be lost."""
        for pending in self._answered_on(stream):
            pending.clear()

    def _answered_on(self, stream: Stream) -> list[deque[RaftMessage]]:
        """Return the request queues whose results arrive on `stream`, newest connection first."""
        return [pending for forth, pending in reversed(self._pending.items()) if is_return_path(stream, forth)]


def _take_request(pending: deque[RaftMessage], result: RaftMessage) -> RaftMessage | None:
    """Remove and return the request that a result answers, and remove those that it shows to be unanswered."""
    at = _position(pending, result)
    if at is None:
        return None
    request = pending[at]
    del pending[at]
    if _is_acknowledged(request, result):  # results never follow that of a later write
        for _ in range(at):
            pending.popleft()
    return request


def _position(pending: deque[RaftMessage], result: RaftMessage) -> int | None:
    first = next((at for at, request in enumerate(pending) if result.is_answer_to(request)), None)
    if first is None:
        return _repeated(pending, result)
    if result.value("rejected") or _last_index(pending[first]) == result.value("last_log_index"):
        return first
    later = islice(enumerate(pending), first, first + _MAX_SEARCHED)
    return next((at for at, request in later if _is_acknowledged(request, result)), first)


def _repeated(pending: deque[RaftMessage], result: RaftMessage) -> int | None:
    """Find the request for a success that acknowledges no write.

    A follower replies immediately to entries that it is still writing. So the request is the first one that overlaps
    its predecessor, or else the first of the term.
    """
    candidates = [
        (at, request)
        for at, request in islice(enumerate(pending), _MAX_SEARCHED)
        if isinstance(request, AppendEntries) and request.value("term") == result.value("term")
    ]
    if result.value("rejected") or not candidates:
        return None
    for (_, before), (at, request) in pairwise(candidates):
        if (request.value("prev_log_index") or 0) < (_last_index(before) or 0):
            return at
    return candidates[0][0]


def _is_acknowledged(request: RaftMessage, result: RaftMessage) -> bool:
    """Whether a request has data to write, and a result reports exactly that as written."""
    is_write = isinstance(request, InstallSnapshot) or bool(request.value("n_entries"))
    is_success = not result.value("rejected") and result.value("term") == request.value("term")
    return is_write and is_success and _last_index(request) == result.value("last_log_index")


def _last_index(request: RaftMessage) -> int | None:
    """Return the follower's last log index after it has stored the request."""
    index: int | None = request.value("last_index" if isinstance(request, InstallSnapshot) else "prev_log_index")
    return None if index is None else index + (request.value("n_entries") or 0)
