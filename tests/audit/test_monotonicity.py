"""MON rules: lost terms and lost entries are distinguished from what Raft allows a server to drop."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.support.drive.audits import of_file, of_scenario, times_held

if TYPE_CHECKING:
    from raft_dissect.audit import AuditFinding

START = "include start-of-three\n"
RESTARTED = """
    at 950ms 1 -> 2,3 AppendEntries term=7 prev=5/1 commit=5
    at 951ms 2,3 -> 1 AppendEntriesResult term=7 last=5
    at 960ms kill 2
    at 1950ms 2 -> 1,3 RequestVote term={term} last={last}
    at 2050ms 2 -> 1,3 RequestVote term={term} last={last} pre
    at 6s silence
"""


def three(text: str, *rules: str, release: str = "canonical-0.18.1") -> list[AuditFinding]:
    """Return the findings of a scenario that starts with three servers: leader 1, term 1, a log up to index 5."""
    return of_scenario(f"cluster 1 2 3 release {release}\n{START}{text}", *rules)


@pytest.mark.parametrize(
    ("term", "last", "severities"),
    [
        (8, "5/1", []),
        (6, "5/1", ["error"]),
        (2, "1/1", ["warning"]),  # an empty log: the server was recreated
    ],
)
def test_a_restart_keeps_the_term(term: int, last: str, severities: list[str]) -> None:
    found = [f for f in three(RESTARTED.format(term=term, last=last), "MON-04") if f.server == 2]
    assert sorted(finding.severity for finding in found) == severities


def test_a_candidate_must_still_have_the_committed_entries_that_it_acknowledged() -> None:
    text = """
        at 1000ms 1 -> 2 AppendEntries term=1 prev=5/1 commit=5 entries=command
        at 1002ms 2 -> 1 AppendEntriesResult term=1 last=6
        at 1100ms 1 -> 2 AppendEntries term=1 prev=6/1 commit={commit}
        at 2300ms 2 -> 3 RequestVote term=2 last=5/1
    """
    (finding,) = three(text.replace("{commit}", "6"), "MON-04")
    assert (finding.verdict, finding.server, finding.log_index) == ("violation", 2, 6)
    (finding,) = three(text.replace("{commit}", "5").replace("term=2", "term=3"), "MON-04")
    assert finding.verdict == "suspect"  # an unseen leader of term 2 may have removed the entry


SHRINKS = """
    at 950ms  1 -> 2 RequestVote term=2 last=5/1
    at 951ms  2 -> 1 RequestVoteResult term=2 granted
    at 953ms  1 -> 2 AppendEntries term=2 prev=5/1 commit=5
    at 1000ms 1 -> 2 AppendEntries term=2 prev=5/1 commit=5 entries=command,command,command,command
    at 1002ms 2 -> 1 AppendEntriesResult term=2 last=9
    at 1050ms 1 -> 2 AppendEntries term=2 prev=9/2 commit=9
    at 1052ms 2 -> 1 AppendEntriesResult term=2 last={last}
    at 1100ms 1 -> 2 AppendEntries term=2 prev=9/2 commit=9
    at 1101ms 2 -> 1 AppendEntriesResult term=2 last=9
    at 1200ms 1 -> 2 AppendEntries term=2 prev=9/2 commit=9
"""


@pytest.mark.parametrize(
    ("release", "last", "severities"),
    [
        ("canonical-0.18.1", 9, []),
        ("canonical-0.18.1", 7, ["warning"]),
        ("cowsql-0.22.1", 7, ["error"]),
        ("cowsql-0.22.1", 0, []),  # the response to a snapshot that it already has
        ("cowsql-0.22.1", 5, ["error"]),  # a request ended at that index, but before the acknowledged ones
    ],
)
def test_the_acknowledged_index_does_not_decrease(release: str, last: int, severities: list[str]) -> None:
    found = three(SHRINKS.replace("{last}", str(last)), "MON-05", release=release)
    assert [finding.severity for finding in found] == severities


@pytest.mark.parametrize("file", ["s2-cowsql-0.22.1.pcap"])
def test_monotonicity_rules_are_evaluated_in_real_captures(file: str) -> None:
    for rule in ("MON-04", "MON-05"):
        assert times_held(of_file(file), rule), rule
