"""All that is known of the statements in a capture, in the order of their requests: the stage as others use it."""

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
"""Nanoseconds until all streams are heard up to some time: twice what the stream engine waits for a packet."""
_ASKED_NS = 2 * _ANSWERED_NS


class Heard:
    """Takes what a `Dissection` with `clients` gives, and gives statements with their causes.

    Of the rows of a query it keeps the first `keep_rows`. A statement comes four seconds of the capture after its
    request, because connections are heard at different paces; one that took more than two seconds comes later, out of
    its order. Where somebody waits for the next one they come at once, `at_once`, and may lack some causes.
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
        """Take a batch with what `take_clients` gave after it, at a time of the capture."""
        self._causes.note(batch)
        self._take(events)
        yield from self._until(None if self._at_once else now_ns)

    def close(self, events: Iterable[ClientEvent] = ()) -> Iterator[Statement | ClientGap]:
        """Give what was still waiting, the capture being over."""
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
    """Bytes of the parts of a statement that can be large."""
    size = len(statement.request.body) + (len(statement.failure.message) if statement.failure is not None else 0)
    for row in statement.first_rows:
        size += sum(len(value) for _, value in row if isinstance(value, (str, bytes)))
    return size
