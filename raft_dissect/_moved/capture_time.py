"""The released name of `raft_dissect.capture.running_time`."""

from raft_dissect.capture.running_time import RunningTime

__all__ = ["RunningTime"]
