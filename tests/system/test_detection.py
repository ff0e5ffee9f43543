"""`health` and `live` without arguments, beside a real dqlite cluster. Each command sees only the test's processes."""

from __future__ import annotations

import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.support.drive.command import COMMAND, environment
from tests.support.rig.dqlite import DqliteCluster
from tests.support.rig.private_proc import seeing_only
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

pytestmark = [needs_clusters(), pytest.mark.xdist_group("detection")]


@pytest.fixture(scope="module")
def cluster() -> Iterator[DqliteCluster]:
    with DqliteCluster(latency_ms=100) as started:
        assert started.start(3) == 1
        yield started


def run_seeing(
    cluster: DqliteCluster, ids: Sequence[int], *arguments: str, host: int = 0, before: Sequence[str] = ()
) -> subprocess.CompletedProcess[str]:
    visible = seeing_only(*(cluster.servers[id_].pid for id_ in ids))
    command = [*cluster.network.command(host), *visible, *before, *COMMAND, *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=environment(), timeout=60, check=False)


def test_health_finds_the_leader_in_another_network_namespace(cluster: DqliteCluster) -> None:
    done = run_seeing(cluster, [1], "health")
    found, caveat = done.stderr.splitlines()
    assert caveat.endswith("if the trouble comes and goes, add --for 120")
    assert f"(PID {cluster.servers[1].pid}), port 9000, interface eth0 in its network namespace" in found
    assert found.endswith("reading its process and its packets")
    assert (done.returncode, done.stdout.split(" is leader")[0]) == (0, "healthy: server 10.77.0.1")


def test_health_at_a_follower_names_the_leaders_host(cluster: DqliteCluster) -> None:
    done = run_seeing(cluster, [2], "health", "--quiet")
    assert (done.returncode, done.stderr) == (12, "")
    assert done.stdout.startswith("unknown: no fault found: server 10.77.0.2 follows the leader, server 10.77.0.1;")
    assert done.stdout.endswith("run this command on 10.77.0.1; add --probe to check the other members\n")


def test_live_falls_back_to_packets_and_says_why(cluster: DqliteCluster) -> None:
    without_bpf = ["setpriv", "--bounding-set=-bpf,-perfmon,-sys_admin"]
    done = run_seeing(cluster, [1], "live", "--for", "2", host=1, before=without_bpf)
    assert "reading only its packets (no permission to trace processes" in done.stderr
    assert "10.77.0.1 is leader in term" in done.stdout


def test_several_servers_or_none_is_a_usage_error_with_a_suggestion(cluster: DqliteCluster) -> None:
    several, none = run_seeing(cluster, [1, 2], "health"), run_seeing(cluster, [], "live")
    assert (several.returncode, none.returncode) == (2, 2)
    assert f"--pid {cluster.servers[2].pid} " in several.stderr
    assert "no running Raft server" in none.stderr
    assert "-i IFACE" in none.stderr
