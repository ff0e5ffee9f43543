"""A situation: a fault with its own set-up, its own check against the servers' logs, and its own rules for the judge.

Each is a subclass of `Situation` in a module of `situations/`. A recording makes one instance and calls its hooks in
the order in which they are defined. The judge uses the class alone.
"""

from __future__ import annotations

import random
import subprocess
import threading
from contextlib import ExitStack, suppress
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, ClassVar

from tests.support.rig.servers import ServerError

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.drills.plan import Plan
    from tests.drills.scene import Scene
    from tests.drills.truth import Fault


class Impact(Enum):
    """What a situation does to its victims as members of the cluster."""

    NONE = auto()
    """They keep working, and count towards the quorum."""
    INTERMITTENT = auto()
    """They work some of the time, so the output may count them or not."""
    NO_VOTE = auto()
    """They do not count towards the quorum, but still send, so they may be listed as up."""
    SILENT = auto()
    """They neither count nor send Raft messages."""


class Situation:
    """The base class does nothing, and is the default for a drill without a situation."""

    name: ClassVar[str] = ""
    """For `--fault`, and the `kind` of the fault in the truth. Classes without one are abstract."""
    products: ClassVar[tuple[str, ...]] = ("go-tls",)
    whom: ClassVar[tuple[str, ...]] = ("follower",)
    """The victim's role is drawn from these: leader, follower, followers, leader-and-voter, standby or all."""
    sizes: ClassVar[tuple[int, ...]] = (3,)
    """The number of members is drawn from these."""
    seconds: ClassVar[float | None] = None
    """The time from `inflict` to `undo`; None if the situation lasts to the end of the recording."""
    is_switched: ClassVar[bool] = False
    """go-dqlite only: whether a switch that can delay packets joins the hosts, instead of a bridge."""
    needs_bridge: ClassVar[bool] = False
    """Whether the hub takes part, or the situation has a network of its own. `--far` then leaves it as it is."""
    reads_clients: ClassVar[bool] = False
    """Whether `live --process` gets `--clients`."""
    watched: ClassVar[tuple[str, ...]] = ("leader", "leader", "victim", "any")
    """Where `live --process` runs is drawn from these."""

    naming: ClassVar[str] = ""
    """The kinds of findings that name it, separated by spaces. Without any, the cluster is judged as healthy."""
    symptoms: ClassVar[str] = ""
    """Other kinds that are true of a victim. A warning of a kind that is not listed anywhere is false."""
    consequences: ClassVar[str] = ""
    """Kinds that are true whichever servers they are about. Elections and clients' errors need not be listed."""
    words: ClassVar[str | None] = None
    """A `no_leader` or `peers_down` finding names it if its sentence matches this."""
    refuted: ClassVar[str | None] = None
    """A finding whose sentence matches this is false."""
    names_victim: ClassVar[bool] = True
    """Whether a finding must mention a victim to name the situation."""
    impact: ClassVar[Impact] = Impact.NO_VOTE
    is_on_link: ClassVar[bool] = False
    """Whether it looks the same from both ends of a link, so that a victim may suspect its peers."""
    implicates_peers: ClassVar[bool] = True
    """With `is_on_link`: whether a victim's view may report its healthy peers as missing, or the leader as lost."""
    exits: ClassVar[bool] = False
    """Whether the victim's process exits or is restarted."""
    stops_writes: ClassVar[bool] = False
    """Whether the clients' writes fail although there is a quorum."""
    may_be_healthy: ClassVar[bool] = False
    """Whether `health` may say `healthy` in a view that holds the evidence."""

    cluster: Any
    """A `GoDrillCluster` or an `LxdDrillCluster`. Set before `before_start`, or for LXD before `prepare`."""
    victims: list[int]
    """Set before `prepare`."""
    leader: int
    """The leader before the fault. Set before `prepare`."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self.chance = random.Random(f"situation {plan.seed}")
        self.cleanup = ExitStack()
        """Closed after the captures and before the cluster ends, also after an exception."""

    def before_start(self, host: int) -> None:
        """go-dqlite only: called once for each member, before its folder and its namespace exist."""

    def node_options(self, host: int) -> list[str]:
        """go-dqlite only: further options of `go_node.go`, asked for at each start of a member."""
        return []

    def prepare(self) -> None:
        """Called before the captures begin. The roles must stay as they are."""

    def inflict(self) -> None:
        """Begin the situation, and return once it is in effect."""

    def undo(self) -> None:
        """Called `seconds` after `inflict` has returned."""

    def confirm(self, fault: Fault) -> str:
        """Return what the servers' logs or the clients' errors show of it. Raise OSError to discard the recording."""
        return ""

    @classmethod
    def is_evident(cls, scene: Scene, fault: Fault) -> bool:
        """Whether a view holds the evidence, from the truth alone. By default the leader's views do."""
        return scene.lasts(fault, lambda moment: scene.timeline.leader(moment) == scene.view.member)

    @property
    def victim(self) -> int:
        return self.victims[0]

    def run(self, host: int, *command: str) -> str:
        """Run a command in the network namespace of a member, or of the hub (a host that is no member) for 0."""
        command = (*self.cluster.network.command(host), *command)
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout

    def repeat(self, job: Callable[[], object], interval: float) -> threading.Event:
        """Call a job in a thread until the recording ends or the returned event is set. It may raise OSError."""
        finished = threading.Event()

        def loop() -> None:
            while not finished.is_set():
                with suppress(OSError, ServerError, subprocess.SubprocessError):
                    job()
                finished.wait(interval)

        thread = threading.Thread(target=loop, daemon=True)
        thread.start()
        self.cleanup.callback(thread.join, 10)
        self.cleanup.callback(finished.set)
        return finished

    def logged(self, host: int, text: str) -> str:
        """The last line of a member's log that contains a text. Raises OSError if there is none."""
        lines = [line for line in self.cluster.output(host).splitlines() if text in line]
        if not lines:
            raise OSError(f"member {host} did not log {text!r}: {self.cluster.output(host)[-600:]}")
        return f"member {host} logged {len(lines)} times: {lines[-1]}"
