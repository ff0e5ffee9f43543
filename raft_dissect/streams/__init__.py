"""Turn packets into messages: TCP segment parsing, stream reassembly with explicit gaps, and framing."""

from raft_dissect.streams.engine import Engine
from raft_dissect.streams.statistics import Statistics

__all__ = ["Engine", "Statistics"]
