"""Collects a bounded number of messages for the page's ladder diagram while the capture is read."""

from __future__ import annotations

from collections import Counter, deque
from typing import TYPE_CHECKING, NamedTuple, TypeGuard

from raft_dissect.report.html.rows import values
from raft_dissect.report.text.lines import details
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Diagnostic, Message
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raft_dissect.cluster import Identities
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.values import Event, Place, Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.selection import Moment

    Of = Callable[[Stream], bool]

MAX_MESSAGES = 2000
"""Maximum number of messages to keep from an interval that the user selected."""
_BEFORE = 12
"""The number of messages to keep before a trigger, which is a RequestVote, InstallSnapshot or TimeoutNow."""
_AFTER = 140
"""The number of messages to keep from a trigger onwards, within a period of at most `_AFTER_NS`."""
_AFTER_NS = 2_000_000_000
_AGAIN_NS = 500_000_000
"""A new excerpt starts if this much time has passed since the previous trigger."""
_MIN_MESSAGES = 30
"""An excerpt with fewer messages than this is extended with adjacent excerpts."""
_PLACES = 4
"""Maximum number of excerpts per type of trigger."""
_TYPE = 0xFF
"""Mask of the message type in a batch's `shapes`."""
_TRIGGERS = (table.REQUEST_VOTE, table.INSTALL_SNAPSHOT, table.TIMEOUT_NOW)


class Sighting(NamedTuple):
    """One row of the ladder: a message, or a gap in a stream."""

    place: Place
    sender: ServerName
    receiver: ServerName
    name: str
    """The message type, or the kind of the diagnostic."""
    details: str
    quiet: bool
    """Whether the message is a heartbeat or a successful response."""
    steady: bool
    """Whether the message is an AppendEntries, with or without entries, or a successful response."""
    refusal: bool
    diagnostic: bool


class Excerpt(NamedTuple):
    """The messages of one interval, in time order."""

    sightings: tuple[Sighting, ...]
    first_ns: int
    last_ns: int
    left_out: int
    """The number of messages in the interval that were dropped because of the size limit."""
    asked_for: bool
    """Whether the user selected this interval."""


_Item = Message | Diagnostic


class IntervalCollector:
    """Keeps the messages of the interval that the user selected."""

    def __init__(self, begin: Moment | None, end: Moment | None) -> None:
        self._begin = begin
        self._end = end
        self._kept: list[_Item] = []
        self._left_out: Counter[Stream] = Counter()
        self._first_ns = 0
        self._last_ns = 0

    def feed(self, batch: MessageBatch, begin_ns: int) -> None:
        rows = len(batch)
        self._first_ns = begin_ns if self._begin is None else self._begin.nanoseconds(begin_ns)
        self._last_ns = NEVER_NS if self._end is None else self._end.nanoseconds(begin_ns)
        times = values(batch.times, 0, rows)
        if rows and min(times) < self._last_ns and max(times) >= self._first_ns:
            for row, time_ns in enumerate(times):
                if self._first_ns <= time_ns < self._last_ns:
                    self._keep(batch, row)
        for _, event in batch.others:
            if _is_gap(event) and self._first_ns <= event.place.time_ns < self._last_ns:
                self._kept.append(event)

    def _keep(self, batch: MessageBatch, row: int) -> None:
        if len(self._kept) < MAX_MESSAGES:
            self._kept.append(batch.message(row))
        else:
            stream = batch.streams[row]
            assert stream is not None
            self._left_out[stream] += 1

    def ladder(self, identities: Identities, of: Of, _: Sequence[int], end_ns: int) -> Excerpt:
        """Return the excerpt for the streams that match `of`. `end_ns` is the end of the capture."""
        last_ns = min(self._last_ns, end_ns)
        left_out = sum(count for stream, count in self._left_out.items() if of(stream))
        return Excerpt(_sightings(self._kept, identities, of), self._first_ns, last_ns, left_out, True)


class HighlightCollector:
    """Keeps excerpts around the first few triggers, since the most notable trigger is known only at the end."""

    def __init__(self) -> None:
        self._excerpts: list[list[_Item]] = [[]]
        self._shared: list[int | None] = [None]
        """For each excerpt that directly continues the previous one, the number of messages that they share."""
        self._ended = False
        """Whether an excerpt ended at the current row."""
        self._current: list[_Item] | None = self._excerpts[0]
        self._since_ns = 0
        self._left = _AFTER
        self._recent: deque[Message] = deque(maxlen=_BEFORE)
        self._places: Counter[int] = Counter()

    def feed(self, batch: MessageBatch, _: int) -> None:
        rows = len(batch)
        row = 0
        self._ended = False
        while row < rows:
            row = self._next_trigger(batch, row) if self._current is None else self._continue(batch, row)
        for number in range(max(rows - _BEFORE, 0), rows):
            self._recent.append(batch.message(number))
        for _, event in batch.others:
            if _is_gap(event) and self._current is not None:
                self._current.append(event)

    def _continue(self, batch: MessageBatch, row: int) -> int:
        """Extend the current excerpt from `row`, and return the first row that is not included."""
        assert self._current is not None
        wanted = self._wanted()
        while row < len(batch) and self._left:
            time_ns = batch.times[row]
            self._since_ns = self._since_ns or time_ns
            again = batch.shapes[row] & _TYPE in wanted and time_ns - self._since_ns > _AGAIN_NS
            if again or time_ns - self._since_ns > _AFTER_NS:
                break
            self._current.append(batch.message(row))
            self._left -= 1
            row += 1
        if row < len(batch):
            self._current = None
            self._ended = True
        return row

    def _wanted(self) -> list[int]:
        return [type_ for type_ in _TRIGGERS if self._places[type_] < _PLACES]

    def _next_trigger(self, batch: MessageBatch, begin: int) -> int:
        """Start an excerpt at the next trigger. Return the trigger's row, or the batch's length if there is none."""
        wanted = self._wanted()
        rows = len(batch)
        shapes = values(batch.shapes, begin, rows)
        if not wanted or not any(shape & _TYPE in wanted for shape in set(shapes)):
            return rows
        row = begin + next(number for number, shape in enumerate(shapes) if shape & _TYPE in wanted)
        self._places[batch.shapes[row] & _TYPE] += 1
        before = [batch.message(number) for number in range(max(0, row - _BEFORE), row)]
        if len(before) < _BEFORE:
            before = [*list(self._recent)[len(before) - _BEFORE :], *before]
        self._current = list(before)
        self._excerpts.append(self._current)
        self._shared.append(len(before) if self._ended and row == begin else None)
        self._since_ns = batch.times[row]
        self._left = _AFTER
        return row

    def ladder(self, identities: Identities, of: Of, moments: Sequence[int], _: int) -> Excerpt:
        """Return the excerpt for the first of `moments` that any excerpt covers, for the streams that match `of`."""
        found = [_sightings(excerpt, identities, of) for excerpt in self._excerpts]
        numbers = [number for number, sightings in enumerate(found) if sightings]
        if not numbers:
            return Excerpt((), 0, 0, 0, False)
        ends = {number: (found[number][0].place.time_ns, found[number][-1].place.time_ns) for number in numbers}
        covering = (n for time_ns in moments for n in reversed(numbers) if ends[n][0] <= time_ns <= ends[n][1])
        number = next(covering, numbers[0])
        chosen = self._extended(number, found[number], identities, of)
        return Excerpt(chosen, chosen[0].place.time_ns, chosen[-1].place.time_ns, 0, False)

    def _extended(
        self, number: int, sightings: tuple[Sighting, ...], identities: Identities, of: Of
    ) -> tuple[Sighting, ...]:
        """Extend an excerpt with the excerpts that directly continue it, until it has enough messages."""
        kept = list(self._excerpts[number])
        for excerpt, shared in zip(self._excerpts[number + 1 :], self._shared[number + 1 :], strict=True):
            if shared is None or len(sightings) >= _MIN_MESSAGES:
                break
            kept += excerpt[shared:]
            sightings = _sightings(kept, identities, of)
        return sightings


def _is_gap(event: Event) -> TypeGuard[Diagnostic]:
    return isinstance(event, Diagnostic) and event.kind == "gap" and event.stream is not None


def _sightings(kept: Sequence[_Item], identities: Identities, of: Of) -> tuple[Sighting, ...]:
    return tuple(sorted(_each(kept, identities, of), key=lambda sighting: sighting.place.time_ns))


def _each(kept: Sequence[_Item], identities: Identities, of: Of) -> Iterator[Sighting]:
    for event in kept:
        stream = event.stream
        assert stream is not None
        if not of(stream):
            continue
        sender = identities.sender(stream).id
        receiver = identities.receiver(stream).id
        source: ServerName = stream.source.host if sender is None else sender
        target: ServerName = stream.destination.host if receiver is None else receiver
        if isinstance(event, Diagnostic):
            yield Sighting(event.place, source, target, event.kind, event.detail, False, False, False, True)
            continue
        fields = event.fields
        refusal = bool(fields.get("rejected")) or fields.get("vote_granted") == 0
        words = f"term {fields.get('term', '?')}, {details(event)}".removesuffix(", ")
        success = event.type == table.APPEND_ENTRIES_RESULT and fields.get("rejected") == 0
        steady = not event.partial and (success or event.type == table.APPEND_ENTRIES)
        quiet = steady and (success or fields.get("n_entries") == 0)
        yield Sighting(event.place, source, target, event.name, words, quiet, steady, refusal, False)
