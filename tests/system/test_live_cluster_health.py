"""`health` beside a real cluster: how it reports missing members, and how it waits for them."""

from __future__ import annotations

import subprocess

from tests.support.drive.command import COMMAND, environment
from tests.support.rig import Cluster
from tests.support.skips import needs_clusters

pytestmark = needs_clusters()


def test_script_that_restarts_a_member_waits_until_it_is_back() -> None:
    with Cluster(heartbeat_ms=100, election_ms=1000) as cluster:
        leader = cluster.start(3)
        restarted = next(id_ for id_ in cluster.servers if id_ != leader)
        cluster.kill(restarted)

        def health(*arguments: str) -> subprocess.Popen[str]:
            command = [*cluster.network.command(0), *COMMAND, "health", "-i", "br0", *arguments]
            return subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment())

        with health("--wait", "60") as waiting, health() as asking:
            output, _ = asking.communicate()
            assert asking.returncode == 10
            assert f"degraded: server 10.77.0.{leader} is leader" in output
            assert (
                f"2/3 servers up; one more failure loses quorum; server 10.77.0.{restarted} is down: start it" in output
            )
            assert waiting.poll() is None
            cluster.restart(restarted)
            output, _ = waiting.communicate()
            assert waiting.returncode == 0
            assert "3/3 servers up; can tolerate 1 failure" in output
