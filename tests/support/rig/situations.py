"""Record captures of clusters in which something went wrong, as operators would take them.

`python -m tests.support.rig.situations NAME...` writes them into `tests/data/situations`, and prints what was done
and what the servers logged meanwhile, for the README there. Without a name it lists the situations.
"""

from __future__ import annotations

import shutil
import statistics
import sys
import time
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from tests.support.paths import SITUATIONS
from tests.support.rig.network import BRIDGE, EDGE
from tests.support.rig.raft import Cluster
from tests.support.rig.relay import Relay
from tests.support.rig.rig import PORT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.support.rig.rig import Rig
    from tests.support.rig.servers import Record

DEFAULTS: dict[str, Any] = {"heartbeat_ms": 100, "election_ms": 1000}
"""libraft's default timeouts."""
RETRY_MS = 1000
"""libraft's default delay before it reconnects."""
WRITES = 4
"""Entries a second."""


class Situation:
    """A capture being recorded: its file, and a timeline of the actions and log records."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._done: list[tuple[int, str]] = []

    def does(self, what: str) -> None:
        """Add an action to the timeline, just before it is carried out."""
        self._done.append((time.time_ns(), f"** {what}"))

    @contextmanager
    def captured(self, cluster: Rig[Any], *, host: int = 0) -> Iterator[None]:
        """Capture while the block lasts, on the bridge or at a host."""
        path = cluster.folder / "capture.pcap"
        start = time.time_ns()
        with cluster.network.capture(path, EDGE if host else BRIDGE, host):
            yield
        kept = SITUATIONS / f"{self._name}.pcap"
        shutil.copyfile(path, kept)
        print(f"== {kept.name}: {kept.stat().st_size} bytes, captured {f'at host {host}' if host else 'on the bridge'}")
        self._print_timeline(cluster, start)

    def _print_timeline(self, cluster: Rig[Any], start: int) -> None:
        lines = [line for line in self._done if line[0] >= start]
        for id_ in cluster.servers:
            records = cluster.log(id_)
            lines += [(record["t"], f"{id_}: {text}") for record in records if (text := _describe(record))]
            captured = [record for record in records if record["t"] >= start]
            for what, milliseconds in (("commits", _commit_times(captured)), ("stores", _store_times(captured))):
                if milliseconds:
                    print(f"{id_}: {what} {_summary(milliseconds)}")
        for time_ns, text in sorted(lines):
            before = "" if time_ns >= start else " (before the capture)"
            print(f"{_clock(time_ns)} {text}{before}")


def _clock(time_ns: int) -> str:
    seconds, rest = divmod(time_ns, 1_000_000_000)
    return f"{time.strftime('%H:%M:%S', time.gmtime(seconds))}.{rest // 1_000_000:03}"


def _describe(record: Record) -> str:
    """The timeline text for a log record, if it belongs there."""
    match record["event"]:
        case "started" | "stopping" | "stopped":
            return str(record["event"])
        case "state":
            return f"{record['state']} in term {record['term']}, leader {record['leader'] or 'unknown'}"
        case "configuration":
            servers = " ".join(f"{server['id']}={server['role']}" for server in record["servers"])
            return f"configuration {record['index']} (uncommitted {record['uncommitted_index']}): {servers}"
        case "truncated":
            return f"gives up its entries from {record['from']} on"
        case _:
            return ""


def _commit_times(records: list[Record]) -> list[float]:
    """Milliseconds from a leader's first send of each entry to its commit."""
    sent: dict[int, int] = {}
    times = []
    committed = 0
    for record in records:
        if record["event"] == "send" and record["type"] == "append_entries":
            first = record["prev_log_index"] + 1
            for index in range(first, first + record["n_entries"]):
                sent.setdefault(index, record["t"])
        elif record["event"] == "state" and record["state"] != "leader":
            sent.clear()
        elif record["event"] == "committed":
            times += [(record["t"] - sent[i]) / 1e6 for i in range(committed + 1, record["index"] + 1) if i in sent]
            committed = record["index"]
    return times


def _store_times(records: list[Record]) -> list[float]:
    """Milliseconds from a follower's receipt of entries to its acknowledgement."""
    waiting: dict[int, int] = {}
    times = []
    for record in records:
        if record["event"] == "received" and record["type"] == "append_entries" and record["n_entries"]:
            waiting.setdefault(record["prev_log_index"] + record["n_entries"], record["t"])
        elif record["event"] == "send" and record["type"] == "append_entries_result" and not record["rejected"]:
            stored = [index for index in waiting if index <= record["last_log_index"]]
            times += [(record["t"] - waiting.pop(index)) / 1e6 for index in stored]
    return times


def _summary(milliseconds: list[float]) -> str:
    ordered = sorted(milliseconds)
    middle, high, most = statistics.median(ordered), ordered[int(len(ordered) * 0.95)], ordered[-1]
    return f"{len(ordered)} times, median {middle:.2f} ms, 95 % {high:.2f} ms, most {most:.2f} ms"


@contextmanager
def _running(servers: int = 3, **options: Any) -> Iterator[tuple[Cluster, list[int]]]:
    """A cluster with a few writes a second, and its servers: the leader first."""
    with Cluster(**{**DEFAULTS, **options}) as cluster:
        yield cluster, _start(cluster, servers)


def _start(cluster: Cluster, servers: int = 3) -> list[int]:
    leader = cluster.start(servers, connect_retry=RETRY_MS)
    cluster.load(WRITES)
    cluster.wait_until_applied()
    return [leader, *(id_ for id_ in cluster.servers if id_ != leader)]


# The situations


def firewall_one_way(situation: Situation) -> None:
    with _running() as (cluster, (leader, follower, _)), situation.captured(cluster):
        time.sleep(3)
        situation.does(f"server {follower} drops what comes from server {leader} to port {PORT}")
        source = cluster.network.ip(leader)
        cluster.network.firewall(follower, "-s", source, "-p", "tcp", "--dport", str(PORT), "-j", "DROP")
        time.sleep(14)


def firewall_reject(situation: Situation) -> None:
    """As with firewalld and a closed port: new inbound connections are rejected, and outbound ones work."""
    with _running() as (cluster, (_, follower, _)), situation.captured(cluster):
        time.sleep(3)
        situation.does(f"server {follower} is stopped, and started again behind a firewall")
        cluster.stop(follower)
        new = ("-p", "tcp", "--dport", str(PORT), "--syn")
        cluster.network.firewall(follower, *new, "-j", "REJECT", "--reject-with", "icmp-admin-prohibited")
        cluster.restart(follower)
        time.sleep(12)


def cut_one_way(situation: Situation) -> None:
    """ACKs are lost too, so the follower retransmits data that has arrived."""
    with _running() as (cluster, (leader, follower, _)), situation.captured(cluster):
        time.sleep(3)
        situation.does(f"nothing that server {leader} sends reaches server {follower} any more")
        cluster.network.cut(leader, follower)
        time.sleep(14)


def hung_follower(situation: Situation) -> None:
    with _running() as (cluster, (_, follower, _)), situation.captured(cluster):
        _hang(situation, cluster, follower)


def hung_leader(situation: Situation) -> None:
    with _running() as (cluster, (leader, _, _)), situation.captured(cluster):
        _hang(situation, cluster, leader)


def _hang(situation: Situation, cluster: Cluster, id_: int) -> None:
    time.sleep(4)
    situation.does(f"the process of server {id_} is stopped (SIGSTOP)")
    cluster.pause(id_)
    time.sleep(8)
    situation.does(f"the process of server {id_} goes on (SIGCONT)")
    cluster.resume(id_)
    time.sleep(4)


def paused_machine(situation: Situation) -> None:
    """As when a virtual machine is paused for a snapshot or a migration: its kernel stops too."""
    with _running() as (cluster, (_, follower, _)), situation.captured(cluster):
        time.sleep(3)
        situation.does(f"the machine of server {follower} stands still")
        cluster.pause(follower)
        cluster.partition([follower], "link")
        time.sleep(9)
        situation.does(f"the machine of server {follower} goes on")
        cluster.heal()
        cluster.resume(follower)
        time.sleep(8)


def unplugged_same_network(situation: Situation) -> None:
    """Long enough for the leader to repeat its ARP requests."""
    with _running() as (cluster, (leader, follower, _)), situation.captured(cluster, host=leader):
        _unplug(situation, cluster, follower)
        time.sleep(36)


def unplugged_other_network(situation: Situation) -> None:
    _unplug_behind_router(situation, silent=False)


def unplugged_other_network_silent(situation: Situation) -> None:
    """As behind most firewalls: no ICMP error reports the host as unreachable."""
    _unplug_behind_router(situation, silent=True)


def _unplug_behind_router(situation: Situation, *, silent: bool) -> None:
    router, far = 9, 3
    with Cluster(**DEFAULTS) as cluster:
        for host in (1, 2, router):
            cluster.network.add(host)
        cluster.network.add_behind(router, far)
        if silent:
            cluster.network.firewall(router, "-p", "icmp", "-j", "DROP", chain="OUTPUT")
        leader = _start(cluster)[0]
        if leader == far:
            leader = 1
            cluster.transfer(leader)
        with situation.captured(cluster, host=leader):
            _unplug(situation, cluster, far)
            time.sleep(20)


def all_disks_slow(situation: Situation) -> None:
    with _running() as (cluster, servers):
        _slow_disks(situation, cluster, servers)


def one_follower_disk_slow(situation: Situation) -> None:
    with _running() as (cluster, (_, follower, _)):
        _slow_disks(situation, cluster, [follower])


def _slow_disks(situation: Situation, cluster: Cluster, servers: list[int]) -> None:
    for id_ in servers:
        cluster.slow_disk(id_, 250)
    time.sleep(1)
    with situation.captured(cluster):
        time.sleep(20)


def two_voters(situation: Situation) -> None:
    with Cluster(**DEFAULTS) as cluster, situation.captured(cluster):
        _, follower = _start(cluster, 2)
        _kill(situation, cluster, [follower])


def four_voters(situation: Situation) -> None:
    with Cluster(**DEFAULTS) as cluster, situation.captured(cluster):
        _, *dying, _ = _start(cluster, 4)
        _kill(situation, cluster, dying)


def _kill(situation: Situation, cluster: Cluster, servers: list[int]) -> None:
    time.sleep(4)
    for id_ in servers:
        situation.does(f"server {id_} is killed")
        cluster.kill(id_)
    time.sleep(12)


@contextmanager
def _sealed() -> Iterator[tuple[Cluster, dict[int, Relay], int]]:
    """A cluster with TLS, the relays of its servers, and its leader."""
    with Cluster(**DEFAULTS) as cluster, ExitStack() as undo:
        relays = {}
        for id_ in (1, 2, 3):
            cluster.network.add(id_)
            relays[id_] = Relay(cluster.network, id_, cluster.folder / f"relay{id_}")
            undo.callback(relays[id_].kill)
            relays[id_].start()
        leader, *_ = _start(cluster)
        time.sleep(1)
        yield cluster, relays, leader


def tls_two_of_three_down(situation: Situation) -> None:
    """No Raft message can be read, and the capture even lacks the TLS handshakes."""
    with _sealed() as (cluster, relays, leader), situation.captured(cluster):
        time.sleep(6)
        for id_ in {1, 2, 3} - {leader}:
            situation.does(f"server {id_} is killed")
            relays[id_].kill()
            cluster.kill(id_)
        time.sleep(12)


def tls_unplugged(situation: Situation) -> None:
    with _sealed() as (cluster, _, leader), situation.captured(cluster):
        time.sleep(4)
        follower = min({1, 2, 3} - {leader})
        situation.does(f"server {follower} is unplugged; server {leader} leads")
        cluster.network.unplug(follower)
        time.sleep(15)


def tls_leader_stalls(situation: Situation) -> None:
    """It stalls twice, and each time another server is elected. Only the pattern of heartbeats shows it."""
    with _sealed() as (cluster, _, leader), situation.captured(cluster):
        time.sleep(3)
        for _ in range(2):
            situation.does(f"the process of leader {leader} is stopped (SIGSTOP)")
            cluster.pause(leader)
            others = [id_ for id_ in cluster.servers if id_ != leader]
            after = cluster.wait_for_leader(among=others)
            situation.does(f"the process of server {leader} goes on (SIGCONT)")
            cluster.resume(leader)
            leader = after
            time.sleep(3)


def joint_restarts(situation: Situation) -> None:
    """As when an upgrade restarts servers at the same time instead of one by one."""
    with _running() as (cluster, (leader, follower, _)), situation.captured(cluster):
        time.sleep(4)
        for id_ in (leader, follower):
            situation.does(f"server {id_} is stopped")
            cluster.stop(id_)
        time.sleep(4)
        for id_ in (leader, follower):
            situation.does(f"server {id_} is started")
            cluster.restart(id_)
        cluster.wait_for_leader()
        cluster.load(WRITES)
        time.sleep(5)


def same_id(situation: Situation) -> None:
    """The copy has its own address, as a cloned machine does, but the same id."""
    with _running() as (cluster, (_, follower, _)):
        copy = 4
        cluster.spawn(copy)
        cluster.stop(copy)
        cluster.stop(follower)
        data = cluster.folder / str(copy) / "data"
        shutil.rmtree(data)
        shutil.copytree(cluster.folder / str(follower) / "data", data)
        with situation.captured(cluster):
            time.sleep(2)
            situation.does(f"server {follower} is started")
            cluster.restart(follower)
            time.sleep(4)
            situation.does(f"a copy of server {follower}, with its id, is started at host {copy}")
            cluster.restart(copy, id=follower)
            time.sleep(14)


def old_backup(situation: Situation) -> None:
    """A follower that returns with old data lacks entries that it had acknowledged, and that were committed."""
    with _running() as (cluster, (_, follower, _)):
        cluster.stop(follower)
        data = cluster.folder / str(follower) / "data"
        backup = data.with_name("backup")
        shutil.copytree(data, backup)
        cluster.restart(follower)
        cluster.apply(50)
        cluster.wait_until_applied()
        with situation.captured(cluster):
            time.sleep(3)
            situation.does(f"server {follower} is stopped, and started with a backup of its data")
            cluster.stop(follower)
            shutil.rmtree(data)
            shutil.copytree(backup, data)
            cluster.restart(follower)
            time.sleep(5)


def handover(situation: Situation) -> None:
    with _running() as (cluster, (leader, follower, _)), situation.captured(cluster):
        time.sleep(4)
        situation.does(f"server {leader} hands leadership over to server {follower}")
        cluster.transfer(follower)
        time.sleep(1)
        situation.does(f"server {leader} is stopped")
        cluster.stop(leader)
        time.sleep(8)


def leader_removed(situation: Situation) -> None:
    with _running() as (cluster, (leader, _, _)), situation.captured(cluster):
        time.sleep(4)
        situation.does(f"server {leader} is removed from the configuration")
        cluster.remove(leader)
        time.sleep(8)


def healthy_slow_way(situation: Situation) -> None:
    with _running(switched=True) as (cluster, (leader, _, _)):
        assert cluster.network.switch is not None
        cluster.network.switch.set_all(delay=0.03)
        time.sleep(1)
        with situation.captured(cluster, host=leader):
            time.sleep(15)


def healthy_restart(situation: Situation) -> None:
    with _running() as (cluster, (_, follower, _)), situation.captured(cluster):
        time.sleep(5)
        situation.does(f"server {follower} is stopped")
        cluster.stop(follower)
        time.sleep(1.5)
        situation.does(f"server {follower} is started")
        cluster.restart(follower)
        time.sleep(7)


def _unplug(situation: Situation, cluster: Cluster, id_: int) -> None:
    time.sleep(3)
    situation.does(f"server {id_} is unplugged")
    cluster.network.unplug(id_)


RECORDERS: dict[str, Callable[[Situation], None]] = {
    function.__name__.replace("_", "-"): function
    for function in (
        firewall_one_way,
        firewall_reject,
        cut_one_way,
        hung_follower,
        hung_leader,
        paused_machine,
        unplugged_same_network,
        unplugged_other_network,
        unplugged_other_network_silent,
        all_disks_slow,
        one_follower_disk_slow,
        two_voters,
        tls_two_of_three_down,
        tls_unplugged,
        tls_leader_stalls,
        joint_restarts,
        same_id,
        four_voters,
        old_backup,
        handover,
        leader_removed,
        healthy_slow_way,
        healthy_restart,
    )
}


def main(names: list[str]) -> int:
    """Record these situations."""
    unknown = [name for name in names if name not in RECORDERS]
    if unknown or not names:
        print(f"Known: {' '.join(RECORDERS)}", file=sys.stderr)
        return 2
    SITUATIONS.mkdir(exist_ok=True)
    for name in names:
        RECORDERS[name](Situation(name))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
