"""The interface between a drill and the cluster of any product."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from pathlib import Path

    from tests.drills.plan import Plan
    from tests.support.rig.network import Network


class Answer(NamedTuple):
    """A member's answer to a poll for the leader and the roles. Members are numbered like their hosts."""

    time: float
    leader: int | None
    voters: tuple[int, ...]
    standbys: tuple[int, ...]


class Write(NamedTuple):
    time: float
    succeeded: bool
    error: str = ""


class Cluster(Protocol):
    """A running cluster, in which every member is polled and writes through the leader."""

    network: Network
    port: int

    def process(self, host: int) -> int | None:
        """The PID of a member; None while it is not running."""

    def data(self, host: int) -> Path:
        """A member's data directory."""

    def launch(self, host: int) -> None:
        """Start a member that has run before, without waiting for it."""

    def answers(self, host: int) -> list[Answer]: ...

    def writes(self, host: int) -> list[Write]: ...

    def output(self, host: int) -> str:
        """A member's own log."""

    def identities(self) -> dict[int, tuple[int, str | None]]:
        """The Raft id of each member, and its name if the product has names."""

    def save_member_list(self, folder: Path) -> str:
        """Save the member list in the product's own format, and return the name of the file."""

    def own_member_list(self, host: int, since: float) -> str | None:
        """The newest list that an operator got at a member, in the same format; None if it is older than a time."""


def configure(network: Network, plan: Plan) -> None:
    """Apply the surroundings of a plan to a network that has not been set up yet."""
    around = plan.surroundings
    network.seed, network.tuning, network.paths = plan.seed, around.tuning, around.paths
    network.mtu, network.is_stateful, network.device = around.mtu, around.is_stateful, around.device
