"""`health` at the members of a real go-dqlite cluster with TLS. Each command runs in its member's namespace."""

from __future__ import annotations

import json
import subprocess
from typing import TYPE_CHECKING

import pytest

from raft_dissect import analyze
from tests.support.drive.command import COMMAND, environment, run
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.needs import missing_for_go
from tests.support.rig.private_proc import seeing_only
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [
    needs_clusters(),
    pytest.mark.skipif(bool(missing_for_go()), reason=missing_for_go()),
    pytest.mark.xdist_group("health_host"),
]
PROBES = """
import sys
from raft_dissect.host.probes import probe
from raft_dissect.values import Member
for _ in range(20):
    assert probe([Member(sys.argv[1], None)], 30)[0].outcome == "responded"
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[GoCluster]:
    """The first node leads: dqlite's default timeouts outlast the stalls of a busy machine."""
    with GoCluster(traced=False, addressing="names-ipv4") as started:
        started.start("-latency=0")
        yield started


def health(cluster: GoCluster, id_: int, *options: str) -> tuple[int, dict]:
    server = cluster.servers[id_]
    command = [*cluster.network.command(id_), *seeing_only(*[server.pid] * server.running), *COMMAND]
    arguments = ["health", "--json", "--user", "root", *options]
    done = subprocess.run([*command, *arguments], capture_output=True, env=environment(), timeout=120, check=False)
    return done.returncode, json.loads(done.stdout)


def rows(record: dict) -> dict[str, tuple[str, str]]:
    return {member["name"].partition(".")[0]: (member["role"], member["state"]) for member in record["members"]}


def test_a_follower_knows_the_current_roles_and_a_saved_capture_gives_the_same_result(
    cluster: GoCluster, tmp_path: Path
) -> None:
    """cluster.yaml still lags behind the promotions."""
    file = str(tmp_path / "follower.pcapng")
    code, record = health(cluster, 2, "--local", "--wait", "60", "--write", file)
    assert code == 0
    assert rows(record) == {"node1": ("voter", "leader"), "node2": ("voter", "follower"), "node3": ("voter", "unknown")}
    members = cluster.servers[1].do("members")["members"]
    assert {member["id"] for member in record["members"]} == {member["ID"] for member in members}
    assert run("health", "--json", "--local", file).records[0]["members"] == record["members"]
    histories = analyze(file).clusters[0].hosts[0].facts.process.histories
    assert members[0]["Address"] in [history.address for history in histories if history.segments]


def test_a_traced_server_supplies_its_member_list(cluster: GoCluster, tmp_path: Path) -> None:
    """A follower exchanges messages only with the leader, so its traffic does not reveal the third voter."""
    file = str(tmp_path / "traced.pcapng")
    live = [*COMMAND, "live", "--process", str(cluster.servers[2].pid), "--for", "3", "--user", "root", "--write", file]
    subprocess.run(
        [*cluster.network.command(2), *live], capture_output=True, env=environment(), timeout=120, check=True
    )
    saved = run("health", "--json", file).records[0]["members"]
    listed = cluster.servers[1].do("members")["members"]
    assert {(member["id"], member["role"]) for member in saved} == {(member["ID"], "voter") for member in listed}


def test_the_kernel_reports_the_segments_that_the_firewall_drops(cluster: GoCluster, tmp_path: Path) -> None:
    """Only the probes connect from one follower to the other."""
    file = str(tmp_path / "filtered.pcapng")
    cluster.network.firewall(2, "-d", cluster.network.ip(3), "-p", "tcp", "-j", "DROP", chain="OUTPUT")
    try:
        health(cluster, 2, "--probe", "--for", "10", "--write", file)
    finally:
        cluster.network.heal()
    drops = analyze(file).clusters[0].hosts[0].facts.drops
    assert ("node3", "firewall", False) in [(d.address.partition(".")[0], d.cause, d.is_inbound) for d in drops]


def test_a_capture_ignores_probes(cluster: GoCluster, tmp_path: Path) -> None:
    """The server aborts each of these handshakes with an alert, because it requires a client certificate."""
    file = tmp_path / "probed.pcap"
    with cluster.network.capture(file):
        command = [*cluster.network.command(0), COMMAND[0], "-c", PROBES, f"{cluster.network.ip(1)}:9000"]
        subprocess.run(command, env=environment(), check=True, timeout=120)
    report = json.loads(run("report", "--json", str(file)).out)
    assert report["capture"]["packets"] > 100
    assert "handshakes_aborted" not in [finding["kind"] for finding in report["findings"]]
    assert sum(report["capture"]["other_streams"].values()) < 20


def test_a_stopped_member_is_found_by_its_directory_and_by_a_probe(cluster: GoCluster) -> None:
    cluster.kill(3)
    code, record = health(cluster, 3, "--local", "--data-dir", str(cluster.folder / "3" / "data"))
    assert (code, record["findings"]) == (11, ["not_running"])
    code, record = health(cluster, 2, "--probe", "--for", "6")
    assert code == 10
    # A follower proves the stop only if its own server is refused too.
    assert rows(record)["node3"] in (("voter", "down"), ("voter", "unresponsive"))


def test_an_empty_data_directory_may_be_that_of_a_reinstalled_member(tmp_path: Path) -> None:
    done = run("health", "--data-dir", str(tmp_path))
    assert done.code == 2
    assert "has lost its data" in done.err
