"""Which statements dqlite's clients waited for longest: the packets of those times are gone through once more.

To listen to all that clients say would take longer than the rest of a report. So the stream engine only notices how
long they wait, and they are listened to in the packets of a long wait, which are still in memory.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values.batches import PacketBlock, PacketColumns

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.clients import Statement
    from raft_dissect.values import ClientWait, Endpoint
    from raft_dissect.values.client_activity import ClientActivity

_MOST_BLOCKS = 4
"""Blocks of packets that are remembered, of a MiB at most."""
_MOST_PACKETS = 10_000
"""Packets that are gone through again in a capture, so that a report takes hardly longer."""
_BEFORE_NS = 50_000_000
"""Nanoseconds before a request from which on its connection is listened to: it may have been prepared just then."""


class Waited(NamedTuple):
    """What clients waited for, as far as that was looked into."""

    statements: Sequence[Statement] = ()
    """Those that took longest, or found a database locked; `locked_by` is who was writing most of the time."""
    locked: Mapping[Endpoint, int] = {}
    """How many statements found a database locked, by server."""


class LongWaits:
    """Takes the blocks of a capture with the waits that end in them."""

    def __init__(self, ports: Collection[int] | None) -> None:
        """`ports` are those that carry Raft, as the stream engine takes them."""
        self._ports = ports
        self._blocks: deque[PacketBlock] = deque(maxlen=_MOST_BLOCKS)
        self._left = _MOST_PACKETS
        self._statements: list[Statement] = []

    def take(self, block: PacketBlock, waits: Sequence[ClientWait]) -> None:
        """Take the next block, and the waits that were noticed in it."""
        if self._left <= 0:
            return
        self._blocks.append(_copy(block))
        for wait in waits:
            parts = self._between(wait.asked.time_ns - _BEFORE_NS, wait.answered.time_ns, _MOST_PACKETS + 1)
            self._left -= sum(map(len, parts))
            if self._left >= 0:
                self._statements += _waited_for(wait, _statements(parts, self._ports))

    def waited(self, clients: ClientActivity) -> Waited:
        """Return the long waits so far, and for each server the statement that met the longest lock."""
        contended = [server.locked for server in clients.servers.values()]
        refusals = [(refusal, times) for times, refusal, _ in contended if refusal is not None]
        if not refusals:
            return Waited(self._statements)
        from raft_dissect.clients.observed import statement_of  # start-up counts: few captures have locks

        return Waited(
            [*self._statements, *(statement_of(refusal) for refusal, _ in refusals)],
            Counter({refusal.request.stream.destination: times for refusal, times in refusals}),
        )

    def _between(self, begin_ns: int, end_ns: int, most: int) -> list[PacketBlock]:
        """The packets between two times, or so many of the last ones."""
        found: list[PacketBlock] = []
        for block in reversed(self._blocks):
            times = block.columns.times
            rows = [row for row in range(block.begin, block.end) if begin_ns <= times[row] <= end_ns][-most:]
            if rows:
                found.insert(0, block.part(rows[0], rows[-1] + 1))
                most -= len(rows)
            if not rows or most <= 0:
                break
        return found


def _statements(blocks: Sequence[PacketBlock], ports: Collection[int] | None) -> Iterator[Statement]:
    """All that clients had executed in some packets."""
    from raft_dissect.clients import Statement, StatementTracker  # start-up counts: few captures have long waits
    from raft_dissect.streams import Engine

    engine, tracker = Engine(ports, clients=True), StatementTracker()
    for block in blocks:
        batch = engine.feed_block(block)
        yield from (item for item in tracker.feed(batch, engine.take_clients(), 0) if isinstance(item, Statement))
    engine.close()
    yield from (item for item in tracker.close(engine.take_clients()) if isinstance(item, Statement))


def _waited_for(wait: ClientWait, statements: Iterable[Statement]) -> Iterator[Statement]:
    """The statement that was answered after a wait, with who was writing for more than half of it."""
    from raft_dissect.clients.locks import Locks  # as above

    locks = Locks()
    for statement in sorted(statements, key=lambda one: one.ended or one.begun):
        locks.note(statement)
        ended, is_of_client = statement.ended, statement.stream.source == wait.stream.destination
        if not is_of_client or ended is None or not statement.begun <= wait.asked <= wait.answered <= ended:
            continue
        holder = locks.holder(statement)
        if holder is not None:
            begun_ns = max(statement.begun.time_ns, holder.since.time_ns)
            held_ns = min(ended, holder.until or ended).time_ns - begun_ns
            holder = holder if 2 * held_ns > ended.time_ns - statement.begun.time_ns else None
        yield statement._replace(locked_by=statement.locked_by or holder)


def _copy(block: PacketBlock) -> PacketBlock:
    """The same packets, also when their reader goes on."""
    size = len(block)
    columns = PacketColumns()
    while columns.room < size:
        columns.grow()
    for name in ("starts", "captured", "originals", "times"):
        getattr(columns, name)[:size] = getattr(block.columns, name)[block.begin : block.end]
    copy = PacketBlock(columns, 0, size, block.buffer, block.link_type, block.frame, block.file)
    copy.losing, copy.is_told = block.losing, block.is_told
    return copy
