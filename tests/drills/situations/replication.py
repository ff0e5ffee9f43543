"""Followers that respond and do not keep up: a disk that stores nothing, or a link that is slower than the writes."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.situation import Situation
from tests.support.rig import storage
from tests.support.rig.network import EDGE
from tests.support.rig.servers import ServerError

if TYPE_CHECKING:
    from pathlib import Path

    from tests.drills.scene import Scene
    from tests.drills.truth import Fault

_LAG = "lagging_follower slow_catch_up"
_CONGESTION = "slow_network retransmissions zero_window slow_follower"
"""What a saturated link shows in any case."""


class Storing(Situation):
    """Members with a table to write to, whose logs can be measured on disk."""

    disk = ""
    """The file system of each member's own small disk, if it has one."""

    def before_start(self, host: int) -> None:
        if self.disk:
            self.data(host).mkdir(parents=True)
            self.cleanup.enter_context(storage.small_disk(self.data(host), self.disk))

    def node_options(self, host: int) -> list[str]:
        return ["-trace"]

    def prepare(self) -> None:
        self._execute("CREATE TABLE load (value BLOB)")

    def data(self, host: int) -> Path:
        return self.cluster.folder / str(host) / "data"

    def write(self, size: int, row: int = 1) -> None:
        self._execute(f"REPLACE INTO load (rowid, value) VALUES ({row}, randomblob({size}))")

    def _execute(self, statement: str) -> None:
        """Retry while the renewal of a lease holds the lock."""
        while True:
            try:
                self.cluster.servers[self.leader].do(f"sql {statement}", 5)
            except ServerError as error:
                if "database is locked" not in str(error):
                    raise
                clock.sleep(0.05)
            else:
                return

    def lag(self) -> int:
        """How many bytes of the leader's log the victim has not stored."""
        return storage.stored_bytes(self.data(self.leader)) - storage.stored_bytes(self.data(self.victim))


class _Lagging(Storing):
    watched = ("leader", "leader", "leader", "victim")
    shows_at_victim = False

    def confirm(self, fault: Fault) -> str:
        """The other follower keeps the quorum, so the leader must have stayed."""
        if any(answer.leader != self.leader for answer in self.cluster.answers(self.leader)[-20:]):
            raise OSError("the leader changed")
        if (lag := self.lag()) < 20_000:
            raise OSError(f"member {self.victim} lacks only {lag} bytes")
        return f"member {self.victim} lacks {lag} bytes of the log on disk"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        """Only the leader can compare its followers. The victim's own messages may show the fault, if they are read."""
        if scene.view.member not in fault.victims:
            return super().is_evident(scene, fault)
        is_watched = scene.sees_process and not (cls.exits and scene.view.begin < fault.start)
        return cls.shows_at_victim and is_watched and scene.lasts(fault)


class FullDisk(_Lagging):
    name = "disk-full"
    naming = f"write_failed {_LAG}"
    symptoms = _CONGESTION
    disk = "tmpfs"
    shows_at_victim = True

    def inflict(self) -> None:
        self._shape_resends()
        self.break_disk()
        self.repeat(lambda: self.write(100), self.chance.uniform(0.5, 2))

    def break_disk(self) -> None:
        storage.fill(self.data(self.victim))

    def _shape_resends(self) -> None:
        """The leader resends rejected entries at once. Limit that at its own interface, which loses no packets."""
        # Keep the backlog in the socket. In the interface's queue it would stall the handshakes of other connections.
        self.run(self.leader, "sh", "-c", "echo 16384 > /proc/sys/net/ipv4/tcp_limit_output_bytes")
        for command in (
            f"qdisc add dev {EDGE} root handle 1: htb",
            f"class add dev {EDGE} parent 1: classid 1:1 htb rate 1200kbit",
            f"filter add dev {EDGE} parent 1: u32 match ip dst {self.cluster.network.ip(self.victim)} flowid 1:1",
        ):
            self.run(self.leader, "tc", *command.split())

    def confirm(self, fault: Fault) -> str:
        return f"{super().confirm(fault)}, with {storage.free_bytes(self.data(self.victim))} bytes free"


class ReadOnlyDisk(FullDisk):
    name = "disk-read-only"
    disk = "ext4"

    def break_disk(self) -> None:
        storage.make_read_only(self.data(self.victim))


class SlowLink(_Lagging):
    """A voter that falls ever further behind."""

    name = "slow-link"
    naming = _LAG
    symptoms = _CONGESTION
    kilobits = 250

    def inflict(self) -> None:
        self.throttle()
        self.load()

    def throttle(self) -> None:
        """The bottleneck is on the path, where its queue overflows and loses some packets."""
        network = self.cluster.network
        limit = f"tbf rate {self.kilobits}kbit burst {network.burst_bytes} latency 400ms"
        self.run(0, "tc", "qdisc", "add", "dev", network.port(self.victim), "root", *limit.split())

    def load(self) -> None:
        """Write about 80 kB/s, more than twice what the link carries."""
        self.repeat(lambda: self.write(12_000), 0.25)


class EndlessPromotion(SlowLink):
    """A spare asks for its promotion when it starts, and never catches up. Two voters tolerate no failure."""

    name = "endless-promotion"
    symptoms = f"{_CONGESTION} unsteady_voter server_unresponsive"
    exits = True

    def inflict(self) -> None:
        self.cluster.servers[self.leader].do(f"demote {self.cluster.address(self.victim)}")
        self.cluster.kill(self.victim)
        self.throttle()
        self.load()
        clock.sleep(2)
        self.cluster.launch(self.victim)

    def confirm(self, fault: Fault) -> str:
        if any(self.victim in answer.voters for answer in self.cluster.answers(self.leader)[-60:]):
            raise OSError(f"member {self.victim} was promoted")
        return f"{super().confirm(fault)}, and is no voter"


class RepeatedSnapshots(SlowLink):
    """Each snapshot takes longer to arrive than the leader keeps the entries that follow it."""

    name = "snapshot-loop"
    naming = f"repeated_snapshots {_LAG}"
    symptoms = f"{_CONGESTION} failed_snapshots vain_candidate server_unresponsive"
    exits = True
    shows_at_victim = True
    kilobits = 800

    def node_options(self, host: int) -> list[str]:
        return [*super().node_options(host), "-snapshots=8"]

    def prepare(self) -> None:
        super().prepare()
        self.write(250_000, row=2)

    def inflict(self) -> None:
        self.cluster.kill(self.victim)
        self.throttle()
        self.repeat(lambda: self.write(100), 0.1)
        clock.sleep(4)
        self.cluster.launch(self.victim)

    def confirm(self, fault: Fault) -> str:
        installed = self.cluster.output(self.victim).count("restored snapshot with last index")
        if installed < 3:
            raise OSError(f"member {self.victim} installed only {installed} snapshots")
        return f"member {self.victim} logged that it installed {installed} snapshots"


class CatchUp(SlowLink):
    """A burst of writes leaves a backlog that the follower works off. Its disk is fine, and it need not be reported."""

    name = "catch-up"
    seconds = 0
    refuted = r"\bdisk"

    def inflict(self) -> None:
        self.throttle()
        for _ in range(30):
            self.write(12_000)
        self._backlog = self.lag()

    def node_options(self, host: int) -> list[str]:
        return [*super().node_options(host), "-lease=5s"]

    def undo(self) -> None:
        """The situation lasts as long as the backlog."""
        since = time.time()
        while self.lag() > 10_000:
            if time.time() > since + 60:
                raise TimeoutError(f"member {self.victim} did not catch up")
            clock.sleep(1)

    def confirm(self, fault: Fault) -> str:
        if self._backlog < 200_000:
            raise OSError(f"the backlog was only {self._backlog} bytes")
        return f"member {self.victim} lacked {self._backlog} bytes of the log on disk, and caught up"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return False
