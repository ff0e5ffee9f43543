"""The `View` for full-screen mode: it retains recent events and messages, and builds the `Picture` to draw."""

from __future__ import annotations

import re
from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.events.folding import Repetitions
from raft_dissect.live.screen.clients import ClientHistory, ClusterLookup
from raft_dissect.live.screen.history import Histories, History, Rate
from raft_dissect.live.screen.picture import Ends, EventLine, IncomingMessage, Picture, SampledMessage
from raft_dissect.live.screen.sampling import Sampler
from raft_dissect.live.view import View
from raft_dissect.report.audit.words import inactionable_defect, level, renamed
from raft_dissect.report.events.text import EventText, severity
from raft_dissect.report.names import ServerNames
from raft_dissect.report.text.terminal import SEVERITY_COLOURS, Style
from raft_dissect.report.times import Clock
from raft_dissect.wire import MESSAGE_NAMES, table

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from raft_dissect.audit import AuditFinding
    from raft_dissect.audit.builder import Whereabouts
    from raft_dissect.clients import Statement
    from raft_dissect.events import ClusterEvent
    from raft_dissect.live.view import LiveState, SnapshotInFlight
    from raft_dissect.values import Place, Stream
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.clients import ClientGap

_SNAPSHOT = MESSAGE_NAMES[table.INSTALL_SNAPSHOT]
_EVENTS = 500
"""Maximum number of events retained."""
_STREAMS = 512
"""Above this number of streams, those without a retained message are forgotten."""
_REFRESH_NS = 1_000_000_000
"""Interval at which the ends of all streams are looked up again."""
_LISTED_LEVELS = ("violation", "suspect", "warning")
"""The levels of audit findings that are listed with the events."""
_NUMBERED = re.compile(r" at index \d+| \(frame [\d:]+\)")


class ScreenView(View):
    """Builds a `Picture` at each tick. Any thread may read `picture` at any time.

    Its memory use and its work per tick are bounded, regardless of the message rate.
    """

    wants_messages = True
    wants_statements = True

    def __init__(
        self, clock: Clock | None = None, several: bool = False, given: Mapping[str, str] | None = None
    ) -> None:
        """`clock` provides the time zone. If `several` is true, frame numbers are prefixed with the file number.

        `given` are the user's names for servers, by id, host or address.
        """
        self.clock = Clock() if clock is None else clock
        self.several = several
        self.picture = Picture()
        """The latest picture. It is replaced, never modified."""
        self.names = self._names = names = ServerNames(given)
        self._text = EventText(self.clock, Style(), None, several, names)
        self._sampler = Sampler()
        self._histories = Histories(lambda key: History(key, names))
        self._packets, self._bytes = Rate(), Rate()
        self._events: deque[EventLine] = deque(maxlen=_EVENTS)
        self._serial = 0
        self._new: list[tuple[int | None, EventLine]] = []
        self._whereabouts: Callable[[Stream], Whereabouts | None] = lambda _: None
        self._fresh: list[SampledMessage] = []
        self._streams: dict[int, Stream] = {}
        self._new_ends: dict[int, Whereabouts] = {}
        """The ends of the streams that appeared since the last tick."""
        self._known: dict[int, Ends] = {}
        """The last known ends of each stream."""
        self._refreshed_ns = 0
        self._clusters = 0
        self._problems = (0, 0, 0)
        self._problem_ns = 0
        self._lookup = ClusterLookup()
        self._clients = ClientHistory()
        self._is_reset_due = False

    def begin(self, whereabouts: Callable[[Stream], Whereabouts | None]) -> None:
        self._whereabouts = whereabouts

    def batch(self, batch: MessageBatch) -> None:
        for stream, sample in self._sampler.take(batch):
            self._fresh.append(sample)
            if stream.number not in self._streams:
                self._streams[stream.number] = stream
                where = self._whereabouts(stream)  # the stream may close before the next tick
                if where is not None:
                    self._new_ends[stream.number] = where

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        """Queue events until the next tick, when they are assigned to clusters."""
        self._add_events(item for event in events for item in self._text.folding.take(event))

    def _add_events(self, found: Iterable[ClusterEvent | Repetitions]) -> None:
        for item in found:
            if isinstance(item, Repetitions):
                self._event(None, "repetitions", self._text.repetitions(item), None, item.last)
                continue
            cluster = None if item.kind == "diagnostic" else item.cluster
            colour = SEVERITY_COLOURS.get(severity(item))
            self._event(cluster, item.kind, self._text.sentence(item), colour, item.place)

    def found(self, finding: AuditFinding) -> None:
        kind = level(finding)
        about = finding.rule.id, finding.cluster
        if kind not in _LISTED_LEVELS or inactionable_defect(finding):
            return
        if not self._text.folding.should_show("finding", finding.place, *about):
            return
        message = renamed(finding.message, self._names)
        text = f"{kind.upper()} {finding.rule.id}: {message} (frame {self._frame(finding.place)})"
        self._event(finding.cluster, kind, text, "red" if kind == "violation" else "yellow", finding.place)

    def executed(self, statements: Sequence[Statement]) -> None:
        self._clients.note(statements)

    def missed(self, gaps: Sequence[ClientGap]) -> None:
        self._clients.missed(gaps)

    def reset_counts(self) -> None:
        """Reset the statement totals at the next tick. Any thread may call this."""
        self._is_reset_due = True

    def _frame(self, place: Place) -> str:
        return f"{place.file + 1}:{place.frame}" if self.several else str(place.frame)

    def _event(self, cluster: int | None, kind: str, text: str, colour: str | None, place: Place) -> None:
        self._serial += 1
        time = self.clock.time(place.time_ns, 3)
        self._new.append((cluster, EventLine(self._serial, None, kind, time, text, colour, place)))

    def _retain_event(self, event: EventLine) -> None:
        """Retain an event. Consecutive rejections that differ only in index and frame are folded into one line."""
        last = self._events[-1] if self._events else None
        if last is not None and event.kind == "rejection" and _same(last, event):
            event = event._replace(serial=last.serial, times=last.times + 1)
            self._events.pop()
        self._events.append(event)

    def tick(self, snapshot: LiveState) -> None:
        self.picture = self._make(snapshot, ended=False)

    def finish(self, snapshot: LiveState) -> None:
        self.picture = self._make(snapshot, ended=True)

    def _make(self, snapshot: LiveState, *, ended: bool) -> Picture:
        now_ns = snapshot.now_ns
        self._add_events(self._text.folding.advance_to(now_ns, is_over=ended))
        self._sampler.tick(now_ns)
        histories = self._histories.of(snapshot.clusters)
        keys = {state.number: history.key for history, state in zip(histories, snapshot.clusters, strict=True)}
        for number, event in self._new:
            self._retain_event(event._replace(cluster=None if number is None else keys.get(number)))
        self._new.clear()
        if self._packets.is_due(now_ns):
            self._packets.note(now_ns, snapshot.packets)
            self._bytes.note(now_ns, snapshot.bytes)
        findings = sum(count for (_, verdict), count in snapshot.findings.items() if verdict != "observation")
        problems = sum(source.dropped for source in snapshot.sources), snapshot.gaps, findings
        if problems != self._problems:
            self._problems, self._problem_ns = problems, now_ns
        incoming = [transfer for transfer in snapshot.arriving if transfer.fact.bytes]
        self._streams.update((message.stream.number, message.stream) for message in incoming)
        ends = self._ends(keys, now_ns)
        self._retain_messages(histories, ends)
        if self._is_reset_due:
            self._clients, self._is_reset_due = ClientHistory(now_ns), False
        clusters = tuple(
            history.picture(state, snapshot.conditions.get(state.number), now_ns, estimated=snapshot.estimated)
            for history, state in zip(histories, snapshot.clusters, strict=True)
        )
        return Picture(
            now_ns,
            clusters,
            snapshot.sources,
            snapshot.packets,
            self._packets.per_second(),
            self._bytes.per_second(),
            self._sampler.messages,
            snapshot.gaps,
            findings,
            self._problem_ns,
            snapshot.late_seconds,
            tuple(self._events),
            ends,
            tuple(map(_incoming, incoming)),
            self._sampler.sampled,
            snapshot.tls_ports,
            ended,
            self._clients.pictures(now_ns, clusters, self._lookup, is_over=ended),
        )

    def _ends(self, keys: Mapping[int, int], now_ns: int) -> Mapping[int, Ends]:
        """Return the ends of the streams with retained messages, refreshed once a second.

        `keys` maps cluster numbers to keys. A closed stream keeps its last known ends.
        """
        due = now_ns - self._refreshed_ns >= _REFRESH_NS or len(keys) != self._clusters
        if due:
            self._refreshed_ns, self._clusters = now_ns, len(keys)
        for number, stream in self._streams.items():
            if due or number not in self._known:
                where = self._whereabouts(stream) or self._new_ends.get(number)
                if where is not None and where.cluster in keys:
                    self._known[number] = Ends(keys[where.cluster], where.sender, where.receiver)
                    self._lookup.note(stream, keys[where.cluster])
        self._new_ends.clear()
        return self._known.copy()

    def _retain_messages(self, histories: Sequence[History], ends: Mapping[int, Ends]) -> None:
        """Add this tick's messages to their clusters, and forget the streams without a retained message."""
        recent = {history.key: history.recent for history in histories}
        for sample in self._fresh:
            where = ends.get(sample.stream)
            if where is not None and where.cluster in recent:
                recent[where.cluster].add(sample)
        self._fresh.clear()
        if len(self._streams) > _STREAMS:
            shown = {sample.stream for messages in recent.values() for sample in messages.all()}
            self._streams = {number: stream for number, stream in self._streams.items() if number in shown}
            self._known = {number: ends for number, ends in self._known.items() if number in shown}

    # Released names.
    beat = tick
    count_anew = reset_counts


def _same(event: EventLine, other: EventLine) -> bool:
    """Whether two rejections differ only in their index and frame."""
    if (event.kind, event.cluster) != (other.kind, other.cluster):
        return False
    return _NUMBERED.sub("", event.text) == _NUMBERED.sub("", other.text)


def _incoming(transfer: SnapshotInFlight) -> IncomingMessage:
    return IncomingMessage(
        _SNAPSHOT, transfer.stream.number, transfer.received, transfer.fact.bytes or 0, transfer.bytes_per_second
    )
