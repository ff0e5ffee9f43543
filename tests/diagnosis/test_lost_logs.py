"""Members that start without their log. The first one then bootstraps an empty cluster."""

import pytest

from raft_dissect.values import Member
from tests.support.build.hosts import FOLLOWING, RUNNING, host, write_inspected
from tests.support.build.scripts import address
from tests.support.drive.command import run
from tests.support.paths import TEST_DATA

FIRST = Member(address(1), "voter", 1)


def line(name):
    return run("health", str(TEST_DATA / f"services/{name}.pcapng.xz")).out


@pytest.mark.parametrize(
    ("name", "member"), [("unmounted-directory", "10.88.0.11"), ("first-member-emptied", "10.77.0.3")]
)
def test_the_roles_of_a_new_log_do_not_count_while_another_server_leads(name, member):
    """It responds only in the first capture. The other two voters keep committing in both."""
    said = line(name)
    assert f"server {member} is the only voter according to its own log" in said
    assert "too few voters" not in said
    assert "quorum" not in said


@pytest.mark.parametrize(("index", "cause"), [(1, "data directory was replaced"), (40, "a recovery was forced")])
def test_only_a_log_that_never_had_other_members_points_to_the_directory(tmp_path, index, cause):
    facts = host(2, ["spare", "voter"], configuration_index=index)
    assert cause in run("health", write_inspected(tmp_path, facts, FOLLOWING)).out


def test_a_sole_member_that_gets_vote_requests_has_lost_its_log():
    """10.77.0.3 and 10.77.0.1 were emptied. Only 10.77.0.2 has the database, but all clients write to the new one."""
    said = line("new-database")
    assert said.startswith("degraded: ")
    assert "server 10.77.0.3 has a log without other members, but gets vote requests from server 10.77.0.2" in said


def test_a_server_that_its_own_list_omits_is_still_in_the_cluster_of_its_traffic():
    assert line("new-database.former-member").startswith("unknown: server 10.77.0.1 is not a member")


@pytest.mark.parametrize(
    ("caller", "index", "state"),
    [("10.0.0.2:5000", 1, "unknown"), ("127.0.0.1:5000", 1, "healthy"), ("10.0.0.2:5000", 7, "healthy")],
    ids=["remote client", "local client", "members were removed"],
)
def test_the_remote_clients_of_a_sole_member_may_be_former_members(tmp_path, caller, index, state):
    process = RUNNING._replace(callers=(caller,))
    facts = host(1, members=(FIRST,), own=FIRST, configuration_index=index, process=process)
    assert run("health", write_inspected(tmp_path, facts)).out.startswith(f"{state}: ")


def test_lxd_with_a_new_log_is_not_a_healthy_cluster_of_one(tmp_path):
    said = run("health", write_inspected(tmp_path, host(1, ["voter"], has_new_log=True))).out
    assert said.startswith("degraded: ")
    assert "has lost its Raft log, and started an empty database" in said


@pytest.mark.parametrize(
    ("role", "packets", "is_named"),
    [("voter", (), True), ("spare", (), False), ("voter", FOLLOWING, False)],
    ids=["voter", "spare", "about to catch up"],
)
def test_a_voter_with_an_empty_log_cannot_help_to_elect_a_leader(tmp_path, role, packets, is_named):
    facts = host(2, ["voter", role, "voter"], configuration_index=None, has_empty_log=True)
    said = run("health", write_inspected(tmp_path, facts, packets)).out
    assert ("server node2 is listed as a voter, but its Raft log is empty" in said) == is_named


@pytest.mark.parametrize(
    ("is_bound", "fault"),
    [(False, "the server here has the data of server node1"), (True, "server node1 does not have its address")],
    ids=["may be a copy", "had the address at its start"],
)
def test_the_owner_of_a_copied_directory_is_not_blamed(tmp_path, is_bound, fault):
    facts = host(1, has_address=False, address_instead=address(3), is_bound_to_address=is_bound)
    assert run("health", write_inspected(tmp_path, facts)).out.startswith(f"unknown: {fault}")
