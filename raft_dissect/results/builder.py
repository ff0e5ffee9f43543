"""Build the report of a capture from its messages."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster import Analysis, Clusters
from raft_dissect.cluster.encrypted.discovery import EncryptedClusters
from raft_dissect.cluster.network.evidence import Evidence, topology
from raft_dissect.cluster.servers.directory import Directory, hosts_of
from raft_dissect.cluster.state.hosts import with_disconnected, with_hosts
from raft_dissect.cluster.state.writes import with_host_doubts, with_writes
from raft_dissect.content.writes import Samples
from raft_dissect.diagnosis import diagnose
from raft_dissect.diagnosis.causes import flattened
from raft_dissect.results.model import MAX_DIAGNOSTICS, CaptureFacts, Report
from raft_dissect.util.addresses import port_number
from raft_dissect.values import Diagnostic, Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Unreached
    from raft_dissect.dissection import Dissection
    from raft_dissect.observed.observations import Observations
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
        inspections = dissection.inspections.values()
        # If the capture ends with dropped packets, its last packet does not show the final state.
        ends = (*(found.place for found in inspections), *dissection.observations.drops.edges[-1:])
        end_ns = now_ns or max([statistics.last_ns or 0, *(place.time_ns for place in ends)])
        analysed = [(analysis, analysis.facts(end_ns)) for analysis in self._clusters.present()]
        read = [(analysis, facts) for analysis, facts in analysed if facts is not None]
        clusters = tuple(facts._replace(writes=self._writes.facts(analysis)) for analysis, facts in read)
        unread = [] if read else self._estimated.present(dissection.observations, dissection.encrypted, end_ns)
        estimated = tuple(analysis.facts(end_ns) for analysis in unread)
        observed_by = [analysis.evidence(end_ns) for analysis, _ in read]
        observed_by += [analysis.evidence(end_ns) for analysis in unread]
        unreached = self._estimated.unreached()
        if inspections:
            kept, observed_by = _inspected((*clusters, *estimated), observed_by, dissection, unreached, end_ns)
            clusters, estimated = tuple(filter(None, kept[: len(read)])), tuple(filter(None, kept[len(read) :]))
        found = diagnose(
            clusters,
            clocks=dissection.capture.clocks if dissection.capture is not None else (),
            files=capture.files,
            waited=dissection.waited(),
            estimated=estimated,
            observed_by=observed_by,
        )
        sealed = () if read else dissection.sealed()
        return Report(capture, clusters, flattened(found), sealed, unreached, estimated)


def _inspected(
    clusters: Sequence[ClusterFacts],
    observed_by: Sequence[Evidence],
    dissection: Dissection,
    unreached: Sequence[Unreached],
    end_ns: int,
) -> tuple[list[ClusterFacts | None], list[Evidence]]:
    """Return the result of `with_hosts` with the doubts that remain, and the evidence of the remaining clusters."""
    observations, directories = dissection.observations, [evidence.directory for evidence in observed_by]
    kept = [*with_hosts(clusters, directories, dissection.inspections.values(), observations, unreached, end_ns)]
    added = kept[-1] if len(kept) > len(clusters) else None
    if added is not None and added.current_leader is not None:  # a sole voter has clients, but no Raft traffic
        observed_by = [*observed_by, _without_raft(added, observations, end_ns)]
        kept[-1] = with_writes(added, observed_by[-1], ())
    for number, (facts, evidence) in enumerate(zip(kept, observed_by, strict=False)):
        kept[number] = facts and with_disconnected(with_host_doubts(facts, evidence), evidence)
    return kept, [evidence for evidence, facts in zip(observed_by, kept, strict=False) if facts]


def _without_raft(facts: ClusterFacts, observations: Observations, end_ns: int) -> Evidence:
    """Return the evidence of a cluster that is known only from its member list."""
    directory = Directory()
    for name, member in facts.listed:
        for host in hosts_of(member) if (port := port_number(member.address)) else ():
            directory.listens(name, str(Endpoint(host, port or 0)))
    return Evidence(observations, topology((), directory), Place(end_ns, 0), facts.timing, lambda *_: False)
