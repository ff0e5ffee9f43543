"""A cluster of Raft servers on libraft."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.rig.build import built
from tests.support.rig.rig import INSTALL_TIMEOUT_MS, PORT, Rig
from tests.support.rig.servers import Server, ServerError
from tests.support.rig.waiting import TIMEOUT, wait_for

if TYPE_CHECKING:
    from collections.abc import Collection

    from tests.support.rig.servers import Record


class Cluster(Rig[Server]):
    """libraft servers with a counting state machine, controlled by commands. See server.c."""

    def __init__(
        self,
        *,
        heartbeat_ms: int = 50,
        election_ms: int = 250,
        pre_vote: bool = False,
        threshold: int = 1024,
        trailing: int = 2048,
        snapshot_size: int = 4096,
        install_timeout_ms: int = INSTALL_TIMEOUT_MS,
        ip_version: int = 4,
        switched: bool = False,
        seed: int = 0,
    ) -> None:
        """`threshold` is the number of entries between snapshots, and `trailing` the number kept after one.

        A leader resends a snapshot after `install_timeout_ms`. `ip_version` is that of the packets, 4 or 6. Addresses
        in configurations and handshakes are always IPv4, since libraft 0.15 supports nothing else. The other arguments
        are as for `Network`.
        """
        super().__init__(switched=switched, seed=seed)
        self._options = {
            "heartbeat": heartbeat_ms,
            "election": election_ms,
            "threshold": threshold,
            "trailing": trailing,
            "snapshot-size": snapshot_size,
            "install-timeout": install_timeout_ms,
        }
        self._flags = ["--pre-vote"] if pre_vote else []
        if ip_version == 6:
            self._flags += ["--ip6-network", "fd77::"]

    # Servers

    def start(self, servers: int = 3, **options: int) -> int:
        """Start a cluster of `servers` voters, wait until they agree on a leader, and return its id."""
        ids = range(1, servers + 1)
        bootstrap = ",".join(f"{id_}={self.address(id_)}=voter" for id_ in ids)
        for id_ in ids:
            self.spawn(id_, bootstrap=bootstrap, **options)
        return wait_for("a leader that all follow", self.agreed_leader)

    def spawn(self, id_: int, *, port: int = PORT, bootstrap: str = "", **options: int) -> None:
        """Start a server with the configuration `bootstrap`. Without one, it waits to be added.

        `options` override the cluster's program options, such as `snapshot_size=100`.
        """
        self._ports[id_] = port
        folder = self.folder / str(id_)
        self._start_in_namespace(id_, Server(self._command(id_, bootstrap, options), folder))

    def restart(self, id_: int, *, port: int | None = None, **options: int) -> None:
        """Restart a killed or stopped server with its data, optionally on another port."""
        server = self.servers[id_]
        if port is not None:
            self._ports[id_] = port
        server.command = self._command(id_, "", options)
        server.start()

    def state(self, id_: int) -> Record:
        """A server's own state.

        It includes `state`, `term`, `leader` (0 for none), `commit_index`, `last_applied`, `last_index`, the `commands`
        and `digest` of its state machine, and the `servers` of its configuration.
        """
        return self.servers[id_].do("state")

    # The leader

    def leader(self, among: Collection[int] | None = None) -> int | None:
        """The leader with the highest term, among the given or all responsive servers."""
        states = [self.state(id_) for id_ in self.running() if among is None or id_ in among]
        leaders = [(state["term"], state["id"]) for state in states if state["state"] == "leader"]
        return max(leaders)[1] if leaders else None

    def agreed_leader(self) -> int | None:
        """The leader that all responsive servers follow in the same term.

        A resumed one may have started an election.
        """
        found = {(state["term"], state["leader"]) for state in map(self.state, self.running())}
        return found.pop()[1] or None if len(found) == 1 else None

    def wait_until_applied(self, timeout: float = TIMEOUT, among: Collection[int] | None = None) -> int:
        """Wait until the given or all responsive servers have applied the leader's log, and return that index."""

        def same() -> int | None:
            leader = self.leader(among)
            if leader is None:
                return None
            index: int = self.state(leader)["last_index"]
            applied = {self.state(id_)["last_applied"] for id_ in (among or self.running())}
            return index if applied == {index} else None

        return wait_for("the same applied index everywhere", same, timeout)

    def transfer(self, id_: int) -> None:
        """Transfer leadership to another voter. Raises ServerError on failure."""
        self._leader_does(f"transfer {id_}")

    # Membership

    def add(self, id_: int, role: str = "voter") -> None:
        """Add a server with a role, starting it if needed."""
        if id_ not in self.servers:
            self.spawn(id_)
        self._leader_does(f"add {id_} {self.address(id_)}")
        if role != "spare":
            self.assign(id_, role)

    def assign(self, id_: int, role: str) -> None:
        """Make a server a `voter`, a `standby` or a `spare`."""
        self._leader_does(f"assign {id_} {role}")

    def remove(self, id_: int) -> None:
        """Remove a server from the configuration. Its process keeps running."""
        self._leader_does(f"remove {id_}")

    # Entries

    def apply(self, entries: int, size: int = 64) -> int:
        """Apply `entries` entries of `size` bytes (a multiple of 8) at once, and return the last index."""
        index: int = self._leader_does(f"apply {entries} {size}")["last_index"]
        return index

    def load(self, rate: float | None, size: int = 64, in_flight: int = 64) -> None:
        """Make the current leader apply `rate` entries per second from now on; as many as possible if None.

        `in_flight` limits the number of entries that are pending at a time.
        """
        for id_ in self.running():
            self.servers[id_].do(f"load {'max' if rate is None else rate} {size} {in_flight}")

    def load_off(self) -> None:
        """Stop the load."""
        for id_ in self.running():
            self.servers[id_].do("load off")

    # The disk

    def slow_disk(self, id_: int, milliseconds: int) -> None:
        """Delay each of a server's log writes by 1 to 1.5 times `milliseconds` from now on."""
        self.servers[id_].do(f"disk {milliseconds}")

    # Internals

    def _command(self, id_: int, bootstrap: str, options: dict[str, int]) -> list[str]:
        folder = self.folder / str(id_)
        given = {**self._options, **{name.replace("_", "-"): value for name, value in options.items()}}
        return [
            *self.network.command(id_),
            str(built("server.c", "raft", "libuv")),
            *("--id", str(id_), "--address", self.address(id_), "--directory", str(folder / "data")),
            *("--control", str(folder / "control"), "--log", str(folder / "log")),
            *(["--bootstrap", bootstrap] if bootstrap else []),
            *self._flags,
            *(text for name, value in given.items() for text in (f"--{name}", str(value))),
        ]

    def _leader_does(self, command: str) -> Record:
        """Run a command on the leader. Retry on the new leader if a CPU stall has caused an election."""
        while True:
            leader = self.wait_for_leader()
            try:
                return self.servers[leader].do(command)
            except ServerError:
                if self.wait_for_leader() == leader:
                    raise
