"""Add the inspections of hosts and the results of probes to a cluster's facts.

They supply the members and their roles, show which servers are missing, and decide who leads where packets cannot: a
sole voter sends no Raft traffic, and refusals by a majority of the voters prove that there is no leader.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts import Absence, ClusterFacts, Leaderless, Leadership, LeaderUnknown, Roster, ServerFact
from raft_dissect.cluster.facts.hosts import Attempts, HostView, ListedServer
from raft_dissect.cluster.servers.directory import hosts_of
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.rosters import roster_of
from raft_dissect.cluster.thresholds import STABLE_NS
from raft_dissect.util.addresses import canonical, is_literal, is_loopback, split
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Place

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import AbsenceKind, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.cluster.servers.directory import Directory
    from raft_dissect.observed.observations import Observations
    from raft_dissect.values import Member
    from raft_dissect.values.host import Inspection, ProbeOutcome

CURRENT_NS = 30 * SECOND_NS
"""An older inspection supplies only the member list."""
_PROBED: dict[ProbeOutcome, AbsenceKind] = {"refused": "down", "stalled": "hung"}
"""Other failures prove an absence only at the leader: the path from this host may be the only one that is broken."""
_FROM_SILENCE: tuple[AbsenceKind, ...] = ("hung", "gone", "cut_off", "unresponsive")
_ATTEMPTS = ("unanswered", "unacknowledged", "rejected", "refused", "unresolved")
_RECENT_NS = 15 * SECOND_NS
"""An abandoned connection attempt is reported several seconds late."""
_SHORT_NS = 3 * SECOND_NS
_TURNED_AWAY = 6
"""So many short connections are more than API requests explain. A rejected server reconnects about once a second."""


def with_hosts(
    clusters: Sequence[ClusterFacts],
    directories: Sequence[Directory],
    inspections: Collection[Inspection],
    observations: Observations,
    unreached: Sequence[Unreached],
    end_ns: int,
) -> tuple[ClusterFacts | None, ...]:
    """Add the current inspections to the cluster that has the most members of the best member list.

    If the capture has no traffic of an inspected cluster, that cluster is appended. After an address change, the
    traffic of one server can look like a second cluster, which is replaced by None. `unreached` is by address.
    """
    members = () if observations.supplied_members is None else observations.supplied_members.members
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

    def completed(facts: ClusterFacts) -> ClusterFacts:
        views = [_attributed(_view(inspection, facts.listed, end_ns), facts, observations) for inspection in current]
        if len(views) == 1:  # merged captures also have packets that never arrived at this host
            attempts = _attempts(views[0], facts.listed, observations, unreached, end_ns)
            sender = _transfer_from(views[0], facts.listed, observations, end_ns)
            views = [views[0]._replace(attempts=attempts, transfer_from=sender)]
        return _completed(facts, tuple(views))

    if any(matches):
        ids = [found.facts.own.id for found in current if found.facts.own and found.facts.own.id]
        kept = [
            None if count and any(map(facts.server, ids)) else facts
            for facts, count in zip(clusters, matches, strict=True)
        ]
        best = matches.index(max(matches))
        kept[best] = completed(clusters[best]._replace(listed=lists[best]))
        return tuple(kept)
    end = Place(end_ns, 0)
    unknown = LeaderUnknown(min(found.first for found in current), end, "one_place")
    facts = ClusterFacts((), (), (), leader_unknown=(unknown,), end=end, listed=_listed(members, None))
    facts = completed(facts)
    outsider = facts.hosts[0].attempts.refused_outsider  # its attempts look like a cluster in which this host is down
    return *(
        None if outsider and not other.confirmed and other.server(outsider) else other for other in clusters
    ), facts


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


def _completed(facts: ClusterFacts, views: tuple[HostView, ...]) -> ClusterFacts:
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
        facts = _without_unrouted_links(facts, view)
        if is_unreachable(facts, view):
            facts = _without_blame(facts, view)
    for view in views:
        facts = _with_absences(facts, view)
    return _with_leadership(facts)


def voters_of(facts: ClusterFacts) -> list[ServerName]:
    """Return the voters according to the member list."""
    return [name for name, member in facts.listed if member.role == "voter"]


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


def with_disconnected(facts: ClusterFacts, evidence: Evidence) -> ClusterFacts:
    """Add the servers that have just closed a connection to the leader, which is too little for an absence."""
    if (leadership := health(facts).leader) is None:
        return facts
    leader, since_ns = leadership.leader, evidence.end.time_ns - STABLE_NS
    names = tuple(
        link.receiver if link.sender == leader else link.sender
        for link in evidence.links(leader)
        for end in link.connections.ended(since_ns)
        if end.by_client != (link.sender == leader) and end.place.time_ns > since_ns
    )
    return facts._replace(hosts=tuple(view._replace(disconnected=names) for view in facts.hosts))


def lacks_address(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a server's address is missing from its host, and nothing suggests that it is translated."""
    host, process = view.facts, view.facts.process
    is_reached = process is not None and (process.is_contacted or has_leader(facts, view))
    return host.has_address is False and (host.is_bound_to_address or not is_reached)


def has_responding_quorum(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a majority of the voters responds to probes with a valid certificate, without the local server."""
    voters = voters_of(facts)
    valid = {name for name, probe in view.probes if not (view.is_expired(probe) or view.is_premature(probe))}
    return sum(view.responds(name) for name in valid & {*voters} - {view.server}) >= majority(len(voters))


def may_be_electing(facts: ClusterFacts, view: HostView) -> bool:
    """Whether another voter has failed. It may have been the leader, and an election can take a minute."""
    failed = {name for name, _ in view.probes if not view.responds(name)}
    failed |= {absence.server for absence in facts.absences if absence.kind == "down"}
    return any(name in failed and name != view.server for name in voters_of(facts))


def reaches_a_peer(view: HostView) -> bool:
    """Whether another host has answered a probe, if only with a refusal. Otherwise this host may be cut off."""
    return any(probe.outcome in ("responded", *_PROBED) for name, probe in view.probes if name != view.server)


def is_uncontacted(facts: ClusterFacts, view: HostView) -> bool:
    """Whether the other voters respond to probes, but no leader or candidate connects to this host."""
    own, process = view.facts.own, view.facts.process
    if own is None or process is None or view.is_spare or has_leader(facts, view):
        return False
    if process.is_contacted and not view.attempts.is_turned_away:  # LXD may keep an API connection to a removed member
        return False
    if may_be_electing(facts, view) and not view.attempts.is_turned_away:
        return False
    return has_responding_quorum(facts, view) and view.place.time_ns - process.started_ns >= facts.timing.reconnect_ns


def is_blocked(facts: ClusterFacts, view: HostView) -> bool:
    """Whether the peers' connection attempts fail, although the local server has been able to accept them."""
    process = view.facts.process
    if process is None or process.is_out_of_files or not (view.attempts.failing and view.accepts_connections):
        return False
    is_hung = any(name == view.server and probe.outcome == "stalled" for name, probe in view.probes)
    is_settled = view.place.time_ns - process.started_ns >= facts.timing.reconnect_ns
    return is_settled and not is_hung and not (process.is_contacted and has_leader(facts, view))


def is_unreachable(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a fault of this host keeps the peers from connecting to it. Raft responds on the peer's connection."""
    is_deaf = view.facts.process is not None and not view.accepts_connections
    is_cut_off = 0 < len(view.unrouted) >= len(facts.listed) - 1
    return is_deaf or is_cut_off or lacks_address(facts, view) or is_uncontacted(facts, view) or is_blocked(facts, view)


def _view(inspection: Inspection, listed: Sequence[ListedServer], end_ns: int) -> HostView:
    facts = inspection.facts
    names = {member.address: name for name, member in listed}
    own = facts.own and names.get(facts.own.address, hosts_of(facts.own)[0])
    probes = tuple((names[probe.address], probe) for probe in facts.probes or () if probe.address in names)
    age_ns = STABLE_NS if facts.process is None else max(end_ns - facts.process.started_ns, 0)
    young_seconds = age_ns / SECOND_NS if age_ns < STABLE_NS else None
    return HostView(own, facts, inspection.first, inspection.place, probes, young_seconds=young_seconds)


def _attributed(view: HostView, facts: ClusterFacts, observations: Observations) -> HostView:
    """Keep what a host shows about its peers. A failed probe counts only if routes, addresses and links worked."""
    unrouted = tuple(name for name, member in facts.listed if member.address in view.facts.unrouted)
    if any(_exchanges_messages(facts, view, name) for name in unrouted):
        unrouted = ()  # routing rules treat the server differently from the inspecting process
    rebound = {name for found in facts.rebindings if found.is_proven and not found.is_over for name in found.servers}
    losses = (loss for _, _, route in observations.all_routes() for loss in route.losses)
    is_lossy = any(view.place.time_ns - loss.place.time_ns <= _RECENT_NS for loss in losses)
    probes = tuple(
        (name, probe)
        for name, probe in view.probes
        if probe.outcome == "responded" or (name not in unrouted and rebound.isdisjoint((name, view.server)))
        if not (probe.outcome in ("timeout", "stalled") and is_lossy and is_sending(facts, name))
    )
    return view._replace(probes=probes, unrouted=unrouted)


def _exchanges_messages(facts: ClusterFacts, view: HostView, peer: ServerName) -> bool:
    """Whether a peer keeps sending new messages to a host, which needs that host's ACKs."""
    known = facts.server(peer)
    if view.is_stopped or known is None or known.first_seen is None or known.last_seen is None:
        return False
    return is_sending(facts, peer) and known.last_seen.time_ns - known.first_seen.time_ns >= SECOND_NS


def _peers(view: HostView, listed: Sequence[ListedServer]) -> dict[str, ServerName]:
    return {canonical(host): name for name, member in listed if name != view.server for host in member.hosts}


def _attempts(
    view: HostView,
    listed: Sequence[ListedServer],
    observations: Observations,
    unreached: Sequence[Unreached],
    end_ns: int,
) -> Attempts:
    own = view.facts.own
    if own is None:
        return Attempts()
    here, port = {*map(canonical, own.hosts)}, split(own.address)[1]
    peers = _peers(view, listed)
    failures = [
        (str(failure.sender), split(failure.address)[0], failure.kind)
        for failure in unreached
        if failure.kind in _ATTEMPTS and failure.times > 1 and failure.ended is None
        if end_ns - failure.last.time_ns <= _RECENT_NS
        and (failure.kind == "unresolved" or split(failure.address)[1] == port)
        if not _has_connected_since(failure, observations)
    ]
    routed = {host: name for host, name in peers.items() if name not in view.unrouted}
    tried = [(routed[sender], host, kind) for sender, host, kind in failures if sender in routed]
    refused = (sender for sender, host, kind in failures if kind == "refused" and host not in (sender, *here, *peers))
    outsiders = (sender for sender in refused if sender not in peers and not is_loopback(sender))
    return Attempts(
        failing=tuple(dict.fromkeys(name for name, host, kind in tried if host in here and kind != "unresolved")),
        other_host=next((host for _, host, _ in tried if host not in here and host not in peers), None),
        is_turned_away=own.role == "voter" and _is_turned_away(view, here, peers, observations, end_ns),
        refused_outsider=next(outsiders, None) if view.is_on_loopback else None,
    )


def _has_connected_since(failure: Unreached, observations: Observations) -> bool:
    """Whether a new connection succeeded after abandoned ones. That says nothing about large segments."""
    route = observations.routes.get(failure.address, {}).get(str(failure.sender))
    accepted = () if route is None or failure.kind == "unacknowledged" else route.timelines("accepted")
    return any(timeline.first_from(failure.last.time_ns + 1) for timeline in accepted)


def _is_turned_away(
    view: HostView, here: Collection[str], peers: Collection[str], observations: Observations, end_ns: int
) -> bool:
    """Whether peers that serve their API close every connection from this host soon after it opens."""
    routes = [
        route for client, address, route in observations.all_routes() if client in here and split(address)[0] in peers
    ]
    begun = (each.accepted or view.first for route in routes for each in route.open if each.is_established)
    is_brief = all(end_ns - place.time_ns < _SHORT_NS for place in begun)
    closed = sum(len(route.ended(view.first.time_ns)) for route in routes)
    is_served = any(probe.api_status and not probe.is_api_unavailable for _, probe in view.probes)
    return is_brief and closed >= _TURNED_AWAY and is_served


def _transfer_from(
    view: HostView, listed: Sequence[ListedServer], observations: Observations, end_ns: int
) -> ServerName | None:
    """Return the peer that has been saturating a connection to the local server, which sends no response on it."""
    own, peers = view.facts.own, _peers(view, listed)
    if own is None or view.is_spare or view.is_stopped:
        return None
    addresses = {(canonical(host), split(own.address)[1]) for host in own.hosts}
    senders = (
        peers[client]
        for client, address, route in observations.all_routes()
        if client in peers and split(address) in addresses
        for connection in route.open
        if connection.end is None and (run := connection.saturation) is not None
        if end_ns - run.last_ns < _SHORT_NS <= run.last_ns - max(run.first.time_ns, connection.served.last_ns)
    )
    return next(senders, None)


def _rosters(facts: ClusterFacts, place: Place) -> tuple[Roster, ...]:
    if any(member.role is None for _, member in facts.listed):
        return facts.rosters
    sent = [roster for roster in facts.rosters if roster.place is not None]
    return roster_of(facts.listed, None), *sent, *([roster_of(facts.listed, place)] if sent else [])


def _without_unrouted_links(facts: ClusterFacts, view: HostView) -> ClusterFacts:
    """Drop the link faults that a missing route explains. A host that cannot respond looks as if it had a firewall."""
    unrouted = [{view.server, peer} for peer in view.unrouted]
    faults = (fault for fault in facts.link_faults if fault.ended or {fault.sender, fault.receiver} not in unrouted)
    return facts._replace(link_faults=tuple(faults))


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
        if absence.evidence == "host" or all(found.is_vague or found.unwatched for found in known):
            begun = min(found.begun for found in (*known, absence))
            absences = [*(found for found in absences if found not in known), absence._replace(begun=begun)]
    return facts._replace(absences=tuple(absences))


def _absences(facts: ClusterFacts, view: HostView) -> Iterator[Absence]:
    name, place = view.server, view.place
    if name is not None and (view.is_stopped or view.is_paused) and (facts.last_seen(name) or place) <= place:
        yield Absence(name, "down" if view.is_stopped else "hung", place, place, None, evidence="host")
    leader = facts.acting_leader(place.time_ns)
    is_leader = leader is not None and leader.leader == name
    running = {other.server for other in facts.hosts if other.facts.process is not None}
    for name, probe in view.probes:
        is_alive = is_sending(facts, name) or (
            probe.outcome == "refused" and (name in running or view.is_connected_to(probe))
        )
        if probe.outcome in _PROBED and not is_alive:
            yield Absence(name, _PROBED[probe.outcome], place, place, None, evidence="probe")
        elif probe.outcome != "responded" and is_leader and name != view.server and not is_alive:
            kind: AbsenceKind = "gone" if probe.outcome == "unreachable" else "unresponsive"
            yield Absence(name, kind, place, place, None, evidence="probe")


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
    voters = voters_of(facts)
    failed = (name for name, probe in view.probes if probe.outcome != "responded" and name != view.server)
    missing = {*missing, *view.unrouted, *failed}
    replicas = [name for name, member in facts.listed if member.role != "spare" and name not in missing]
    if len(voters) != 1 or replicas != voters:
        return None
    is_informed = view.server == voters[0] or (view.is_spare and not view.is_stopped)
    return voters[0] if is_informed and view.shows_running(voters[0]) else None


def _has_no_quorum(facts: ClusterFacts, view: HostView) -> bool:
    """Whether too few voters run. The roles that a stopped server has stored may have changed since."""
    voters = {*voters_of(facts)}
    down = {
        absence.server
        for absence in facts.absences
        if absence.ended is None and not absence.unwatched and (absence.kind == "down" or absence.evidence == "host")
    }
    # A daemon that is still starting has no connection from before its certificate became invalid.
    down |= {name for name, probe in view.probes if probe.is_api_unavailable and view.is_expired(probe)}
    if view.is_stopped or view.is_paused:
        return voters == {view.server} or all(name in down for name, _ in facts.listed)
    if not voters:
        return view.facts.configuration_index is not None
    return len(voters - down) < majority(len(voters))
