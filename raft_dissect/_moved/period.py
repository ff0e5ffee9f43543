"""The released name of `raft_dissect.capture.period`."""

from raft_dissect.capture.period import Period

__all__ = ["Period"]
