"""The procedures of `explain` keep every write of a real LXD cluster, and leave its logs identical."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from contextlib import suppress
from typing import TYPE_CHECKING

from tests.support.drive.command import run
from tests.support.effort import thorough
from tests.support.rig.lxd import LxdCluster, missing_for_lxd
from tests.support.rig.procedures import command, shell
from tests.support.rig.stored import stored_log
from tests.support.rig.waiting import wait_for
from tests.support.skips import skip_module

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

skip_module(missing_for_lxd())
pytestmark = thorough

Log = list[tuple[int, bytes]]


class Cluster(LxdCluster):
    def home(self, host: int) -> Path:
        return self._folder / str(host)

    def data(self, host: int) -> Path:
        return self.home(host) / "database"

    def on(self, host: int, line: str, answers: str = "") -> str:
        return shell(line, self.network.command(host), self._folder, self._environment(host), answers)

    def running(self) -> list[int]:
        return [host for host in self.hosts if self.is_running(host)]

    def write(self, value: str) -> None:
        """Set a value, again if it fails. LXD stores it even if it cannot notify an offline member."""

        def attempt() -> bool:
            with suppress(OSError):
                query = f"REPLACE INTO config (key, value) VALUES ('user.{value}', 'set')"
                return self.request(self.running()[0], "POST", "/internal/sql", {"database": "global", "query": query})
            return False

        wait_for("a write", attempt, 180)

    def written(self, host: int) -> set[str]:
        return set(re.findall(r"user\.(\w+)", self.on(host, "lxd sql global 'SELECT key FROM config'")))

    def common_log(self) -> Log:
        """Wait until the running members have stored identical logs, and return that log."""

        def compare() -> Log | None:
            with suppress(FileNotFoundError):  # a segment was renamed meanwhile
                first, *others = (stored_log(self.data(host) / "global") for host in self.running())
                return first if all(other == first for other in others) else None
            return None

        return wait_for("identical logs", compare)

    def lose_quorum(self, survivors: Sequence[int]) -> list[Log]:
        """Kill the survivors one by one, each after a write, and then the others. Return the survivors' logs."""
        for host in survivors:
            self.write(f"before{host}")
            self.common_log()
            self.kill(host)
        for host in self.running():
            self.kill(host)
        for host in survivors:
            self.on(host, command("quorum", "tar", DIR=self.data(host), NAME=f"member{host}"))
        (chosen,) = json.loads(run("disk", "--json", *map(str, self._folder.glob("*.tar.gz"))).out)["newest"]
        assert f"member{survivors[-1]}.tar.gz" in chosen
        return [stored_log(self.data(host) / "global") for host in survivors]


def test_recovery_of_several_survivors_keeps_the_writes_that_only_a_standby_has() -> None:
    with Cluster((1, 2, 3, 4, 5)) as cluster:
        cluster.kill(1)  # the recovered configuration is an entry of term 1, which must be outdated
        cluster.write("elected")
        cluster.start(1)
        wait_for("two stand-bys", lambda: sum(member.is_standby for member in cluster.members(1).values()) == 2)
        members = cluster.members(1)
        voter = next(host for host, member in members.items() if member.is_voter and not member.is_leader)
        survivors = [voter, *(host for host, member in members.items() if member.is_standby)]
        newest = survivors[-1]
        before = cluster.lose_quorum(survivors)

        edited = re.sub(
            r"(?s)(address: \S+\.(\d+):\d+\s+role: )\S+",
            lambda found: found[1] + ("voter" if int(found[2]) in survivors else "spare"),
            cluster.on(newest, "lxd cluster show"),
        )
        for host in reversed(survivors):
            cluster.on(host, command("quorum", "lxd cluster edit"), edited)
        for host in survivors[:-1]:
            (cluster.data(host) / "global").rename(cluster.home(host) / "global.old")
            shutil.copytree(cluster.data(newest) / "global", cluster.data(host) / "global")
        for host in survivors:
            cluster.launch(host)

        cluster.write("after")
        assert cluster.written(cluster.running()[0]) == {"elected", "after", *(f"before{host}" for host in survivors)}
        after = cluster.common_log()
        assert sorted(cluster.running()) == sorted(survivors)
        assert all(after[: len(log)] == log for log in before)


def test_a_single_survivor_recovers_and_a_lost_member_joins_again() -> None:
    with Cluster() as cluster:
        (before,) = cluster.lose_quorum([3])
        cluster.on(3, command("quorum", "lxd cluster recover"), "yes\n")
        cluster.start(3)
        assert cluster.written(3) == {"before3"}

        for lost in (1, 2):
            cluster.on(3, command("membership", "lxc cluster remove", NAME=f"node{lost}"), "yes\n")
            cluster.home(lost).rename(cluster.home(lost).with_suffix(".old"))
            cluster.start(lost)
            cluster.join(lost, 3)
        wait_for("three voters", lambda: sum(member.is_voter for member in cluster.members(3).values()) == 3)
        assert cluster.written(1) == {"before3"}
        assert cluster.common_log()[: len(before)] == before


def test_a_wrong_certificate_is_replaced_on_one_member_and_then_on_all() -> None:
    with Cluster() as cluster:
        new = {"CERT": cluster.home(1) / "new.crt", "KEY": cluster.home(1) / "new.key"}
        make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:secp384r1 -nodes -subj /CN=new"
        outputs = ["-addext", "subjectAltName=DNS:new", "-out", str(new["CERT"]), "-keyout", str(new["KEY"])]
        subprocess.run([*make.split(), *outputs], check=True, capture_output=True)
        cluster.kill(3)
        for suffix, source in zip(("crt", "key"), new.values(), strict=True):
            shutil.copy(source, cluster.home(3) / f"cluster.{suffix}")
        cluster.launch(3)
        cluster.write("meanwhile")

        cluster.kill(3)
        for suffix in ("crt", "key"):
            shutil.copy(cluster.home(1) / f"cluster.{suffix}", cluster.home(3))
        cluster.start(3)
        wait_for("all online", lambda: all(member.is_online for member in cluster.members(1).values()))
        cluster.on(1, command("certificates", "lxc cluster update-certificate", **new))

        assert {(cluster.home(host) / "cluster.crt").read_text() for host in cluster.hosts} == {new["CERT"].read_text()}
        cluster.write("after")
        assert cluster.written(3) == {"meanwhile", "after"}
        assert cluster.common_log()
