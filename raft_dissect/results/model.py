"""The result of an analysis: a summary of the capture, and the clusters found in it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.util.reprs import brief, counts

if TYPE_CHECKING:
    from collections.abc import Mapping

    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import Unreached
    from raft_dissect.diagnosis.findings import Finding
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.values import Diagnostic

MAX_DIAGNOSTICS = 10_000
"""Maximum number of diagnostics that a report lists individually. Any further diagnostics are only counted."""
SCHEMA = 1
"""Version of the JSON schema. Keys may be added, but are never renamed or removed."""


class CaptureFacts(NamedTuple):
    """A summary of the capture, and of how much of it could be used."""

    files: tuple[str, ...]
    packets: int
    bytes: int
    """Captured bytes of all packets."""
    first_ns: int | None
    """Nanoseconds since the Unix epoch; None when there was no packet."""
    last_ns: int | None
    raft_streams: int
    """Number of connections that carry Raft."""
    other_streams: Mapping[str, int]
    """Number of other connections, by protocol."""
    messages: int
    partial: int
    """Number of messages truncated by a gap or a short snaplen."""
    cut_packets: int
    """Number of packets truncated by the snaplen."""
    skipped: Mapping[str, int]
    """Number of packets that are not TCP or could not be parsed, by reason."""
    diagnosed: Mapping[str, int]
    """Number of diagnostics, by kind."""
    diagnostics: tuple[Diagnostic, ...]
    """The first `MAX_DIAGNOSTICS` diagnostics, in the order in which they were detected."""
    tls_ports: tuple[int, ...] = ()
    """Destination ports of TLS connections, most frequent first."""
    unread_beside_raft: int = 0
    """Number of TLS connections that could not be decrypted, although other connections to the same ports were."""
    wrappers: tuple[str, ...] = ()
    """Encapsulations whose packets were skipped, and which `--via-tshark` may be able to unwrap."""
    ports: tuple[int, ...] = ()
    """The ports that are known to carry Raft, as given or as a recording lists them."""

    def __repr__(self) -> str:
        return brief(self, "files", "packets", "messages", **counts(self, "diagnostics"))


class Report(NamedTuple):
    """The result of `analyze`."""

    capture: CaptureFacts
    clusters: tuple[ClusterFacts, ...]
    findings: tuple[Finding, ...] = ()
    """The findings: the root causes, most severe first, and then their effects."""
    sealed: tuple[SealedFacts, ...] = ()
    """Estimates for the servers whose TLS traffic was not decrypted."""
    unreached: tuple[Unreached, ...] = ()
    """Failed connection attempts that belong to no cluster, by host and address."""
    estimated: tuple[ClusterFacts, ...] = ()
    """The clusters without readable Raft messages, known from TLS records, failed connections or a member's host."""

    @property
    def all_clusters(self) -> tuple[ClusterFacts, ...]:
        """The decoded and the estimated clusters. `Finding.cluster` is an index into this tuple."""
        return (*self.clusters, *self.estimated)

    @property
    def root_causes(self) -> tuple[Finding, ...]:
        """The findings that no other finding explains, most severe first."""
        return tuple(finding for finding in self.findings if finding.caused_by is None)

    def __repr__(self) -> str:
        return brief(
            self,
            packets=self.capture.packets,
            clusters=len(self.all_clusters),
            findings=[finding.kind for finding in self.findings],
        )
