"""Why leadership transfers fail. The target must be a voter that follows the leader and has its whole log."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from raft_dissect.cluster.facts import Refusal
from raft_dissect.report.text.as_text import report_text
from raft_dissect.report.text.terminal import Style
from raft_dissect.report.times import Clock
from tests.support.build.elections import beat, handed_over, led
from tests.support.build.scripts import STANDBY, VOTER, Script, change, command
from tests.support.drive.reports import report_record

if TYPE_CHECKING:
    from collections.abc import Callable

    from raft_dissect.cluster.facts import Transfer


def transfer(script: Script) -> Transfer:
    (fact,) = script.facts().transfers
    return fact


def behind() -> Script:
    """The defect of canonical releases before 0.18.0: the target has not acknowledged entry 2 when it is asked."""
    return handed_over(led().append(1, 2, 2, (1, 1), command(2)), 2).result(2, 1, 2, 2)


def demoted() -> Script:
    roles = {1: VOTER, 2: STANDBY, 3: VOTER}
    return handed_over(led().append(1, 2, 2, (1, 1), change(2, roles)).result(2, 1, 2, 2), 2)


def ahead() -> Script:
    """Server 2 voted for 3 in term 3, without the old leader's knowledge."""
    return handed_over(led().at(500).request_vote(3, 2, 3, (0, 0)).vote(2, 3, 3, 0))


def answers_are_missing() -> Script:
    """The target reveals nothing about its log: only its vote is captured."""
    script = Script().request_vote(1, 2, 2).vote(2, 1, 2, 1).append(1, 2, 2, (1, 1))
    return handed_over(script.append(1, 2, 2, (1, 1), command(2)), 2)


IGNORED: dict[str, tuple[Callable[[], Script], str]] = {
    "log_behind": (behind, "had not acknowledged the leader's whole log"),
    "not_a_voter": (demoted, "it is not a voter"),
    "stale_term": (ahead, "already in a later term"),
    "connection_lost": (lambda: handed_over(led()).kill(2), "its connection to the leader ended"),
    "unknown": (lambda: handed_over(led()), "did not start an election."),
}


@pytest.mark.parametrize("reason", IGNORED)
def test_ignored_transfer_has_a_reason(reason: str) -> None:
    happens, words = IGNORED[reason]
    script = happens().at(4000).append(1, 3, 2, (1, 1))
    assert transfer(script)[3:5] == ("ignored", None)
    assert transfer(script).reason == reason
    (finding,) = [finding for finding in analyze(script.packets()).findings if finding.kind == "failed_transfer"]
    assert words in finding.text


def test_uncaptured_responses_do_not_prove_that_a_log_is_behind() -> None:
    assert transfer(answers_are_missing().at(4000).append(1, 3, 2, (2, 2))).reason == "unknown"


def test_connection_that_ends_much_later_does_not_explain_an_ignored_transfer() -> None:
    assert transfer(handed_over(led()).at(3000).kill(2).at(4000).append(1, 3, 2, (1, 1))).reason == "unknown"


def test_transfer_to_an_uncaptured_server_has_an_unknown_outcome() -> None:
    """Its vote requests would not be in this capture."""
    script = handed_over(Script().append(1, 2, 2, (1, 1)).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1))
    fact = transfer(script.at(4000).append(1, 3, 2, (1, 1)))
    assert (fact.outcome, fact.reason) == ("unknown", None)


def test_transfer_is_done_although_its_vote_requests_are_not_captured() -> None:
    fact = transfer(handed_over(led()).at(1500).append(2, 3, 3, (1, 1)).at(9000).result(3, 2, 3, 1))
    assert (fact.outcome, fact.seconds, fact.reason) == ("done", 0.5, None)


def test_much_later_leadership_of_the_target_is_not_due_to_the_transfer() -> None:
    fact = transfer(handed_over(led()).at(3500).append(2, 3, 3, (1, 1)).at(9000).result(3, 2, 3, 1))
    assert (fact.outcome, fact.reason) == ("ignored", "unknown")


def campaigned(pre: int = 0) -> Script:
    return handed_over(led()).request_vote(2, 1, 3, disrupt=1, pre=pre).request_vote(2, 3, 3, disrupt=1, pre=pre)


def outvoted() -> Script:
    """Both other servers have entry 2 of term 2, but the target does not."""
    script = led().append(1, 3, 2, (1, 1), command(2)).result(3, 1, 2, 2)
    script = handed_over(script, 2).request_vote(2, 1, 3, disrupt=1).request_vote(2, 3, 3, disrupt=1)
    return script.vote(3, 2, 3, 0).vote(1, 2, 3, 0).at(4000)


def test_transfer_refused_by_most_voters_lists_their_reasons() -> None:
    script = outvoted()
    fact = transfer(script)
    assert (fact.outcome, fact.reason) == ("failed", "refused")
    assert fact.refused == (Refusal(3, "log_behind"), Refusal(1, "log_behind"))
    (finding,) = [finding for finding in analyze(script.packets()).findings if finding.kind == "failed_transfer"]
    assert "servers 3 and 1 refused (the candidate's log is behind)" in finding.text


def test_transfer_fails_when_a_heartbeat_of_the_old_leader_aborts_it() -> None:
    """Releases 0.9.21 to 0.10.1 with pre-vote: a pre-vote with the flag, and then the old leader again."""
    script = campaigned(pre=1)
    for step in range(5):
        beat(script.at(1100 + 100 * step), 1, 2)
    fact = transfer(script.at(4000).result(2, 1, 2, 1))
    assert (fact.outcome, fact.reason) == ("failed", "old_leader_went_on")


def test_queued_messages_do_not_mean_that_the_old_leader_kept_leading() -> None:
    fact = transfer(campaigned().append(1, 3, 2, (1, 1)).at(4000).result(3, 1, 2, 1))
    assert (fact.outcome, fact.reason) == ("failed", "unknown")


def test_another_server_may_be_elected_instead() -> None:
    script = (
        campaigned().at(2500).request_vote(3, 1, 4).vote(1, 3, 4, 1).append(3, 1, 4, (1, 1)).at(4000).result(1, 3, 4, 1)
    )
    assert (transfer(script).outcome, transfer(script).reason) == ("failed", "other_leader")


def test_campaign_at_the_end_of_the_capture_has_not_failed() -> None:
    fact = transfer(campaigned())
    assert (fact.outcome, fact.reason) == ("unknown", None)
    assert transfer(campaigned().vote(3, 2, 3, 1).append(2, 3, 3, (1, 1))).reason is None


def test_json_and_text_agree() -> None:
    report = analyze(outvoted().packets())
    (record,) = report_record(report, Clock())["clusters"][0]["transfers"]
    assert (record["outcome"], record["reason"], record["seconds"]) == ("failed", "refused", None)
    reasons = [{"voter": voter, "voter_str": str(voter), "reason": "log_behind"} for voter in (3, 1)]
    assert record["refused"] == reasons
    text = "\n".join(report_text(report, Clock(), Style()))
    (row,) = text.split("\nLeadership transfers\n")[1].split("\n\n")[0].splitlines()[1:]
    assert "failed refused by 1, 3 (log is behind)" in " ".join(row.split())
