"""The released name of `raft_dissect.util.percentiles`."""

from raft_dissect.util.percentiles import Cumulated, Histogram, Spread

__all__ = ["Cumulated", "Histogram", "Spread"]
