"""Runs `health` and `live` without arguments on real three-member clusters, and compares them with the servers.

    python -m tests.soak.detection lxd incus go --command 'python3.15 -I dist/raft-dissect.pyz'

LXD and Incus are watched from the member's network namespace, as on a host of their own. go-dqlite runs in its own PID,
mount and network namespaces, and is watched from outside, as in a container. Each command sees only the process of one
member in /proc. The exit code is 1 if an answer is wrong or late.
"""

from __future__ import annotations

import argparse
import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from tests.support.drive.command import COMMAND
from tests.support.paths import CERTIFICATE, ROOT
from tests.support.rig.go_dqlite import GoCluster
from tests.support.rig.incus import IncusCluster, missing_for_incus
from tests.support.rig.lxd import LxdCluster, missing_for_lxd
from tests.support.rig.needs import missing_for_go
from tests.support.rig.private_proc import seeing_only
from tests.support.rig.servers import Server
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Sequence

_HOSTS = (1, 2, 3)
_LIMIT_SECONDS = 10
_DOWN_SECONDS = 30
"""How long a member has been down before it is checked: longer than LXD takes to call it offline."""
_WITHOUT_BPF = ("setpriv", "--bounding-set=-bpf,-perfmon,-sys_admin")


class _Incus(IncusCluster):
    """Has a unique process name, because a server is followed by name and others may run `incusd` on this machine."""

    def _install(self) -> None:
        self.program = f"incusd{os.getpid()}"
        (self._folder / self.program).symlink_to("/usr/libexec/incus/incusd")

    def _daemon_command(self, host: int) -> list[str]:
        return [f"/mnt/{self.program}" if word == "incusd" else word for word in super()._daemon_command(host)]


class _Containers(GoCluster):
    """Each node is PID 1 of its namespace, and has its directory at /srv, which is empty outside."""

    def start(self) -> None:
        for id_ in _HOSTS:
            folder = self.folder / str(id_)
            enter = [
                "unshare",
                "--pid",
                "--kill-child",
                "--mount-proc",
                "sh",
                "-ec",
                'mount --bind "$0" /srv; exec "$@"',
            ]
            node = [str(self.folder / self.program), "-latency", "0", "/srv", str(CERTIFICATE), self.address(id_)]
            command = [*self.network.command(id_), *enter, str(folder), *node, *[self.address(1)] * (id_ > 1)]
            self._start_in_namespace(id_, Server(command, folder))
        lists = [self.folder / str(id_) / "data" / "cluster.yaml" for id_ in _HOSTS]
        wait_for("three voters in each list", lambda: all(path.read_text().count("Role: 0") == 3 for path in lists))

    def process(self, id_: int) -> int:
        """The node's PID outside its namespace."""
        parent = self.servers[id_].pid
        return int(subprocess.run(["pgrep", "-P", str(parent)], capture_output=True, check=True).stdout)


class _Trial(NamedTuple):
    cluster: LxdCluster | _Containers
    command: Sequence[str]
    keep: Path | None

    def run(self, host: int, *arguments: str, before: Sequence[str] = ()) -> subprocess.CompletedProcess[str]:
        network = self.cluster.network.command(0 if isinstance(self.cluster, _Containers) else host)
        command = [*network, *seeing_only(self.cluster.process(host)), *before, *self.command, *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, cwd=ROOT)

    def check(
        self, title: str, host: int, code: int, *patterns: str, live: bool = False, before: Sequence[str] = ()
    ) -> bool:
        """Run a command at a host, and print whether it has the exit code and all patterns in time."""
        begun = time.monotonic()
        done = self.run(host, *(("live", "--for", "5") if live else ("health",)), before=before)
        seconds, output = time.monotonic() - begun, done.stderr + done.stdout
        matches = all(re.search(pattern, " ".join(output.split())) for pattern in patterns)
        passed = done.returncode == code and matches and seconds <= _LIMIT_SECONDS
        print(f"{'ok' if passed else 'FAILED'}: {title} (host {host}, {seconds:.1f} s, exit code {done.returncode})")
        print(*(f"    {line}" for line in output.splitlines()), sep="\n", flush=True)
        if not passed and self.keep is not None:
            file = self.keep / f"{self.cluster.program}-{re.sub(r'[^a-z]+', '-', title)}.pcapng"
            self.run(host, "live", "--for", "8", "--user", "root", "--write", str(file), before=before)
        return passed

    def server(self, host: int) -> str:
        """A pattern for the name of the server on a host."""
        return rf"server (node{host}|{re.escape(self.cluster.network.ip(host))})\b"

    def all_checks(self) -> bool:
        cluster = self.cluster
        leader = cluster.wait_for_leader() if isinstance(cluster, _Containers) else cluster.leader(1)
        assert leader is not None
        follower, victim = (host for host in _HOSTS if host != leader)
        found, leads = "3 members in .*; reading its process and its packets", f"{self.server(leader)} is leader"
        ask = rf"on {re.escape(cluster.network.ip(leader))}\b"
        results = [
            self.check("healthy, at the leader", leader, 0, found, f"healthy: {leads}", "3/3 voters up"),
            self.check("healthy, at a follower", follower, 12, found, leads, ask),
            self.check("live, at the leader", leader, 0, found, f"healthy: {leads}", live=True),
        ]
        if not isinstance(cluster, _Containers):  # entering a namespace needs CAP_SYS_ADMIN, which also allows BPF
            estimated = "reading only its packets", f"healthy: {self.server(leader)} is probably leader"
            results.append(self.check("without bpf, at the leader", leader, 0, *estimated, before=_WITHOUT_BPF))
        cluster.kill(victim)
        time.sleep(_DOWN_SECONDS)
        degraded = f"degraded: {leads}", "2/3 voters up", f"{self.server(victim)} is down"
        results.append(self.check("member already down, at the leader", leader, 10, found, *degraded))
        return all(results)


def main() -> int:
    """Run the trials of the command line; return the exit code."""
    missing = {"lxd": missing_for_lxd, "incus": missing_for_incus, "go": missing_for_go}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("products", nargs="+", choices=missing)
    parser.add_argument("--command", type=shlex.split, default=COMMAND, help="how to start raft-dissect")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="after a wrong answer, record a capture there")
    options = parser.parse_args()
    for product in options.products:
        if reason := missing[product]():
            parser.error(reason)
    results = []
    for product in options.products:
        print(f"== {product}", flush=True)
        with (
            _Containers(traced=False) if product == "go" else {"lxd": LxdCluster, "incus": _Incus}[product]() as cluster
        ):
            if isinstance(cluster, _Containers):
                cluster.start()
            results.append(_Trial(cluster, options.command, options.keep).all_checks())
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
