"""For which times a capture can show that nobody led, and for which a leader may be what it lacks."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.cluster.intervals import Spans, between

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import (
        Election,
        Leaderless,
        Leadership,
        LeaderUnknownCause,
        PathFact,
        ServerFact,
        ServerName,
        Traffic,
        UnseenLeader,
    )
    from raft_dissect.cluster.network.unread import Unread

_FEW = 2
"""Servers of which all speak with each other, so that a capture at one of them has everything."""

_BELIEVED_NS = 6_000_000_000
"""Nanoseconds for which a voter says that it has a leader that it does not hear any more: dqlite's longest timeout."""


class Visibility:
    def __init__(
        self,
        servers: Sequence[ServerFact],
        traffic: Sequence[Traffic],
        elections: Sequence[Election],
        unseen: Sequence[UnseenLeader],
        paths: Sequence[PathFact],
        election_timeout: float,
        leaderships: Sequence[Leadership] = (),
        unread: Sequence[Unread] = (),
    ) -> None:
        self._leaderships = leaderships
        self._unread = unread
        self._elections = elections
        self._unseen = Spans((one.first.time_ns, one.last.time_ns) for one in unseen)
        self._timeout_ns = round(election_timeout * 1e9)
        self._senders = {one.sender for one in traffic}
        self._places = ends_of_all((*traffic, *paths)) if len(servers) > _FEW else set()
        self._others = len(servers) // 2
        """So many are a majority with the one at which the capture was made."""
        self.depends = len(self._senders) < _FEW, unseen, self._places, self._timeout_ns, self._others, *unread
        """What says for all times whether a leader is missing, beside elections and leaders."""

    def cause(self, gap: Leaderless) -> LeaderUnknownCause | None:
        """Why a leader may be missing from the capture; None when it would be there."""
        if len(self._senders) < _FEW:
            return "one_sender"
        if self._unread and self._is_unread(gap):
            return "unreadable"
        if self._unseen.touch(gap.first.time_ns + 1, gap.last.time_ns - 1):
            return "unseen_leader"
        believed_ns = gap.first.time_ns + _BELIEVED_NS
        if gap.last.time_ns <= believed_ns and not gap.begins and not self._places:
            return None
        inside = between(self._elections, gap.first, gap.last)
        if any(one.place.time_ns > believed_ns and _has_leader(one) for one in inside):
            return "voter_has_leader"
        if gap.begins and gap.cause != "start" and not inside:
            return "begun_midway"
        if self._places and (gap.ended_by == "returned" or not self._majority_has_no_leader(gap, inside)):
            return "one_place"
        return None

    def _is_unread(self, gap: Leaderless) -> bool:
        """Whether the last leader had a connection for most of the time that could not be read any more."""
        leader = next((one.leader for one in reversed(self._leaderships) if one.first <= gap.first), None)
        begin, end = gap.first.time_ns, gap.last.time_ns
        common = (min(one.last_ns, end) - max(one.first_ns, begin) for one in self._unread if one.sender == leader)
        return 2 * max(common, default=0) > end - begin

    def _majority_has_no_leader(self, gap: Leaderless, elections: Sequence[Election]) -> bool:
        """Whether so many others are seen to ask for votes all the time that nobody can lead unseen."""
        begin, end = gap.first.time_ns + 2 * self._timeout_ns, gap.last.time_ns
        asked: dict[ServerName, list[int]] = {}
        for election in elections:
            if election.candidate not in self._places:
                asked.setdefault(election.candidate, []).append(election.place.time_ns)
        changes = [(begin, 0), *(one for times in asked.values() for one in _changes(sorted(times), self._timeout_ns))]
        leaderless = 0
        for (time, step), (next_, _) in pairwise([*sorted(changes), (end, 0)]):
            leaderless += step
            if leaderless < self._others and max(time, begin) < min(next_, end):
                return False
        return True


def _changes(times: Sequence[int], timeout_ns: int) -> Iterator[tuple[int, int]]:
    """When a server that asked for votes begins (1) and ceases (-1) to have no leader: a timeout before and after."""
    end: int | None = None
    for time in times:
        if end is None or time - timeout_ns > end:
            if end is not None:
                yield end, -1
            yield time - timeout_ns, 1
        end = time + timeout_ns
    if end is not None:
        yield end, -1


def _has_leader(election: Election) -> bool:
    """Whether a voter refused because it hears a leader; it says so for an election timeout after the last message."""
    return any(refusal.reason == "has_leader" for refusal in election.refused)


def ends_of_all(traffic: Sequence[Traffic | PathFact]) -> set[ServerName]:
    """The servers that all packets come from or go to: there is one where the capture was made at that server."""
    ends = [{one.sender, one.receiver} for one in traffic]
    return set.intersection(*ends) if ends else set()
