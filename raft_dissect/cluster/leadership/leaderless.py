"""The times in which no leader was heard of, and why."""

from __future__ import annotations

from bisect import bisect_left
from itertools import islice
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, Generic, NamedTuple, TypeVar

from raft_dissect.cluster.facts import Leaderless
from raft_dissect.cluster.intervals import between
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import Election, LeaderlessCause, LeaderlessEnd, Unreached
    from raft_dissect.cluster.leadership.leader_term import Reign
    from raft_dissect.cluster.leadership.leaders import Leaders

J = TypeVar("J")
_PAUSES = 16
"""The last pauses of a leader that are given where the last times are asked for."""
_STARTING_NS = 1_000_000_000
"""Nanoseconds in which servers that are started together may miss one another."""


class _Presence(NamedTuple):
    """A time in which a leader was heard of."""

    first: Place
    last: Place
    reign: Reign


class _Gap(NamedTuple):
    """A time from the last message of one leader to the first of the next."""

    first: Place
    last: Place
    reign: Reign | None
    """Of the leader before; None at the beginning of the capture."""
    ended_by: LeaderlessEnd


class LeaderlessTimes(Generic[J]):
    """Finds the times without a leader between the reigns, and why nobody was heard of."""

    def __init__(self, leaders: Leaders) -> None:
        self._leaders = leaders
        self._found: list[tuple[Leaderless, J]] = []
        self._before: list[Reign | None] = []
        """Of the leader before each of those."""
        self._depends: object = None

    def facts(
        self,
        reigns: Sequence[Reign],
        elections: Sequence[Election],
        end: Place | None,
        judge: Callable[[Leaderless], J],
        depends: object,
        changed_ns: int | None = None,
        unreached: Sequence[Unreached] = (),
    ) -> list[tuple[Leaderless, J]]:
        """The times in which no leader was heard of, each with what `judge` says of it.

        The first one begins with the first message, or before it when by `unreached` too few servers ran for a leader.
        They lie between the last message of one leader and the first of the next, or between two messages of a leader
        that was missed in the meantime. `end` is the end of the capture, or None if somebody leads then.

        With `changed_ns` these are the last reigns, and before that time elections and leaders are as they were when
        this was asked last; then a judgement is made anew only if `depends`, on which it depends as well, is another.
        """
        heard, reign = self._leaders.began(reigns), None
        if heard is None:
            return []
        if self._leaders.from_start and not any(one.first <= heard for one in reigns):
            heard = _alone_since(unreached, heard)
        if changed_ns is not None:
            heard = max([heard, *[one.pauses[-_PAUSES - 1][1] for one in reigns if len(one.pauses) > _PAUSES]])
        if changed_ns is None or depends != self._depends:
            self._forget()
        else:
            self._settle(heard, changed_ns)
        found, before = self._found, self._before
        begin: Place | None = None
        if found:
            heard, begin, reign = found[-1][0].first, found[-1][0].last, before[-1]
            reigns = [one for one in reigns if one.last_ns >= begin.time_ns]
        later = [one for one in _presences(reigns, heard) if begin is None or one.first >= begin]
        presences = sorted(later, key=_first_of)
        for gap in islice(_gaps(presences, heard, reign, end), bool(found), None):  # the first one is the last of those
            fact = self._fact(gap, elections)
            found.append((fact, judge(fact)))
            before.append(gap.reign)
        self._depends = depends
        if changed_ns is None:
            self._forget()
        return list(found)

    def _forget(self) -> None:
        self._found, self._before = [], []

    def _settle(self, begin: Place, changed_ns: int) -> None:
        """Of those that were found last keep what is still the same."""
        found, before = self._found, self._before
        while found and (found[-1][0].last.time_ns >= changed_ns or found[-1][0].ended_by == "capture_end"):
            del found[-1], before[-1]
        while found and found[0][0].first < begin:
            del found[0], before[0]

    def _fact(self, gap: _Gap, elections: Sequence[Election]) -> Leaderless:
        first, last, reign, word = gap
        inside = between(elections, first, Place(last.time_ns + 1, 0))
        if reign is None:
            cause: LeaderlessCause = "start" if self._leaders.from_start else "unknown"
        else:
            cause = _why_silent(reign, inside, last)
        return Leaderless(first, last, cause, word, sum(not election.pre_vote for election in inside), reign is None)


def _alone_since(unreached: Iterable[Unreached], heard: Place) -> Place:
    """When servers began to look in vain for so many others that nobody could lead before anybody was heard."""
    before = [one for one in unreached if one.place < heard]
    servers = {name for one in before for name in (one.sender, one.receiver)}
    refused = {one.receiver: one.place for one in reversed(before) if one.kind == "refused"}
    if 2 * len(refused) < len(servers) or not refused:
        return heard
    first = min(refused.values())
    return first if heard.time_ns - first.time_ns >= _STARTING_NS else heard


def _gaps(presences: Iterable[_Presence], heard: Place, reign: Reign | None, end: Place | None) -> Iterator[_Gap]:
    """The times between leaders, from where one was heard of last."""
    for presence in presences:
        if presence.first > heard:
            is_new = presence.first == presence.reign.first
            yield _Gap(heard, presence.first, reign, "elected" if is_new else "returned")
        if reign is None or presence.last >= heard:
            heard, reign = max(heard, presence.last), presence.reign
    if end is not None and end.time_ns > heard.time_ns:
        yield _Gap(heard, end, reign, "capture_end")


def _presences(reigns: Iterable[Reign], since: Place) -> Iterator[_Presence]:
    """The times in which leaders were heard of, between their pauses; pauses that ended before a place are ignored."""
    for reign in reigns:
        first, shown, pauses = reign.first, reign.shown, reign.pauses
        for last, next_ in pauses[bisect_left(pauses, since, key=itemgetter(1)) :] if pauses else ():
            if next_ <= shown:
                yield _Presence(first, last, reign)
                first = next_
        yield _Presence(first, shown, reign)


_first_of = attrgetter("first")


def _why_silent(reign: Reign, elections: Sequence[Election], last: Place) -> LeaderlessCause:
    """Why a leader was heard of no more until `last`, as the first thing shows that was seen then."""
    if any(election.cause == "transfer" for election in elections):
        return "transfer"
    seen: list[tuple[Place, LeaderlessCause]] = []
    if reign.closed is not None and reign.closed <= last:
        seen.append((reign.closed, "connection_lost"))
    if reign.over is not None and reign.over <= last:
        seen.append((reign.over, "step_down"))
    for election in elections:
        cause = election.cause
        if election.leader == reign.leader.name and (cause == "heartbeats_absent" or cause == "connection_lost"):
            seen.append((election.place, cause))
    return min(seen)[1] if seen else "unknown"
