"""The fast path for Raft messages: rebuild the rows of a batch without creating an object for each message."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from raft_dissect.anonymous import messages
from raft_dissect.util import bounded, octets
from raft_dissect.wire import table
from raft_dissect.wire.codec import encode_preamble, form_of

if TYPE_CHECKING:
    from collections.abc import Container, Mapping

    from raft_dissect.anonymous.overlay import Overlay
    from raft_dissect.anonymous.payloads import Payloads
    from raft_dissect.values.batches import MessageBatch

_PREAMBLE, _ENTRY = table.PREAMBLE_LENGTH, table.ENTRY_LENGTH
_ENTRIES_AT, _ENTRY_SIZE_AT = 40, 12
"""Offsets of the first entry in an AppendEntries header, and of the data size in an entry's header."""


class Step(NamedTuple):
    """A part of a header: integers that are kept, or one field that is rebuilt."""

    at: int
    size: int
    field: table.Field | None
    """None for integers that are kept."""
    rebuilt: dict[bytes, bytes]
    """A cache of the field's recent values."""


class PlainMessages:
    """Writes what `messages.header` and `Payloads.take` would, for the messages that the engine's fast path found.

    These messages are complete, have a header length that some release sends, and contain no configuration.
    """

    __slots__ = ("_broken_handshakes", "_handshakes", "_overlays", "_payloads", "_plans")

    def __init__(
        self,
        overlays: Mapping[int, Overlay],
        payloads: Payloads,
        handshakes: Container[int],
        broken_handshakes: Container[int],
    ) -> None:
        """The last two arguments hold the streams whose handshake the caller writes with their next message."""
        self._overlays = overlays
        self._payloads = payloads
        self._handshakes = handshakes
        self._broken_handshakes = broken_handshakes
        self._plans: dict[int, tuple[bytes, list[Step]]] = {}  # by the `shapes` column

    def take(self, batch: MessageBatch, row: int, end: int) -> int:
        """Write the messages from `row` to `end`; return the first row that is left to the caller."""
        while row < end and batch.headers[row] >= 0:
            stream = batch.streams[row]
            assert stream is not None
            if stream.number in self._handshakes or stream.number in self._broken_handshakes:
                break
            overlay = self._overlays[stream.number]
            overlay.put(batch.offsets[row], self._header(batch, row))
            if batch.payloads[row]:
                self._note_entries(batch, row, stream.number)
            row += 1
        return row

    def _header(self, batch: MessageBatch, row: int) -> bytes:
        """Build the preamble and the header in a zero-filled buffer."""
        data, header, shape = batch.buffer, batch.headers[row], batch.shapes[row]
        plan = self._plans.get(shape)
        if plan is None:
            plan = _plan(batch, row)
            bounded.put(self._plans, shape, plan)
        preamble, steps = plan
        out = bytearray(_PREAMBLE + batch.size(row))
        octets.copy(out, 0, preamble, 0, _PREAMBLE)
        for step in steps:
            at, size = step[0], step[1]
            if step[2] is None:
                octets.copy(out, _PREAMBLE + at, data, header + at, size)
            else:
                octets.copy(out, _PREAMBLE + at, _rebuilt(step, octets.part(data, header + at, size)), 0, size)
        return bytes(out)

    def _note_entries(self, batch: MessageBatch, row: int, stream: int) -> None:
        data, header = batch.buffer, batch.headers[row]
        start = header + batch.size(row)
        entry = header + _ENTRIES_AT
        index, count = batch.word1[row], batch.word4[row]
        for _ in range(count):
            size = octets.u32le(data, entry + _ENTRY_SIZE_AT)
            position = batch.offsets[row] + _PREAMBLE + start - header
            self._payloads.note(stream, position, size, index, crc32(octets.part(data, start, size)))
            entry, start, index = entry + _ENTRY, start + size, index + 1


def _rebuilt(step: Step, original: bytes) -> bytes:
    _, _, field, cache = step
    found = cache.get(original)
    if found is None:
        assert field is not None
        found = messages.entry_headers(original) if field.kind == "entries" else messages.rebuilt_field(field, original)
        if len(original) <= _ENTRY:
            bounded.put(cache, original, found)
    return found


def _plan(batch: MessageBatch, row: int) -> tuple[bytes, list[Step]]:
    """Return the preamble and the steps for all messages with the same type, version and header length."""
    message = batch.message(row)
    type_, version, length, _ = message.preamble
    form = form_of(type_, version, message.header, length)
    steps: list[Step] = []
    at = 0
    for field in form.fields if form is not None else ():
        size = min(len(message.entries) * _ENTRY if field.kind == "entries" else field.size, length - at)
        if messages.is_kept(field) and steps and steps[-1].field is None:
            steps[-1] = steps[-1]._replace(size=steps[-1].size + size)
        elif size:
            steps.append(Step(at, size, None if messages.is_kept(field) else field, {}))
        at += size
    return encode_preamble(type_, version, length), steps
