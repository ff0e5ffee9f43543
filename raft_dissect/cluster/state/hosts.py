"""Add the inspections of hosts and the results of probes to a cluster's facts.

They supply the members and their roles, show which servers are missing, and decide who leads where packets cannot: a
sole voter sends no Raft traffic, and refusals by a majority of the voters prove that there is no leader.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Absence, ClusterFacts, Leaderless, Leadership, LeaderUnknown, Roster, ServerFact
from raft_dissect.cluster.facts.hosts import HostView, ListedServer
from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.rosters import roster_of
from raft_dissect.util.addresses import is_literal
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import AbsenceKind, ServerName
    from raft_dissect.cluster.servers.directory import Directory
    from raft_dissect.values import Member
    from raft_dissect.values.host import Inspection, ProbeOutcome

CURRENT_NS = 30 * SECOND_NS
"""An older inspection supplies only the member list."""
_PROBED: dict[ProbeOutcome, AbsenceKind] = {"refused": "down", "stalled": "hung"}
"""A probe without any answer proves no absence: the path from this host may be the only one that is broken."""
_FROM_SILENCE: tuple[AbsenceKind, ...] = ("hung", "gone", "cut_off", "unresponsive")


def with_hosts(
    clusters: Sequence[ClusterFacts],
    directories: Sequence[Directory],
    members: Sequence[Member],
    inspections: Collection[Inspection],
    end_ns: int,
) -> tuple[ClusterFacts, ...]:
    """Add the current inspections to the cluster that has the most of `members`, the best member list.

    If the capture has no traffic of an inspected cluster, that cluster is appended.
    """
    addresses = {member.address for member in members}
    current = [
        found
        for found in inspections
        if end_ns - found.place.time_ns <= CURRENT_NS and found.facts != found.facts.lasting()
        if any(member.address in addresses for member in found.facts.members)
    ]
    if not current:
        return tuple(clusters)
    lists = [_listed(members, directory) for directory in directories]
    matches = [sum(bool(facts.server(name)) for name, _ in each) for facts, each in zip(clusters, lists, strict=True)]
    if any(matches):
        # After an address change, the traffic of one server can look like two clusters.
        ids = [found.facts.own.id for found in current if found.facts.own and found.facts.own.id]
        best = matches.index(max(matches))
        return tuple(
            _completed(facts._replace(listed=listed), current) if at == best or any(map(facts.server, ids)) else facts
            for at, (facts, listed) in enumerate(zip(clusters, lists, strict=True))
        )
    end = Place(end_ns, 0)
    unknown = LeaderUnknown(min(found.first for found in current), end, "one_place")
    facts = ClusterFacts((), (), (), leader_unknown=(unknown,), end=end, listed=_listed(members, None))
    return *clusters, _completed(facts, current)


def _listed(members: Sequence[Member], directory: Directory | None) -> tuple[ListedServer, ...]:
    """Tie members to servers. A member without traffic is named by its host, or by its address on a shared host."""
    hosts = [next(filter(is_literal, hosts_of(member)), hosts_of(member)[0]) for member in members]
    members_on = Counter(hosts)
    found = [None if directory is None else directory.find(member) for member in members]
    uses = Counter(found)
    listed = []
    for member, host, name in zip(members, hosts, found, strict=True):
        is_unique = name is not None and uses[name] == 1
        fallback = host if members_on[host] == 1 else member.address
        listed.append(ListedServer(name if name is not None and is_unique else fallback, member))
    return tuple(listed)


def _completed(facts: ClusterFacts, inspections: Sequence[Inspection]) -> ClusterFacts:
    views = tuple(_view(inspection, facts.listed) for inspection in inspections)
    silent = (ServerFact(name, (), (), "unknown", "", None, None) for name, _ in facts.listed if not facts.server(name))
    addresses = {name: (member.address,) for name, member in facts.listed}
    facts = facts._replace(
        hosts=views,
        servers=(*facts.servers, *(server._replace(addresses=addresses[server.name]) for server in silent)),
        rosters=_rosters(facts, max(view.place for view in views)),
        vantage=views[0].server if len(views) == 1 and views[0].server is not None else facts.vantage,
        confirmed=True,
        list_mismatch=facts.list_mismatch if facts.list_mismatch and facts.list_mismatch.unlisted else None,
    )
    for view in views:
        if is_unreachable(facts, view):
            facts = _without_blame(facts, view)
    for view in views:
        facts = _with_absences(facts, view)
    return _with_leadership(facts)


def is_sending(facts: ClusterFacts, name: ServerName) -> bool:
    """Whether a server is sending Raft messages at the end of the capture."""
    seen, end = facts.last_seen(name), facts.end
    return seen is not None and end is not None and end.time_ns - seen.time_ns <= facts.timing.following_ns


def has_leader(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a host's server leads, or exchanges messages with a leader."""
    leader = health(facts).leader
    return (
        leader is not None
        and view.server is not None
        and (leader.leader == view.server or is_sending(facts, view.server))
    )


def lacks_address(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a server's address is missing from its host, and nothing suggests that it is translated."""
    host, process = view.facts, view.facts.process
    is_reached = process is not None and (process.is_contacted or has_leader(facts, view))
    return host.has_address is False and (host.is_bound_to_address or not is_reached)


def is_uncontacted(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a majority of the voters responds to probes, but no leader or candidate connects to this host."""
    own, process = view.facts.own, view.facts.process
    if own is None or process is None or process.is_contacted or view.is_spare or has_leader(facts, view):
        return False
    voters = [name for name, member in facts.listed if member.role == "voter"]
    up = sum(name in voters and name != view.server and probe.outcome == "responded" for name, probe in view.probes)
    return up >= majority(len(voters)) and view.place.time_ns - process.started_ns >= facts.timing.reconnect_ns


def is_unreachable(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a fault of this host keeps the peers from connecting to it. Raft responds on the peer's connection."""
    process = view.facts.process
    is_deaf = process is not None and not process.is_listening
    return is_deaf or view.is_paused or lacks_address(facts, view) or is_uncontacted(facts, view)


def _view(inspection: Inspection, listed: Sequence[ListedServer]) -> HostView:
    facts = inspection.facts
    names = {member.address: name for name, member in listed}
    own = facts.own and names.get(facts.own.address, hosts_of(facts.own)[0])
    probes = tuple((names[probe.address], probe) for probe in facts.probes or () if probe.address in names)
    return HostView(own, facts, inspection.first, inspection.place, probes)


def _rosters(facts: ClusterFacts, place: Place) -> tuple[Roster, ...]:
    if any(member.role is None for _, member in facts.listed):
        return facts.rosters
    sent = [roster for roster in facts.rosters if roster.place is not None]
    return roster_of(facts.listed, None), *sent, *([roster_of(facts.listed, place)] if sent else [])


def _without_blame(facts: ClusterFacts, view: HostView) -> ClusterFacts:
    """Drop what an unreachable server has concluded from silence: its peers may be healthy, and may have a leader."""
    absences = tuple(
        absence
        for absence in facts.absences
        if absence.ended is not None or absence.server == view.server or absence.kind not in _FROM_SILENCE
    )
    doubtful = [gap for gap in facts.leaderless if gap.ended_by == "capture_end"]
    return facts._replace(
        absences=absences,
        leaderless=tuple(gap for gap in facts.leaderless if gap not in doubtful),
        leader_unknown=(*facts.leader_unknown, *(LeaderUnknown(gap.first, gap.last, "one_place") for gap in doubtful)),
    )


def _with_absences(facts: ClusterFacts, view: HostView) -> ClusterFacts:
    """Add the absences that a host shows. The local one replaces any inference, and a probe replaces a vague one."""
    # A server that refuses connections and still has one to this host has only lost its listening socket.
    deaf = {name for name, probe in view.probes if probe.outcome == "refused" and view.is_connected_to(probe)}
    absences = [found for found in facts.absences if found.ended or found.kind != "down" or found.server not in deaf]
    for absence in _absences(facts, view):
        known = [found for found in absences if found.server == absence.server and found.ended is None]
        if absence.evidence == "host" or all(found.kind == "unresponsive" or found.unwatched for found in known):
            begun = min(found.begun for found in (*known, absence))
            absences = [*(found for found in absences if found not in known), absence._replace(begun=begun)]
    return facts._replace(absences=tuple(absences))


def _absences(facts: ClusterFacts, view: HostView) -> Iterator[Absence]:
    name, place = view.server, view.place
    if name is not None and (view.is_stopped or view.is_paused) and (facts.last_seen(name) or place) <= place:
        yield Absence(name, "down" if view.is_stopped else "hung", place, place, None, evidence="host")
    running = {other.server for other in facts.hosts if other.facts.process is not None}
    for name, probe in view.probes:
        is_alive = is_sending(facts, name) or (
            probe.outcome == "refused" and (name in running or view.is_connected_to(probe))
        )
        if probe.outcome in _PROBED and not is_alive:
            yield Absence(name, _PROBED[probe.outcome], place, place, None, evidence="probe")


def _with_leadership(facts: ClusterFacts) -> ClusterFacts:
    found, end = health(facts), facts.end
    if found.leader is not None or end is None:
        return facts
    first = min(view.first for view in facts.hosts)
    unknown = tuple(gap for gap in facts.leader_unknown if gap.last.time_ns < end.time_ns)
    ended = tuple(gap for gap in facts.leaderless if gap.ended_by != "capture_end")
    missing = {absence.server for absence in facts.absences if absence.ended is None}
    for view in facts.hosts:
        if (leader := _sole_voter(facts, view, missing)) is not None:
            term = view.facts.term if leader == view.server else 0
            leaders = (*facts.leaders, Leadership(term, leader, first, end, "capture_end"))
            return facts._replace(leaders=leaders, leaderless=ended, leader_unknown=unknown, estimated=False)
    if found.state == "no_leader" or not any(_has_no_quorum(facts, view) for view in facts.hosts):
        return facts
    since = next((gap.first for gap in facts.leader_unknown if gap not in unknown), first)
    gap = Leaderless(since, end, begins=not facts.leaders)
    return facts._replace(leaderless=(*ended, gap), leader_unknown=unknown)


def _sole_voter(facts: ClusterFacts, view: HostView, missing: Collection[ServerName]) -> ServerName | None:
    """Return the only voter, if it runs and has nobody to send heartbeats to. It elects itself when it starts."""
    voters = [name for name, member in facts.listed if member.role == "voter"]
    replicas = [name for name, member in facts.listed if member.role != "spare" and name not in missing]
    if len(voters) != 1 or replicas != voters:
        return None
    is_informed = view.server == voters[0] or (view.is_spare and not view.is_stopped)
    return voters[0] if is_informed and view.shows_running(voters[0]) else None


def _has_no_quorum(facts: ClusterFacts, view: HostView) -> bool:
    """Whether too few voters run. The roles that a stopped server has stored may have changed since."""
    voters = {name for name, member in facts.listed if member.role == "voter"}
    down = {
        absence.server
        for absence in facts.absences
        if absence.ended is None and not absence.unwatched and (absence.kind == "down" or absence.evidence == "host")
    }
    if view.is_stopped or view.is_paused:
        return voters == {view.server} or all(name in down for name, _ in facts.listed)
    if not voters:
        return view.facts.configuration_index is not None
    return len(voters - down) < majority(len(voters))
