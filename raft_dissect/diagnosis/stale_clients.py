"""Clients that wait for a former leader, long after another server has replaced it."""

from __future__ import annotations

from itertools import starmap
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import STALE_NS, TOGETHER_NS, WRITING_NS
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import first_few, listed, seconds_between, server
from raft_dissect.util.units import SECOND_NS, duration
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.life_signs import LifeSigns
    from raft_dissect.values import Endpoint

_TCP_GIVES_UP_NS = 1000 * SECOND_NS
"""Linux retransmits for about 925 s by default, and then closes the connection without sending a packet.

This is an upper bound: LXD since 5.0 and Incus give up after 30 s. Their next statement to the leader shows that.
"""
_TIMEOUT_NS = 30 * SECOND_NS
"""The longest usual timeout. A shorter wait is unremarkable once it has ended, or while a hung server may respond."""


class _Request(NamedTuple):
    """A request that has no response, or got none for a long time."""

    client: Endpoint
    server: ServerName
    asked: Place
    ended: Place | None
    """The response, or the packet that closed the connection."""
    is_read: bool
    """False if the request is only inferred from the sizes of TLS records."""
    is_synthesized: bool = False


class _StaleWait(NamedTuple):
    """A request that waited for a missing server while `leader` was available."""

    request: _Request
    leader: Leadership
    until: Place | None
    """None if the client still waits."""
    is_open: bool
    """Whether the connection is known to have been open, because the capture would show a close by the client."""


def stale_clients(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report clients that wait or waited for one server, long after another had become the leader."""
    groups: dict[tuple[ServerName, bool], list[_StaleWait]] = {}
    for request in _requests(facts, evidence):
        if (wait := _stale_wait(request, facts, evidence)) and not _is_doubtful(wait, facts, evidence):
            groups.setdefault((request.server, wait.until is None), []).append(wait)
    for (name, is_ongoing), waits in groups.items():
        if any(wait.is_open or _would_show_reconnection(wait, evidence) for wait in waits):
            waits.sort(key=lambda wait: wait.request.asked)
            yield _still_stale(name, waits, facts, evidence) if is_ongoing else _was_stale(name, waits)


def _requests(facts: ClusterFacts, evidence: Evidence) -> Iterator[_Request]:
    """Yield the slow and the latest requests to the servers that were ever missing."""
    missing = {absence.server for absence in facts.absences}
    for name, clients in evidence.clients:
        for wait in clients.all_waits() if name in missing else ():
            stream, asked, _ = wait.request
            ended = wait.answered or wait.closed
            yield _Request(stream.source, name, asked, ended, is_read=True, is_synthesized=stream.synthesized)
    for name, connection, asked in evidence.encrypted_requests() if missing else ():
        if name in missing:
            ends = connection.served.timeline().first_from(asked.time_ns), connection.end and connection.end.place
            yield _Request(connection.client, name, asked, _earliest(*ends), is_read=False)


def _stale_wait(request: _Request, facts: ClusterFacts, evidence: Evidence) -> _StaleWait | None:
    """Apply one rule to current and past waits, so that a longer capture repeats what a shorter one reports.

    A client's FIN is visible only if the server's host still acknowledges segments. Otherwise, the client's next
    statement or a write is the only sign that it has given up.
    """
    last = request.ended or evidence.end
    absences = facts.absences_of(request.server, request.asked, last)
    if not absences or last.time_ns - request.asked.time_ns < STALE_NS:
        return None
    absence = max(absences, key=lambda found: found.begun)
    until = _earliest(request.ended, absence.ended)
    acting = facts.acting_leader((until or last).time_ns)
    leader = acting or next((found for found in reversed(facts.leaders) if found.last <= (until or last)), None)
    if leader is None or leader.leader == request.server:
        return None
    is_open = request.is_synthesized or absence.kind == "hung"
    until = until if is_open else _earliest(until, _reconnection(request.client.host, leader, evidence))
    if not (request.is_read and is_open) and (until or _write_ends_wait(request, leader, facts, evidence)):
        resumed = _writes(leader, facts, evidence).first_from(leader.first.time_ns + TOGETHER_NS * facts.estimated)
        if resumed is None and not (until and _has_committed(leader, facts)):
            return None  # nothing shows that the clients had anything to write
        until = _earliest(until, resumed)
    until = until if acting else _earliest(until, leader.last)  # without a leader, a client misses nothing by waiting
    until_ns = (until or last).time_ns
    least_ns = _TIMEOUT_NS if absence.kind == "hung" else STALE_NS
    is_long = until_ns - leader.first.time_ns >= STALE_NS and until_ns - request.asked.time_ns >= least_ns
    return _StaleWait(request, leader, until, is_open) if is_long else None


def _is_doubtful(wait: _StaleWait, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether the client may have given up unseen, or is part of a member that had a fault of its own."""
    request, until = wait.request, wait.until or evidence.end
    client = evidence.directory.on(request.client.host)
    if client != request.server and facts.absences_of(client, Place(until.time_ns - STALE_NS, 0), until):
        return True
    is_expired = not wait.is_open and until.time_ns - request.asked.time_ns >= _TCP_GIVES_UP_NS
    return is_expired or evidence.drops.within(request.asked.time_ns, until.time_ns) is not None


def _earliest(*places: Place | None) -> Place | None:
    return min(filter(None, places), default=None)


def _writes(leader: Leadership, facts: ClusterFacts, evidence: Evidence) -> LifeSigns:
    return evidence.sent_large(leader.leader) if facts.estimated else evidence.writes


def _has_committed(leader: Leadership, facts: ClusterFacts) -> bool:
    """Whether a leader has committed more than its barrier entry. A follower sees that, but not the clients' writes."""
    return facts.last_commit is not None and facts.last_commit.time_ns > leader.first.time_ns + TOGETHER_NS


def _is_written(leader: Leadership, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether the leader may have written recently. The barrier entry that starts its term does not count."""
    since_ns = max(evidence.end.time_ns - WRITING_NS, leader.first.time_ns + TOGETHER_NS)
    last = evidence.sent_large(leader.leader).last_until(evidence.end.time_ns) if facts.estimated else facts.last_write
    return last is not None and last.time_ns > since_ns


def _write_ends_wait(request: _Request, leader: Leadership, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a recent write may be the client's. Connections within the leader's host are rarely captured."""
    is_hidden = evidence.sees_tcp and request.client.host in evidence.hosts(leader.leader)
    return (is_hidden or not request.is_read) and _is_written(leader, facts, evidence)


def _reconnection(host: str, leader: Leadership, evidence: Evidence) -> Place | None:
    """Return when a host began to use a connection on which it has sent the leader a statement."""
    since_ns = leader.first.time_ns
    sessions = (session for name, clients in evidence.clients if name == leader.leader for session in clients.sessions)
    latest = [(session.observed, session.asked_ns) for session in sessions]
    latest += [(found, asked.time_ns) for name, found, asked in evidence.encrypted_requests() if name == leader.leader]
    used = (found for found, asked_ns in latest if found.client.host == host and asked_ns >= since_ns)
    return _earliest(*(connection.sent.timeline().first_from(since_ns) for connection in used))


def _would_show_reconnection(wait: _StaleWait, evidence: Evidence) -> bool:
    """Whether the capture has any connection from the client's host to the leader.

    A switch floods retransmissions addressed to a vanished host to all other hosts, so seeing them proves nothing.
    """
    clients = (client for client, name, _ in evidence.visits if name == wait.leader.leader)
    return any(wait.request.client.host in evidence.hosts(client) for client in clients)


def _was_stale(name: ServerName, waits: Sequence[_StaleWait]) -> Finding:
    ends = [(wait.request.asked, wait.until) for wait in waits if wait.until]
    clients = first_few([str(wait.request.client) for wait in waits])
    verb = "waited" if any(wait.request.is_read for wait in waits) else "seemed to wait"
    longest = max(starmap(seconds_between, ends))
    return Finding.of(
        severity="warning" if longest * SECOND_NS >= _TIMEOUT_NS else "note",
        kind="stale_clients",
        description=Description(
            f"client{'s' * (len(waits) > 1)} {clients} {verb} up to {duration(longest)} "
            f"for the former leader ({server(name)})"
        ),
        advice=Advice("give the clients' statements a timeout (`raft-dissect explain clients`)"),
        servers=(name,),
        evidence=(asked for asked, _ in ends),
        ended=max(until for _, until in ends),
    )


def _still_stale(name: ServerName, waits: Sequence[_StaleWait], facts: ClusterFacts, evidence: Evidence) -> Finding:
    stale, leader = [wait.request for wait in waits], waits[0].leader
    is_written = _is_written(leader, facts, evidence)
    clients = first_few([str(request.client) for request in stale])
    is_single, is_read = len(stale) == 1, any(request.is_read for request in stale)
    verb = ("waits" if is_single else "wait") if is_read else f"{'seems' if is_single else 'seem'} to wait"
    waited = duration(seconds_between(stale[0].asked, evidence.end))
    idle = "" if is_written else ", and nothing is being written"
    hosts = listed(sorted({request.client.host for request in stale})[:MAX_SEPARATE_FINDINGS])
    return Finding.of(
        severity="warning" if is_written else "problem",
        kind="stale_clients",
        description=Description(
            f"{'client' if is_single else 'clients'} {clients} still {verb} for the former leader "
            f"({server(name)}), after at least {waited} without a response",
            context=f"The leader is now {server(leader.leader)}{idle}.",
        ),
        advice=Advice(
            f"on {hosts}, close the connections to {server(name)} (`raft-dissect explain clients`)",
            "Do not restart a client that is also a voter: with a server missing, that can lose quorum.",
        ),
        servers=(name,),
        evidence=(request.asked for request in stale),
    )
