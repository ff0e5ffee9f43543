"""Finds the clusters in a capture that contains no readable Raft messages."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.inspected import ListedAnalysis, assign
from raft_dissect.cluster.network.reach import Reachability
from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.thresholds import JUST_NOW_NS, LOSSY_STALL_NS, MIN_REFUSALS
from raft_dissect.observed.life_signs import LifeSigns
from raft_dissect.util.addresses import split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint, HostNotice, ProcessEvent, TransportEvent

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.encrypted.analysis import EncryptedAnalysis
    from raft_dissect.cluster.facts import Backlog, Unreached
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.observed.observations import Observations
    from raft_dissect.tls.estimates.traffic import EncryptedTraffic
    from raft_dissect.values.batches import MessageBatch

    Unreadable = EncryptedAnalysis | ListedAnalysis

_WELL_KNOWN = 1024
"""Ports below this belong to other services, unless the user supplies them."""
_MAX_PORTS = 3
"""A host that tries more ports than this is treated as a port scanner."""
_MAX_HOSTS = 64
"""More hosts than this are the clients of one service, or the targets of a scan, and not the members of a cluster."""
_REJECTION_WEIGHT = 3
"""An ICMP rejection counts as this many connection attempts, because it makes the sender back off."""
_MANY_ATTEMPTS = 8
"""Minimum number of connection attempts to a single host. Fewer attempts could come from any client."""


class EncryptedClusters:
    """Collects failed connection attempts that belong to no cluster yet, and groups hosts into clusters on demand."""

    def __init__(self) -> None:
        self.reach = Reachability()
        self.changes = 0
        """The number of failed connection attempts."""
        self._known: list[EncryptedAnalysis] = []
        self._from_list: ListedAnalysis | None = None

    def feed(self, batch: MessageBatch) -> None:
        """Record the transport, ARP, ICMP and process events of a batch."""
        for _, event in batch.others:
            if isinstance(event, TransportEvent):
                self.reach.event(event)
            elif isinstance(event, HostNotice):
                self.reach.notice(event)
            elif isinstance(event, ProcessEvent):
                self.reach.process(event)
            else:
                continue
            self.changes += 1

    def present(
        self, observations: Observations, traffic: EncryptedTraffic | None, inspected: Inspected | None, end_ns: int
    ) -> Sequence[Unreadable]:
        """Return the clusters at `end_ns`. A host that names its cluster makes guesses from failures unnecessary."""
        found = self._in_packets(observations, traffic, end_ns)
        if inspected is not None:
            found = [each for each in found if each.is_confirmed or self._involves_peer(each, inspected)]
        if assign(inspected, found) or inspected is None:
            return found
        self._from_list = self._from_list or ListedAnalysis(inspected)
        self._from_list.inspected = inspected
        return [*(analysis for analysis in found if analysis.is_confirmed), self._from_list]

    def _involves_peer(self, guess: EncryptedAnalysis, inspected: Inspected) -> bool:
        """Whether a guess may rest on more than other programs: it has a listed peer, or the server's own attempts."""
        own = {found.facts.own.address for found in inspected.inspections if found.facts.own}
        peers = {host for member in inspected.members if member.address not in own for host in hosts_of(member)}
        is_traced = any(lost.traced and lost.sender in guess.hosts for lost in inspected.unreached)
        return is_traced or not inspected.members or not peers.isdisjoint(guess.first_hosts)

    def _in_packets(
        self, observations: Observations, traffic: EncryptedTraffic | None, end_ns: int
    ) -> list[EncryptedAnalysis]:
        """A cluster keeps its object identity when it gains hosts or is confirmed."""
        groups = [] if traffic is None else traffic.groups()
        found = [
            (
                {host for link in links for host in (link.sender, link.receiver.host)},
                {link.receiver.port for link in links},
            )
            for links in groups
        ]
        transfers = _transfers(observations, traffic, end_ns)
        found = found or [({str(backlog.leader), str(backlog.follower)}, {port}) for port, backlog in transfers[:1]]
        is_confirmed = bool(found)
        found = (
            found
            or self._suspected(observations, traffic, end_ns)
            or self._listed(observations)
            or _without_leader(observations)
            or self._searching(observations)
            or _exited(observations)
        )
        if not found:
            return self._known
        from raft_dissect.cluster.encrypted.analysis import (
            EncryptedAnalysis,  # imported lazily: start-up time
        )

        known, self._known = self._known, []
        for hosts, ports in found:
            same = (
                old
                for old in known
                if old.hosts & hosts and (old.ports & ports or not old.ports) and old not in self._known
            )
            analysis = next(same, None) or EncryptedAnalysis(self, observations)
            analysis.update(hosts, ports, traffic, transfers, is_confirmed=is_confirmed)
            self._known.append(analysis)
        return self._known

    def _suspected(
        self, observations: Observations, traffic: EncryptedTraffic | None, end_ns: int
    ) -> list[tuple[set[str], set[int]]]:
        """Return groups of hosts that repeatedly fail to connect to each other on one port.

        Cluster members behave this way when their peers are down.
        """
        attempts: dict[int, dict[tuple[str, str], int]] = {}
        for client, address, times in (*self._failures(observations, traffic), *_stalls(observations, end_ns)):
            host, number = split(address)
            pairs = attempts.setdefault(int(number), {})
            pairs[client, host] = pairs.get((client, host), 0) + times
        ports_tried = Counter(client for pairs in attempts.values() for client in {pair[0] for pair in pairs})
        scanners = {client for client, ports in ports_tried.items() if ports > _MAX_PORTS}
        found, askers = [], self._askers()
        for port, pairs in attempts.items():
            counts = {
                (client, host): times
                for (client, host), times in pairs.items()
                if client not in scanners and client != host and _may_be_member(host, port, observations)
            }
            hosts = {host for pair, times in counts.items() if times >= MIN_REFUSALS for host in pair}
            # A member tries its peers in turn, so a vanished one delays each attempt to reach the others.
            is_repeated = len(hosts) > 2 or (
                hosts and (sum(counts.values()) >= _MANY_ATTEMPTS or any(pair[0] in askers for pair in counts))
            )
            if is_repeated and len(hosts) <= _MAX_HOSTS:
                found.append((hosts, {port}))
        return found

    def _listed(self, observations: Observations) -> list[tuple[set[str], set[int]]]:
        """Return the members on the user's list that failed to reach each other, even if only ARP shows that."""
        ports = _listed_ports(observations)
        hosts: set[str] = set()
        for attempt in self.reach.by_address() if ports else ():
            ends = {str(attempt.sender), split(attempt.address)[0]}
            if len(ends & ports.keys()) == 2 and attempt.times > (MIN_REFUSALS if attempt.ended else 1):
                hosts |= ends
        used = {int(ports[host]) for host in hosts if ports[host].isdecimal()}
        return [(hosts, used)] if used else []

    def _searching(self, observations: Observations) -> list[tuple[set[str], set[int]]]:
        """Return the hosts that keep reconnecting to the same port of each other, while they fail to find a neighbour.

        Members search for a leader in this way after the hosts of the voters have vanished.
        """
        askers = self._askers()
        hosts: dict[int, set[str]] = {}
        for client, address, route in observations.all_routes() if len(askers) > 1 else ():
            host, port = split(address)
            is_peer = askers >= {client, host} and _is_mutual(client, address, observations)
            is_peer = is_peer and _may_be_member(host, int(port), observations)
            if is_peer and sum(len(timeline.intervals()) for timeline in route.timelines("greeted")) >= MIN_REFUSALS:
                hosts.setdefault(int(port), set()).update((client, host))
        return [(own, {port}) for port, own in hosts.items() if 1 < len(own) <= _MAX_HOSTS]

    def _askers(self) -> set[str]:
        """Return the hosts that keep failing to find a neighbour."""
        unresolved = (lost for lost in self.reach.by_address() if lost.kind == "unresolved")
        return {str(lost.sender) for lost in unresolved if lost.times > MIN_REFUSALS}

    def _failures(self, observations: Observations, traffic: EncryptedTraffic | None) -> list[tuple[str, str, int]]:
        """Return the client, address and count for connection attempts that no process answered."""
        found = [
            (
                str(attempt.sender),
                attempt.address,
                attempt.times * (_REJECTION_WEIGHT if attempt.kind == "rejected" else 1),
            )
            for attempt in self.reach.by_address()
            if attempt.kind not in ("unresolved", "too_big")
            and (not _may_be_to_client(attempt) or attempt.address in observations.routes)
            and (attempt.ended is None or _is_mutual(str(attempt.sender), attempt.address, observations))
            and attempt.last.time_ns - attempt.place.time_ns >= SECOND_NS
        ]
        # Between peers, one connection attempt that was rejected or is still unanswered is enough.
        blocked = (lost for lost in self.reach.by_address() if _is_blocked(lost))
        routes = ((str(lost.sender), lost.address) for lost in blocked)
        found += [(*route, _MANY_ATTEMPTS) for route in routes if _is_mutual(*route, observations)]
        found += _mutual_aborts(observations)
        for link in () if traffic is None else traffic.links.values():
            # A sole leader whose only replica hangs sends heartbeats that only TCP acknowledges.
            is_lasting = any(run.last.time_ns - run.first.time_ns >= LOSSY_STALL_NS for run in link.leading())
            is_visible = link.receiver.host in observations.hosts and observations.hosts[link.receiver.host].last_ns
            is_peer = is_lasting and is_visible and _is_mutual(link.sender, str(link.receiver), observations)
            found.append((link.sender, str(link.receiver), _MANY_ATTEMPTS if is_peer else MIN_REFUSALS))
        return [failure for failure in found if failure[2]]

    def forget(self, before_ns: int) -> None:
        """Drop the attempts that ended before the given time, in nanoseconds since the epoch."""
        self.reach.forget(before_ns)


def _listed_ports(observations: Observations) -> dict[str, str]:
    """Return the port at each host of the user's member list."""
    members = () if observations.supplied_members is None else observations.supplied_members.members
    return {host: split(member.address)[1] for member in members for host in hosts_of(member)}


def _may_be_member(host: str, port: int, observations: Observations) -> bool:
    return (
        port >= _WELL_KNOWN or port in observations.supplied_ports or _listed_ports(observations).get(host) == str(port)
    )


def _transfers(observations: Observations, traffic: EncryptedTraffic | None, end_ns: int) -> list[tuple[int, Backlog]]:
    if traffic is None:
        return []
    from raft_dissect.cluster.encrypted.backlogs import transfers  # imported lazily: start-up time

    return list(transfers(traffic, observations, end_ns))


def _without_leader(observations: Observations) -> list[tuple[set[str], set[int]]]:
    """Return the servers that tell their clients that they know no leader, grouped by port."""
    hosts: dict[int, set[str]] = {}
    for _, address, route in observations.all_routes() if observations.sees_tls_hellos else ():
        if route.timelines("leaderless"):
            host, port = split(address)
            hosts.setdefault(int(port), set()).add(host)
    return [(own, {port}) for port, own in hosts.items()]


def _exited(observations: Observations) -> list[tuple[set[str], set[int]]]:
    """Return the traced server if it has exited. The only voter of a cluster sends no Raft traffic."""
    hosts = {event.hosts[0] for event in observations.lifecycle if event.kind == "exited" and event.hosts}
    if len(hosts) != 1:
        return []
    return [(hosts, {int(split(address)[1]) for address in observations.routes if split(address)[0] in hosts})]


def _stalls(observations: Observations, end_ns: int) -> Iterator[tuple[str, str, int]]:
    """Yield the TLS handshakes that got no response, without those that may yet get one. Between peers, few suffice."""
    for client, address, route in observations.all_routes() if observations.sees_tls_hellos else ():
        if times := len(LifeSigns(route.timelines("stalled"), end_ns).starts(0, end_ns - JUST_NOW_NS)):
            is_peer = times >= MIN_REFUSALS and _is_mutual(client, address, observations)
            yield client, address, _MANY_ATTEMPTS if is_peer else times


def _mutual_aborts(observations: Observations) -> Iterator[tuple[str, str, int]]:
    """Yield the aborted TLS handshakes between peers."""
    for client, address, route in observations.all_routes() if observations.sees_tls_hellos else ():
        if route.aborts and _is_mutual(client, address, observations):
            yield client, address, len(route.aborts)


def _may_be_to_client(attempt: Unreached) -> bool:
    """Whether a failure also happens to a server's packets for a client's port, as a router's ICMP errors do."""
    return attempt.kind in ("unacknowledged", "rejected") or attempt.by is not None


def _is_blocked(attempt: Unreached) -> bool:
    return attempt.kind == "rejected" or (attempt.kind == "unanswered" and attempt.times > 1 and not attempt.ended)


def _is_mutual(client: str, address: str, observations: Observations) -> bool:
    """Whether the host of an address also connects to the same port of its client, as only peers do."""
    host, port = split(address)
    return port.isdecimal() and host in observations.routes.get(str(Endpoint(client, int(port))), ())
