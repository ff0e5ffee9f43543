"""Match the member lists from `Cluster` responses and `--members` to the servers of the capture.

A listed member without traffic is still a member, and an unlisted server does not invalidate a list. Whatever cannot be
matched is returned as a `ListMismatch`.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import ListMismatch, Roster, ServerFact
from raft_dissect.cluster.facts.hosts import ListedServer
from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.state.health import follows
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.cluster.state.quorum import has_unmatched_names
from raft_dissect.util.addresses import is_literal, split
from raft_dissect.values import Member, Place

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ListProblem, ServerName
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.servers.directory import Directory
    from raft_dissect.values.members import MemberList


def with_rosters(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Return the facts with each usable member list that differs from the previous one, the user's list first."""
    found: list[Roster] = []
    previous = mismatch = None
    entries: Sequence[ListedServer] = ()
    for listed in evidence.member_lists:
        if listed.members == previous:
            continue
        matched, unmatched = _matched(listed, facts, evidence)
        if matched:
            found.append(_roster(matched, listed.place))
            entries = _with_names(matched, entries)
            previous = listed.members
        # A server's list that cannot be used is normally that of another cluster in the capture.
        if matched or listed.place is None:
            mismatch = unmatched
    if not evidence.member_lists:
        return facts
    return facts._replace(rosters=tuple(found), listed=tuple(entries), list_mismatch=mismatch)


def with_inspected_roster(facts: ClusterFacts, directory: Directory, inspected: Inspected) -> ClusterFacts:
    """Return the facts with the members that a host has just read, which outrank all lists in the capture."""
    if not inspected.members:
        return facts
    listed, rosters = listed_servers(inspected.members, directory), facts.rosters
    sent = tuple(roster for roster in rosters if roster.place is not None)
    if _are_outdated(facts, listed, inspected):
        rosters = sent
    elif all(member.role for member in inspected.members):
        latest = [_roster(listed, max(found.place for found in inspected.inspections))] if sent else []
        rosters = _roster(listed, None), *sent, *latest
    silent = (
        ServerFact(name, (member.address,), (), "unknown", "", None, None)
        for name, member in listed
        if not facts.server(name)
    )
    mismatch = facts.list_mismatch if facts.list_mismatch and facts.list_mismatch.unlisted else None
    return facts._replace(servers=(*facts.servers, *silent), rosters=rosters, listed=listed, list_mismatch=mismatch)


def _are_outdated(facts: ClusterFacts, listed: Sequence[ListedServer], inspected: Inspected) -> bool:
    """Whether the traffic refutes a server's stored roles: it has more followers, or is the only voter and is led."""
    own = {found.facts.own.address for found in inspected.inspections if found.facts.own}
    voters = [name for name, member in listed if member.role == "voter"]
    return any(
        count_followers(facts, name) >= len(listed) or (voters == [name] and led_since(facts, name) is not None)
        for name, member in listed
        if member.address in own
    )


def led_since(facts: ClusterFacts, name: ServerName) -> Place | None:
    """Return the start of the current leadership, if its leader treats the given server as a follower."""
    leadership = facts.current_leader
    if leadership is None or leadership.leader == name:
        return None
    is_addressed = any((pair.leader, pair.follower) == (leadership.leader, name) for pair in facts.replication)
    return leadership.first if is_addressed or follows(facts, name, leadership) else None


def count_followers(facts: ClusterFacts, leader: ServerName | None) -> int:
    """Return the number of servers that have responded to a leader, and are still sending."""
    followers = {pair.follower for pair in facts.replication if pair.leader == leader and pair.responded}
    return sum(is_sending(facts, name) for name in followers)


def listed_servers(members: Sequence[Member], directory: Directory) -> tuple[ListedServer, ...]:
    """Tie members to servers. A member without traffic is named by its host, or by its address on a shared host."""
    hosts = [next(filter(is_literal, hosts_of(member)), hosts_of(member)[0]) for member in members]
    members_on = Counter(hosts)
    found = [directory.find(member) for member in members]
    uses = Counter(found)
    listed = []
    for member, host, name in zip(members, hosts, found, strict=True):
        is_unique = name is not None and uses[name] == 1
        fallback = host if members_on[host] == 1 else member.address
        listed.append(ListedServer(name if name is not None and is_unique else fallback, member))
    return tuple(listed)


def _roster(listed: Sequence[ListedServer], place: Place | None) -> Roster:
    """Return the roles of the listed servers, as of `place`."""
    voters = tuple(name for name, member in listed if member.role == "voter")
    return Roster(place, voters, tuple(name for name, member in listed if member.role != "voter"))


def _with_names(listed: Sequence[ListedServer], earlier: Sequence[ListedServer]) -> list[ListedServer]:
    """Keep the names from an earlier list, because a `Cluster` response has none."""
    names = {name: member.name for name, member in earlier}
    return [ListedServer(name, member._replace(name=member.name or names.get(name))) for name, member in listed]


def _matched(
    listed: MemberList, facts: ClusterFacts, evidence: Evidence
) -> tuple[list[ListedServer], ListMismatch | None]:
    """Return the server for each member, or none if the list cannot be used."""
    names = {member: name for member in listed.members if (name := _name(member, facts, evidence)) is not None}
    unresolved = [member for member in listed.members if member not in names]
    unlisted = [name for name in _present(listed, facts) if name not in names.values()]
    assumed = _by_elimination(unresolved, unlisted, evidence) or _leader_first(unresolved, unlisted, facts, evidence)
    names |= assumed
    unlisted = [name for name in unlisted if name not in names.values()]
    problem = _problem(listed, names, unlisted, facts, evidence)
    # Names are worth reporting only while they leave a doubt about a member.
    is_complete = bool(assumed) and (len(assumed) == 1 or all(map(facts.server, assumed.values())))
    doubtful = () if is_complete else tuple(split(member.address)[0] for member in unresolved)
    mismatch = (
        ListMismatch(listed.place, problem, doubtful, tuple(unlisted)) if problem or doubtful or unlisted else None
    )
    # Elimination gives the roles of several servers, but not which of them has which name.
    is_arbitrary = len(assumed) > 1 and any(name != split(member.address)[0] for member, name in assumed.items())
    entries = (
        _anonymous(names[member], member, evidence)
        if is_arbitrary and member in assumed
        else ListedServer(names[member], member)
        for member in listed.members
    )
    return [] if problem else list(entries), mismatch


def _anonymous(name: ServerName, member: Member, evidence: Evidence) -> ListedServer:
    return ListedServer(name, Member(min(evidence.directory.addresses(name), default=str(name)), member.role))


def _name(member: Member, facts: ClusterFacts, evidence: Evidence) -> ServerName | None:
    """Return a member's name in the facts; None if it has a DNS name that nothing ties to an address."""
    name = evidence.directory.find(member)
    is_unplaced = name is not None and not any(map(is_literal, evidence.hosts(name)))
    if name is None or (is_unplaced and facts.configuration and has_unmatched_names(facts, facts.configuration)):
        return next(filter(is_literal, hosts_of(member)), None)
    return name


def _present(listed: MemberList, facts: ClusterFacts) -> list[ServerName]:
    """Return the servers that a list should contain: those that send, and for DNS names also those that are tried."""
    since = listed.place or Place(0, 0)
    names = [server.name for server in facts.servers if server.last_seen is not None and server.last_seen >= since]
    if not all(is_literal(split(member.address)[0]) for member in listed.members):
        names += [*(server.name for server in facts.servers), *(failure.receiver for failure in facts.unreached)]
    aliases = facts.aliases
    return [name for name in dict.fromkeys(names) if name not in aliases]


def _by_elimination(
    members: Sequence[Member], servers: Sequence[ServerName], evidence: Evidence
) -> dict[Member, ServerName]:
    """Assign the remaining servers to the members with unresolved names, if the roles do not depend on the order.

    Members that are left over get a placeholder, unless there is no doubt about which ones they are.
    """
    if not servers:
        return {member: split(member.address)[0] for member in members}
    is_same_port = all(evidence.directory.at(member.address) is not None for member in members)
    if len(servers) > len(members) or len({member.role for member in members}) > 1 or not is_same_port:
        return {}
    unseen = [f"unidentified-{number + 1}" for number in range(len(members) - len(servers))]
    return dict(zip(members, [*servers, *unseen], strict=True))


def _leader_first(
    members: Sequence[Member], servers: Sequence[ServerName], facts: ClusterFacts, evidence: Evidence
) -> dict[Member, ServerName]:
    """Like `_by_elimination`, after assigning the leader to a voter, because no other role can lead."""
    leadership, voter = facts.current_leader, next((member for member in members if member.role == "voter"), None)
    if leadership is None or voter is None or leadership.leader not in servers or len(servers) != len(members):
        return {}
    followers = [name for name in servers if name != leadership.leader]
    rest = _by_elimination([member for member in members if member != voter], followers, evidence)
    return rest and {voter: leadership.leader, **rest}


def _problem(
    listed: MemberList,
    names: Mapping[Member, ServerName],
    unlisted: Sequence[ServerName],
    facts: ClusterFacts,
    evidence: Evidence,
) -> ListProblem | None:
    """Return the reason why a list's roles cannot be used; None if they can."""
    if all(member.role != "voter" for member in listed.members):
        return "no_voters" if listed.members and listed.members[0].role else "no_roles"
    if len(names) < len(listed.members):
        return "unresolved"
    if not any(map(facts.server, names.values())):
        return "other_cluster"
    leader = facts.acting_leader(evidence.end.time_ns)
    is_stale = listed.place is None and any(
        _exceeds_role(name, member, facts, evidence) for member, name in names.items()
    )
    return "outdated" if is_stale or (leader is not None and leader.leader in unlisted) else None


def _exceeds_role(name: ServerName, member: Member, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether the latest traffic contradicts a role: only voters lead, and a leader does not replicate to spares."""
    if member.role == "voter":
        return False
    end_ns, timing = evidence.end.time_ns, facts.timing
    if any(last.leader == name and end_ns - last.last.time_ns <= timing.following_ns for last in facts.leaders[-1:]):
        return True
    is_awaited = any(silence.follower == name and not silence.ended for silence in facts.silences)
    is_addressed = is_awaited and evidence.raft_to(name).first_from(end_ns - timing.reconnect_ns) is not None
    return member.role == "spare" and (is_addressed or _follows(name, facts))


def _follows(name: ServerName, facts: ClusterFacts) -> bool:
    """Whether a server still responds to a leader. A candidate may simply not have learned of its demotion."""
    return is_sending(facts, name) and all(election.candidate != name for election in facts.elections)
