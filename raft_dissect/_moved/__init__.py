"""Released top-level modules whose classes are arguments or results of the API, and now live elsewhere.

This folder is on the package's `__path__`, so `raft_dissect.batches` imports `_moved/batches.py`.
"""
