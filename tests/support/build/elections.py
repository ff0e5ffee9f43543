"""Elections, heartbeats and transfers as steps of a script."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.build.packets import MILLISECOND, START
from tests.support.build.scripts import Script

if TYPE_CHECKING:
    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.values import Place


def milliseconds(place: Place) -> float:
    return (place.time_ns - START) / MILLISECOND


def elect(
    script: Script, leader: int, term: int, last: tuple[int, int] = (1, 1), voters: tuple[int, ...] = (1, 2, 3)
) -> Script:
    """All others vote for one server, which then sends its first heartbeats and gets their results."""
    others = [voter for voter in voters if voter != leader]
    for voter in others:
        script.request_vote(leader, voter, term, last)
    for voter in others:
        script.vote(voter, leader, term, 1)
    return beat(script, leader, term, last, voters)


def beat(
    script: Script, leader: int, term: int, last: tuple[int, int] = (1, 1), voters: tuple[int, ...] = (1, 2, 3)
) -> Script:
    """A heartbeat to every follower, and the results."""
    others = [voter for voter in voters if voter != leader]
    for voter in others:
        script.append(leader, voter, term, last)
    for voter in others:
        script.result(voter, leader, term, last[1])
    return script


def reasons(facts: ClusterFacts) -> list[tuple[object, ...]]:
    return [(r.kind, r.by, r.of, r.reason) for r in facts.rejections]


def transfer(script: Script) -> Script:
    fields = {"term": 2, "last_log_index": 1, "last_log_term": 1}
    return elect(script, 1, 2).at(1000).send(1, 2, "TimeoutNow", fields)


def led() -> Script:
    """Server 1 leads term 2, and all have its only entry."""
    return elect(Script(), 1, 2)


def handed_over(script: Script, last: int = 1) -> Script:
    """At one second, server 1 asks server 2 to take over, with a log up to index `last`."""
    fields = {"term": 2, "last_log_index": last, "last_log_term": 1 if last == 1 else 2}
    return script.at(1000).send(1, 2, "TimeoutNow", fields)
