"""Turns the facts of the analysis into a stream of events, each emitted as soon as it is certain."""

from raft_dissect.events.kinds import KINDS, ClusterEvent
from raft_dissect.events.watch import Watch
from raft_dissect.util.callable_package import make_callable

make_callable(__name__)

__all__ = ["KINDS", "ClusterEvent", "Watch"]
