"""How `live` terminates beside a cluster, and that packet loss causes no false events."""

from __future__ import annotations

import itertools
import json
import os
import pty
import signal
import subprocess
import time
from typing import TYPE_CHECKING

import pytest

from tests.support.drive.command import COMMAND, environment, run
from tests.support.drive.live_process import STOP_SECONDS, Live
from tests.support.drive.written import read, statistics
from tests.support.effort import thorough
from tests.support.rig import Cluster
from tests.support.rig.live_truth import SECOND, Truth, assert_events_match_logs, events, of
from tests.support.rig.live_watching import shared_folder, wait_for_late_events, watched
from tests.support.rig.waiting import wait_for
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from pathlib import Path

from tests.support.drive.live_process import Line

pytestmark = [needs_clusters(), thorough]


def packets_in(path: Path) -> int:
    """The number of packets that capinfos counts in a file, which must be intact."""
    done = subprocess.run(["capinfos", "-Mc", str(path)], capture_output=True, text=True, check=True)
    assert "cut short" not in done.stderr
    return int(done.stdout.split("Number of packets:")[1].split()[0])


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
@pytest.mark.parametrize("suffix", ["pcap", "pcapng"])
def test_a_signal_during_traffic_ends_it_with_all_packets(number: signal.Signals, suffix: str) -> None:
    with shared_folder() as folder, Cluster() as cluster:
        file = folder / f"live.{suffix}"
        with Live(cluster.network, "-i", "br0", "--write", str(file)) as live:
            cluster.start(3)
            cluster.load(1000, 200)
            live.wait_for("the leader", lambda lines: of(lines, "leader"))
            live.end(number)
            cluster.load_off()
        assert (live.code, live.errors) == (0, "")
        summary = live.lines[-1]
        assert summary["event"] == "summary"
        assert [line["event"] for line in live.lines].count("summary") == 1
        assert packets_in(file) == summary["packets"] == summary["sources"][0]["received"]
        assert summary["sources"][0]["dropped"] == 0
        assert run("events", "--json", str(file)).records == events(live.lines)


@pytest.mark.parametrize("before", [[], ["nohup"]])
def test_closing_the_terminal_ends_it_with_all_packets_unless_under_nohup(before: list[str]) -> None:
    """As when the ssh session that started it ends."""
    with shared_folder() as folder, Cluster() as cluster:
        cluster.start(3)
        cluster.load(1000, 200)
        file = folder / "live.pcapng"
        command = [*cluster.network.command(0), *before, *COMMAND, "live", "-i", "br0", "--write", str(file)]
        ours, terminal = pty.openpty()
        with subprocess.Popen(
            ["setsid", "--ctty", *command],
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
            cwd=folder,
            env=environment(),
        ) as live:
            os.close(terminal)
            wait_for("packets", lambda: file.exists() and packets_in(file) > 100)
            closed_ns = time.time_ns()
            os.close(ours)
            if before:
                seen = packets_in(file)
                wait_for("more packets", lambda: packets_in(file) > seen + 1000)
                live.terminate()
            live.wait(STOP_SECONDS)
        assert read(file)[-1].time_ns >= closed_ns - SECOND // 10
        assert statistics(file.read_bytes())


@pytest.mark.parametrize("gone", ["interface", "namespace"])
def test_a_vanished_interface_ends_it(gone: str) -> None:
    with shared_folder() as folder, Cluster() as cluster:
        network, file = cluster.network, folder / "live.pcapng"
        network.add(1)
        host, interface = (1, "eth0") if gone == "namespace" else (0, network.port(1))
        with Live(network, "-i", interface, "--write", str(file), host=host) as live:
            cluster.start(3)
            live.wait_for("the leader", lambda lines: of(lines, "leader"))
            if gone == "interface":
                subprocess.run([*network.command(0), "ip", "link", "delete", interface], check=True)
            else:
                # The namespace exists as long as a process is in it. Its interface is removed with its peer.
                subprocess.run(["ip", "netns", "delete", network.hub], check=True)
                subprocess.run(["ip", "netns", "add", network.hub], check=True)
            live.wait()
        assert live.code == 0
        assert f"{interface} is gone" in json.dumps(of(live.lines, "diagnostic"))
        assert live.lines[-1]["event"] == "summary"
        assert packets_in(file) == live.lines[-1]["packets"]


def test_lost_and_reordered_packets_cause_no_events() -> None:
    """At one port of a switch, segments are duplicated, delayed or lost.

    TCP recovers, and the servers notice nothing.
    """
    with shared_folder() as folder, Cluster(switched=True, election_ms=1000, seed=3) as cluster:
        network, file = cluster.network, folder / "live.pcapng"
        assert network.switch is not None
        for host in (1, 2, 3):
            network.add(host)
        with Live(network, "-i", "veth*", "--write", str(file)) as live:
            leader = cluster.start(3)
            network.switch.set_all(loss=0.05, delay=0.002, jitter=0.004, reorder=0.05)
            cluster.load(500, 2000)
            wait_for("200 entries", lambda: cluster.state(leader)["commands"] >= 200)
            cluster.load_off()
            network.switch.heal()
            cluster.wait_until_applied()
            live.wait_for("all terms", lambda lines: len(of(lines, "term_change")) >= 3)
            ways = itertools.permutations((1, 2, 3), 2)
            assert sum(network.switch.statistics(*way)["lost"] for way in ways) > 0
            seen = watched(cluster, live, file)
        assert (seen.code, seen.errors) == (0, "")
        assert_events_match_logs(seen.lines, seen.logs, seen.hosts)
        assert not seen.too_late
        assert run("events", "--json", str(file)).records == events(seen.lines)


def test_kernel_drops_are_reported_and_cause_no_events_or_findings() -> None:
    """Its ring is small, and the process is stopped for a while."""
    with shared_folder() as folder, Cluster() as cluster:
        file = folder / "live.pcapng"
        with Live(cluster.network, "-i", "br0", "--write", str(file), "--ring-size", "1M") as live:
            leader = cluster.start(3)
            cluster.apply(1)
            live.wait_for("the leader", lambda lines: of(lines, "leader"))
            live.pause()
            cluster.load(None, 4000)
            wait_for("many entries", lambda: cluster.state(leader)["commands"] >= 3000)
            live.resume()
            live.wait_for("what was dropped", lambda lines: any(x.get("diagnostic") == "dropped" for x in lines))
            cluster.load_off()
            cluster.wait_until_applied()
            cluster.kill(leader)
            cluster.wait_for_leader()
            wait_for_late_events(cluster, live)
            seen = watched(cluster, live, file)
        assert live.code == 0
        dropped = [line for line in of(live.lines, "diagnostic") if line["diagnostic"] == "dropped"]
        assert sum(line["size"] for line in dropped) == live.lines[-1]["sources"][0]["dropped"] > 0
        assert_events_match_logs(seen.lines, seen.logs, seen.hosts, complete=False)
        reported = {(line["term"], line["leader"]) for line in of(seen.lines, "leader")}
        assert reported == Truth(seen.logs).leaders


def test_the_files_of_a_rotation_give_the_same_events() -> None:
    with shared_folder() as folder, Cluster() as cluster:
        options = ["--write", str(folder / "live.pcapng"), "--rotate-size", "100k"]
        with Live(cluster.network, "-i", "br0", *options) as live:
            cluster.start(3)
            cluster.load(None, 1000)
            wait_for("four files", lambda: len(list(folder.iterdir())) >= 4)
            cluster.load_off()
            cluster.wait_until_applied()
            live.end()
        assert (live.code, live.errors) == (0, "")
        files = sorted(folder.iterdir())
        assert sum(map(packets_in, files)) == live.lines[-1]["packets"]
        reported = run("events", "--json", *map(str, files)).records
        # Frames are numbered in each file.
        assert [without_places(line) for line in reported] == [without_places(line) for line in events(live.lines)]


def without_places(line: Line) -> Line:
    return {key: value for key, value in line.items() if key not in ("frame", "file", "decided_at")}


def test_an_unwritable_folder_is_reported_immediately(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    with Cluster() as cluster:
        command = [*cluster.network.command(0), *COMMAND, "live", "-i", "br0", "--write", str(tmp_path / "a.pcapng")]
        done = subprocess.run(command, capture_output=True, text=True, env=environment(), timeout=60, check=False)
    assert done.returncode == 4
    assert "nobody" in done.stderr
    assert "Traceback" not in done.stderr
    assert not done.stdout
