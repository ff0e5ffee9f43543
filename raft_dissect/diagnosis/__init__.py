"""The diagnosis: turn the facts about a cluster into findings with a cause, evidence and advice."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Finding

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.dissection.client_waits import Waited
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.values import ClockDifference

__all__ = ["Finding", "diagnose"]


def diagnose(
    clusters: Sequence[ClusterFacts],
    unreached: Sequence[Unreached] = (),  # noqa: ARG001 - released argument
    sealed: Sequence[SealedFacts] = (),  # noqa: ARG001 - released argument
    tls_ports: Collection[int] = (),  # noqa: ARG001 - released argument
    clocks: Sequence[ClockDifference] = (),
    files: Sequence[str] = (),
    waited: Waited | None = None,
    *,
    estimated: Sequence[ClusterFacts] = (),
    observed_by: Sequence[Evidence] = (),
) -> tuple[Finding, ...]:
    """Return the root causes in the clusters: ongoing ones first, then by severity, then chronologically.

    Findings about the capture itself come last. `estimated` are the clusters without readable Raft messages, and
    `observed_by` has the observations of each one that has traffic. `clocks` are the clock offsets between the
    `files`, and `waited` holds the clients' slowest statements. `unreached`, `sealed` and `tls_ports` are ignored:
    `estimated` replaces them.
    """
    # Imported lazily: the audit needs only some modules of this package.
    from raft_dissect.diagnosis.clocks import clocks_differ
    from raft_dissect.diagnosis.kinds import rank

    found = []
    for number, facts in enumerate((*clusters, *estimated)):
        observed = observed_by[number] if number < len(observed_by) else None
        found += [finding._replace(cluster=number) for finding in diagnose_cluster(facts, observed, waited)]
    found += clocks_differ(clocks, files, clusters)
    return tuple(sorted(found, key=rank))


def diagnose_cluster(
    facts: ClusterFacts, evidence: Evidence | None = None, waited: Waited | None = None
) -> list[Finding]:
    """Return the root causes in one cluster, each with its effects."""
    from raft_dissect.diagnosis.causes import nest_effects  # as above
    from raft_dissect.diagnosis.clients import client_waits
    from raft_dissect.diagnosis.kinds import DETECTORS, EVIDENCE_DETECTORS, may_be_artifact

    found = [finding for find in DETECTORS for finding in find(facts)]
    if evidence is not None and not facts.one_way:
        found += [finding for find in EVIDENCE_DETECTORS for finding in find(facts, evidence)]
    found += client_waits(facts, waited)
    return nest_effects([finding for finding in found if not may_be_artifact(finding, facts, evidence)])
