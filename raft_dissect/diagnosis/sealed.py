"""What went wrong in clusters inside TLS, as far as TCP shows it: who was missing, and which ways were blocked."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import ClusterFacts, Leaderless, Leadership, PathEvent, PathFact, ServerFact
from raft_dissect.cluster.state.absences import absences
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.util.addresses import split
from raft_dissect.util.quorum import majority
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import LeaderlessEnd, Unreached
    from raft_dissect.tls.estimates import SealedFacts
    from raft_dissect.tls.estimates.facts import SealedConnection, SealedSilence

_AT_ONCE_NS = 500_000_000
"""Nanoseconds within which a question to another server is answered."""
_TOGETHER_NS = 200_000_000
"""Nanoseconds that two silences may differ by that are the same."""
_BACK_NS = 10_000_000_000
"""Nanoseconds in which a server that was started anew connects to the others again."""


def cluster_of(sealed: SealedFacts, unreached: Sequence[Unreached]) -> ClusterFacts:
    """The facts that need no message, of servers that are called by their hosts; `unreached` is by addresses."""
    sealed = sealed._replace(connections=tuple(one for one in sealed.connections if not _is_question(sealed, one)))
    hosts = {peer.address.host for peer in sealed.peers}
    end = Place(sealed.last_ns, 0)
    servers = tuple(
        ServerFact(
            peer.address.host,
            (str(peer.address),),
            (),
            "unknown",
            "",
            peer.first,
            peer.last,
            restarts=tuple(_restarts(sealed, peer.address.host)),
        )
        for peer in sealed.peers
    )
    named = (one._replace(receiver=split(one.address)[0] or one.address) for one in unreached)
    leaders = tuple(_leaderships(sealed))
    facts = ClusterFacts(
        servers,
        leaders,
        tuple(_between(leaders)),
        *((),) * 7,
        paths=tuple(_path(one) for one in sealed.connections),
        unreached=tuple(one for one in named if one.sender in hosts),
        end=end,
    )
    facts = facts._replace(absences=absences(facts))
    return facts._replace(leaderless=(*facts.leaderless, *_without_majority(facts)))


def _leaderships(sealed: SealedFacts) -> Iterator[Leadership]:
    """Who seemed to lead when, up to each time in which it said nothing for so long that others elect the next one.

    Their terms are not known, for which 0 stands.
    """
    silences = [one for one in sealed.silences if one.server is not None and not _is_of_all(one, sealed)]
    for one in sealed.leaders:
        first = one.first
        for silence in silences:
            if silence.server == one.leader and first < silence.first and silence.last < one.last:
                yield Leadership(0, one.leader.host, first, silence.first, "unknown")
                first = silence.last
        yield Leadership(0, one.leader.host, first, one.heard, "unknown")


def _is_of_all(silence: SealedSilence, sealed: SealedFacts) -> bool:
    """Whether nobody said anything meanwhile, as followers would: the capture stood still, or its clock was set."""
    return any(
        one.server is None
        and abs(one.first.time_ns - silence.first.time_ns) + abs(silence.last.time_ns - one.last.time_ns) < _TOGETHER_NS
        for one in sealed.silences
    )


def _between(leaders: Sequence[Leadership]) -> Iterator[Leaderless]:
    """The times between the last record of a leader and the first one of the next."""
    for before, after in pairwise(leaders):
        if before.last < after.first:
            ended_by: LeaderlessEnd = "returned" if before.leader == after.leader else "elected"
            yield Leaderless(before.last, after.first, "heartbeats_absent", ended_by)


def _path(one: SealedConnection) -> PathFact:
    events = [PathEvent("opened", 1, one.opened, one.opened, None)] if one.opened else []
    events += [PathEvent("closed", 1, one.ended, one.ended, None)] if one.ended else []
    place = events[0].place if events else Place(0, 0)
    return PathFact(one.client, one.server.host, 0, 0, 0, 0, 0, 0, 0, 0, None, tuple(events), place)


def _restarts(sealed: SealedFacts, host: str) -> Iterator[Place]:
    """When a server connected again after all of its connections had ended."""
    own = [one for one in sealed.connections if one.client == host]
    opened = sorted(one.opened for one in own if one.opened is not None)
    for place in opened:
        before = [one for one in own if one.opened is None or one.opened < place]
        ended = [one.ended for one in before if one.ended is not None and one.ended < place]
        last = max((one.opened for one in before if one.opened is not None), default=None)
        is_first = bool(ended) and (last is None or last < max(ended))
        is_back = is_first and len(ended) == len(before) and place.time_ns - max(ended).time_ns < _BACK_NS
        if is_back and not _ran(sealed, host, max(ended), place) and not _lost_another(sealed, host, max(ended)):
            yield place


def _lost_another(sealed: SealedFacts, host: str, place: Place) -> bool:
    """Whether a server lost only its connections with one that lost others as well: that is the one that went down."""
    near = [
        {one.client, one.server.host}
        for one in sealed.connections
        if one.ended is not None and abs(one.ended.time_ns - place.time_ns) <= _AT_ONCE_NS
    ]
    peers = set().union(*(ends for ends in near if host in ends)) - {host}
    return len(peers) == 1 and any(peers < ends and host not in ends for ends in near)


def _is_question(sealed: SealedFacts, one: SealedConnection) -> bool:
    """Whether a connection was over at once though who took it ran: LXD's servers ask one another on the same port."""
    if one.opened is None or one.ended is None or one.ended.time_ns - one.opened.time_ns > _AT_ONCE_NS:
        return False
    before, after = one.opened.time_ns - _AT_ONCE_NS, one.ended.time_ns + _AT_ONCE_NS
    return _ran(sealed, one.server.host, Place(before, 0), Place(after, 0))


def _ran(sealed: SealedFacts, host: str, first: Place, last: Place) -> bool:
    """Whether a process is known to have run from one time to another."""
    return any(name == host and begun < first.time_ns and last.time_ns < end for name, begun, end in sealed.ran)


def _without_majority(facts: ClusterFacts) -> Iterator[Leaderless]:
    """The time at the end of which so many are missing that nobody can lead."""
    end = facts.end
    missing = [one for one in facts.absences if one.ended is None]
    if end is None or not missing:
        return
    members = quorum(facts, end)
    if members.spare < 0 and members.shows_all:
        begun = sorted(one.begun for one in missing)
        enough = len(facts.servers) - majority(len(facts.servers))
        yield Leaderless(begun[min(enough, len(begun) - 1)], end, "unknown", "capture_end")
