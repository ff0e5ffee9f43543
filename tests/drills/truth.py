"""The ground truth of a recording, as `truth.json` has it: what was done, and what the servers reported.

Members are numbered from 1, and times are seconds since the epoch.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.rig.network import Addressing

FILE_NAME = "truth.json"
HEALTH_SOURCES = ("health", "probe")
"""The live `health`, without and with `--probe`."""


@dataclass(frozen=True, kw_only=True)
class Surroundings:
    """The conditions of a drill that have nothing to do with its fault."""

    addressing: Addressing = "ipv4"
    latency_ms: int | None = None
    """dqlite's network latency setting; None keeps its default timeouts."""
    has_member_list: bool = False
    """Whether the operator passes `--members`."""
    arrival_seconds: int = 15
    """Time from the first fault to the start of the late views."""
    tuning: str = ""
    """The names of the hosts' unusual kernel settings, separated by spaces."""
    paths: str = ""
    """The name of the network between the hosts, as in `tests/support/rig/switch.py`; empty for a bridge."""
    port: int | None = None
    """Where the servers listen; None keeps the product's default."""
    mtu: int = 1500
    is_stateful: bool = False
    """Whether the hosts have a firewall that tracks connections."""
    device: str = ""
    """The kind of device that has a host's address, as in `tests/support/rig/uplinks.py`; empty for the card."""
    write_bytes: int = 0
    """The maximum size of the values that a loaded cluster writes; 0 for a timestamp."""
    write_pace: float = 1.0
    """The factor on the usual rate of a loaded cluster's writes."""

    @property
    def heartbeat_seconds(self) -> float:
        return 1.5 * self.latency_ms / 1000 if self.latency_ms else 0.5

    @property
    def election_seconds(self) -> float:
        """The election timeout. A voter campaigns after a random time between once and twice as long."""
        return 15 * self.latency_ms / 1000 if self.latency_ms else 3.0


@dataclass(kw_only=True)
class Member:
    number: int
    host: str
    port: int
    id: int
    name: str | None = None
    dns_name: str | None = None


@dataclass(kw_only=True)
class Fault:
    kind: str
    victims: list[int]
    start: float
    in_effect: float
    """When the fault took full effect; for a clean stop, when the process had exited."""
    end: float | None = None
    mutual: bool = False
    """See `Step.mutual`."""
    together: bool = False
    """See `Step.together`."""
    new_id: int | None = None
    """The Raft id of a victim that was reinstalled."""
    confirmation: str = ""
    """For a situation: what the servers' logs or the clients' errors showed of it."""


@dataclass(kw_only=True)
class Claim:
    """A run of polls to which one member gave the same answer."""

    member: int
    first: float
    last: float
    leader: int | None
    voters: list[int]
    standbys: list[int]


@dataclass(kw_only=True)
class View:
    """What one capture at one member contains."""

    member: int
    source: str
    """`wire` (tcpdump), `process` (`live --process`), `process+wire` (with `-i` too), or one of `HEALTH_SOURCES`."""
    window: str
    """`whole` begins before the first fault, `late` when the operator arrives."""
    file: str
    begin: float
    end: float
    member_list: str = ""
    """The file that the operator passes to `--members`, if any."""
    printed: str = ""
    """What the live `health` printed."""

    @property
    def name(self) -> str:
        return f"at{self.member}.{self.source}.{self.window}"


@dataclass(kw_only=True)
class Truth:
    seed: int
    product: str
    scenario: str
    loaded: bool
    members: list[Member]
    faults: list[Fault]
    claims: list[Claim]
    views: list[View]
    surroundings: Surroundings = field(default_factory=Surroundings)
    member_list: str = ""
    """The file with the product's own member list, saved before the first fault."""
    failed_writes: dict[str, list[float]] = field(default_factory=dict)
    """By member: the times at which its writes failed."""
    failed_attempts: list[str] = field(default_factory=list)
    """Why earlier attempts at this recording were discarded."""

    def save(self, folder: Path) -> None:
        (folder / FILE_NAME).write_text(json.dumps(asdict(self), indent=1) + "\n")

    @classmethod
    def load(cls, folder: Path) -> Truth:
        fields = json.loads((folder / FILE_NAME).read_text())
        for key, kind in (("members", Member), ("faults", Fault), ("claims", Claim), ("views", View)):
            fields[key] = [kind(**item) for item in fields[key]]
        fields["surroundings"] = Surroundings(**fields.get("surroundings", {}))
        return cls(**fields)
