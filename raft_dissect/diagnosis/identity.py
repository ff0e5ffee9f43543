"""Findings about server identity: two hosts with the same id, and servers whose address has changed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.addresses import with_unroutable_address
from raft_dissect.cluster.state.health import follows
from raft_dissect.cluster.state.moves import is_tried, reachable_addresses
from raft_dissect.diagnosis.addresses import with_lost_leader
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import SAFE_REJOIN, server
from raft_dissect.util.addresses import is_literal, is_loopback, split
from raft_dissect.util.references import reference

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, Rebinding, ServerFact, ServerName, Unreached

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
    proven = (move for move in facts.rebindings if move.is_proven)
    by_strength = sorted(proven, key=lambda move: _strength(facts, move))
    for move, lost in {move.server: (move, move.lost) for move in by_strength if move.lost}.values():
        if move.basis != "raft":
            yield with_lost_leader(facts, _has_new_address(move, lost))
        elif found := facts.server(move.successor or move.server):
            yield with_lost_leader(facts, _sends_from_elsewhere(facts, found, lost))


def _strength(facts: ClusterFacts, move: Rebinding) -> int:
    """A handshake identifies the server, and a MAC address its host. Vote requests alone are the weakest evidence."""
    if move.basis != "raft":
        return 1
    known = facts.server(move.server)
    return 2 if known and known.known_by != "inferred" and move.successor == move.server else 0


def _sends_from_elsewhere(facts: ClusterFacts, found: ServerFact, lost: Unreached) -> Finding:
    latest = facts.newest_leader
    names = (lost.receiver, found.name) if facts.estimated else (found.name, lost.receiver)
    # A DNS name does not show where the server is now.
    others = (each for each in reversed(reachable_addresses(found)) if is_literal(split(each)[0]))
    address = next((each for each in others if not is_tried(each, lost)), str(found.host))
    outcome = "connections are refused" if lost.kind == "refused" else "nothing responds"
    leads = latest is not None and latest.leader == lost.sender
    caller = f"{'leader' if leads else 'server'} {reference(lost.sender)}"
    if lost.sender == found.name:
        caller = "its own host"
    stale = f"at {address}, but {caller} still connects to {lost.address}, where {outcome}"
    description = (
        Description(f"{server(names[0])} is now {stale}")
        if found.name == lost.receiver
        else Description(f"{server(names[0])} seems to have moved", f"it is {stale}")
    )
    last = max((failure.last for failure in facts.unreached if failure.address == lost.address), default=lost.last)
    is_tried_lately = (facts.end or last).time_ns - last.time_ns < facts.timing.reconnect_ns
    ended = None if leads or is_tried_lately else last
    # The caller may have stopped trying without ever reaching the server.
    is_back = latest is not None and (latest.leader == found.name or follows(facts, found.name, latest))
    return Finding.of(
        "problem" if leads else "warning",
        "server_moved",
        description.followed_by("It gets no entries until the configuration has its address." if leads else ""),
        _restore_address(names[0]) if facts.estimated else _how_to_find(facts, found, lost.sender, address),
        tuple(dict.fromkeys((*names, lost.sender))),
        (lost.place,),
        ended,
    )._replace(may_continue=ended is not None and not is_back)


def _has_new_address(move: Rebinding, lost: Unreached) -> Finding:
    mac = f", with the same MAC address ({move.macs[0]})" if move.macs else ""
    return Finding.of(
        "problem",
        "server_moved",
        Description(
            f"{server(move.server)} is now at {move.new_host}{mac}, but its peers still connect to {lost.address}, "
            "where nothing responds"
        ),
        _restore_address(move.server),
        (move.server,),
        (lost.place, *move.claims),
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
