"""A cluster of dqlite nodes, and the clients that work with it."""

from __future__ import annotations

import socket
import sqlite3
from contextlib import closing, suppress
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from tests.support.rig.build import built
from tests.support.rig.dqlite_client import Client, DqliteError
from tests.support.rig.rig import INSTALL_TIMEOUT_MS, PORT, Rig
from tests.support.rig.servers import Program
from tests.support.rig.waiting import TIMEOUT, wait_for

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

DATABASE = "test.db"


class Node(Program):
    """The program of dqlite_node.c."""

    def forget(self) -> None:
        """Ignore earlier log lines when checking that it listens."""
        self._before = len(self._listening()) if (self.folder / "log").exists() else 0

    def ready(self) -> bool:
        """Whether it accepts connections."""
        return (self.folder / "log").exists() and len(self._listening()) > self._before

    def _listening(self) -> list[int]:
        return [record["t"] for record in self.log() if record["event"] == "listening"]


class DqliteCluster(Rig[Node]):
    """Nodes of libdqlite, with their database `test.db`; see dqlite_node.c."""

    def __init__(
        self,
        *,
        latency_ms: int = 20,
        threshold: int = 1024,
        trailing: int = 8192,
        install_timeout_ms: int = INSTALL_TIMEOUT_MS,
        switched: bool = False,
        seed: int = 0,
    ) -> None:
        """The election timeout that dqlite derives from `latency_ms` is at least 15 times that.

        `threshold` is the number of entries between snapshots, and `trailing` the number kept after one, which dqlite
        requires to be at least as large. A leader resends a snapshot after `install_timeout_ms`. The other arguments
        are as for `Network`.
        """
        super().__init__(switched=switched, seed=seed)
        self._options = {
            "latency": latency_ms,
            "threshold": threshold,
            "trailing": trailing,
            "install-timeout": install_timeout_ms,
        }

    def start(self, nodes: int = 3) -> int:
        """Start a cluster of `nodes` voters, and return its leader, which is the bootstrap node 1."""
        for id_ in range(1, nodes + 1):
            self.spawn(id_)
        leader = self.wait_for_leader()
        for id_ in range(2, nodes + 1):
            self.add(id_)
        return leader

    def spawn(self, id_: int) -> None:
        """Start a node. All except node 1 wait to be added."""
        folder = self.folder / str(id_)
        command = [
            *self.network.command(id_),
            str(built("dqlite_node.c", "dqlite", "raft", "libuv")),
            *("--id", str(id_), "--address", self.address(id_)),
            *("--directory", str(folder / "data"), "--log", str(folder / "log")),
            *(text for name, value in self._options.items() for text in (f"--{name}", str(value))),
        ]
        self._start_in_namespace(id_, Node(command, folder))

    def restart(self, id_: int) -> None:
        """Restart a killed or stopped node with its data."""
        self.servers[id_].start()

    def connect(self, id_: int, host: int | None = None) -> Client:
        """A client of a node, in the hub or in a host's namespace. With a switch, only the latter works."""
        if host is None:
            host = id_ if self.network.switch is not None else 0
        connection = self.network.socket(host, socket.AF_INET, socket.SOCK_STREAM)
        connection.settimeout(TIMEOUT)
        try:
            connection.connect((self.network.ip(id_), PORT))
            return Client(connection)
        except BaseException:
            connection.close()
            raise

    def leader(self, among: Collection[int] | None = None) -> int | None:
        """The node that considers itself the leader, among the given or all responsive nodes, if exactly one does."""
        leaders = [id_ for id_ in self.running() if (among is None or id_ in among) and self._leader_of(id_) == id_]
        return leaders[0] if len(leaders) == 1 else None

    def execute(self, sql: str) -> int:
        """Run a statement on the leader, and return the number of changed rows."""
        with self.connect(self.wait_for_leader()) as client:
            client.open(DATABASE)
            return client.execute(sql)

    def transfer(self, id_: int) -> None:
        """Transfer leadership to another voter. Raises DqliteError on failure."""
        with self.connect(self.wait_for_leader()) as client:
            client.transfer(id_)

    def add(self, id_: int, role: str = "voter") -> None:
        """Add a node with a role, starting it if needed."""
        if id_ not in self.servers:
            self.spawn(id_)
        with self.connect(self.wait_for_leader()) as client:
            client.add(id_, self.address(id_))
        if role != "spare":
            self.assign(id_, role)

    def assign(self, id_: int, role: str) -> None:
        """Make a node a `voter`, a `standby` or a `spare`."""
        with self.connect(self.wait_for_leader()) as client:
            client.assign(id_, role)

    def remove(self, id_: int) -> None:
        """Remove a node from the configuration. Its process keeps running."""
        with self.connect(self.wait_for_leader()) as client:
            client.remove(id_)

    def rows(self, id_: int, sql: str) -> list[tuple[object, ...]]:
        """Run a SELECT with SQLite on a copy of one node's data. The node need not be the leader."""
        with self.connect(id_) as client:
            files = client.dump(DATABASE)
        with TemporaryDirectory(dir=self.folder) as folder:
            for name, data in files.items():
                (self.folder / folder / name).write_bytes(data)
            return _select(self.folder / folder / DATABASE, sql)

    def wait_until_applied(self, timeout: float = TIMEOUT, among: Collection[int] | None = None) -> int:
        """Wait until the given or all responsive nodes have applied the highest current index, and return it."""
        nodes = among or self.running()
        for id_ in nodes:
            self._leader_of(id_)  # once a node has answered, its log is up to date
        index = max(self._applied(id_) for id_ in nodes)
        wait_for(f"index {index} everywhere", lambda: all(self._applied(id_) >= index for id_ in nodes), timeout)
        return index

    def _applied(self, id_: int) -> int:
        """The index up to which a node has applied entries since its last start."""
        index = 0
        for record in self.log(id_, "started", "applied"):
            index = record.get("index", 0)
        return index

    def _leader_of(self, id_: int) -> int:
        with suppress(DqliteError, OSError), self.connect(id_) as client:
            return client.leader()[0]
        return 0


def _select(database: Path, sql: str) -> list[tuple[object, ...]]:
    with closing(sqlite3.connect(database)) as connection:
        return connection.execute(sql).fetchall()
