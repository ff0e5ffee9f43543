"""Findings about failing client writes: a held lock, a storage error, or requests sent to the wrong server."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.writes import stalls_commits
from raft_dissect.cluster.thresholds import FAILING_NS, WRITING_NS
from raft_dissect.diagnosis.clients import quoted
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Finding
from raft_dissect.diagnosis.words import first_few, seconds_between, server, servers
from raft_dissect.observed.client_activity import QUIET_NS, may_be_equal
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.client_activity import FailureRun, Refusal, Request, ServerActivity
    from raft_dissect.values import Place

_MIN_FAILURES = 3
_NOTABLE_HOLD_NS = 100_000_000
"""A lock held for this long is reported as a note, even if it caused only one statement to fail."""

_CLOSE_IT = "Closing its connection rolls the transaction back, and needs no restart (`raft-dissect explain locks`)."
_DISK = Advice("check the disk of {names} with `df -h` and `dmesg`, and the size of the database")
_CORRUPT = Advice(
    "check the log of {names}",
    "Before any repair, back up the data directory of every member. Never restore a backup on one "
    "member alone, because the logs then diverge (`raft-dissect explain membership`).",
)
_ADVICE = {
    7: Advice(
        "check the free memory of {names}, and the size of the database, which dqlite keeps in memory by default"
    ),
    8: Advice(
        "check whether the file system of {names} is mounted read-only, and whether the client has set "
        "`PRAGMA query_only`"
    ),
    11: _CORRUPT,
    13: Advice("check the free space on {names} with `df -h`, and the database's `PRAGMA max_page_count`"),
    23: Advice("compare `fs.aio-nr` with `fs.aio-max-nr` on {names}", "Raft has reached a limit of the system."),
    26: _CORRUPT,
}
"""Advice, keyed by SQLite's primary result code. 23 is RAFT_TOOMANY, which dqlite passes on."""


def locked_databases(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report locks that blocked all writers for seconds. Ordinary contention is at most a note."""
    for name, clients in evidence.clients:
        runs = [run for run in clients.all_runs() if run.fault == "locked"]
        found = [finding for run in runs if (finding := _held_lock(facts, evidence, name, clients, run)) is not None]
        if not found or found[-1].ended is not None:
            found += _queued_writers(facts, evidence, name, clients)
        yield from found[-MAX_SEPARATE_FINDINGS:] or _contention(name, clients)


def _is_held(clients: ServerActivity, holder: Request | None) -> bool:
    return any(request == holder for _, request in clients.open_writes())


def _is_deposed(facts: ClusterFacts, name: ServerName, since: Place) -> bool:
    """Whether a server lost its leadership after the given packet, which rolls back its transactions."""
    changed = any(leader.first > since and leader.leader != name for leader in facts.leaders)
    return changed or any(gap.last > since for gap in facts.leaderless)


def _committing_ns(facts: ClusterFacts, name: ServerName, clients: ServerActivity, run: FailureRun) -> int:
    """Return for how much of a lock's time its holder was waiting for the server, rather than the reverse."""
    last_ns = run.latest.place.time_ns
    waits = [(stall.begun.time_ns, (stall.ended or stall.last).time_ns) for stall in facts.commit_stalls]
    behind = {pair.follower for pair in facts.replication if pair.leader == name and pair.behind}
    if name == facts.vantage:  # there, every response would show
        behind |= {found.name for found in facts.servers if found.last_seen is None}
    if not waits and facts.end is not None and stalls_commits(facts, name, behind, facts.end):
        # The entry that no quorum has stored may be older than the capture, and its writer still holds the lock.
        waits.append((facts.last_commit.time_ns if facts.last_commit else 0, last_ns))
    holders = (session for session, request in clients.open_writes() if request == run.latest.holder)
    waits += [(session.asked_ns, last_ns) for session in holders if session.is_waiting]
    return sum(max(min(until_ns, last_ns) - max(since_ns, last_ns - run.held_ns), 0) for since_ns, until_ns in waits)


def _held_lock(
    facts: ClusterFacts, evidence: Evidence, name: ServerName, clients: ServerActivity, run: FailureRun
) -> Finding | None:
    latest, holder, end = run.latest, run.latest.holder, evidence.end
    is_held = run.released is None and _is_held(clients, holder)
    if run.held_ns - _committing_ns(facts, name, clients, run) < FAILING_NS:
        return None
    commit = facts.last_commit
    is_written = holder is None and commit is not None and commit.time_ns > latest.place.time_ns - FAILING_NS
    if is_written and run.released is None:
        return None  # clients that the capture does not show are writing
    is_recent = run.released is None and holder is None and end.time_ns - latest.place.time_ns <= WRITING_NS
    may_be_held = (is_held or is_recent) and not _is_deposed(facts, name, latest.place)
    is_ongoing = may_be_held and not evidence.drops.first_from(latest.place.time_ns)  # a drop may hide the release
    failed = f'{counted(run.times, "statement")} failed with "database is locked"'
    if not run.succeeded:
        failed += ", and no write succeeded"
    since = min(run.first, holder.place) if holder is not None else run.first
    least = "at least " * (holder is None or may_be_held != is_ongoing)
    time = f"for {least}{duration(seconds_between(since, end if is_ongoing else latest.place))}"
    who, advice = (
        _unseen_holder(facts, evidence, name, run)
        if holder is None
        else _seen_holder(holder, latest, is_ongoing=may_be_held)
    )
    if may_be_held and not is_ongoing:
        advice = advice._replace(action=f"if writes still fail, {advice.action}")
    return Finding.of(
        severity="problem" if is_ongoing else "warning",
        kind="locked_database",
        description=Description(
            f"the write lock on {server(name)} {'has been' if is_ongoing else 'was'} held {time}", failed, context=who
        ),
        advice=advice,
        servers=(name,),
        evidence=(run.first, latest.place),
        ended=None if is_ongoing else run.released or latest.place,
    )


def _seen_holder(holder: Request, refusal: Refusal | None, *, is_ongoing: bool) -> tuple[str, Advice]:
    likely = "" if refusal is not None and refusal.is_same_database else "likely "
    client = holder.stream.source
    who = f"The {likely}holder is client {client}, whose transaction took the lock with {quoted(holder.body)}."
    return who, _end_holder(str(client)) if is_ongoing else Advice("keep write transactions short")


def _end_holder(client: str) -> Advice:
    return Advice(
        f"find the process of client {client} with `ss -tnp` on its host, and end its transaction",
        _CLOSE_IT,
    )


def _unseen_holder(facts: ClusterFacts, evidence: Evidence, name: ServerName, run: FailureRun) -> tuple[str, Advice]:
    """Describe the likely holder of a lock taken before the capture: a connection that has been idle since."""
    idle = _idle_clients(facts, evidence, name, run.latest.place)
    if len(idle) == 1:
        who = f"The likely holder is client {idle[0]}, which has been connected and idle since before the capture."
        return who, _end_holder(idle[0])
    advice = Advice(
        f"list the clients of {server(name)} with `ss -tnp`, and find the one with an open transaction",
        _CLOSE_IT,
    )
    if not idle:
        return "The capture does not show the holder.", advice
    candidates = first_few(idle)
    return f"The holder is likely among the clients that have been idle since before the capture: {candidates}.", advice


def _idle_clients(facts: ClusterFacts, evidence: Evidence, name: ServerName, until: Place) -> list[str]:
    """Return the clients that have sent nothing. Packets show only those with keepalives, and the host shows all."""
    processes = (view.facts.process for view in facts.hosts if view.server == name)
    seen = {str(connection.client) for route in evidence.routes(name) for connection in route.open}
    unseen = {caller for process in processes if process is not None for caller in process.callers} - seen
    return sorted({*map(str, evidence.idle_clients(name, until)), *unseen})


def _queued_writers(
    facts: ClusterFacts, evidence: Evidence, name: ServerName, clients: ServerActivity
) -> Iterator[Finding]:
    """Report writers that waited for the lock. With a busy timeout, dqlite queues them instead of refusing them."""
    before_ns = evidence.end.time_ns - FAILING_NS
    waiting = [s for s in clients.sessions if s.is_waiting and s.asked_ns <= before_ns and s.observed.end is None]
    if not waiting or evidence.raft_from(name).first_from(evidence.end.time_ns - FAILING_NS // 2) is None:
        return
    for session, holder in clients.open_writes():
        queued = [
            other.request()
            for other in waiting
            if other.asked_ns > holder.place.time_ns and may_be_equal(other.database, session.database)
        ]
        is_last_writer = clients.written.last_ns <= holder.place.time_ns
        if queued and not session.is_waiting and is_last_writer and not _is_deposed(facts, name, holder.place):
            who, advice = _seen_holder(holder, None, is_ongoing=True)
            yield Finding.of(
                severity="problem",
                kind="locked_database",
                description=Description(
                    f"the write lock on {server(name)} has been held for "
                    f"{duration(seconds_between(holder.place, evidence.end))}, with "
                    f"{counted(len(queued), 'statement')} waiting for it",
                    context=who,
                ),
                advice=advice,
                servers=(name,),
                evidence=(min(request.place for request in queued),),
            )
            return


def _contention(name: ServerName, clients: ServerActivity) -> Iterator[Finding]:
    times, refusal, last = clients.locked
    if refusal is None or (times < MAX_SEPARATE_FINDINGS and refusal.held_ns < _NOTABLE_HOLD_NS):
        return
    who = "The capture does not show who was writing."
    if refusal.holder is not None:
        client = f"{'' if refusal.is_same_database else 'probably '}by client {refusal.holder.stream.source}"
        who = f"The longest hold was {duration(refusal.held_ns / 1e9)}, {client}."
    yield Finding.of(
        severity="note",
        kind="locked_database",
        description=Description(
            f"{counted(times, 'statement')} found the database locked on {server(name)}, such as "
            f"{quoted(refusal.request.body)} from client {refusal.request.stream.source}",
            context=who,
        ),
        advice=Advice(
            "no action is needed if the clients retry", "`raft-dissect sql --top` shows who held the lock most often."
        ),
        servers=(name,),
        evidence=(refusal.request.place,),
        ended=last,
    )


def failing_writes(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Report writes that keep failing for a reason other than a lock or an application error."""
    runs = sorted(((run, name) for name, clients in evidence.clients for run in clients.all_runs()), key=_first)
    episodes: list[list[tuple[FailureRun, ServerName]]] = []
    for run, name in runs:
        if run.fault == "leadership" and _is_misdirected(facts, name, run):
            yield _failing(facts, evidence, [(run, name)])
        elif run.fault == "storage":  # a leader that cannot write steps down, so the errors move from server to server
            if not episodes or run.first.time_ns - _latest(episodes[-1]).place.time_ns > QUIET_NS:
                episodes.append([])
            episodes[-1].append((run, name))
    for episode in episodes[-MAX_SEPARATE_FINDINGS:]:
        span_ns = _latest(episode).place.time_ns - episode[0][0].first.time_ns
        if span_ns >= FAILING_NS and sum(run.times for run, _ in episode) >= _MIN_FAILURES:
            yield _failing(facts, evidence, episode)


def _first(item: tuple[FailureRun, ServerName]) -> Place:
    return item[0].first


def _latest(episode: Sequence[tuple[FailureRun, ServerName]]) -> Refusal:
    return max((run.latest for run, _ in episode), key=lambda refusal: refusal.place)


def _is_misdirected(facts: ClusterFacts, name: ServerName, run: FailureRun) -> bool:
    """Whether clients kept writing to a server long after another server was elected.

    The election itself explains the failures of earlier requests, however late their responses come, and each client's
    next write, which makes it look for the new leader.
    """
    leader = facts.acting_leader(run.latest.place.time_ns)
    if leader is None or leader.leader == name or max(map(run.hosts.count, run.hosts)) < _MIN_FAILURES or run.succeeded:
        return False
    return run.latest.request.place.time_ns - max(run.first, leader.first).time_ns >= FAILING_NS


def _failing(facts: ClusterFacts, evidence: Evidence, episode: Sequence[tuple[FailureRun, ServerName]]) -> Finding:
    from raft_dissect.clients.observed import failure_of  # imported lazily: start-up time

    first, latest = episode[0][0].first, _latest(episode)
    names = tuple(dict.fromkeys(name for _, name in episode))
    times, succeeded = sum(run.times for run, _ in episode), sum(run.succeeded for run, _ in episode)
    is_misdirected = episode[0][0].fault == "leadership"
    recovered = None if succeeded or is_misdirected else evidence.writes.first_from(latest.place.time_ns + 1)
    # Successes elsewhere, or between the failures, do not show that the fault is over: only a pause does.
    pause_ns = WRITING_NS if evidence.writes.first_from(latest.place.time_ns + 1) else QUIET_NS
    ended = recovered or (latest.place if evidence.end.time_ns - latest.place.time_ns > pause_ns else None)
    text = Description(
        f'writes {"kept" if ended else "keep"} failing on {servers(names)} with "{failure_of(latest).text}"',
        f"{counted(times, 'failure')} in {duration(seconds_between(first, latest.place))}"
        f"{f', while {succeeded:,} succeeded' if succeeded else ''}",
        context=f"The latest was {quoted(latest.request.body)} from client {latest.request.stream.source}.",
    )
    advice = _ADVICE.get(latest.code & 0xFF, _DISK).format(names=servers(names))
    leader = facts.acting_leader(latest.place.time_ns)
    if is_misdirected and leader is not None:
        advice = Advice(
            f"point client {latest.request.stream.source} at the leader ({server(leader.leader)})",
            "Closing its connection makes it reconnect, and needs no restart (`raft-dissect explain clients`).",
        )
    return Finding.of(
        severity="warning" if succeeded or is_misdirected else "problem",
        kind="writes_failing",
        description=text,
        advice=advice,
        servers=names,
        evidence=(first, latest.place),
        ended=ended,
    )
