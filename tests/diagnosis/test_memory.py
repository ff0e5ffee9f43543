"""What a member's host says after the OOM killer has ended its server."""

import pytest

from raft_dissect.values.host import OomKills
from tests.support.build.hosts import FOLLOWING, LEADING, RUNNING, SECOND, host, write_inspected
from tests.support.build.packets import START
from tests.support.drive.command import run

ONCE = OomKills(1, 0, 3 << 30, at_cgroup_limit=False)
THRICE = OomKills(3, 100, 3 << 30, at_cgroup_limit=True)


def restarted(at, age, kills):
    return host(at, process=RUNNING._replace(started_ns=START + (10 - age) * SECOND), oom_kills=kills)


def test_a_stopped_server_is_said_to_have_been_killed(tmp_path):
    path = write_inspected(tmp_path, host(1, process=None, oom_kills=ONCE))
    assert (
        "is not running, because the OOM killer ended it; check what uses its host's memory" in run("health", path).out
    )
    assert "it used 3 GiB when its host ran out of memory" in " ".join(run("report", path).out.split())


@pytest.mark.parametrize(("age", "is_named"), [(600, True), (2 * 86_400, False)])
def test_one_kill_leaves_the_cluster_healthy_and_is_mentioned_for_a_day(tmp_path, age, is_named):
    done = run("health", write_inspected(tmp_path, restarted(1, age, ONCE), LEADING))
    assert done.code == 0
    assert ("server node1 restarted 10 min 00 s ago, after the OOM killer ended it" in done.out) == is_named


def test_another_fault_does_not_hide_the_kill(tmp_path):
    line = run("health", write_inspected(tmp_path, restarted(1, 600, ONCE)._replace(is_read_only=True), LEADING)).out
    assert "read-only" in line
    assert "after the OOM killer ended it" in line


@pytest.mark.parametrize(("age", "is_loop"), [(60, True), (110, False)])
def test_kills_are_a_restart_loop_until_two_more_are_overdue(tmp_path, age, is_loop):
    line = run("health", write_inspected(tmp_path, restarted(2, age, THRICE), FOLLOWING)).out
    assert "the OOM killer ended it 3 times within 100 s: check the memory limit of its service" in line
    assert line.startswith("degraded") == ("restart loop" in line) == is_loop
