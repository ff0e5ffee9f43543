"""Detect the addresses that accept a member's connections, but start no session on them.

A proxy without a backend, a middlebox that filters TLS, and another program at the port all do that. So does a healthy
server if only one end uses TLS. No alert is sent, unlike in `handshakes.py`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.handshakes import exchange_raft, recent_leader
from raft_dissect.cluster.thresholds import BLOCKED_NS, ROLES_NS, TOGETHER_NS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place


class Dismissal(NamedTuple):
    """A period in which every connection from one member to another was accepted, and served no handshake."""

    client: ServerName
    server: ServerName
    first: Place
    last: Place
    ended: Place | None
    """The next handshake or refusal; `last` if the client has stopped trying."""
    is_foreign: bool
    """Whether the address responded to TLS in another protocol."""


def dismissals(facts: ClusterFacts, evidence: Evidence) -> list[Dismissal]:
    """Return the periods that last longer than a server's start or stop, for each direction between two members."""
    contacts = evidence.contacts if evidence.sees_dismissals else ()
    pairs = dict.fromkeys(ends[:2] for ends in contacts if all(map(facts.server, ends[:2])))
    return [found for client, server in pairs for found in _between(client, server, evidence)]


def _between(client: ServerName, server: ServerName, evidence: Evidence) -> Iterator[Dismissal]:
    foreign = evidence.at_port(server, "foreign", client)
    failed = evidence.at_port(server, "dismissed", client) | foreign
    otherwise = evidence.at_port(server, "greeted", client) | evidence.at_port(server, "refused", client)
    first = failed.first_from(evidence.since_ns)
    while first is not None:
        ended = otherwise.first_from(first.time_ns + 1)
        until_ns = (ended or evidence.end).time_ns
        last = failed.last_until(until_ns) or first
        # Each exit of a server can end one connection in this way.
        if last.time_ns - first.time_ns >= BLOCKED_NS and failed.within(first.time_ns + 1, last.time_ns - 1):
            is_given_up = until_ns - last.time_ns > ROLES_NS + TOGETHER_NS
            is_foreign = foreign.within(first.time_ns, until_ns) is not None
            yield Dismissal(client, server, first, last, last if is_given_up else ended, is_foreign)
        first = ended and failed.first_from(until_ns + 1)


def suspect(found: Dismissal, others: Sequence[Dismissal], facts: ClusterFacts, evidence: Evidence) -> ServerName:
    """Return the end to check first: the server, unless the client has more trouble with the other members."""
    leader = recent_leader(facts, evidence)

    def trouble(end: ServerName) -> tuple[bool, int]:
        is_working = end == leader or any(exchange_raft(end, known.name, evidence) for known in facts.servers)
        return not is_working, len({name for other in others if end in other[:2] for name in other[:2]})

    return max(found.server, found.client, key=trouble)


def turned_away(facts: ClusterFacts, evidence: Evidence) -> Iterator[Episode]:
    """Yield the servers that cannot follow the leader, because its connections to them serve no handshake."""
    for client, server, first, _, ended, _ in dismissals(facts, evidence):
        if not ended and client == recent_leader(facts, evidence) and not exchange_raft(client, server, evidence):
            yield Episode(server, attempts("observer answered"), first, first, None, "handshake")
