"""Clients that wait for a former leader, long after another server has replaced it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import STALE_NS, TOGETHER_NS, WRITING_NS
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import first_few, listed, seconds_between, server
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.client_activity import Wait
    from raft_dissect.values import Endpoint, Place

_TCP_GIVES_UP_NS = 1000 * SECOND_NS
"""Linux retransmits for about 925 s by default, and then closes the connection without sending a packet.

This is an upper bound: LXD since 5.0 and Incus give up after 30 s. Their next statement to the leader shows that.
"""
_HUNG_STALE_NS = 30 * SECOND_NS
"""A hung server may still respond, so its clients are given more time before they count as stale."""


class _Waiting(NamedTuple):
    """A connection whose latest request has no response."""

    client: Endpoint
    asked: Place
    is_read: bool
    """False if the request is only inferred from the sizes of TLS records."""
    is_open: bool
    """Whether the connection is known to be open, because a close by the client would be visible in the capture."""


def stale_clients(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report clients that wait or waited for one server, long after another had become the leader."""
    yield from _still_waiting(facts, evidence)
    for name, clients in evidence.clients:
        past = [(end, wait) for wait in clients.all_waits() if (end := _stale_until(name, wait, facts, evidence))]
        if past:
            yield _was_stale(name, [wait for _, wait in past], max(end for end, _ in past))


def _stale_until(name: ServerName, wait: Wait, facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the end of a long wait for a former leader; None if the client may have given up earlier."""
    asked, ended = wait.request.place, wait.answered or wait.closed
    if ended is None or ended.time_ns - asked.time_ns < _HUNG_STALE_NS:
        return None
    leader, absences = facts.acting_leader(ended.time_ns), facts.absences_of(name, asked, ended)
    if not absences or leader is None or leader.leader == name or ended.time_ns - leader.first.time_ns < STALE_NS:
        return None
    stream = wait.request.stream
    client = evidence.directory.on(stream.source.host)
    if facts.absences_of(client, asked, ended) or evidence.drops.within(asked.time_ns, ended.time_ns):
        return None
    resumed = evidence.writes.first_from(leader.first.time_ns)
    is_open = stream.synthesized or all(absence.kind == "hung" for absence in absences)
    return ended if is_open or (resumed is not None and resumed >= ended) else None


def _was_stale(name: ServerName, waits: Sequence[Wait], ended: Place) -> Finding:
    clients = first_few([str(wait.request.stream.source) for wait in waits])
    longest = max(seconds_between(wait.request.place, wait.answered or wait.closed or ended) for wait in waits)
    return Finding.of(
        severity="warning",
        kind="stale_clients",
        description=Description(
            f"client{'s' * (len(waits) > 1)} {clients} waited up to {duration(longest)} for the former leader "
            f"({server(name)})"
        ),
        advice=Advice("give the clients' statements a timeout (`raft-dissect explain clients`)"),
        servers=(name,),
        evidence=(wait.request.place for wait in waits),
        ended=ended,
    )


def _still_waiting(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    end = evidence.end
    leader = facts.acting_leader(end.time_ns)
    if leader is None or end.time_ns - leader.first.time_ns < STALE_NS:
        return
    by_server: dict[ServerName, list[_Waiting]] = {}
    for name, waiting in _unanswered(facts, evidence):
        if evidence.directory.on(waiting.client.host) in facts.still_missing - {name}:
            continue  # the client is part of a member that has a fault of its own
        if evidence.drops.first_from(waiting.asked.time_ns):
            continue  # it may have given up
        age_ns = end.time_ns - waiting.asked.time_ns
        least_ns = _HUNG_STALE_NS if name in _hung(facts) else STALE_NS
        if name != leader.leader and age_ns >= least_ns and (waiting.is_open or age_ns < _TCP_GIVES_UP_NS):
            by_server.setdefault(name, []).append(waiting)
    if not by_server:
        return
    is_written = _is_written(facts, evidence, leader)
    active = _active_hosts(evidence, leader)
    if is_written and evidence.sees_tcp:
        active |= set(evidence.hosts(leader.leader))  # connections within a host are rarely captured
    for name, found in by_server.items():
        stale = [waiting for waiting in found if waiting.is_open or waiting.client.host not in active]
        is_shown = any(waiting.is_open or _would_show(waiting.client.host, leader, evidence) for waiting in stale)
        if is_shown and (not is_written or any(waiting.is_read for waiting in stale)):
            yield _stale(name, sorted(stale, key=lambda waiting: waiting.asked), leader, end, is_written=is_written)


def _would_show(host: str, leader: Leadership, evidence: Evidence) -> bool:
    """Whether the capture would show that a host's clients have reconnected to the leader.

    A switch floods retransmissions addressed to a vanished host to all other hosts, so seeing them proves nothing.
    """
    routes = (
        route for client, name, route in evidence.visits if name == leader.leader and host in evidence.hosts(client)
    )
    return next(routes, None) is not None


def _hung(facts: ClusterFacts) -> set[ServerName]:
    return {absence.server for absence in facts.absences if absence.ended is None and absence.kind == "hung"}


def _unanswered(facts: ClusterFacts, evidence: Evidence) -> Iterator[tuple[ServerName, _Waiting]]:
    """Yield the connections that are waiting for a response from a missing server.

    A client's FIN is visible only if the server's host still acknowledges segments.
    """
    hung = _hung(facts)
    missing = facts.still_missing
    for name, clients in evidence.clients:
        for session in clients.sessions:
            if session.is_waiting and session.observed.end is None and name in missing:
                is_open = session.observed.is_synthesized or name in hung
                yield name, _Waiting(session.stream.source, session.request().place, is_read=True, is_open=is_open)
    for name, connection, asked in evidence.encrypted_requests():
        if name in missing and connection.end is None and connection.served.last_ns < asked.time_ns:
            yield name, _Waiting(connection.client, asked, is_read=False, is_open=name in hung)


def _is_written(facts: ClusterFacts, evidence: Evidence, leader: Leadership) -> bool:
    """Whether the leader may have written recently. The barrier entry that starts its term does not count."""
    since_ns = max(evidence.end.time_ns - WRITING_NS, leader.first.time_ns + TOGETHER_NS)
    if facts.estimated:
        return evidence.sent_large_ns(leader.leader) > since_ns
    return facts.last_write is not None and facts.last_write.time_ns > since_ns


def _active_hosts(evidence: Evidence, leader: Leadership) -> set[str]:
    """Return the hosts that have sent the leader a statement, so that their clients may have reconnected."""
    since_ns = leader.first.time_ns
    sessions = (session for name, clients in evidence.clients if name == leader.leader for session in clients.sessions)
    hosts = {session.stream.source.host for session in sessions if session.asked_ns >= since_ns}
    encrypted = evidence.encrypted_requests()
    return hosts | {c.client.host for name, c, asked in encrypted if name == leader.leader and asked > leader.first}


def _stale(name: ServerName, stale: Sequence[_Waiting], leader: Leadership, end: Place, *, is_written: bool) -> Finding:
    clients = first_few([str(waiting.client) for waiting in stale])
    is_single, is_read = len(stale) == 1, any(waiting.is_read for waiting in stale)
    verb = ("waits" if is_single else "wait") if is_read else f"{'seems' if is_single else 'seem'} to wait"
    idle = "" if is_written else ", and nothing is being written"
    hosts = listed(sorted({waiting.client.host for waiting in stale})[:MAX_SEPARATE_FINDINGS])
    return Finding.of(
        severity="warning" if is_written else "problem",
        kind="stale_clients",
        description=Description(
            f"{'client' if is_single else 'clients'} {clients} still {verb} for the former leader "
            f"({server(name)}), after at least {duration(seconds_between(stale[0].asked, end))} without a response",
            context=f"The leader is now {server(leader.leader)}{idle}.",
        ),
        advice=Advice(
            f"on {hosts}, close the connections to {server(name)} (`raft-dissect explain clients`)",
            "Do not restart a client that is also a voter: with a server missing, that can lose quorum.",
        ),
        servers=(name,),
        evidence=(waiting.asked for waiting in stale),
    )
