"""Finds the Raft server on this host and determines where to capture its traffic, without contacting the server."""

from raft_dissect.capture.detection.selection import SelectionError
from raft_dissect.capture.detection.sources import Sources, detect_sources

__all__ = ["SelectionError", "Sources", "detect_sources"]
