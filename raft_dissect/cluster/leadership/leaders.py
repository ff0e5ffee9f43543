"""Tracks the leader of each term, and how each leadership ended."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.cache import FactCache
from raft_dissect.cluster.facts import Leadership, UnseenLeader
from raft_dissect.cluster.leadership.leader_term import LeaderTerm
from raft_dissect.cluster.leadership.terms import FROM_LEADERS, proven_term
from raft_dissect.cluster.tail import tail_since
from raft_dissect.cluster.timing import SLOWEST, timing
from raft_dissect.wire import table

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import LeaderEnd
    from raft_dissect.cluster.servers.registry import Server, Servers
    from raft_dissect.cluster.tracking import Hook
    from raft_dissect.values import Message, Place

_QUIET_NS = 1_000_000_000
"""A leader that has been silent for up to this long at the end of the capture still counts as the leader."""
_IN_FLIGHT_NS = 200_000_000
"""A leader's messages may still arrive for this long after its connections ended."""


class Leaders:
    """Identifies leaders by their messages: only a leader sends AppendEntries, InstallSnapshot or TimeoutNow."""

    def __init__(self, servers: Servers) -> None:
        self._restarts = servers.restarts
        self._cache: FactCache[LeaderTerm, Leadership] = FactCache(servers)
        self._leader_terms: list[LeaderTerm] = []
        self._of_term: dict[int, LeaderTerm] = {}  # the first leader of each term
        self._rivals: dict[tuple[int, Server], LeaderTerm] = {}  # further leaders of the same terms
        self._current: dict[Server, LeaderTerm] = {}  # servers that have not stepped down
        self._highest_term: dict[Server, int] = {}  # highest term that each server had or campaigned for
        self._began: Place | None = None
        self.from_start = True
        """Whether the capture includes the start of the first connection."""

    def hooks(self, type_: int) -> Iterator[Hook]:
        yield self._message
        if type_ in FROM_LEADERS:
            yield self._leads

    def _message(self, message: Message, sender: Server, _receiver: Server) -> None:
        if self._began is None:
            self._began = message.first
        if not self._leader_terms and message.stream.handshake is None:
            self.from_start = False
        term = message.fields.get("term", 0)
        is_new = term > self._highest_term.get(sender, 0)
        if is_new and (message.type == table.REQUEST_VOTE or proven_term(message) is not None):
            self._enter_term(sender, term, message.place)

    def _enter_term(self, sender: Server, term: int, place: Place) -> None:
        """Record that a server has reached or campaigns for a higher term, which ends its earlier leadership."""
        self._highest_term[sender] = term
        leader_term = self._current.pop(sender, None)
        if leader_term is not None:
            leader_term.over = place

    def _leads(self, message: Message, sender: Server, _receiver: Server) -> None:
        term, place = message.fields.get("term"), message.place
        if term is None:
            return
        leader_term = self._leader_term(sender, term)
        if leader_term is None:
            leader_term = LeaderTerm(term, sender, place)
            self._leader_terms.append(leader_term)
            if self._of_term.setdefault(term, leader_term) is not leader_term:
                self._rivals[term, sender] = leader_term
            for other in self._current.values():
                other.succeeded |= other.term < term
            if term == self._highest_term.get(sender):
                self._current[sender] = leader_term
        elif place < leader_term.first:
            leader_term.first = place
        # Messages queued for an unreachable server may be sent long after the leader stepped down.
        if leader_term is self._current.get(sender):
            leader_term.record_message(place.time_ns, place.frame, place.file)

    def _leader_term(self, server: Server, term: int) -> LeaderTerm | None:
        first = self._of_term.get(term)
        return first if first is not None and first.leader is server else self._rivals.get((term, server))

    def closed(self, sender: Server, place: Place) -> None:
        """Record the end of a connection that `sender` opened. Resets are reported with a delay."""
        leader_term = self._current.get(sender)
        if (
            leader_term is not None
            and leader_term.closed is None
            and place.time_ns > leader_term.last_ns - _IN_FLIGHT_NS
        ):
            leader_term.closed = max(place, leader_term.last)

    def missed(self, leader: Server, silence_ns: int, place: Place) -> None:
        """Record a follower's election timeout.

        The timeout is attributed to the leader if the leader sent nothing for most of `silence_ns`.
        """
        leader_term = self._current.get(leader)
        if leader_term is not None and 2 * (place.time_ns - leader_term.last_ns) >= silence_ns:
            leader_term.missed = True

    def forget(self, before_ns: int) -> None:
        """Drop the leaderships that ended before `before_ns`, except the latest and those that may still be active."""
        last = max(self._leader_terms, key=_last_of, default=None)
        kept = {id(leader_term) for leader_term in (last, *self._current.values())}
        for leader_term in list(self._leader_terms):
            leader_term.pauses = [pause for pause in leader_term.pauses if pause[1].time_ns >= before_ns]
            if id(leader_term) not in kept and leader_term.last_ns < before_ns:
                self._leader_terms.remove(leader_term)
                if self._rivals.pop((leader_term.term, leader_term.leader), None) is None:
                    del self._of_term[leader_term.term]
        if self._began is not None and self._began.time_ns < before_ns:
            self._began = min((leader_term.first for leader_term in self._leader_terms), default=self._began)

    def began(self, leader_terms: Sequence[LeaderTerm]) -> Place | None:
        """Return the first message of the capture, or the start of `leader_terms` if it omits earlier leaderships."""
        is_whole = not leader_terms or self._leader_terms[0] in leader_terms
        return self._began if is_whole else leader_terms[0].first

    @property
    def any_seen(self) -> bool:
        return bool(self._leader_terms)

    def first_of(self, term: int) -> tuple[Server, Place] | None:
        """Return the leader of a term and its first captured message; None if the term has no known leader."""
        leader_term = self._of_term.get(term)
        return (leader_term.leader, leader_term.first) if leader_term is not None else None

    def current(self, server: Server) -> LeaderTerm | None:
        """Return a server's leadership, unless it is known to have stepped down."""
        return self._current.get(server)

    def latest(self) -> LeaderTerm | None:
        """Return the leadership with the highest term among those that may still be active."""
        latest = None
        for leader_term in self._current.values():  # faster than `max`, and runs at every tick under churn
            if latest is None or leader_term.term > latest.term:
                latest = leader_term
        return latest

    def last_of(self, server: Server) -> Place | None:
        """Return a server's last message as leader, unless it is known to have stepped down."""
        leader_term = self._current.get(server)
        return leader_term.last if leader_term is not None else None

    def leads(self, server: Server, term: int) -> bool:
        return self._leader_term(server, term) is not None

    def backdate(self, answers: Iterable[tuple[int, Server, Place, Place]]) -> None:
        """Start each leadership with the first response to it, because its requests may have been unreadable at first.

        `answers` are as for `unseen`.
        """
        for term, leader, first, _ in answers:
            leader_term = self._of_term.get(term)
            if leader_term is None or leader_term.leader.resolved is not leader.resolved:
                continue
            if leader_term.first.time_ns - first.time_ns > _QUIET_NS:  # otherwise the packets may just be reordered
                leader_term.first = first

    def unseen(self, answers: Iterable[tuple[int, Server, Place, Place]]) -> tuple[UnseenLeader, ...]:
        """Return the leaders that are known only from their followers' responses.

        Each item of `answers` is (term, leader, first packet, last packet).
        """
        found: dict[tuple[int, Server], tuple[Place, Place]] = {}
        for term, leader, first, last in answers:
            if term not in self._of_term:
                key = (term, leader.resolved)
                before = found.get(key, (first, last))
                found[key] = (min(first, before[0]), max(last, before[1]))
        if not found:
            return ()
        unseen = (UnseenLeader(term, leader.name, *places) for (term, leader), places in found.items())
        return tuple(sorted(unseen, key=lambda fact: fact.first))

    def leader_terms(self, since_ns: int | None = None) -> list[LeaderTerm]:
        """Return the leaderships in order of their start; with `since_ns`, only the recent ones.

        Leaderships of one term are combined if their servers have been merged.
        """
        latest = tail_since(self._leader_terms, _last_of, since_ns)
        if not [leader_term for leader_term in latest if leader_term.leader.merged is not None]:
            return sorted(latest, key=_first_of)
        merged: dict[tuple[int, Server], LeaderTerm] = {}
        for leader_term in latest:
            key = (leader_term.term, leader_term.leader.resolved)
            other = merged.setdefault(key, leader_term)
            if other is leader_term:
                continue
            other.first = min(other.first, leader_term.first)
            other.pauses = sorted({*other.pauses, *leader_term.pauses})
            if leader_term.last > other.last:
                other.last_ns, other.last_frame, other.last_file = leader_term.last
        return sorted(merged.values(), key=_first_of)

    def leaderships(
        self,
        leader_terms: Sequence[LeaderTerm],
        unseen: Sequence[UnseenLeader],
        end: Place,
        since_ns: int | None = None,
    ) -> tuple[Leadership, ...]:
        """Return a fact for each leadership. `end` is the end of the capture."""
        successors = _successors(
            [(leader_term.term, leader_term.first) for leader_term in leader_terms]
            + [(fact.term, fact.first) for fact in unseen]
        )

        def make(leader_term: LeaderTerm) -> Leadership:
            successor = successors[leader_term.term]
            is_connected = not (successor or leader_term.over) and self._restarts.is_connected(leader_term.leader)
            ended_by, ended = _ended_by(leader_term, successor, end, is_connected=is_connected)
            return Leadership(
                leader_term.term, leader_term.leader.name, leader_term.first, leader_term.shown, ended_by, ended
            )

        return tuple(self._cache.get(leader_terms, self._versions(leader_terms, successors), make, since_ns))

    def _versions(self, leader_terms: Iterable[LeaderTerm], successors: Mapping[int, Place | None]) -> Iterator[object]:
        """Yield the cache version of each leadership; None if its outcome depends on the end of the capture."""
        for leader_term in leader_terms:
            successor = successors[leader_term.term]
            if successor is None and leader_term.over is None:
                yield None
            else:
                is_ongoing = leader_term.over is None and self._current.get(leader_term.leader) is leader_term
                yield (
                    successor,
                    leader_term.closed,
                    leader_term.over,
                    leader_term.first,
                    leader_term.shown if is_ongoing else None,
                )

    @property
    def first_rebuilt(self) -> Leadership | None:
        """The earliest leadership that has changed since the previous poll."""
        return self._cache.first_rebuilt


def _successors(leaders: Iterable[tuple[int, Place]]) -> dict[int, Place | None]:
    """Map each term to the first appearance of a leader of any later term. `leaders` holds (term, first packet)."""
    found: dict[int, Place | None] = {}
    first: Place | None = None
    for term, place in sorted(leaders, reverse=True):
        if term not in found:
            found[term] = first
        if first is None or place < first:
            first = place
    return found


_first_of = attrgetter("first")


def _last_of(leader_term: LeaderTerm) -> int:
    return leader_term.last_ns


def _ended_by(
    leader_term: LeaderTerm, successor: Place | None, end: Place, *, is_connected: bool
) -> tuple[LeaderEnd, Place | None]:
    """Return the earliest evidence that a leadership ended, and the packet that provides it.

    While the leader `is_connected` to some follower, a lost connection counts only once its next message is overdue.
    """
    usual_ns = min(leader_term.longest_ns, timing(SLOWEST).pause_ns)  # a longer pause was an outage
    is_overdue = end.time_ns - leader_term.last_ns > max(2 * usual_ns, _QUIET_NS)
    seen: list[tuple[Place | None, LeaderEnd]] = [
        (None if is_connected and not is_overdue else leader_term.closed, "connection_lost"),
        (leader_term.over, "step_down"),
        (successor, "new_leader"),
    ]
    ends = [(place, ended_by) for place, ended_by in seen if place is not None]
    if ends:
        place, ended_by = min(ends)
        return ended_by, place
    return ("unknown" if is_overdue else "capture_end"), None
