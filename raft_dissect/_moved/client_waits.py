"""The released name of `raft_dissect.dissection.client_waits`."""

from raft_dissect.dissection.client_waits import Waited

__all__ = ["Waited"]
