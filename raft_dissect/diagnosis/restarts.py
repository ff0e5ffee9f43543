"""Servers that were soon back: started anew, once or again and again, or only without their connections for a while."""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING

from raft_dissect.cluster.intervals import Spans
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.missing import SHORT_SECONDS, how_often, seconds_of
from raft_dissect.diagnosis.words import capital, seconds_between, server
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerFact, ServerName

_START_SECONDS = 0.05
"""No process is back so soon: a proxy before it took the connection."""
_FIRST_NS = 1_000_000_000
"""Nanoseconds from the first connection after a restart to that which proves it."""
_LOOP = 3
"""Restarts from which on a server does not just start."""
_LOOP_SECONDS = 60.0
"""The longest time between two of them."""


def restart_loops(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that are started again and again."""
    for one in facts.servers:
        restarts = one.restarts
        if len(restarts) < _LOOP:
            continue
        seconds = seconds_between(restarts[0], restarts[-1])
        if seconds / (len(restarts) - 1) > _LOOP_SECONDS:
            continue
        lives = sorted(_lives(facts, one))
        lived = f", and lives about {duration(lives[len(lives) // 2])} each time" if lives else ""
        yield Finding(
            "problem",
            "restart_loop",
            f"{capital(server(one.name))} is restarted again and again: {len(restarts)} times in {duration(seconds)}"
            f"{lived}.",
            f"It crashes or is stopped: look at its disk, and at the log of {server(one.name)} from just before each "
            "restart. docs/troubleshooting.md says where that is.",
            (one.name,),
            restarts[:10],
        )


def _lives(facts: ClusterFacts, one: ServerFact) -> Iterator[float]:
    """Seconds from each restart until the connections of the server ended."""
    ended = sorted(
        event.place
        for path in facts.paths
        if path.sender == one.name
        for event in path.events
        if event.kind in ("closed", "reset")
    )
    for restart in one.restarts:
        number = bisect_right(ended, restart)
        if number < len(ended):
            yield seconds_between(restart, ended[number])


def restarted_servers(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers whose connections all ended, and that were soon back; several such times of one are one finding."""
    groups: dict[ServerName, list[Absence]] = {}
    for one in facts.absences:
        if one.kind == "down" and one.ended and _START_SECONDS < seconds_of(facts, one) < SHORT_SECONDS["down"]:
            groups.setdefault(one.server, []).append(one)
    for name, times in groups.items():
        did_not_run = _times_without_a_process(facts, name)
        restarts: list[Absence] = []
        others: list[Absence] = []
        for one in times:
            until_ns = (one.ended or one.begun).time_ns + _FIRST_NS
            (restarts if did_not_run.touch(one.begun.time_ns, until_ns) else others).append(one)
        if restarts:
            yield _soon_back(facts, name, restarts, was_restarted=True)
        if others:
            yield _soon_back(facts, name, others, was_restarted=False)


def _times_without_a_process(facts: ClusterFacts, name: ServerName) -> Spans:
    """When a server was started anew, and when nobody listened in its place or only a proxy that ended connections."""
    fact = facts.server(name)
    restarts = [] if fact is None else list(fact.restarts)
    refused = [(one.place, one.last) for one in facts.unreached if one.receiver == name and one.kind == "refused"]
    for path in facts.paths:
        if path.receiver == name:
            brief = path.brief()
            refused += [(event.place, event.last) for event in path.events if event.stream in brief]
    return Spans((first.time_ns, last.time_ns) for first, last in (*zip(restarts, restarts, strict=True), *refused))


def _soon_back(facts: ClusterFacts, name: ServerName, times: Sequence[Absence], *, was_restarted: bool) -> Finding:
    longest = duration(max(seconds_of(facts, one) for one in times))
    often = ""
    if len(times) > 1:
        often, longest = f" {how_often(facts, times)}", f"{longest} at most"
    if was_restarted:
        text = f"{capital(server(name))} was restarted{often}, and away for {longest}."
        advice = "Nothing to do, if somebody meant to."
    else:
        text = f"All connections of {server(name)} ended{often}, and it had new ones after {longest}."
        advice = (
            f"The log of {server(name)} says whether it was restarted. If it was not, look for what ends its "
            "connections: a firewall or a proxy on the way, or its host."
        )
    kind = "server_restarted" if was_restarted else "connections_lost"
    return Finding("note", kind, text, advice, (name,), tuple(one.place for one in times[:10]), ended=times[-1].ended)
