"""Serves the state of the live loop over HTTP as Prometheus metrics."""

from raft_dissect.live.metrics.address import Address, parse_address
from raft_dissect.live.metrics.view import MetricsError, MetricsView

__all__ = ["Address", "MetricsError", "MetricsView", "parse_address"]
