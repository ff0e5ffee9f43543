"""Tracks a follower from its first rejected AppendEntries until it has caught up."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import CatchUp

if TYPE_CHECKING:
    from raft_dissect.cluster.servers.registry import Server
    from raft_dissect.values import Place


class CatchUpState:
    def __init__(self, leader: Server, follower: Server, term: int, place: Place) -> None:
        self.leader = leader
        self.follower = follower
        self.term = term
        self.snapshot = False
        self.over = False
        """Whether the catch-up has finished or was abandoned."""
        self.lost = 0
        """Entries that the follower had acknowledged and no longer has."""
        self.place = place
        self.rejections = 0
        self._matched: int | None = None
        self._behind: int | None = None
        self._target = 0
        self._finished: Place | None = None

    def refused(self) -> None:
        self.rejections += 1
        self._matched = None
        self._behind = None

    def accepted(self, index: int | None, match: int, end: int, place: Place) -> None:
        """Record an accepted request: its `prev_log_index`, the follower's match index and the leader's last index."""
        if self._matched is None and index is not None:
            self._matched = index
            self._behind = end - index
            self._target = end
        if self._matched is not None and match >= self._target:
            self._finished = place
            self.over = True

    def fact(self) -> CatchUp:
        finished = self._finished
        seconds = None if finished is None else (finished.time_ns - self.place.time_ns) / 1e9
        return CatchUp(
            self.leader.name,
            self.follower.name,
            self.term,
            self.rejections,
            self._matched,
            self._behind,
            self.snapshot,
            seconds,
            self.place,
            finished,
            lost=self.lost,
        )
