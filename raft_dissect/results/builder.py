"""Build the report of a capture from its messages."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.cluster.encrypted.discovery import EncryptedClusters
from raft_dissect.cluster.inspected import ListedAnalysis, assign, current
from raft_dissect.content.writes import Samples
from raft_dissect.diagnosis import diagnose
from raft_dissect.diagnosis.causes import flattened
from raft_dissect.results.model import MAX_DIAGNOSTICS, CaptureFacts, Report
from raft_dissect.values import Diagnostic

if TYPE_CHECKING:
    from raft_dissect.dissection import Dissection
    from raft_dissect.values.batches import MessageBatch


class ReportBuilder:
    """Consumes the batches of a dissection, and builds the report from them."""

    def __init__(self, *, with_rows: bool = False) -> None:
        """With `with_rows`, also find the most frequently written row of each table."""
        self._clusters = Clusters(Analysis)
        self._writes = Samples(self._clusters, with_rows)
        self._messages = 0
        self._partial = 0
        self._diagnosed: Counter[str] = Counter()
        self._diagnostics: list[Diagnostic] = []
        self._estimated = EncryptedClusters()

    def feed(self, batch: MessageBatch) -> None:
        """Process a batch of events."""
        sampled = batch.take_payloads()
        self._clusters.feed_batch(batch)
        for message, payload in sampled:
            self._writes.message(message, payload)
        self._messages += len(batch)
        self._partial += batch.partial
        self._estimated.feed(batch)
        for _, event in batch.others:
            if isinstance(event, Diagnostic):
                self._diagnosed[event.kind] += 1
                if len(self._diagnostics) < MAX_DIAGNOSTICS:
                    self._diagnostics.append(event)

    def forget(self, before_ns: int, dissection: Dissection | None = None) -> None:
        """Drop everything that ended before `before_ns` (nanoseconds since the epoch), to bound memory."""
        for analysis in self._clusters.present():
            analysis.forget(before_ns)
        self._estimated.forget(before_ns)
        if dissection is not None:
            dissection.forget(before_ns)

    def report(self, dissection: Dissection, now_ns: int | None = None) -> Report:
        """Return the report for all batches fed so far, which must have come from `dissection`.

        `now_ns` is the current time of a running capture. Without it, the capture ends with its last packet.
        """
        statistics = dissection.statistics
        other = {kind: n for kind, n in sorted(statistics.streams.items()) if kind != "raft"}
        capture = CaptureFacts(
            tuple(dissection.capture.files) if dissection.capture is not None else (),
            statistics.packets,
            statistics.bytes,
            statistics.first_ns,
            statistics.last_ns,
            statistics.streams["raft"],
            other,
            self._messages,
            self._partial,
            statistics.cut_packets,
            dict(sorted(statistics.skipped.items())),
            dict(sorted(self._diagnosed.items())),
            tuple(self._diagnostics),
            tuple(dissection.tls_ports()),
            dissection.unread_beside_raft(),
            dissection.wrappers(),
            tuple(dissection.ports or ()),
        )
        observations, end_ns = dissection.observations, now_ns or dissection.end_ns
        inspected = current(dissection.inspections.values(), observations, self._estimated.reach, end_ns)
        read = [analysis for analysis in self._clusters.present() if analysis.flows]
        unread = [] if read else self._estimated.present(observations, dissection.encrypted, inspected, end_ns)
        if read and not assign(inspected, read) and inspected is not None:
            unread = [ListedAnalysis(inspected)]
        clusters = tuple(
            facts._replace(writes=self._writes.facts(analysis))
            for analysis in read
            if (facts := analysis.facts(end_ns))
        )
        estimated = tuple(analysis.facts(end_ns) for analysis in unread)
        observed_by = [analysis.evidence(end_ns) for analysis in read]
        observed_by += [analysis.evidence(end_ns) for analysis in unread]
        found = diagnose(
            clusters,
            clocks=dissection.capture.clocks if dissection.capture is not None else (),
            files=capture.files,
            waited=dissection.waited(),
            estimated=estimated,
            observed_by=observed_by,
        )
        sealed = () if read else dissection.sealed()
        return Report(capture, clusters, flattened(found), sealed, self._estimated.reach.by_address(), estimated)
