"""Find the statements for which dqlite clients waited longest, by replaying the packets of those waits.

Parsing all client traffic would take longer than the rest of a report. So the stream engine only measures the waits,
and the packets of a long wait are parsed again while they are still in memory.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.values.batches import PacketBlock, PacketColumns

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from raft_dissect.clients import Statement
    from raft_dissect.observed.client_activity import ClientActivity
    from raft_dissect.values import ClientWait, Endpoint

_MIN_BLOCKS, _MAX_BYTES = 4, 4 << 20
"""The latest blocks of packets are kept for replay: this many, and more while they fit into this much memory.

A block has up to 1 MiB, but only a few packets in a file that `live --process` or `record` wrote.
"""
_BLOCK_BYTES, _ROW_BYTES = 1000, 32
_MAX_PACKETS = 10_000
"""Maximum packets replayed per capture, so that replays barely slow down a report."""
_BEFORE_NS = 50_000_000
"""A replay starts this long before the request, to include the statement's PREPARE."""


class Waited(NamedTuple):
    """The client waits that were examined."""

    statements: Sequence[Statement] = ()
    """The slowest statements, and those that found a database locked. `locked_by` is the main lock holder."""
    locked: Mapping[Endpoint, int] = {}
    """Number of statements that found a database locked, by server."""


class LongWaits:
    """Keeps the latest blocks of a capture, and replays them for the waits that end in them."""

    def __init__(self, ports: Collection[int] | None) -> None:
        """`ports` are the Raft ports, as for the stream engine."""
        self._ports = ports
        self._blocks: deque[PacketBlock] = deque()
        self._bytes = 0
        self._left = _MAX_PACKETS
        self._statements: list[Statement] = []

    def take(self, block: PacketBlock, waits: Sequence[ClientWait]) -> None:
        """Process the next block, and the waits that ended in it."""
        if self._left <= 0:
            return
        self._keep(_copy(block))
        for wait in waits:
            parts = self._between(wait.asked.time_ns - _BEFORE_NS, wait.answered.time_ns, _MAX_PACKETS + 1)
            self._left -= sum(map(len, parts))
            if self._left >= 0:
                self._statements += _waited_for(wait, _statements(parts, self._ports))

    def waited(self, clients: ClientActivity) -> Waited:
        """Return the long waits so far and, for each server, the statement that met the longest-held lock."""
        contended = [server.locked for server in clients.servers.values()]
        refusals = [(refusal, times) for times, refusal, _ in contended if refusal is not None]
        if not refusals:
            return Waited(self._statements)
        from raft_dissect.clients.observed import statement_of  # imported lazily: few captures have locks

        return Waited(
            [*self._statements, *(statement_of(refusal) for refusal, _ in refusals)],
            Counter({refusal.request.stream.destination: times for refusal, times in refusals}),
        )

    def _keep(self, block: PacketBlock) -> None:
        blocks = self._blocks
        self._bytes += _memory(block, blocks[-1] if blocks else None)
        blocks.append(block)
        while len(blocks) > _MIN_BLOCKS and self._bytes > _MAX_BYTES:
            oldest = blocks.popleft()
            self._bytes -= _memory(oldest, blocks[0])

    def _between(self, begin_ns: int, end_ns: int, most: int) -> list[PacketBlock]:
        """Return the packets between two times, limited to the last `most`."""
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
    """Yield the client statements in the given blocks."""
    from raft_dissect.clients import Statement, StatementTracker  # imported lazily: few captures need it
    from raft_dissect.streams import Engine

    engine, tracker = Engine(ports, clients=True), StatementTracker()
    for block in blocks:
        batch = engine.feed_block(block)
        yield from (item for item in tracker.feed(batch, engine.take_clients(), 0) if isinstance(item, Statement))
    engine.close()
    yield from (item for item in tracker.close(engine.take_clients()) if isinstance(item, Statement))


def _waited_for(wait: ClientWait, statements: Iterable[Statement]) -> Iterator[Statement]:
    """Yield the statement that ended a wait, with the writer that held the lock for more than half of it."""
    from raft_dissect.clients.locks import Locks  # imported lazily: few captures need it

    locks = Locks()
    for statement in sorted(statements, key=lambda found: found.ended or found.begun):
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


def _memory(block: PacketBlock, neighbour: PacketBlock | None) -> int:
    """Return the bytes that a block occupies, without its buffer if the neighbouring block shares it."""
    is_shared = neighbour is not None and neighbour.buffer is block.buffer
    return _BLOCK_BYTES + _ROW_BYTES * len(block) + (0 if is_shared else len(block.buffer))


def _copy(block: PacketBlock) -> PacketBlock:
    """Return a copy of the block that stays valid after the reader advances."""
    size = len(block)
    columns = PacketColumns(size)
    for name in ("starts", "captured", "originals", "times"):
        getattr(columns, name)[:size] = getattr(block.columns, name)[block.begin : block.end]
    copy = PacketBlock(columns, 0, size, block.buffer, block.link_type, block.frame, block.file)
    copy.losing, copy.is_from_process = block.losing, block.is_from_process
    return copy
