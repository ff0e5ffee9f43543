"""Hands the inspections of hosts to the analysis of their cluster, so that reports and events use the same facts."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.facts import ClusterFacts, Leaderless, LeaderUnknown
from raft_dissect.cluster.leadership.timeouts import C_RAFT
from raft_dissect.cluster.network.evidence import Evidence, topology
from raft_dissect.cluster.servers.directory import Directory, hosts_of
from raft_dissect.cluster.state.conclusions import concluded
from raft_dissect.cluster.state.rosters import listed_servers
from raft_dissect.cluster.timing import timing
from raft_dissect.util.addresses import canonical, port_number
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint, Place

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from raft_dissect.cluster.analysis import Analysis
    from raft_dissect.cluster.encrypted.analysis import EncryptedAnalysis
    from raft_dissect.cluster.facts import Unreached
    from raft_dissect.cluster.network.reach import Reachability
    from raft_dissect.observed.observations import Observations
    from raft_dissect.values import Member
    from raft_dissect.values.host import Inspection

_CURRENT_NS = 30 * SECOND_NS
"""An older inspection supplies only the member list."""


class Inspected(NamedTuple):
    """The current inspections of one cluster's hosts."""

    inspections: Sequence[Inspection]
    members: Sequence[Member]
    """The best member list."""
    observations: Observations
    unreached: Sequence[Unreached]
    """The failed attempts by address, including those of hosts that are not members."""

    @property
    def diverted_hosts(self) -> set[str]:
        """The members' hosts that an inspected host routes to a gateway or to another interface."""
        addresses = {address for found in self.inspections for address in found.facts.diverted}
        return {canonical(host) for member in self.members if member.address in addresses for host in member.hosts}

    def twins_of(self, host: str) -> set[str]:
        """Return the host of the only other member with the same MAC address in a neighbour table; empty if none."""
        pairs = (found.facts.sharing_mac for found in self.inspections if len(found.facts.sharing_mac) == 2)
        hosts_at = {member.address: canonical(member.hosts[0]) for member in self.members}
        shared = ({hosts_at[address] for address in pair if address in hosts_at} for pair in pairs)
        return next((hosts - {host} for hosts in shared if host in hosts), set())

    def has_all(self, host: str, macs: Iterable[str]) -> bool:
        """Whether the inspected host that has a server's IP address also has each of some MAC addresses."""
        numbers = {int(mac.replace(":", ""), 16) for mac in macs}
        hosts = (found.facts for found in self.inspections if found.facts.macs)
        return any(at.own and host in map(canonical, at.own.hosts) and numbers <= {*at.macs} for at in hosts)


def current(
    inspections: Iterable[Inspection], observations: Observations, reach: Reachability, end_ns: int
) -> Inspected | None:
    """Return the inspections that describe the listed cluster at `end_ns`; None if there are none."""
    members = () if observations.supplied_members is None else observations.supplied_members.members
    addresses = {member.address for member in members}
    found = [
        each
        for each in inspections
        if end_ns - each.place.time_ns <= _CURRENT_NS and each.facts != each.facts.lasting()
        if any(member.address in addresses for member in each.facts.members) or _has_lost_files(each)
    ]
    return Inspected(found, members, observations, reach.by_address()) if found else None


def _has_lost_files(inspection: Inspection) -> bool:
    """Whether a server may have no member list, because its directory is out of reach."""
    return inspection.facts.has_lost_directory and inspection.facts.own is not None


def assign(inspected: Inspected | None, analyses: Sequence[Analysis | EncryptedAnalysis]) -> bool:
    """Give the inspections to the cluster with the most listed members. Return False if they fit none."""
    for analysis in analyses:
        analysis.inspected = None
    if inspected is None:
        return True
    members = {*inspected.members, *(each.facts.own for each in inspected.inspections if each.facts.own)}
    matches = [sum(each.directory.find(member) is not None for member in members) for each in analyses]
    if any(matches):
        analyses[matches.index(max(matches))].inspected = inspected
    return any(matches)


class ListedAnalysis:
    """The counterpart of `Analysis` for a cluster without Raft traffic, such as that of a stopped server."""

    def __init__(self, inspected: Inspected) -> None:
        self.inspected = inspected

    def evidence(self, end_ns: int) -> Evidence:
        """Return the observations of this cluster up to the given time, in nanoseconds since the epoch."""
        directory = Directory()
        for name, member in listed_servers(self.inspected.members, Directory()):
            for host in hosts_of(member) if (port := port_number(member.address)) else ():
                directory.listens(name, str(Endpoint(host, port or 0)))
        where = topology((), directory)
        return Evidence(self.inspected.observations, where, Place(end_ns, 0), timing(C_RAFT), lambda *_: False)

    def facts(self, end_ns: int) -> ClusterFacts:
        """Return the facts at `end_ns`."""
        evidence = self.evidence(end_ns)
        period = min(found.first for found in self.inspected.inspections), evidence.end
        facts = ClusterFacts((), (), (), leader_unknown=(LeaderUnknown(*period, "one_place"),), end=evidence.end)
        return concluded(facts, evidence, [Leaderless(*period, begins=True)], self.inspected)
