"""Build the databases of each cluster from its messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.cluster import Clusters, Identities
from raft_dissect.content.databases import Databases
from raft_dissect.content.log import ReplicatedLog
from raft_dissect.content.payloads import MAX_BUFFERED, Payloads
from raft_dissect.util.reprs import brief, counts
from raft_dissect.values import Message

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.content.databases import Database
    from raft_dissect.values import Event, Place
    from raft_dissect.values.batches import MessageBatch


class Content(NamedTuple):
    """The databases of a cluster as of one log index."""

    last_index: int
    """Index of the last entry that is known to be committed."""
    place: Place
    """The packet of the message that showed `last_index` to be committed."""
    missing: tuple[int, int] | None
    """The last range of committed indexes that was not fully captured and that no later snapshot covers, or None."""
    databases: tuple[Database, ...]

    def __repr__(self) -> str:
        return brief(self, "last_index", "missing", **counts(self, "databases"))


class ContentBuilder:
    """Follows the log of each cluster. The batches must come from a `Dissection` created with `reading`."""

    def __init__(self, is_over: Callable[[int], bool] | None = None) -> None:
        """Commits are ignored if `is_over` returns true for their time, in nanoseconds since the epoch."""
        payloads = Payloads()
        self.reading: dict[str, Any] = {
            "keep_payload": True,
            "largest_payload": MAX_BUFFERED,
            "large_payloads": payloads.open,
        }
        """Keyword arguments for the `Dissection`."""
        self._clusters = Clusters(lambda: _ClusterContent(payloads, is_over))

    def feed(self, batch: MessageBatch) -> None:
        """Process a batch of events."""
        self._clusters.feed_batch(batch)

    def contents(self) -> tuple[Content | None, ...]:
        """Return the content of each cluster, in order; None for a cluster without a known commit.

        The result shares its pages with the builder, so call this after the last batch.
        """
        return tuple(cluster.content() for cluster in self._clusters.clusters())


class _ClusterContent:
    """Consumes the events of one cluster."""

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
        self._identities.learn(event)
        if isinstance(event, Message):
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
