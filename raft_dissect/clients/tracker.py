"""The entry point of the client stage: turns a capture's client events into statements, in request order."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.clients.causes import Causes
from raft_dissect.clients.follower import Clients
from raft_dissect.clients.ordering import InOrder
from raft_dissect.values.clients import ClientGap

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.clients.statements import Statement
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.clients import ClientEvent

_ANSWERED_NS = 2_000_000_000
"""Delay after which every stream has been processed up to a given time: twice the engine's reordering timeout."""
_ASKED_NS = 2 * _ANSWERED_NS


class StatementTracker:
    """Consumes the output of a `Dissection` with `clients=True`, and yields statements with their causes.

    The first `keep_rows` rows of each query are kept. Streams are processed with different delays, so a statement is
    yielded 4 s of capture time after its request. A statement that took more than 2 s may be yielded later, out of
    order. With `at_once`, for interactive use, statements are yielded immediately, and some of their causes may be
    missing.
    """

    def __init__(self, keep_rows: int = 0, *, at_once: bool = False) -> None:
        self._clients = Clients(keep_rows)
        self._causes = Causes()
        self._at_once = at_once
        self._answered: InOrder[Statement] = InOrder(_ANSWERED_NS)
        self._asked: InOrder[Statement | ClientGap] = InOrder(_ASKED_NS)

    def feed(
        self, batch: MessageBatch, events: Iterable[ClientEvent], now_ns: int | None
    ) -> Iterator[Statement | ClientGap]:
        """Process a batch and the events that `take_clients` returned after it.

        `now_ns` is the current capture time.
        """
        self._causes.note(batch)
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
