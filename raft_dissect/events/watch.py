"""Polls the analyses, and emits each event once, as soon as it is certain."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Protocol

from raft_dissect.cluster.inspected import assign
from raft_dissect.events.certain import Horizon, begun_snapshot, certain_events
from raft_dissect.events.encrypted import Estimates
from raft_dissect.events.finished import EmittedFacts
from raft_dissect.events.folding import topic_of
from raft_dissect.events.kinds import ClusterEvent, EstimatedLeader
from raft_dissect.events.pace import PAUSE_NS, Pace
from raft_dissect.events.throttle import MAX_DELAY_NS, Throttle
from raft_dissect.util.units import NEVER_NS
from raft_dissect.values import Diagnostic
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from raft_dissect.cluster import Analysis
    from raft_dissect.cluster.encrypted.discovery import Unreadable
    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.diagnosis import Finding
    from raft_dissect.dissection import Dissection
    from raft_dissect.events.certain import CertainEvent, Endings
    from raft_dissect.events.gate import Gate
    from raft_dissect.values import Arrival, Message, Stream
    from raft_dissect.values.batches import MessageBatch

TICK_NS = 100_000_000
"""The length of a tick, in nanoseconds of capture time. There is at most one poll per tick."""
_JOINING_NS = 2 * TICK_NS
"""A new cluster is not polled for this long, because later responses may show that it is part of another cluster."""
_PENDING_NS = 500_000_000
"""Minimum time between polls while only steady-state messages arrive. Polls are still needed to detect timeouts."""
_OPEN_NS = 2_000_000_000
"""Each poll overlaps the previous one by this much, enough to cover an election or to confirm a leader's silence."""
HISTORY_NS = 600_000_000_000
"""How much history the analysis retains, in nanoseconds."""
_FORGET_NS = 300_000_000_000
"""The interval at which older history is dropped."""
_IDLE_DIAGNOSIS_NS = 3_600_000_000_000
"""A cluster that replicates no entries is diagnosed this often. Only its median round-trip times can change."""
_MAX_ORPHANS = 16
_RESYNC_NS = 2_000_000_000
"""For this many nanoseconds after a packet drop, reassembly may still be holding back messages behind the gap."""
_FOLD_NS = 1_000_000_000
"""Repeated diagnostics of one stream within this time are emitted as one."""
_OF_INTERFACES = ("dropped", "interface_down", "interface_gone", "not_written")
"""Diagnostics that are specific to live captures. Repeats of these are never merged."""
_EVENT_DIAGNOSTICS = (
    "gap",
    "malformed",
    "limit",
    "clock_set",
    "clocks_differ",
    "file_damaged",
    "file_truncated",
    *_OF_INTERFACES,
)
"""Diagnostics that are emitted as events. All others are consequences of these, or are reported as part of a fact."""
_place_of = attrgetter("place")


class Analyses(Protocol):
    """The part of `Clusters` that `Watch` needs."""

    def present(self) -> Sequence[Analysis]:
        """Return the analyses of the known clusters."""

    def holding(self, stream: Stream) -> Analysis | None:
        """Return the analysis of a stream's cluster."""


class _ClusterState:
    """The polling state of one cluster."""

    def __init__(self, analysis: Analysis, since_ns: int) -> None:
        self.throttle = Throttle(analysis.leaders)
        self.since_ns = since_ns
        self.change_count = 0
        self.changed_ns = 0
        self.polled_ns = 0
        self.emitted = EmittedFacts()
        self.was_returning = False
        self.is_only_churn = False
        """Whether the latest poll found sustained churn, but no sign of a missing server or a failed link."""
        self.is_diagnosed = True
        """Whether the findings have been updated since the latest poll."""
        self.diagnosed_ns = 0
        self.entries = 0
        """The number of entries that had been sent at the latest diagnosis."""


def _entries(analysis: Analysis) -> int:
    return sum(progress.entries for progress in analysis.replication.progresses())


def _has_failures(facts: ClusterFacts, since_ns: int) -> bool:
    """Whether a request or a connection attempt has gone unanswered at any time since `since_ns`."""
    ends = [failure.ended for failure in facts.unreached] + [silence.ended for silence in facts.silences]
    return any(ended is None or ended.time_ns >= since_ns for ended in ends)


class Watch:
    """Polls the analyses of all clusters at ticks of capture time, and emits the events that have become certain.

    The result depends only on the packets and the ticks, so a capture file yields the same events as the live capture
    did. History older than `HISTORY_NS` is dropped to bound memory use.
    """

    def __init__(self, analyses: Analyses, dissection: Dissection | None = None, *, has_view: bool = True) -> None:
        """The caller must feed each batch to `analyses`, and then pass it to `note`.

        If `dissection` is given, the report's findings are also emitted as events. If the dissection was created with
        `watch_sealed`, the estimates for encrypted clusters are emitted too. With `has_view`, their facts are also
        kept current between polls, for a display.
        """
        self.estimated = None if dissection is None else Estimates(dissection)
        self._has_view = has_view
        self._analyses = analyses
        self._clients = None if dissection is None else dissection.observations.clients
        self._emitted: dict[tuple[object, ...], int] = {}
        self._endings: Endings = {}
        self._clusters: dict[Analysis, _ClusterState] = {}
        self._gates: dict[Analysis | Unreadable, Gate] = {}
        self._present: Sequence[Analysis] = ()
        """The clusters of the latest poll."""
        self._orphans: list[Gate] = []
        """The gates of clusters that are no longer present, until another cluster adopts their verdicts."""
        self._leader_ns: dict[Unreadable, int] = {}
        """When the last emitted leadership of each estimated cluster began."""
        self._waiting: list[ClusterEvent] = []
        self._gaps: dict[tuple[str, int | None], int] = {}
        self._pace = Pace(TICK_NS)
        self._forgot_ns = 0
        self._before_ns = 0
        self._complete_ns = 0
        """Before this time, the capture may have dropped packets that would have ended a silence."""

    def note(self, batch: MessageBatch, row: int = 0) -> None:
        """Record a batch that the analyses have consumed, starting with the message at `row`."""
        self._pace.note(batch, row)
        if self.estimated is not None and not self._clusters:
            self.estimated.note(batch)
        for _, event in batch.others:
            if isinstance(event, Diagnostic) and event.kind in _EVENT_DIAGNOSTICS:
                self._diagnostic(event)

    def note_messages(self, batch: MessageBatch, row: int, end: int) -> None:
        """Record the messages from `row` up to `end`, ignoring the batch's other events."""
        self._pace.record_messages(batch, row, end)

    def note_steady(self, batch: MessageBatch, row: int, end: int, until_ns: int) -> None:
        """Record messages of several ticks, during which no sender paused before `until_ns`."""
        row = batch.first_from(until_ns - PAUSE_NS, row, end)  # every sender has sent since then
        while row < end:
            tick_ns = batch.time_ns(row) // TICK_NS * TICK_NS + TICK_NS
            first, row = row, batch.first_from(tick_ns, row, end)
            self._pace.record_messages(batch, first, row, is_continuous=True)

    def steady_until(self, batch: MessageBatch, row: int, end: int) -> int:
        """Return the value that `due_ns` would have after these messages, if all are steady-state messages."""
        forget_ns = self._forgot_ns + _FORGET_NS
        end = batch.first_from(forget_ns, row, end)
        if row == end:
            return forget_ns
        # A leader is a sender too, so its silence ends the steady period before it ends a throttle's delay.
        led_ns = min([state.throttle.led_ns() or NEVER_NS for state in self._clusters.values()], default=NEVER_NS)
        return min(self._pace.steady_until(batch, row, end, led_ns), forget_ns, self._pending_ns(keeps_leading=True))

    def due_ns(self) -> int:
        """Return the earliest time at which a poll may find something, if only steady-state messages arrive."""
        if self._waiting or (self._clusters and not self._pace.due_ns):
            return 0
        if not self._clusters:
            if self.estimated is None or self._analyses.present():
                return 0
            return min(self.estimated.due_ns(), self._forgot_ns + _FORGET_NS)
        return min(self._pace.due_ns, self._forgot_ns + _FORGET_NS, self._pending_ns())

    def read_ahead_ns(self) -> int:
        """Return the time up to which packets can be read ahead of the polls.

        A diagnosis must not see later activity, which would confirm a finding earlier than a live capture does.
        """
        due_ns = NEVER_NS
        for analysis, state in self._clusters.items() if self.estimated is not None else ():
            if gate := self._gates.get(analysis):
                is_scheduled = self._pace.was_steady or state.is_only_churn
                diagnosis_ns = self._diagnosis_ns(analysis, state) if is_scheduled else gate.due_ns
                due_ns = min(due_ns, diagnosis_ns, self._forgot_ns + _FORGET_NS)
        return due_ns

    def _pending_ns(self, *, keeps_leading: bool = False) -> int:
        """Return the time at which the next poll for pending changes, timeouts or findings is due."""
        due_ns = NEVER_NS
        for analysis in self._analyses.present():
            state = self._clusters.get(analysis)
            if state is None:
                return 0
            if state.change_count != analysis.change_count:
                due_ns = min(due_ns, state.throttle.until_ns(keeps_leading=keeps_leading))
            elif not self._pace.was_steady:
                due_ns = min(
                    due_ns, max(self._next_poll_ns(state), state.throttle.until_ns(keeps_leading=keeps_leading))
                )
            due_ns = min(due_ns, self._diagnosis_ns(analysis, state))
        return due_ns

    def _next_poll_ns(self, state: _ClusterState) -> int:
        """Return the time of the next poll for timeouts.

        Most timeouts expire soon after a change, so the polling interval grows with the time since the last change.
        """
        steady_ns = state.polled_ns - max(state.changed_ns, self._pace.silent_ns)
        return state.polled_ns + max(_PENDING_NS, steady_ns // 2)

    def poll(self, now_ns: int, arriving: Iterable[Arrival] = (), *, is_last: bool = False) -> list[ClusterEvent]:
        """Poll at `now_ns` (nanoseconds since the epoch), and return the new events in capture order.

        `arriving` holds the messages that are still being received. `is_last` marks the end of the capture.
        """
        analyses = self._readable(now_ns)
        is_steady, has_waiting = self._pace.is_steady(now_ns), bool(self._waiting)
        for number, analysis in enumerate(analyses):
            state = self._clusters.get(analysis) or self._clusters.setdefault(analysis, _ClusterState(analysis, now_ns))
            if len(analyses) > 1 and now_ns - state.since_ns < _JOINING_NS:
                continue
            if now_ns < state.throttle.until_ns() and not is_last:
                continue
            if analysis.change_count != state.change_count:
                state.change_count, state.changed_ns = analysis.change_count, now_ns
            elif not (has_waiting or (is_last and state.was_returning)) and (
                is_steady or now_ns < self._next_poll_ns(state)
            ):
                continue
            events = sorted(
                self._poll(analysis, state, self._horizon(now_ns, is_last=is_last), number),
                key=_place_of,
            )
            state.throttle.record(now_ns, events)
            self._waiting += events
            state.polled_ns, state.is_diagnosed = now_ns, False
        self._waiting += self._diagnose(analyses, now_ns, is_last=is_last)
        for arrival in arriving:
            self._arriving(arrival.message, self._analyses.present())
        if now_ns - self._forgot_ns >= _FORGET_NS:
            self._forget(now_ns)
        found, self._waiting = sorted(self._waiting, key=_place_of), []
        return found

    def _horizon(self, now_ns: int, *, is_last: bool) -> Horizon:
        awaited_ns = 0 if self.estimated is None or is_last else self.estimated.second_inspection_ns()
        return Horizon(now_ns, max(self._complete_ns, awaited_ns), is_last)

    def _readable(self, now_ns: int) -> Sequence[Analysis]:
        """Return the clusters to poll. As in a report, the estimates apply until a whole message has been read."""
        analyses = self._analyses.present()
        if not self._present and not any(analysis.flows for analysis in analyses):
            return ()
        if analyses != self._present:
            self._retire(analyses)
            if self.estimated is not None:
                self.estimated.stop()
        self._present = tuple(analyses)
        if self.estimated is not None:
            assign(self.estimated.inspected(analyses[0].reach, now_ns), analyses)
        return analyses

    def _gate(self, analysis: Analysis | Unreadable, facts: ClusterFacts) -> Gate:
        """Return a cluster's gate, with its verdicts keyed by the present names of the members."""
        from raft_dissect.events.gate import Gate  # imported lazily: `messages` does not need the diagnosis

        gate = self._gates[analysis] = self._gates.get(analysis) or Gate()
        self._orphans = gate.follow(facts, self._orphans)
        return gate

    def _retire(self, present: Collection[Analysis | Unreadable]) -> None:
        """Drop the clusters that have been merged or have become readable. Their open verdicts must still end."""
        for analysis in [analysis for analysis in self._gates if analysis not in present]:
            self._orphans = [*self._orphans[1 - _MAX_ORPHANS :], self._gates.pop(analysis)]
        self._clusters = {analysis: state for analysis, state in self._clusters.items() if analysis in present}

    def _poll_estimates(self, estimates: Estimates, now_ns: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Yield the new events of the clusters without readable Raft messages."""
        if not estimates.is_due(now_ns) and not is_last:
            if self._has_view:
                estimates.refresh(now_ns)
            return
        estimates.update(now_ns)
        self._retire(estimates.facts)
        self._leader_ns = {analysis: self._leader_ns.get(analysis, 0) for analysis in estimates.facts}
        is_settled, horizon = bool(estimates.facts), self._horizon(now_ns, is_last=is_last)
        for number, (analysis, facts) in enumerate(estimates.facts.items()):
            for leadership in facts.leaders if facts.estimated else ():  # a sole voter sends nothing
                if leadership.first.time_ns > self._leader_ns[analysis]:
                    self._leader_ns[analysis] = leadership.first.time_ns
                    yield ClusterEvent("leader_estimated", leadership.first, EstimatedLeader(leadership.leader), number)
            gate = self._gate(analysis, facts)
            yield from gate.outages(facts, horizon, number) if facts.confirmed else ()
            yield from gate.findings(facts, analysis.evidence(now_ns), number, is_last=is_last)
            is_absent = any(absence.ended is None for absence in facts.absences)
            is_settled &= facts.confirmed and not (is_absent or gate.is_returning or gate.is_pending)
        estimates.polled(now_ns, is_settled=is_settled)

    def _diagnose(self, analyses: Sequence[Analysis], now_ns: int, *, is_last: bool) -> Iterator[ClusterEvent]:
        """Update the findings after each poll, and when the history of a cluster that needs no polls is trimmed."""
        if self.estimated is None:
            return
        if not analyses:
            yield from self._poll_estimates(self.estimated, now_ns, is_last=is_last)
            return
        for number, analysis in enumerate(analyses):
            state = self._clusters[analysis]
            is_due = now_ns >= self._diagnosis_ns(analysis, state) or self._is_review_due(analysis, state, now_ns)
            if (is_due or is_last) and state.is_only_churn and not self._gates[analysis].is_holding:
                analysis.forget(now_ns - HISTORY_NS)  # earlier reviews have reported that history
            facts = analysis.facts(now_ns) if is_due or is_last else None
            if facts is not None:
                state.is_diagnosed, state.diagnosed_ns, state.entries = True, now_ns, _entries(analysis)
                gate, evidence = self._gate(analysis, facts), analysis.evidence(now_ns)
                yield from gate.findings(facts, evidence, number, is_last=is_last, is_review=state.is_only_churn)

    def _is_review_due(self, analysis: Analysis, state: _ClusterState, now_ns: int) -> bool:
        """Whether a steady cluster's latencies should be diagnosed before its history is trimmed."""
        if now_ns - self._forgot_ns < _FORGET_NS:
            return False
        if state.is_only_churn:  # the history spans two intervals, and is expensive to diagnose
            return state.diagnosed_ns < self._forgot_ns
        is_recent = now_ns - state.changed_ns <= HISTORY_NS + _FORGET_NS
        return is_recent or _entries(analysis) != state.entries or now_ns - state.diagnosed_ns >= _IDLE_DIAGNOSIS_NS

    def _diagnosis_ns(self, analysis: Analysis, state: _ClusterState) -> int:
        """Return the time at which a cluster's findings are next due for an update, if nothing else happens."""
        gate = self._gates.get(analysis)
        if gate is None or self._clients is None:
            return NEVER_NS
        if state.is_only_churn and not gate.is_holding:  # while it lasts, the periodic review suffices
            return max(gate.due_ns, state.polled_ns + 2 * MAX_DELAY_NS)
        if not state.is_diagnosed or gate.is_pending or analysis.inspected:
            return gate.due_ns
        changed_ns = self._clients.changed_ns
        return max(gate.due_ns, changed_ns + 1) if changed_ns >= state.diagnosed_ns else NEVER_NS

    def root_causes(self, analysis: Analysis | Unreadable) -> Sequence[Finding]:
        """Return the root causes in a cluster at the last poll."""
        gate = self._gates.get(analysis)
        return () if gate is None else gate.root_causes

    def _poll(self, analysis: Analysis, state: _ClusterState, horizon: Horizon, number: int) -> Iterator[ClusterEvent]:
        """Yield the new events of one cluster."""
        now_ns = horizon.now_ns
        since_ns, gate = state.polled_ns - _OPEN_NS, self._gates.get(analysis)
        is_missing = gate is None or gate.has_outage or self._pace.has_missed_sender(now_ns)
        is_only_churn = state.throttle.is_churning and not is_missing
        facts = analysis.facts(now_ns, counted=False, since_ns=since_ns, concludes=not is_only_churn)
        if facts is not None and is_only_churn and _has_failures(facts, since_ns):
            is_only_churn = False
            facts = analysis.facts(now_ns, counted=False, since_ns=since_ns)
        state.is_only_churn = is_only_churn and state.throttle.is_overflowing
        if facts is None:
            return
        yield from self._new(certain_events(facts, horizon, self._endings, state.emitted), number)
        if is_only_churn and not self._orphans:
            return  # no outage is open, and these facts have no absences
        gate = self._gate(analysis, facts)
        for event in gate.outages(facts, horizon, number):
            self._pace.record_event(event.kind, topic_of(event), event.place.time_ns)
            yield event
        if gate.is_returning and not state.was_returning:
            self._pace.note_change(now_ns)
        state.was_returning = gate.is_returning

    def _diagnostic(self, event: Diagnostic) -> None:
        if event.kind == "dropped":
            self._complete_ns = max(self._complete_ns, event.place.time_ns + _RESYNC_NS)
        key = (event.kind, None if event.stream is None else event.stream.number)
        last = self._gaps.get(key)
        if event.kind in _OF_INTERFACES or last is None or event.place.time_ns - last >= _FOLD_NS:
            self._gaps[key] = event.place.time_ns
            self._waiting.append(ClusterEvent("diagnostic", event.place, event))

    def _arriving(self, message: Message, analyses: Sequence[Analysis]) -> None:
        """Emit the start of a snapshot that is still being received, since a large one can take a long time."""
        key = ("snapshot_begun", message.first)
        analysis = self._analyses.holding(message.stream)
        if message.type != table.INSTALL_SNAPSHOT or key in self._emitted or analysis is None:
            return
        self._emitted[key] = message.first.time_ns
        begun = begun_snapshot(message, analysis.servers)
        self._waiting.append(ClusterEvent("snapshot_begun", message.first, begun, analyses.index(analysis)))

    def _new(self, certain: Iterable[CertainEvent], number: int) -> Iterator[ClusterEvent]:
        emitted = self._emitted
        for found in certain:
            kind, place, key, name = found.kind, found.place, found.key, found.name
            time_ns, event = place.time_ns, (kind, *key)
            if event in emitted or time_ns < self._before_ns:
                continue
            emitted[event] = time_ns
            if name:
                same = kind, number, *name
                before_ns, emitted[same] = emitted.get(same, -1), time_ns
                if time_ns <= before_ns:
                    continue  # already emitted for a later packet
            self._pace.record_event(kind, key[0], time_ns)
            yield ClusterEvent(kind, place, found.fact, number)

    def _forget(self, now_ns: int) -> None:
        """Drop the history that is older than `HISTORY_NS`. An idle cluster has none, so it waits for its review."""
        before = self._before_ns = max(now_ns - HISTORY_NS, 0)
        for analysis, state in self._clusters.items():
            if state.diagnosed_ns == now_ns or self._is_review_due(analysis, state, now_ns):
                analysis.forget(before)
        self._forgot_ns = now_ns
        if self.estimated is not None:
            self.estimated.forget(before)
        for key in [key for key, time in self._emitted.items() if time < before and key[0] != "server"]:
            del self._emitted[key]  # most remain, and a new dictionary would hash them all
        self._endings = {
            term: reported
            for term, reported in self._endings.items()
            if not reported or any(ended.last.time_ns >= before for ended in reported.values())
        }
        self._gaps = {key: time for key, time in self._gaps.items() if time >= before}

    # Released names.
    look = poll
    heard = note_messages
    calm_until = steady_until
