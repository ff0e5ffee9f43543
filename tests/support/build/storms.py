"""A cluster without peace, as packets: one server after the other asks for votes, wins, and leads for a moment."""

from __future__ import annotations

from tests.support.build.scripts import Script

BETWEEN_MS = 100


def storm(elections: int) -> Script:
    """So many elections, one each 100 ms."""
    script = Script()
    for number in range(1, elections + 1):
        leader, voter, term = number % 3 + 1, (number + 1) % 3 + 1, number + 1
        script.at(number * BETWEEN_MS).ask(leader, voter, term).vote(voter, leader, term, 1)
        script.append(leader, voter, term, (1, 1)).result(voter, leader, term, 1)
    return script
