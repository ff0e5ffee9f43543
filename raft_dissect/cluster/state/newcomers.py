"""Find the members that become replicas during the capture. They are slow at first, without having a fault."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place


def newcomers(facts: ClusterFacts, evidence: Evidence) -> Iterator[tuple[ServerName, Place]]:
    """Yield the responding servers that the last leader had not tried to reach at first, with its first request."""
    if not facts.leaders:
        return
    leader, tried = facts.leaders[-1], {failure.receiver for failure in facts.unreached}
    established_ns = leader.first.time_ns + facts.timing.following_ns
    for name in (server.name for server in facts.servers if server.name not in tried):
        responded = evidence.raft_from(name).first_from(0)
        if responded is not None and responded.time_ns > established_ns:
            first = evidence.raft_from(leader.leader, name).first_from(0)
            if first is not None and first.time_ns > established_ns:
                yield name, first
