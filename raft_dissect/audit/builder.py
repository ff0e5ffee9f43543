"""From messages to verdicts: judges the clusters of a capture."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.auditor import ClusterAudit, together
from raft_dissect.cluster import Clusters
from raft_dissect.util.bounded import put

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from raft_dissect.audit.verdicts import AuditFinding, Verdicts
    from raft_dissect.cluster import Analysis
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.dissection import Dissection
    from raft_dissect.values import Stream
    from raft_dissect.values.batches import MessageBatch


_MOST_TOLD = 10_000
"""Findings that are remembered, so that none is told twice."""


class Whereabouts(NamedTuple):
    """Between whom a stream is, as far as it is known."""

    cluster: int
    """Number of the cluster, in the order in which they were seen, from 0."""
    sender: ServerName
    receiver: ServerName


class AuditBuilder:
    """Takes the batches of a dissection, and judges the clusters in them.

    The data of entries and of snapshots is compared when the dissection was made with `digest_data`.
    """

    def __init__(self, off: Collection[str] = (), told: Callable[[AuditFinding], None] | None = None) -> None:
        """`off` are the ids of rules that are not asked; `told` is called once with each finding, behind its batch."""
        self._off = frozenset(off)
        self._told = told
        self._found: list[tuple[ClusterAudit, AuditFinding]] = []
        self._known: dict[tuple[object, ...], None] = {}
        self._clusters = Clusters(self._new)

    def feed(self, batch: MessageBatch) -> None:
        """Take a batch of events."""
        self._clusters.feed_batch(batch)
        self._tell()

    def present(self) -> tuple[Analysis, ...]:
        """What is known of each cluster so far; the rules ask these."""
        return tuple(audit_.analysis for audit_ in self._clusters.present())

    def parts(self) -> tuple[frozenset[int], ...]:
        """For each of them numbers that it keeps, with those of clusters that turned out to be parts of it."""
        return self._clusters.parts()

    def holding(self, stream: Stream) -> Analysis | None:
        """What is known of the cluster that a stream belongs to."""
        audit_ = self._clusters.holding(stream)
        return None if audit_ is None else audit_.analysis

    def whereabouts(self, stream: Stream) -> Whereabouts | None:
        """Between whom an open stream is; None when it belongs to no cluster."""
        found = self._clusters.find(stream)
        if found is None:
            return None
        number, audit_ = found
        return Whereabouts(number, *audit_.analysis.servers.names(stream))

    def verdicts(self, dissection: Dissection) -> Verdicts:
        """What became of all batches that were fed, which came from this dissection."""
        audits = self._clusters.clusters()
        clocks = dissection.capture.clocks if dissection.capture is not None else ()
        for clock in clocks if audits else ():
            audits[0].clocks_differ(clock)
        for audit_ in audits:
            audit_.finish(dissection.statistics.last_ns or 0)
        self._tell()
        return together(audits, self._off)

    def _new(self) -> ClusterAudit:
        def found(finding: AuditFinding) -> None:
            self._found.append((audit_, finding))

        audit_ = ClusterAudit(self._off, found if self._told is not None else None)
        return audit_

    def _tell(self) -> None:
        """Tell what was found, with the clusters as they are numbered now; what joined ones did is judged anew."""
        found, self._found = self._found, []
        for audit_, finding in found:
            number = self._clusters.number(audit_)
            key = finding.rule.id, finding.verdict, finding.place, finding.message
            if self._told is not None and number is not None and key not in self._known:
                put(self._known, key, None, _MOST_TOLD)
                self._told(finding._replace(cluster=number))
