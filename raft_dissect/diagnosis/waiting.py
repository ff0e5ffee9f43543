"""Requests without a response: a statement that blocks the leader, and clients that wait for a former leader."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.thresholds import STALE_NS, TOGETHER_NS, WRITING_NS
from raft_dissect.diagnosis.clients import quoted
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import first_few, listed, seconds_between, server
from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.util.units import SECOND_NS, duration
from raft_dissect.wire.releases import DQLITE

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.clients.sql import Sql
    from raft_dissect.cluster.facts import ClusterFacts, Leaderless, Leadership, LeaderUnknown, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.client_activity import Wait
    from raft_dissect.values import Endpoint, Place

_QUEUED_NS = 100_000_000
"""A request may wait this long in a socket or a proxy before the leader starts to execute it."""
_TCP_GIVES_UP_NS = 1000 * SECOND_NS
"""Linux retransmits for about 925 s by default, and then closes the connection without sending a packet.

This is an upper bound: LXD since 5.0 and Incus give up after 30 s. Their next statement to the leader shows that.
"""
_HUNG_STALE_NS = 30 * SECOND_NS
"""A hung server may still respond, so its clients are given more time before they count as stale."""

_ALWAYS_QUICK = frozenset(("BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"))
_SPEED_UP = Advice(
    "add an index for this statement or split it, or report it to the application's developers",
    "cowsql, and dqlite before v1.18.3, send no heartbeats while they execute a statement.",
)
_CHECK_RELEASE = Advice(
    "check the leader's dqlite version, which the capture does not show",
    "Before v1.18.3, a statement stops the heartbeats, so add an index for this one or split it. "
    "Later releases execute statements on worker threads, so check the leader's disk and memory "
    "instead.",
)


def blocking_statements(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report statements that blocked the leader's heartbeats, in releases that do both on one thread."""
    gaps: list[Leaderless | LeaderUnknown] = [*facts.leaderless, *facts.leader_unknown]
    for name, clients in evidence.clients:
        stalls = [gap for gap in gaps if (led := facts.leader_at(gap.first)) is not None and led.leader == name]
        waits = clients.all_waits() if stalls else []
        found = (_blocking(facts, evidence, name, gap, waits) for gap in sorted(stalls, key=lambda gap: gap.first))
        yield from [finding for finding in found if finding is not None][-MAX_SEPARATE_FINDINGS:]


def _blocking(
    facts: ClusterFacts, evidence: Evidence, name: ServerName, gap: Leaderless | LeaderUnknown, waits: Sequence[Wait]
) -> Finding | None:
    silent_ns = gap.first.time_ns
    resumed = evidence.raft_from(name).first_from(silent_ns + TOGETHER_NS)
    until_ns = silent_ns + min(facts.timing.hung_ns, 2 * round(facts.election_timeout_seconds * 1e9)) - _QUEUED_NS
    if (resumed or evidence.end).time_ns < until_ns or not _is_stall(facts, name, gap, resumed, until_ns):
        return None
    front = [wait for wait in waits if _spans(wait, silent_ns, until_ns)]
    is_running = _is_running(evidence, name, silent_ns + PAUSE_NS + TOGETHER_NS // 4, resumed, front)
    shares_thread = _shares_thread(facts, name)
    if not (is_running if shares_thread is None else shares_thread):
        return None  # a statement on a worker thread is also slow when the whole process is paused
    if (wait := _first_suspect(front, gap.first, is_running=is_running)) is None:
        return None
    ended = wait.answered or resumed or (gap.last if _is_out_of_sight(facts, name, gap, wait) else None)
    if ended is not None and ended <= wait.request.place:
        return None
    return _blocked(name, wait, ended, evidence.end, is_running=is_running, is_release_known=bool(shares_thread))


def _is_stall(
    facts: ClusterFacts, name: ServerName, gap: Leaderless | LeaderUnknown, resumed: Place | None, until_ns: int
) -> bool:
    """Whether a leader fell silent without a transfer, an exit or a network fault up to `until_ns`."""
    if gap.last < (facts.end or gap.last) and gap.seconds < facts.election_timeout_seconds / 2:
        return False  # only a leadership transfer replaces a leader this quickly
    # A leader that is being shut down stops sending before its process exits.
    last = max(resumed or gap.last, gap.last, gap.first._replace(time_ns=until_ns))
    return all(absence.kind in ("hung", "unresponsive") for absence in facts.absences_of(name, gap.first, last))


def _spans(wait: Wait, silent_ns: int, until_ns: int) -> bool:
    """Whether a request arrived before the next heartbeat was due, and the stalled leader did not answer it."""
    is_timely = -_QUEUED_NS <= wait.request.place.time_ns - silent_ns <= PAUSE_NS
    return is_timely and (wait.answered is None or wait.answered.time_ns >= until_ns)


def _first_suspect(waits: Sequence[Wait], silent: Place, *, is_running: bool) -> Wait | None:
    """Return the statement at the front of the queue. One without a response may never have reached a paused leader."""
    first = next((wait.request.place for wait in waits if wait.request.place > silent), silent)
    front = (wait for wait in waits if wait.request.place.time_ns <= first.time_ns + _QUEUED_NS)
    received = (wait for wait in front if is_running or wait.answered)
    return next((wait for wait in received if _can_block(wait, is_running=is_running)), None)


def _is_out_of_sight(facts: ClusterFacts, name: ServerName, gap: Leaderless | LeaderUnknown, wait: Wait) -> bool:
    """Whether the end of a statement may never show, as in a capture on another server after the client gave up."""
    outages = facts.absences_of(name, gap.first, gap.last)
    return all(absence.ended for absence in outages) if outages else wait.closed is not None


def _shares_thread(facts: ClusterFacts, name: ServerName) -> bool | None:
    """Whether a server executes statements on the thread that sends heartbeats; None if its release is ambiguous.

    dqlite has used worker threads since v1.18.3, whose wire format is that of v1.16.3. cowsql has none.
    Heartbeats look alike in many releases, so a leader is assumed to run the same release as all of its followers.
    """
    releases = {known.name: known.releases for known in facts.servers if known.releases}
    own = releases.pop(name, DQLITE)
    if own.startswith(f"{DQLITE} after "):
        return False
    are_followers_older = bool(releases) and not any(DQLITE in each for each in releases.values())
    return True if DQLITE not in own or are_followers_older else None


def _is_running(
    evidence: Evidence, name: ServerName, since_ns: int, resumed: Place | None, waits: Sequence[Wait]
) -> bool:
    """Whether other threads of a stalled server kept working, which rules out a paused process."""
    until = min([resumed or evidence.end, *(wait.answered for wait in waits if wait.answered is not None)])
    activity = evidence.at_port(name, "served")
    if not evidence.sees_tcp and evidence.vantage == name:  # a request is recorded when the process reads it
        activity |= evidence.at_port(name, "sent")
    return activity.within(since_ns, until.time_ns - TOGETHER_NS // 2) is not None


def _can_block(wait: Wait, *, is_running: bool) -> bool:
    """Whether a statement can have blocked the leader.

    If a statement is usually fast, a paused process is the more likely explanation for the stall.
    """
    from raft_dissect.clients.observed import sql_of  # imported lazily: start-up time

    sql = sql_of(wait.request.body)
    if not wait.is_execution:
        return False
    if sql is None:
        return is_running and wait.request.body not in wait.quick
    return _may_scan(sql) and (is_running or sql not in map(sql_of, wait.quick))


def _may_scan(sql: Sql) -> bool:
    """Whether a statement can read many rows."""
    verbs = {words[0] for words in sql.statements} - _ALWAYS_QUICK
    words = sql.normal.upper().split()
    is_trivial = verbs <= {"INSERT", "REPLACE", "SELECT", "VALUES", "CREATE"} and "INDEX" not in words
    return "FROM" in words or not is_trivial


def _blocked(
    name: ServerName, wait: Wait, ended: Place | None, end: Place, *, is_running: bool, is_release_known: bool
) -> Finding:
    request, likely = wait.request, "" if is_running and is_release_known else "probably "
    took = duration(seconds_between(request.place, ended or end))
    blocked = f"{likely}blocked" if ended else f"has {likely}been blocking"
    return Finding.of(
        severity="problem",
        kind="blocking_statement",
        description=Description(
            f"a statement from client {request.stream.source} {blocked} the leader ({server(name)}) for {took}, "
            "so that it sent no heartbeats",
            quoted(request.body),
        ),
        advice=_SPEED_UP if is_release_known else _CHECK_RELEASE,
        servers=(name,),
        evidence=(place for place in (request.place, wait.answered) if place is not None),
        ended=ended,
    )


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
