"""LT rules: the target and timing of TimeoutNow, and what the leader and the target do next."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support import captures
from tests.support.build.scenarios import load
from tests.support.drive.audits import findings, of_file, of_scenario, times_held

if TYPE_CHECKING:
    from raft_dissect.audit import AuditFinding

REAL = "s5-canon-0.18.1.pcap"
OLD = "s5-canon-0.10.0.pcap"
RULES = ["LT-01", "LT-02", "LT-03", "LT-04", "LT-05"]
ELECTED = """
    at 952ms 2 -> 1,3 RequestVote term=2 last=5/1 disrupt
    at 953ms 1,3 -> 2 RequestVoteResult term=2 granted
    at 955ms 2 -> 1,3 AppendEntries term=2 prev=5/1 commit=5
    at 957ms 1,3 -> 2 AppendEntriesResult term=2 last=5
"""
LED_ON = """
    at 1006ms..1906ms every 100ms 1 -> 2,3 AppendEntries term=1 prev={end}/1 commit=5
    at 1007ms..1907ms every 100ms 2,3 -> 1 AppendEntriesResult term=1 last={end}
"""


def three(text: str, *rules: str, release: str = "canonical-0.18.1") -> list[AuditFinding]:
    """Return the findings of a scenario that starts with three servers: leader 1, term 1, a log up to index 5."""
    return of_scenario(f"cluster 1 2 3 release {release}\ninclude start-of-three\n{text}", *rules)


def only(found: list[AuditFinding]) -> AuditFinding:
    (finding,) = found
    return finding


def test_a_correct_transfer_has_no_findings() -> None:
    assert not three(f"at 950ms 1 -> 2 TimeoutNow term=1 last=5/1{ELECTED}")


def test_a_transfer_to_a_non_voter_is_reported() -> None:
    text = """
        at 910ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5 entries=change(1 voter, 2 voter, 3 standby)
        at 912ms 2,3 -> 1 AppendEntriesResult term=1 last=6
        at 950ms 1 -> 3   TimeoutNow term=1 last=6/1
    """
    finding = only(three(text, "LT-01"))
    assert (finding.verdict, finding.server, finding.peer, finding.term) == ("violation", 1, 3, 1)


UNSTORED = """
    at 948ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5 entries=command
    at 949ms 1 -> 2   TimeoutNow term=1 last=6/1
    at 950ms 3 -> 1   AppendEntriesResult term=1 last=6
"""


def test_timeout_now_before_the_target_has_caught_up_is_reported() -> None:
    """Releases before v0.18.0 send TimeoutNow directly after the entries."""
    finding = only(three(UNSTORED + ELECTED.replace("last=5/1", "last=6/1"), "LT-02", release="canonical-0.17.1"))
    assert (finding.severity, finding.server, finding.peer, finding.log_index) == ("warning", 1, 2, 6)


def test_an_acknowledgement_may_cross_timeout_now() -> None:
    stored = "\nat 951ms 2 -> 1 AppendEntriesResult term=1 last=6"
    assert not three(UNSTORED + stored + ELECTED.replace("last=5/1", "last=6/1"), "LT-02")


def test_a_target_that_does_nothing_ignores_the_transfer() -> None:
    (finding,) = findings(load("ignored-transfer").packets)
    assert (finding.rule.id, finding.severity, finding.peer) == ("LT-03", "warning", 2)
    assert finding.message == "Server 2 ignored TimeoutNow from leader 1 in term 1."


def test_a_target_that_is_still_persisting_entries_ignores_the_transfer() -> None:
    found = three(UNSTORED + LED_ON.format(end=5) + "\nat 5s silence", "LT-02", "LT-03")
    assert [finding.rule.id for finding in found] == ["LT-02", "LT-03"]
    assert found[1].message.endswith("it had acknowledged only up to entry 5 of 6.")


def test_a_transfer_aborted_after_a_pre_vote_has_its_own_message() -> None:
    """With pre-vote in releases v0.9.21 to v0.10.1, the old leader keeps leading."""
    text = """
        at 950ms 1 -> 2 TimeoutNow term=1 last=5/1
        at 951ms 2 -> 1,3 RequestVote term=2 last=5/1 pre disrupt
    """
    found = three(text + LED_ON.format(end=5) + "\nat 5s silence", "LT-03", "EL-08", release="canonical-0.10.0")
    assert {finding.rule.id for finding in found} == {"EL-08", "LT-03"}
    assert "only requested pre-votes" in found[0].message


def test_new_entries_during_a_transfer_are_reported() -> None:
    text = """
        at 950ms 1 -> 2   TimeoutNow term=1 last=5/1
        at {when} 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5 entries=command
        at 5s silence
    """
    finding = only(three(text.replace("{when}", "960ms"), "LT-04"))
    assert (finding.severity, finding.server, finding.log_index) == ("warning", 1, 6)
    assert not three(text.replace("{when}", "2100ms"), "LT-04")  # the transfer was abandoned


@pytest.mark.parametrize(("when", "found"), [("960ms", 1), ("2010ms", 0)])
def test_two_targets_at_once_are_found(when: str, found: int) -> None:
    text = (
        f"at 950ms 1 -> 2 TimeoutNow term=1 last=5/1{LED_ON.format(end=5)}\nat {when} 1 -> 3 TimeoutNow term=1 last=5/1"
    )
    assert len(three(text, "LT-05")) == found


def test_truncated_flags_are_not_an_ignored_transfer() -> None:
    packets = [packet._replace(data=packet.data[:96]) for packet in captures.packets(REAL)]
    assert findings(packets, *RULES) == []


def test_a_capture_that_ends_after_timeout_now_has_no_finding() -> None:
    assert not three(
        "at 950ms 1 -> 2 TimeoutNow term=1 last=5/1\nat 960ms 2 -> 1 AppendEntriesResult term=1 last=5", "LT-03"
    )


@pytest.mark.parametrize("file", [REAL, OLD])
def test_transfer_rules_are_evaluated_in_real_captures(file: str) -> None:
    assert [times_held(of_file(file), rule) for rule in RULES] == [4] * len(RULES)
