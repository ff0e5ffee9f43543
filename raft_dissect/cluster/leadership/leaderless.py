"""Finds the periods without a visible leader, and their causes."""

from __future__ import annotations

from bisect import bisect_left
from itertools import islice
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import Leaderless
from raft_dissect.cluster.intervals import between
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import Election, LeaderlessCause, LeaderlessEnd, Unreached
    from raft_dissect.cluster.leadership.leader_term import LeaderTerm
    from raft_dissect.cluster.leadership.leaders import Leaders

_PAUSES = 16
"""The number of recent pauses per leader that a poll includes."""
_STARTING_NS = 1_000_000_000
"""Servers that start together may refuse each other's connections for this long."""


class _Presence(NamedTuple):
    """A period in which a leader was sending."""

    first: Place
    last: Place
    leader_term: LeaderTerm


class _Gap(NamedTuple):
    """The period from one leader's last message to the next leader's first."""

    first: Place
    last: Place
    leader_term: LeaderTerm | None
    """The preceding leadership; None at the start of the capture."""
    ended_by: LeaderlessEnd


class LeaderlessTimes[J]:
    """Finds the gaps between leaderships, and caches them between polls."""

    def __init__(self, leaders: Leaders) -> None:
        self._leaders = leaders
        self._found: list[tuple[Leaderless, J]] = []
        self._before: list[LeaderTerm | None] = []
        """The leadership that precedes each gap in `_found`."""
        self._depends: object = None

    def facts(
        self,
        leader_terms: Sequence[LeaderTerm],
        elections: Sequence[Election],
        end: Place | None,
        judge: Callable[[Leaderless], J],
        depends: object,
        changed_ns: int | None = None,
        unreached: Sequence[Unreached] = (),
    ) -> list[tuple[Leaderless, J]]:
        """Return the periods without a visible leader, each with the result of `judge`.

        A period lies between two leaders, or between two messages of a leader whose silence caused an election. The
        first period starts at the first message, or earlier if `unreached` shows that no quorum was running. `end` is
        the end of the capture, or None if there is a leader at that time.

        During a poll, `leader_terms` holds only the recent leaderships, and everything before `changed_ns` is unchanged
        since the previous poll. Earlier periods are then reused, unless `depends`, the other input to `judge`, has
        changed.
        """
        seen, leader_term = self._leaders.began(leader_terms), None
        if seen is None:
            return []
        if self._leaders.from_start and not any(leader_term.first <= seen for leader_term in leader_terms):
            seen = _alone_since(unreached, seen)
        if changed_ns is not None:
            seen = max(
                [
                    seen,
                    *[
                        leader_term.pauses[-_PAUSES - 1][1]
                        for leader_term in leader_terms
                        if len(leader_term.pauses) > _PAUSES
                    ],
                ]
            )
        if changed_ns is None or depends != self._depends:
            self.forget()
        else:
            self._settle(seen, changed_ns)
        found, before = self._found, self._before
        begin: Place | None = None
        if found:
            seen, begin, leader_term = found[-1][0].first, found[-1][0].last, before[-1]
            leader_terms = [leader_term for leader_term in leader_terms if leader_term.last_ns >= begin.time_ns]
        later = [presence for presence in _presences(leader_terms, seen) if begin is None or presence.first >= begin]
        presences = sorted(later, key=_first_of)
        for gap in islice(_gaps(presences, seen, leader_term, end), bool(found), None):  # the first is already cached
            fact = self._fact(gap, elections)
            found.append((fact, judge(fact)))
            before.append(gap.leader_term)
        self._depends = depends
        if changed_ns is None:
            self.forget()
        return list(found)

    def forget(self) -> None:
        """Drop the cached periods."""
        self._found, self._before = [], []

    def _settle(self, begin: Place, changed_ns: int) -> None:
        """Drop the cached gaps that precede `begin`, or that may have changed."""
        found, before = self._found, self._before
        while found and (found[-1][0].last.time_ns >= changed_ns or found[-1][0].ended_by == "capture_end"):
            del found[-1], before[-1]
        while found and found[0][0].first < begin:
            del found[0], before[0]

    def _fact(self, gap: _Gap, elections: Sequence[Election]) -> Leaderless:
        first, last, leader_term, ended_by = gap
        inside = between(elections, first, Place(last.time_ns + 1, 0))
        if leader_term is None:
            cause: LeaderlessCause = "start" if self._leaders.from_start else "unknown"
        else:
            cause = _silence_cause(leader_term, inside, last)
        return Leaderless(
            first, last, cause, ended_by, sum(not election.pre_vote for election in inside), leader_term is None
        )


def _alone_since(unreached: Iterable[Unreached], seen: Place) -> Place:
    """Return the time at which refused connections first showed that there was no quorum; otherwise `seen`."""
    before = [failure for failure in unreached if failure.place < seen]
    servers = {name for failure in before for name in (failure.sender, failure.receiver)}
    refused = {failure.receiver: failure.place for failure in reversed(before) if failure.kind == "refused"}
    if 2 * len(refused) < len(servers) or not refused:
        return seen
    first = min(refused.values())
    return first if seen.time_ns - first.time_ns >= _STARTING_NS else seen


def _gaps(
    presences: Iterable[_Presence], seen: Place, leader_term: LeaderTerm | None, end: Place | None
) -> Iterator[_Gap]:
    """Yield the gaps between the periods in which leaders were sending, starting at `seen`."""
    for presence in presences:
        if presence.first > seen:
            is_new = presence.first == presence.leader_term.first
            yield _Gap(seen, presence.first, leader_term, "elected" if is_new else "returned")
        if leader_term is None or presence.last >= seen:
            seen, leader_term = max(seen, presence.last), presence.leader_term
    if end is not None and end.time_ns > seen.time_ns:
        yield _Gap(seen, end, leader_term, "capture_end")


def _presences(leader_terms: Iterable[LeaderTerm], since: Place) -> Iterator[_Presence]:
    """Yield the periods between each leader's pauses. Pauses that ended before `since` are ignored."""
    for leader_term in leader_terms:
        first, shown, pauses = leader_term.first, leader_term.shown, leader_term.pauses
        for last, next_ in pauses[bisect_left(pauses, since, key=itemgetter(1)) :] if pauses else ():
            if next_ <= shown:
                yield _Presence(first, last, leader_term)
                first = next_
        yield _Presence(first, shown, leader_term)


_first_of = attrgetter("first")


def _silence_cause(leader_term: LeaderTerm, elections: Sequence[Election], last: Place) -> LeaderlessCause:
    """Return the reason why a leader was silent until `last`, according to the earliest evidence."""
    if any(election.cause == "transfer" for election in elections):
        return "transfer"
    seen: list[tuple[Place, LeaderlessCause]] = []
    if leader_term.closed is not None and leader_term.closed <= last:
        seen.append((leader_term.closed, "connection_lost"))
    if leader_term.over is not None and leader_term.over <= last:
        seen.append((leader_term.over, "step_down"))
    for election in elections:
        cause = election.cause
        if election.leader == leader_term.leader.name and (cause == "heartbeats_absent" or cause == "connection_lost"):
            seen.append((election.place, cause))
    return min(seen)[1] if seen else "unknown"
