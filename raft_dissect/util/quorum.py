"""Raft's quorum arithmetic."""

from __future__ import annotations


def majority(voters: int) -> int:
    """Return the smallest number of votes that is more than half of `voters`."""
    return voters // 2 + 1
