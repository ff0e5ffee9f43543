"""Who led when: leaders by term, and how each one's time ended."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.cache import Kept
from raft_dissect.cluster.facts import Leadership, UnseenLeader
from raft_dissect.cluster.leadership.leader_term import Reign
from raft_dissect.cluster.leadership.terms import FROM_LEADERS, proven_term
from raft_dissect.cluster.tail import lately
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import LeaderEnd
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

_QUIET_NS = 1_000_000_000
"""Nanoseconds of silence before the capture's end that do not yet mean that a leader stopped."""
_ON_ITS_WAY_NS = 200_000_000
"""Nanoseconds for which the network may hold what a leader had sent when its connections ended."""


class Leaders:
    """The leaders that messages show: only a leader sends AppendEntries, InstallSnapshot or TimeoutNow."""

    def __init__(self, servers: Servers) -> None:
        self._kept: Kept[Reign, Leadership] = Kept(servers)
        self._reigns: list[Reign] = []
        self._of_term: dict[int, Reign] = {}  # the first of each term
        self._rivals: dict[tuple[int, Server], Reign] = {}  # all others
        self._current: dict[Server, Reign] = {}  # of those who may still lead
        self._shown: dict[Server, int] = {}  # the highest term that a server had or asked votes for
        self._began: Place | None = None
        self.from_start = True
        """Whether the capture has the beginning of the first connection."""

    def hooks(self, type_: int) -> Iterator[Hook]:
        yield self._message
        if type_ in FROM_LEADERS:
            yield self._leads

    def _message(self, message: Message, sender: Server, _receiver: Server) -> None:
        if self._began is None:
            self._began = message.first
        if not self._reigns and message.stream.handshake is None:
            self.from_start = False
        term = message.fields.get("term", 0)
        is_new = term > self._shown.get(sender, 0)
        if is_new and (message.type == table.REQUEST_VOTE or proven_term(message) is not None):
            self._shows(sender, term, message.place)

    def _shows(self, sender: Server, term: int, place: Place) -> None:
        """A server has a higher term than before, or campaigns for it: it no longer leads an earlier one."""
        self._shown[sender] = term
        reign = self._current.pop(sender, None)
        if reign is not None:
            reign.over = place

    def _leads(self, message: Message, sender: Server, _receiver: Server) -> None:
        term, place = message.fields.get("term"), message.place
        if term is None:
            return
        reign = self._reign(sender, term)
        if reign is None:
            reign = Reign(term, sender, place)
            self._reigns.append(reign)
            if self._of_term.setdefault(term, reign) is not reign:
                self._rivals[term, sender] = reign
            for one in self._current.values():
                one.succeeded |= one.term < term
            if term == self._shown.get(sender):
                self._current[sender] = reign
        elif place < reign.first:
            reign.first = place
        # What was queued for an unreachable server may leave long after the leader stepped down.
        if reign is self._current.get(sender):
            reign.heard(place.time_ns, place.frame, place.file)

    def _reign(self, server: Server, term: int) -> Reign | None:
        first = self._of_term.get(term)
        return first if first is not None and first.leader is server else self._rivals.get((term, server))

    def closed(self, sender: Server, place: Place) -> None:
        """One of a server's own connections ended; a reset is told late."""
        reign = self._current.get(sender)
        if reign is not None and reign.closed is None and place.time_ns > reign.last_ns - _ON_ITS_WAY_NS:
            reign.closed = max(place, reign.last)

    def missed(self, leader: Server, silence_ns: int, place: Place) -> None:
        """A follower asks for votes after such a silence; nobody heard the leader if no other did for most of it."""
        reign = self._current.get(leader)
        if reign is not None and 2 * (place.time_ns - reign.last_ns) >= silence_ns:
            reign.missed = True

    def forget(self, before_ns: int) -> None:
        """Forget those who led before a time, but for the last one, and those who may still lead."""
        last = max(self._reigns, key=_last_of, default=None)
        kept = {id(reign) for reign in (last, *self._current.values())}
        for reign in list(self._reigns):
            reign.pauses = [pause for pause in reign.pauses if pause[1].time_ns >= before_ns]
            if id(reign) not in kept and reign.last_ns < before_ns:
                self._reigns.remove(reign)
                if self._rivals.pop((reign.term, reign.leader), None) is None:
                    del self._of_term[reign.term]
        if self._began is not None and self._began.time_ns < before_ns:
            self._began = min((reign.first for reign in self._reigns), default=self._began)

    def began(self, reigns: Sequence[Reign]) -> Place | None:
        """The first message of all, or the first of these reigns where there were others before."""
        is_whole = not self._reigns or self._reigns[0] in reigns
        return self._began if is_whole else reigns[0].first

    @property
    def any_seen(self) -> bool:
        return bool(self._reigns)

    def first_of(self, term: int) -> tuple[Server, Place] | None:
        """The leader of a term and its first message, as far as it was seen."""
        reign = self._of_term.get(term)
        return (reign.leader, reign.first) if reign is not None else None

    def current(self, server: Server) -> Reign | None:
        """The reign of a server that may still lead."""
        return self._current.get(server)

    def latest(self) -> Reign | None:
        """The reign of the highest term of those that may go on."""
        return max(self._current.values(), key=_term_of, default=None)

    def last_of(self, server: Server) -> Place | None:
        """The last message of a server that may still lead."""
        reign = self._current.get(server)
        return reign.last if reign is not None else None

    def leads(self, server: Server, term: int) -> bool:
        return self._reign(server, term) is not None

    def unseen(self, answers: Iterable[tuple[int, Server, Place, Place]]) -> tuple[UnseenLeader, ...]:
        """The leaders that were answered, not heard; `answers` are term, leader, first and last place of an answer."""
        found: dict[tuple[int, Server], tuple[Place, Place]] = {}
        for term, leader, first, last in answers:
            if term not in self._of_term:
                key = (term, leader.resolved)
                before = found.get(key, (first, last))
                found[key] = (min(first, before[0]), max(last, before[1]))
        if not found:
            return ()
        unseen = (UnseenLeader(term, leader.name, *places) for (term, leader), places in found.items())
        return tuple(sorted(unseen, key=lambda one: one.first))

    def reigns(self, since_ns: int | None = None) -> list[Reign]:
        """Every reign, or the last ones since a time, in the order in which they began.

        Those of servers that turned out to be one are together.
        """
        latest = lately(self._reigns, _last_of, since_ns)
        if not [reign for reign in latest if reign.leader.merged is not None]:
            return sorted(latest, key=_first_of)
        merged: dict[tuple[int, Server], Reign] = {}
        for reign in latest:
            key = (reign.term, reign.leader.resolved)
            other = merged.setdefault(key, reign)
            if other is reign:
                continue
            other.first = min(other.first, reign.first)
            other.pauses = sorted({*other.pauses, *reign.pauses})
            if reign.last > other.last:
                other.last_ns, other.last_frame, other.last_file = reign.last
        return sorted(merged.values(), key=_first_of)

    def leaderships(
        self, reigns: Sequence[Reign], unseen: Sequence[UnseenLeader], end: Place, since_ns: int | None = None
    ) -> tuple[Leadership, ...]:
        """What is known of each reign; `end` is the end of the capture."""
        successors = _successors([(one.term, one.first) for one in reigns] + [(one.term, one.first) for one in unseen])

        def make(reign: Reign) -> Leadership:
            word, ended = _ended_by(reign, successors[reign.term], end)
            return Leadership(reign.term, reign.leader.name, reign.first, reign.shown, word, ended)

        return tuple(self._kept.of(reigns, self._known(reigns, successors), make, since_ns))

    def _known(self, reigns: Iterable[Reign], successors: Mapping[int, Place | None]) -> Iterator[object]:
        """What the facts about reigns depend on; None where the end of the capture decides how it ended."""
        for reign in reigns:
            successor = successors[reign.term]
            if successor is None and reign.closed is None and reign.over is None:
                yield None
            else:
                goes_on = reign.over is None and self._current.get(reign.leader) is reign
                yield successor, reign.closed, reign.over, reign.first, reign.shown if goes_on else None

    @property
    def renewed(self) -> Leadership | None:
        """The first leadership that is not as it was when they were asked for before."""
        return self._kept.renewed


def _successors(leaders: Iterable[tuple[int, Place]]) -> dict[int, Place | None]:
    """By term: where any leader of a later term was first seen; `leaders` are terms, and where each was first seen."""
    found: dict[int, Place | None] = {}
    first: Place | None = None
    for term, place in sorted(leaders, reverse=True):
        if term not in found:
            found[term] = first
        if first is None or place < first:
            first = place
    return found


def _term_of(reign: Reign) -> int:
    return reign.term


_first_of = attrgetter("first")


def _last_of(reign: Reign) -> int:
    return reign.last_ns


def _ended_by(reign: Reign, successor: Place | None, end: Place) -> tuple[LeaderEnd, Place | None]:
    """What was seen first after the leader's last message, and where."""
    seen: list[tuple[Place | None, LeaderEnd]] = [
        (reign.closed, "connection_lost"),
        (reign.over, "step_down"),
        (successor, "new_leader"),
    ]
    ends = [(place, word) for place, word in seen if place is not None]
    if ends:
        place, word = min(ends)
        return word, place
    silence = end.time_ns - reign.last_ns
    return ("capture_end" if silence <= max(2 * reign.longest_ns, _QUIET_NS) else "unknown"), None
