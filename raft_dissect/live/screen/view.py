"""The view that the loop tells: it keeps the latest of everything, and makes the picture that a terminal shows."""

from __future__ import annotations

import re
from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.events.folding import Repetitions
from raft_dissect.live.screen.clients import ClientHistory, Listening
from raft_dissect.live.screen.history import Histories, History, Rate
from raft_dissect.live.screen.picture import Coming, Ends, EventLine, Picture, Seen
from raft_dissect.live.screen.sampling import Sampler
from raft_dissect.live.view import View
from raft_dissect.report.audit.words import level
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
"""Events that are kept."""
_STREAMS = 512
"""Streams that are remembered before it is looked which of them are shown."""
_AGAIN_NS = 1_000_000_000
"""Nanoseconds after which it is asked again between whom streams are."""
_TELLING = ("violation", "suspect", "warning")
"""Levels of findings that are events; figures and notes are for a report."""
_NUMBERED = re.compile(r" at index \d+| \(frame [\d:]+\)")


class ScreenView(View):
    """Makes a picture at each beat; whoever draws it reads `picture` when there is time, in any thread.

    All that it keeps is bounded, and so is what it does at a beat, however many messages came.
    """

    wants_messages = True
    wants_statements = True

    def __init__(
        self, clock: Clock | None = None, several: bool = False, given: Mapping[str, str] | None = None
    ) -> None:
        """`clock` has the time zone; with `several` files the number of a frame has that of its file before it.

        `given` are the user's names for servers, by id, host or address.
        """
        self.clock = Clock() if clock is None else clock
        self.several = several
        self.picture = Picture()
        """The latest; it is a value, which is replaced and never changed."""
        self.names = names = ServerNames(given)
        self._text = EventText(self.clock, Style(), None, several, names)
        self._sampler = Sampler()
        self._histories = Histories(lambda key: History(key, names))
        self._packets, self._bytes = Rate(), Rate()
        self._events: deque[EventLine] = deque(maxlen=_EVENTS)
        self._told = 0
        self._new: list[tuple[int | None, EventLine]] = []
        self._whereabouts: Callable[[Stream], Whereabouts | None] = lambda _: None
        self._fresh: list[Seen] = []
        self._streams: dict[int, Stream] = {}
        self._asked: dict[int, Whereabouts] = {}
        """Since the last beat, by stream."""
        self._known: dict[int, Ends] = {}
        """By stream: between whom it was when it was asked for last."""
        self._asked_ns = 0
        self._clusters = 0
        self._troubles = (0, 0, 0)
        self._troubled_ns = 0
        self._listening = Listening()
        self._clients = ClientHistory()
        self._counts_anew = False

    def begin(self, whereabouts: Callable[[Stream], Whereabouts | None]) -> None:
        self._whereabouts = whereabouts

    def batch(self, batch: MessageBatch) -> None:
        for stream, seen in self._sampler.take(batch):
            self._fresh.append(seen)
            if stream.number not in self._streams:
                self._streams[stream.number] = stream
                where = self._whereabouts(stream)  # it may be closed before the beat
                if where is not None:
                    self._asked[stream.number] = where

    def happened(self, events: Sequence[ClusterEvent]) -> None:
        """Remember what happened; which cluster it was in is known when the beat comes."""
        self._tell(one for event in events for one in self._text.folding.take(event))

    def _tell(self, found: Iterable[ClusterEvent | Repetitions]) -> None:
        for one in found:
            if isinstance(one, Repetitions):
                self._event(None, "repetitions", self._text.repetitions(one), None, one.last)
                continue
            cluster = None if one.kind == "diagnostic" else one.cluster
            colour = SEVERITY_COLOURS.get(severity(one))
            self._event(cluster, one.kind, self._text.sentence(one), colour, one.place)

    def found(self, finding: AuditFinding) -> None:
        kind = level(finding)
        about = finding.rule.id, finding.cluster
        if kind not in _TELLING or not self._text.folding.tells("finding", finding.place, *about):
            return
        text = f"{kind.upper()} {finding.rule.id}: {finding.message} (frame {self._frame(finding.place)})"
        self._event(finding.cluster, kind, text, "red" if kind == "violation" else "yellow", finding.place)

    def executed(self, statements: Sequence[Statement]) -> None:
        self._clients.note(statements)

    def missed(self, gaps: Sequence[ClientGap]) -> None:
        self._clients.missed(gaps)

    def count_anew(self) -> None:
        """Forget at the next beat what clients had executed; may be called in any thread."""
        self._counts_anew = True

    def _frame(self, place: Place) -> str:
        return f"{place.file + 1}:{place.frame}" if self.several else str(place.frame)

    def _event(self, cluster: int | None, kind: str, text: str, colour: str | None, place: Place) -> None:
        self._told += 1
        time = self.clock.time(place.time_ns, 3)
        self._new.append((cluster, EventLine(self._told, None, kind, time, text, colour, place)))

    def _keep_event(self, event: EventLine) -> None:
        """Keep an event; a rejection right after another of the same request by the same server is told with it."""
        last = self._events[-1] if self._events else None
        if last is not None and event.kind == "rejection" and _same(last, event):
            event = event._replace(serial=last.serial, times=last.times + 1)
            self._events.pop()
        self._events.append(event)

    def beat(self, snapshot: LiveState) -> None:
        self.picture = self._make(snapshot, ended=False)

    def finish(self, snapshot: LiveState) -> None:
        self.picture = self._make(snapshot, ended=True)

    def _make(self, snapshot: LiveState, *, ended: bool) -> Picture:
        now_ns = snapshot.now_ns
        self._tell(self._text.folding.pass_to(now_ns, is_over=ended))
        self._sampler.beat(now_ns)
        histories = self._histories.of(snapshot.clusters)
        keys = {state.number: history.key for history, state in zip(histories, snapshot.clusters, strict=True)}
        for number, event in self._new:
            self._keep_event(event._replace(cluster=None if number is None else keys.get(number)))
        self._new.clear()
        if self._packets.is_due(now_ns):
            self._packets.note(now_ns, snapshot.packets)
            self._bytes.note(now_ns, snapshot.bytes)
        findings = sum(count for (_, verdict), count in snapshot.findings.items() if verdict != "observation")
        troubles = sum(source.dropped for source in snapshot.sources), snapshot.gaps, findings
        if troubles != self._troubles:
            self._troubles, self._troubled_ns = troubles, now_ns
        coming = [one for one in snapshot.arriving if one.fact.bytes]
        self._streams.update((one.stream.number, one.stream) for one in coming)
        ends = self._ends(keys, now_ns)
        self._keep(histories, ends)
        if self._counts_anew:
            self._clients, self._counts_anew = ClientHistory(now_ns), False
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
            self._troubled_ns,
            snapshot.late_seconds,
            tuple(self._events),
            ends,
            tuple(map(_coming, coming)),
            self._sampler.sampled,
            snapshot.tls_ports,
            ended,
            self._clients.pictures(now_ns, clusters, self._listening, is_over=ended),
        )

    def _ends(self, keys: Mapping[int, int], now_ns: int) -> Mapping[int, Ends]:
        """Between whom all streams are of which messages are kept; it is asked again once in a second.

        `keys` are those of the clusters by their numbers. Of streams that are closed it stays as it was known last.
        """
        due = now_ns - self._asked_ns >= _AGAIN_NS or len(keys) != self._clusters
        if due:
            self._asked_ns, self._clusters = now_ns, len(keys)
        for number, stream in self._streams.items():
            if due or number not in self._known:
                where = self._whereabouts(stream) or self._asked.get(number)
                if where is not None and where.cluster in keys:
                    self._known[number] = Ends(keys[where.cluster], where.sender, where.receiver)
                    self._listening.note(stream, keys[where.cluster])
        self._asked.clear()
        return self._known.copy()

    def _keep(self, histories: Sequence[History], ends: Mapping[int, Ends]) -> None:
        """Give the messages of this beat to their clusters, and forget streams of which none is kept any more."""
        kept = {history.key: history.kept for history in histories}
        for seen in self._fresh:
            where = ends.get(seen.stream)
            if where is not None and where.cluster in kept:
                kept[where.cluster].add(seen)
        self._fresh.clear()
        if len(self._streams) > _STREAMS:
            shown = {seen.stream for one in kept.values() for seen in one.all()}
            self._streams = {number: stream for number, stream in self._streams.items() if number in shown}
            self._known = {number: ends for number, ends in self._known.items() if number in shown}


def _same(one: EventLine, other: EventLine) -> bool:
    """Whether two rejections differ in their index and frame alone."""
    if (one.kind, one.cluster) != (other.kind, other.cluster):
        return False
    return _NUMBERED.sub("", one.text) == _NUMBERED.sub("", other.text)


def _coming(one: SnapshotInFlight) -> Coming:
    return Coming(_SNAPSHOT, one.stream.number, one.received, one.fact.bytes or 0, one.bytes_per_second)
