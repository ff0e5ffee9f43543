"""The base class of test clusters: servers in an isolated network, fault injection, and their logs."""

from __future__ import annotations

from abc import abstractmethod
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from tests.support.rig.network import Network
from tests.support.rig.servers import Program
from tests.support.rig.waiting import TIMEOUT, wait_for

if TYPE_CHECKING:
    from collections.abc import Collection
    from types import TracebackType
    from typing import Self

    from tests.support.rig.network import Addressing
    from tests.support.rig.servers import Record

PORT = 9000
INSTALL_TIMEOUT_MS = 2000
"""Shorter than libraft's 30 s.

While libraft 0.15 stores a snapshot, it sends a lagging server the previous one, and then waits for this long for the
follower to reach the new one.
"""


class Rig[AnyProgram: Program]:
    """Servers 1, 2, 3 and so on, each in its own namespace, as a context manager that cleans up everything.

    `network` exists from the start of the `with` block, so that a capture can start before the first server.
    """

    port = PORT
    """Where the servers listen by default."""

    def __init__(self, *, switched: bool = False, seed: int = 0, addressing: Addressing = "ipv4") -> None:
        """The arguments are those of `Network`."""
        self.network = Network(switched=switched, seed=seed, addressing=addressing)
        self.servers: dict[int, AnyProgram] = {}
        """The servers by id, including killed ones."""
        self._ports: dict[int, int] = {}
        self._undo = ExitStack()

    def __enter__(self) -> Self:
        with ExitStack() as undo:
            self.folder = Path(undo.enter_context(TemporaryDirectory(prefix="raft-")))
            undo.enter_context(self.network)
            self._undo = undo.pop_all()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._undo.close()

    def address(self, id_: int) -> str:
        """Where a server listens, in the form that configurations have it."""
        return self.network.endpoint(id_, self._ports.get(id_, self.port))

    def kill(self, id_: int) -> None:
        """End a server with SIGKILL."""
        self.servers[id_].kill()

    def stop(self, id_: int) -> None:
        """Stop a server with SIGTERM. Raises ServerError if it does not exit cleanly."""
        self.servers[id_].stop()

    def pause(self, id_: int) -> None:
        """Stop a server with SIGSTOP: its connections stay open."""
        self.servers[id_].pause()

    def resume(self, id_: int) -> None:
        """Resume a paused server."""
        self.servers[id_].resume()

    def running(self) -> list[int]:
        """The ids of the servers that can respond."""
        return [id_ for id_, server in self.servers.items() if server.running and not server.paused]

    @abstractmethod
    def leader(self, among: Collection[int] | None = None) -> int | None:
        """The leader with the highest term, among the given or all responsive servers."""

    def wait_for_leader(self, timeout: float = TIMEOUT, among: Collection[int] | None = None) -> int:
        """Wait for a leader and return it. Raises TimeoutError after `timeout` seconds."""
        return wait_for("a leader", lambda: self.leader(among), timeout)

    def is_left_behind(self, id_: int, last: int, trailing: int) -> bool:
        """Whether a stopped server with entries up to `last` can only catch up through a snapshot.

        The leader must have stored a snapshot whose `trailing` entries do not reach back far enough. Also, libraft
        queues the three newest messages for an unreachable server, and those may still carry the entries. So a later
        heartbeat must already have been dropped from that queue.
        """
        leader = self.wait_for_leader()
        stored = [r["t"] for r in self.log(leader, "snapshot_stored") if r["index"] - trailing > last]
        if not stored:
            return False
        sent = [r for r in self.log(leader, "send") if r["peer"] == id_ and r["t"] > stored[0]]
        heartbeats = {r["number"] for r in sent if r["type"] == "append_entries" and not r["n_entries"]}
        return any(r["number"] in heartbeats and r["status"] for r in self.log(leader, "sent") if r["t"] > stored[0])

    def partition(self, group: Collection[int], how: str = "") -> None:
        """Partition some servers from all others, as `Network.partition` does."""
        self.network.partition(group, how)

    def heal(self) -> None:
        """Undo all partitions and all faults of the switch."""
        self.network.heal()

    def log(self, id_: int, *events: str) -> list[Record]:
        """A server's log records over all its runs, optionally only for the given events."""
        return [record for record in self.servers[id_].log() if not events or record["event"] in events]

    def _start_in_namespace(self, id_: int, program: AnyProgram) -> None:
        """Start a server for the first time."""
        (program.folder / "data").mkdir(parents=True, exist_ok=True)
        if id_ not in self.network.hosts:
            self.network.add(id_)
        self.servers[id_] = program
        self._undo.callback(program.kill)
        program.start()
