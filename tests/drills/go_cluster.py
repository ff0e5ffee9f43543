"""A go-dqlite cluster for drills. Each node polls itself and renews a lease, and logs the results."""

from __future__ import annotations

import json
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.drills import clock
from tests.drills.cluster import Answer, Write, configure
from tests.support.rig.build import built_go
from tests.support.rig.go_dqlite import CERTIFICATE
from tests.support.rig.rig import Rig
from tests.support.rig.servers import Server, ServerError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.drills.plan import Plan
    from tests.drills.situation import Situation
    from tests.support.rig.servers import Record

SOURCE = "go_node.go"
_IDLE_LEASE_SECONDS = 5
_LOADED_WRITES_PER_SECOND = 2.5
_POLL_SECONDS = 0.5
_VOTER, _STANDBY = 0, 1
_YAML_ITEM = "- Address: '{Address}'\n  ID: {ID}\n  Role: {Role}\n"


class _Node(Server):
    def __init__(self, command: list[str], folder: Path) -> None:
        super().__init__(command, folder)
        self._records: list[Record] = []
        self._offset = 0
        self._reading = threading.Lock()

    def log(self) -> list[Record]:
        """Parse each line once, because a drill reads the logs several times a second."""
        with self._reading, (self.folder / "log").open("rb") as file:
            file.seek(self._offset)
            lines = file.read().rpartition(b"\n")
            self._offset += len(lines[0]) + len(lines[1])
            self._records += map(json.loads, lines[0].splitlines())
            return list(self._records)

    def ready(self) -> bool:
        """Do not wait: a node that starts during a fault may never become ready."""
        return True


class GoDrillCluster(Rig[_Node]):
    def __init__(self, plan: Plan, situation: Situation) -> None:
        super().__init__(switched=situation.is_switched, addressing=plan.surroundings.addressing)
        self.port = plan.surroundings.port or self.port
        configure(self.network, plan)
        self._plan = plan
        self._situation = situation

    def form(self) -> None:
        for host in self._plan.join_order:
            folder = self.folder / str(host)
            self._situation.before_start(host)
            self._start_in_namespace(host, _Node(self._command(host), folder))
            clock.require(f"node {host} joins", (folder / "control").exists, 60)

    def _command(self, host: int) -> list[str]:
        plan = self._plan
        rate = _LOADED_WRITES_PER_SECOND * plan.surroundings.write_pace
        lease = plan.members / rate if plan.loaded else _IDLE_LEASE_SECONDS
        certificate = str(CERTIFICATE) if plan.product == "go-tls" else "-"
        first = plan.join_order[0]
        poll = min(_POLL_SECONDS, plan.surroundings.election_seconds / 2)  # so that no leader goes unnoticed
        timers = [f"-latency={plan.surroundings.latency_ms or 0}ms", f"-lease={lease}s", f"-poll={poll}s"]
        options = [*timers, f"-bytes={plan.surroundings.write_bytes}", *self._situation.node_options(host)]
        seeds = [self.address(first)] if host != first else []
        arguments = [str(self.folder / str(host)), certificate, self.address(host), *seeds]
        return [*self.network.command(host), str(built_go(SOURCE)), *options, *arguments]

    def process(self, host: int) -> int | None:
        return self.servers[host].pid if self.servers[host].running else None

    def data(self, host: int) -> Path:
        return self.folder / str(host) / "data"

    def launch(self, host: int) -> None:
        self.servers[host].kill()  # reaps the previous process
        self.servers[host].command = self._command(host)
        self.servers[host].start()

    def answers(self, host: int) -> list[Answer]:
        return [
            Answer(line["t"], self._host(line["leader"]), self._with(_VOTER, line), self._with(_STANDBY, line))
            for line in self.log(host, "poll")
        ]

    def writes(self, host: int) -> list[Write]:
        return [Write(line["t"], line["ok"], line["error"]) for line in self.log(host, "write")]

    def output(self, host: int) -> str:
        return self.servers[host].output

    def _last_members(self) -> list[dict]:
        """The latest list that any member got; a poll that timed out has none."""
        polls = [poll for host in self.servers for poll in self.log(host, "poll") if poll["members"]]
        if not polls:
            raise ServerError("no member has received a member list")
        return max(polls, key=lambda poll: poll["t"])["members"]

    def identities(self) -> dict[int, tuple[int, str | None]]:
        members = self._last_members()
        return {self._hosts[member["Address"]]: (member["ID"], None) for member in members}

    def save_member_list(self, folder: Path) -> str:
        """Write what the nodes will write at their next refresh: their own files lag by up to 30 s."""
        members = self._last_members()
        (folder / "cluster.yaml").write_text("".join(_YAML_ITEM.format_map(member) for member in members))
        return "cluster.yaml"

    def own_member_list(self, host: int, since: float) -> str | None:
        path = self.data(host) / "cluster.yaml"
        return path.read_text() if path.stat().st_mtime > since else None

    @property
    def _hosts(self) -> dict[str, int]:
        return {self.address(host): host for host in self.servers}

    def _host(self, address: str) -> int | None:
        return self._hosts.get(address)

    def _with(self, role: int, line: Record) -> tuple[int, ...]:
        """A polled list can have a garbled address, whose member is left out."""
        hosts = (self._host(member["Address"]) for member in line["members"] or () if member["Role"] == role)
        return tuple(sorted(filter(None, hosts)))


@contextmanager
def go_cluster(plan: Plan, situation: Situation) -> Iterator[GoDrillCluster]:
    with GoDrillCluster(plan, situation) as cluster, situation.cleanup:
        situation.cluster = cluster
        cluster.form()
        yield cluster
