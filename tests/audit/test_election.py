"""EL rules: each kind of invalid election is reported with the right servers and frames."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import audit
from raft_dissect.util import bounded
from tests.support import captures
from tests.support.build.growth import storm
from tests.support.build.scenarios import scenario
from tests.support.drive.audits import accusations, brief, of_file, of_scenario, skipped, times_held

if TYPE_CHECKING:
    from raft_dissect.audit import AuditFinding

NO_PRE_VOTE = "s7-cowsql-0.22.1-nopv.pcap"
PRE_VOTE = "s7-canon-0.18.1-pv.pcap"
DQLITE = "dq7-dqlite-1.18.6.pcap"
LOOPBACK = "lo-cowsql-0.22.1.pcap"
STALL = "s7-stall-canon-0.18.1.pcap"
ELECTION = [f"EL-{number:02}" for number in range(1, 16)]


def three(release: str, text: str, *rules: str) -> list[AuditFinding]:
    """Return the findings of a scenario that starts with three servers: leader 1, term 1, a log up to index 5."""
    return of_scenario(f"cluster 1 2 3 release {release}\ninclude start-of-three\n{text}", *rules)


def only(found: list[AuditFinding]) -> AuditFinding:
    (finding,) = found
    return finding


def test_a_second_leader_of_a_term_is_named_with_the_first() -> None:
    found = three("canonical-0.18.1", "at 950ms 3 -> 2 AppendEntries term=1 prev=5/1 commit=5", "EL-01")
    finding = only(found)
    first = finding.evidence[0].frame
    assert finding.message == f"Server 1 (frame {first}) and server 3 both acted as leader in term 1."
    assert (finding.verdict, finding.server, finding.peer, finding.term) == ("violation", 3, 1, 1)
    assert finding.evidence[0] < finding.place


def test_a_sole_voter_leads_without_an_election() -> None:
    """Leader 1 demotes itself. Server 3 then starts, and takes over the current term."""
    text = """
        at 950ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5 entries=change(1 standby, 2 standby, 3 voter)
        at 2000ms 3 -> 2 AppendEntries term=1 prev=6/1 commit=6
    """
    assert [known.defect.id for known in only(three("canonical-0.11.3", text, "EL-01")).defects] == ["B27"]
    several = text.replace("2 standby", "2 voter")
    assert [known.defect.id for known in only(three("canonical-0.11.3", several, "EL-01")).defects] == ["B2"]


def test_the_order_of_two_votes_does_not_matter() -> None:
    """The second candidate's request and grant are captured first."""
    text = """
        at 2300ms 3 -> 1 RequestVote term=2 last=5/1
        at 2301ms 1 -> 3 RequestVoteResult term=2 granted
        at 2302ms 2 -> 1 RequestVote term=2 last=5/1
        at 2303ms 1 -> 2 RequestVoteResult term=2 granted as second
    """
    finding = only(three("canonical-0.18.1", text, "EL-02"))
    assert (finding.server, finding.peer, finding.term, finding.verdict) == (1, 2, 2, "violation")


def test_repeated_votes_and_pre_votes_are_not_double_votes() -> None:
    text = """
        at 2300ms 2,3 -> 1 RequestVote term=2 last=5/1 pre
        at 2301ms 1 -> 2,3 RequestVoteResult term=2 granted pre
        at 2302ms 2 -> 1 RequestVote term=2 last=5/1
        at 2303ms 1 -> 2 RequestVoteResult term=2 granted
        at 2304ms 1 -> 2 RequestVoteResult term=2 granted
    """
    assert not three("canonical-0.18.1", text, "EL-02", "EL-03")


def test_a_transfer_does_not_allow_a_second_vote() -> None:
    """Old releases' leaders vote for the transfer target even if they already voted in that term."""
    text = """
        at 950ms  1 -> 2 TimeoutNow term=1 last=5/1
        at 951ms  3 -> 1 RequestVote term=2 last=5/1 disrupt
        at 952ms  1 -> 3 RequestVoteResult term=2 granted
        at 953ms  2 -> 1 RequestVote term=2 last=5/1 disrupt
        at 954ms  1 -> 2 RequestVoteResult term=2 granted
    """
    finding = only(three("canonical-0.10.0", text, "EL-02"))
    assert (finding.server, finding.peer, finding.verdict) == (1, 2, "violation")


def test_unflagged_vote_responses_are_matched_by_position() -> None:
    """Up to v0.11.2, starting a pre-vote erases server 1's vote for server 2, so it also votes for server 3.

    The pre-vote responses carry the previous term and the real ones term 2. Neither has a pre-vote flag.
    """
    text = """
        at 2300ms 2 -> 1 RequestVote term=2 last=5/1 pre
        at 2301ms 1 -> 2 RequestVoteResult term=1 granted
        at 2302ms 2 -> 1 RequestVote term=2 last=5/1
        at 2303ms 1 -> 2 RequestVoteResult term=2 granted
        at 2310ms 1 -> 3 RequestVote term=3 last=5/1 pre
        at 2311ms 3 -> 1 RequestVote term=2 last=5/1
        at 2312ms 1 -> 3 RequestVoteResult term=2 granted as second
    """
    finding = only(three("canonical-0.10.0", text, "EL-02"))
    assert (finding.server, finding.peer, finding.term) == (1, 3, 2)
    pre = """
        at 2300ms 2 -> 1 RequestVote term=2 last=5/1
        at 2301ms 1 -> 2 RequestVoteResult term=2 granted
        at 2302ms 3 -> 1 RequestVote term=3 last=5/1 pre
        at 2303ms 1 -> 3 RequestVoteResult term=2 granted
    """
    assert not three("canonical-0.10.0", pre, "EL-02", "EL-03")


def test_a_candidate_that_votes_for_another_is_reported_in_either_order() -> None:
    text = """
        at 2300ms 3 -> 2 RequestVote term=2 last=5/1
        at 2301ms 2 -> 3 RequestVoteResult term=2 granted
        at 2302ms 2 -> 1 RequestVote term=2 last=5/1 as own
    """
    finding = only(three("canonical-0.18.1", text, "EL-03"))
    assert (finding.server, finding.peer, finding.verdict, finding.message.count("frame")) == (2, 3, "violation", 2)


COMMITTED = """
    at 1000ms 1 -> 2 AppendEntries term=1 prev=5/1 commit=5 entries=command
    at 1002ms 2 -> 1 AppendEntriesResult term=1 last=6
    at 1100ms 1 -> 2 AppendEntries term=1 prev=6/1 commit={commit}
    at 1101ms 2 -> 1 AppendEntriesResult term=1 last=6
    at 2300ms 3 -> 2 RequestVote term=2 last=5/1
    at 2301ms 2 -> 3 RequestVoteResult term=2 granted
"""


def test_a_voter_can_lose_only_uncommitted_entries_to_another_leader() -> None:
    """Server 2 has entry 6 of term 1 when it votes for server 3. Only a leader of term 2 can have removed it."""
    finding = only(three("canonical-0.18.1", COMMITTED.format(commit=6), "EL-04"))
    assert (finding.server, finding.peer, finding.log_index) == (2, 3, 6)
    uncommitted = COMMITTED.format(commit=5)
    assert only(three("canonical-0.18.1", uncommitted, "EL-04")).verdict == "violation"
    assert only(three("canonical-0.18.1", uncommitted.replace("term=2", "term=3"), "EL-04")).verdict == "suspect"


def test_a_vote_before_receiving_the_entry_is_valid() -> None:
    """The acknowledgement has the same term as the vote, so it may be the later one, whatever the timestamps."""
    text = """
        at 1000ms 3 -> 2 RequestVote term=2 last=5/1
        at 1200ms 1 -> 2,3 AppendEntries term=2 prev=5/1 commit=5 entries=command
        at 1202ms 2,3 -> 1 AppendEntriesResult term=2 last=6
        at 1300ms 1 -> 2,3 AppendEntries term=2 prev=6/2 commit=6
        at 1302ms 2 -> 3 RequestVoteResult term=2 granted
    """
    assert not three("canonical-0.18.1", text, "EL-04")


def test_inconsistent_vote_requests_are_reported() -> None:
    text = """
        at 2300ms 2 -> 1 RequestVote term=2 last=5/1
        at 2300ms 2 -> 3 RequestVote term=2 last=4/1
    """
    finding = only(three("canonical-0.18.1", text, "EL-05"))
    assert (finding.verdict, finding.server, finding.peer) == ("violation", 2, 3)


def test_an_unrequested_vote_is_reported() -> None:
    text = """
        at 2300ms 2 -> 3 RequestVote term=2 last=5/1
        at 2301ms 3 -> 2 RequestVoteResult term=4 granted
    """
    # The request may have been the last packet, and lost from the capture.
    assert only(three("canonical-0.18.1", text, "EL-06")).verdict == "suspect"
    finding = only(three("canonical-0.18.1", f"{text}\nat 2310ms 2 -> 3 AppendEntries term=2 prev=5/1", "EL-06"))
    assert (finding.verdict, finding.server, finding.peer, finding.term) == ("violation", 3, 2, 4)


def test_a_resumed_voter_responds_to_requests_of_evicted_terms(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounded, "MAX_TERMS", 2)
    terms = range(2, 7)
    asks = "".join(f"at {1000 * term}ms 2 -> 3 RequestVote term={term} last=5/1\n" for term in terms)
    votes = "".join(f"at {9000 + term}ms 3 -> 2 RequestVoteResult term={term} granted\n" for term in terms)
    assert not three("canonical-0.18.1", asks + votes, "EL-06")


PRE_VOTE_ANSWER = """
    at 2300ms 2 -> 3 RequestVote term=3 last=5/1
    at 2301ms 3 -> 2 RequestVoteResult term=1 refused
    at 3300ms 2 -> 3 RequestVote term=4 last=5/1 pre
    at 3301ms 3 -> 2 RequestVoteResult term={term} granted pre
    at 3302ms 2 -> 3 RequestVote term=4 last=5/1
"""


@pytest.mark.parametrize(
    ("release", "term", "severities"),
    [
        ("canonical-0.18.1", 4, []),
        ("canonical-0.18.1", 1, ["error"]),
        ("canonical-0.18.1", 3, ["error"]),
        ("canonical-0.11.3", 3, []),  # its own term equals the candidate's, so the grant counts
        ("canonical-0.11.3", 1, ["warning"]),  # the candidate is in term 3, and discards this as stale
    ],
)
def test_a_pre_vote_response_has_the_requests_term_since_0_14(release: str, term: int, severities: list[str]) -> None:
    found = three(release, PRE_VOTE_ANSWER.format(term=term), "EL-06")
    assert [finding.severity for finding in found] == severities


REAL_ROUND = """
    at 2300ms 2 -> 1,3 RequestVote term=2 last=5/1 pre
    at 2301ms 1,3 -> 2 RequestVoteResult term=2 {answer} pre
    at 2302ms 2 -> 1,3 RequestVote term=2 last=5/1
    at 2303ms 1,3 -> 2 RequestVoteResult term=2 refused
"""


def test_real_votes_require_a_pre_vote_majority() -> None:
    finding = only(three("canonical-0.18.1", REAL_ROUND.format(answer="refused"), "EL-07"))
    assert (finding.severity, finding.server, finding.term) == ("error", 2, 2)
    assert "1 of 3 voters" in finding.message
    assert not three("canonical-0.18.1", REAL_ROUND.format(answer="granted"), "EL-07")


def test_a_pre_vote_counts_even_if_another_one_follows() -> None:
    again = """
        at 4300ms 2 -> 1,3 RequestVote term=3 last=5/1 pre
        at 4301ms 1,3 -> 2 RequestVoteResult term=3 granted pre
    """
    assert not three("canonical-0.18.1", REAL_ROUND.format(answer="granted") + again, "EL-07")
    assert only(three("canonical-0.18.1", REAL_ROUND.format(answer="refused") + again, "EL-07")).term == 2


def test_the_active_leader_rule_is_skipped_without_heartbeats() -> None:
    assert skipped(storm(3).packets(), "EL-09") == {"unknown_timers"}


def test_disrupt_leader_requires_timeout_now() -> None:
    asks = "at 1950ms 2 -> 1,3 RequestVote term=2 last=5/1 disrupt\nat 1951ms 1,3 -> 2 RequestVoteResult term=2 granted"
    finding = only(three("canonical-0.18.1", asks, "EL-08"))
    assert (finding.verdict, finding.server, finding.term) == ("violation", 2, 2)
    assert not three("canonical-0.18.1", f"at 1940ms 1 -> 2 TimeoutNow term=1 last=5/1\n{asks}", "EL-08")


@pytest.mark.parametrize(("release", "severity"), [("canonical-0.10.0", "warning"), ("canonical-0.18.1", "error")])
def test_a_transfer_by_pre_votes_is_a_defect_of_old_releases(release: str, severity: str) -> None:
    text = """
        at 950ms 1 -> 2 TimeoutNow term=1 last=5/1
        at 951ms 2 -> 1 RequestVote term=2 last=5/1 pre disrupt
    """
    assert only(three(release, text, "EL-08")).severity == severity


def test_a_follower_with_an_active_leader_grants_no_votes() -> None:
    text = "at 915ms 2 -> 3 RequestVote term=2 last=5/1 pre\nat 916ms 3 -> 2 RequestVoteResult term=2 granted pre"
    finding = only(three("canonical-0.18.1", text, "EL-09"))
    assert (finding.severity, finding.server, finding.peer) == ("warning", 3, 2)
    late = text.replace("915ms", "2915ms").replace("916ms", "2916ms")
    assert not three("canonical-0.18.1", late, "EL-09")


DEMOTED = """
    at 1000ms 1 -> 2,3 AppendEntries term=1 prev=5/1 commit=5 entries=change(1 voter, 2 voter, 3 standby)
    at 1002ms 2,3 -> 1 AppendEntriesResult term=1 last=6
    at 1100ms 1 -> 2,3 AppendEntries term=1 prev=6/1 commit=6
    at 1101ms 2,3 -> 1 AppendEntriesResult term=1 last=6
"""


def test_a_demoted_candidate_is_a_warning_and_a_demoted_voter_an_error() -> None:
    stands = three("canonical-0.9.15", f"{DEMOTED}\nat 2300ms 3 -> 1,2 RequestVote term=2 last=6/1", "EL-10")
    assert {(finding.severity, finding.server) for finding in stands} == {("warning", 3)}
    votes = (
        f"{DEMOTED}\nat 2300ms 2 -> 3 RequestVote term=2 last=6/1\nat 2301ms 3 -> 2 RequestVoteResult term=2 granted"
    )
    found = three("canonical-0.18.1", votes, "EL-10")
    # Candidate 2 also has the configuration, and asks only its voters.
    assert {(finding.verdict, finding.server, finding.peer) for finding in found} == {
        ("violation", 2, 3),
        ("violation", 3, 2),
    }


MINORITY = """
    at 2300ms 2 -> 1,3 RequestVote term=2 last=5/1
    at 2301ms 1,3 -> 2 RequestVoteResult term=2 refused
    at 2310ms 2 -> 1,3 AppendEntries term=2 prev=5/1 commit=5 entries=command
    at 2312ms 1,3 -> 2 AppendEntriesResult term=2 last=6
"""


def test_a_leader_with_only_its_own_vote_is_reported() -> None:
    finding = only(three("canonical-0.18.1", MINORITY, "EL-11"))
    assert (finding.verdict, finding.server, finding.term) == ("violation", 2, 2)
    assert "1 of 3 votes" in finding.message


def test_pre_vote_responses_are_not_votes() -> None:
    """Releases up to v0.11.2 count the second pre-vote response as a real vote."""
    text = """
        at 2300ms 2 -> 1,3 RequestVote term=2 last=5/1 pre
        at 2301ms 1,3 -> 2 RequestVoteResult term=1 granted
        at 2302ms 2 -> 1,3 RequestVote term=2 last=5/1
        at 2304ms 2 -> 1,3 AppendEntries term=2 prev=5/1 commit=5
        at 2305ms 1,3 -> 2 RequestVoteResult term=2 refused
        at 2306ms 1,3 -> 2 AppendEntriesResult term=2 last=5
    """
    assert only(three("canonical-0.10.0", text, "EL-11")).verdict == "violation"


def test_majority_is_not_checked_if_a_voters_connection_is_missing() -> None:
    loaded = scenario(f"cluster 1 2 3 release canonical-0.18.1\ninclude start-of-three\n{MINORITY}")
    host = bytes([10, 0, 0, 3])
    packets = [packet for packet in loaded.packets if host not in (packet.data[26:30], packet.data[30:34])]
    assert not [finding for finding in audit(packets).findings if finding.rule.id == "EL-11"]


def test_terms_do_not_rise_faster_than_elections_can_be_held() -> None:
    finding = only(three("canonical-0.18.1", "at 950ms 2 -> 1 AppendEntriesResult term=5000 last=5", "EL-13"))
    assert (finding.severity, finding.server, finding.term) == ("warning", 2, 5000)
    assert not three("canonical-0.18.1", "at 950ms 2 -> 1 AppendEntriesResult term=5 last=5", "EL-13")


def test_responses_are_counted_across_all_connections_of_two_servers() -> None:
    """Server 3 sends ten requests, each on a new connection. The last one gets two responses."""
    rounds = "".join(
        f"""
at {at}ms  3 -> 1  RequestVote term=1 last=4/1
at {at + 2}ms  1 -> 3  RequestVoteResult term=1 refused
at {at + 4}ms  close 3 -> 1
at {at + 4}ms  close 1 -> 3
"""
        for at in range(4000, 5000, 100)
    )
    assert not three("canonical-0.18.1", rounds, "EL-14")
    again = """
at 5000ms..8000ms every 1s  1,3 -> 3,1  AppendEntriesResult term=1 last=0
at 8500ms  1 -> 3  RequestVoteResult term=1 refused
at 9000ms  1,3 -> 3,1  AppendEntriesResult term=1 last=0
"""
    finding = only(three("canonical-0.18.1", rounds + again, "EL-14"))
    assert "11 RequestVoteResult messages to server 3, but was sent only 10 requests" in finding.message


@pytest.mark.parametrize("file", captures.CLEAR)
def test_real_clusters_have_valid_elections(file: str) -> None:
    verdicts = of_file(file)
    assert [found for found in accusations(verdicts) if found.rule in ELECTION] == []


def test_election_rules_are_evaluated_in_real_captures() -> None:
    for rule, file in [
        ("EL-01", PRE_VOTE),
        ("EL-02", PRE_VOTE),
        ("EL-03", PRE_VOTE),
        ("EL-04", PRE_VOTE),
        ("EL-05", PRE_VOTE),
        ("EL-06", PRE_VOTE),
        ("EL-07", DQLITE),
        ("EL-08", "s5-canon-0.18.1.pcap"),
        ("EL-09", PRE_VOTE),
        ("EL-10", DQLITE),
        ("EL-11", DQLITE),
        ("EL-12", PRE_VOTE),
        ("EL-13", PRE_VOTE),
    ]:
        assert times_held(of_file(file), rule), rule


def test_pre_votes_in_a_real_transfer_of_an_old_release_are_warnings() -> None:
    every = [brief(f) for f in of_file("s5-canon-0.10.0.pcap").findings]
    found = [f for f in every if f.rule.startswith("EL")]
    assert {(f.rule, f.verdict, f.severity) for f in found} == {("EL-08", "observation", "warning")}
    assert [f.frame for f in found] == [251, 713, 1171, 1437]


def test_a_truncated_request_can_justify_a_grant() -> None:
    """The snaplen cuts off the requests' pre-vote flag, but leaves the shorter responses complete."""
    short = [packet._replace(data=packet.data[:128]) for packet in captures.packets("s4-ipv6-cowsql-0.22.1.pcap")]
    verdicts = audit(short)
    assert not accusations(verdicts)
    (tally,) = (tally for tally in verdicts.tallies if tally.rule.id == "EL-06")
    assert tally.not_evaluated["cut_short"]
