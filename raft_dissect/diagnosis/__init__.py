"""What went wrong in a cluster, in plain words: findings over the facts that the analysis gives."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Finding

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Unreached
    from raft_dissect.dissection.client_waits import Waited
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.values import ClockDifference

__all__ = ["Finding", "diagnose"]


def diagnose(
    clusters: Sequence[ClusterFacts],
    unreached: Sequence[Unreached] = (),
    sealed: Sequence[SealedFacts] = (),
    tls_ports: Collection[int] = (),
    clocks: Sequence[ClockDifference] = (),
    files: Sequence[str] = (),
    waited: Waited | None = None,
) -> tuple[Finding, ...]:
    """What went wrong in the clusters, most severe first, and in the order of time where that is the same.

    What is about the capture itself comes last. Where no cluster can be read, `unreached` are the addresses that others
    could not reach, `sealed` the clusters inside TLS, and `tls_ports` the ports that carry TLS. `clocks` are those of
    its `files` that differ, and `waited` what clients waited for.
    """
    # Here because start-up counts: the audit needs only some modules of this package.
    from raft_dissect.diagnosis import peers
    from raft_dissect.diagnosis.causes import folded
    from raft_dissect.diagnosis.clients import client_waits
    from raft_dissect.diagnosis.clocks import clocks_differ
    from raft_dissect.diagnosis.kinds import FINDERS, FINDERS_OF_TCP, rank
    from raft_dissect.diagnosis.sealed import cluster_of
    from raft_dissect.diagnosis.untold import untold_absences

    found = []
    for number, facts in enumerate(clusters):
        of_cluster = [*(one for find in FINDERS for one in find(facts)), *client_waits(facts, waited)]
        of_cluster += untold_absences(facts, of_cluster)
        found += [finding._replace(cluster=number) for finding in folded(of_cluster)]
    if not clusters:
        for one in sealed:
            found += folded([finding for find in FINDERS_OF_TCP for finding in find(cluster_of(one, unreached))])
    if not clusters and not sealed:
        found += peers.peers_down(unreached, tls_ports)
    found += clocks_differ(clocks, files, clusters)
    return tuple(sorted(found, key=rank))
