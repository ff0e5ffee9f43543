"""The released name of `raft_dissect.values.period`."""

from raft_dissect.values.period import Period

__all__ = ["Period"]
