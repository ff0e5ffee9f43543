"""Detect servers that have moved while the other members still try their old address.

A moved server gets no heartbeats, so it keeps requesting votes from its new address. The leader still tries the
configured address, and the responses to the requests go to the address that the server advertises.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.thresholds import BLOCKED_NS, JUST_NOW_NS, RETRY_NS
from raft_dissect.util.addresses import is_literal, is_place, split

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerFact, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place

_VACANT = ("unresolved", "unreachable")
_NOT_THERE = ("refused", *_VACANT)
"""Kinds of failure that prove that no server is at an address. All other kinds could be caused by a firewall."""
_THERE = ("rejected", "untaken")
"""Kinds of failure that show a firewall or a hung process at an address."""


class Move(NamedTuple):
    """Failed attempts that are probably meant for a server that runs elsewhere."""

    server: ServerName
    lost: Unreached
    is_proven: bool


def moves(facts: ClusterFacts, evidence: Evidence) -> Iterator[Move]:
    """Yield the latest proof for each server that has moved, and all refusals that may be due to a move."""
    leaders = {leadership.leader for leadership in facts.leaders}
    repeated = [lost for lost in reversed([*_with_earlier_timeouts(facts.unreached)]) if lost.times > 1]
    repeated.sort(key=lambda lost: (lost.sender == lost.receiver, not (lost.elsewhere or lost.sender in leaders)))
    for server in facts.servers:
        for lost in (lost for lost in repeated if _may_be_meant(server, lost, leaders, facts, evidence)):
            is_proven = _is_proof(server, lost, leaders, facts) and not _may_be_rejection(server, lost, facts, evidence)
            if is_proven and (lost.elsewhere or _runs_meanwhile(server, lost, facts, evidence)):
                yield Move(server.name, lost, is_proven=True)
                break
            has_asked = evidence.raft_from(server.name, lost.sender).first_from(0) is not None
            if lost.kind == "refused" and has_asked and _campaigns(server, lost, -JUST_NOW_NS, facts, evidence):
                yield Move(server.name, lost, is_proven=False)


def _may_be_meant(
    server: ServerFact, lost: Unreached, leaders: Container[ServerName], facts: ClusterFacts, evidence: Evidence
) -> bool:
    """Whether failed attempts may be meant for a server that sends from another address."""
    if server.host in evidence.directory.shared:
        return False
    if lost.receiver == server.name:
        # In TLS, both addresses have one name only if the server has worked with both.
        return lost.elsewhere or (_is_elsewhere(server, lost) and not facts.estimated)
    if server.name in leaders:
        return False
    return _is_listed_at(server, lost, evidence) or _may_succeed(server, lost, lost.sender in leaders, facts, evidence)


def _is_listed_at(server: ServerFact, lost: Unreached, evidence: Evidence) -> bool:
    """Whether a member list gives a vacant address for the server's id."""
    return lost.kind in _VACANT and server.name in _listed_ids(lost.receiver, evidence)


def _listed_ids(host: ServerName, evidence: Evidence) -> set[int]:
    """Return the ids that the latest member list has at a host."""
    members = (member for listed in evidence.member_lists[-1:] for member in listed.members)
    return {member.id for member in members if member.id is not None and host in hosts_of(member)}


def _is_proof(server: ServerFact, lost: Unreached, leaders: Container[ServerName], facts: ClusterFacts) -> bool:
    """Whether nothing but a move explains such attempts, provided that the server was running."""
    if lost.receiver != server.name:
        # A member that is down refuses too, and the candidate may just have a second address.
        occupied = (failure.address for failure in facts.unreached if failure.kind in _THERE)
        # Packets would show a takeover by its MAC addresses. Two faults explain a candidate of unknown origin as well.
        is_linked = facts.last_seen(lost.receiver) or server.known_by == "handshake" or not facts.sees_tcp
        return lost.kind in _VACANT or bool(lost.sender in leaders and lost.address not in occupied and is_linked)
    if lost.elsewhere:
        return all(duplicate.server != server.name for duplicate in facts.two_hosts)
    return lost.kind in _NOT_THERE and _may_advertise(server, lost) and not server.restarts


def _may_be_rejection(server: ServerFact, lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a firewall may have caused EHOSTUNREACH, while the server merely sends from a second address.

    System calls do not show the ICMP error. But if the caller has a second address, its peers probably have one too.
    """
    if lost.kind != "unreachable" or lost.elsewhere:
        return False
    if evidence.sees_tcp:
        return any((failure.kind, failure.address) == ("rejected", lost.address) for failure in facts.unreached)
    return lost.sender != server.name and evidence.directory.is_multihomed(lost.sender)


def _with_earlier_timeouts(failures: Iterable[Unreached]) -> Iterator[Unreached]:
    """Count the timeouts before an address proves unreachable. They last until its neighbour entry has expired."""
    timeouts: dict[tuple[ServerName, str], Unreached] = {}
    for lost in failures:
        if lost.kind == "unanswered" and lost.ended is None:
            timeouts[lost.sender, lost.address] = lost
        before = timeouts.get((lost.sender, lost.address)) if lost.kind == "unreachable" else None
        if before is None or lost.place.time_ns - before.last.time_ns > RETRY_NS:
            yield lost
        else:
            yield lost._replace(place=before.place, times=before.times + lost.times)


def reachable_addresses(server: ServerFact) -> list[str]:
    """Return the addresses of a server that another host can connect to, oldest first."""
    return [address for address in server.addresses if is_place(address)]


def is_tried(address: str, lost: Unreached) -> bool:
    """Whether failed attempts were directed at a listening address. An ARP request names only the host."""
    return lost.address in (address, split(address)[0])


def _may_advertise(server: ServerFact, lost: Unreached) -> bool:
    """Whether a server still advertises the address that its peers try. They resolve a DNS name to that address."""
    address = server.addresses[-1]
    return is_tried(address, lost) or not (is_place(address) and is_literal(split(address)[0]))


def _is_elsewhere(server: ServerFact, lost: Unreached) -> bool:
    return bool(server.addresses) and server.host not in (None, split(lost.address)[0])


def _may_succeed(server: ServerFact, lost: Unreached, by_leader: bool, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a sender may be the unreachable server under another name: it appeared after that one fell silent."""
    name, first, silent_since = server.name, server.first_seen, facts.last_seen(lost.receiver)
    if name in (lost.sender, lost.receiver) or first is None or first > lost.last:
        return False
    if evidence.raft_from(name, lost.receiver).first_from(0) or _is_in_use(lost, first, evidence):
        return False  # a server does not send to itself, and a vacant address is silent
    if any(failure.receiver == name for failure in facts.unreached):
        return False  # the peers know its address
    if silent_since is not None:
        return isinstance(lost.receiver, str) and silent_since < first and evidence.is_stray(name)
    ids = {lost.receiver} if isinstance(lost.receiver, int) else _listed_ids(lost.receiver, evidence)
    is_other_id = server.id is not None and bool(ids) and server.id not in ids
    if is_other_id or not evidence.raft_from(name, lost.sender).first_from(0):
        return False  # without its requests to the caller, the capture would not show the responses either
    if by_leader and server.id is not None:  # it gets responses if it advertises its new address, but no entries
        is_served = any(pair.follower == name for pair in facts.replication)
        return not is_served
    return evidence.is_stray(name)


def _is_in_use(lost: Unreached, appeared: Place, evidence: Evidence) -> bool:
    """Whether a silent address was active during the attempts, or after its supposed successor had `appeared`."""
    host = split(lost.address)[0]
    # The open sockets of a removed IPv6 address keep sending.
    active = evidence.opened_to(host, "accepted") if ":" in host else evidence.packets_from(host)
    since_ns = min(lost.place, appeared).time_ns + JUST_NOW_NS
    is_claimed = lost.kind not in _VACANT and since_ns <= evidence.confirmed_ns(host) <= lost.last.time_ns + RETRY_NS
    return lost.kind != "refused" and (is_claimed or active.within(since_ns, lost.last.time_ns) is not None)


def _runs_meanwhile(server: ServerFact, lost: Unreached, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a candidate was running during the failed attempts. It connects long before its next vote request."""
    if _campaigns(server, lost, JUST_NOW_NS, facts, evidence):
        return True
    if server.host is None or not any(asked.candidate == server.name for asked in facts.elections[-1:]):
        return False
    held = evidence.opened_from(server.host, "held").sustained_from(lost.place.time_ns + JUST_NOW_NS, BLOCKED_NS)
    return held is not None and held.time_ns + BLOCKED_NS <= lost.last.time_ns


def _campaigns(server: ServerFact, lost: Unreached, delay_ns: int, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a server requested votes during the failed attempts, at least `delay_ns` after the first one.

    TLS hides the message types, but a server that gets no requests has nothing else to send.
    """
    if facts.estimated:
        sent = evidence.raft_from(server.name) | evidence.requests_from(server.name)
        return sent.within(lost.place.time_ns + delay_ns, lost.last.time_ns) is not None
    during = range(lost.place.time_ns + delay_ns, lost.last.time_ns)
    return any(asked.candidate == server.name and asked.place.time_ns in during for asked in facts.elections)
