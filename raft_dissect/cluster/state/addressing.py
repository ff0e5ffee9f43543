"""Running servers that cannot be reached at their address: address conflicts, changed addresses and closed ports.

A refused connection normally proves that a process is down, and a lost segment that a link is blocked. Neither holds if
another host has taken the address, if the server has moved, or if it has only stopped listening.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster import thresholds
from raft_dissect.cluster.state.moves import moves
from raft_dissect.util.addresses import split

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.hardware import Claim
    from raft_dissect.values import Place

_MIN_CHANGES = 2
"""Minimum number of MAC address changes that indicates a conflict. A single change may mean that the server moved."""
_SETTLED_NS = 60 * thresholds.TOGETHER_NS
"""Linux verifies a neighbour's address within this time, so a conflict that is quiet for longer is over."""


class Conflict(NamedTuple):
    """A period in which a server's IP address resolved to another host."""

    server: ServerName
    host: str
    changes: tuple[Claim, ...]
    """The packets that changed the MAC address."""
    macs: tuple[str, ...]
    """The MAC addresses, in order of first appearance."""
    begun: Place
    ended: Place | None


class AddressChange(NamedTuple):
    """A server whose MAC address is now associated with a different IP address."""

    lost: Unreached
    """The latest unanswered ARP requests for its old address."""
    host: str
    claim: Claim


class ClosedPort(NamedTuple):
    """A server that refuses all new connections while its established connections keep working."""

    server: ServerName
    first: Place
    last: Place


def conflicts(facts: ClusterFacts, evidence: Evidence) -> Iterator[Conflict]:
    """Yield the IP addresses whose MAC address changed and whose connections then failed.

    A change of MAC address without failed connections is harmless.
    """
    for name in _names(facts):
        for host in evidence.hosts(name):
            claims = evidence.claims(host)
            changes = _changes(claims)
            failures = [
                failure for failure in facts.unreached if changes and name in (failure.sender, failure.receiver)
            ]
            flapping = _changes([claim for claim in claims if claim.is_unsolicited])
            if len(flapping) >= _MIN_CHANGES and any(failure.last >= claims[0].place for failure in failures):
                begun: Place | None = min(changes[0].place, *(failure.place for failure in failures))
            else:
                begun = next((c.place for c in changes if _broke_connections(name, c.place, failures, evidence)), None)
            if begun is not None:
                macs, last = tuple(dict.fromkeys(claim.mac for claim in claims)), changes[-1].place
                yield Conflict(name, host, tuple(changes), macs, begun, _recovery(name, last, evidence))


def _names(facts: ClusterFacts) -> list[ServerName]:
    return list(dict.fromkeys([*(server.name for server in facts.servers), *(s.receiver for s in facts.unreached)]))


def _changes(claims: Sequence[Claim]) -> list[Claim]:
    return [claim for before, claim in pairwise(claims) if claim.mac != before.mac]


def _broke_connections(name: ServerName, change: Place, failures: Sequence[Unreached], evidence: Evidence) -> bool:
    """Whether a server worked until a MAC address change, and its connections failed right afterwards."""
    time_ns = change.time_ns
    is_sudden = any(0 <= failure.place.time_ns - time_ns <= thresholds.RETRY_NS for failure in failures)
    closed = (end for link in evidence.links(name) for end in link.connections.ended(time_ns))
    has_exited = any(0 <= time_ns - end.place.time_ns <= evidence.timing.following_ns for end in closed)
    was_working = evidence.raft_from(name).within(time_ns - evidence.timing.following_ns, time_ns) is not None
    return is_sudden and was_working and not has_exited


def _recovery(name: ServerName, last_change: Place, evidence: Evidence) -> Place | None:
    back = evidence.raft_from(name).sustained_from(last_change.time_ns, thresholds.BLOCKED_NS)
    return back if evidence.end.time_ns - last_change.time_ns > _SETTLED_NS else None


def address_changes(facts: ClusterFacts, evidence: Evidence) -> Iterator[AddressChange]:
    """Yield the IP address changes that are evident from MAC addresses but not yet from Raft traffic."""
    unresolved = {failure.receiver: failure for failure in facts.unreached if failure.kind == "unresolved"}
    for name in [name for name in unresolved if all(name != lost.receiver for _, lost in moves(facts))]:
        lost = unresolved[name]
        is_current = evidence.end.time_ns - lost.last.time_ns <= thresholds.RECENT_NS
        for old in evidence.claims(lost.address)[-1:] if is_current else ():
            hosts = [host for host in evidence.clients_at(old.mac) if host != lost.address]
            # With ipvlan or proxy ARP, all servers share one MAC address.
            listening = {split(address)[0] for server in facts.servers for address in server.addresses}
            for host in hosts if listening.isdisjoint(hosts) else ():
                claims = evidence.claims(host)
                if claims and claims[-1].is_unsolicited and claims[-1].place > old.place:
                    yield AddressChange(lost, host, claims[-1])
                    break


def closed_ports(facts: ClusterFacts, evidence: Evidence) -> Iterator[ClosedPort]:
    """Yield the servers that refuse connections at the end of the capture, and have not exited."""
    end_ns = evidence.end.time_ns
    for name in dict.fromkeys(failure.receiver for failure in facts.unreached if failure.kind == "refused"):
        refused, sending = evidence.at_port(name, "refused"), evidence.raft_from(name)
        last, last_sent = refused.last_until(end_ns), sending.last_until(end_ns)
        if last is None or last_sent is None or end_ns - last_sent.time_ns > evidence.timing.following_ns:
            continue
        accepted = evidence.at_port(name, "accepted").last_until(end_ns)
        first = refused.first_from(evidence.since_ns if accepted is None else accepted.time_ns)
        if first is None or last.time_ns - first.time_ns < thresholds.BLOCKED_NS:
            continue
        # The server's first and last messages in the capture may fall just inside the period of refusals.
        inside = first.time_ns + thresholds.TOGETHER_NS, last.time_ns - evidence.timing.following_ns
        if next(evidence.process(name).gaps(*inside), None) is None:
            yield ClosedPort(name, first, last)


def corrected(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts without the absences and link faults that a wrong address or a closed port explains."""
    followed = {name for name, _ in evidence.lifecycle}  # a traced process is one server, whatever its addresses
    facts = facts._replace(
        two_hosts=tuple(duplicate for duplicate in facts.two_hosts if duplicate.server not in followed)
    )
    if not facts.unreached:
        return facts
    for closed in closed_ports(facts, evidence):
        kept = (
            absence
            for absence in facts.absences
            if (absence.server, absence.kind) != (closed.server, "down")
            or not absence.overlaps(closed.first, closed.last)
        )
        facts = facts._replace(absences=tuple(kept))
    for conflict in conflicts(facts, evidence):
        facts = _misaddressed(facts, {conflict.server}, conflict.begun, conflict.ended or evidence.end, evidence)
    for change in list(address_changes(facts, evidence)):
        facts = _misaddressed(facts, {change.lost.receiver}, change.claim.place, evidence.end, evidence)
    for server, lost in list(moves(facts)):
        if not lost.elsewhere:  # otherwise the failed attempts were already ignored
            facts = _misaddressed(facts, {server.name, lost.receiver}, lost.place, evidence.end, evidence)
    return facts


def _misaddressed(
    facts: ClusterFacts, names: Collection[ServerName], first: Place, last: Place, evidence: Evidence
) -> ClusterFacts:
    """Downgrade the absences of misaddressed servers to `unresponsive`, and discard the faults that involve them.

    The absence of a peer is also discarded if only misaddressed servers observed it, unless the peer was down.
    """
    kept: list[Absence] = []
    for absence in facts.absences:
        if not absence.overlaps(first, last) or absence.evidence == "exited":
            kept.append(absence)
        elif absence.server in names:
            kept.append(absence._replace(kind="unresponsive", evidence="silence", unwatched=None))
        elif absence.kind == "down" or any(peer not in names for peer in _witnesses(absence.server, facts, evidence)):
            kept.append(absence)
    faults = (
        fault
        for fault in facts.link_faults
        if (fault.sender not in names and fault.receiver not in names) or fault.last < first or fault.place > last
    )
    return facts._replace(absences=tuple(kept), link_faults=tuple(faults))


def _witnesses(name: ServerName, facts: ClusterFacts, evidence: Evidence) -> set[ServerName]:
    senders = {failure.sender for failure in facts.unreached if failure.receiver == name}
    return senders | {link.sender for link in evidence.links(name) if link.receiver == name}
