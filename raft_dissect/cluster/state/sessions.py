"""Date the restarts of a server by the client sessions of its host.

A server in a restart loop is soon demoted to spare. It then has no Raft traffic, and is tried too rarely to show each
exit. But its application connects to the leader at every start.

Invariant: sessions count only in the rhythm of a proven outage, because another program may open them.
"""

from __future__ import annotations

from functools import reduce
from itertools import pairwise, zip_longest
from operator import or_
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.causes import Episode, attempts

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.values import Place

_TOLERANCE = 0.25
"""The intervals between the exits of one loop differ by at most this fraction."""
_UNPROVEN_EXITS = 4
"""If only the first exit is proven, this many must be evenly spaced. Two proven exits give the rhythm themselves."""


def between_refusals(name: ServerName, exits: Sequence[Episode], evidence: Evidence) -> list[Episode]:
    """Return the outages of a spare whose port was closed, open and closed again, which proves the restarts.

    The sessions count if they all end in between, and if no refusal falls into one.
    """
    if evidence.links(name):
        return []
    refused, end_ns = evidence.at_port(name, "refused"), evidence.end.time_ns
    closed = refused.first_from(evidence.since_ns), *(episode.begun for episode in exits)
    first, last = min(filter(None, closed), default=None), refused.last_until(end_ns)
    if first is None or last is None or not evidence.at_port(name, "accepted").within(first.time_ns, last.time_ns):
        return []
    gaps = list(_gaps(_connected(name, evidence), first.time_ns, last.time_ns))
    sessions = [(until, since) for (_, until), (since, _) in pairwise(gaps) if until]
    if not sessions or not all(_may_be_uptime(name, *session, evidence) for session in sessions):
        return []
    return [Episode(name, attempts("port refused"), since, since, until, "refused") for since, until in gaps]


def with_unseen_exits(known: Sequence[Episode], evidence: Evidence) -> list[Episode]:
    """Return a server's chronological outages, and those in which its sessions kept ending in the same rhythm."""
    if not known:
        return []
    found: list[Episode] = []
    connected = _connected(known[0].server, evidence)
    for episode, following in zip_longest(known, known[1:]):
        cycles = _cycles(episode, following, connected, evidence)
        exits = [cycle.begun for cycle in cycles]
        count = _in_rhythm([found[-1].begun, *exits]) - 1 if found else 0
        if count < 2 and (count := _in_rhythm(exits)) < _UNPROVEN_EXITS:
            found.append(episode)
        else:
            found += [*cycles[:count], *_remainder(episode, cycles[count - 1], evidence)]
    return found


def _cycles(episode: Episode, following: Episode | None, connected: LifeSigns, evidence: Evidence) -> list[Episode]:
    """Return an outage up to the next session, and the pauses between the later sessions that may be uptimes."""
    name, last = episode.server, following.begun if following else evidence.end
    since_ns = episode.begun.time_ns + thresholds.TOGETHER_NS
    found = [episode]
    for since, until in _gaps(connected, since_ns, last.time_ns):
        if until is None or until > last:
            break
        if since.time_ns <= since_ns:
            found = [episode._replace(ended=min(until, episode.ended or until), unwatched=None)]
        elif (started := found[-1].ended) and _may_be_uptime(name, started, since, evidence):
            found.append(Episode(name, attempts("process closed"), since, since, until, "closed"))
        else:
            break
    return found


def _in_rhythm(exits: Sequence[Place]) -> int:
    """Return how many of the first exits are evenly spaced, and close enough for a restart loop."""
    periods = [later.time_ns - earlier.time_ns for earlier, later in pairwise(exits)]
    for count, (before_ns, period_ns) in enumerate(pairwise(periods), 2):
        if before_ns > thresholds.LOOP_NS or abs(period_ns - before_ns) > _TOLERANCE * before_ns:
            return count
    return len(exits)


def _remainder(episode: Episode, last: Episode, evidence: Evidence) -> Iterator[Episode]:
    """Yield the rest of an outage, if refusals show that it continued after the last session of the loop."""
    since, until = last.ended or evidence.end, episode.ended or evidence.end
    if since < until and (refusal := evidence.at_port(episode.server, "refused").within(since.time_ns, until.time_ns)):
        yield episode._replace(place=refusal, begun=refusal)


def _connected(name: ServerName, evidence: Evidence) -> LifeSigns:
    """Return the times at which a server's host had a connection with the cluster."""
    return reduce(or_, (evidence.opened_from(host, "held") for host in evidence.hosts(name)), evidence.process(name))


def _gaps(connected: LifeSigns, first_ns: int, last_ns: int) -> Iterator[tuple[Place, Place | None]]:
    """Yield the start and the end of each period in which a host had no connection.

    A starting application looks for the leader on brief connections, so the pauses between those are no exits.
    """
    started: Place | None = None
    for since, until in connected.gaps(first_ns, last_ns):
        is_starting = since and started and since.time_ns - started.time_ns < thresholds.TOGETHER_NS
        least_ns = thresholds.TOGETHER_NS if is_starting else thresholds.IN_FLIGHT_NS
        if since and (not until or until.time_ns - since.time_ns > least_ns):
            started = until
            yield since, until


def _may_be_uptime(name: ServerName, first: Place, last: Place, evidence: Evidence) -> bool:
    is_long = last.time_ns - first.time_ns >= thresholds.TOGETHER_NS
    return is_long and not evidence.at_port(name, "refused").within(first.time_ns, last.time_ns)
