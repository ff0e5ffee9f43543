"""Who is who: two hosts that run as one server, and servers that moved while others look for them where they were."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

from raft_dissect.cluster.servers.addresses import own_alone
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.words import capital, server
from raft_dissect.util.addresses import is_loopback, is_place

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerFact, ServerName, Unreached

_FEW = 2


def two_hosts(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that run on two hosts at once."""
    for one in facts.two_hosts:
        first, second = one.hosts
        yield Finding(
            "problem",
            "two_hosts",
            f"Two hosts run as {server(one.server)}: {first}, and {second} as well.",
            f"Stop the copy, which is probably the one on {second}. To add a server, let it join with empty data.",
            (one.server,),
            (one.place,),
        )


def moved(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that are at another address than where others look for them."""
    latest = max(facts.leaders, key=attrgetter("term"), default=None)
    for lost in _sought(facts):
        found = next((one for one in facts.servers if _is_it(facts, one, lost)), None)
        if found is None:
            continue
        name = server(found.name)
        address = next(each for each in reversed(_places(found)) if each != lost.address)
        seems = "is now" if found.name == lost.receiver else "seems to have moved: it is"
        leads = latest is not None and latest.leader == lost.sender
        seeker = f"{'leader' if leads else 'server'} {lost.sender}"
        served = " It gets no entries until the configuration has its address." if leads else ""
        yield Finding(
            "problem" if leads else "warning",
            "server_moved",
            f"{capital(name)} {seems} at {address}, but {seeker} still looks for it at {lost.address}, where nobody "
            f"answers.{served}",
            _how_to_find(facts, found, lost.sender, address),
            tuple(dict.fromkeys((found.name, lost.receiver, lost.sender))),
            (lost.place,),
        )


def _how_to_find(facts: ClusterFacts, one: ServerFact, seeker: ServerName, address: str) -> str:
    """What to do so that a server is looked for where it is: each looks where its own configuration says."""
    members = {each.id: each.address for each in facts.configuration.servers} if facts.configuration else {}
    if members.get(one.id or 0) != address:
        return f"Give the cluster the new address of {server(one.name)}, or the old address back to the server."
    if seeker in members:
        return f"{capital(server(seeker))} lacks the configuration with the new address: look why it is not up to date."
    return f"{capital(server(seeker))} is no member any more, and was not told: stop it."


def own_addresses(facts: ClusterFacts) -> Iterator[Finding]:
    """Servers that others look for on their own machines, though they are on several."""
    hosts = dict.fromkeys(one.host for one in facts.servers if one.host is not None and not is_loopback(one.host))
    if facts.configuration is None or len(hosts) < _FEW:
        return
    for one in own_alone(facts.configuration.servers):
        yield Finding(
            "warning",
            "own_address",
            f"{capital(server(one.id))} has the address {one.address} in the configuration, where each server finds "
            f"only its own machine; they run on {len(hosts)}.",
            f"Remove {server(one.id)}, and let it join again with an address that the others can reach.",
            (one.id,),
            (facts.configuration.place,),
        )


def _sought(facts: ClusterFacts) -> Iterator[Unreached]:
    """The first sign for each address where a leader looks in vain, or somebody else for a server that has left it."""
    leaders = {one.leader for one in facts.leaders}
    there = ("rejected", "untaken")  # it has no other address, but a firewall, or it hangs
    seen = {one.address for one in facts.unreached if one.kind in there}
    for one in facts.unreached:
        if (one.elsewhere or one.sender in leaders) and one.address not in seen and one.times >= _FEW:
            seen.add(one.address)
            yield one


def _places(one: ServerFact) -> list[str]:
    return [address for address in one.addresses if is_place(address)]


def _is_it(facts: ClusterFacts, one: ServerFact, lost: Unreached) -> bool:
    """Whether a server is the one that is looked for elsewhere: it speaks, and the leader sends it no entries."""
    places = _places(one)
    if one.first_seen is None or one.first_seen > lost.last or places == [lost.address]:
        return False
    if one.name == lost.receiver:
        is_double = any(double.server == one.name for double in facts.two_hosts)
        return len(places) > 1 and places[-1] != lost.address and not is_double
    receiver = facts.server(lost.receiver)
    never_seen = receiver is None or receiver.first_seen is None
    served = any(pair.follower == one.name for pair in facts.replication)
    asks = any(election.candidate == one.name for election in facts.elections)
    return never_seen and asks and not served and one.name != lost.sender
