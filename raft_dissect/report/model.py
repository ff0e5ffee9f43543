"""The released name of `raft_dissect.results.model`."""

from raft_dissect.results.model import MAX_DIAGNOSTICS, SCHEMA, CaptureFacts, Report

__all__ = ["MAX_DIAGNOSTICS", "SCHEMA", "CaptureFacts", "Report"]
