"""`live --process` on an encrypted LXD cluster agrees with LXD's own output and writes."""

from __future__ import annotations

import subprocess
import time

from tests.support.drive.command import COMMAND, environment, run
from tests.support.drive.live_process import Live
from tests.support.rig.live_hosts import leaders, members, refused, restarted
from tests.support.rig.live_watching import shared_folder
from tests.support.rig.lxd import LxdCluster, missing_for_lxd
from tests.support.rig.network import BRIDGE
from tests.support.rig.waiting import wait_for
from tests.support.skips import skip_module

skip_module(missing_for_lxd())

COUNTS_OLD_ENTRIES = "CM-03"
"""A behaviour of C-Raft before release 0.17.1, which Debian 12 does not have."""
LARGE = 1_000_000
"""Size in bytes of a configuration value, all of which is replicated to the followers."""


def test_a_running_cluster_of_lxd_is_read_through_the_loss_of_its_leader_and_restarts() -> None:
    with (
        LxdCluster() as cluster,
        shared_folder() as folder,
        Live(
            cluster.network, "--process", cluster.program, "--clients", "--write", str(folder / "clear.pcapng")
        ) as live,
        Live(cluster.network, "-i", BRIDGE, "--process", cluster.program) as with_packets,
    ):
        first = cluster.leader(1)
        assert first is not None
        other = first % 3 + 1
        live.wait_for("the leader", leaders)
        assert leaders(live.lines) == [(first, cluster.term(first))]

        cluster.set_value(other, "x" * LARGE)
        killed_ns = time.time_ns()
        cluster.kill(first)
        second = wait_for("another leader", lambda: (found := cluster.leader(other)) != first and found)
        led_ns = time.time_ns()
        live.wait_for("another leader", lambda lines: len(leaders(lines)) > 1)
        assert leaders(live.lines)[1:] == [(second, cluster.term(second))]
        assert killed_ns < next(line["time_ns"] for line in live.lines[::-1] if line["event"] == "leader") < led_ns

        cluster.start(first)
        live.wait_for("the return of the killed server", restarted)
        third = 6 - first - second
        with Live(cluster.network, "--process", str(cluster.process(second))) as alone:
            alone.wait_for("the leader", leaders)
            cluster.stop(third)
            cluster.start(third)
            live.wait_for("the return of the stopped server", lambda lines: len(restarted(lines)) > 1)
            alone.wait_for("the same, as the leader alone sees it", restarted)
        assert restarted(live.lines) == [first, third]
        assert restarted(alone.lines) == [third]
        assert members(live.lines) == set(cluster.members(second))
        health = [*COMMAND, "health", "--process", str(cluster.process(second)), "--wait", "60"]
        done = subprocess.run(health, capture_output=True, text=True, env=environment(), check=False)
        assert (done.returncode, done.stdout[:7]) == (0, "healthy")
        with_packets.wait_for("the same, with packets", lambda lines: len(restarted(lines)) > 1)
        assert leaders(with_packets.lines) == leaders(live.lines)
        assert restarted(with_packets.lines) == [first, third]
        assert refused(with_packets.lines) >= {first}, "what only packets know"
        assert not refused(live.lines)
        with_packets.end()
        live.end()
        written = run("messages", "--json", "--type", "AppendEntries", str(folder / "clear.pcapng")).records
        asked = run("sql", "--json", str(folder / "clear.pcapng")).records
    assert max(message["payload_length"] for message in written) > LARGE
    assert not any("missing" in message for message in written)
    assert len({request["client"].partition(":")[0] for request in asked}) == 3, (
        "each member asks the leader, itself included"
    )
    assert any("INTO config" in (request["statement"] or "") and request["changes"] for request in asked)
    summary = live.lines[-1]
    assert (live.errors, summary["gaps"], summary["sources"][0]["dropped"]) == ("", 0, 0)
    violated = {found["rule"] for found in summary["findings"] if found["verdict"] == "violation"}
    assert violated <= {COUNTS_OLD_ENTRIES}
