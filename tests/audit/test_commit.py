"""CM rules. Expected values come from section 5.4.2 and figures 2 and 8 of the Raft paper."""

from __future__ import annotations

import pytest

from raft_dissect.api import audit
from tests.support import captures
from tests.support.build.mutants.editing import freeze
from tests.support.build.mutations import transcript
from tests.support.build.packets import MILLISECOND, SECOND
from tests.support.build.scenarios import load, scenario
from tests.support.drive.audits import accusations, accused, after_start, errors_at, findings, one, skipped, tally

S6 = "s6-canon-0.18.1.pcap"
"""Server 3 leads term 2, and the configuration is in the capture."""
OLD = "s5-canon-0.10.0.pcap"
"""A release that counts entries of earlier terms (B5)."""


def test_a_commit_index_beyond_the_log_is_reported() -> None:
    """The leader keeps sending the same value to all followers, so it never decreases."""
    packets = after_start(
        """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=9    as beyond
at 1001ms  2,3 -> 1  AppendEntriesResult term=1 last=5
at 1100ms..4900ms every 100ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=9
at 1101ms..4901ms every 100ms  2,3 -> 1  AppendEntriesResult term=1 last=5
""",
        "cowsql-0.22.1",
    )
    # Leader 1's election is not in the capture, so its earlier requests are unknown.
    assert skipped(packets, "CM-01") >= {"earlier_history"}
    assert not errors_at(packets)
    elected = after_start(
        """
at 1350ms  kill 1
at 3700ms  2 -> 3  RequestVote term=3 last=5/1
at 3702ms  3 -> 2  RequestVoteResult term=3 granted
at 3800ms  2 -> 3  AppendEntries term=3 prev=5/1 commit=5
at 3801ms  3 -> 2  AppendEntriesResult term=3 last=5
at 3900ms..4900ms every 100ms  2 -> 3  AppendEntries term=3 prev=5/1 commit=9
at 3901ms..4901ms every 100ms  3 -> 2  AppendEntriesResult term=3 last=5
at 5000ms  1 -> 2  RequestVote term=3 last=5/1
at 5001ms  2 -> 1  AppendEntries term=3 prev=5/1 commit=9
at 5101ms  2 -> 1  AppendEntries term=3 prev=5/1 commit=9
""",
        "cowsql-0.22.1",
    )
    finding = one(elected, "CM-01")
    assert (finding.verdict, finding.server, finding.term, finding.log_index) == ("violation", 2, 3, 9)
    assert "its log ends at index 5" in finding.message


@pytest.mark.parametrize("release", ["canonical-0.18.1", "cowsql-0.22.1"])
def test_a_commit_index_beyond_entries_that_are_sent_later_is_reported(release: str) -> None:
    """AppendEntries carries all of the leader's entries, so it had no entry 9 at 1000 ms."""
    packets = after_start(
        """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=9 entries=command
at 1001ms  2,3 -> 1  AppendEntriesResult term=1 last=6
at 1100ms  1 -> 2,3  AppendEntries term=1 prev=6/1 commit=6 entries=command*3
at 1101ms  2,3 -> 1  AppendEntriesResult term=1 last=9
at 1200ms  1 -> 2,3  AppendEntries term=1 prev=9/1 commit=9
""",
        release,
    )
    finding = next(finding for finding in findings(packets) if finding.rule.id == "CM-01")
    assert (finding.verdict, finding.server, finding.term, finding.log_index) == ("violation", 1, 1, 9)
    assert {finding.rule.id for finding in findings(packets) if finding.verdict != "observation"} == {"CM-01"}


def test_a_sole_voter_can_commit_entries_that_it_has_not_sent() -> None:
    """Server 2 is a standby that catches up, 32 entries at a time."""
    packets = scenario(
        """
cluster 1 2 release cowsql-0.22.1
at 0ms    1 -> 2    AppendEntries term=1 prev=60/1 commit=60
at 2ms    2 -> 1    AppendEntriesResult term=1 rejected=60 last=0
at 10ms   1 -> 2    AppendEntries term=1 prev=0/0 commit=60 entries=change(1 voter, 2 standby),command*31
at 12ms   2 -> 1    AppendEntriesResult term=1 last=32
at 20ms   1 -> 2    AppendEntries term=1 prev=32/1 commit=90 entries=command*32
at 22ms   2 -> 1    AppendEntriesResult term=1 last=64
at 4000ms 1 -> 2    AppendEntries term=1 prev=64/1 commit=90
at 4002ms 2 -> 1    AppendEntriesResult term=1 last=64
"""
    ).packets
    assert not errors_at(packets)


def test_a_commit_that_followers_contradict_is_reported() -> None:
    loaded = load("commit-without-majority")
    (expected,) = loaded.expectations
    finding = one(loaded.packets, "CM-02")
    assert (finding.verdict, finding.server, finding.term) == ("violation", expected.server, expected.term)
    assert finding.place.frame == expected.frame


def test_a_commit_by_one_of_three_voters_is_reported() -> None:
    """The leader commits index 6, while its followers keep acknowledging less for seconds."""
    packets = after_start(
        """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=5 entries=command
at 1100ms..4900ms every 100ms  1 -> 2,3  AppendEntries term=1 prev=6/1 commit=6
at 1101ms..4901ms every 100ms  2,3 -> 1  AppendEntriesResult term=1 last=5
"""
    )
    finding = one(packets, "CM-02")
    assert (finding.verdict, finding.log_index, finding.server) == ("violation", 6, 1)
    assert "servers 1, 2 and 3; only server 1 can have" in finding.message


def test_without_a_configuration_the_recipients_of_vote_requests_count_as_voters() -> None:
    """Both followers stall for 700 ms while the leader keeps committing; there could be other voters."""
    dialogue = transcript("s1-canon-0.18.1.pcap")
    answer = dialogue.find("AppendEntriesResult", 30, receiver=3)
    freeze(dialogue, answer.time_ns + 1, 700 * MILLISECOND, 3)
    assert {(accusation.rule, accusation.verdict) for accusation in accused(dialogue)} == {("CM-02", "suspect")}


def test_one_of_two_followers_is_a_majority_with_the_leader() -> None:
    packets = after_start(
        """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=5 entries=command
at 1003ms  2 -> 1    AppendEntriesResult term=1 last=6
at 1100ms..4900ms every 100ms  1 -> 2,3  AppendEntries term=1 prev=6/1 commit=6
at 1101ms..4901ms every 100ms  2 -> 1    AppendEntriesResult term=1 last=6
at 1102ms..4902ms every 100ms  3 -> 1    AppendEntriesResult term=1 last=5
"""
    )
    assert not errors_at(packets)
    assert tally(packets, "CM-02").held


def test_a_voter_added_later_does_not_count_against_an_earlier_commit() -> None:
    """Servers 1 and 2 commit index 6 among three voters. Index 7 adds voters 4 and 5, whose logs are still empty."""
    packets = after_start(
        """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=5 entries=command
at 1003ms  2 -> 1    AppendEntriesResult term=1 last=6
at 1010ms  1 -> 2,3  AppendEntries term=1 prev=6/1 commit=6 entries=change(1 voter, 2 voter, 3 voter, 4 voter)
at 1013ms  2 -> 1    AppendEntriesResult term=1 last=6
at 1100ms..4900ms every 100ms  1 -> 2,3  AppendEntries term=1 prev=7/1 commit=6
at 1101ms..4901ms every 100ms  2,3 -> 1    AppendEntriesResult term=1 last=6
"""
    )
    assert not [error for error in errors_at(packets) if error[0] == "CM-02"]


@pytest.mark.parametrize("file", [S6, "dq4-dqlite-1.18.6.pcap"])
def test_majorities_are_seen_in_real_captures(file: str) -> None:
    assert tally(file, "CM-02").held > 100


@pytest.mark.parametrize("file", [OLD])
def test_old_terms_are_counted_by_an_old_release(file: str) -> None:
    """According to the servers' logs, terms 3 to 6 start with a last entry from the previous term."""
    found = findings(file, "CM-03")
    assert [(finding.server, finding.term) for finding in found] == [(1, 3), (3, 4), (1, 5), (2, 6)]
    assert {finding.verdict for finding in found} == {"violation"}


@pytest.mark.parametrize("file", ["s5-canon-0.18.1.pcap", "s2-cowsql-0.22.1.pcap", "s3-cowsql-0.22.1.pcap"])
def test_old_terms_are_not_counted_by_newer_releases(file: str) -> None:
    assert tally(file, "CM-03").held
    assert not findings(file, "CM-03")


def test_a_new_leader_that_counts_an_old_entry_is_reported() -> None:
    """Figure 8: the entry at 6 is of term 1, and the leader of term 3 raises its commit index to it."""
    packets = after_start(
        """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=5 entries=command
at 1003ms  2,3 -> 1  AppendEntriesResult term=1 last=6
at 1350ms  kill 1
at 3700ms  2 -> 3  RequestVote term=3 last=6/1
at 3702ms  3 -> 2  RequestVoteResult term=3 granted
at 3710ms  2 -> 3  AppendEntries term=3 prev=6/1 commit=5
at 3711ms  3 -> 2  AppendEntriesResult term=3 last=6
at 3810ms  2 -> 3  AppendEntries term=3 prev=6/1 commit=6
at 3811ms  3 -> 2  AppendEntriesResult term=3 last=6
""",
        "canonical-0.11.3",
    )
    finding = one(packets, "CM-03")
    assert (finding.verdict, finding.server, finding.term, finding.log_index) == ("violation", 2, 3, 6)


def test_an_inherited_commit_index_is_not_checked() -> None:
    packets = after_start(
        """
at 1350ms  kill 1
at 3700ms  2 -> 3  RequestVote term=3 last=5/1
at 3702ms  3 -> 2  RequestVoteResult term=3 granted
at 3710ms..4710ms every 100ms  2 -> 3  AppendEntries term=3 prev=5/1 commit=5
at 3711ms..4711ms every 100ms  3 -> 2  AppendEntriesResult term=3 last=5
"""
    )
    assert not errors_at(packets)


def test_the_first_commit_index_after_a_snapshot_is_inherited() -> None:
    packets = after_start(
        """
at 950ms  kill 1
at 3600ms 2 -> 3  RequestVote term=3 last=5/1
at 3602ms 3 -> 2  RequestVoteResult term=3 granted
at 3604ms 2 -> 3  InstallSnapshot term=3 last=4/1 conf=3(1 voter, 2 voter, 3 voter) size=64
at 3606ms 3 -> 2  AppendEntriesResult term=3 last=4
at 3608ms 2 -> 3  AppendEntries term=3 prev=4/1 commit=4 entries=command@1
at 3610ms 3 -> 2  AppendEntriesResult term=3 last=5
"""
    )
    assert not findings(packets, "CM-03")
    assert not findings(packets, "CM-04")


@pytest.mark.parametrize("file", [S6])
def test_a_window_without_acknowledgements_proves_nothing(file: str) -> None:
    """For three seconds, the capture lacks all messages to leader 3."""
    packets = captures.packets(file)
    begin = packets[0].time_ns + 6 * SECOND
    worse = audit(
        [
            packet
            for packet in packets
            if packet.time_ns < begin + 6 * SECOND
            and (packet.data[30:34] != bytes([10, 77, 77, 3]) or not begin < packet.time_ns < begin + 3 * SECOND)
        ]
    )
    assert not accusations(worse)
    (lacks,) = (tally.not_evaluated for tally in worse.tallies if tally.rule.id == "CM-02")
    assert set(lacks) > skipped(file, "CM-02")


@pytest.mark.parametrize(
    ("release", "verdict", "severity"),
    [("canonical-0.11.3", "observation", "note"), ("canonical-0.18.1", "violation", "error")],
)
def test_a_commit_before_the_new_leaders_first_entry_is_reported(release: str, verdict: str, severity: str) -> None:
    """Entries 6 and 7 are not captured, but entry 8 is from term 1, so they cannot be newer."""
    packets = after_start(
        """
at 1000ms  2 -> 1    AppendEntriesResult term=1 last=5
at 1350ms  kill 1
at 3700ms  2 -> 3  RequestVote term=3 last=8/1
at 3702ms  3 -> 2  RequestVoteResult term=3 granted
at 3710ms  2 -> 3  AppendEntries term=3 prev=8/1 commit=5
at 3711ms  3 -> 2  AppendEntriesResult term=3 last=8
at 3810ms  2 -> 3  AppendEntries term=3 prev=8/1 commit=7
at 3811ms  3 -> 2  AppendEntriesResult term=3 last=8
""",
        release,
    )
    (finding,) = findings(packets, "CM-04")
    assert (finding.verdict, finding.severity, finding.server, finding.log_index) == (verdict, severity, 2, 7)
    assert not findings(packets, "CM-03")


EXPOSED = """
at 1000ms  1 -> 2    AppendEntries term=1 prev=5/1 commit=5 entries=command*3
at 1003ms  2 -> 1    AppendEntriesResult term=1 last=8
at 1350ms  kill 1
at 3700ms  3 -> 2  RequestVote term=3 last=5/1
at 3702ms  2 -> 3  RequestVoteResult term=3 granted
at 3705ms  3 -> 1  AppendEntries term=3 prev=5/1 commit=5 entries=barrier
at 3706ms  1 -> 3  AppendEntriesResult term=3 last=6
at 3710ms  3 -> 2  AppendEntries term=3 prev=5/1 commit=6
at 3711ms  2 -> 3  AppendEntriesResult term=3 last=5
"""


def test_a_commit_index_that_covers_conflicting_entries_is_reported() -> None:
    """Server 2 has leader 1's entries after index 5, and gets commit index 6 before the new entry 6."""
    (finding,) = findings(after_start(EXPOSED), "CM-05")
    assert (finding.severity, finding.server, finding.peer, finding.log_index) == ("warning", 3, 2, 6)


def test_followers_that_cap_the_commit_index_are_not_exposed() -> None:
    assert not findings(after_start(EXPOSED, "cowsql-0.22.1"), "CM-05")


def test_a_new_leader_whose_commit_index_stays_behind_is_reported() -> None:
    behind = """
at 1000ms  1 -> 2,3  AppendEntries term=1 prev=5/1 commit=5 entries=command
at 1003ms  2,3 -> 1  AppendEntriesResult term=1 last=6
at 1100ms  1 -> 2,3  AppendEntries term=1 prev=6/1 commit=6
at 1101ms  2,3 -> 1  AppendEntriesResult term=1 last=6
at 1350ms  kill 1
at 3700ms  2 -> 3  RequestVote term=3 last=6/1
at 3702ms  3 -> 2  RequestVoteResult term=3 granted
at 3710ms  2 -> 3  AppendEntries term=3 prev=6/1 commit=5
at 3711ms  3 -> 2  AppendEntriesResult term=3 last=6
at 3800ms  2 -> 3  AppendEntries term=3 prev=6/1 commit={commit} entries=barrier
at 3803ms  3 -> 2  AppendEntriesResult term=3 last=7
at 3900ms..7900ms every 100ms  2 -> 3  AppendEntries term=3 prev=7/3 commit={then}
at 3901ms..7901ms every 100ms  3 -> 2  AppendEntriesResult term=3 last=7
"""
    finding = one(after_start(behind.format(commit=5, then=5)), "CM-06")
    assert (finding.severity, finding.server, finding.term) == ("note", 2, 3)
    assert not findings(after_start(behind.format(commit=5, then=7)), "CM-06")
