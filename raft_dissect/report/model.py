"""Re-exports `raft_dissect.results.model` under its published import path."""

from raft_dissect.results.model import MAX_DIAGNOSTICS, SCHEMA, CaptureFacts, Report

__all__ = ["MAX_DIAGNOSTICS", "SCHEMA", "CaptureFacts", "Report"]
