"""Renders results for people and programs, with one module or folder per format."""

from raft_dissect.results.model import SCHEMA, CaptureFacts, Report

__all__ = ["SCHEMA", "CaptureFacts", "Report"]
