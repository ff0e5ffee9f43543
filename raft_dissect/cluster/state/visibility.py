"""Decide whether a capture can prove that a period had no leader, or may just lack the leader's traffic."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.leadership import leader_at
from raft_dissect.cluster.intervals import Spans, between
from raft_dissect.cluster.thresholds import TOGETHER_NS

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

_PAIR = 2
"""In a cluster of up to this many servers, a capture at any server contains all traffic."""

_LEADER_TRUSTED_NS = 6_000_000_000
"""How long a voter may still report a leader after its last heartbeat: dqlite's longest default timeout."""
_PROMPT_SECONDS = 0.5
"""A running server responds to a vote request within this time."""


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
        pause_ns: int = 0,
    ) -> None:
        """`pause_ns` is the longest pause that a healthy leader may make. A new one has shown no rhythm of its own."""
        self._pause_ns = pause_ns
        self._leaderships = leaderships
        self._unread = unread
        self._elections = elections
        self._unseen = Spans((leader.first.time_ns, leader.last.time_ns) for leader in unseen)
        self._timeout_ns = round(election_timeout * 1e9)
        self._senders = {flow.sender for flow in traffic}
        self._places = ends_of_all((*traffic, *paths)) if len(servers) > _PAIR else set()
        self._others = len(servers) // 2
        """The number of other servers that form a majority with the capturing server."""
        self.depends = (
            len(self._senders) < _PAIR,
            unseen,
            self._places,
            self._timeout_ns,
            self._others,
            pause_ns,
            *unread,
        )
        """Cache key: the inputs of `cause` other than elections and leaders."""

    def cause(self, gap: Leaderless) -> LeaderUnknownCause | None:
        """Return the reason why a leader's traffic may be missing in a period; None if any leader would be visible."""
        if len(self._senders) < _PAIR:
            return "one_sender"
        if self._unread and self._is_unread(gap):
            return "unreadable"
        if self._unseen.touch(gap.first.time_ns + 1, gap.last.time_ns - 1):
            return "unseen_leader"
        if gap.ended_by == "capture_end" and self._last_leader_refuses(gap):
            return "voter_has_leader"
        if self._may_be_pause(gap):
            return "begun_midway"
        trusted_until_ns = gap.first.time_ns + max(_LEADER_TRUSTED_NS, 2 * self._timeout_ns)
        if gap.last.time_ns <= trusted_until_ns and not gap.begins and not self._places:
            return None
        inside = between(self._elections, gap.first, gap.last)
        # A former leader also refuses its successor, which has the votes of a majority.
        failed = (election for election in inside if election.outcome != "won")
        if any(election.place.time_ns > trusted_until_ns and is_refused_for_leader(election) for election in failed):
            return "voter_has_leader"
        # A leader that appears without an election has led alone, even if all its connections are new.
        if gap.begins and not inside and (gap.cause != "start" or gap.ended_by == "elected"):
            return "begun_midway"
        is_hidden = self._places and (gap.ended_by == "returned" or not self._majority_has_no_leader(gap, inside))
        return "one_place" if is_hidden or self._was_led_before(gap, inside) else None

    def _was_led_before(self, gap: Leaderless, elections: Sequence[Election]) -> bool:
        """Whether the first leader may have led throughout. The pre-votes of one other server elect nobody."""
        first = leader_at(self._leaderships, gap.last) if gap.begins and gap.ended_by == "elected" else None
        candidates = {election.candidate for election in elections}
        is_alone = candidates <= self._places or (len(candidates) == 1 and first and first.leader not in candidates)
        return first is not None and bool(is_alone) and all(election.pre_vote for election in elections)

    def _may_be_pause(self, gap: Leaderless) -> bool:
        """Whether the leader's next heartbeat may not be due yet, and nothing else shows that it has stopped."""
        is_quiet = gap.ended_by == "capture_end" and gap.cause == "unknown" and not gap.begins
        is_brief = gap.last.time_ns - gap.first.time_ns <= self._pause_ns
        return is_quiet and is_brief and not between(self._elections, gap.first, gap.last)

    def _last_leader(self, gap: Leaderless) -> ServerName | None:
        return next(
            (leadership.leader for leadership in reversed(self._leaderships) if leadership.first <= gap.first), None
        )

    def _last_leader_refuses(self, gap: Leaderless) -> bool:
        """Whether the last leader promptly refused the latest vote request, because it still leads or has a successor.

        A late refusal proves nothing: a leader that resumes after a hang first responds to the queued requests.
        """
        leader = self._last_leader(gap)
        return any(
            refusal.voter == leader and refusal.reason == "has_leader" and election.seconds <= _PROMPT_SECONDS
            for election in between(self._elections, gap.first, gap.last)[-1:]
            for refusal in election.refused
        )

    def _is_unread(self, gap: Leaderless) -> bool:
        """Whether one of the last leader's connections was unreadable for most of the period."""
        leader = self._last_leader(gap)
        begin, end = gap.first.time_ns, gap.last.time_ns
        common = (
            min(period.last_ns, end) - max(period.first_ns, begin) for period in self._unread if period.sender == leader
        )
        return 2 * max(common, default=0) > end - begin

    def _majority_has_no_leader(self, gap: Leaderless, elections: Sequence[Election]) -> bool:
        """Whether enough other servers campaigned throughout the period to rule out an unseen leader."""
        begin = gap.first.time_ns + 2 * self._timeout_ns
        # The winner of an election had the votes of a majority, which had had no leader for an election timeout.
        successor = leader_at(self._leaderships, gap.last) if gap.ended_by == "elected" else None
        has_won = successor is not None and any(election.candidate == successor.leader for election in elections)
        end = gap.last.time_ns - self._timeout_ns * has_won
        asked: dict[ServerName, list[int]] = {}
        for election in elections:
            if election.candidate not in self._places:
                asked.setdefault(election.candidate, []).append(election.place.time_ns)
        changes = [
            (begin, 0),
            *(change for times in asked.values() for change in _changes(sorted(times), self._timeout_ns)),
        ]
        leaderless = 0
        for (time, step), (next_, _) in pairwise([*sorted(changes), (end, 0)]):
            leaderless += step
            if leaderless < self._others and max(time, begin) < min(next_, end):
                return False
        return True


def _changes(times: Sequence[int], timeout_ns: int) -> Iterator[tuple[int, int]]:
    """Yield the times at which a candidate becomes leaderless (1) and stops being leaderless (-1).

    A candidate counts as leaderless for one election timeout around each of its vote requests. Its timer fires late
    by up to a tick, which is too short for a leader to come and go.
    """
    end: int | None = None
    for time in times:
        if end is None or time - timeout_ns > end + TOGETHER_NS:
            if end is not None:
                yield end, -1
            yield time - timeout_ns, 1
        end = time + timeout_ns
    if end is not None:
        yield end, -1


def is_refused_for_leader(election: Election) -> bool:
    """Whether a voter refused its vote because it had received a heartbeat within the last election timeout."""
    return any(refusal.reason == "has_leader" for refusal in election.refused)


def ends_of_all(traffic: Sequence[Traffic | PathFact]) -> set[ServerName]:
    """Return the servers that send or receive every packet. If there is exactly one, it is the capture point."""
    ends = {traffic[0].sender, traffic[0].receiver} if traffic else set()
    return {name for name in ends if all(name in (flow.sender, flow.receiver) for flow in traffic)}
