"""The first member starts without its log, and so bootstraps an empty cluster. Captures are from `health --write`."""

import pytest

from raft_dissect.values import Member
from tests.support.build.hosts import RUNNING, host, write_inspected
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
