"""The doubts that only a check of the hosts raises. Unlike a finished capture, it can watch until they are settled."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.facts import WriteDoubt
from raft_dissect.cluster.leadership.timeouts import DQLITE
from raft_dissect.cluster.network.loss_rates import LOSSY_SECONDS, loss_rate, retransmitted
from raft_dissect.cluster.state.hosts import is_sending, voters_of
from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.cluster.state.recurrence import Period, recurring
from raft_dissect.cluster.state.writes import current_commit_stalls, current_slow_stores, is_recent, network_seconds
from raft_dissect.cluster.timing import timing
from raft_dissect.observed.client_activity import EXECUTING, LONG_NS
from raft_dissect.observed.slow_writes import SLOW_NS
from raft_dissect.util.addresses import split
from raft_dissect.util.percentiles import median
from raft_dissect.values.host import HEARTBEAT_ROUND_SECONDS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.network.evidence import Evidence

_CONFLICTS = (5, 19)
"""SQLITE_BUSY and SQLITE_CONSTRAINT. Applications such as kine use them for optimistic locking."""
_MANY_CONFLICTS = 10
_MIN_FAILURES = 3
_BUSY_PERCENT = 25
_SLOW_SNAPSHOT_MS = 2000
_SNAPSHOT_SHARE = 0.05
"""Snapshots are frequent if writing them takes this fraction of the time."""


def with_host_doubts(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Add a `write_doubt` if an inspected follower is slow, writes stall or do not take place, or links are lossy.

    Also set `long_waits`, which outlast the doubt that they have raised.
    """
    if facts.current_leader is None:
        return facts
    leader = facts.current_leader.leader
    own = _of_follower(facts, evidence, leader, facts.hosts[0].server) if len(facts.hosts) == 1 else None
    missed = (_of_host(facts, evidence, view, leader) for view in facts.hosts)
    queues, stalls = _queues(leader, facts, evidence), _stalls(leader, facts, evidence)
    # Slow writes hold their locks for longer, so contention is the least specific sign.
    known = facts.write_doubt if facts.write_doubt and facts.write_doubt.kind != "contended" else None
    starved = (WriteDoubt("starved", 0.0, view.server) for view in facts.hosts if view.is_starved)
    doubts = (
        own,
        queues,
        known,
        _errors(leader, evidence),
        *(_seemingly_failing(facts, view, leader) for view in facts.hosts),
        *missed,
        _losses(facts, evidence, leader),
        stalls,
        *(_slow_snapshots(view, facts, evidence) for view in facts.hosts),
        *starved,
        _pauses(leader, facts, evidence),
        _released(leader, evidence),
        facts.write_doubt,
        _silences(facts.current_leader, facts, evidence),
        _single_wait(facts.current_leader, facts, evidence),
        *(_busy(view, evidence) for view in facts.hosts),
    )
    since_ns = facts.current_leader.first.time_ns
    waits = (last - first for first, last in _statement_waits(leader, evidence) if first >= since_ns)
    long_waits = tuple(wait_ns / 1e9 for wait_ns in waits if wait_ns >= LONG_NS)
    return facts._replace(write_doubt=next(filter(None, doubts), None), long_waits=long_waits)


def _single_wait(leadership: Leadership, facts: ClusterFacts, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if one statement was slow moments ago, or is becoming slow. It may belong to a periodic job."""
    own = (wait for wait in _statement_waits(leadership.leader, evidence) if wait[0] >= leadership.first.time_ns)
    seconds = _longest_seconds(wait for wait in own if is_recent(wait[1], evidence.end.time_ns))
    is_slow = seconds - network_seconds(leadership.leader, facts, evidence) >= SLOW_NS / 1e9
    return WriteDoubt("waited", seconds) if is_slow else None


def _statement_waits(leader: ServerName, evidence: Evidence) -> list[Period]:
    """Return the long waits for a leader's statements, unless the capture may have dropped the response.

    Even at the leader, a connection that is older than the check is readable only after a whole statement.
    """
    waits = (wait for name, clients in evidence.clients if name == leader for wait in clients.all_waits())
    ends = ((wait.request.place, wait.answered or wait.closed or evidence.end) for wait in waits if wait.is_execution)
    periods = [(first.time_ns, last.time_ns) for first, last in ends]
    periods += evidence.encrypted_waits(leader) if evidence.vantage == leader else ()
    return [period for period in sorted(periods) if not evidence.drops.within(*period)]


def _busy(view: HostView, evidence: Evidence) -> WriteDoubt | None:
    """Prolong the watch of a busy sole voter. Without heartbeats, a slow statement shows only if its request does."""
    watched_ns, load = evidence.end.time_ns - view.first.time_ns, view.facts.process and view.facts.process.load
    if load is None or load.running_percent < _BUSY_PERCENT or watched_ns >= thresholds.STABLE_NS:
        return None
    return WriteDoubt("busy", watched_ns / 1e9) if view.is_sole_voter else None


def _slow_snapshots(view: HostView, facts: ClusterFacts, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt about a voter's slow and frequent snapshots, until one has been watched that stalled nothing."""
    times = view.facts.process and view.facts.process.snapshots
    if times is None or view.server not in voters_of(facts) or times.age_ms > 2 * times.interval_ms:
        return None
    if times.write_ms < max(_SLOW_SNAPSHOT_MS, _SNAPSHOT_SHARE * times.interval_ms):
        return None
    begun_ns = view.place.time_ns - times.age_ms * 1_000_000
    stalls = [stall for _, clients in evidence.clients for stall in clients.stalls]
    stalls += [(stall.begun.time_ns, stall.last.time_ns) for stall in facts.commit_stalls]
    stalls += [(run.first.time_ns, run.last.time_ns) for run in facts.slow_stores]
    has_stalled = any(last > begun_ns and last - first >= LONG_NS for first, last in stalls)
    is_cleared = begun_ns >= view.first.time_ns and not has_stalled
    return None if is_cleared else WriteDoubt("snapshots", times.write_ms / 1000, view.server)


def _errors(leader: ServerName, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if statements keep failing, as after a failed migration, or on reading a corrupt page."""
    for clients in (clients for name, clients in evidence.clients if name == leader):
        recent = [(time_ns, code) for time_ns, code in clients.errors if is_recent(time_ns, evidence.end.time_ns)]
        is_total = len(recent) >= _MANY_CONFLICTS and clients.written.last_ns < recent[0][0]
        times = [time_ns for time_ns, code in recent if is_total or code & 0xFF not in _CONFLICTS]
        if times and times[-1] - times[0] >= LONG_NS:
            return WriteDoubt("errors", (times[-1] - times[0]) / 1e9)
    return None


def _seemingly_failing(facts: ClusterFacts, view: HostView, leader: ServerName) -> WriteDoubt | None:
    """Return a doubt if a member's encrypted statements keep getting what may be failures, and no commit is seen."""
    since_ns = facts.last_commit.time_ns if facts.last_commit else 0
    times = [time_ns for time_ns in view.seemingly_failing_ns if time_ns > since_ns]
    is_lasting = len(times) >= _MIN_FAILURES and times[-1] - times[0] >= LONG_NS
    return (
        WriteDoubt("seemingly_failing", (times[-1] - times[0]) / 1e9) if is_lasting and view.server != leader else None
    )


def _released(leader: ServerName, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if a lock has only just stopped making writes fail. Its holder may be a periodic job."""
    runs = (run for name, clients in evidence.clients if name == leader for run in clients.runs)
    recent = (run for run in runs if run.released and is_recent(run.released.time_ns, evidence.end.time_ns))
    longest_ns = max((run.held_ns for run in recent), default=0)
    return WriteDoubt("released", longest_ns / 1e9) if longest_ns >= thresholds.FAILING_NS else None


def _stalls(leader: ServerName, facts: ClusterFacts, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if separate writes or a commit have stalled recently, even though the latest ones were fast."""
    least_ns = SLOW_NS + network_seconds(leader, facts, evidence) * 1e9
    stalls = [stall for name, clients in evidence.clients if name == leader for stall in clients.stalls]
    # A paused leader reads a request late, so only TCP shows the whole wait.
    delays = (*stalls, *_statement_waits(leader, evidence))
    episodes = recurring(((first, last) for first, last in delays if last - first >= least_ns + LONG_NS), facts)
    longest = _longest_repeated(stalls, least_ns, evidence) or _longest_seconds(episodes)
    if longest:
        return WriteDoubt("stalling", longest)
    commits = current_commit_stalls(facts)
    longest = max(((stall.last.time_ns - stall.begun.time_ns) / 1e9 for stall in commits), default=0)
    return WriteDoubt("slow", longest) if longest else None


def _queues(leader: ServerName, facts: ClusterFacts, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if statements keep waiting, although the writes that complete are fast."""
    if current_commit_stalls(facts):
        return None
    for clients in (clients for name, clients in evidence.clients if name == leader):
        waits = ((wait.request.place, wait.answered or wait.closed or evidence.end) for wait in clients.all_waits())
        longest = _longest_repeated(((first.time_ns, last.time_ns) for first, last in waits), LONG_NS, evidence)
        if longest and clients.latencies and median(clients.latencies) < SLOW_NS:
            return WriteDoubt("queueing", longest)
    return None


def _longest_repeated(waits: Iterable[Period], least_ns: float, evidence: Evidence) -> float:
    """Return the seconds of the longest recent wait; 0 if one stall, which delays all requests, explains them all."""
    end_ns = evidence.end.time_ns
    recent = [(first, last) for first, last in waits if last - first >= least_ns and is_recent(last, end_ns)]
    return _longest_seconds(recent) if recent and recent[-1][0] >= recent[0][1] else 0.0


def _longest_seconds(periods: Iterable[Period]) -> float:
    return max((last - first for first, last in periods), default=0) / 1e9


def _pauses(leader: ServerName, facts: ClusterFacts, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if the current leader's heartbeats have just paused, or keep pausing.

    A starved leader looks like one with slow timers, but LXD and Incus are assumed to use the default ones. Slow timers
    are measured before their intervals can pass for recurring pauses.
    """
    exited = {absence.server for absence in facts.absences if absence.evidence == "exited"}
    if facts.current_leader is None or any(
        view.was_paused or view.recent_counts.carrier_losses or view.server in exited for view in facts.hosts
    ):
        return None  # the host's own fault delays the heartbeats, and is the more specific doubt
    is_lxd = any(view.facts.has_default_timers for view in facts.hosts)
    # The leader skips a heartbeat after sending entries, so two intervals are normal. Load also hides slow timers.
    slowest = timing(DQLITE if is_lxd else facts.election_timeout_bounds[1] or facts.election_timeout_seconds)
    least_ns = 3 * max(timing(DQLITE).heartbeat_ns, slowest.heartbeat_ns)
    end_ns = evidence.end.time_ns
    since_ns = max(facts.current_leader.first.time_ns, end_ns - thresholds.RECURRING_NS)
    gaps = evidence.raft_from(leader).gaps(since_ns, end_ns)
    periods = ((since.time_ns, until.time_ns) for since, until in gaps if since and until)
    pauses = [pause for pause in periods if pause[1] - pause[0] >= least_ns and not evidence.drops.within(*pause)]
    is_timed = is_lxd or facts.election_timeout_bounds[1]
    latest = [pause for pause in pauses if is_timed and end_ns - pause[1] < thresholds.STABLE_NS]
    # A follower sees the same pauses if its own link or process keeps failing.
    seconds = _longest_seconds(latest or (recurring(pauses, facts) if facts.vantage == leader else ()))
    return WriteDoubt("paused", seconds) if seconds else None


def _silences(leadership: Leadership, facts: ClusterFacts, evidence: Evidence) -> WriteDoubt | None:
    """Return a doubt if a voter has just left its leader without any response for a second, or keeps doing so.

    A short check shows only one of a series of pauses, each of which is too brief for a finding.
    """
    heard = (name for name in voters_of(facts) if facts.last_seen(name) and name not in facts.still_missing)
    doubts = []
    for name in (name for name in heard if facts.vantage == leadership.leader != name):
        silences = [*_unanswered_periods(name, leadership, facts, evidence)]
        episodes = recurring(silences, facts)
        latest = (silence for silence in silences if evidence.end.time_ns - silence[1] < thresholds.STABLE_NS)
        if seconds := _longest_seconds(episodes or latest):
            doubts.append(WriteDoubt("silent", seconds, name, is_repeated=bool(episodes)))
    if len(doubts) > 1:
        return WriteDoubt("unheard", max(doubt.seconds for doubt in doubts))
    return doubts[0] if doubts else None


def _unanswered_periods(
    name: ServerName, leadership: Leadership, facts: ClusterFacts, evidence: Evidence
) -> Iterator[Period]:
    """Yield the gaps in a follower's messages during which a request of its leader waited for a second or longer."""
    leader, end_ns = leadership.leader, evidence.end.time_ns
    since_ns = max(leadership.first.time_ns, end_ns - thresholds.RECURRING_NS)
    least_ns = LONG_NS + network_seconds(leader, facts, evidence) * 1e9
    for since, until in evidence.raft_from(name, leader).gaps(since_ns, end_ns):
        silence = max(since or leadership.first, leadership.first).time_ns, (until or evidence.end).time_ns
        asked = evidence.raft_from(leader, name).first_from(silence[0] + facts.timing.heartbeat_ns)
        if asked and silence[1] - asked.time_ns >= least_ns and not evidence.drops.within(*silence):
            yield silence


def _losses(facts: ClusterFacts, evidence: Evidence, leader: ServerName) -> WriteDoubt | None:
    """Return a doubt if one link, or all together, lose segments so often that a longer watch may prove packet loss.

    At the leader, it names a follower if no other link has retransmissions.
    """
    end_ns = evidence.end.time_ns
    recent = range(end_ns - thresholds.STABLE_NS, end_ns)
    routes = (route for _, listener, route in evidence.contacts if listener not in facts.strangers)
    losses = [loss for route in routes for loss in route.losses if loss.place.time_ns in recent]
    # An outage causes retransmissions too, and those to a stand-by delay no commit.
    vital = {*voters_of(facts), facts.vantage} - {absence.server for absence in facts.absences}
    paths = [path for path in facts.paths if {path.sender, path.receiver} <= vital]
    places = [loss.place for loss in losses] if loss_rate(losses, LOSSY_SECONDS) else retransmitted(paths, recent)
    # One idle link has few segments to lose, so all its retransmissions count while they go on.
    by_link = (retransmitted([path], range(end_ns)) for path in paths)
    on_one_link = next((found for found in by_link if found and end_ns - max(found).time_ns < thresholds.RECENT_NS), [])
    if not (places := places or on_one_link):
        return None
    ends = {end for path in paths if path.retransmissions for end in path[:2]} - {leader}
    follower = ends.pop() if on_one_link and len(ends) == 1 and facts.vantage == leader else None
    return WriteDoubt("loss", (end_ns - min(places).time_ns) / 1e9, follower)


def _of_follower(
    facts: ClusterFacts, evidence: Evidence, leader: ServerName, name: ServerName | None
) -> WriteDoubt | None:
    """Judge a follower by its own writes, because it cannot see whether the others are faster."""
    if name is not None and (run := current_slow_stores(facts).get(name)) is not None:
        is_lagging = any(doubt.server == name and doubt.is_repeated for doubt in filter(None, [facts.write_doubt]))
        return None if is_lagging else WriteDoubt("slow", run.mean_seconds, name, run.is_repeated)
    end_ns = evidence.end.time_ns
    for pair in facts.replication:
        since_ns = pair.behind_since_ns if (pair.leader, pair.follower) == (leader, name) else None
        if since_ns is not None and end_ns - since_ns >= LONG_NS and not evidence.drops.within(since_ns, end_ns):
            return WriteDoubt("unanswered", (end_ns - since_ns) / 1e9, name)
    return None


def _of_host(facts: ClusterFacts, evidence: Evidence, view: HostView, leader: ServerName) -> WriteDoubt | None:
    if view.slow_appends_ms:
        return WriteDoubt("slow", view.slow_appends_ms[-1] / 1000, None if view.server == leader else view.server)
    idle_seconds = view.facts.log_idle_seconds
    if idle_seconds is not None:  # LXD or Incus
        is_replica = view.server is not None and is_sending(facts, view.server) and not view.is_spare
        is_written = facts.last_write is not None and facts.last_write >= view.first
        is_idle = is_replica and idle_seconds > HEARTBEAT_ROUND_SECONDS and not is_written
        if is_idle:
            return WriteDoubt("idle", idle_seconds)
        overdue = view.facts.heartbeat_overdue_seconds  # only the leader's clock is comparable
        return WriteDoubt("stale", overdue) if overdue and view.server == leader else None
    name = _without_client(facts, evidence, view, leader) if view.server == leader else None
    return None if name is None else WriteDoubt("no_client", (evidence.end.time_ns - view.first.time_ns) / 1e9, name)


def _without_client(facts: ClusterFacts, evidence: Evidence, view: HostView, leader: ServerName) -> ServerName | None:
    """Return the only voter whose application does not use the database, if it has no connection but that of Raft."""
    sessions = (session for name, clients in evidence.clients if name == leader for session in clients.sessions)
    active = {session.stream.source.host for session in sessions if session.type in EXECUTING or session.prepared}
    voters = voters_of(facts)
    passive = [name for name in voters if active.isdisjoint(evidence.hosts(name))]
    if len(voters) < USUAL_VOTERS or len(passive) != 1 or not is_sending(facts, passive[0]):
        return None
    callers = () if view.facts.process is None else view.facts.process.callers
    own = sum(split(caller)[0] in evidence.hosts(passive[0]) for caller in callers)
    if passive[0] == leader:  # it may connect to itself unseen, unless it is still waiting for a silent member
        return leader if not own and view.unacknowledging else None
    return passive[0] if own == 1 else None
