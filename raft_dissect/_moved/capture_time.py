"""The released name of `raft_dissect.values.capture_time`."""

from raft_dissect.values.capture_time import RunningTime

__all__ = ["RunningTime"]
