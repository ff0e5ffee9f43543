"""Detect pairs of members between which every TLS handshake is aborted.

Any program on a member's host may reject a self-signed certificate. Aborted handshakes therefore count only if no
handshake between the two hosts succeeds in the same period, and either both hosts abort or the server itself is
evidently affected.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.quorum import USUAL_VOTERS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Abort
    from raft_dissect.values import Place

_PROBE_NS = 35_000_000_000
"""The members of a working cluster connect to each other this often: go-dqlite adjusts roles every 30 s."""


class AbortedHandshake(NamedTuple):
    """One aborted handshake."""

    abort: Abort
    client: ServerName
    server: ServerName

    @property
    def by(self) -> ServerName:
        """The server that sent the TLS alert."""
        return self.client if self.abort.by_client else self.server

    @property
    def rejected(self) -> ServerName:
        """The server that received the TLS alert."""
        return self.server if self.abort.by_client else self.client


class HandshakeFailure(NamedTuple):
    """A period in which no TLS handshake between two servers succeeded."""

    ends: tuple[ServerName, ServerName]
    handshakes: Sequence[AbortedHandshake]
    """The aborted handshakes, in chronological order."""
    ended: Place | None
    """The first successful handshake after the aborted ones."""
    of_members: bool = False
    """Whether the handshakes evidently come from the servers, and not from another program on their hosts."""


def handshake_failures(facts: ClusterFacts, evidence: Evidence) -> list[HandshakeFailure]:
    """Return the latest period of aborted handshakes for each pair of hosts that includes a known server."""
    pairs: dict[frozenset[ServerName], list[AbortedHandshake]] = {}
    for client, server, route in evidence.visits if evidence.sees_aborts else ():
        aborts = (abort for abort in route.aborts if evidence.since_ns <= abort.place.time_ns <= evidence.end.time_ns)
        if client != server and route.aborts and server not in facts.strangers:
            pairs.setdefault(frozenset((client, server)), []).extend(
                AbortedHandshake(abort, client, server) for abort in aborts
            )
    found = (
        _latest(sorted(aborted, key=lambda handshake: handshake.abort.place), evidence)
        for aborted in pairs.values()
        if aborted
    )
    known = [failure for failure in found if failure is not None and any(map(facts.server, failure.ends))]
    return [failure._replace(of_members=_is_of_members(failure, facts, evidence)) for failure in known]


def _latest(aborted: Sequence[AbortedHandshake], evidence: Evidence) -> HandshakeFailure | None:
    last = aborted[-1]
    ends = last.client, last.server
    secured = evidence.at_port(last.server, "secured", last.client) | evidence.at_port(
        last.client, "secured", last.server
    )
    before = secured.last_until(last.abort.place.time_ns)
    streak = [handshake for handshake in aborted if before is None or handshake.abort.place > before]
    earlier = aborted[: len(aborted) - len(streak)]
    is_interleaved = before and earlier and before.time_ns - earlier[-1].abort.place.time_ns < _PROBE_NS
    if len(streak) < thresholds.MIN_REFUSALS or is_interleaved:
        return None
    return HandshakeFailure(ends, streak, secured.first_from(last.abort.place.time_ns + 1))


def _is_of_members(failure: HandshakeFailure, facts: ClusterFacts, evidence: Evidence) -> bool:
    clients = {handshake.client for handshake in failure.handshakes}
    if len(clients) > 1 or any(view.facts.is_joining and view.server in clients for view in facts.hosts):
        return True
    client, server = failure.ends
    if failure.ended is not None or exchange_raft(client, server, evidence):
        return False
    leader = recent_leader(facts, evidence)
    if leader is None and not facts.confirmed:
        return facts.server(client) is not None
    # A follower sees no other follower, but only members present a client certificate to it.
    is_presented = all(not found.abort.by_client and found.abort.has_certificate for found in failure.handshakes)
    if is_presented and len(facts.servers) < USUAL_VOTERS:
        return True
    voters = facts.rosters[-1].voters if facts.rosters else ()
    return client == leader or (server == leader and client in voters)


def exchange_raft(one: ServerName, other: ServerName, evidence: Evidence) -> bool:
    """Whether two servers have just sent Raft traffic to each other."""
    recently_ns = evidence.end.time_ns - evidence.timing.following_ns
    return all(evidence.raft_from(*ends).first_from(recently_ns) for ends in ((one, other), (other, one)))


def recent_leader(facts: ClusterFacts, evidence: Evidence) -> ServerName | None:
    """Return the leader of the highest term among those that are still sending."""
    recent = (
        found for found in facts.leaders if evidence.end.time_ns - found.last.time_ns <= evidence.timing.following_ns
    )
    leadership = max(recent, key=lambda found: (found.term, found.first), default=None)
    return None if leadership is None else leadership.leader


def outsider(found: Sequence[HandshakeFailure], facts: ClusterFacts, evidence: Evidence) -> ServerName | None:
    """Return the server that is part of every failing pair, if the other servers evidently trust each other."""
    counts = Counter(name for failure in found for name in failure.ends)
    common = [name for name, count in counts.items() if count == len(found)]
    trusted = [name for name in common if _is_trusted(name, found, facts, evidence)]
    suspects = [name for name in common if name not in trusted]
    # A capture at one server cannot show whether its peers trust each other.
    is_witnessed = trusted or any(_is_trusted(name, found, facts, evidence) for name in counts if name not in common)
    return suspects[0] if len(suspects) == 1 and is_witnessed else None


def _is_trusted(name: ServerName, found: Sequence[HandshakeFailure], facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server exchanges traffic with another member without any failed handshake."""
    failing_peers = {end for failure in found if name in failure.ends for end in failure.ends}
    others = (server.name for server in facts.servers if server.name not in failing_peers)
    return any(exchange_raft(name, other, evidence) for other in others)


def locked_out(facts: ClusterFacts, evidence: Evidence) -> Iterator[Episode]:
    """Yield the servers that cannot follow the leader, because their handshakes with the leader are aborted."""
    leader = recent_leader(facts, evidence)
    for failure in handshake_failures(facts, evidence) if leader is not None else ():
        is_lasting = failure.of_members and failure.ended is None
        if is_lasting and leader in failure.ends and not exchange_raft(*failure.ends, evidence):
            first = failure.handshakes[0].abort.place
            name = next(end for end in failure.ends if end != leader)
            yield Episode(name, attempts("process answered", "observer answered"), first, first, None, "handshake")
