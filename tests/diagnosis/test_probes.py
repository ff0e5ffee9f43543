"""What probes add to the traffic: members that run but do not replicate, or that have left."""

import pytest

from raft_dissect.capture.encoding import pcapng_file
from tests.support.build.absences import refused, without_server_2
from tests.support.build.heartbeats import beat
from tests.support.build.hosts import FOLLOWING, LEADING, THREE, host, inspected
from tests.support.build.scripts import Script
from tests.support.build.tcp_fields import sent_at
from tests.support.build.transformations import by_time, numbered
from tests.support.drive.command import run

WITH_STANDBY, WITH_SPARE = (*THREE, "standby"), (*THREE, "spare")


@pytest.fixture
def health(tmp_path):
    def line(facts, packets=(), seconds=10):
        path = tmp_path / "host.pcapng"
        path.write_bytes(b"".join(pcapng_file([inspected(facts), *packets, inspected(facts, seconds)], 1)))
        return run("health", str(path)).out

    return line


def test_the_leader_names_a_stand_by_that_runs_but_does_not_respond_to_it(health):
    line = health(host(1, WITH_STANDBY, {}), LEADING)
    assert line.startswith("healthy: ")
    assert "server node4, a stand-by, is running but does not respond to the leader: " in line


def test_a_stand_by_with_a_connection_but_no_messages_says_so(health):
    line = health(host(4, WITH_STANDBY, {}))
    assert line.startswith("unknown: server node4, a stand-by, receives no Raft messages")
    assert "MTU" in line


@pytest.mark.parametrize(
    ("facts", "packets", "seconds"),
    [
        pytest.param(host(1, WITH_STANDBY, {}), beat(Script(), 0, 10_000, 2, 3, 4).packets(), 10, id="it responds"),
        pytest.param(host(1, WITH_SPARE, {}), LEADING, 10, id="a spare gets no messages"),
        pytest.param(host(2, WITH_STANDBY, {}), FOLLOWING, 10, id="a follower cannot see it"),
        pytest.param(host(1, WITH_STANDBY, {}), beat(Script(), 0, 1000, 2, 3).packets(), 1, id="too short, leader"),
        pytest.param(host(4, WITH_STANDBY, {}), (), 2, id="too short, stand-by"),
        pytest.param(host(4, WITH_STANDBY, {1: "refused", 2: "refused"}), (), 10, id="no quorum"),
    ],
)
def test_a_silent_stand_by_is_named_only_where_its_messages_would_be_seen(health, facts, packets, seconds):
    assert "a stand-by" not in health(facts, packets, seconds)


@pytest.mark.parametrize("outcome", ["refused", "timeout"])
def test_only_an_absent_non_voter_may_have_left(health, outcome):
    assert "remove this spare from the cluster if it has left" in health(host(1, WITH_SPARE, {4: outcome}), LEADING)
    assert "remove" not in health(host(2, THREE, {3: outcome}), FOLLOWING)


def test_a_peer_that_is_down_is_to_be_inspected(health):
    """Its daemon may run outside the cluster, or be unable to start."""
    packets = numbered(
        by_time([*without_server_2(Script(), 0, 10_000).packets(), *sent_at(*refused(1000, 5000, 9000))])
    )
    assert "node2 is down: start it, or run `sudo raft-dissect health` there" in health(host(1), packets)
