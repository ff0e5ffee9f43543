"""What a member's host shows about its server, and how the other members respond to probes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple

from raft_dissect.values.members import Member  # noqa: TC001 - `capture/host_records.py` evaluates the annotations

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raft_dissect.values.messages import Place

PROBE_MSS = 613
"""The maximum segment size in the SYN of a probe, by which every capture recognizes the connection and ignores it.

It is small, so that a path that loses large packets does not make a peer look hung.
"""

ProbeOutcome = Literal["responded", "refused", "stalled", "rejected", "unreachable", "timeout"]
"""
- `responded`: a process answered the TLS handshake, or closed the connection as a server without TLS does.
- `refused`: the host reset the connection attempt. `stalled`: it accepted the connection, but nothing was sent.
- `rejected`: an ICMP error refused the attempt, as firewalls do.
- `unreachable`: there is no route, or neighbour discovery failed. `timeout`: nothing answered.
"""
Resource = Literal["CPU", "memory", "I/O"]


class Probe(NamedTuple):
    """The result of one connection to a member's address."""

    address: str
    outcome: ProbeOutcome
    not_before: int | None = None
    """The start of the certificate's validity in seconds since the epoch; None if no certificate was presented."""
    not_after: int | None = None


class ServerProcess(NamedTuple):
    """The state of a running server."""

    started_ns: int
    is_listening: bool = True
    is_paused: bool = False
    """Whether a signal, a debugger or the cgroup freezer has stopped it."""
    peers: tuple[str, ...] = ()
    """The addresses of the members with which it has a TCP connection in either direction."""
    is_contacted: bool = True
    """Whether it has accepted a connection from another host that is still open."""
    open_files: int = 0
    max_open_files: int | None = None
    stalled_on: tuple[Resource, ...] = ()
    """The resources for which its whole cgroup waited during most of the last ten seconds."""


class HostFacts(NamedTuple):
    """One inspection of a host. A field that could not be read has its default."""

    members: tuple[Member, ...] = ()
    """The members according to the best source, with the addresses that their DNS names resolve to on this host."""
    configuration_index: int | None = None
    """The log index of the stored configuration, if that is the source of `members`."""
    own: Member | None = None
    """The local server. It is one of `members` unless it was removed; None if it is absent or not identified."""
    process: ServerProcess | None = None
    """None if the local server is not running."""
    term: int = 0
    has_address: bool | None = None
    """Whether the address of `own` belongs to this host. Behind NAT, a working server lacks it."""
    is_bound_to_address: bool = False
    """Whether the server listens on exactly that address, which rules out NAT."""
    free_bytes: int | None = None
    """The space that the server can use in the file system of its data directory; 0 if no inode is free."""
    is_read_only: bool = False
    is_damaged: bool = False
    """Whether the data directory of a server that is not running is damaged."""
    blocking_file: str | None = None
    """The file that prevents the start."""
    probes: tuple[Probe, ...] | None = None
    """None if the members were not probed."""

    def lasting(self) -> HostFacts:
        """Return only the member list, which a long recording repeats in each file."""
        return HostFacts(self.members, self.configuration_index)


class Inspection(NamedTuple):
    """The latest facts about one host in a capture."""

    facts: HostFacts
    first: Place
    """The first inspection of this host, which marks the start of the capture there."""
    place: Place


def newest_members(inspections: Iterable[Inspection]) -> tuple[Member, ...]:
    """Return the members according to the host with the newest configuration; none if no host knows any."""
    informed = (inspection for inspection in inspections if inspection.facts.members)
    newest = max(informed, key=lambda found: (found.facts.configuration_index or 0, found.place), default=None)
    return () if newest is None else newest.facts.members
