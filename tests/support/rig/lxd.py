"""A cluster of LXD as its package has it: daemons that encrypt what they say to one another."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from tests.support.rig.needs import may_make_namespaces
from tests.support.rig.network import Network
from tests.support.rig.stored import stored_term
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from types import TracebackType

_PROGRAMS = ("lxd", "lxc", "ip", "unshare", "dnsmasq")
_PACKAGES = "lxd lxd-client dnsmasq-base iproute2"
_PORT = 8443
_FIRST = """\
config:
  core.https_address: {address}
cluster:
  server_name: node1
  enabled: true
"""
_OTHER = """\
cluster:
  enabled: true
  server_address: {address}
  cluster_token: {token}
  member_config: []
"""


@cache
def missing_for_lxd() -> str:
    """Why LXD cannot run here; empty when it can."""
    programs = [name for name in _PROGRAMS if shutil.which(name) is None]
    if programs:
        return f"not installed: {', '.join(programs)} (Debian: {_PACKAGES}, with --no-install-recommends)"
    return "" if may_make_namespaces() else "making network namespaces is not permitted here"


class Member(NamedTuple):
    """What LXD says of a member of its cluster."""

    is_online: bool
    is_leader: bool
    is_voter: bool


class LxdCluster:
    """Daemons 1, 2 and 3, each on a host of a network that leads nowhere else, and so are all clients."""

    def __init__(self) -> None:
        self.network = Network()
        self.program = f"lxd{os.getpid()}"
        """The name of its processes, which no others have."""
        self._daemons: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> LxdCluster:
        with ExitStack() as undo:
            undo.enter_context(self.network)
            self._folder = Path(tempfile.mkdtemp(prefix="lxd"))  # a short path: that of a UNIX socket has limits
            undo.callback(shutil.rmtree, self._folder, ignore_errors=True)
            undo.callback(self._kill_all)
            (self._folder / self.program).symlink_to(str(shutil.which("lxd")))
            self._begin()
            self._undo = undo.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._undo.close()

    def _begin(self) -> None:
        for host in (1, 2, 3):
            self.network.add(host)
            self.start(host)
        self._initialise(1, _FIRST.format(address=self.address(1)))
        for host in (2, 3):
            token = self.client(1, "cluster", "add", f"node{host}", "--quiet").split()[-1]
            self._initialise(host, _OTHER.format(address=self.address(host), token=token))
        wait_for("three voters", lambda: all(member.is_voter for member in self.members(1).values()))

    def _kill_all(self) -> None:
        for host in list(self._daemons):
            self.kill(host)

    def address(self, host: int) -> str:
        return f"{self.network.ip(host)}:{_PORT}"

    def process(self, host: int) -> int:
        """The number of a daemon."""
        return self._daemons[host].pid

    def start(self, host: int) -> None:
        """Start a daemon, with mounts and a host name of its own, and wait until it answers."""
        (self._folder / str(host)).mkdir(exist_ok=True)
        begin = f'hostname node{host}; exec "$0" --group root --logfile {self._folder}/{host}.log'
        command = ["unshare", "--uts", "--mount", "sh", "-c", begin, str(self._folder / self.program)]
        self._daemons[host] = subprocess.Popen(
            [*self.network.command(host), *command],
            env=self._environment(host),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        wait_for(f"LXD on host {host}", lambda: self._answers(host))

    def stop(self, host: int) -> None:
        """End a daemon as systemd does."""
        self._end(host, signal.SIGTERM)

    def kill(self, host: int) -> None:
        self._end(host, signal.SIGKILL)

    def set_value(self, host: int, value: str) -> None:
        """Change the configuration of the cluster, which goes to all of its members."""
        whole = json.loads(self.client(host, "query", "/1.0"))
        whole["config"]["user.value"] = value
        self.client(host, "config", "edit", answers=json.dumps({"config": whole["config"]}))

    def client(self, host: int, *arguments: str, answers: str | None = None) -> str:
        """What `lxc` prints on a host; `answers` are its standard input."""
        done = subprocess.run(
            [*self.network.command(host), "lxc", *arguments],
            env=self._environment(host),
            input=answers,
            capture_output=True,
            text=True,
            timeout=60,
            check=True,
        )
        return done.stdout

    def members(self, host: int) -> dict[int, Member]:
        """The members by their hosts, as one of them says it."""
        members = json.loads(self.client(host, "query", "/1.0/cluster/members?recursion=1"))
        return {
            int(member["server_name"].removeprefix("node")): Member(
                member["status"] == "Online", "database-leader" in member["roles"], "database" in member["roles"]
            )
            for member in members
        }

    def leader(self, host: int) -> int | None:
        """The host of the leader, as one of the members says it."""
        return next((number for number, member in self.members(host).items() if member.is_leader), None)

    def term(self, host: int) -> int:
        """The term that a daemon has written to its disk."""
        return stored_term(self._folder / str(host) / "database" / "global")

    def _answers(self, host: int) -> bool:
        with suppress(subprocess.CalledProcessError):
            return bool(self.client(host, "query", "/1.0"))
        return False

    def _end(self, host: int, number: signal.Signals) -> None:
        daemon = self._daemons.pop(host)
        daemon.send_signal(number)
        daemon.wait(timeout=60)

    def _initialise(self, host: int, answers: str) -> None:
        command = [*self.network.command(host), str(self._folder / self.program), "init", "--preseed"]
        subprocess.run(
            command, env=self._environment(host), input=answers.encode(), capture_output=True, timeout=60, check=True
        )

    def _environment(self, host: int) -> dict[str, str]:
        return {**os.environ, "LXD_DIR": str(self._folder / str(host))}
