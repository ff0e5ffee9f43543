"""Tracks the periods in which a leader's heartbeats show that it cannot commit its latest entries."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import CommitStall
from raft_dissect.cluster.thresholds import IN_FLIGHT_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.replication.commits import LeaderLog
    from raft_dissect.cluster.servers.registry import Server

_MIN_ROUNDS = 2
"""A single round of heartbeats may be an old one, which the network has delayed."""
_MAX_STALLS = 100


class _Stall:
    def __init__(self, log: LeaderLog, since_ns: int, place: Place) -> None:
        self.since_ns, self.index, self.term, self.first = since_ns, log.commit_index + 1, log.term, place
        self.rounds = 0
        self.ended: Place | None = None
        self.matches: list[tuple[Server, int]] = []
        self.extend(log, place)

    def extend(self, log: LeaderLog, place: Place) -> None:
        self.last = place
        self.rounds += 1
        # An acknowledgement since the previous round may still be in flight.
        self.acknowledged = [peer for peer, match in self.matches if match >= self.index]
        led = (progress for progress in log.followers if progress.term == log.term)
        self.matches = [(progress.follower, progress.match) for progress in led if progress.match >= 0]


class CommitStalls:
    """The stalls of one leader."""

    def __init__(self) -> None:
        self._stalls: deque[_Stall] = deque(maxlen=_MAX_STALLS)

    def heartbeat(self, log: LeaderLog, since_ns: int, place: Place) -> None:
        """Record a heartbeat whose commit index has been behind the end of the log since `since_ns`."""
        if not self._stalls or self._stalls[-1].since_ns != since_ns:
            self._stalls.append(_Stall(log, since_ns, place))
        elif place.time_ns - self._stalls[-1].last.time_ns >= IN_FLIGHT_NS:
            self._stalls[-1].extend(log, place)

    def committed(self, since_ns: int, place: Place) -> None:
        """Record that the commit index has advanced, after a wait that began at `since_ns`."""
        if self._stalls[-1].since_ns == since_ns:
            self._stalls[-1].ended = place

    def facts(self, log: LeaderLog) -> Iterator[CommitStall]:
        """Yield the stalls in chronological order."""
        for stall in self._stalls:
            if stall.rounds >= _MIN_ROUNDS:
                yield CommitStall(
                    leader=log.leader.resolved.name,
                    log_index=stall.index,
                    begun=Place(stall.since_ns, 0),
                    place=stall.first,
                    last=stall.last,
                    ended=stall.ended or (None if stall.term == log.term else stall.last),
                    acknowledged=tuple(peer.resolved.name for peer in stall.acknowledged),
                    awaited=tuple(peer.resolved.name for peer, match in stall.matches if match < stall.index),
                )
