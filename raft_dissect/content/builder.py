"""From messages to the databases of each cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.cluster import Clusters, Identities
from raft_dissect.content.databases import Databases
from raft_dissect.content.log import ReplicatedLog
from raft_dissect.content.payloads import MAX_BUFFERED, Payloads
from raft_dissect.values import Message, StreamOpened

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.content.databases import Database
    from raft_dissect.values import Event, Place
    from raft_dissect.values.batches import MessageBatch


class Content(NamedTuple):
    """What a cluster had replicated by one entry of its log."""

    last_index: int
    """Of the last entry that is known to be committed."""
    place: Place
    """The message that says so."""
    missing: tuple[int, int] | None
    """The last entries before it that are not whole in the capture, nor in a snapshot behind them, if any."""
    databases: tuple[Database, ...]


class ContentBuilder:
    """Takes the batches of a dissection that was made with `reading`, and follows the log of each cluster."""

    def __init__(self, is_over: Callable[[int], bool] | None = None) -> None:
        """`is_over` says of a time, in nanoseconds since the epoch, that what is committed then does not count."""
        payloads = Payloads()
        self.reading: dict[str, Any] = {
            "keep_payload": True,
            "largest_payload": MAX_BUFFERED,
            "large_payloads": payloads.open,
        }
        """Keyword arguments for the `Dissection`."""
        self._clusters = Clusters(lambda: _ClusterContent(payloads, is_over))

    def feed(self, batch: MessageBatch) -> None:
        """Take a batch of events."""
        self._clusters.feed_batch(batch)

    def contents(self) -> tuple[Content | None, ...]:
        """What each cluster had replicated, in their order; None where nothing is known to be committed.

        The result shares its pages with the builder, so call this after the last batch.
        """
        return tuple(cluster.content() for cluster in self._clusters.clusters())


class _ClusterContent:
    """Takes the events of one cluster."""

    def __init__(self, payloads: Payloads, is_over: Callable[[int], bool] | None) -> None:
        self._payloads = payloads
        self._is_over = is_over
        self._identities = Identities()
        self._begin()

    def _begin(self) -> None:
        self._databases = Databases(self._payloads.pool)
        self._log = ReplicatedLog(self._databases, self._payloads, self._is_over)

    def knows(self, address: str) -> bool:
        return self._identities.knows(address)

    def feed_rows(self, batch: MessageBatch, row: int, end: int) -> None:
        for number in range(row, end):
            self.feed(batch.message(number))

    def feed(self, event: Event) -> None:
        if isinstance(event, StreamOpened):
            self._identities.opened(event.stream)
        elif isinstance(event, Message):
            self._identities.message(event)
            for number in event.changes:
                self._identities.configuration(event.change(number) or ())
            if self._log.is_succeeded_by(event):
                self._begin()
            self._log.message(event)

    def content(self) -> Content | None:
        log = self._log
        if log.committed is None:
            return None
        missing = log.missing()
        since = 0 if missing is None else missing[1] + 1
        return Content(log.commit, log.committed, missing, self._databases.known(since))
