"""An LXD or Incus cluster for drills. Threads poll each member and write through it, by its REST API."""

from __future__ import annotations

import json
import threading
import time
from contextlib import contextmanager
from secrets import token_hex
from typing import TYPE_CHECKING

from tests.drills.cluster import Answer, Write, configure
from tests.support.rig.incus import IncusCluster
from tests.support.rig.lxd import LxdCluster, members_by_host

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from tests.drills.plan import Plan
    from tests.drills.situation import Situation

_POLL_SECONDS = 2.5
"""A poll reads the cluster's database, so it adds traffic to the leader, as any monitoring does."""
_TIMEOUT_SECONDS = 3
_LOADED_WRITES_PER_SECOND = 0.75


class LxdDrillCluster:
    def __init__(self, daemons: LxdCluster, write_bytes: int) -> None:
        self._write_bytes = write_bytes
        self.network, self.port = daemons.network, daemons.port
        self.daemons = daemons
        self.stand_ins: dict[int, int] = {}
        """For members that work but cannot accept a request: the member that gets it instead."""
        self._answers: dict[int, list[Answer]] = {host: [] for host in daemons.hosts}
        self._member_lists: dict[int, list[dict]] = {}
        self._writes: dict[int, list[Write]] = {host: [] for host in daemons.hosts}

    def process(self, host: int) -> int | None:
        return self.daemons.process(host) if self.daemons.is_running(host) else None

    def data(self, host: int) -> Path:
        return self.daemons.data(host)

    def launch(self, host: int) -> None:
        self.daemons.launch(host)

    def answers(self, host: int) -> list[Answer]:
        return list(self._answers[host])

    def writes(self, host: int) -> list[Write]:
        return list(self._writes[host])

    def output(self, host: int) -> str:
        return self.daemons.output(host)

    def identities(self) -> dict[int, tuple[int, str | None]]:
        query = {"database": "local", "query": "SELECT address, id FROM raft_nodes"}
        (result,) = next(iter(self.daemons.request(self.daemons.hosts[-1], "POST", "/internal/sql", query).values()))
        ids = dict(result.get("rows") or result["Rows"])
        return {host: (ids[self.daemons.address(host)], f"node{host}") for host in self.daemons.hosts}

    def save_member_list(self, folder: Path) -> str:
        for format_ in ("csv", "json"):
            (folder / f"members.{format_}").write_text(self.daemons.client(1, "cluster", "list", "--format", format_))
        return "members.json"

    def own_member_list(self, host: int, since: float) -> str | None:
        return json.dumps(self._member_lists[host]) if self._answers[host][-1].time > since else None

    def poll(self, host: int) -> None:
        try:
            self._member_lists[host] = self.daemons.member_list(self.stand_ins.get(host, host), _TIMEOUT_SECONDS)
        except OSError:
            return  # without a leader the API does not answer
        members = members_by_host(self._member_lists[host])
        leader = next((number for number, member in members.items() if member.is_leader), None)
        voters = tuple(sorted(number for number, member in members.items() if member.is_voter))
        standbys = tuple(sorted(number for number, member in members.items() if member.is_standby))
        self._answers[host].append(Answer(time.time(), leader, voters, standbys))

    def write(self, host: int) -> None:
        change = {"description": f"node{host} {time.time()}{token_hex(self._write_bytes // 2)}"}
        try:
            self.daemons.request(
                self.stand_ins.get(host, host), "PATCH", "/1.0/projects/default", change, _TIMEOUT_SECONDS
            )
        except OSError as error:
            self._writes[host].append(Write(time.time(), succeeded=False, error=str(error)))
        else:
            self._writes[host].append(Write(time.time(), succeeded=True))


@contextmanager
def lxd_cluster(plan: Plan, situation: Situation) -> Iterator[LxdDrillCluster]:
    """An idle cluster gets no writes from here: the leader's own heartbeats write every ten seconds."""
    product = IncusCluster if plan.product == "incus" else LxdCluster
    daemons = product(plan.join_order, plan.surroundings.addressing)
    daemons.port = plan.surroundings.port or daemons.port
    configure(daemons.network, plan)
    with daemons, situation.cleanup:
        cluster, finished = LxdDrillCluster(daemons, plan.surroundings.write_bytes), threading.Event()
        situation.cluster = cluster
        jobs = [(cluster.poll, _POLL_SECONDS)]
        if plan.loaded:
            jobs.append((cluster.write, plan.members / _LOADED_WRITES_PER_SECOND / plan.surroundings.write_pace))
        for job, interval in jobs:
            for host in daemons.hosts:
                phase = interval * host / plan.members
                threading.Thread(target=_repeat, args=(job, host, phase, interval, finished), daemon=True).start()
        try:
            yield cluster
        finally:
            finished.set()


def _repeat(job: Callable[[int], None], host: int, phase: float, interval: float, finished: threading.Event) -> None:
    finished.wait(phase)
    while not finished.is_set():
        job(host)
        finished.wait(interval)
