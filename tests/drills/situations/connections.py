"""Members that run out of file descriptors, and the connections that use them up."""

from __future__ import annotations

import resource
from typing import TYPE_CHECKING

from tests.drills.situation import Impact, Situation
from tests.drills.visitors import Visitor

if TYPE_CHECKING:
    from tests.drills.scene import Scene
    from tests.drills.truth import Fault


class OutOfFiles(Situation):
    """The leader can accept no connection. Only LXD and Incus keep the old ones then: go-dqlite closes them all."""

    name = "out-of-files"
    needs_bridge = True
    products = ("lxd", "lxd", "incus")
    whom = ("leader",)
    naming = "handshakes_stalled"
    symptoms = "failed_connections"
    consequences = "connection_pileup"
    impact = Impact.INTERMITTENT

    def inflict(self) -> None:
        member = next(host for host in self.cluster.network.hosts if host != self.victim)
        self.cluster.stand_ins[self.victim] = member
        process = self.cluster.process(self.victim)
        resource.prlimit(process, resource.RLIMIT_NOFILE, (3, resource.prlimit(process, resource.RLIMIT_NOFILE)[1]))
        self._visitors = [Visitor(self.cluster, source) for source in (0, member)]
        for visitor in self._visitors:
            self.repeat(lambda visitor=visitor: visitor.get(self.victim, "/1.0"), 1)

    def confirm(self, fault: Fault) -> str:
        outcomes = self._visitors[0].outcomes + self._visitors[1].outcomes
        if set(outcomes) != {"TimeoutError"}:
            raise OSError(f"not every new connection timed out: {dict(outcomes)}")
        return f"{outcomes.total()} new connections timed out; {self.logged(self.victim, 'too many open files')}"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        return scene.sees_wire and scene.view.member in fault.victims and scene.lasts(fault)


class Pileup(Situation):
    """A client on the victim's host connects to the leader several times a second, and closes nothing."""

    name = "pileup"
    sizes = (3, 3, 4)
    naming = "connection_pileup"
    impact = Impact.NONE
    may_be_healthy = True

    def inflict(self) -> None:
        self.repeat(lambda: self.cluster.servers[self.victim].do("leak", 5), self.chance.uniform(0.1, 0.2))

    def confirm(self, fault: Fault) -> str:
        source = self.cluster.network.ip(self.victim)
        count = len(self.run(self.leader, "ss", "-tnH", "state", "established", "dst", source).splitlines())
        if count < 150:
            raise OSError(f"only {count} connections piled up")
        return f"ss on member {self.leader} lists {count} established connections with member {self.victim}"

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        is_source = scene.view.member in fault.victims and scene.lasts(fault)
        return scene.sees_wire and (is_source or super().is_evident(scene, fault))
