"""Findings about short outages: a restart, a restart loop, or the loss of all connections."""

from __future__ import annotations

from bisect import bisect_left
from itertools import pairwise
from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.intervals import Spans
from raft_dissect.cluster.thresholds import LOOP_NS, TOGETHER_NS
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.missing import RESTART_SECONDS, how_often, seconds_of
from raft_dissect.diagnosis.words import seconds_between, server
from raft_dissect.util.percentiles import median
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerName

_START_SECONDS = 0.05
"""Minimum time that a process takes to restart. A shorter outage means that a proxy accepted the connection."""
_LOOP = 3
"""Minimum number of outages in a restart loop."""


def _outages(facts: ClusterFacts) -> dict[ServerName, list[Absence]]:
    found: dict[ServerName, list[Absence]] = {}
    for absence in facts.absences:
        if absence.kind == "down" and seconds_of(facts, absence) > _START_SECONDS:
            found.setdefault(absence.server, []).append(absence)
    return found


def _restarts(facts: ClusterFacts, outages: Sequence[Absence]) -> list[Absence]:
    """Return the outages in which the process was provably not running.

    Losing all connections does not prove a restart, because a firewall has the same effect.
    """
    known = facts.server(outages[0].server)
    proven = Spans((place.time_ns, place.time_ns) for place in (known.restarts if known else ()))
    return [
        outage
        for outage in outages
        if outage.evidence != "closed"
        or facts.estimated
        or _awaits_proof(facts, outage)
        or _cost_the_leadership(facts, outage)
        or proven.touch(outage.begun.time_ns, (outage.ended or outage.begun).time_ns + SECOND_NS)
    ]


def _awaits_proof(facts: ClusterFacts, outage: Absence) -> bool:
    """Whether a server was away for over a second, and has sent no message since. The next could refute an exit."""
    seen = facts.last_seen(outage.server)
    return seen is not None and seen < outage.begun and seconds_of(facts, outage) > TOGETHER_NS / SECOND_NS


def _cost_the_leadership(facts: ClusterFacts, outage: Absence) -> bool:
    """Whether a leader closed its connections and was replaced. A leader that kept running would reconnect at once."""
    begun_ns, following_ns = outage.begun.time_ns, facts.timing.following_ns
    hidden = bisect_left(facts.leader_unknown, ((begun_ns - following_ns,),))
    for first, last, *_ in facts.leader_unknown[hidden : hidden + 1]:  # a follower need not see the election
        before, after = facts.leader_at(first), facts.leader_at(last)
        if first.time_ns <= begun_ns and before and after and before.leader == outage.server != after.leader:
            return True
    for number in range(bisect_left(facts.leaderless, ((begun_ns - following_ns,),)), len(facts.leaderless)):
        gap = facts.leaderless[number]
        if gap.first.time_ns > begun_ns:
            break
        if gap.ended_by == "elected":
            leader = facts.leader_at(gap.first)
            return leader is not None and leader.leader == outage.server
    return False


def restart_loops(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the servers that keep exiting soon after they start."""
    for name, outages in _outages(facts).items():
        loops: list[list[Absence]] = []
        proven = set(_restarts(facts, outages))
        for outage in sorted((*outages, *_resets(facts, name)), key=attrgetter("begun")):
            is_soon = bool(loops) and _uptime(loops[-1][-1], outage) <= LOOP_NS / SECOND_NS
            if is_soon:  # closed or reset connections only prolong a loop
                loops[-1].append(outage)
            elif outage in proven:
                loops.append([outage])
        long = [loop for loop in loops if _is_loop(facts, loop, proven)]
        if long:
            yield _loop(facts, name, long[-1])


def _resets(facts: ClusterFacts, name: ServerName) -> Iterator[Absence]:
    """Yield the brief outages that began with resets alone, as an exit does if every socket has unread data."""
    own = (found for found in facts.absences if found.server == name and found.causes == ("address_changed",))
    return (found for found in own if found.ended and seconds_of(facts, found) < RESTART_SECONDS)


def _is_loop(facts: ClusterFacts, loop: Sequence[Absence], proven: Collection[Absence]) -> bool:
    """Whether enough outages are restarts. A running server would reconnect within a second, unless it is blocked."""
    restarts = sum(outage in proven for outage in loop)
    outages = [outage for outage in loop if outage.kind == "down" or restarts > 1]  # a firewall also resets
    likely = sum(outage in proven or seconds_of(facts, outage) > TOGETHER_NS / SECOND_NS for outage in outages)
    return restarts >= _LOOP or likely > _LOOP


def _uptime(before: Absence, after: Absence) -> float:
    return seconds_between(before.ended or after.begun, after.begun)


def _loop(facts: ClusterFacts, name: ServerName, outages: Sequence[Absence]) -> Finding:
    starts = [outage.ended for outage in outages if outage.ended is not None]
    uptime = median(sorted(_uptime(*pair) for pair in pairwise(outages)))
    last = outages[-1].ended
    stable = max(3 * uptime, 2 * RESTART_SECONDS)
    is_over = last is not None and seconds_between(last, facts.end or last) > stable
    # A looping server is soon demoted to spare, and then its exits may leave no trace.
    is_seen = last is not None and seconds_between(last, facts.last_seen(name) or last) > stable / 2
    may_continue = is_over and not is_seen
    return Finding.of(
        severity="problem",
        kind="restart_loop",
        description=Description(
            f"{server(name)} {'was' if is_over else 'is'} in a restart loop",
            f"{len(starts)} restarts in {duration(seconds_between(starts[0], starts[-1]))}, about "
            f"{duration(uptime)} of uptime each",
            context="This capture cannot show whether it has stayed up since." * may_continue,
        ),
        advice=Advice(f"check the disk of {server(name)}, and its log from just before each exit"),
        servers=(name,),
        evidence=(outages[0].place, *starts),
        ended=last if is_over else None,
    )._replace(may_continue=may_continue)


def restarted_servers(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the servers that were down only briefly; one finding covers all such outages of a server."""
    for name, outages in _outages(facts).items():
        brief = [outage for outage in outages if outage.ended and seconds_of(facts, outage) < RESTART_SECONDS]
        restarts = _restarts(facts, brief) if brief else []
        proven = set(restarts)
        if restarts:
            yield _short_outages(facts, name, restarts, was_restarted=True)
        if others := [outage for outage in brief if outage not in proven]:
            yield _short_outages(facts, name, others, was_restarted=False)


def _unseen_election(facts: ClusterFacts, outage: Absence) -> float:
    """Return the seconds until a new leader appeared, if a leader went down and the election was not captured."""
    for gap in facts.leader_unknown:
        leader = facts.leader_at(gap.first)
        is_cause = 0 <= outage.begun.time_ns - gap.first.time_ns <= facts.timing.following_ns
        if is_cause and leader is not None and leader.leader == outage.server and facts.leader_at(gap.last):
            return seconds_between(gap.first, gap.last)
    return 0.0


def _short_outages(facts: ClusterFacts, name: ServerName, times: Sequence[Absence], *, was_restarted: bool) -> Finding:
    longest = duration(max(seconds_of(facts, absence) for absence in times))
    often = ""
    if len(times) > 1:
        often, longest = f" {how_often(facts, times)}", f"up to {longest}"
    if was_restarted:
        text = Description(f"{server(name)} restarted{often} (down for {longest})")
        advice = Advice("no action is needed if this was planned")
    else:
        text = Description(f"{server(name)} lost all its connections{often}, and reconnected after {longest}")
        advice = Advice(
            f"check the log of {server(name)} for a restart",
            "If there was none, look for a firewall or a proxy that closes its connections.",
        )
    kind = "server_restarted" if was_restarted else "connections_lost"
    places = [absence.place for absence in times]
    seconds = max(_unseen_election(facts, absence) for absence in times) if was_restarted else 0.0
    if seconds >= facts.timing.hung_ns / SECOND_NS:
        text = text._replace(
            context=f"It was the leader, and the capture shows no other leader for {duration(seconds)}."
        )
        advice = Advice(f"check the log of {server(name)} to see whether it crashed or was stopped")
        return Finding.of("warning", kind, text, advice, (name,), places, ended=times[-1].ended)
    return Finding.of("note", kind, text, advice, (name,), places, ended=times[-1].ended)
