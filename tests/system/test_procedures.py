"""The procedures of `explain` keep every write of a real go-dqlite cluster, and leave its logs identical."""

from __future__ import annotations

import json
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

from tests.support.drive.command import run
from tests.support.rig.build import built_dqlite_shell
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.needs import missing_for_go
from tests.support.rig.procedures import command, shell
from tests.support.rig.servers import Server
from tests.support.rig.stored import stored_log
from tests.support.rig.waiting import wait_for
from tests.support.skips import skip_module

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

skip_module(missing_for_go())
pytestmark = pytest.mark.xdist_group("go-dqlite")

VOTER, STANDBY = 0, 1


class Cluster(GoCluster):
    """Nodes without TLS, and the `dqlite` shell on their hosts."""

    def form(self, roles: Sequence[int]) -> None:
        (self.folder / "dqlite").symlink_to(built_dqlite_shell())
        for id_ in range(1, len(roles) + 1):
            self.join(id_, *([1] if id_ > 1 else []))
        self.wait_for_roles(roles)

    def wait_for_roles(self, roles: Sequence[int]) -> None:
        wait_for("the roles", lambda: sorted(self.members().values()) == list(roles))

    def join(self, id_: int, *others: int) -> None:
        program = [*self.network.command(id_), str(self.folder / self.program)]
        arguments = [str(self.folder / str(id_)), "-", *map(self.address, (id_, *others))]
        self._start_in_namespace(id_, Server([*program, *arguments], self.folder / str(id_)))

    def data(self, id_: int) -> Path:
        return self.folder / str(id_) / "data"

    def on(self, id_: int, line: str) -> str:
        env = {**os.environ, "PATH": f"{self.folder}:{os.environ['PATH']}"}
        return shell(line, self.network.command(id_), self.folder, env)

    def sql(self, statement: str) -> str:
        """Run a statement, again if an election interrupts it."""

        def attempt() -> str | None:
            addresses = ",".join(map(self.address, self.running()))
            with suppress(OSError):
                return self.on(self.running()[0], f"dqlite -s {addresses} test.db '{statement}'")
            return None

        return wait_for(statement, attempt)

    def write(self, rows: range) -> None:
        self.sql(";".join(f"REPLACE INTO test (rowid, value) VALUES ({row}, {row})" for row in rows))

    def rows(self) -> list[int]:
        return [*map(int, self.sql("SELECT value FROM test ORDER BY rowid").split())]

    def common_log(self) -> list[tuple[int, bytes]]:
        """Wait until the running servers have stored identical logs, and return that log."""

        def compare() -> list[tuple[int, bytes]] | None:
            with suppress(FileNotFoundError):  # a segment was renamed meanwhile
                first, *others = (stored_log(self.data(id_)) for id_ in self.running())
                return first if all(other == first for other in others) else None
            return None

        return wait_for("identical logs", compare)


def test_recovery_keeps_the_writes_that_only_a_standby_has() -> None:
    with Cluster(traced=False) as cluster:
        cluster.form([VOTER] * 3 + [STANDBY] * 2)
        # The recovered configuration is an entry of term 1. After an election, it makes the newest log look oldest.
        cluster.kill(1)
        wait_for("an election", lambda: cluster.leader() not in (None, 1))
        cluster.servers[1].start()
        cluster.wait_for_roles([VOTER] * 3 + [STANDBY] * 2)
        roles, leader = cluster.members(), cluster.wait_for_leader()
        voter = next(id_ for id_, role in roles.items() if role == VOTER and id_ != leader)
        older, newest = (id_ for id_, role in roles.items() if role == STANDBY)
        survivors = [voter, older, newest]
        for number, id_ in enumerate(survivors):  # each has ten rows more than the previous one
            cluster.write(range(10 * number, 10 * number + 10))
            cluster.common_log()
            cluster.kill(id_)
        for lost in cluster.running():
            cluster.kill(lost)
        before = {id_: stored_log(cluster.data(id_)) for id_ in survivors}
        assert len(before[voter]) < len(before[older]) < len(before[newest])

        for id_ in survivors:
            cluster.on(id_, command("quorum", "tar", DIR=cluster.data(id_), NAME=f"member{id_}"))
        assert command("quorum", "raft-dissect disk") == "raft-dissect disk *.tar.gz"
        (chosen,) = json.loads(run("disk", "--json", *map(str, cluster.folder.glob("*.tar.gz"))).out)["newest"]
        assert f"member{newest}.tar.gz" in chosen

        identities = ((cluster.data(id_) / "info.yaml").read_text() for id_ in survivors)
        members = (re.sub(r"Role: \d", "Role: 0", text).strip().replace("\n", "\n  ") for text in identities)
        (cluster.data(newest) / "cluster.yaml").write_text("".join(f"- {member}\n" for member in members))
        reconfigure = command("quorum", "dqlite -s", ADDRESS=cluster.address(newest), DIR=cluster.data(newest))
        assert cluster.on(newest, reconfigure) == "OK\n"
        for id_ in (voter, older):
            cluster.on(id_, command("quorum", "mv", DIR=cluster.data(id_)))
            shutil.copytree(cluster.data(newest), cluster.data(id_))
            cluster.on(id_, command("quorum", "cp", DIR=cluster.data(id_)))
        with ThreadPoolExecutor() as pool:  # a node is ready only once there is a leader
            list(pool.map(Server.start, (cluster.servers[id_] for id_ in survivors)))

        cluster.write(range(30, 40))
        assert cluster.rows() == list(range(40))
        after = cluster.common_log()
        assert sorted(cluster.running()) == sorted(survivors)
        assert all(after[: len(log)] == log for log in before.values())


def test_the_first_member_joins_again_without_starting_a_new_cluster() -> None:
    with Cluster(traced=False) as cluster:
        cluster.form([VOTER] * 3)
        cluster.write(range(10))
        cluster.kill(1)
        leader = cluster.address(wait_for("another leader", lambda: (id_ := cluster.leader()) != 1 and id_))
        cluster.write(range(10, 20))

        cluster.on(2, command("membership", "dqlite -s", LEADER=leader, ADDRESS=cluster.address(1)))
        cluster.on(1, command("membership", "mv", DIR=cluster.data(1)))
        cluster.join(1, 2, 3)

        cluster.wait_for_roles([VOTER] * 3)
        cluster.write(range(20, 30))
        assert cluster.rows() == list(range(30))
        assert len(cluster.common_log()) > 30
