"""Other programs on a member's host fail to use the cluster's port on 10.77.0.254 or fd77::fe, which is no member."""

import pytest

from tests.support.drive.command import run
from tests.support.paths import TEST_DATA


def output(command, name):
    return " ".join(run(command, str(TEST_DATA / f"services/{name}.pcapng.xz")).out.split())


@pytest.mark.parametrize(
    "name",
    [
        "stranger-refuses",
        "stranger-untrusted",
        "stranger-lossy",  # the large packets from the stranger are cut after their headers
        "stranger-refuses.sole-voter",
        "stranger-hung.sole-voter",
    ],
)
def test_a_faulty_stranger_leaves_the_cluster_healthy(name):
    assert output("health", name).startswith("healthy")
    assert "warning" not in output("report", name)


def test_a_member_that_is_down_is_named_without_the_stranger():
    line = output("health", "stranger-and-down")
    assert "server 10.77.0.1 is down" in line
    assert "10.77.0.254" not in line


def test_a_spare_does_not_take_a_stranger_for_a_member_behind_a_firewall():
    assert "10.77.0.254" not in output("health", "stranger-rejects.spare")


def test_a_sole_member_that_rejects_a_stranger_is_healthy_and_mentions_a_join():
    line = output("health", "visitor-rejected.sole-voter")
    assert line.startswith("healthy")
    assert "10.77.0.254 are dropped or rejected: if that host is joining, allow it in the firewall" in line


def test_a_floating_address_is_no_member_whose_address_was_taken():
    """10.77.0.100 moves from member to member, and the leader's host keeps connecting to it."""
    assert output("health", "floating-address").startswith("healthy")
    line = output("health", "floating-address.down")
    assert "server 10.77.0.1 is down" in line
    assert "10.77.0.100" not in line


def test_a_member_without_a_leader_does_not_advise_bringing_back_a_stranger():
    """The other two voters are paused. Only `curl` connects to the stranger, not the traced server."""
    line = output("health", "stranger-hung.leaderless")
    assert "server 10.77.0.2 is hung" in line
    assert "10.77.0.254" not in line
