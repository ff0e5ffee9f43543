"""Estimates about Raft servers, based only on the sizes and timing of TLS records."""

from raft_dissect.tls.estimates.facts import SealedFacts

__all__ = ["SealedFacts"]
