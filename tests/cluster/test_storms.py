"""The report and the audit see the same series of failed elections, each from its own threshold on."""

from __future__ import annotations

import pytest

from raft_dissect.diagnosis import diagnose
from tests.support.build.scripts import Script
from tests.support.drive.audits import of_packets


def failing(rounds: int, *, heartbeat_ms: int, retry_ms: int) -> Script:
    """Server 1 leads for 20 heartbeats; then server 2 requests votes, and the others refuse."""
    script = Script()
    for number in range(20):
        for follower in (2, 3):
            script.at(number * heartbeat_ms).append(1, follower, 1, (1, 1)).result(follower, 1, 1, 1)
    for term in range(2, 2 + rounds):
        script.wait(retry_ms)
        for voter in (1, 3):
            script.request_vote(2, voter, term).vote(voter, 2, term, 0)
    return script


def reported(script: Script) -> tuple[bool, bool]:
    """Whether the audit and the report have a storm."""
    kinds = {item.kind for finding in diagnose((script.facts(),)) for item in (finding, *finding.effects)}
    return bool(of_packets(script.packets()).of("LIVE-03")), "election_storm" in kinds


@pytest.mark.parametrize(("heartbeat_ms", "retry_ms"), [(100, 1500), (500, 5500)], ids=["C-Raft", "dqlite"])
@pytest.mark.parametrize(("rounds", "expected"), [(2, (False, False)), (3, (True, False)), (8, (True, True))])
def test_audit_reports_three_rounds_and_the_report_eight(
    heartbeat_ms: int, retry_ms: int, rounds: int, expected: tuple[bool, bool]
) -> None:
    assert reported(failing(rounds, heartbeat_ms=heartbeat_ms, retry_ms=retry_ms)) == expected


def test_rounds_in_one_term_are_no_storm() -> None:
    """Each election raises the term (Raft paper, section 5.2), so these are pre-votes whose flag was not captured."""
    script = failing(0, heartbeat_ms=500, retry_ms=0)
    for _ in range(8):
        script.wait(5500).request_vote(2, 1, 2).vote(1, 2, 2, 0).request_vote(2, 3, 2).vote(3, 2, 2, 0)
    assert reported(script) == (False, False)


def test_rounds_that_are_far_apart_are_no_storm() -> None:
    assert reported(failing(8, heartbeat_ms=100, retry_ms=20_000)) == (False, False)
