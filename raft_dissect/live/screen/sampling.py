"""Samples the messages for the full-screen view: a fixed number per tick, rare types first."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.live.screen.picture import MAX_HEADER, SampledMessage
from raft_dissect.report.text.lines import colour, details
from raft_dissect.util.units import SECOND_NS
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.values import Message, Stream
    from raft_dissect.values.batches import MessageBatch

PER_TICK = 40
"""Maximum number of messages sampled per tick."""
_RETAINED = 300
"""Maximum messages retained per cluster. The limit applies separately to idle heartbeats and to other messages."""
_STREAMS = 4096
"""Maximum number of streams whose last message is remembered."""


class RecentMessages:
    """The latest messages of one cluster. Idle heartbeats never evict other messages."""

    def __init__(self) -> None:
        self._notable: deque[SampledMessage] = deque(maxlen=_RETAINED)
        self._steady: deque[SampledMessage] = deque(maxlen=_RETAINED)
        self._all: tuple[SampledMessage, ...] | None = ()

    def add(self, sample: SampledMessage) -> None:
        (self._steady if sample.steady else self._notable).append(sample)
        self._all = None

    def all(self) -> tuple[SampledMessage, ...]:
        """Return all retained messages, oldest first."""
        if self._all is None:
            self._all = tuple(sorted((*self._notable, *self._steady)))
        return self._all


class Sampler:
    """Samples up to `PER_TICK` messages per tick, and prefers rare message types."""

    def __init__(self) -> None:
        self._last_fields: dict[int, tuple[object, ...]] = {}
        self._left = PER_TICK
        self.messages = 0
        self._sampled_total = 0
        self._before = (0, 0)
        self._second = 0
        self.sampled = (0, 0)
        """The number of sampled messages and of all messages in the last second; both 0 if all were sampled."""

    def take(self, batch: MessageBatch) -> list[tuple[Stream, SampledMessage]]:
        """Sample the messages of a batch, within the budget of the current tick."""
        found = []
        first, rows = self.messages, batch.rows
        self.messages += rows
        selected = range(rows) if rows <= self._left else sorted(self._select(batch))
        self._left -= len(selected)
        self._sampled_total += len(selected)
        for row in selected:
            message = batch.message(row)
            found.append((message.stream, self._seen(message, first + row)))
        return found

    def tick(self, now_ns: int) -> None:
        """Reset the sampling budget at each tick."""
        self._left = PER_TICK
        if now_ns // SECOND_NS != self._second:
            sampled, messages = self._before
            sampled, messages = self._sampled_total - sampled, self.messages - messages
            self.sampled = (sampled, messages) if sampled < messages else (0, 0)
            self._before = (self._sampled_total, self.messages)
            self._second = now_ns // SECOND_NS

    def _select(self, batch: MessageBatch) -> Iterable[int]:
        """Select rows within the remaining budget: rare types first, then the latest."""
        if not self._left:
            return ()
        usual = (table.APPEND_ENTRIES, table.APPEND_ENTRIES_RESULT)
        rare = [row for row, shape in enumerate(batch.shapes[: batch.rows]) if shape & 0xFF not in usual]
        selected = set(rare[-self._left :])
        row = batch.rows
        while len(selected) < self._left and row:
            row -= 1
            selected.add(row)
        return selected

    def _seen(self, message: Message, serial: int) -> SampledMessage:
        stream, handshake = message.stream, message.stream.handshake
        return SampledMessage(
            serial,
            self._is_steady(message),
            message.place,
            stream.number,
            str(stream.source),
            str(stream.destination),
            None if handshake is None else handshake.kind,
            message.name,
            details(message),
            colour(message),
            message.fields.get("term"),
            message.preamble,
            message.header[:MAX_HEADER],
            message.layout,
            message.payload_length,
            message.missing,
        )

    def _is_steady(self, message: Message) -> bool:
        if message.type not in (table.APPEND_ENTRIES, table.APPEND_ENTRIES_RESULT):
            return False
        fields, number = message.fields, message.stream.number
        values = tuple(fields.values())
        known = self._last_fields.get(number)
        if known is None and len(self._last_fields) >= _STREAMS:
            self._last_fields.clear()
        self._last_fields[number] = values
        return values == known and not (message.partial or fields.get("n_entries") or fields.get("rejected"))
