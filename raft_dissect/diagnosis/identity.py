"""Findings about server identity: two hosts with the same id, and servers whose address has changed."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.addresses import with_unroutable_address
from raft_dissect.cluster.state.addressing import address_changes
from raft_dissect.cluster.state.moves import is_tried, moves, reachable_addresses
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import SAFE_REJOIN, server
from raft_dissect.util.addresses import is_loopback
from raft_dissect.util.references import reference

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerFact, ServerName
    from raft_dissect.cluster.network.evidence import Evidence

_MIN_HOSTS = 2


def two_hosts(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers that run on two hosts at once."""
    for duplicate in facts.two_hosts:
        first, second = duplicate.hosts
        yield Finding.of(
            "problem",
            "two_hosts",
            Description(f"two hosts run as {server(duplicate.server)}", f"{first} and {second}"),
            Advice(
                f"stop the copy, probably the one on {second}, and keep its data",
                "It may hold writes that the original lacks (`raft-dissect explain membership`).",
            ),
            (duplicate.server,),
            (duplicate.place,),
        )


def moved(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers that have moved while other members still try their old address."""
    latest = max(facts.leaders, key=attrgetter("term"), default=None)
    for found, lost in moves(facts):
        names = (lost.receiver, found.name) if facts.estimated else (found.name, lost.receiver)
        others = (each for each in reversed(reachable_addresses(found)) if not is_tried(each, lost))
        address = next(others, str(found.host))
        is_certain = found.name == lost.receiver
        outcome = "connections are refused" if lost.kind == "refused" else "nothing responds"
        leads = latest is not None and latest.leader == lost.sender
        caller = f"{'leader' if leads else 'server'} {reference(lost.sender)}"
        stale = f"at {address}, but {caller} still connects to {lost.address}, where {outcome}"
        description = (
            Description(f"{server(names[0])} is now {stale}")
            if is_certain
            else Description(f"{server(names[0])} seems to have moved", f"it is {stale}")
        )
        served = "It gets no entries until the configuration has its address." if leads else ""
        yield Finding.of(
            "problem" if leads else "warning",
            "server_moved",
            description.followed_by(served),
            _restore_address(names[0]) if facts.estimated else _how_to_find(facts, found, lost.sender, address),
            tuple(dict.fromkeys((*names, lost.sender))),
            (lost.place,),
            ended=None
            if leads or (facts.end or lost.last).time_ns - lost.last.time_ns < facts.timing.reconnect_ns
            else lost.last,
        )


def readdressed(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the unreachable servers whose MAC address now has another IP address that connects to the cluster."""
    for change in (change for change in address_changes(facts, evidence) if change.is_proven):
        name, old = change.lost.receiver, change.lost.address
        yield Finding.of(
            "problem",
            "server_moved",
            Description(
                f"{server(name)} is now at {change.host}, with the same MAC address ({change.claim.mac}), but its "
                f"peers still connect to {old}, where nothing responds"
            ),
            _restore_address(name),
            (name,),
            (change.lost.place, change.claim.place),
        )


def _how_to_find(facts: ClusterFacts, moved: ServerFact, caller: ServerName, address: str) -> Advice:
    """Return the advice for a moved server. Each member uses the address in its own configuration."""
    members = {each.id: each.address for each in facts.configuration.servers} if facts.configuration else {}
    if members.get(moved.id or 0) != address:
        return _restore_address(moved.name)
    if caller in members:
        return Advice(f"check why {server(caller)} has not received the configuration with the new address")
    return Advice(f"stop {server(caller)}", "It was removed from the cluster, and still uses an old configuration.")


def _restore_address(name: ServerName) -> Advice:
    return Advice(f"restore the old address of {server(name)}", f"If you cannot, {SAFE_REJOIN}.")


def own_addresses(facts: ClusterFacts) -> Iterator[Finding]:
    """Report servers that advertise a loopback address, although the cluster spans several hosts."""
    hosts = dict.fromkeys(
        known.host for known in facts.servers if known.host is not None and not is_loopback(known.host)
    )
    if facts.configuration is None or len(hosts) < _MIN_HOSTS:
        return
    for member in with_unroutable_address(facts.configuration.servers):
        yield Finding.of(
            "warning",
            "own_address",
            Description(
                f"{server(member.id)} has the address {member.address} in the configuration",
                context=f"The servers run on {len(hosts)} hosts, and each resolves that address to itself.",
            ),
            Advice(
                f"check the address that {server(member.id)} was started with",
                f"To give it one that the others can reach, {SAFE_REJOIN}.",
            ),
            (member.id,),
            (facts.configuration.place,),
        )
