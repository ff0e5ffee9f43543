"""The test clusters: fault injection works, and clean-up leaves nothing behind.

That their logs agree with their packets is tested together with `live` (`tests/support/rig/live_truth.py`).
"""

from __future__ import annotations

import itertools
import os
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from raft_dissect import Message, Packet, analyze, messages
from raft_dissect.capture import open_capture
from tests.support.effort import thorough
from tests.support.paths import ROOT
from tests.support.rig import Cluster, DqliteCluster, Network, ServerError
from tests.support.rig.dqlite_client import DqliteError
from tests.support.rig.needs import has_iptables
from tests.support.rig.network import namespaces
from tests.support.rig.waiting import TIMEOUT, wait_for
from tests.support.skips import needs_clusters

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from tests.support.rig.rig import Rig

pytestmark = [needs_clusters(), thorough]

SLACK_NS = 50_000_000
"""By then the messages in flight at the partition have arrived, and no election has finished."""
OURS = f"raft-{os.getpid()}-"
"""The name prefix of this process's network namespaces."""


# Faults

WAYS = ["bridge", "link", *(["drop"] if has_iptables() else [])]


@pytest.mark.parametrize("way", [*WAYS, "switch"])
def test_a_partitioned_leader_reaches_no_peer(way: str) -> None:
    with Cluster(switched=way == "switch") as cluster:
        old = cluster.start(3)
        cluster.apply(5)
        cluster.wait_until_applied()
        rest = {1, 2, 3} - {old}
        cluster.partition([old], "" if way == "switch" else way)
        parted = time.time_ns()
        new = cluster.wait_for_leader(among=rest)
        cluster.servers[new].do("apply 5 64")
        wait_for("the end of its leadership", lambda: cluster.state(old)["state"] != "leader")
        assert cluster.state(old)["commands"] == 5
        assert not received(cluster, old, parted + SLACK_NS)
        assert received(cluster, new, parted + SLACK_NS) == rest - {new}
        cluster.heal()
        cluster.apply(1)
        cluster.wait_until_applied()
        assert {cluster.state(id_)["commands"] for id_ in (1, 2, 3)} == {11}
        assert len({cluster.state(id_)["digest"] for id_ in (1, 2, 3)}) == 1


def test_a_partitioned_group_continues_internally() -> None:
    with Cluster() as cluster:
        leader = cluster.start(5)
        friend = leader % 5 + 1
        rest = {1, 2, 3, 4, 5} - {leader, friend}
        cluster.partition([leader, friend])
        parted = time.time_ns()
        cluster.wait_for_leader(among=rest)
        wait_for("a word from the leader", lambda: leader in received(cluster, friend, parted))
        assert received(cluster, friend, parted + SLACK_NS) <= {leader}
        assert received(cluster, leader, parted + SLACK_NS) <= {friend}


def received(cluster: Cluster, id_: int, since_ns: int) -> set[int]:
    """The servers from which a server received messages after that time."""
    return {record["peer"] for record in cluster.log(id_, "received") if record["t"] > since_ns}


def test_one_direction_is_cut_and_the_other_is_not() -> None:
    with Network() as network:
        network.add(1)
        network.add(2)
        with listening(network, 1) as one, listening(network, 2) as two:
            exchange(network, one, two)
            if not has_iptables():
                with pytest.raises(OSError, match="iptables"):
                    network.cut(1, 2)
                return
            network.cut(1, 2)
            one.sendto(b"lost", address(network, 2))
            two.sendto(b"there", address(network, 1))
            assert one.recv(100) == b"there"
            network.heal()
            one.sendto(b"healed", address(network, 2))
            assert two.recv(100) == b"healed"


def test_host_behind_a_router_can_vanish() -> None:
    with Network() as network:
        network.add(1)
        network.add(9)
        network.add_behind(9, 2)
        with listening(network, 1) as one, listening(network, 2) as two:
            exchange(network, one, two)
            network.unplug(2)
            with pytest.raises(OSError, match="unreachable"):
                two.sendto(b"lost", address(network, 1))
            one.sendto(b"lost", address(network, 2))
            two.settimeout(0.2)
            with pytest.raises(TimeoutError):
                two.recv(100)


@pytest.mark.skipif(not has_iptables(), reason="requires iptables")
@pytest.mark.parametrize("addressing", ["subnets-ipv4", "subnets-ipv6", "cloud-ipv4", "cloud-ipv6"])
def test_router_between_subnets_reports_a_missing_route_unless_it_is_silent(addressing) -> None:
    with Network(addressing=addressing) as network:
        network.add(1)
        network.add(2)
        family = socket.AF_INET if network.version == 4 else socket.AF_INET6
        with network.socket(1, family) as client, pytest.raises(ConnectionRefusedError):
            client.connect((network.ip(2), 9000))
        with network.socket(1, family) as client:
            is_silent = addressing.startswith("cloud")
            client.settimeout(1.5 if is_silent else TIMEOUT)
            with pytest.raises(OSError, match="timed out" if is_silent else "unreachable"):
                client.connect((network.ip(3), 9000))


def test_slow_disk_delays_the_response_to_entries() -> None:
    with Cluster(election_ms=1000) as cluster:
        leader = cluster.start(2)
        cluster.slow_disk(3 - leader, 200)
        before = time.monotonic()
        cluster.apply(1)
        assert time.monotonic() - before >= 0.2
        assert cluster.leader() == leader


def test_paused_leader_comes_back_as_a_follower() -> None:
    with Cluster() as cluster:
        old = cluster.start(3)
        cluster.pause(old)
        assert old not in cluster.running()
        new = cluster.wait_for_leader()
        assert new != old
        cluster.resume(old)
        cluster.apply(1)
        cluster.wait_until_applied()
        assert (cluster.state(old)["state"], cluster.state(old)["leader"]) == ("follower", cluster.leader())


def test_server_comes_back_at_another_port(tmp_path: Path) -> None:
    path = tmp_path / "all.pcap"
    with Cluster() as cluster:
        leader = cluster.start(3)
        cluster.apply(5)
        moved = leader % 3 + 1
        cluster.kill(moved)
        with cluster.network.capture(path):
            cluster.remove(moved)
            cluster.restart(moved, port=9100)
            cluster.add(moved)
            cluster.apply(5)
            cluster.wait_until_applied()
        servers = {server["id"]: server["address"] for server in cluster.state(moved)["servers"]}
        assert servers[moved] == f"{cluster.network.ip(moved)}:9100"
    ports = {message.stream.destination.port for message in messages([str(path)]) if isinstance(message, Message)}
    assert ports == {9000, 9100}


def test_load_is_applied_everywhere_in_the_same_order() -> None:
    with Cluster(threshold=500, trailing=100) as cluster:
        leader = cluster.start(3)
        cluster.load(None, 1001)
        wait_for("1000 entries", lambda: cluster.state(leader)["commands"] >= 1000)
        cluster.load_off()
        cluster.wait_until_applied()
        for state in (cluster.state(id_) for id_ in (1, 2, 3)):
            assert state["commands"] == cluster.state(leader)["load_applied"] >= 1000
            assert state["digest"] == cluster.state(leader)["digest"]
        sent = [r for r in cluster.log(leader, "send") if r["type"] == "append_entries" and r["n_entries"]]
        commands = [r["bytes"] / r["n_entries"] for r in sent if r["n_entries"] == 1]
        assert set(commands) == {1008}, "sizes are multiples of 8, as libraft's receivers need them"
        assert cluster.log(leader, "snapshot_taken")


def test_server_reports_why_a_command_fails() -> None:
    with Cluster() as cluster:
        leader = cluster.start(2)
        other = 3 - leader
        with pytest.raises(ServerError, match="not the leader"):
            cluster.servers[other].do("apply 1 8")
        with pytest.raises(ServerError, match="ID is not valid"):
            cluster.transfer(7)
        with pytest.raises(ServerError, match="no such command"):
            cluster.servers[leader].do("sing")
        (done,) = cluster.log(leader, "transfer_done")
        assert (done["to"], done["ok"]) == (7, False)


def test_server_reports_why_it_does_not_start() -> None:
    with Cluster() as cluster, pytest.raises(ServerError, match=r"exit code 1.*--bootstrap"):
        cluster.spawn(1, bootstrap="nonsense")


# The switch


class Passed(NamedTuple):
    """Numbered datagrams from host 1 to host 2, as captured at both ports of the switch, with its counters."""

    taken: list[tuple[int, int]]
    """Number and time in nanoseconds."""
    given: list[tuple[int, int]]
    back: list[tuple[int, int]]
    """The datagrams from host 2 to host 1, for which the switch has no impairment."""
    counts: dict[str, int]

    @property
    def numbers(self) -> list[int]:
        return [number for number, _ in self.given]


def pass_through(folder: Path, seed: int = 1, datagrams: int = 200, **rule: float) -> Passed:
    """Send datagrams through a switch back to back, in both directions."""
    with Network(switched=True, seed=seed) as network:
        network.add(1)
        network.add(2)
        assert network.switch is not None
        with listening(network, 1) as one, listening(network, 2) as two:
            exchange(network, one, two)
            before = network.switch.statistics(1, 2)
            network.switch.set(1, 2, **rule)
            first, second = folder / "first.pcap", folder / "second.pcap"
            with network.capture(first, network.port(1)), network.capture(second, network.port(2)):
                for number in range(datagrams):
                    one.sendto(b"number %d" % number, address(network, 2))
                    two.sendto(b"number %d" % number, address(network, 1))
                after = wait_for("all of them", lambda: settled(network, before, datagrams))
            there = numbered(first)
            return Passed(there[1], numbered(second)[1], there[2], {k: after[k] - before[k] for k in after})


def settled(network: Network, before: dict[str, int], datagrams: int) -> dict[str, int] | None:
    """The switch's counters, once it has drained."""
    assert network.switch is not None
    counts = network.switch.statistics(1, 2)
    done = counts["forwarded"] + counts["lost"] - before["forwarded"] - before["lost"]
    return counts if done == datagrams else None


def listening(network: Network, host: int) -> socket.socket:
    opened = network.socket(host, socket.AF_INET, socket.SOCK_DGRAM)
    opened.settimeout(TIMEOUT)
    opened.bind(address(network, host))
    return opened


def address(network: Network, host: int) -> tuple[str, int]:
    return network.ip(host), 7777


def exchange(network: Network, one: socket.socket, two: socket.socket) -> None:
    """A datagram in each direction, so that both know the other's hardware address."""
    one.sendto(b"hello", address(network, 2))
    assert two.recv(100) == b"hello"
    two.sendto(b"hello", address(network, 1))
    assert one.recv(100) == b"hello"


def numbered(path: Path) -> dict[int, list[tuple[int, int]]]:
    """The numbers of datagrams and their times in nanoseconds, by the host that sent them, in the order captured."""
    found: dict[int, list[tuple[int, int]]] = {1: [], 2: []}
    with open_capture([str(path)]) as capture:
        for packet in capture:
            if isinstance(packet, Packet) and b"number " in packet.data:
                text = packet.data.partition(b"number ")[2]
                found[packet.data[11]].append((int(text), packet.time_ns))
    return found


def test_switch_forwards_everything_in_order(tmp_path: Path) -> None:
    passed = pass_through(tmp_path)
    assert passed.numbers == [number for number, _ in passed.taken] == list(range(200))
    assert passed.counts == {"taken": 200, "forwarded": 200, "lost": 0, "delayed": 0, "reordered": 0}


def test_switch_drops_the_configured_share_in_one_direction(tmp_path: Path) -> None:
    passed = pass_through(tmp_path, loss=0.3)
    assert len(passed.taken) == 200
    assert passed.numbers == sorted(passed.numbers)
    assert passed.counts["lost"] == 200 - len(passed.given)
    assert 30 <= passed.counts["lost"] <= 90  # 60 are expected, with a standard deviation of 6.5
    assert len(passed.back) == 200


def test_the_same_seed_drops_the_same_packets(tmp_path: Path) -> None:
    found = []
    for number, seed in enumerate((5, 5, 6)):
        folder = tmp_path / str(number)
        folder.mkdir()
        found.append(pass_through(folder, seed, loss=0.3).numbers)
    assert found[0] == found[1] != found[2]


def test_switch_delays_each_packet(tmp_path: Path) -> None:
    passed = pass_through(tmp_path, delay=0.05)
    assert passed.numbers == list(range(200))
    taken = dict(passed.taken)
    assert all(time_ns - taken[number] >= 50_000_000 for number, time_ns in passed.given)
    assert passed.counts["delayed"] == 200


def test_switch_reorders_adjacent_packets(tmp_path: Path) -> None:
    passed = pass_through(tmp_path, reorder=0.2)
    assert sorted(passed.numbers) == list(range(200))
    overtaken = [b for a, b in zip(passed.numbers, passed.numbers[1:], strict=False) if b < a]
    assert 15 <= len(overtaken) <= passed.counts["reordered"] <= len(overtaken) + 1  # the last one has no next one
    for number in overtaken:
        assert passed.numbers[passed.numbers.index(number) - 1] == number + 1


def test_jitter_reorders_and_loses_nothing(tmp_path: Path) -> None:
    passed = pass_through(tmp_path, jitter=0.02)
    assert sorted(passed.numbers) == list(range(200)) != passed.numbers


def test_cluster_works_behind_a_lossy_switch(tmp_path: Path) -> None:
    path = tmp_path / "port.pcap"
    with Cluster(switched=True, election_ms=1000, seed=3) as cluster:
        switch = cluster.network.switch
        assert switch is not None
        cluster.network.add(1)
        with cluster.network.capture(path, cluster.network.port(1)):
            if cluster.start(3) != 1:
                cluster.transfer(1)
            switch.set_all(loss=0.05, delay=0.002, jitter=0.004, reorder=0.05)
            cluster.load(500, 2000)
            wait_for("200 entries", lambda: cluster.state(1)["commands"] >= 200)
            cluster.load_off()
            switch.heal()
            cluster.wait_until_applied()
        assert len({cluster.state(id_)["digest"] for id_ in (1, 2, 3)}) == 1
        assert switch.statistics(1, 2)["lost"] > 0
    (facts,) = analyze([str(path)]).clusters
    assert sum(fact.retransmissions for fact in facts.paths if fact.sender == 1) > 0


# dqlite


def test_rows_are_on_all_dqlite_nodes() -> None:
    """That includes a node that was killed and recovers from a snapshot. A new leader accepts the writes."""
    with DqliteCluster(latency_ms=40, threshold=20, trailing=20) as cluster:
        cluster.start(3)
        cluster.execute("CREATE TABLE numbers (n INTEGER, name TEXT)")
        with cluster.connect(1) as client:
            client.open("test.db")
            assert client.execute("INSERT INTO numbers VALUES (?, ?), (?, ?)", 1, "one", 2, None) == 2
            last = cluster.wait_until_applied()
            cluster.kill(3)
            for number in itertools.count(3):
                assert client.execute("INSERT INTO numbers VALUES (?, 'x')", number) == 1
                if number >= 60 and cluster.is_left_behind(3, last, 20):
                    break
            assert client.query("SELECT count(*), max(n) FROM numbers") == [(number, number)]
        cluster.restart(3)
        cluster.wait_until_applied()
        cluster.transfer(2)
        wait_for("the new leader", lambda: cluster.leader() == 2)
        cluster.execute("DELETE FROM numbers WHERE n > 50")
        cluster.wait_until_applied()
        rows = {id_: cluster.rows(id_, "SELECT n, name FROM numbers ORDER BY n") for id_ in (1, 2, 3)}
        for node in (1, 2, 3):
            cluster.stop(node)
    assert rows[1] == rows[2] == rows[3] == [(1, "one"), (2, None), *((n, "x") for n in range(3, 51))]


def test_dqlite_nodes_take_roles_and_are_removed() -> None:
    with DqliteCluster() as cluster:
        cluster.start(2)
        cluster.add(3, "standby")
        with cluster.connect(1) as client:
            assert client.leader() == (1, cluster.address(1))
            roles = [(id_, role) for id_, _, role in client.nodes()]
            assert roles == [(1, "voter"), (2, "voter"), (3, "standby")]
            with pytest.raises(DqliteError):
                client.transfer(9)
        cluster.remove(3)
        with cluster.connect(1) as client:
            assert [id_ for id_, _, _ in client.nodes()] == [1, 2]


# Captures


def test_capture_has_all_of_a_burst(tmp_path: Path) -> None:
    path = tmp_path / "all.pcap"
    with Network() as network:
        network.add(1)
        network.add(2)
        with listening(network, 1) as one, listening(network, 2) as two:
            exchange(network, one, two)
            with network.capture(path):
                for number in range(3000):
                    one.sendto(b"number %d" % number, address(network, 2))
    assert [number for number, _ in numbered(path)[1]] == list(range(3000))


def test_capture_reports_why_it_cannot_start(tmp_path: Path) -> None:
    with Network() as network, pytest.raises(OSError, match=r"tcpdump on nowhere: .*nowhere"):
        network.capture(tmp_path / "none.pcap", "nowhere").__enter__()


def test_capture_that_misses_packets_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.support.rig.capturing.BUFFER_KIB", 4)
    with Network() as network:
        network.add(1)
        with listening(network, 1) as one:
            capture = network.capture(tmp_path / "all.pcap").__enter__()
            for _ in range(20_000):
                one.sendto(bytes(1000), (network.ip(0), 9))
            with pytest.raises(OSError, match=r"\d+ packets were dropped"):
                capture.__exit__(None, None, None)


# Nothing is left behind


def descriptors() -> set[str]:
    """The open files of this process, with pipes and sockets by number."""
    found = set()
    for link in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            found.add(link.readlink().name)
    return found


def left(pids: Iterable[int]) -> list[int]:
    """Those of the given processes that still exist."""
    return [pid for pid in pids if Path(f"/proc/{pid}").exists()]


@pytest.mark.parametrize("failing", [False, True], ids=["well", "failing"])
@pytest.mark.parametrize("kind", [Cluster, DqliteCluster])
def test_nothing_is_left_of_a_cluster(kind: type[Rig[Any]], failing: bool, tmp_path: Path) -> None:
    before = descriptors()
    pids = []
    with suppress(ZeroDivisionError), kind() as cluster:
        assert isinstance(cluster, Cluster | DqliteCluster)
        with cluster.network.capture(tmp_path / "all.pcap"):
            cluster.start(2)
            cluster.pause(2)
            assert len(namespaces(OURS)) == 3
            pids = [server.pid for server in cluster.servers.values()]
            assert left(pids) == pids
            folder = cluster.folder
            if failing:
                _ = 1 / 0
    assert not left(pids)
    assert not namespaces(OURS)
    assert not folder.exists()
    assert descriptors() == before


def test_nothing_is_left_of_a_network_with_a_switch() -> None:
    before = descriptors()
    with Network(switched=True) as network:
        network.add(1)
        assert len(namespaces(OURS)) == 2
    assert not namespaces(OURS)
    assert descriptors() == before


@pytest.fixture
def orphan() -> Iterator[subprocess.Popen[str]]:
    """A process that runs a cluster, and prints the ids of its servers' processes."""
    program = """
        from tests.support.rig import Cluster
        with Cluster(switched=True) as cluster:
            cluster.start(2)
            pids = [server.pid for server in cluster.servers.values()]
            print(cluster.folder, cluster.network.switch.pid, *pids, flush=True)
            input()
    """
    process = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(program)],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    with process:
        yield process
        process.kill()
    for namespace in namespaces(f"raft-{process.pid}-"):
        subprocess.run(["ip", "netns", "delete", namespace], check=True)


def test_servers_end_with_the_process_that_started_them(orphan: subprocess.Popen[str]) -> None:
    assert orphan.stdout is not None
    folder, *numbers = orphan.stdout.readline().split()
    pids = [int(number) for number in numbers]
    assert left(pids) == pids
    orphan.send_signal(signal.SIGKILL)
    wait_for("the end of the servers", lambda: not left(pids))
    assert folder.startswith(tempfile.gettempdir())
    subprocess.run(["rm", "-r", folder], check=True)
