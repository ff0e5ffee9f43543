"""Hosts that keep opening connections to a server, and neither use nor close them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import SAFE_RESTART, seconds_between, server
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Connections
    from raft_dissect.values import Place

_IDLE_NS = 3 * SECOND_NS
_MIN_LEAKED = 40
"""Minimum number of idle connections opened during the capture. A connection pool keeps fewer."""
_MIN_SECONDS = 5
"""Minimum number of distinct seconds in which the idle connections were opened. A pool opens them all at once."""
_TOO_MANY = 300
"""Number of idle connections that is always dangerous.

go-dqlite uses three file descriptors per connection, and the usual limit is 1024.
"""


def pileups(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each host that has a growing or very large number of idle connections to a server."""
    missing = facts.still_missing
    for client, name, route in evidence.visits:
        if len(route.open) < _MIN_LEAKED or facts.server(name) is None or not missing.isdisjoint((client, name)):
            continue
        opened, found = _idle(route, evidence)
        is_growing = len(opened) >= _MIN_LEAKED and len({p.time_ns // SECOND_NS for p in opened}) >= _MIN_SECONDS
        if is_growing or len(opened) + len(found) >= _TOO_MANY:
            yield _finding(next(iter(evidence.hosts(client))), name, opened if is_growing else (), [*found, *opened])


def _idle(route: Connections, evidence: Evidence) -> tuple[list[Place], list[Place]]:
    """Return the first packets of the idle connections: those opened during the capture, and the older ones."""
    idle_ns = evidence.end.time_ns - _IDLE_NS
    dropped = evidence.drops.last_until(evidence.end.time_ns)  # the capture may lack the end of older connections
    idle = [
        connection
        for connection in route.open
        if connection.is_established and max(connection.sent.last_ns, connection.served.last_ns) <= idle_ns
        if dropped is None or (connection.accepted is not None and connection.accepted > dropped)
    ]
    opened = [
        connection.accepted
        for connection in idle
        if connection.accepted is not None and connection.accepted.time_ns <= idle_ns
    ]
    return sorted(opened), [connection.found for connection in idle if connection.found is not None]


def _finding(host: str, name: ServerName, leaked: Sequence[Place], idle: Sequence[Place]) -> Finding:
    opened = ""
    if leaked:
        opened = f"{len(leaked):,} of them were opened within {duration(seconds_between(leaked[0], leaked[-1]))}."
    return Finding.of(
        severity="warning",
        kind="connection_pileup",
        description=Description(
            f"connections from {host} pile up at {server(name)}", f"{len(idle):,} are open and idle", opened
        ).followed_by("The server accepts no connections once it runs out of file descriptors."),
        advice=Advice(
            f"find the program that holds them with `ss -tnp` on {host}",
            f"A restart releases them, but the program may be a member. {SAFE_RESTART}",
        ),
        servers=(name,),
        evidence=sorted(idle),
    )
