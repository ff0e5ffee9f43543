"""How writes are going: the last successful one, their latency, and whether the latest ones give cause for doubt."""

from __future__ import annotations

from itertools import chain
from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import SlowStores, WriteDoubt
from raft_dissect.cluster.replication.facts import lags_without_requests
from raft_dissect.cluster.state.backlogs import unproven_lag_seconds
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.cluster.state.observable import is_blind
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.observed.client_activity import EXECUTING, LONG_NS
from raft_dissect.observed.slow_writes import SLOW_NS
from raft_dissect.util.percentiles import median
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, CommitStall, ReplicationFact, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.replication.progress import Progress
    from raft_dissect.observed.client_activity import ServerActivity
    from raft_dissect.observed.slow_writes import SlowRun
    from raft_dissect.tls.estimates.links import EncryptedLink
    from raft_dissect.util.percentiles import Spread

_MIN_SAMPLES = 10
_FEW_SAMPLES = 3
_JITTER_SECONDS = 0.1
"""Well above the 40 ms of a delayed ACK."""
_CONTENDED = 15
"""So many lock failures are more than the retries of the clients that one transaction delays."""
_REPEATED = 4
"""So many slow statements out of twice as many are more than the clients that one stall usually delays."""


def with_writes(facts: ClusterFacts, evidence: Evidence, progresses: Sequence[Progress]) -> ClusterFacts:
    """Return the facts with the last commit and write, their latencies and stalls, and `write_doubt`."""
    commit_ns = max((progress.log.first_sent_ns(progress.log.commit_index) for progress in progresses), default=0)
    commit = Place(min(commit_ns, evidence.end.time_ns), 0) if commit_ns else None
    stores: list[SlowStores] = []
    for progress in progresses:
        if progress.slow is not None:
            pair = progress.leader.resolved.name, progress.follower.resolved.name
            stores += _slow_stores(*pair, progress.slow.runs, facts, evidence)
    facts = facts._replace(last_commit=commit, slow_stores=tuple(stores))
    facts = facts._replace(commit_stalls=_commit_stalls(facts, evidence, progresses))
    return with_client_writes(facts, evidence, progresses)


def with_client_writes(facts: ClusterFacts, evidence: Evidence, progresses: Sequence[Progress] = ()) -> ClusterFacts:
    """The part of `with_writes` that also applies to an only voter, which has clients but no followers."""
    write = max(filter(None, (facts.last_commit, evidence.writes.last_until(evidence.end.time_ns))), default=None)
    runs = (run for _, server in evidence.clients for run in server.failing.values() if run.span_ns >= LONG_NS)
    if write is not None and any(run.latest.place.time_ns - write.time_ns >= LONG_NS for run in runs):
        write = None
    samples: dict[ServerName, list[int]] = {}
    for name, server in evidence.clients:
        samples.setdefault(name, []).extend(server.latencies)
    latencies = tuple((name, median(found) / 1e9) for name, found in samples.items() if len(found) >= _MIN_SAMPLES)
    facts = facts._replace(last_write=write, client_latencies=latencies)
    blind_spots = chain(_recent_drops(evidence), _truncations(evidence, progresses))
    doubts = chain(_doubts(facts, evidence), _lags(facts, evidence, progresses), blind_spots)
    return facts._replace(write_doubt=next(doubts, None))


def _commit_stalls(facts: ClusterFacts, evidence: Evidence, progresses: Sequence[Progress]) -> tuple[CommitStall, ...]:
    """Return the stalls in chronological order. One continues only as long as heartbeats show it."""
    logs = dict.fromkeys(progress.log for progress in progresses)
    stalls = (stall for log in logs if log.stalls for stall in log.stalls.facts(log))
    recent_ns = evidence.end.time_ns - facts.timing.following_ns
    return tuple(
        stall._replace(ended=stall.ended or stall.last) if stall.last.time_ns < recent_ns else stall
        for stall in sorted(stalls, key=lambda stall: stall.begun)
        if stall.last.time_ns >= evidence.since_ns
    )


def _lags(facts: ClusterFacts, evidence: Evidence, progresses: Sequence[Progress]) -> Iterator[WriteDoubt]:
    """Yield the responding followers that may have a backlog, which a few more seconds would show."""
    end, behind = evidence.end, (pair for pair in facts.replication if pair.behind and pair.responded)
    pairs = [
        (pair.leader, pair.follower, unproven_lag_seconds(pair.lag, end) or _waited(pair, facts)) for pair in behind
    ]
    unread = lags_without_requests(progresses, end)
    pairs += [(leader, follower, unproven_lag_seconds(lags, end)) for leader, follower, lags in unread]
    slow = {name for name, run in current_slow_stores(facts).items() if run.is_repeated}  # named as slow instead
    for leader, follower, seconds in pairs:
        is_current = facts.current_leader is not None and facts.current_leader.leader == leader and follower not in slow
        if is_current and is_sending(facts, follower) and seconds:
            yield WriteDoubt("behind", seconds, follower, is_repeated=seconds * 1e9 >= thresholds.FAILING_NS)


def _waited(pair: ReplicationFact, facts: ClusterFacts) -> float | None:
    """Return the seconds for which a follower has lacked an entry, if it is overdue. A few large ones take long."""
    waited_ns = 0 if pair.behind_since_ns is None else pair.last.time_ns - pair.behind_since_ns
    return waited_ns / 1e9 if waited_ns >= facts.timing.following_ns else None


def with_estimated_writes(
    facts: ClusterFacts, evidence: Evidence, links: Iterable[EncryptedLink], uneven_seconds: float
) -> ClusterFacts:
    """Return the facts of an encrypted cluster with `slow_stores` and `write_doubt`.

    `uneven_seconds` is how long the traffic has suggested a backlog that is not proven yet.
    """
    stores: list[SlowStores] = []
    for link in links:
        # A dropped response looks like a late one, because TLS records do not show which request they answer.
        if runs := [run for run in link.slow.runs if not evidence.drops.within(run.first_ns, run.last_ns)]:
            pair = link.sender, link.receiver.host
            stores += _slow_stores(*pair, runs, facts, evidence)
    facts = facts._replace(slow_stores=tuple(stores))
    uneven = [WriteDoubt("uneven", uneven_seconds)] if uneven_seconds else []
    return facts._replace(write_doubt=next(chain(_doubts(facts, evidence), uneven, _recent_drops(evidence)), None))


def network_seconds(leader: ServerName, facts: ClusterFacts, evidence: Evidence) -> float:
    """Return how much the network may add to a leader's write."""
    followers = (pair.follower for pair in facts.replication if pair.leader == leader)
    return max((_round_trip(leader, name, facts, evidence) for name in followers), default=0)


def current_slow_stores(facts: ClusterFacts) -> dict[ServerName, SlowStores]:
    """Return the runs of slow writes that include the current leader's latest entries, by follower."""
    leader, end = facts.current_leader, facts.end
    if leader is None or end is None:
        return {}
    runs = (run for run in facts.slow_stores if run.leader == leader.leader and not run.is_over)
    return {run.follower: run for run in runs if still_stands(run.last.time_ns, end.time_ns)}


def current_commit_stalls(facts: ClusterFacts) -> list[CommitStall]:
    """Return the current leader's recent stalls. While no commit has been faster since, earlier ones count too."""
    leader, end = facts.current_leader, facts.end
    stalls = [stall for stall in facts.commit_stalls if leader and stall.leader == leader.leader]
    if not stalls or end is None:
        return []
    counts = is_recent if facts.last_commit and facts.last_commit > stalls[-1].last else still_stands
    return [stall for stall in stalls if counts(stall.last.time_ns, end.time_ns)]


def stalls_commits(facts: ClusterFacts, leader: ServerName, followers: Collection[ServerName], at: Place) -> bool:
    """Whether a leader cannot commit without at least one of these followers, as far as the capture shows."""
    members = quorum(facts, at)
    slow = [name for name in members.voters if name in followers and name != leader]
    missing = [absence for absence in members.missing if absence.server != leader]
    return members.shows_all and len(members.voters) - len(missing) - len(slow) < members.needed and bool(slow)


def _round_trip(leader: ServerName, follower: ServerName, facts: ClusterFacts, evidence: Evidence) -> float:
    """Return the seconds that the network may add to a response: TCP's round trip, or else the fastest response.

    Each direction is measured from the capture point. The response may have to wait for the ACK of its predecessor.
    """
    measured, back = evidence.round_trips(leader, follower), evidence.round_trips(follower, leader)
    if measured is not None and measured.samples >= _MIN_SAMPLES:
        return measured.p95 + (back.p95 if back is not None and back.samples >= _MIN_SAMPLES else 0.0)
    pairs = (pair for pair in facts.replication if (pair.leader, pair.follower) == (leader, follower))
    fastest = next((pair.ack_seconds.min for pair in pairs if pair.ack_seconds), measured.min if measured else 0.0)
    # Under load there are no heartbeats, so even the fastest response has waited for the disk.
    return min(fastest, measured.max + back.max) if measured and back else fastest


def is_queueing(facts: ClusterFacts, leader: ServerName, follower: ServerName) -> bool:
    """Whether segments between two servers may wait in queues. One that never drains shows as a steady delay.

    The slower a path is, the fewer samples it yields.
    """
    if any({view.server, peer} == {leader, follower} for view in facts.hosts for peer, _ in view.slow_peers):
        return True
    spreads = (path.round_trip_seconds for path in facts.paths if {path.sender, path.receiver} == {leader, follower})
    measured = (found for found in spreads if found and found.samples >= _FEW_SAMPLES)
    return any(each.p95 - each.min >= _JITTER_SECONDS or each.min >= thresholds.QUEUED_SECONDS for each in measured)


def least_round_trip(measured: Spread | None) -> float:
    """Return the shortest round-trip time in seconds; 0 if there are so few samples that one stall may explain it."""
    return measured.min if measured is not None and measured.samples >= _FEW_SAMPLES else 0.0


def _distant(leader: ServerName, evidence: Evidence) -> dict[ServerName, float]:
    """Return the round-trip seconds of the followers for which the network alone makes a write slow.

    The limit is 0.31 s, and grows with the timers of a cluster that is set up for a slow network.
    """
    followers = {link.receiver for link in evidence.links(leader) if link.sender == leader}
    seconds = {
        name: sum(least_round_trip(evidence.round_trips(*ends)) for ends in ((leader, name), (name, leader)))
        for name in followers
    }
    return {name: least for name, least in seconds.items() if least * 1e9 >= evidence.timing.pause_ns / 4}


def _slow_stores(
    leader: ServerName, follower: ServerName, runs: Iterable[SlowRun], facts: ClusterFacts, evidence: Evidence
) -> Iterator[SlowStores]:
    """Yield the runs that the round-trip time does not explain."""
    round_trip = _round_trip(leader, follower, facts, evidence)
    routes = (*evidence.routes(follower, leader), *evidence.routes(leader, follower))
    for run in runs:
        lost = sum(run.first_ns <= loss.place.time_ns <= run.last_ns for route in routes for loss in route.losses)
        mean = run.total_ns / run.writes / 1e9 - round_trip
        if mean >= SLOW_NS / 1e9:
            yield SlowStores(
                leader=leader,
                follower=follower,
                first=Place(run.first_ns, 0),
                last=Place(run.last_ns, 0),
                is_over=run.is_over,
                writes=run.writes,
                mean_seconds=mean,
                is_repeated=run.is_repeated,
                is_lossy=2 * lost > run.writes,  # a retransmission timeout also delays the writes behind it
                sustained=None if run.sustained_ns is None else Place(run.sustained_ns, 0),
            )


def _doubts(facts: ClusterFacts, evidence: Evidence) -> Iterator[WriteDoubt]:
    """Yield the signs of trouble with the current leader's latest writes, most serious first."""
    if facts.current_leader is None:
        return
    leader, end_ns = facts.current_leader.leader, evidence.end.time_ns
    activities = [clients for name, clients in evidence.clients if name == leader]
    slow = list(_slow(leader, activities, facts, evidence))
    is_repeated = any(doubt.is_repeated for doubt in slow)  # while one slow write lasts, others wait or fail
    for clients in activities:
        yield from (doubt._replace(is_repeated=is_repeated) for doubt in _failing(clients, facts, end_ns))
    waits = {pair.follower: pair.behind_since_ns for pair in facts.replication if pair.leader == leader}
    waiting = {name: since_ns for name, since_ns in waits.items() if since_ns is not None}
    asked = [min(waiting.values())] if waiting and stalls_commits(facts, leader, waiting, evidence.end) else []
    asked += [since_ns for clients in activities for since_ns in _unanswered(clients)]
    asked += [stall.begun.time_ns for stall in facts.commit_stalls if stall.ended is None]
    for since_ns in sorted((*asked, *_unanswered_in_tls(leader, evidence))):
        if end_ns - since_ns >= LONG_NS and not evidence.drops.within(since_ns, end_ns):
            yield WriteDoubt("unanswered", (end_ns - since_ns) / 1e9, is_repeated=is_repeated)
    yield from slow
    if (distant := _distant(leader, evidence)) and stalls_commits(facts, leader, distant, evidence.end):
        yield WriteDoubt("distant", min(distant.values()))
    yield from (WriteDoubt("contended", 0.0) for clients in activities if _is_contended(clients, end_ns))
    for since_ns in sorted(waiting.values()):
        if evidence.drops.within(since_ns, end_ns):
            yield WriteDoubt("dropped", (end_ns - since_ns) / 1e9)


def _is_contended(clients: ServerActivity, end_ns: int) -> bool:
    """Whether a third of the writes have failed on the lock, and still do, although it keeps changing hands."""
    times, _, last = clients.locked
    brief = times - sum(run.times for run in clients.runs if run.fault == "locked")
    is_current = last is not None and end_ns - last.time_ns < thresholds.FAILING_NS
    return is_current and brief >= max(_CONTENDED, clients.writes / 2)


def _recent_drops(evidence: Evidence) -> Iterator[WriteDoubt]:
    """Yield a doubt if the capture dropped packets, or a file ended, so recently that a fault may not show yet."""
    if is_blind(evidence):
        yield WriteDoubt("incomplete", evidence.timing.hung_ns / 1e9)
    end_ns = evidence.end.time_ns  # with slow timers, the servers that only an ended file shows still seem to follow
    if ended := evidence.file_ends.within(end_ns - evidence.timing.following_ns, end_ns - thresholds.UNANSWERED_NS):
        yield WriteDoubt("file_ended", (end_ns - ended.time_ns) / 1e9)


def _truncations(evidence: Evidence, progresses: Sequence[Progress]) -> Iterator[WriteDoubt]:
    """Yield a doubt if a short snaplen has recently cut off the fields that match responses to their requests."""
    if any(progress.cut_ns and is_recent(progress.cut_ns, evidence.end.time_ns) for progress in progresses):
        yield WriteDoubt("truncated", 0.0)


def _slow(
    leader: ServerName, activities: Iterable[ServerActivity], facts: ClusterFacts, evidence: Evidence
) -> Iterator[WriteDoubt]:
    """Yield a doubt if the latest write was slow, as the followers or the clients show it."""
    end_ns = evidence.end.time_ns
    slow = current_slow_stores(facts)
    if slow and stalls_commits(facts, leader, slow, evidence.end):
        is_repeated = any(run.is_repeated for run in slow.values())
        yield WriteDoubt("slow", min(run.mean_seconds for run in slow.values()), is_repeated=is_repeated)
    for clients in (clients for clients in activities if still_stands(clients.written.last_ns, end_ns)):
        latest = [*clients.latencies][-2 * _REPEATED :]
        if max(latest, default=0) < SLOW_NS:
            continue
        least_ns = SLOW_NS + network_seconds(leader, facts, evidence) * 1e9
        slow_ns = [latency for latency in latest if latency >= least_ns]
        is_repeated = len(slow_ns) >= _REPEATED or (min(latest[-2:]) >= least_ns and _are_apart(clients.stalls))
        if latest[-1] >= least_ns / (2 if is_repeated else 1):  # a slow disk's latency varies
            yield WriteDoubt("slow", slow_ns[-1] / 1e9, is_repeated=is_repeated)


def _are_apart(stalls: Sequence[tuple[int, int]]) -> bool:
    """Whether the last two slow writes had seconds between them, so that no single stall explains both."""
    return len(stalls) > 1 and stalls[-1][0] - stalls[-2][1] >= thresholds.FAILING_NS


def still_stands(time_ns: int, end_ns: int) -> bool:
    """Whether a slow write at `time_ns`, after which there was no other, still describes the cluster at `end_ns`."""
    return end_ns - time_ns <= thresholds.LAST_WRITE_NS


def is_recent(time_ns: int, end_ns: int) -> bool:
    """Whether a write at `time_ns` still describes the cluster at `end_ns`."""
    return end_ns - time_ns <= thresholds.WRITING_NS


def _failing(clients: ServerActivity, facts: ClusterFacts, end_ns: int) -> Iterator[WriteDoubt]:
    """Yield the recent failures. Lock contention is normal as long as writes succeed in between."""
    written_ns = max(clients.written.last_ns, facts.last_commit.time_ns if facts.last_commit else 0)
    for run in clients.failing.values():
        latest_ns = run.latest.place.time_ns
        is_unresolved = written_ns < latest_ns and end_ns - written_ns >= LONG_NS and is_recent(latest_ns, end_ns)
        holder = run.latest.holder
        is_released = holder is not None and all(request != holder for _, request in clients.open_writes())
        if (is_unresolved and not is_released) or (
            run.fault == "storage" and end_ns - latest_ns <= thresholds.FAILING_NS
        ):
            is_held = run.fault == "locked" and holder is not None and not any(_unanswered(clients))
            yield WriteDoubt("locked" if is_held else "failing", (end_ns - run.first.time_ns) / 1e9)


def _unanswered(clients: ServerActivity) -> Iterator[int]:
    """Yield the times of the statements that are still waiting for a response on an open connection."""
    for session in clients.sessions:
        if session.is_waiting and session.type in EXECUTING and session.observed.end is None:
            yield session.asked_ns


def _unanswered_in_tls(leader: ServerName, evidence: Evidence) -> Iterator[int]:
    """Yield the times of the encrypted statements that wait for the leader. A follower's own are never readable.

    The request that opens a Raft connection has the same record sizes, and gets no response either.
    """
    for name, connection, asked in evidence.encrypted_requests():
        if name != leader or connection.end or connection.is_over or connection.served.last_ns >= asked.time_ns:
            continue
        is_opening = connection.accepted is not None and asked.time_ns - connection.accepted.time_ns < LONG_NS
        is_last = connection.sent.last_ns - asked.time_ns <= thresholds.IN_FLIGHT_NS
        if connection.is_acknowledged and is_last and not is_opening:
            yield asked.time_ns
