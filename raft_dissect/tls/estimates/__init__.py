"""Estimates about Raft servers from only the sizes and times of TLS records."""

from raft_dissect.tls.estimates.facts import SealedFacts

__all__ = ["SealedFacts"]
