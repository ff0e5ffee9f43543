"""What a member's host says about the restarts before a check."""

import pytest

from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, host, write_inspected
from tests.support.build.packets import START
from tests.support.drive.command import run


def check(folder, at, *ages):
    """Run `health` at a member that restarted so many seconds before the end of the check."""
    times = tuple(START + (10 - age) * SECOND for age in ages)
    facts = host(at, process=RUNNING._replace(started_ns=times[-1], restarts_ns=times))
    return run("health", write_inspected(folder, facts, LEADING if at == 1 else FOLLOWING)).out


@pytest.mark.parametrize("at", [1, 2])
def test_a_check_between_two_exits_names_the_restart_loop(tmp_path, at):
    line = check(tmp_path, at, 100, 60, 20)
    assert line.startswith("degraded")
    assert f"server node{at} is in a restart loop (3 restarts in the last 100 s)" in line


@pytest.mark.parametrize(
    "ages",
    [
        pytest.param((60, 20), id="only two"),
        pytest.param((170, 130, 90), id="two more are overdue"),
        pytest.param((9000, 60, 20), id="one is long past"),
    ],
)
def test_other_restarts_leave_the_cluster_healthy(tmp_path, ages):
    assert check(tmp_path, 1, *ages).startswith("healthy")


@pytest.mark.parametrize(("last", "is_named"), [(600, True), (2000, False)])
def test_rarer_restarts_are_mentioned_until_two_more_are_overdue(tmp_path, last, is_named):
    line = check(tmp_path, 1, last + 1200, last + 600, last)
    assert line.startswith("healthy")
    assert ("server node1 has restarted 3 times in the last" in line) == is_named


def test_a_follower_mentions_its_own_recent_restart(tmp_path):
    line = check(tmp_path, 2, 30)
    assert "server node2 restarted 30 s ago: check its log, unless that was planned" in line
    assert "no fault found" not in line


def test_a_leader_mentions_its_recent_restart_once(tmp_path):
    assert check(tmp_path, 1, 30).count("30 s ago") == 1


def test_a_single_restart_does_not_distract_from_a_missing_leader(tmp_path):
    started_ns = START - 30 * SECOND
    facts = host(2, process=RUNNING._replace(started_ns=started_ns, restarts_ns=(started_ns,)))
    assert "restarted" not in run("health", write_inspected(tmp_path, facts)).out
