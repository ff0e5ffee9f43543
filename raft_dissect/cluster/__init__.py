"""Reconstructs the state of a Raft cluster from its traffic: servers, terms, leaders, elections and replication.

This package uses estimates and merges server identities to determine what most likely happened. `audit/knowledge/`
tracks similar state but keeps only what is proven, so the two are deliberately separate.
"""

from raft_dissect.cluster.analysis import Analysis
from raft_dissect.cluster.clusters import Clusters
from raft_dissect.cluster.facts import ClusterFacts
from raft_dissect.cluster.servers.directory import Identity
from raft_dissect.cluster.servers.identity import Identities

__all__ = ["Analysis", "ClusterFacts", "Clusters", "Identities", "Identity"]
