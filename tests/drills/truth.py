"""The ground truth of a recording, as `truth.json` has it: what was done, and what the servers reported.

Members are numbered from 1, and times are seconds since the epoch.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

FILE_NAME = "truth.json"


@dataclass(kw_only=True)
class Member:
    number: int
    host: str
    port: int
    id: int
    name: str | None = None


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
    """`wire` (tcpdump), `process` (`live --process`) or `process+wire` (with `-i` too)."""
    window: str
    """`whole` begins before the first fault, `late` 15 s after it."""
    file: str
    begin: float
    end: float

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
        return cls(**fields)
