"""A cluster as MicroK8s and Juju run it: go-dqlite nodes with encrypted traffic."""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING

from tests.support.paths import CERTIFICATE
from tests.support.rig.build import built_go
from tests.support.rig.rig import Rig
from tests.support.rig.servers import Server, ServerError
from tests.support.rig.stored import stored_term
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Collection
    from typing import Self

    from tests.support.rig.network import Addressing

_VOTER = 0
_ELECTED = re.compile(r"^LIBRAFT +(\d+) .* new_state:3$", re.MULTILINE)
"""Matches libraft's log line for becoming leader, and its time in nanoseconds since the epoch."""


class GoCluster(Rig[Server]):
    """Nodes of go_node.go. The first bootstraps the cluster, and the clients run inside the nodes."""

    def __init__(self, *, traced: bool = True, addressing: Addressing = "ipv4") -> None:
        """`traced`: let libraft log what it does, which `elected` reads."""
        super().__init__(addressing=addressing)
        self._environment = ["env", "LIBRAFT_TRACE=1"] if traced else []

    def __enter__(self) -> Self:
        super().__enter__()
        self.program = f"go{os.getpid()}"
        """The unique name of its processes."""
        (self.folder / self.program).symlink_to(built_go("go_node.go"))
        return self

    def start(self, *options: str) -> None:
        """Start the nodes 1, 2 and 3 with options of go_node.go, and wait until all vote."""
        for id_ in (1, 2, 3):
            folder = self.folder / str(id_)
            command = [*self.network.command(id_), *self._environment, str(self.folder / self.program), *options]
            arguments = [str(folder), str(CERTIFICATE), self.address(id_), *([self.address(1)] if id_ > 1 else [])]
            self._start_in_namespace(id_, Server([*command, *arguments], folder))
        wait_for("three voters", lambda: list(self.members().values()) == [_VOTER] * 3)

    def leader(self, among: Collection[int] | None = None) -> int | None:
        """The leader according to one of the given or all responsive nodes."""
        for id_ in among or self.running():
            try:
                return self._host(self.servers[id_].do("members")["leader"])
            except ServerError:
                continue
        return None

    def members(self) -> dict[int, int]:
        """The role of each node according to the leader; 0 means voter."""
        answer = self.servers[self.wait_for_leader()].do("members")
        return {self._host(each["Address"]): each["Role"] for each in answer["members"]}

    def elected(self) -> list[int]:
        """The successive leaders, according to the nodes' own logs."""
        times = {int(at): id_ for id_, node in self.servers.items() for at in _ELECTED.findall(node.output)}
        return [times[at] for at in sorted(times)]

    def term(self, id_: int) -> int:
        """The term that a node has written to its disk."""
        return stored_term(self.folder / str(id_) / "data")

    def _host(self, address: str) -> int:
        return next(id_ for id_ in self.servers if self.address(id_) == address)
