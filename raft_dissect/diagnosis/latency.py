"""Findings about write latency: the leader's disk, the followers' disks, or the network between them.

Only measured latencies are used, not the upper bound of the commit latency, which is often just the heartbeat interval.
Acknowledgements are also late on an overloaded host, after packet loss or an outage, and while a follower catches up. A
warning therefore needs a large, sustained effect that nothing else in the capture explains.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.state.backlogs import worked_off_backlog
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.state.writes import is_queueing, stalls_commits
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import seconds_between, server, servers
from raft_dissect.observed.slow_writes import SUSTAINED_NS
from raft_dissect.util.percentiles import Spread, median
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, PathFact, ReplicationFact, ServerName, SlowStores
    from raft_dissect.diagnosis.findings import Severity
    from raft_dissect.values import Place

    _Paths = Mapping[tuple[ServerName, ServerName], PathFact]

_DISTANT_SECONDS = 0.02
"""Minimum round-trip time for a note."""
_NOTABLE_SECONDS = 0.05
"""Minimum median latency for a note."""
_SLOW_SECONDS = 0.1
"""Median latency that counts as slow if even the fastest write took `_NOTABLE_SECONDS`.

The condition excludes contention, under which some writes stay fast.
"""
_VERY_SLOW_SECONDS = 0.3
"""Median latency that counts as slow even if some writes were fast."""
_SLOW_TIMES = 3.0
"""A follower is slow if its median latency is this many times that of the other followers."""
_MIN_SAMPLES = 20
_LOSS_RATE = 0.02
"""Minimum fraction of retransmitted segments that can explain late acknowledgements."""
_OUTAGE_SHARE = 0.1
"""Minimum fraction of the time spent missing or catching up that can explain late acknowledgements."""
_NO_TIME = Spread(0, 0.0, 0.0, 0.0, 0.0, 0.0)
_CONGESTED = "The round-trip time is high or varies widely, as on a saturated link."
_NO_ROUND_TRIPS = "This capture has no round-trip times, so it cannot separate disk from network latency."


class _Follower(NamedTuple):
    """How long a leader waits for one follower to acknowledge new entries, in seconds."""

    pair: ReplicationFact
    seconds: float
    """The median latency."""
    fastest: float
    p95: float
    """The 95th percentile over all requests, including heartbeats."""
    round_trip: Spread | None
    """The round-trip time; None if the capture has no TCP ACKs, as when it was recorded from system calls alone."""
    is_disturbed: bool
    """Whether packet loss, an outage or a catch-up delayed some of the follower's acknowledgements."""
    congestion: str

    @property
    def doubt(self) -> str:
        """Why the network is a suspect besides the disk; empty if it is none."""
        return _NO_ROUND_TRIPS if self.round_trip is None and not self.is_always_slow else self.congestion

    @property
    def name(self) -> ServerName:
        return self.pair.follower

    @property
    def network(self) -> Spread:
        """The part of the latency that is measured network round-trip time."""
        return self.round_trip or _NO_TIME

    @property
    def own(self) -> float:
        """The median latency without the network round-trip time."""
        return self.seconds - self.network.min

    @property
    def is_always_slow(self) -> bool:
        """Whether the follower itself delayed every write.

        If the round-trip time is unknown, the follower's fastest response serves as its upper bound.
        """
        network = self.round_trip or self.pair.ack_seconds or _NO_TIME
        return self.fastest - network.min >= _NOTABLE_SECONDS

    @property
    def is_reliable(self) -> bool:
        """Whether the median reflects the follower's own performance rather than a temporary disturbance."""
        return self.is_always_slow or not self.is_disturbed

    @property
    def is_slow(self) -> bool:
        """Whether the latency warrants more than a note. Without round-trip times, packet loss cannot be ruled out."""
        if self.is_always_slow:
            return self.own >= _SLOW_SECONDS
        return self.round_trip is not None and self.seconds - self.network.p95 >= _VERY_SLOW_SECONDS


def slow_writes(facts: ClusterFacts) -> Iterator[Finding]:
    """Report what delays each leader's writes, and followers that are slower than the others.

    The median over the whole capture comes first, because it can also separate the leader's disk from the network. A
    run of slow writes covers short captures, recent slowdowns and encrypted traffic.
    """
    usual = list(_from_medians(facts))
    named = {name for finding in usual if finding.severity != "note" for name in _slow_servers(finding)}
    runs = [finding for finding in _from_runs(facts) if named.isdisjoint(_slow_servers(finding))]
    named = {name for finding in runs for name in _slow_servers(finding)}
    yield from (finding for finding in usual if finding.severity != "note" or named.isdisjoint(_slow_servers(finding)))
    yield from runs


def _slow_servers(finding: Finding) -> tuple[ServerName, ...]:
    """Return the servers of a finding without the leader, which comes last."""
    return finding.servers[:-1] or finding.servers


def _from_runs(facts: ClusterFacts) -> Iterator[Finding]:
    """Report each follower's latest run of slow writes; in one finding where such runs held up the commits."""
    latest = {
        run.follower: run for run in sorted(facts.slow_stores, key=attrgetter("last")) if _is_sustained(facts, run)
    }
    left = sorted(latest.values(), key=attrgetter("last"), reverse=True)
    while left:
        runs = [run for run in left if run.leader == left[0].leader and run.last >= left[0].first]
        left = [run for run in left if run not in runs]
        if stalls_commits(facts, runs[0].leader, [run.follower for run in runs], runs[0].last):
            yield _slow_commits(sorted(runs, key=lambda run: str(run.follower)), facts)
        else:
            yield from (_slow_run(run, facts) for run in runs)


def _is_sustained(facts: ClusterFacts, run: SlowStores) -> bool:
    """Whether a run had become long before any outage, packet loss or catch-up could explain it."""
    if run.is_lossy or run.sustained is None:
        return False
    pair = {run.leader, run.follower}
    spans = [(absence.begun, absence.ended) for absence in facts.absences if absence.server in pair]
    spans += [(fault.place, fault.ended) for fault in facts.link_faults if {fault.sender, fault.receiver} == pair]
    spans += [(found.place, found.finished) for found in facts.catch_ups if found.follower == run.follower]
    spans += [(found.place, None) for found in facts.backlogs if found.follower == run.follower]
    is_disturbed = any(first <= run.sustained and (last is None or last >= run.first) for first, last in spans)
    pairs = (found for found in facts.replication if (found.leader, found.follower) == (run.leader, run.follower))
    is_measured = run.leader in dict(facts.client_latencies)  # only the clients' own latency overrules a run
    return not is_disturbed and not any(
        worked_off_backlog(facts, found) or (is_measured and _is_usual(run, found)) for found in pairs
    )


def _is_usual(run: SlowStores, pair: ReplicationFact) -> bool:
    """Whether a run that has not ended makes up most of many samples, so that the median has the last word."""
    samples = 0 if pair.store_seconds is None else pair.store_seconds.samples
    return _MIN_SAMPLES <= samples < 2 * run.writes and not run.is_over


def _slow_commits(runs: Sequence[SlowStores], facts: ClusterFacts) -> Finding:
    names = (*(run.follower for run in runs), runs[0].leader)
    ended = min(filter(None, (_end(run, facts) for run in runs)), default=None)
    times = ", ".join(f"{server(run.follower)}: {duration(run.mean_seconds)}" for run in runs)
    first = max(run.first for run in runs)
    action, advice = _suspects(_with_shared_storage(names), _congestion(facts, names[-1], names[:-1]))
    return Finding.of(
        severity="problem",
        kind="slow_disks",
        description=Description(
            f"followers {'were' if ended else 'are'} slow to {action} entries ({times})",
            context=f"{min(run.writes for run in runs):,} writes in "
            f"{duration(seconds_between(first, ended or runs[0].last))} took {'at least ' * facts.estimated}that "
            "long on average.",
        ),
        advice=advice,
        servers=names,
        evidence=(first,),
        ended=ended,
    )._replace(may_continue=ended is not None and not any(run.is_over for run in runs))


def _end(run: SlowStores, facts: ClusterFacts) -> Place | None:
    """Return a run's last write, if the follower has been fast since, or if another leader sends it the entries."""
    leader = facts.current_leader
    return run.last if run.is_over or (leader is not None and leader.leader != run.leader) else None


def _with_shared_storage(names: Sequence[ServerName]) -> Sequence[ServerName]:
    """Return the slow followers, and their leader, which comes last, only if several suggest shared storage."""
    return names if len(names) > 2 else names[:-1]


def _suspects(names: Sequence[ServerName], doubt: str) -> tuple[str, Advice]:
    """Return what the servers are slow to do, and the advice. `doubt` says why the network is a suspect too."""
    disks = f"disk{'s' * (len(names) > 1)}"
    if doubt == _CONGESTED:
        action = f"check the bandwidth from the leader, then the {disks} and CPU load of {servers(names)}"
        return "acknowledge", Advice(action, doubt)
    if doubt:
        return "acknowledge", Advice(f"check the {disks}, CPU load and network of {servers(names)}", doubt)
    return "persist", Advice(f"check the {disks} of {servers(names)} with `iostat -x`", "Then check the CPU load.")


def _congestion(facts: ClusterFacts, leader: ServerName, followers: Collection[ServerName]) -> str:
    """Return a doubt if segments queue on the way. An entry then needs several round trips, and partly waits unseen."""
    return _CONGESTED if any(is_queueing(facts, leader, follower) for follower in followers) else ""


def _slow_run(run: SlowStores, facts: ClusterFacts) -> Finding:
    name, ended = server(run.follower), _end(run, facts)
    doubt = _congestion(facts, run.leader, [run.follower]) if facts.sees_tcp else _NO_ROUND_TRIPS
    action, advice = _suspects([run.follower], doubt)
    return Finding.of(
        severity="warning",
        kind="slow_follower",
        description=Description(
            f"{name} {'was' if ended else 'is'} slow to {action} entries",
            f"{run.writes:,} writes in {duration(seconds_between(run.first, run.last))} took "
            f"{duration(run.mean_seconds)} on average",
            context="Commits wait for it unless faster servers form a quorum.",
        ),
        advice=advice,
        servers=(run.follower, run.leader),
        evidence=(run.first,),
        ended=ended,
    )._replace(may_continue=ended is not None and not run.is_over)


def _from_medians(facts: ClusterFacts) -> Iterator[Finding]:
    paths = {(path.sender, path.receiver): path for path in reversed(facts.paths)}  # keep the first entry for each pair
    for leader in dict.fromkeys(pair.leader for pair in facts.replication):
        pairs = [pair for pair in facts.replication if pair.leader == leader]
        followers = [follower for pair in pairs if (follower := _measure(facts, pair, paths)) is not None]
        awaited = _awaited(facts, pairs, followers)
        found = _bottleneck(awaited, followers, dict(facts.client_latencies).get(leader)) if awaited else None
        if found is not None:
            yield found
        if found is None or found.kind != "slow_disks" or found.severity == "note":
            yield from _slow_followers(followers)


def _measure(facts: ClusterFacts, pair: ReplicationFact, paths: _Paths) -> _Follower | None:
    """Return a follower's latency; None if there are too few samples, or if it received a backlog in large batches."""
    stores, responses = pair.store_seconds, pair.ack_seconds
    if stores is None or responses is None or stores.samples < _MIN_SAMPLES:
        return None
    if pair.last.time_ns - pair.place.time_ns < SUSTAINED_NS or worked_off_backlog(facts, pair):
        return None
    both = paths.get((pair.leader, pair.follower)), paths.get((pair.follower, pair.leader))
    # Both paths are measured from the capture point. Latencies at that point omit the path to the leader, which is
    # added here.
    there, back = map(_round_trip, both)
    round_trip = Spread(there.samples, *(a + b for a, b in zip(there[1:], back[1:], strict=True)))
    is_lossy = any(path is not None and path.retransmissions > _LOSS_RATE * path.segments for path in both)
    return _Follower(
        pair=pair,
        seconds=stores.p50 + back.min,
        fastest=stores.min + back.min,
        p95=responses.p95 + back.p95,
        round_trip=round_trip if there.samples else None,
        is_disturbed=is_lossy or _was_interrupted(facts, pair),
        congestion=_congestion(facts, pair.leader, [pair.follower]),
    )


def _round_trip(path: PathFact | None) -> Spread:
    """Return the median round-trip time, unless there are only a few samples.

    Even a capture without ACKs yields one sample each time a connection closes.
    """
    measured = None if path is None else path.round_trip_seconds
    return measured if measured is not None and measured.samples >= _MIN_SAMPLES else _NO_TIME


def _was_interrupted(facts: ClusterFacts, pair: ReplicationFact) -> bool:
    """Whether outages of either server, or the follower's catch-ups, cover much of the pair's replication period."""
    spans = [
        (absence.begun, absence.ended) for absence in facts.absences if absence.server in (pair.leader, pair.follower)
    ]
    spans += [(catch_up.place, catch_up.finished) for catch_up in facts.catch_ups if catch_up.follower == pair.follower]
    overlaps = (seconds_between(max(first, pair.place), min(last or pair.last, pair.last)) for first, last in spans)
    return sum(max(seconds, 0.0) for seconds in overlaps) >= _OUTAGE_SHARE * seconds_between(pair.place, pair.last)


def _awaited(facts: ClusterFacts, pairs: Sequence[ReplicationFact], followers: Sequence[_Follower]) -> list[_Follower]:
    """Return the follower that completes the quorum, and all slower voters.

    With unknown roles, any two followers may be the voters. The slowest two count if commits take as long as they do.
    """
    members, ranked = quorum(facts, max(pair.last for pair in pairs)), sorted(followers, key=attrgetter("seconds"))
    if members.is_known:
        needed = members.needed - (pairs[0].leader in members.voters)
        return [follower for follower in ranked if follower.name in members.voters][needed - 1 :] if needed else []
    awaited = ranked[(len(pairs) - 1) // 2 :]
    commits = awaited[-2].pair.commit_at_least_seconds if awaited[1:] else None
    is_explained = commits is not None and commits.p50 >= awaited[-2].seconds / 2
    return awaited[-2:] if is_explained and awaited[-2].seconds >= _SLOW_TIMES * awaited[0].seconds else awaited


def _bottleneck(awaited: Sequence[_Follower], followers: Sequence[_Follower], measured: float | None) -> Finding | None:
    """Return the finding that explains why writes are slow; None if they are not slow, or if the cause is unknown.

    `measured` is the median write latency seen by clients, which takes precedence over the estimates.
    """
    first = awaited[0]
    least, most = first.pair.commit_at_least_seconds, first.pair.commit_at_most_seconds
    if least is None or most is None or least.samples < _MIN_SAMPLES:
        return None
    if measured is not None and measured < _NOTABLE_SECONDS:
        return _distant_servers(first) if first.network.min >= _DISTANT_SECONDS else None
    if least.p50 - first.p95 >= max(_NOTABLE_SECONDS, first.seconds):
        return _slow_leader_disk(first, least, followers, measured)
    # If only one follower is visible, the others may be faster.
    waits = least.p50 >= first.seconds / 2 or (len(awaited) > 1 and most.p50 >= first.seconds)
    if waits and first.is_reliable and first.seconds - first.network.p95 >= max(_NOTABLE_SECONDS, first.network.min):
        return _slow_disks([follower for follower in awaited if follower.is_reliable], least, measured)
    if first.network.min >= _DISTANT_SECONDS:
        return _distant_servers(first)
    return None


def _write_latency(first: _Follower, least: Spread, measured: float | None) -> str:
    """Describe the write latency: as clients saw it, or else as the commit latency or its lower bound."""
    if measured is not None:
        return f"Clients wait {duration(measured)} for a write (median)"
    commits = first.pair.commit_seconds
    if commits is not None:
        return f"Writes take about {duration(commits.p50)}"
    return f"Writes take at least {duration(max(least.p50, first.seconds))}"


def _severity(is_slow: bool, measured: float | None) -> Severity:
    return "problem" if is_slow and (measured is None or measured >= _SLOW_SECONDS) else "note"


def _slow_leader_disk(
    first: _Follower, least: Spread, followers: Sequence[_Follower], measured: float | None
) -> Finding | None:
    """Attribute slow commits to the leader, unless it may have been waiting for a disrupted or uncaptured follower."""
    is_always_slow = least.min - first.seconds >= _NOTABLE_SECONDS
    is_visible = len(followers) > 1 and all(follower.round_trip and not follower.is_disturbed for follower in followers)
    if not is_always_slow and not is_visible:
        return None
    is_slow = least.p50 - first.seconds >= (_SLOW_SECONDS if is_always_slow else _VERY_SLOW_SECONDS)
    leader = server(first.pair.leader)
    return Finding.of(
        _severity(is_slow, measured),
        "slow_leader_disk",
        Description(
            f"the leader ({leader}) is slow to persist entries",
            context=f"{_write_latency(first, least, measured)}, although followers acknowledge them after "
            f"{duration(first.seconds)}.",
        ),
        Advice(f"check the disk of {leader} with `iostat -x`", "If the disk is fast, check the host's CPU load."),
        (first.pair.leader,),
        (first.pair.place,),
    )


def _slow_disks(awaited: Sequence[_Follower], least: Spread, measured: float | None) -> Finding:
    first = awaited[0]
    names = (*(follower.name for follower in awaited), first.pair.leader)
    times = ", ".join(f"{server(follower.name)}: {duration(follower.own)}" for follower in awaited)
    action, advice = _suspects(_with_shared_storage(names), first.doubt)
    return Finding.of(
        _severity(first.is_slow, measured),
        "slow_disks",
        Description(
            f"followers are slow to {action} entries ({times})", context=f"{_write_latency(first, least, measured)}."
        ),
        advice,
        names,
        (first.pair.place,),
    )


def _distant_servers(first: _Follower) -> Finding:
    return Finding.of(
        "note",
        "distant_servers",
        Description(
            f"round-trip time from {server(first.pair.leader)} to its peers is {duration(first.network.min)}, "
            "which adds to every write"
        ),
        Advice("no action is needed if the servers are that far apart", "Faster disks will not help."),
        (first.pair.leader, first.name),
        (first.pair.place,),
    )


def _slow_followers(followers: Sequence[_Follower]) -> Iterator[Finding]:
    """Report followers that take much longer than the others to acknowledge entries."""
    for follower in followers:
        others = [other for other in followers if other is not follower]
        if not others or not follower.is_reliable:
            continue
        usual = median([other.seconds for other in others])
        if follower.seconds >= max(_NOTABLE_SECONDS, _SLOW_TIMES * usual):
            peers = server(others[0].name) if len(others) == 1 else "other followers"
            yield _slow_follower(follower, f"{peers}: {duration(usual)}")


def _slow_follower(follower: _Follower, comparison: str) -> Finding:
    pair, name, round_trip = follower.pair, server(follower.name), follower.network.min
    action, advice = _suspects([follower.name], follower.doubt)
    if round_trip > follower.own:
        action = "acknowledge"
        advice = Advice(
            f"check the network between {server(pair.leader)} and {name} (round-trip time {duration(round_trip)})"
        )
    return Finding.of(
        "warning" if follower.is_slow or round_trip >= _SLOW_SECONDS else "note",
        "slow_follower",
        Description(
            f"{name} takes {duration(follower.seconds)} to {action} entries ({comparison})",
            context="Writes do not wait for it as long as the faster servers form a quorum.",
        ),
        advice,
        (pair.follower, pair.leader),
        (pair.place,),
    )
