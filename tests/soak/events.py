"""Soak test: compare `raft-dissect live` with the logs of real clusters under random faults.

    python -m tests.soak.events --minutes N --seed S

The stories use the seeds S, S + 1 and so on; `--minutes 0` plays only S. A seed determines the faults, but not the
servers' timing. If `live` disagrees with the servers' logs or with TCP, the difference is printed, and the capture, the
output and the logs are kept.
"""

from __future__ import annotations

import json
import random
import shutil
import socket
import tempfile
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tests.soak.seeds import play_seeds
from tests.support.drive.live_process import Live
from tests.support.rig import Cluster, DqliteCluster, ServerError
from tests.support.rig.dqlite_client import DqliteError
from tests.support.rig.live_truth import SECOND, is_settled
from tests.support.rig.live_watching import differences, shared_folder, watched
from tests.support.rig.rig import PORT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from tests.support.rig.live_watching import Watched

HOSTS = range(1, 7)
NON_MEMBER = 7
"""A host without a server."""
PORTS = (PORT, 9100, 9200)
ROLES = ("voter", "voter", "standby", "spare")
SECONDS = 25
"""Duration of the faults in one story."""
FAILURES = (ServerError, DqliteError, OSError)
"""Errors of a cluster that cannot carry out a command. TimeoutError is an OSError."""


class Story:
    """A random sequence of faults and operations on a cluster."""

    def __init__(self, cluster: Any, chances: random.Random) -> None:
        self._cluster = cluster
        self._chances = chances
        self._is_dqlite = isinstance(cluster, DqliteCluster)
        self.steps: list[tuple[int, str]] = []
        """What was done, with the time in nanoseconds since the epoch."""

    def begin(self) -> None:
        """Start the first servers."""
        self._cluster.start(self._chances.randint(3, 5))

    def play(self) -> None:
        """Run random steps, one after the other."""
        steps = [self.kill, self.stop, self.pause, self.restart, self.restart, self.part, self.cut, self.heal]
        steps += [self.transfer, self.add, self.assign, self.remove, self.move, self.work, self.work, self.rest]
        steps += [self.disturb] * 2 * (self._cluster.network.switch is not None)
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            step = self._chances.choice(steps)
            self.do(step)
            time.sleep(self._chances.choice((0, 0.05, 0.3, 1, 2)))

    def end(self) -> None:
        """Heal the network and then stop all servers, so that no condition stays open."""
        self.heal()
        self.restart()
        self.rest()
        for id_ in self._cluster.servers:
            self._cluster.kill(id_)
        time.sleep(2)  # some things are proven by silence

    # The possible steps

    def kill(self) -> None:
        self._cluster.kill(self._victim())

    def stop(self) -> None:
        self._cluster.stop(self._victim())

    def pause(self) -> None:
        victim = self._victim()
        self._cluster.pause(victim)
        time.sleep(self._chances.choice((0.1, 0.5, 1.5, 3)))
        self._cluster.resume(victim)

    def restart(self) -> None:
        for id_ in self._cluster.servers:
            self._run(id_)

    def part(self) -> None:
        hosts = self._chances.sample(list(self._cluster.servers), self._chances.randint(1, 2))
        self._cluster.partition(hosts)

    def cut(self) -> None:
        self._cluster.network.cut(*self._chances.sample(list(self._cluster.servers), 2))

    def heal(self) -> None:
        self._cluster.heal()

    def disturb(self) -> None:
        loss, delay, jitter, reorder = (self._chances.choice((0, low, high)) for low, high in DISTURBANCES)
        self._cluster.network.switch.set_all(loss=loss, delay=delay, jitter=jitter, reorder=reorder)

    def transfer(self) -> None:
        self._cluster.transfer(self._chances.choice(list(self._cluster.servers)))

    def add(self) -> None:
        self._cluster.add(self._chances.choice(HOSTS), self._chances.choice(ROLES))

    def assign(self) -> None:
        self._cluster.assign(self._chances.choice(list(self._cluster.servers)), self._chances.choice(ROLES))

    def remove(self) -> None:
        self._cluster.remove(self._chances.choice(list(self._cluster.servers)))

    def move(self) -> None:
        """Move a server to another port, which the others may or may not learn."""
        victim, port = self._victim(), self._chances.choice(PORTS)
        self._cluster.kill(victim)
        if self._is_dqlite:
            return
        if self._chances.random() < 0.7:
            self._cluster.remove(victim)
        self._cluster.restart(victim, port=port)
        self._cluster.add(victim)

    def work(self) -> None:
        """Apply entries, in one burst or for a while."""
        if self._is_dqlite:
            self._cluster.execute("CREATE TABLE IF NOT EXISTS numbers (n INTEGER)")
            for _ in range(self._chances.choice((1, 30))):
                self._cluster.execute("INSERT INTO numbers VALUES (1)")
        elif self._chances.random() < 0.5:
            self._cluster.apply(self._chances.choice((1, 10, 300)), self._chances.choice((8, 64, 5000)))
        else:
            self._cluster.load(self._chances.choice((10, 200)), self._chances.choice((64, 2000)))

    def rest(self) -> None:
        """Stop the load, and wait."""
        if not self._is_dqlite:
            self._cluster.load_off()
        time.sleep(2)

    def do(self, step: Callable[[], None]) -> None:
        """Run one step, ignoring failures of the cluster."""
        begun = time.time_ns()
        outcome = ""
        try:
            step()
        except FAILURES as error:
            outcome = f": {str(error)[:100]}"
        self.steps.append((begun, step.__name__ + outcome))

    def _victim(self) -> int:
        """Choose a running server, often the leader."""
        running = self._cluster.running()
        if not running:
            raise ServerError("no server is running")
        leader: int | None = self._cluster.leader() if self._chances.random() < 0.4 else None
        return leader or self._chances.choice(running)

    def _run(self, id_: int) -> None:
        server = self._cluster.servers[id_]
        if not server.running:
            self._cluster.restart(id_)
        elif server.paused:
            server.resume()


DISTURBANCES = ((0.02, 0.1), (0.002, 0.05), (0.004, 0.02), (0.02, 0.1))
"""Low and high values of loss, delay, jitter and reordering for `Switch`."""


def cluster_of(chances: random.Random) -> Any:
    """Create a cluster of a random kind."""
    switched = chances.random() < 0.5
    trailing = chances.choice((10, 100))
    common: dict[str, Any] = {
        "switched": switched,
        "seed": chances.randrange(1 << 30),
        "trailing": trailing,
        "threshold": trailing,
    }
    if chances.random() < 0.25:
        return DqliteCluster(latency_ms=chances.choice((20, 40)), **common)
    return Cluster(
        pre_vote=chances.random() < 0.5,
        election_ms=chances.choice((250, 1000)),
        snapshot_size=chances.choice((100, 100_000, 3_000_000)),
        ip_version=chances.choice((4, 4, 6)),
        **common,
    )


def play(seed: int) -> bool:
    """Play one story, and return whether `live` reported it correctly."""
    chances = random.Random(seed)
    with shared_folder() as folder, cluster_of(chances) as cluster:
        for host in (*HOSTS, NON_MEMBER):
            cluster.network.add(host)
        interface = chances.choice(("br0", "veth*")) if cluster.network.switch is None else "veth*"
        file = folder / "live.pcapng"
        story = Story(cluster, chances)
        is_midway = chances.random() < 0.2
        if is_midway:
            story.do(story.begin)
        with Live(cluster.network, "-i", interface, "--write", str(file)) as live:
            since_ns = time.time_ns() if is_midway else 0
            if not is_midway:
                story.do(story.begin)
            story.do(story.play)
            story.do(story.end)
            found = []
            try:
                live.wait_for("all expected events", is_settled)
            except TimeoutError as error:
                found.append(repr(error))
            knock(cluster)
            seen = watched(cluster, live, file, 2 * SECOND if is_midway else SECOND)
        # The outcome of a connection attempt has the time of the attempt, and losses may lie between the two.
        attempts = ("connection_opened", "connection_refused")
        seen = seen._replace(too_late=[late for late in seen.too_late if late[1]["event"] not in attempts])
        if any(source["dropped"] for source in seen.lines[-1]["sources"]):
            print(f"seed {seed}: the kernel dropped packets, so nothing is compared", flush=True)
            return True
        found += differences(seen, since_ns)
        print(f"seed {seed}: {len(seen.lines)} lines, {len(found)} differences", flush=True)
        if found:
            keep(seed, seen, story, live, found)
    return not found


def knock(cluster: Any) -> None:
    """Send one last packet, so that the file also proves the silence before it."""
    with cluster.network.socket(NON_MEMBER, socket.AF_INET, socket.SOCK_STREAM) as knocking, suppress(OSError):
        knocking.settimeout(1)
        knocking.connect((cluster.network.ip(1), 1))


def keep(seed: int, seen: Watched, story: Story, live: Live, found: Iterable[str]) -> None:
    """Keep the files that are needed to investigate a difference, and print their location."""
    folder = Path(tempfile.mkdtemp(prefix=f"raft-soak-{seed}-"))
    shutil.copy(seen.file, folder)
    (folder / "emitted.json").write_text("".join(f"{line.text}\n" for line in live.printed))
    (folder / "steps.json").write_text(json.dumps(story.steps, indent=1))
    (folder / "late.json").write_text(json.dumps(seen.too_late, indent=1))
    (folder / "hosts.json").write_text(json.dumps(seen.hosts))
    for id_, log in seen.logs.items():
        (folder / f"server-{id_}.json").write_text("".join(f"{json.dumps(record)}\n" for record in log))
    (folder / "differences").write_text("\n\n".join(found))
    print(f"kept in {folder}", *found, sep="\n", flush=True)


if __name__ == "__main__":
    play_seeds(play, __doc__)
