"""Match each result in a session to its request.

`PacketList.sr()` pairs each request with the first later result that matches. Heartbeats are identical, so an
unanswered heartbeat would be paired with the result of the next one, which would shift all later pairs. A session
avoids this by tracking connections.
"""

from __future__ import annotations

from collections import deque
from itertools import count, islice, pairwise
from typing import TYPE_CHECKING

from raft_dissect.layers.messages import AppendEntries, AppendEntriesResult, InstallSnapshot
from raft_dissect.layers.routes import is_return_path
from raft_dissect.util.bounded import trim

if TYPE_CHECKING:
    from raft_dissect.layers.base import RaftMessage
    from raft_dissect.values import Stream

_MAX_PENDING = 1024
"""Maximum unanswered requests kept per stream. The oldest are dropped."""
_MAX_SEARCHED = 64
_MAX_STREAMS = 256


class Pairing:
    """Sets the `pair` attribute of each AppendEntries, InstallSnapshot and AppendEntriesResult."""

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
        trim(self._pending, _MAX_STREAMS)

    def interrupt(self, stream: Stream) -> None:
        """Drop the requests that await results on a stream that ended or has a gap, because the results may be lost."""
        for pending in self._answered_on(stream):
            pending.clear()

    def _answered_on(self, stream: Stream) -> list[deque[RaftMessage]]:
        """Return the request queues whose results arrive on `stream`, newest connection first."""
        return [pending for forth, pending in reversed(self._pending.items()) if is_return_path(stream, forth)]


def _take_request(pending: deque[RaftMessage], result: RaftMessage) -> RaftMessage | None:
    """Remove and return the request that a result answers, and drop earlier requests that can no longer be answered."""
    at = _position(pending, result)
    if at is None:
        return None
    request = pending[at]
    del pending[at]
    if _is_acknowledged(request, result):  # earlier requests get no result once a later write is acknowledged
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
    """Find the request for a successful result that does not acknowledge any new entries.

    A follower replies immediately if it receives entries that it is still writing to disk. The matching request is
    therefore the first one whose entries overlap those of the previous request, or else the first pending request of
    the term.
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
    """Whether a request carries data to write, and the result acknowledges exactly that data."""
    is_write = isinstance(request, InstallSnapshot) or bool(request.value("n_entries"))
    is_success = not result.value("rejected") and result.value("term") == request.value("term")
    return is_write and is_success and _last_index(request) == result.value("last_log_index")


def _last_index(request: RaftMessage) -> int | None:
    """Return the follower's last log index after it has stored the request."""
    index: int | None = request.value("last_index" if isinstance(request, InstallSnapshot) else "prev_log_index")
    return None if index is None else index + (request.value("n_entries") or 0)
