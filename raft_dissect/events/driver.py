"""Drives `Watch` through a capture, and skips the ticks at which no event can become certain."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.events.watch import TICK_NS
from raft_dissect.util.units import NEVER_NS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster import Analysis, Clusters
    from raft_dissect.dissection import Dissection
    from raft_dissect.events.folding import Folding
    from raft_dissect.events.kinds import ClusterEvent
    from raft_dissect.events.watch import Watch
    from raft_dissect.values import Arrival
    from raft_dissect.values.batches import MessageBatch

    Poll = tuple[int, list[ClusterEvent]]
    """The time of a poll, and its events."""


class WatchDriver:
    """Consumes `Dissection.beats(together=True)`, and emits the same events as polling at every tick would."""

    def __init__(
        self, clusters: Clusters[Analysis], watch: Watch, dissection: Dissection, folding: Folding | None = None
    ) -> None:
        """`folding` is the consumer of the events, if any. A poll is made whenever its deferred output is due."""
        self._clusters = clusters
        self._watch = watch
        self._dissection = dissection
        self._folding = folding
        self._next_ns = 0
        """The time of the next tick; 0 before the first packet."""
        self._idle_until_ns = 0
        """No poll is needed before this time, unless a packet arrives or a timer expires."""

    def take(self, batch: MessageBatch, tick_ns: int | None) -> Iterator[Poll]:
        """Consume a batch, and yield the polls up to its end."""
        if tick_ns is None:
            yield from self._take_ticks(batch)
            arriving = self._arriving()
        elif tick_ns >= self._idle_until_ns or batch.rows or batch.others or self._arriving():
            self._clusters.feed_batch(batch)
            self._watch.note(batch)
            arriving = self._arriving()
            if arriving or tick_ns >= self._due():
                yield tick_ns, self._watch.poll(tick_ns, arriving)
            self._next_ns = tick_ns + TICK_NS
        else:
            self._next_ns = tick_ns + TICK_NS
            return
        self._idle_until_ns = 0 if arriving else self._due()
        self._dissection.skip_idle_ticks(self._idle_until_ns)
        self._dissection.limit_read_ahead(self._watch.read_ahead_ns())

    def _take_ticks(self, batch: MessageBatch) -> Iterator[Poll]:
        """Consume a batch that may span several ticks: tick by tick, or many at once while the traffic is steady."""
        now_ns = self._dissection.statistics.last_ns or 0
        last_ns = now_ns - now_ns % TICK_NS
        ordinary = batch.rows if batch.ordinary < 0 else batch.ordinary
        begin = row = 0  # first row of the current tick; first unconsumed row
        skipped = True
        while 0 < self._next_ns <= last_ns:
            if skipped and begin == row and self._due() > self._next_ns:
                former = row
                begin, row = self._skip_ticks(batch, row, ordinary, last_ns)
                skipped = row > former
            end = batch.first_from(self._next_ns, row, ordinary)
            if end > begin:
                self._clusters.feed_rows(batch, row, end)
                self._watch.note_messages(batch, begin, end)
                begin = row = end
            yield from self._advance_to(min(batch.time_ns(row), last_ns) if row < ordinary else last_ns)
        self._clusters.feed_batch(batch, row)
        self._watch.note(batch, begin)
        if now_ns:  # a diagnostic can precede the first packet, and ticks must not start in 1970
            self._next_ns = last_ns + TICK_NS

    def _skip_ticks(self, batch: MessageBatch, row: int, end: int, last_ns: int) -> tuple[int, int]:
        """Consume steady-state messages from `row` on, for as long as no poll is due.

        Return the first row of the next tick, and the first unconsumed row.
        """
        if row == end:
            return row, row
        until_ns = min(self._watch.steady_until(batch, row, end), self._due_folded(), last_ns)
        until_ns -= until_ns % TICK_NS
        if until_ns < self._next_ns:
            return row, row
        end = batch.first_from(until_ns, row, end)
        cluster = self._clusters.only(batch, row, end, will_retain=True)
        if cluster is None:
            return row, row
        first, row = row, cluster.consume_steady(batch, row, end)
        self._clusters.retain(batch, first, row)
        if row < end:
            until_ns = batch.time_ns(row) // TICK_NS * TICK_NS
        begin = batch.first_from(until_ns, first, row)
        self._watch.note_steady(batch, first, begin, until_ns)
        self._next_ns = until_ns + TICK_NS * (row < end)
        return begin, row

    def _advance_to(self, time_ns: int) -> Iterator[Poll]:
        """Advance to `time_ns`, and poll at the ticks at which a poll is due."""
        behind_ns = time_ns - time_ns % TICK_NS + TICK_NS
        while self._next_ns < behind_ns:
            due_ns = self._due()
            if self._next_ns >= due_ns:
                yield self._next_ns, self._watch.poll(self._next_ns)
                self._next_ns += TICK_NS
            else:
                self._next_ns = min(due_ns + -due_ns % TICK_NS, behind_ns)

    def _arriving(self) -> Sequence[Arrival]:
        return self._dissection.arriving() if self._clusters.present() else ()  # it visits every open connection

    def _due(self) -> int:
        """Return the earliest time at which a poll may find something."""
        due_ns = self._watch.due_ns()
        return due_ns and min(due_ns, self._due_folded())

    def _due_folded(self) -> int:
        return NEVER_NS if self._folding is None else self._folding.due_ns()
