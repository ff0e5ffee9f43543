"""When a live `health` stops, and which report it ends with. `expectations` has the reasons to go on."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from raft_dissect.commands.expectations import needs_long_watch, needs_more_time, sees_all_it_can
from raft_dissect.commands.watch_limits import DRAIN_SECONDS
from raft_dissect.report.health import worst
from raft_dissect.results.builder import ReportBuilder
from raft_dissect.results.condition import conditions
from raft_dissect.results.local import local_condition

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator

    from raft_dissect.capture.capturing import Capturing
    from raft_dissect.capture.detection import Sources
    from raft_dissect.commands.watch_limits import Limits
    from raft_dissect.dissection import Dissection
    from raft_dissect.report import Report
    from raft_dissect.results.condition import Condition
    from raft_dissect.values.batches import MessageBatch

_POLL_NS = 1_000_000_000
"""Interval between evaluations of a live capture."""
_SETTLING_NS = 3_000_000_000
"""A doubt prolongs the watch for this long after it has vanished. One about a pending request returns with the next."""
_HISTORY_NS = 600_000_000_000
"""How much history `--wait` retains."""


def requested_conditions(report: Report, options: argparse.Namespace) -> tuple[Condition, ...]:
    """Return the condition of each cluster, or with `--local` that of the inspected member."""
    found = conditions(report, options.port or (), options.servers)
    return (local_condition(report, found),) if options.local else found


class Watch:
    """Evaluates a live capture every second, until the state is conclusive or the time is up."""

    def __init__(
        self, dissection: Dissection, limits: Limits, options: argparse.Namespace, detected: Sources | None
    ) -> None:
        self._dissection, self._limits, self._options, self._detected = dissection, limits, options, detected
        self._builder = ReportBuilder()
        self._settled_ns = 0
        """When the latest doubt will have stayed away for long enough, in capture time."""
        self._doubted: Report | None = None
        """The last report with that doubt."""

    def run(self, capture: Capturing) -> Report:
        """Return the report on which the verdict rests."""
        builder, limits, begun = self._builder, self._limits, time.monotonic()
        batches = self._dissection.beats(_POLL_NS)
        for batch, tick_ns in batches:
            builder.feed(batch)
            passed = time.monotonic() - begun
            if tick_ns is None and passed >= limits.in_doubt + _POLL_NS / 1e9:  # the analysis lags behind the capture
                break
            if tick_ns is None or passed < min(limits.least, limits.most):
                continue
            report = builder.report(self._dissection, tick_ns)
            found = requested_conditions(report, self._options)
            if any(condition.has_doubts for condition in found):
                self._settled_ns, self._doubted = tick_ns + _SETTLING_NS, report
            is_late = self._is_late(report, found, tick_ns, passed)
            if is_late or self._is_conclusive(report, found, tick_ns):
                is_blind = all(each.state == "unknown" and each.leader is None for each in found)
                # A recording gets the buffered packets too, and must give the same verdict.
                if self._options.write is None and not (is_late and self._options.probe and is_blind):
                    is_premature = tick_ns < self._settled_ns and worst(found) == "healthy"
                    return self._doubted if is_premature and self._doubted is not None else report
                self._drain(capture, batches)
                break
            builder.forget(tick_ns - _HISTORY_NS, self._dissection)
        return builder.report(self._dissection)

    @property
    def is_pending(self) -> bool:
        """Whether the first inspection or the first probes are still to come."""
        inspected = [inspection.facts for inspection in self._dissection.inspections.values()]
        is_probing = self._options.probe and any(facts.members and facts.probes is None for facts in inspected)
        return bool(is_probing or ((self._options.probe or self._detected is not None) and not inspected))

    def _is_late(self, report: Report, found: tuple[Condition, ...], tick_ns: int, passed: float) -> bool:
        limits, options = self._limits, self._options
        # A long watch ends on a doubt that has no time left to settle, so that its recording ends on it too.
        if any(each.has_doubts for each in found) and limits.most < limits.in_doubt - _SETTLING_NS / 1e9 <= passed:
            return True
        is_awaiting = not (options.local or options.probe) and needs_long_watch(report, found)
        return passed >= (limits.in_doubt if is_awaiting or tick_ns < self._settled_ns else limits.most)

    def _is_conclusive(self, report: Report, found: tuple[Condition, ...], tick_ns: int) -> bool:
        """Whether a longer watch would add nothing to the conditions."""
        options, is_final = self._options, worst(found) in self._limits.states
        is_unsettled = tick_ns < self._settled_ns and all(each.state in ("healthy", "unknown") for each in found)
        if is_unsettled or self.is_pending:
            return False
        if options.seconds or options.wait or options.local or any(condition.has_doubts for condition in found):
            return is_final
        if needs_more_time(report, found, is_hurried=options.nagios):
            return False
        return is_final or sees_all_it_can(report, found, self._detected, needs_write=options.probe)

    def _drain(self, capture: Capturing, batches: Iterator[tuple[MessageBatch, int | None]]) -> None:
        """Analyze the packets that are still buffered. The end of the capture also concludes the unanswered SYNs."""
        capture.stop()
        deadline = time.monotonic() + DRAIN_SECONDS
        for batch, _ in batches:
            self._builder.feed(batch)
            if time.monotonic() > deadline:
                return
