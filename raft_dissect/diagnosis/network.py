"""Findings about TCP between the servers: failed and broken connections, zero windows and high round-trip times."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.intervals import Spans
from raft_dissect.cluster.state.writes import least_round_trip
from raft_dissect.cluster.thresholds import QUEUED_SECONDS
from raft_dissect.diagnosis.findings import Advice, Description, Finding, last_unless_recurring
from raft_dissect.diagnosis.visibility import is_seen
from raft_dissect.diagnosis.words import seconds_between, server, servers
from raft_dissect.util.units import NEVER_NS, counted, duration

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, PathEvent, ServerName
    from raft_dissect.util.percentiles import Spread
    from raft_dissect.values import Place

_MIN_FAILURES = 3
"""Fewer failed connection attempts are normal while a server starts."""
_MIN_RTT_SAMPLES = 10
HIGH_MEDIAN_RTT_SECONDS = 0.1
"""Well above a delayed ACK, which takes 40 ms."""
_HIGH_RTT_SECONDS = 0.2
_ZERO_WINDOW_SECONDS = 0.5
"""Minimum duration of a reported zero window. A normal backlog closes the window for milliseconds."""
_MIN_BROKEN = 5
"""Minimum number of broken connections between two servers. A shutdown, removal or address change breaks fewer."""
_JUST_BEFORE_NS = 1_000_000_000
"""Connections that end within this time before a known outage are attributed to that outage."""


def failed_connections(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers that could not connect to others."""
    missing = {absence.server for absence in facts.absences if absence.kind != "hung"}
    missing |= {name for view in facts.hosts for name, probe in view.probes if probe.outcome == "refused"}
    for path in facts.paths:
        if path.receiver in missing:
            continue  # the server's outage explains the failures
        unanswered = path.unanswered if is_seen(facts, path.receiver) and not facts.one_way else 0
        failed = path.refused + unanswered
        if failed < _MIN_FAILURES:
            continue
        outcomes = {"refused": path.refused, "unanswered": unanswered}
        how = ", ".join(f"{counted(times, 'attempt')} {outcome}" for outcome, times in outcomes.items() if times)
        never = "No attempt succeeded." if not path.opened and not path.segments else ""
        advice = Advice(f"check the route and the firewalls to {server(path.receiver)}")
        if path.refused >= unanswered:
            advice = Advice(f"check that {server(path.receiver)} is running and listening on its cluster address")
        yield Finding.of(
            "warning",
            "failed_connections",
            Description(f"{server(path.sender)} could not connect to {server(path.receiver)}", how, context=never),
            advice,
            (path.sender, path.receiver),
            (event.place for event in path.events if event.kind in ("refused", "unanswered")),
        )


def broken_connections(facts: ClusterFacts) -> Iterator[Finding]:
    """Report pairs of servers whose connections repeatedly end outside of any known outage."""
    broken: dict[frozenset[ServerName], tuple[tuple[ServerName, ...], list[PathEvent]]] = {}
    for path in facts.paths:
        pair = path.sender, path.receiver
        missing = Spans(
            (absence.begun.time_ns - _JUST_BEFORE_NS, NEVER_NS if absence.ended is None else absence.ended.time_ns)
            for absence in facts.absences
            if absence.server in pair
        )
        _, found = broken.setdefault(frozenset(pair), (pair, []))
        for event in path.events:
            time_ns = event.place.time_ns
            if event.kind in ("reset", "closed") and not missing.touch(time_ns, time_ns):
                found.append(event)
    repeated = [(names, ends) for names, ends in broken.values() if len(ends) >= _MIN_BROKEN]
    brief = {stream for path in facts.paths for stream in path.brief()} if repeated else set()
    for names, ends in repeated:
        yield _broken(facts, names, sorted(ends, key=lambda end: end.place), brief)


def _broken(
    facts: ClusterFacts, names: tuple[ServerName, ...], ends: Sequence[PathEvent], brief: Container[int | None]
) -> Finding:
    time = duration(seconds_between(ends[0].place, ends[-1].place))
    mostly_brief = 2 * sum(end.stream in brief for end in ends) > len(ends)
    context, advice = _context(facts, names)
    return Finding.of(
        "warning",
        "broken_connections",
        Description(
            f"connections between {servers(names)} were closed or reset {len(ends)} times in {time}"
            f"{', mostly right after they opened' if mostly_brief else ''}",
            context=context,
        ),
        advice,
        names,
        (end.place for end in ends),
        ended=last_unless_recurring([end.place for end in ends], facts.end),
    )


def _context(facts: ClusterFacts, names: tuple[ServerName, ...]) -> tuple[str, Advice]:
    """Return a sentence on the state of two servers whose connections break, and the advice.

    A capture without TCP ACKs cannot show a restart as an outage.
    """
    if any(path.round_trip_seconds is not None for path in facts.paths):
        advice = Advice("check the logs of both servers, and any firewall or proxy between them")
        return "Both servers were up.", advice
    between = [path for path in facts.paths if path.sender in names and path.receiver in names]
    path = max(between, key=lambda path: path.unanswered)
    if path.unanswered < _MIN_FAILURES:
        return (
            "The capture does not show whether either server was down.",
            Advice("check the logs of both servers for restarts"),
        )
    receiver = server(path.receiver)
    return (
        f"In between, {server(path.sender)} could not connect to {receiver}.",
        Advice(f"check the log of {receiver} for a crash or a stop just before each failure"),
    )


def stalled_receivers(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers that stopped reading from a connection."""
    for path in facts.paths:
        stalls = [event for event in path.events if event.shut_seconds >= _ZERO_WINDOW_SECONDS]
        stalls = [event for event in stalls if not facts.is_joining(path.receiver, event.last)]
        if not stalls:
            continue
        yield Finding.of(
            "warning",
            "zero_window",
            Description(
                f"{server(path.receiver)} stopped reading from {server(path.sender)} for at least "
                f"{duration(max(event.shut_seconds for event in stalls))} (TCP zero window)"
            ),
            Advice(f"check whether the process of {server(path.receiver)} is blocked, for example on its disk"),
            (path.receiver, path.sender),
            (event.place for event in stalls),
        )


def slow_network(facts: ClusterFacts) -> Iterator[Finding]:
    """Report paths whose round-trip time is high compared with election timeouts."""
    # An outage explains a few late ACKs, unless only the process was down: its host then responds with RST at once.
    missing = {absence.server for absence in facts.absences if absence.kind != "down"}
    for path in facts.paths:
        spread = path.round_trip_seconds
        if spread is None or not is_measured(spread):
            continue
        had_outage = not missing.isdisjoint((path.sender, path.receiver))
        if spread.p50 >= QUEUED_SECONDS and [view.server for view in facts.hosts] == [path.receiver]:
            yield _own_queue(path.sender, path.receiver, spread, facts.last_seen(path.sender) or path.place)
        elif spread.p50 >= HIGH_MEDIAN_RTT_SECONDS:  # the start is unknown, so cite the latest message
            yield high_round_trip(path.sender, path.receiver, spread, facts.last_seen(path.sender) or path.place)
        elif spread.p95 >= _HIGH_RTT_SECONDS and not had_outage:
            yield high_round_trip(path.sender, path.receiver, spread, path.place)._replace(severity="note")


def _own_queue(sender: ServerName, own: ServerName, seconds: Spread, place: Place) -> Finding:
    """Describe a delay between two packets on the inspected host's interface, which no other host can cause."""
    return Finding.of(
        "warning",
        "slow_network",
        Description(
            f"packets queue up on the host of {server(own)}",
            f"its ACKs to {server(sender)} leave after a median of {duration(seconds.p50)}",
        ),
        Advice("check what saturates its link, and its traffic shaping with `tc -s qdisc`"),
        (own, sender),
        (place,),
    )


def is_measured(round_trips: Spread) -> bool:
    """Whether there are enough samples. The slower a path is, the fewer it yields, so a few suffice if all are high."""
    return round_trips.samples >= _MIN_RTT_SAMPLES or least_round_trip(round_trips) >= HIGH_MEDIAN_RTT_SECONDS


def high_round_trip(sender: ServerName, receiver: ServerName, seconds: Spread, place: Place) -> Finding:
    """Return the finding about one slow path."""
    return Finding.of(
        "warning",
        "slow_network",
        Description(
            f"TCP round-trip time from {server(sender)} to {server(receiver)} is high",
            f"median {duration(seconds.p50)}, p95 {duration(seconds.p95)}",
            context="Such delays slow down writes and can trigger elections.",
        ),
        Advice("check the distance between them, the path for congestion, and both hosts for CPU load"),
        (sender, receiver),
        (place,),
    )
