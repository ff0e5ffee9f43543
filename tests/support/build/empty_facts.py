"""Cluster facts without content, to be filled in by a test."""

from __future__ import annotations

from raft_dissect.cluster.facts import (
    ClusterFacts,
    ServerFact,
)
from raft_dissect.values import Place

SEEN = tuple(ServerFact(id_, (), (), "unknown", "", Place(0, 1), Place(0, 1), "handshake") for id_ in (1, 2, 3))
NOTHING = ClusterFacts(SEEN, (), (), (), (), (), (), (), (), ())


def at(seconds: float) -> Place:
    """A place `seconds` after the first packet."""
    return Place(round(seconds * 1e9), round(seconds * 1000))
