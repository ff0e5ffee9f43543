"""Election storms: series of rounds that elected no leader, and the two thresholds that apply to them.

The audit (LIVE-03) checks Raft's liveness, and reports a series from `AUDIT_ROUNDS` on. The report raises a problem
only from `STORM_ROUNDS` on, because a few split votes are normal after a leader fails.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Election

AUDIT_ROUNDS = 3
"""Terms, or pre-votes of one candidate, within `STORM_TIMEOUTS` election timeouts."""
STORM_ROUNDS = 8
"""Rounds of real votes in one series."""
STORM_TIMEOUTS = 10
"""Election timeouts without a failed round that end a series."""


def failed_rounds(facts: ClusterFacts) -> Iterator[list[Election]]:
    """Yield each series of failed votes and pre-votes. It ends with a won election or a long pause; it can be empty.

    A round does not count if its term has a leader within one election timeout: it lost to the winner.
    """
    timeout_ns = (facts.election_timeout_bounds[1] or facts.election_timeout_seconds) * SECOND_NS
    decided_ns = {leadership.term: leadership.first.time_ns - timeout_ns for leadership in reversed(facts.leaders)}
    series: list[Election] = []
    for election in facts.elections:
        time_ns = election.place.time_ns
        is_decided = election.term in decided_ns and time_ns >= decided_ns[election.term]
        if election.outcome == "won" and not election.pre_vote:
            yield series
            series = []
        elif election.outcome in ("lost", "split", "abandoned") and not is_decided:
            if series and time_ns - series[-1].place.time_ns >= STORM_TIMEOUTS * timeout_ns:
                yield series
                series = []
            series.append(election)
    if series:
        yield series
