"""Clusters that replicate and still fail their clients. Most of this shows only in `--process --clients`."""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.situation import Impact, Situation
from tests.drills.situations.replication import Storing
from tests.support.rig import storage
from tests.support.rig.servers import ServerError

if TYPE_CHECKING:
    from tests.drills.cluster import Cluster
    from tests.drills.scene import Scene
    from tests.drills.truth import Fault

_RENEWALS = "-lease=1s"
_HOUR_MS = 3_600_000
_SLOW_STATEMENT = (
    "DELETE FROM lease WHERE renewed IN "
    "(WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) SELECT max(i) FROM n)"
)


def _all_failed(cluster: Cluster, since: float) -> str:
    """The clients' errors. Raises OSError if a write succeeded."""
    writes = [write for host in cluster.network.hosts for write in cluster.writes(host) if write.time > since]
    errors = Counter(write.error or "succeeded" for write in writes)
    if not writes or "succeeded" in errors:
        succeeded = [round(write.time - since) for write in writes if write.succeeded]
        raise OSError(f"not every write failed: {dict(errors)}; succeeded after {succeeded} s")
    return f"all {len(writes)} writes failed: {dict(errors)}"


class HeldLock(Situation):
    """A client on the victim's host opens a write transaction, and never ends it."""

    name = "lock-held"
    whom = ("follower", "follower", "leader")
    sizes = (3, 3, 4)
    reads_clients = True
    watched = ("leader",)
    naming = "locked_database"
    consequences = "writes_failing"
    names_victim = False
    impact = Impact.NONE
    stops_writes = True

    def node_options(self, host: int) -> list[str]:
        return [_RENEWALS]

    def inflict(self) -> None:
        self.repeat(self._hold, 0.1)
        clock.require("a write fails", lambda: not self.cluster.writes(self.leader)[-1].succeeded, 10)

    def _hold(self) -> None:
        """The node keeps the transaction open after this call has timed out."""
        if self.cluster.writes(self.leader)[-1].succeeded:
            self.cluster.servers[self.victim].do(f"hold {_HOUR_MS} REPLACE INTO lease VALUES ('holder', 0)", 3)

    def confirm(self, fault: Fault) -> str:
        return _all_failed(self.cluster, fault.in_effect)

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return scene.sees_process and super().is_evident(scene, fault)


class FullLeaderDisk(Storing):
    """The leader needs a snapshot to survive this: without one, libraft 0.15 crashes after the first failed write."""

    name = "leader-disk-full"
    whom = ("leader",)
    reads_clients = True
    watched = ("leader",)
    naming = "writes_failing"
    symptoms = "write_failed slow_leader_disk commits_stalled"
    names_victim = False
    impact = Impact.INTERMITTENT
    stops_writes = True
    disk = "tmpfs"

    def node_options(self, host: int) -> list[str]:
        return [*super().node_options(host), _RENEWALS, "-snapshots=8"]

    def inflict(self) -> None:
        """The first writes still fit into the blocks that are allocated."""
        storage.fill(self.data(self.victim))
        clock.require("a failed write", lambda: not self.cluster.writes(self.victim)[-1].succeeded, 20)

    def confirm(self, fault: Fault) -> str:
        return _all_failed(self.cluster, fault.in_effect + 4)

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return scene.sees_process and super().is_evident(scene, fault)


class SlowStatement(Situation):
    """One statement keeps the leader's only thread busy for longer than the election timeout."""

    name = "slow-statement"
    whom = ("leader",)
    seconds = 0
    reads_clients = True
    watched = ("leader",)
    naming = "blocking_statement"
    symptoms = "server_hung server_unresponsive silent_follower handshakes_stalled"
    names_victim = False
    impact = Impact.SILENT

    def prepare(self) -> None:
        """Measure the machine's speed, to get a statement of 7 s of CPU time."""
        self._client = self.cluster.servers[self.chance.choice(self.cluster.network.hosts)]
        before = self._cpu_seconds()
        self._client.do(f"sql {_SLOW_STATEMENT.format(rows=1_000_000)}")
        self._rows = int(7_000_000 / (self._cpu_seconds() - before))

    def _cpu_seconds(self) -> float:
        user, system = Path(f"/proc/{self.cluster.process(self.victim)}/stat").read_text().split()[13:15]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def undo(self) -> None:
        """The situation lasts as long as the statement."""
        self._outcome = "succeeded"
        try:
            self._client.do(f"sql {_SLOW_STATEMENT.format(rows=self._rows)}")
        except ServerError as error:
            self._outcome = str(error).rpartition(": {")[2]

    def confirm(self, fault: Fault) -> str:
        assert fault.end is not None
        leaders = {answer.leader for host in self.cluster.network.hosts for answer in self.cluster.answers(host)[-5:]}
        if self.victim in leaders:
            raise OSError(f"member {self.victim} still leads after a statement of {fault.end - fault.start:.1f} s")
        return f"the statement took {fault.end - fault.start:.1f} s ({self._outcome}); the leader is now {leaders}"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return scene.sees_process and scene.view.member in fault.victims and scene.sees_start(fault)


class StaleClients(Situation):
    """The leader loses power. Its clients have no timeout, so they wait until TCP gives up."""

    name = "stale-clients"
    whom = ("leader",)
    reads_clients = True
    watched = ("any",)
    naming = "stale_clients"
    symptoms = "server_gone partition retransmissions server_unresponsive"
    impact = Impact.SILENT
    is_on_link = True
    stops_writes = True

    def node_options(self, host: int) -> list[str]:
        return [_RENEWALS, "-timeout=1h"]

    def inflict(self) -> None:
        self.cluster.network.partition(self.victims, "link")

    def confirm(self, fault: Fault) -> str:
        survivors = [host for host in self.cluster.network.hosts if host != self.victim]
        end = max(answer.time for answer in self.cluster.answers(survivors[0])) - 6  # the link is back by now
        for host in survivors:
            if any(fault.in_effect + 1 < write.time < end for write in self.cluster.writes(host)):
                raise OSError(f"the client on member {host} did not wait")
        leader = self.cluster.answers(survivors[0])[-1].leader
        if leader not in survivors:
            raise OSError("no other leader was elected")
        return f"member {leader} leads, and no write of members {survivors} returned for {end - fault.start:.0f} s"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        """A survivor's interface has the retransmitted requests, unless ARP has failed before the view begins."""
        return scene.view.member not in fault.victims and scene.sees_wire and scene.sees_start(fault)
