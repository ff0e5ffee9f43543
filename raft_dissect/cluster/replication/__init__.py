"""Tracks log replication: entries, snapshots, responses, commits, lag and silent followers.

`steady.py` and `steady_streams.py` resemble the audit's fast path. Both recognize steady-state messages with
`values/steady.py`, but they update different state, and so stay separate.
"""
