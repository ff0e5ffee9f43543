"""Clusters without readable Raft messages: TLS without keys, or servers that reach no peer at all.

They yield the same `ClusterFacts` as other clusters, through the same `state/` package, but without terms and ids.
"""
