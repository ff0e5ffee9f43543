"""The live loop: runs packets through the same stages as file analysis, and passes the results to the views."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.audit.builder import AuditBuilder
from raft_dissect.clients import Statement, StatementTracker
from raft_dissect.events import Watch
from raft_dissect.events.certain import begun_snapshot
from raft_dissect.events.watch import TICK_NS
from raft_dissect.live.clusters import ClusterPoller
from raft_dissect.live.unaudited import NullAudit
from raft_dissect.live.view import LiveState, SnapshotInFlight
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

    from raft_dissect.audit import AuditFinding
    from raft_dissect.capture.interfaces import SourceStatistics
    from raft_dissect.dissection import Dissection
    from raft_dissect.live.view import View
    from raft_dissect.values import Arrival
    from raft_dissect.values.batches import MessageBatch
    from raft_dissect.values.clients import ClientGap

_TLS_POLL_NS = 1_000_000_000
"""The interval between two searches for TLS ports."""


class Loop:
    def __init__(
        self,
        dissection: Dissection,
        views: Sequence[View],
        *,
        audits: bool = True,
        rules_off: Collection[str] = (),
        ports: Collection[int] = (),
        sources: Callable[[], Sequence[SourceStatistics]] = tuple,
        now_ns: Callable[[], int] | None = None,
    ) -> None:
        """`rules_off` are the audit rules to skip. If `audits` is false, all rules are skipped.

        `sources` returns the capture's counters. In a live capture, `now_ns` returns the current time, which is used to
        compute the analysis lag. `ports` are the ports that are known to carry Raft.
        """
        self._dissection = dissection
        self._views = views
        self._sources = sources
        self._now_ns = now_ns
        self._audit = AuditBuilder(rules_off, self._found) if audits else NullAudit()
        self._watch = Watch(self._audit, dissection)
        self._happened: Counter[str] = Counter()
        self._findings: Counter[tuple[str, str]] = Counter()
        self._tls_ports: Sequence[int] = ()
        self._tls_polled_ns = 0
        self._clients = StatementTracker() if any(view.wants_statements for view in views) else None
        self._poller = ClusterPoller(self._audit, self._watch, ports)
        self._wants_state = any(view.wants_state for view in views)

    def run(self) -> LiveState:
        """Run until the capture ends, and return the final state."""
        for view in self._views:
            view.begin(self._audit.whereabouts)
        for batch, tick_ns in self._dissection.beats(TICK_NS):
            self._take(batch)
            if self._clients is not None:
                now_ns = tick_ns or self._dissection.statistics.last_ns
                self._executed(self._clients.feed(batch, self._dissection.take_clients(), now_ns))
            if tick_ns is not None:
                arriving = self._dissection.arriving()
                self._emit_events(tick_ns, arriving)
                snapshot = self._snapshot(tick_ns, arriving)
                for view in self._views:
                    view.tick(snapshot)
        end_ns = self._dissection.statistics.last_ns or (0 if self._now_ns is None else self._now_ns())
        if isinstance(self._audit, AuditBuilder):
            self._audit.verdicts(self._dissection)
        if self._clients is not None:
            self._executed(self._clients.close(self._dissection.take_clients()))
        self._emit_events(end_ns, (), is_last=True)
        last = self._snapshot(end_ns, (), is_last=True)
        for view in self._views:
            view.finish(last)
        return last

    def _take(self, batch: MessageBatch) -> None:
        self._audit.feed(batch)
        self._watch.note(batch)
        for view in self._views:
            if view.wants_messages and (batch.rows or batch.others):
                view.batch(batch)

    def _executed(self, items: Iterable[Statement | ClientGap]) -> None:
        statements: list[Statement] = []
        gaps: list[ClientGap] = []
        for item in items:
            if isinstance(item, Statement):
                statements.append(item)
            else:
                gaps.append(item)
        for view in self._views:
            if statements and view.wants_statements:
                view.executed(statements)
            if gaps and view.wants_statements:
                view.missed(gaps)

    def _emit_events(self, now_ns: int, arriving: Sequence[Arrival], *, is_last: bool = False) -> None:
        events = self._watch.poll(now_ns, arriving, is_last=is_last)
        self._happened.update(event.kind for event in events)
        for view in self._views:
            if events:
                self._update_names(view)
                view.happened(events)

    def _found(self, finding: AuditFinding) -> None:
        self._findings[finding.rule.id, finding.verdict] += 1
        for view in self._views:
            self._update_names(view)
            view.found(finding)

    def _update_names(self, view: View) -> None:
        if view.names is not None:
            view.names.learn_from(self._audit.present())

    def _snapshot(self, now_ns: int, arriving: Sequence[Arrival], *, is_last: bool = False) -> LiveState:
        is_wanted = self._wants_state or is_last
        clusters, conditions, availability = self._poller.poll(now_ns, is_last=is_last) if is_wanted else ((), {}, {})
        statistics = self._dissection.statistics
        late_ns = 0 if self._now_ns is None else self._now_ns() - now_ns
        return LiveState(
            now_ns,
            statistics.first_ns or now_ns,
            clusters,
            self._sources(),
            statistics.packets,
            statistics.bytes,
            self._happened.copy(),
            self._findings.copy(),
            statistics.gaps,
            max(late_ns, 0) / 1e9,
            tuple(self._transfers(arriving)),
            self._encrypted_ports(now_ns),
            conditions,
            estimated=not self._audit.present(),
            availability=availability,
        )

    def _encrypted_ports(self, now_ns: int) -> Sequence[int]:
        """Return the TLS ports as long as no Raft has been found. Cached, because it visits every connection."""
        if self._audit.present():
            return ()
        if not 0 <= now_ns - self._tls_polled_ns < _TLS_POLL_NS:
            self._tls_polled_ns = now_ns
            self._tls_ports = self._dissection.tls_ports()
        return self._tls_ports

    def _transfers(self, arriving: Sequence[Arrival]) -> Iterator[SnapshotInFlight]:
        for message, received in arriving:
            analysis = self._audit.holding(message.stream)
            if message.type == table.INSTALL_SNAPSHOT and analysis is not None:
                fact = begun_snapshot(message, analysis.servers)
                yield SnapshotInFlight(fact, message.stream, received, message.place.time_ns)
