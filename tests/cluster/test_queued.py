"""A leader is unplugged from 07:45:24.85 to 07:45:33.1. Its queued TCP data then arrives in a burst."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from raft_dissect.api import analyze
from tests.support.build.heartbeats import ms
from tests.support.build.scripts import Script
from tests.support.paths import SITUATIONS

if TYPE_CHECKING:
    from raft_dissect.cluster.facts import ClusterFacts

BEGIN = 1_797_752_720
"""2026-12-20 07:45:20 UTC"""
PULLED, STEPPED_DOWN, SUCCEEDED = 4.85, 5.935, 6.504
"""Seconds after that, by the servers' logs."""


def facts_of(name: str) -> ClusterFacts:
    (facts,) = analyze(SITUATIONS / name).clusters
    return facts


@pytest.mark.parametrize("name", ["cable-pulled.pcap", "clocks-differ.old-leader.pcap"])
def test_queued_messages_do_not_extend_a_leadership(name: str) -> None:
    """Captured at a follower, which sees the successor, and at the old leader, which does not."""
    old = facts_of(name).leaders[0]
    assert PULLED - 0.1 < old.last.time_ns / 1e9 - BEGIN < STEPPED_DOWN


def test_cluster_is_leaderless_until_the_successor_leads() -> None:
    facts = facts_of("cable-pulled.pcap")
    (gap,) = facts.leaderless
    assert gap.first == facts.leaders[0].last
    assert gap.last.time_ns / 1e9 - BEGIN == pytest.approx(SUCCEEDED, abs=0.001)


def test_a_vote_that_arrives_after_seven_seconds_elects_no_leader() -> None:
    """Server 1 granted the request after it was plugged in again, long after server 2 had begun to follow server 3."""
    first = facts_of("cable-pulled.pcap").elections[0]
    assert (first.candidate, first.pre_vote, first.granted) == (2, True, ())
    assert first.seconds < 0.1


def test_a_response_does_not_match_a_request_from_an_earlier_connection() -> None:
    """Server 2 never gets the request for term 2; it refuses its vote in term 3."""
    script = Script().request_vote(1, 2, 2).at(5000).reconnect(1, 2).request_vote(1, 2, 3).vote(2, 1, 3, 0)
    first, second = script.facts().elections
    assert (first.term, first.refused) == (2, ())
    assert (second.term, [refusal.voter for refusal in second.refused]) == (3, [2])


def test_a_capture_that_starts_mid_connection_counts_each_round_of_pre_votes_once() -> None:
    """The first request of each stream is delivered only with its second."""
    script = Script(handshakes=False)
    for time in (0, 4000, 8000):
        script.at(time).request_vote(1, 2, 2, pre=1).request_vote(1, 3, 2, pre=1)
    rounds = [(ms(election.place.time_ns), len(election.requests)) for election in script.facts().elections]
    assert rounds == [(0, 2), (4000, 2), (8000, 2)]
