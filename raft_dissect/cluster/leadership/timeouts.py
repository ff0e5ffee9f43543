"""How long the servers of a cluster wait for a leader: as they show it themselves, else as their family does."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

C_RAFT, DQLITE = 1.0, 3.0
"""Seconds of the default election timeouts; dqlite's is also that of cowsql."""


def election_timeout(silences: Sequence[float], families: Collection[str]) -> float:
    """The seconds without a leader after which a server asks for votes at the soonest; at the latest it is twice that.

    `silences` are those after which servers did ask, the shortest first. Some are shorter, where a server did not get
    what its leader sent, or longer, where the capture lacks a request: so the median counts.
    """
    default = DQLITE if {"dqlite", "cowsql"} & set(families) else C_RAFT
    if not silences:
        return default
    shown = silences[len(silences) // 2]
    usual = (seconds for seconds in (C_RAFT, DQLITE) if seconds <= shown <= 2 * seconds)
    return next(usual, min(default, shown / 1.5))
