"""Tells each event once, as soon as it is certain."""

from __future__ import annotations

from bisect import bisect_left
from operator import attrgetter
from typing import TYPE_CHECKING, Protocol

from raft_dissect.events.certain import Listening, begun_snapshot, certain_events
from raft_dissect.events.estimated import EstimatedWatch
from raft_dissect.events.finished import Finished
from raft_dissect.events.kinds import ClusterEvent
from raft_dissect.events.missing import Missing
from raft_dissect.events.pace import Pace
from raft_dissect.events.throttle import Throttle
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Diagnostic
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raft_dissect.cluster import Analysis
    from raft_dissect.diagnosis import Finding
    from raft_dissect.dissection import Dissection
    from raft_dissect.events.certain import CertainEvent, Endings
    from raft_dissect.events.findings import FindingEvents
    from raft_dissect.values import Arrival, Message, Stream
    from raft_dissect.values.batches import MessageBatch

BEAT_NS = 100_000_000
"""Nanoseconds of capture time between one look and the next."""
_JOINING_NS = 2 * BEAT_NS
"""Nanoseconds in which a new cluster may turn out to be a part of another one, by the answers to its messages."""
_PENDING_NS = 500_000_000
"""Nanoseconds between looks, at least, while nothing came but steady traffic: time may still decide what is open."""
_OPEN_NS = 2_000_000_000
"""Nanoseconds after which it is decided what an election was, and whether a leader fell silent."""
HISTORY_NS = 600_000_000_000
"""Nanoseconds for which the analysis remembers what happened."""
_FORGET_NS = 300_000_000_000
"""Nanoseconds between one forgetting and the next."""
_RESYNC_NS = 2_000_000_000
"""Nanoseconds after a drop in which messages may still be held back behind the hole that it left."""
_FOLD_NS = 1_000_000_000
"""Nanoseconds in which several gaps of one stream are told as one."""
_OF_INTERFACES = ("dropped", "interface_down", "interface_gone", "not_written")
"""Diagnostics of live captures, each of which is told."""
_TOLD = ("gap", "malformed", "limit", "clock_set", "clocks_differ", "file_damaged", "file_truncated", *_OF_INTERFACES)
"""Diagnostics that are events; the others are consequences of these, or are told with a fact."""


class Analyses(Protocol):
    """The analyses of the clusters of a capture, as `Clusters` has them."""

    def present(self) -> Sequence[Analysis]:
        """Those of the clusters that are known."""

    def holding(self, stream: Stream) -> Analysis | None:
        """That of the cluster that a stream belongs to."""


class _Cluster:
    """What was known of one cluster at the last look."""

    def __init__(self, analysis: Analysis, since_ns: int) -> None:
        self.throttle = Throttle(analysis.leaders)
        self.since_ns = since_ns
        self.asked = 0
        self.changed_ns = 0
        self.looked_ns = 0
        self.missing = Missing()
        self.finished = Finished()
        self.findings: FindingEvents | None = None
        self.is_diagnosed = True
        """Whether the findings were polled since the last look."""
        self.diagnosed_ns = 0


class Watch:
    """Asks the analyses of all clusters at each beat of capture time, and tells what has become certain.

    What is told depends on the packets and on the beats alone, so that a capture file tells the same as the interface
    from which it was written. What happened longer than `HISTORY_NS` ago is forgotten, so that memory stays bounded.
    """

    def __init__(self, analyses: Analyses, dissection: Dissection | None = None) -> None:
        """`analyses` are those of the clusters; whoever made them feeds them.

        With the `dissection` that they come from, the findings of the report are events too, and so is what happens in
        clusters inside TLS, if it was made with `watch_sealed`.
        """
        self.estimated = None if dissection is None else EstimatedWatch(dissection)
        self._analyses = analyses
        self._clients = None if dissection is None else dissection.observations.clients
        self._told: dict[tuple[object, ...], int] = {}
        self._endings: Endings = {}
        self._clusters: dict[Analysis, _Cluster] = {}
        self._waiting: list[ClusterEvent] = []
        self._gaps: dict[tuple[str, int | None], int] = {}
        self._pace = Pace()
        self._forgot_ns = 0
        self._before_ns = 0
        self._whole_ns = 0
        """Before this time packets may have been dropped that would have ended a silence."""

    def note(self, batch: MessageBatch, row: int = 0) -> None:
        """Take note of what a batch says, of its messages from a row on; the analyses were fed with it."""
        self._pace.note(batch, row)
        if self.estimated is not None and not self._clusters:
            self.estimated.note(batch)
        for _, event in batch.others:
            if isinstance(event, Diagnostic) and event.kind in _TOLD:
                self._diagnostic(event)

    def heard(self, batch: MessageBatch, row: int, end: int) -> None:
        """Take note only of the messages of a batch from a row on, before `end`."""
        self._pace.heard(batch, row, end)

    def calm_until(self, batch: MessageBatch, row: int, end: int) -> int:
        """`due_ns` after those messages, if they only go on with what was said before."""
        forget_ns = self._forgot_ns + _FORGET_NS
        end = bisect_left(batch.times, forget_ns, row, end)
        return forget_ns if row == end else min(self._pace.calm_until(batch, row, end), forget_ns, self._pending_ns())

    def due_ns(self) -> int:
        """Before this time a look finds nothing, if nothing comes but what the same servers go on to say."""
        if self._waiting or not self._clusters:
            return 0
        return min(self._pace.silent_from_ns, self._forgot_ns + _FORGET_NS, self._pending_ns())

    def _pending_ns(self) -> int:
        """When to look at what is open, though nothing came but steady traffic."""
        due_ns = NEVER_NS
        for analysis in self._analyses.present():
            known = self._clusters.get(analysis)
            if known is None:
                return 0
            if known.asked != analysis.asked:
                due_ns = min(due_ns, known.throttle.until_ns())
            elif not self._pace.was_calm:
                due_ns = min(due_ns, max(self._next_look_ns(known), known.throttle.until_ns()))
            due_ns = min(due_ns, self._diagnosis_ns(known))
        return due_ns

    def _next_look_ns(self, known: _Cluster) -> int:
        """What time decides it decides soon: the longer nothing has changed, the less is left to find."""
        calm_ns = known.looked_ns - max(known.changed_ns, self._pace.silent_ns)
        return known.looked_ns + max(_PENDING_NS, calm_ns // 2)

    def look(self, now_ns: int, arriving: Iterable[Arrival] = (), *, is_last: bool = False) -> list[ClusterEvent]:
        """What has become certain up to a time, in nanoseconds since the epoch, and was not told before.

        `arriving` are the messages that are still coming. With `is_last` the capture is over.
        """
        analyses = self._analyses.present()
        is_calm, is_told = self._pace.is_calm(now_ns), bool(self._waiting)
        for number, analysis in enumerate(analyses):
            known = self._clusters.get(analysis) or self._clusters.setdefault(analysis, _Cluster(analysis, now_ns))
            if len(analyses) > 1 and now_ns - known.since_ns < _JOINING_NS:
                continue
            if now_ns < known.throttle.until_ns() and not is_last:
                continue
            if analysis.asked != known.asked:
                known.asked, known.changed_ns = analysis.asked, now_ns
            elif not is_told and (is_calm or now_ns < self._next_look_ns(known)):
                continue
            events = sorted(self._look(analysis, known, now_ns, number), key=attrgetter("place"))
            known.throttle.record(now_ns, events)
            self._waiting += events
            known.looked_ns, known.is_diagnosed = now_ns, False
        self._waiting += self._diagnose(analyses, now_ns, is_last=is_last)
        for arrival in arriving:
            self._arriving(arrival.message, analyses)
        if now_ns - self._forgot_ns >= _FORGET_NS:
            self._forget(now_ns)
        found, self._waiting = sorted(self._waiting, key=attrgetter("place")), []
        return found

    def _diagnose(self, analyses: Sequence[Analysis], now_ns: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Poll the findings after each look, and in a calm cluster whenever the history is trimmed."""
        if self.estimated is None:
            return
        if not analyses:
            yield from self.estimated.poll(now_ns, self._whole_ns, is_last=is_last)
            return
        self.estimated.clusters.clear()
        from raft_dissect.events.findings import FindingEvents  # start-up counts: `messages` has no use for it

        for number, analysis in enumerate(analyses):
            known = self._clusters[analysis]
            findings = known.findings = known.findings or FindingEvents()
            is_due = now_ns >= self._diagnosis_ns(known) or now_ns - self._forgot_ns >= _FORGET_NS
            facts = analysis.facts(now_ns) if is_due or is_last else None
            if facts is not None:
                known.is_diagnosed, known.diagnosed_ns = True, now_ns
                yield from findings.poll(facts, analysis.evidence(now_ns), number, is_last=is_last)

    def _diagnosis_ns(self, known: _Cluster) -> int:
        """When the findings of a cluster are polled next, if nothing else happens."""
        findings = known.findings
        if findings is None:
            return NEVER_NS
        if not known.is_diagnosed or findings.is_pending:
            return findings.due_ns
        changed_ns = 0 if self._clients is None else self._clients.changed_ns
        return max(findings.due_ns, changed_ns + 1) if changed_ns >= known.diagnosed_ns else NEVER_NS

    def root_causes(self, analysis: Analysis) -> Sequence[Finding]:
        """Return the root causes in a cluster at the last poll."""
        known = self._clusters.get(analysis)
        return () if known is None or known.findings is None else known.findings.lasting

    def _look(self, analysis: Analysis, known: _Cluster, now_ns: int, number: int) -> Iterator[ClusterEvent]:
        """What has become certain in one cluster."""
        facts = analysis.facts(now_ns, counted=False, since_ns=known.looked_ns - _OPEN_NS)
        if facts is None:
            return
        listening = Listening(now_ns, self._whole_ns)
        yield from self._new(certain_events(facts, listening, self._endings, known.finished), number)
        yield from self._new(known.missing.events(facts, listening), number)

    def _diagnostic(self, event: Diagnostic) -> None:
        if event.kind == "dropped":
            self._whole_ns = max(self._whole_ns, event.place.time_ns + _RESYNC_NS)
        key = (event.kind, None if event.stream is None else event.stream.number)
        last = self._gaps.get(key)
        if event.kind in _OF_INTERFACES or last is None or event.place.time_ns - last >= _FOLD_NS:
            self._gaps[key] = event.place.time_ns
            self._waiting.append(ClusterEvent("diagnostic", event.place, event))

    def _arriving(self, message: Message, analyses: Sequence[Analysis]) -> None:
        """A large snapshot has begun long before all of it is there."""
        key = ("snapshot_begun", message.first)
        analysis = self._analyses.holding(message.stream)
        if message.type != table.INSTALL_SNAPSHOT or key in self._told or analysis is None:
            return
        self._told[key] = message.first.time_ns
        begun = begun_snapshot(message, analysis.servers)
        self._waiting.append(ClusterEvent("snapshot_begun", message.first, begun, analyses.index(analysis)))

    def _new(self, certain: Iterable[CertainEvent], number: int) -> Iterator[ClusterEvent]:
        all_told = self._told
        for kind, place, fact, key, name in certain:
            time_ns, event = place.time_ns, (kind, *key)
            if event in all_told or time_ns < self._before_ns:
                continue
            all_told[event] = time_ns
            if name:
                same = kind, number, *name
                before_ns, all_told[same] = all_told.get(same, -1), time_ns
                if time_ns <= before_ns:
                    continue  # it was told at a later place
            self._pace.told(kind, key[0], time_ns)
            yield ClusterEvent(kind, place, fact, number)

    def _forget(self, now_ns: int) -> None:
        """Forget what is long over."""
        self._forgot_ns = now_ns
        before = self._before_ns = max(now_ns - HISTORY_NS, 0)
        present = self._analyses.present()
        for analysis in present:
            analysis.forget(before)
        if self.estimated is not None:
            self.estimated.forget(before)
        self._clusters = {analysis: known for analysis, known in self._clusters.items() if analysis in present}
        self._told = {key: time for key, time in self._told.items() if time >= before or key[0] == "server"}
        self._endings = {
            term: told
            for term, told in self._endings.items()
            if not told or any(ended.last.time_ns >= before for ended in told.values())
        }
        self._gaps = {key: time for key, time in self._gaps.items() if time >= before}
