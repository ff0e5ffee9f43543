"""Clusters of which no Raft message can be read: TLS without keys, or servers that reach no peer at all.

They get the same `ClusterFacts` as any other cluster, through the same `state/`, but without terms and ids.
"""
