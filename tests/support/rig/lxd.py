"""A cluster of packaged LXD daemons, whose traffic is encrypted."""

from __future__ import annotations

import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from tests.support.rig.needs import may_make_namespaces
from tests.support.rig.network import Network
from tests.support.rig.stored import stored_term
from tests.support.rig.waiting import wait_for

if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import TracebackType
    from typing import Self

    from tests.support.rig.network import Addressing

_PROGRAMS = ("lxd", "lxc", "ip", "unshare", "dnsmasq")
_PACKAGES = "lxd lxd-client dnsmasq-base iproute2"
PORT = 8443
_POLL_SECONDS = 0.1
_FIRST = """\
config:
  core.https_address: "{address}"
  images.auto_update_interval: "0"
cluster:
  server_name: node{host}
  enabled: true
"""
_OTHER = """\
cluster:
  enabled: true
  server_address: "{address}"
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
    """A cluster member as LXD reports it."""

    is_online: bool
    is_leader: bool
    is_voter: bool
    is_standby: bool


def members_by_host(member_list: Sequence[dict[str, Any]]) -> dict[int, Member]:
    return {
        int(member["server_name"].removeprefix("node")): Member(
            is_online=member["status"] == "Online",
            is_leader="database-leader" in member["roles"],
            is_voter="database" in member["roles"],
            is_standby="database-standby" in member["roles"],
        )
        for member in member_list
        if member["server_name"] != "none"  # the only row of a new, empty database
    }


class LxdCluster:
    """Daemons 1, 2, 3 and so on, each on a host of an isolated network, as are all clients."""

    def __init__(self, hosts: Sequence[int] = (1, 2, 3), addressing: Addressing = "ipv4") -> None:
        """`hosts` join in this order; the first one creates the cluster."""
        self.hosts = hosts
        self.port = PORT
        self.network = Network(addressing=addressing)
        self.program = f"lxd{os.getpid()}"
        """The unique name of its processes."""
        self._daemons: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        with ExitStack() as undo:
            undo.enter_context(self.network)
            self._folder = Path(tempfile.mkdtemp(prefix="lxd"))  # short, because UNIX socket paths are limited
            undo.callback(shutil.rmtree, self._folder, ignore_errors=True)
            undo.callback(self._kill_all)
            self._install()
            self._begin()
            self._undo = undo.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._undo.close()

    def _begin(self) -> None:
        for host in self.hosts:
            self.network.add(host)
            self.start(host)
        first, *others = self.hosts
        self._initialise(first, _FIRST.format(address=self.address(first), host=first))
        for host in others:
            self.join(host, first)
        voters = 3 if len(self.hosts) >= 3 else 1
        wait_for("the voters", lambda: sum(member.is_voter for member in self.members(first).values()) == voters)

    def join(self, host: int, member: int) -> None:
        """Join a new daemon to the cluster, with a token from a member."""
        token = self.client(member, "cluster", "add", f"node{host}", "--quiet").split()[-1]
        self._initialise(host, _OTHER.format(address=self.address(host), token=token))

    def _kill_all(self) -> None:
        for host in list(self._daemons):
            self.kill(host)

    def address(self, host: int) -> str:
        return self.network.endpoint(host, self.port)

    def process(self, host: int) -> int:
        """The process id of a daemon."""
        return self._daemons[host].pid

    def output(self, host: int) -> str:
        """A daemon's log."""
        return (self._folder / f"{host}.log").read_text()

    def is_running(self, host: int) -> bool:
        return host in self._daemons and self._daemons[host].poll() is None

    def start(self, host: int) -> None:
        """Start a daemon, and wait until it answers."""
        self.launch(host)
        wait_for(f"LXD on host {host}", lambda: self._answers(host))

    def launch(self, host: int) -> None:
        """Start a daemon, with mounts and a host name of its own, without waiting for it."""
        (self._folder / str(host)).mkdir(exist_ok=True)
        self._daemons[host] = subprocess.Popen(
            self._daemon_command(host),
            env=self._environment(host),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def stop(self, host: int) -> None:
        """End a daemon as systemd does."""
        self._end(host, signal.SIGTERM)

    def kill(self, host: int) -> None:
        self._end(host, signal.SIGKILL)

    def set_value(self, host: int, value: str) -> None:
        """Set a cluster-wide configuration value, which is replicated to all members."""
        whole = json.loads(self.client(host, "query", "/1.0"))
        whole["config"]["user.value"] = value
        self.client(host, "config", "edit", answers=json.dumps({"config": whole["config"]}))

    def client(self, host: int, *arguments: str, answers: str | None = None) -> str:
        """What `lxc` prints on a host; `answers` are its standard input."""
        done = subprocess.run(
            [*self._client_command(host), *arguments],
            env=self._environment(host),
            input=answers,
            capture_output=True,
            text=True,
            timeout=60,
            check=True,
        )
        return done.stdout

    def request(self, host: int, method: str, path: str, body: object = None, timeout: float = 60) -> Any:
        """Call the REST API on a daemon's UNIX socket, which costs far less than starting `lxc`. Raises OSError."""
        connection = http.client.HTTPConnection("lxd")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(timeout)
            connection.sock.connect(str(self._folder / str(host) / "unix.socket"))
            try:
                connection.request(method, path, None if body is None else json.dumps(body))
                response = json.load(connection.getresponse())
            except (http.client.HTTPException, ValueError) as error:
                raise OSError(f"{path}: {error!r}") from error
        if response["type"] == "error":
            raise OSError(f"{path}: {response['error']}")
        return response["metadata"]

    def members(self, host: int, timeout: float = 60) -> dict[int, Member]:
        """The members by host, according to one of them."""
        return members_by_host(self.member_list(host, timeout))

    def member_list(self, host: int, timeout: float = 60) -> list[dict[str, Any]]:
        """What `lxc cluster list --format json` prints on a host."""
        return self.request(host, "GET", "/1.0/cluster/members?recursion=1", timeout=timeout)

    def leader(self, host: int) -> int | None:
        """The leader's host, according to one of the members; None during an election that outlasts its API's wait."""
        try:
            members = self.members(host)
        except OSError as error:
            if "no available dqlite leader" in str(error):
                return None
            raise
        return next((number for number, member in members.items() if member.is_leader), None)

    def term(self, host: int) -> int:
        """The term that a daemon has written to its disk."""
        return stored_term(self.data(host))

    def data(self, host: int) -> Path:
        """A daemon's Raft directory."""
        return self._folder / str(host) / "database" / "global"

    def _answers(self, host: int) -> bool:
        with suppress(OSError):
            self.request(host, "GET", "/internal/ready")
            return True
        time.sleep(_POLL_SECONDS)
        return False

    def _end(self, host: int, number: signal.Signals) -> None:
        daemon = self._daemons.pop(host)
        daemon.send_signal(number)
        daemon.wait(timeout=60)

    def _initialise(self, host: int, answers: str) -> None:
        command = [*self._init_command(host), "--preseed"]
        subprocess.run(
            command, env=self._environment(host), input=answers.encode(), capture_output=True, timeout=60, check=True
        )

    def _install(self) -> None:
        (self._folder / self.program).symlink_to(str(shutil.which("lxd")))

    def _daemon_command(self, host: int) -> list[str]:
        begin = f'hostname node{host}; exec "$0" --group root --logfile {self._folder}/{host}.log'
        unshared = ["unshare", "--uts", "--mount", "sh", "-c", begin, str(self._folder / self.program)]
        return [*self.network.command(host), *unshared]

    def _client_command(self, host: int) -> list[str]:
        return [*self.network.command(host), "lxc"]

    def _init_command(self, host: int) -> list[str]:
        return [*self.network.command(host), str(self._folder / self.program), "init"]

    def _environment(self, host: int) -> dict[str, str]:
        return {**os.environ, "LXD_DIR": str(self._folder / str(host))}
