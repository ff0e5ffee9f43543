"""A path that loses only large packets for the leader stops the other members' writes, while Raft keeps working."""

import pytest

from raft_dissect.values.host import ReceiveGap
from tests.support.build.hosts import LEADING, RUNNING, host, write_inspected
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


def test_the_leader_names_the_lost_packets():
    """The switch port of LXD's node3 passes 1,400 bytes. Every write of the other two members times out."""
    assert "large packets from servers node1 and node2 to server node3 are lost" in line("small-leader-mtu.at3")


def test_a_follower_names_them_although_its_responses_arrive():
    assert "large packets from server node1 to server node3 have been lost" in line("small-leader-mtu.at1")


@pytest.mark.parametrize(("seconds", "state"), [(2, "healthy"), (4, "unknown"), (16, "degraded")])
def test_a_missing_segment_is_a_doubt_until_random_loss_cannot_explain_it(tmp_path, seconds, state):
    facts = host(1, process=RUNNING._replace(gaps=(ReceiveGap(address(2), 1000 * seconds),)))
    assert run("health", write_inspected(tmp_path, facts, LEADING)).out.startswith(state)
