"""Reconstruct the databases of a cluster from its replicated log."""

from raft_dissect.content.builder import Content, ContentBuilder
from raft_dissect.content.databases import Database

__all__ = ["Content", "ContentBuilder", "Database"]
