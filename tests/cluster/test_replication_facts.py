"""Replication statistics, checked against short scripts with known results."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from raft_dissect.api import analyze
from raft_dissect.cluster.replication.commits import LeaderLog, Voters
from raft_dissect.cluster.replication.decisions import Decisions
from raft_dissect.cluster.replication.extents import Extent
from raft_dissect.cluster.replication.facts import replicated
from raft_dissect.cluster.replication.progress import Progress
from raft_dissect.cluster.replication.silences import Silences
from raft_dissect.cluster.servers.registry import Server
from raft_dissect.values import Place
from tests.support.build.scripts import VOTER, Script, change, command

if TYPE_CHECKING:
    from raft_dissect.cluster import ClusterFacts
    from raft_dissect.cluster.facts import ReplicationFact

MS = 0.001


def row(facts: ClusterFacts, follower: int = 2) -> ReplicationFact:
    """Return server 1's replication to a follower, which is named by its host until it has sent a message."""
    (found,) = [
        fact for fact in facts.replication if fact.leader == 1 and fact.follower in (follower, f"10.0.0.{follower}")
    ]
    return found


def seconds(*values: float) -> list[Any]:
    return [pytest.approx(value, rel=0.02) for value in values]


# Requests and responses


def test_latency_is_measured_from_the_last_packet_of_the_request() -> None:
    script = Script().append(1, 2, 2, (0, 0), command(2, 4000)).wait(6).result(2, 1, 2, 1)
    fact = row(script.facts())
    assert (fact.requests, fact.heartbeats, fact.answered, fact.unanswered) == (1, 0, 1, 0)
    assert (fact.entries, fact.bytes, fact.types) == (1, 4000, {"command": 1})
    assert fact.ack_seconds is not None
    assert [fact.ack_seconds.min, fact.ack_seconds.max] == seconds(7 * MS, 7 * MS)


def test_heartbeat_response_overtakes_that_of_a_pending_write() -> None:
    """The entry is sent at 0 and written at 20 ms; the heartbeat is sent at 1 ms and answered at 3 ms."""
    script = Script().append(1, 2, 2, (0, 0), command(2)).append(1, 2, 2, (2, 1))
    fact = row(script.at(3).result(2, 1, 2, 0).at(20).result(2, 1, 2, 1).facts())
    assert fact.answered == 2
    assert fact.ack_seconds is not None
    assert [fact.ack_seconds.min, fact.ack_seconds.max] == seconds(2 * MS, 20 * MS)
    assert fact.store_seconds is not None
    assert (fact.store_seconds.samples, [fact.store_seconds.max]) == (1, seconds(20 * MS))


def test_entries_sent_to_a_stalled_process_are_no_disk_latency_samples() -> None:
    """A heartbeat and an entry are sent at 10 ms and answered at 3 s; the next entry is stored within 4 ms."""
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0)
    script.at(10).append(1, 2, 2, (0, 0)).append(1, 2, 2, (0, 0), command(2))
    script.at(3000).result(2, 1, 2, 0).result(2, 1, 2, 1)
    spread = row(script.at(4000).append(1, 2, 2, (2, 1), command(2)).at(4004).result(2, 1, 2, 2).facts()).store_seconds
    assert spread is not None
    assert (spread.samples, [spread.max]) == (1, seconds(4 * MS))


def test_entries_delayed_by_one_disk_stall_are_one_sample() -> None:
    """Twenty entries are sent from 0 to 19 ms, and are all stored at 100 ms; another one is stored within 4 ms."""
    script = Script()
    for index in range(20):
        script.append(1, 2, 2, (2 if index else 0, index), command(2))
    script.at(100)
    for index in range(20):
        script.result(2, 1, 2, index + 1).wait(-1)
    spread = row(script.at(200).append(1, 2, 2, (2, 20), command(2)).at(204).result(2, 1, 2, 21).facts()).store_seconds
    assert spread is not None
    assert (spread.samples, [spread.min, spread.max]) == (2, seconds(4 * MS, 100 * MS))


def test_pipelined_requests_are_answered_in_order() -> None:
    """Requests at 0, 1 and 2 ms get responses at 10, 13 and 16 ms, so they took 10, 12 and 14 ms."""
    script = Script()
    for index in range(3):
        script.append(1, 2, 2, (2 if index else 0, index), command(2))
    for index in range(3):
        script.at(10 + 3 * index).result(2, 1, 2, index + 1)
    spread = row(script.facts()).ack_seconds
    assert spread is not None
    assert (spread.samples, [spread.min, spread.p50, spread.max]) == (3, seconds(10 * MS, 12 * MS, 14 * MS))


def test_request_is_unanswered_if_only_its_successor_gets_a_response() -> None:
    script = Script().append(1, 2, 2, (0, 0), command(2)).result(2, 1, 2, 1)
    script.append(1, 2, 2, (2, 1), command(2)).append(1, 2, 2, (2, 2), command(2)).result(2, 1, 2, 3)
    fact = row(script.facts())
    assert (fact.requests, fact.answered, fact.unanswered) == (3, 2, 1)


def test_requests_of_the_last_second_do_not_count_as_unanswered() -> None:
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0).append(1, 2, 2, (0, 0)).wait(2000)
    script.append(1, 2, 2, (0, 0)).wait(500).append(1, 3, 2, (0, 0))
    fact = row(script.facts())
    assert (fact.requests, fact.answered, fact.unanswered) == (3, 1, 1)


def test_requests_in_flight_when_the_connection_ended_are_not_unanswered() -> None:
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0).append(1, 2, 2, (0, 0)).kill(2)
    fact = row(script.wait(5000).append(1, 3, 2, (0, 0)).facts())
    assert (fact.requests, fact.answered, fact.unanswered) == (2, 1, 0)


def test_requests_are_not_unanswered_once_the_response_connection_has_ended() -> None:
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0).kill(2).wait(10).append(1, 2, 2, (0, 0))
    fact = row(script.wait(5000).append(1, 3, 2, (0, 0)).facts())
    assert (fact.requests, fact.answered, fact.unanswered) == (2, 1, 0)


def test_entries_that_a_follower_ignores_while_it_installs_a_snapshot_are_not_unanswered() -> None:
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0)
    script.send(1, 2, "InstallSnapshot", {"term": 2, "last_index": 9, "last_term": 2}, roles={1: VOTER}, data=bytes(8))
    script.append(1, 2, 2, (2, 9), command(2)).result(2, 1, 2, 9)
    script.append(1, 2, 2, (2, 9), command(2), command(2)).result(2, 1, 2, 11)
    fact = row(script.wait(5000).append(1, 3, 2, (2, 11)).facts())
    assert (fact.requests, fact.answered, fact.unanswered) == (3, 2, 0)


def test_follower_that_could_not_write_has_answered() -> None:
    """Canonical releases then report the first entry's index, not the one before it."""
    script = Script("c-0.18.0").append(1, 2, 2, (2, 5), command(2)).result(2, 1, 2, 5, rejected=6)
    assert row(script.facts()).answered == 1


def test_follower_that_never_answers_is_visible() -> None:
    script = Script()
    for _ in range(30):
        script.append(1, 2, 2, (0, 0)).append(1, 3, 2, (0, 0)).result(3, 1, 2, 0).wait(100)
    facts = script.facts()
    assert (row(facts).requests, row(facts).answered) == (30, 0)
    assert (row(facts, 3).requests, row(facts, 3).answered) == (30, 30)


def test_capture_of_one_side_has_no_unanswered_requests() -> None:
    script = Script()
    for _ in range(30):
        script.append(1, 2, 2, (0, 0)).result(2, 1, 2, 0).wait(100)
    packets = [packet for packet in script.packets() if b"\x0a\x00\x00\x01\x0a\x00\x00\x02" in packet.data]
    (facts,) = analyze(packets, ports=[9001]).clusters
    assert (row(facts).requests, row(facts).answered, row(facts).unanswered) == (30, 0, 0)


def test_rejection_of_a_request_from_a_past_term_is_no_catch_up() -> None:
    script = Script().append(1, 2, 2, (2, 5), command(2)).request_vote(2, 3, 3).result(2, 1, 3, 0, rejected=5)
    facts = script.facts()
    assert (row(facts).answered, facts.catch_ups) == (1, ())


def test_entries_count_as_resent_if_index_and_term_were_sent_before() -> None:
    """Entries 1 and 2, then 1 to 3, makes two repeats. Entry 3 in another term is a different entry."""
    script = Script().append(1, 2, 2, (0, 0), command(2), command(2))
    script.append(1, 2, 2, (0, 0), command(2), command(2), command(2))
    script.append(1, 2, 3, (2, 2), command(3))
    fact = row(script.facts())
    assert (fact.entries, fact.again) == (6, 2)


def test_intervals_are_those_between_requests_of_one_term() -> None:
    script = Script().append(1, 2, 2, (0, 0)).at(100).append(1, 2, 2, (0, 0)).at(250).append(1, 2, 2, (0, 0))
    spread = row(script.at(5000).append(1, 2, 3, (0, 0)).facts()).heartbeat_seconds
    assert spread is not None
    assert (spread.samples, spread.min, spread.max) == (2, 0.1, 0.15)


def test_round_trip_time_splits_the_latency_between_network_and_follower() -> None:
    leader, follower = Server("a"), Server("b")
    holding = Extent()
    progress = Progress(leader, follower, LeaderLog(leader, Extent(), Voters(), Decisions()), holding, [], Silences())
    progress.opened()
    progress.append(2, 0, 0, 0, ((2, 1, 8),), 1_000_000, 1, 0)
    progress.success(2, 1, 11_000_000, 11_000_000, 2, 0)
    (fact,) = replicated([progress], Place(20_000_000, 3), {("a", "b"): 0.004})
    assert fact.follower_seconds is not None
    assert (fact.network_seconds, [fact.follower_seconds.max]) == (0.004, seconds(0.006))
    (fact,) = replicated([progress], Place(20_000_000, 3))
    assert (fact.network_seconds, fact.follower_seconds) == (None, None)


# Commits


def heartbeat(script: Script, index: int, commit: int) -> None:
    """Send server 2 a heartbeat from server 1 with the given commit index."""
    fields = {"term": 2, "prev_log_term": 2, "prev_log_index": index, "leader_commit": commit}
    script.send(1, 2, "AppendEntries", fields)


def bounds(script: Script) -> list[tuple[float, float] | None]:
    """Return the minimum and maximum of the commit latency's lower and upper bounds."""
    fact = row(script.facts())
    spreads = fact.commit_at_least_seconds, fact.commit_at_most_seconds
    return [None if spread is None else (spread.min, spread.max) for spread in spreads]


def test_entry_is_committed_between_the_last_message_without_it_and_the_first_with_it() -> None:
    """Entry 5 is sent at 10 ms; the heartbeats at 60 and 160 ms have commit indexes 4 and 5."""
    script = Script().append(1, 2, 2, (2, 4), command(2)).result(2, 1, 2, 5)
    heartbeat(script.at(50), 5, 4)
    heartbeat(script.at(150), 5, 5)
    assert bounds(script) == [(0.05, 0.05), (0.15, 0.15)]
    assert row(script.facts()).commit_seconds is None


def test_commit_latency_is_estimated_when_both_bounds_are_close() -> None:
    """Uncommitted at 300 ms and committed at 400 ms, so 350 ms is off by at most 50 ms."""
    script = Script().append(1, 2, 2, (2, 4), command(2)).result(2, 1, 2, 5)
    heartbeat(script.at(300), 5, 4)
    heartbeat(script.at(400), 5, 5)
    spread = row(script.facts()).commit_seconds
    assert spread is not None
    assert (spread.samples, spread.p50) == (1, pytest.approx(0.35))


FIVE = dict.fromkeys(range(1, 6), VOTER)


@pytest.mark.parametrize(("followers", "least"), [((2, 3, 4, 5), 0.019), ((2, 3, 4), 0.003)])
def test_entry_is_not_committed_before_a_majority_of_known_voters_has_it(
    followers: tuple[int, ...], least: float
) -> None:
    """Sent at 0 and acknowledged at 14, 19 and 30 ms; the leader needs two. An uncaptured voter may be earlier."""
    script = Script()
    for follower in followers:
        script.append(1, follower, 2, (0, 0), change(2, FIVE))
    script.at(14).result(2, 1, 2, 1).at(19).result(3, 1, 2, 1).at(30).result(4, 1, 2, 1)
    heartbeat(script.at(100), 1, 1)
    assert bounds(script) == [(pytest.approx(least, abs=0.001),) * 2, (0.1, 0.1)]


def test_majority_does_not_commit_entries_of_an_earlier_term() -> None:
    """Raft paper, section 5.4.2: they are committed with the first entry of the leader's own term.

    Entry 1 is sent at 0, entry 2 at 20 ms; both are acknowledged at 25 ms.
    """
    voters = change(2, {1: VOTER, 2: VOTER, 3: VOTER})
    script = Script().append(1, 2, 3, (0, 0), voters).append(1, 3, 3, (0, 0), voters).at(10).result(2, 1, 3, 1)
    script.at(20).append(1, 2, 3, (2, 1), command(3)).at(25).result(2, 1, 3, 2)
    script.at(90).send(1, 2, "AppendEntries", {"term": 3, "prev_log_term": 3, "prev_log_index": 2, "leader_commit": 2})
    assert bounds(script) == [(0.005, 0.025), (0.07, 0.09)]


# Lag


def test_lag_counts_what_the_leader_sent_to_any_follower() -> None:
    """Server 2 has entry 1. Server 3 is sent 2, 3 and 4, of 100 bytes each, before server 2 gets a heartbeat."""
    script = Script().append(1, 2, 2, (0, 0), command(2, 50)).result(2, 1, 2, 1)
    script.append(1, 3, 2, (2, 1), *[command(2, 100)] * 3).at(100).append(1, 2, 2, (2, 1))
    lag = row(script.facts()).lag
    assert [(most.entries, most.bytes) for most in lag] == [(3, 300)]


@pytest.mark.parametrize(("end", "entries"), [(600, None), (1200, 3)])
def test_entries_sent_just_before_the_capture_ends_do_not_count_as_lag(end: int, entries: int | None) -> None:
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0)
    script.at(100).append(1, 2, 2, (0, 0), *[command(2)] * 3).at(end).append(1, 3, 2, (2, 3))
    behind = row(script.facts()).behind
    assert (behind and behind.entries) == entries


def test_lag_has_at_most_200_intervals_and_keeps_each_maximum() -> None:
    script = Script().append(1, 2, 2, (0, 0)).result(2, 1, 2, 0)
    for index in range(1000):
        script.append(1, 2, 2, (2 if index else 0, index), command(2)).wait(9)
    lag = row(script.facts()).lag
    assert 100 <= len(lag) <= 200
    assert (max(most.entries for most in lag), lag[-1].entries, lag[-1].bytes) == (1000, 1000, 8000)


def test_peak_lag_survives_the_merging_of_intervals() -> None:
    """Fifty entries behind after 40 ms of 20 s, and none before and after."""
    script = Script()
    for _ in range(20):
        script.append(1, 2, 2, (0, 0)).result(2, 1, 2, 0)
    script.append(1, 2, 2, (0, 0), *[command(2)] * 50).result(2, 1, 2, 50)
    for _ in range(1000):
        script.append(1, 2, 2, (2, 50)).result(2, 1, 2, 50).wait(18)
    lag = row(script.facts()).lag
    assert [most.entries for most in lag] == [50] + [0] * (len(lag) - 1)


# Catch-ups and overwrites


def test_catch_up_has_the_matching_index_and_the_duration() -> None:
    """Two rejections at 10 and 12 ms, a match at entry 3 of 10, and all entries stored at 20 ms."""
    script = Script().append(1, 3, 2, (2, 0), *[command(2)] * 10).at(9).append(1, 2, 2, (2, 10))
    script.at(10).result(2, 1, 2, 5, rejected=10).append(1, 2, 2, (2, 5), *[command(2)] * 5)
    script.at(12).result(2, 1, 2, 3, rejected=5).append(1, 2, 2, (2, 3), *[command(2)] * 5)
    script.append(1, 2, 2, (2, 8), *[command(2)] * 2)
    script.at(15).result(2, 1, 2, 8)
    (catch_up,) = script.at(20).result(2, 1, 2, 10).facts().catch_ups
    assert (catch_up.leader, catch_up.follower, catch_up.term, catch_up.rejections) == (1, 2, 2, 2)
    assert (catch_up.matched, catch_up.behind, catch_up.snapshot) == (3, 7, False)
    assert [catch_up.seconds] == seconds(10 * MS)


def test_unfinished_catch_up_has_no_duration() -> None:
    script = Script().append(1, 2, 2, (2, 10)).result(2, 1, 2, 5, rejected=10)
    (catch_up,) = script.facts().catch_ups
    assert (catch_up.matched, catch_up.behind, catch_up.seconds) == (None, None, None)


def test_catch_up_does_not_end_in_a_later_term() -> None:
    script = Script().append(1, 2, 2, (2, 10)).result(2, 1, 2, 5, rejected=10)
    (catch_up,) = script.at(5000).append(1, 2, 3, (2, 5), command(3)).result(2, 1, 3, 6).facts().catch_ups
    assert (catch_up.term, catch_up.matched, catch_up.seconds) == (2, None, None)


def replaced(*, acknowledged: bool) -> ClusterFacts:
    """Server 2 has entries 1 to 4 of term 2; the leader of term 3 sends it an entry 3 of its own."""
    script = (
        Script().append(1, 2, 2, (0, 0), *[command(2)] * 4).result(2, 1, 2, 4).request_vote(3, 2, 3).vote(2, 3, 3, 1)
    )
    script.append(3, 2, 3, (2, 2), command(3))
    return (script.result(2, 3, 3, 3) if acknowledged else script).facts()


def test_acknowledged_entries_that_are_replaced_are_a_truncation() -> None:
    (truncation,) = replaced(acknowledged=True).truncations
    assert (truncation.follower, truncation.leader, truncation.term) == (2, 3, 3)
    assert (truncation.first_index, truncation.entries) == (3, 2)


def test_truncation_requires_an_acknowledgement_from_the_follower() -> None:
    assert replaced(acknowledged=False).truncations == ()
