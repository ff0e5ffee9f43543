"""The audit's entry point: splits a dissection into clusters, and audits each of them."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.audit.auditor import ClusterAudit, together
from raft_dissect.audit.knowledge.electorate import MemberLists
from raft_dissect.cluster import Clusters
from raft_dissect.util.bounded import put
from raft_dissect.values import MemberList

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from raft_dissect.audit.verdicts import AuditFinding, Verdicts
    from raft_dissect.cluster import Analysis
    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.dissection import Dissection
    from raft_dissect.values import Stream
    from raft_dissect.values.batches import MessageBatch


_MAX_REPORTED = 10_000
"""Maximum number of findings that are remembered so that they are not reported twice."""


class Whereabouts(NamedTuple):
    """The cluster, sender and receiver of a stream."""

    cluster: int
    """The cluster's index, in order of appearance."""
    sender: ServerName
    receiver: ServerName


class AuditBuilder:
    """Audits the clusters in the batches of a dissection.

    Entry and snapshot data are compared only if the dissection was made with `digest_data`.
    """

    def __init__(
        self,
        off: Collection[str] = (),
        told: Callable[[AuditFinding], None] | None = None,
        *,
        members: MemberList | None = None,
    ) -> None:
        """`off` lists the ids of disabled rules. `told` is called once per finding, at the end of its batch.

        `members` names the voters where the capture does not. It may be stale, so it supports only suspects.
        """
        self._lists = MemberLists(members)
        self._off = frozenset(off)
        self._on_finding = told
        self._found: list[tuple[ClusterAudit, AuditFinding]] = []
        self._known: dict[tuple[object, ...], None] = {}
        self._clusters = Clusters(self._new)

    def feed(self, batch: MessageBatch) -> None:
        """Audit a batch of events."""
        for _, event in batch.others:
            if isinstance(event, MemberList):
                self._lists.add(event)
        self._clusters.feed_batch(batch)
        self._report()

    def present(self) -> tuple[Analysis, ...]:
        """Return the running analysis of each cluster."""
        return tuple(audit_.analysis for audit_ in self._clusters.present())

    def parts(self) -> tuple[frozenset[int], ...]:
        """Return each cluster's stable number and the numbers of the clusters merged into it, in `present` order."""
        return self._clusters.parts()

    def holding(self, stream: Stream) -> Analysis | None:
        """Return the running analysis of the cluster that a stream belongs to."""
        audit_ = self._clusters.holding(stream)
        return None if audit_ is None else audit_.analysis

    def whereabouts(self, stream: Stream) -> Whereabouts | None:
        """Return the cluster, sender and receiver of an open stream; None if it belongs to no cluster."""
        found = self._clusters.find(stream)
        if found is None:
            return None
        number, audit_ = found
        return Whereabouts(number, *audit_.analysis.servers.names(stream))

    def verdicts(self, dissection: Dissection) -> Verdicts:
        """Finish the audit and return its results. `dissection` is the source of the batches."""
        audits = self._clusters.clusters()
        clocks = dissection.capture.clocks if dissection.capture is not None else ()
        for clock in clocks if audits else ():
            audits[0].clocks_differ(clock)
        for audit_ in audits:
            audit_.finish(dissection.statistics.last_ns or 0)
        self._report()
        return together(audits, self._off)

    def _new(self) -> ClusterAudit:
        def found(finding: AuditFinding) -> None:
            self._found.append((audit_, finding))

        audit_ = ClusterAudit(self._off, found if self._on_finding is not None else None, self._lists)
        return audit_

    def _report(self) -> None:
        """Report new findings under their current cluster numbers, skipping duplicates caused by cluster merges."""
        found, self._found = self._found, []
        for audit_, finding in found:
            number = self._clusters.number(audit_)
            key = finding.rule.id, finding.verdict, finding.place, finding.message
            if self._on_finding is not None and number is not None and key not in self._known:
                put(self._known, key, None, _MAX_REPORTED)
                self._on_finding(finding._replace(cluster=number))
