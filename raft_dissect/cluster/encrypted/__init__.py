"""Analyzes clusters whose traffic is encrypted with unavailable TLS keys, or whose servers cannot reach any peer.

These clusters have no readable Raft messages. They yield the same `ClusterFacts` as other clusters, through the same
`state/` package, but without terms or server ids.
"""
