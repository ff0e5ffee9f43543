"""Renders results in human-readable and machine-readable formats, with one module or package per format."""

from raft_dissect.results.model import SCHEMA, CaptureFacts, Report

__all__ = ["SCHEMA", "CaptureFacts", "Report"]
