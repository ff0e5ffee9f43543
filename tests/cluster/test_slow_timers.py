"""Clusters with a network latency setting of 2 s, whose heartbeats are 3 s apart."""

import pytest

from raft_dissect import analyze
from raft_dissect.cluster.state.health import follows
from tests.support.build.absences import facts, opened, unacknowledged
from tests.support.build.scripts import Script
from tests.support.build.tls_captures import TLS_1_3, Sealing, sealed


def led(script, leader, term, first, last):
    """A leader's heartbeats and the responses of the two other servers, from `first` to `last` ms."""
    for time in range(first, last + 1, 3000):
        for follower in {1, 2, 3} - {leader}:
            script.at(time).append(leader, follower, term, (1, 1)).result(follower, leader, term, 1)
    return script


@pytest.mark.parametrize(("transmissions", "is_following"), [(2, True), (5, False)])
def test_retransmissions_show_a_lost_follower_before_its_response_is_overdue(transmissions, is_following):
    script = led(Script(), 1, 2, 0, 30_000).at(33_500).append(1, 3, 2, (1, 1)).result(3, 1, 2, 1)
    found = facts(script, *opened(0), *unacknowledged(30_400, times=transmissions))
    assert follows(found, 2, found.leaders[-1]) == is_following


@pytest.mark.parametrize(("has_exited", "outages"), [(True, 0), (False, 1)], ids=["handover", "silent leader"])
def test_a_pause_before_an_encrypted_handover_is_no_outage(has_exited, outages):
    """The former leader's next heartbeat is not yet overdue when it hands over and exits."""
    script = led(Script(), 1, 2, 0, 60_000)
    if has_exited:
        script.at(65_900).kill(1)
    for time in range(66_000, 126_000, 3000):
        script.at(time).append(2, 3, 3, (1, 1)).result(3, 2, 3, 1)
    (found,) = analyze(sealed(script.packets(), None, Sealing(TLS_1_3))).all_clusters
    assert [leadership.leader for leadership in found.leaders] == ["10.0.0.1", "10.0.0.2"]
    assert len(found.leaderless) == outages
