"""An election storm: one server after another requests votes, wins, and leads briefly."""

from __future__ import annotations

from tests.support.build.scripts import Script

BETWEEN_MS = 100


def storm(elections: int) -> Script:
    """A storm of `elections` elections, one every 100 ms."""
    script = Script()
    for number in range(1, elections + 1):
        leader, voter, term = number % 3 + 1, (number + 1) % 3 + 1, number + 1
        script.at(number * BETWEEN_MS).request_vote(leader, voter, term).vote(voter, leader, term, 1)
        script.append(leader, voter, term, (1, 1)).result(voter, leader, term, 1)
    return script
