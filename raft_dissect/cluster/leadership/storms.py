"""Detects election storms, which are series of rounds that elect no leader, and defines their two thresholds.

The audit rule LIVE-03 checks Raft's liveness, and reports a series of at least `AUDIT_ROUNDS` rounds. The report flags
only a series of at least `STORM_ROUNDS` rounds, because a few split votes are normal after a leader fails.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Election

AUDIT_ROUNDS = 3
"""The audit's threshold: this many terms, or pre-votes by one candidate, within `STORM_TIMEOUTS` election timeouts."""
STORM_ROUNDS = 8
"""The report's threshold: this many rounds in one series, excluding pre-votes."""
STORM_TIMEOUTS = 10
"""A series ends after this many election timeouts without a failed round."""


def failed_rounds(facts: ClusterFacts) -> Iterator[list[Election]]:
    """Yield each series of failed vote and pre-vote rounds.

    A series ends with a won election or a long pause, and can be empty. A round is not counted if its term gets a
    leader within one election timeout, because the candidate then simply lost to the winner.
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
