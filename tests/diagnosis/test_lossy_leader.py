"""A leader that loses packets misses its members, and they miss it. A follower sees only its own link."""

from raft_dissect import analyze
from tests.support.paths import TEST_DATA

_AT_FOLLOWER = TEST_DATA / "reported/lossy-leader-at-follower.pcap.xz"
"""At 10.77.0.2. Leader 10.77.0.4 loses packets, keeps demoting 10.77.0.1, and misses heartbeats to 10.77.0.3."""


def kinds():
    return {finding.kind for finding in analyze(_AT_FOLLOWER).findings}


def test_the_members_that_a_lossy_leader_demotes_are_not_unsteady():
    assert kinds() & {"retransmissions", "unsteady_voter"} == {"retransmissions"}


def test_a_member_that_requests_votes_under_a_lossy_leader_is_not_cut_off():
    assert kinds() & {"retransmissions", "server_unresponsive"} == {"retransmissions"}
