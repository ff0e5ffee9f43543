"""Date the restarts of a server by the client sessions of its host.

A server in a restart loop is soon demoted to spare. It then has no Raft traffic, and is tried too rarely to show each
exit. But its application connects to the leader at every start.

Invariant: sessions count only once other evidence shows two outages, because another program may open them.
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
    from raft_dissect.values import Place

_TOLERANCE = 0.25
"""The intervals between the exits of one loop differ by at most this fraction."""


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
    gaps = list(_gaps(name, first.time_ns, last.time_ns, evidence))
    sessions = [(until, since) for (_, until), (since, _) in pairwise(gaps) if until]
    if not sessions or not all(_may_be_uptime(name, *session, evidence) for session in sessions):
        return []
    return [Episode(name, attempts("port refused"), since, since, until, "refused") for since, until in gaps]


def with_unseen_exits(known: Sequence[Episode], evidence: Evidence) -> list[Episode]:
    """Return a server's chronological outages, and those in which its sessions kept ending in the same rhythm."""
    found: list[Episode] = []
    for episode, following in zip_longest(known, known[1:]):
        found.append(episode)
        while len(found) > 1 and (unseen := _next_exit(found[-2], found[-1], following, evidence)):
            found.append(unseen)
    return found


def _next_exit(before: Episode, last: Episode, following: Episode | None, evidence: Evidence) -> Episode | None:
    name, period_ns = last.server, last.begun.time_ns - before.begun.time_ns
    due_ns, slack_ns = last.begun.time_ns + period_ns, round(_TOLERANCE * period_ns)
    if (
        last.ended is None
        or period_ns > thresholds.LOOP_NS
        or (following and following.begun.time_ns <= due_ns + slack_ns)
    ):
        return None
    gaps = _gaps(name, last.ended.time_ns + thresholds.TOGETHER_NS, due_ns + slack_ns, evidence)
    since, until = next(gaps, (last.ended, None))
    if until is None or since.time_ns < due_ns - slack_ns or until.time_ns > due_ns + period_ns:
        return None
    if (following and following.begun < until) or not _may_be_uptime(name, last.ended, since, evidence):
        return None
    return Episode(name, attempts("process closed"), since, since, until, "closed")


def _gaps(name: ServerName, first_ns: int, last_ns: int, evidence: Evidence) -> Iterator[tuple[Place, Place | None]]:
    """Yield the start and the end of each period in which a server's host had no connection with the cluster."""
    held = reduce(or_, (evidence.opened_from(host, "held") for host in evidence.hosts(name)), evidence.process(name))
    for since, until in held.gaps(first_ns, last_ns):
        if since and (not until or until.time_ns - since.time_ns > thresholds.IN_FLIGHT_NS):
            yield since, until


def _may_be_uptime(name: ServerName, first: Place, last: Place, evidence: Evidence) -> bool:
    is_long = last.time_ns - first.time_ns >= thresholds.TOGETHER_NS
    return is_long and not evidence.at_port(name, "refused").within(first.time_ns, last.time_ns)
