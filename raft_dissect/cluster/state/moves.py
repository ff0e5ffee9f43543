"""Detect servers that have moved while the other members still try their old address."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import JUST_NOW_NS
from raft_dissect.util.addresses import is_place, split

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerFact, ServerName, Unreached

_NOT_THERE = ("refused", "unresolved", "unreachable")
"""Kinds of failure that prove that no server is at an address. All other kinds could be caused by a firewall."""


def moves(facts: ClusterFacts) -> Iterator[tuple[ServerFact, Unreached]]:
    """Yield each server that has moved, with the latest failed attempts at its old address."""
    found: dict[ServerName, tuple[ServerFact, Unreached]] = {}
    for lost in _sought(facts):
        server = next((server for server in facts.servers if _is_the_moved_server(facts, server, lost)), None)
        if server is not None and server.name not in found:
            found[server.name] = server, lost
            yield server, lost
    for lost in reversed(facts.unreached):
        for server in facts.servers if lost.kind in _NOT_THERE and lost.times > 1 else ():
            if server.name not in found and server.name != lost.sender and _campaigns_elsewhere(facts, server, lost):
                found[server.name] = server, lost
                yield server, lost


def possible_moves(facts: ClusterFacts) -> Iterator[Unreached]:
    """Yield the refused connections that may be meant for a running server on another host.

    Raft responds to a vote request at the candidate's configured address, wherever the request came from. This proves
    no move: the candidate may have two addresses, or the refused connections may be for another member.
    """
    for lost in (failure for failure in facts.unreached if failure.kind == "refused" and failure.times > 1):
        during = range(lost.place.time_ns - JUST_NOW_NS, lost.last.time_ns)
        senders = {path.sender for path in facts.paths if path.receiver == lost.sender}
        suspects = {
            server.name
            for server in facts.servers
            if server.name in senders
            and server.host not in (None, split(lost.address)[0])
            and (server.name == lost.receiver or not (facts.last_seen(lost.receiver) or _is_addressed(facts, server)))
        }
        if suspects and any(asked.candidate in suspects and asked.place.time_ns in during for asked in facts.elections):
            yield lost


def reachable_addresses(server: ServerFact) -> list[str]:
    """Return the addresses of a server that another host can connect to, oldest first."""
    return [address for address in server.addresses if is_place(address)]


def is_tried(address: str, lost: Unreached) -> bool:
    """Whether failed attempts were directed at a listening address. An ARP request names only the host."""
    return lost.address in (address, split(address)[0])


def _is_addressed(facts: ClusterFacts, server: ServerFact) -> bool:
    """Whether a member sends to a server or tries to, which shows that the cluster knows its address."""
    is_reached = any(path.receiver == server.name for path in facts.paths)
    return is_reached or any(failure.receiver == server.name for failure in facts.unreached)


def _sought(facts: ClusterFacts) -> Iterator[Unreached]:
    """Return the latest failure for each address that a leader cannot reach, or that a server is known to have left."""
    leaders = {leadership.leader for leadership in facts.leaders}
    there = ("rejected", "untaken")  # the server has not moved: it is behind a firewall, or hung
    seen = {failure.address for failure in facts.unreached if failure.kind in there}
    for failure in reversed(facts.unreached):
        if (failure.elsewhere or failure.sender in leaders) and failure.address not in seen and failure.times > 1:
            seen.add(failure.address)
            yield failure


def _campaigns_elsewhere(facts: ClusterFacts, server: ServerFact, lost: Unreached) -> bool:
    """Whether a server requests votes from a new host while its configured address is unreachable.

    Without handshakes, such a server looks like a new sender that appeared after the unreachable server fell silent,
    and that no server connects to.
    """
    if server.host in (None, split(lost.address)[0]) or server.first_seen is None or server.restarts:
        return False
    if facts.estimated:
        silent_since = facts.last_seen(lost.receiver)
        is_successor = silent_since is None or silent_since < server.first_seen
        leads = any(leadership.leader == server.name for leadership in facts.leaders)
        return not server.addresses and is_successor and not leads and server.first_seen <= lost.last
    during = range(lost.place.time_ns + JUST_NOW_NS, lost.last.time_ns)
    asks = (election.place.time_ns for election in facts.elections if election.candidate == server.name)
    is_its_address = any(is_tried(address, lost) for address in server.addresses[-1:])
    is_untried = lost.kind == "unresolved" and not _is_addressed(facts, server)
    return (is_its_address or (is_untried and facts.server(lost.receiver) is None)) and any(
        time_ns in during for time_ns in asks
    )


def _is_the_moved_server(facts: ClusterFacts, server: ServerFact, lost: Unreached) -> bool:
    """Whether a sender is the unreachable server: it requests votes, and no leader replicates to it."""
    addresses = reachable_addresses(server)
    if server.first_seen is None or server.first_seen > lost.last or addresses in ([], [lost.address]):
        return False
    if server.name == lost.receiver:
        is_duplicate = any(duplicate.server == server.name for duplicate in facts.two_hosts)
        return lost.elsewhere and addresses[-1] != lost.address and not is_duplicate
    if not any(election.candidate == server.name for election in facts.elections):
        return False
    is_served = any(pair.follower == server.name for pair in facts.replication)
    is_sought = any(failure.receiver == server.name for failure in facts.unreached)
    is_leader = any(leadership.leader == server.name for leadership in facts.leaders)
    silent_since = facts.last_seen(lost.receiver)
    is_stranger = isinstance(lost.receiver, str) and all(path.receiver != server.name for path in facts.paths)
    is_successor = silent_since is None or (is_stranger and silent_since < server.first_seen)
    return is_successor and not (is_served or is_sought or is_leader)
