"""Matches AppendEntries results to requests. Results carry no request id, and arrive on another connection.

The match follows from the result's index and the order in which servers respond. A request without new entries is
answered immediately. A request with new entries is answered after the disk write, with the index of its last entry. An
immediate result can therefore overtake a result that is waiting for the disk, in which case it carries a lower index.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.replication.extents import EntrySignature

_MAX_WAITING = 1024
"""Maximum pending requests in each queue. The oldest are dropped."""
_MAX_SEARCHED = 64
_MAX_LEFT = 8
"""A queue is compacted after this many removals."""


class Request:
    __slots__ = ("due", "end", "file", "frame", "index", "index_term", "number", "term", "time_ns", "words", "writes")

    number: int
    term: int
    index: int
    """The request's `prev_log_index`."""
    index_term: int
    words: Sequence[EntrySignature]
    end: int
    """The index of the request's last entry, or `index` if it has no entries."""
    writes: bool
    """Whether the request has entries that were not sent before."""
    due: bool
    """Whether the protocol requires a response."""
    time_ns: int
    """The time of the request's last packet. `frame` and `file` refer to the same packet."""
    frame: int
    file: int


class Queue:
    """A FIFO queue of requests. In compiled code, a list is faster than a deque."""

    __slots__ = ("_begin", "_requests")

    def __init__(self) -> None:
        self._requests: list[Any] = []  # removed requests are None
        self._begin = 0

    def __len__(self) -> int:
        return len(self._requests) - self._begin

    def __iter__(self) -> Iterator[Request]:
        return iter(self._requests[self._begin :])

    def at(self, number: int) -> Request | None:
        """Return the request at position `number`; None if the queue is shorter."""
        number += self._begin
        return self._requests[number] if number < len(self._requests) else None

    def add(self, request: Request) -> None:
        self._requests.append(request)

    def pop(self) -> None:
        self._requests[self._begin] = None  # release its entries
        self._begin += 1
        if self._begin >= _MAX_LEFT:
            del self._requests[: self._begin]
            self._begin = 0

    def remove(self, request: Request) -> None:
        del self._requests[: self._begin]
        self._begin = 0
        self._requests.remove(request)

    def clear(self) -> None:
        self._requests.clear()
        self._begin = 0


class PendingRequests:
    __slots__ = ("_quick", "_waived", "_writes", "number", "overdue")

    def __init__(self) -> None:
        self._quick = Queue()
        """Requests that are not known to need a disk write."""
        self._writes = Queue()
        self.number = 0
        self._waived = 0  # requests up to this number require no response
        self.overdue = 0
        """Number of requests whose required response can no longer arrive."""

    def __len__(self) -> int:
        return len(self._quick) + len(self._writes)

    def add(
        self,
        term: int,
        index: int,
        index_term: int,
        words: Sequence[EntrySignature],
        writes: bool,
        due: bool,
        time_ns: int,
        frame: int,
        file: int,
    ) -> None:
        """Add a request that awaits its result."""
        self.number += 1
        request = Request.__new__(Request)  # compiles to a plain allocation
        request.number = self.number
        request.term = term
        request.index = index
        request.index_term = index_term
        request.words = words
        request.end = index + len(words)
        request.writes = writes
        request.due = due
        request.time_ns = time_ns
        request.frame = frame
        request.file = file
        waiting = self._writes if writes else self._quick
        waiting.add(request)
        if len(waiting) > _MAX_WAITING:
            self._pass(waiting)

    def holds(self, request: Request) -> bool:
        return any(each is request for waiting in (self._writes, self._quick) for each in waiting)

    def reaching(self, term: int, index: int, before_ns: int) -> Request | None:
        """Return the first pending request that contains the entry at `index` and was sent by `before_ns`."""
        return next(
            (
                request
                for waiting in (self._writes, self._quick)
                for request in waiting
                if request.term == term and request.index < index <= request.end and request.time_ns <= before_ns
            ),
            None,
        )

    def waive_responses(self) -> None:
        """Stop requiring responses to the pending requests."""
        self._waived = self.number

    def clear(self) -> None:
        """Drop all pending requests, because their results may never be captured."""
        self._quick.clear()
        self._writes.clear()

    def answered(self, term: int, index: int) -> Request | None:
        """Remove and return the request that a successful result answers; None if there is none."""
        quick = self._first(self._quick, term)
        write = self._first(self._writes, term)
        if write is not None and write.end <= index and (quick is None or self._answers_write(write, quick, index)):
            return self._written(index)
        if quick is not None:
            self._quick.pop()
        return quick

    def _first(self, waiting: Queue, term: int) -> Request | None:
        """Return the first pending request of `term`. Drop requests from earlier terms, which cannot succeed now."""
        request = waiting.at(0)
        while request is not None and request.term < term:
            waiting.pop()
            request = waiting.at(0)
        return None if request is None or request.term != term else request

    def _answers_write(self, write: Request, quick: Request, index: int) -> bool:
        """Whether a successful result with this index answers `write` rather than `quick`."""
        if write.end == index or quick.end == index:
            return write.end == index and (quick.end != index or write.number < quick.number)
        return write.number < quick.number or self._waits_for(index)

    def _waits_for(self, index: int) -> bool:
        """Whether one of the oldest pending writes ends at `index`."""
        for number in range(_MAX_SEARCHED):
            request = self._writes.at(number)
            if request is None:
                return False
            if request.end == index:
                return True
        return False

    def _written(self, index: int) -> Request | None:
        """Remove and return the pending write that ends at `index`, or else the oldest one."""
        writes, quick = self._writes, self._quick
        request = writes.at(0)
        if request is not None and request.end != index and self._waits_for(index):
            while request is not None and request.end != index:
                self._pass(writes)
                request = writes.at(0)
        writes.pop()
        overtaken = quick.at(0)
        while request is not None and overtaken is not None and overtaken.number < request.number:
            self._pass(quick)
            overtaken = quick.at(0)
        return request

    def refused(self, term: int, index: int) -> Request | None:
        """Remove and return the request that a rejection answers.

        That request's `prev_log_index` is `index` or, failing that, `index - 1`.
        """
        waiting: list[Request] = sorted((*self._quick, *self._writes), key=_number)
        for before in (index, index - 1):
            for request in waiting:
                if request.index == before and request.term <= term:
                    (self._writes if request in self._writes else self._quick).remove(request)
                    return request
        return None

    def _pass(self, waiting: Queue) -> None:
        """Drop the oldest request of a queue as unanswered."""
        request = waiting.at(0)
        waiting.pop()
        if request is not None and request.due and request.number > self._waived:
            self.overdue += 1

    def due_before(self, time_ns: int) -> int:
        """Count the requests sent before `time_ns` that still await a required response."""
        return sum(
            request.due and request.number > self._waived and request.time_ns < time_ns
            for waiting in (self._quick, self._writes)
            for request in waiting
        )


def _number(request: Request) -> int:
    return request.number
