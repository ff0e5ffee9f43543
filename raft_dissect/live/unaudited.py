"""The analyses of the live loop without the audit, which would take more CPU time than everything else."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.audit.builder import Whereabouts
from raft_dissect.cluster import Analysis, Clusters

if TYPE_CHECKING:
    from raft_dissect.values import Stream
    from raft_dissect.values.batches import MessageBatch


class NullAudit(Clusters[Analysis]):
    """Stands in for an `AuditBuilder`."""

    def __init__(self) -> None:
        super().__init__(Analysis)

    def feed(self, batch: MessageBatch) -> None:
        self.feed_batch(batch)

    def whereabouts(self, stream: Stream) -> Whereabouts | None:
        found = self.find(stream)
        return None if found is None else Whereabouts(found[0], *found[1].servers.names(stream))
