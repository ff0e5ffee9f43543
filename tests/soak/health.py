"""Soak test: compare `health` with the servers' own state, for lasting faults in real clusters.

    python -m tests.soak.health --minutes N --seed S

The stories use the seeds S, S + 1 and so on; `--minutes 0` plays only S. At each quiet point, `health` reads the
capture once from its start and once for only the last seconds. If it disagrees with the servers, the difference is
printed and the capture is kept.
"""

from __future__ import annotations

import random
import shutil
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from raft_dissect.capture import open_capture
from raft_dissect.values import Packet
from tests.soak.seeds import play_seeds
from tests.support.drive.command import run
from tests.support.drive.wireshark import write
from tests.support.rig import Cluster, ServerError

if TYPE_CHECKING:
    from collections.abc import Sequence

RESTS = 5
SECOND = 1_000_000_000
_NETWORK = bytes((10, 77, 0))


class Rest(NamedTuple):
    """The servers' own state at a quiet point."""

    time_ns: int
    leader: int | None
    up: list[int]
    """The leader and those that follow it."""


def fault(cluster: Cluster, chances: random.Random) -> str:
    """Inject one lasting fault, and return its description."""
    hosts, running = list(cluster.servers), cluster.running()
    what = chances.choice(("kill", "kill", "pause", "part", "part", "cut", "restart", "heal", "transfer"))
    some = chances.sample(hosts, chances.randint(1, len(hosts) // 2))
    if what in ("kill", "pause") and running:
        some = [chances.choice(running)]
        (cluster.kill if what == "kill" else cluster.pause)(*some)
    elif what == "part":
        cluster.partition(some)
    elif what == "cut":
        some = chances.sample(hosts, 2)
        cluster.network.cut(*some)
        cluster.network.cut(*reversed(some))
    elif what == "restart":
        for id_, server in cluster.servers.items():
            if not server.running:
                cluster.restart(id_)
            elif server.paused:
                server.resume()
    elif what == "heal":
        cluster.heal()
    elif what == "transfer":
        cluster.transfer(some[0])
    return f"{what} {some}"


def rest(cluster: Cluster) -> Rest | None:
    """Wait until the cluster has settled; None if it is still changing."""

    def states() -> dict[int, tuple[Any, ...]]:
        found = ((id_, cluster.state(id_)) for id_ in cluster.running())
        return {id_: (state["term"], state["state"], state["leader"]) for id_, state in found}

    time.sleep(9)
    before = states()
    time.sleep(5)
    now, time_ns = states(), time.time_ns()
    if before != now:
        return None
    term, leader = max(((term, id_) for id_, (term, state, _) in now.items() if state == "leader"), default=(0, None))
    return Rest(time_ns, leader, sorted(id_ for id_, item in now.items() if leader and item[::2] == (term, leader)))


def number(name: int | str) -> int:
    """The id of a server that may be known by its address alone: 10.77.0.ID, perhaps with a port."""
    return int(str(name).partition(":")[0].rpartition(".")[2])


def is_right(truth: Rest, output: dict[str, Any], around: set[int], *, is_whole: bool) -> bool:
    """Whether `health` is correct. For a partial capture it may know less.

    `around` are the servers that send or receive any packet.
    """
    leader = None if output["leader"] is None else number(output["leader"])
    up = [number(name) for name in output["up"] or ()]
    if truth.leader is None:
        return leader is None and output["state"] in ("no_leader", "unknown")
    if is_whole:
        return (leader, up) == (truth.leader, truth.up)
    if output["state"] == "healthy" and not around <= set(truth.up):
        return False
    return output["state"] != "no_leader" and leader in (None, truth.leader) and set(up) <= set(truth.up)


def wrong(packets: Sequence[Packet], truth: Rest, since_ns: int, folder: Path) -> str:
    """Return the output of `health` for the packets from `since_ns` to the quiet point, if it is wrong."""
    part = [packet for packet in packets if since_ns <= packet.time_ns <= truth.time_ns]
    if not part:
        return ""
    around = {host[3] for item in part for host in (item.data[26:30], item.data[30:34]) if host[:3] == _NETWORK}
    (output,) = run("health", "--json", str(write(folder / "part.pcap", part))).records
    if "clusters" in output and since_ns:
        return ""  # servers that exchange nothing in this time look like several clusters
    if "clusters" not in output and is_right(truth, output, around, is_whole=not since_ns):
        return ""
    kept = Path(tempfile.mkdtemp(prefix="raft-health-")) / "part.pcap"
    shutil.copy(folder / "part.pcap", kept)
    return f"{truth}\n  said: {output}\n  kept in {kept}"


def play(seed: int) -> bool:
    """Play one story, and return whether `health` was right at each quiet point."""
    chances = random.Random(seed)
    servers, options = chances.choice((3, 5, 5)), {"pre_vote": chances.random() < 0.7}
    steps, rests = [], []
    with Cluster(election_ms=chances.choice((300, 1000)), **options) as cluster:
        for host in range(1, servers + 1):
            cluster.network.add(host)
        file = cluster.folder / "all.pcap"
        with cluster.network.capture(file):
            cluster.start(servers)
            cluster.load(chances.choice((5, 50)))
            for _ in range(RESTS):
                for _ in range(chances.choice((1, 1, 2))):
                    with suppress(ServerError, OSError):
                        steps.append(fault(cluster, chances))
                    time.sleep(chances.choice((0, 0.3, 1.5)))
                rests.append(rest(cluster))
        with open_capture([str(file)]) as capture:
            packets = [item for item in capture if isinstance(item, Packet)]
        found = []
        for truth in (item for item in rests if item is not None):
            late_ns = truth.time_ns - chances.choice((4, 8)) * SECOND
            found += [wrong(packets, truth, since_ns, cluster.folder) for since_ns in (0, late_ns)]
    found = [item for item in found if item]
    print(f"seed {seed}: {len(rests)} rests, {len(found)} wrong", flush=True)
    if found:
        print(*found, "What happened:", *steps, sep="\n", flush=True)
    return not found


if __name__ == "__main__":
    play_seeds(play, __doc__)
