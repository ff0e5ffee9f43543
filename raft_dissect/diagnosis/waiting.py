"""Statements that block the leader, so that it sends no heartbeats."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import TOGETHER_NS
from raft_dissect.diagnosis.clients import quoted
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import seconds_between, server
from raft_dissect.observed.activity import PAUSE_NS
from raft_dissect.util.units import duration
from raft_dissect.wire.releases import DQLITE

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.clients.sql import Sql
    from raft_dissect.cluster.facts import ClusterFacts, Leaderless, LeaderUnknown, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.client_activity import Wait
    from raft_dissect.values import Place

_QUEUED_NS = 100_000_000
"""A request may wait this long in a socket or a proxy before the leader starts to execute it."""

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
