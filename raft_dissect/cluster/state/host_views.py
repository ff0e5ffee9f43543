"""Tie each inspection of a host to the servers of its cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import HostView, MissingRoutes, PeerGap
from raft_dissect.cluster.network.loss_rates import has_heavy_loss, may_be_own_loss
from raft_dissect.cluster.state.health import health
from raft_dissect.cluster.state.host_connections import with_connections
from raft_dissect.cluster.state.host_drops import recent_drops
from raft_dissect.cluster.state.host_filtering import own_probes, probe_target
from raft_dissect.cluster.state.hosts import is_sending
from raft_dissect.cluster.state.interception import with_interception
from raft_dissect.cluster.state.redirections import nat_faults
from raft_dissect.cluster.state.rosters import listed_servers
from raft_dissect.cluster.thresholds import LOSSY_STALL_NS, QUEUED_SECONDS, RECENT_NS, STABLE_NS
from raft_dissect.util.addresses import split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values import Endpoint

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import ListedServer
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Observations
    from raft_dissect.values import Member, Place
    from raft_dissect.values.host import HostFacts, Inspection, PeerHistory

_UNANSWERED = ("timeout", "unreachable", "stalled")
"""The outcomes of a probe during which the prober's own link fails."""


def host_views(facts: ClusterFacts, evidence: Evidence, inspected: Inspected) -> tuple[HostView, ...]:
    """Return a view for each inspection; `facts.listed` and `facts.rebindings` must already be set."""
    observations = inspected.observations
    unfiltered = (_view(found, facts.listed, evidence) for found in inspected.inspections)
    views = [_attributed(view, facts, evidence, observations) for view in unfiltered]
    if len(views) == 1:  # merged captures also have packets that never arrived at this host
        views = [with_interception(with_connections(views[0], facts, evidence, inspected), facts)]
    return tuple(view._replace(disconnected=_disconnected(facts, evidence)) for view in views)


def without_refuted_restarts(facts: ClusterFacts) -> ClusterFacts:
    """Drop the restarts that connections suggest for a process which is older than the capture."""
    processes = ((view, view.facts.process) for view in facts.hosts)
    ran = {view.server: view.place for view, found in processes if found and found.started_ns < view.first.time_ns}
    servers = (
        server._replace(restarts=tuple(place for place in server.restarts if place > ran[server.name]))
        if server.name in ran
        else server
        for server in facts.servers
    )
    return facts._replace(servers=tuple(servers))


def _disconnected(facts: ClusterFacts, evidence: Evidence) -> tuple[ServerName, ...]:
    """Return the servers that have just closed a connection to the leader, which is too little for an absence."""
    if (leadership := health(facts).leader) is None:
        return ()
    leader, since_ns = leadership.leader, evidence.end.time_ns - STABLE_NS
    return tuple(
        link.receiver if link.sender == leader else link.sender
        for link in evidence.links(leader)
        for end in link.connections.ended(since_ns)
        if end.by_client != (link.sender == leader) and end.place.time_ns > since_ns
    )


def _local_server(own: Member, listed: Sequence[ListedServer], evidence: Evidence) -> ServerName:
    """Return the name of a host's server. One that was removed, or has not joined, is matched like a further member."""
    entries = (*listed, listed_servers([*(member for _, member in listed), own], evidence.directory)[-1])
    return next(name for name, member in entries if member.address == own.address)


def _view(inspection: Inspection, listed: Sequence[ListedServer], evidence: Evidence) -> HostView:
    facts, end_ns = inspection.facts, evidence.end.time_ns
    names = {member.address: name for name, member in listed}
    own = facts.own and _local_server(facts.own, listed, evidence)
    # These two addresses lead to other hosts than their members', so their probes show nothing about them.
    misled = (facts.own.address, facts.address_instead) if facts.own and facts.address_instead else ()
    tested = (probe for probe in facts.probes or () if probe.address not in misled)
    probes = tuple((names[probe.address], probe) for probe in tested if probe.address in names)
    age_ns = STABLE_NS if facts.process is None else max(end_ns - facts.process.started_ns, 0)
    young_seconds = age_ns / SECOND_NS if age_ns < STABLE_NS else None
    faulty, ended = (facts, None) if facts.unrouted or not inspection.restored else inspection.restored
    lacked_address = ended is not None and faulty.has_address is False
    peers = tuple(name for at, name in names.items() if at in faulty.unrouted or (lacked_address and name != own))
    failing = inspection.refusing | {probe.address for probe in facts.probes or () if probe.outcome != "responded"}
    reopened = tuple(
        (names[at], since) for at, since in inspection.reopened if names.get(at, own) != own and at not in failing
    )
    earlier = tuple(found for found, place in inspection.earlier if end_ns - place.time_ns < RECENT_NS)
    view = HostView(own, facts, inspection.first, inspection.place, probes, reopened=reopened, earlier=earlier)
    later = [event.kind for server, event in evidence.lifecycle if server == own and event.place > inspection.place]
    histories = _histories(facts, names)
    round_trips = ((name, history.round_trip_ms / 1000) for name, history in histories.items())
    return view._replace(
        has_exited="exited" in later,
        has_started=later[-1:] == ["started"],
        young_seconds=young_seconds,
        last_denied_ns=tuple((names[at], time_ns) for at, time_ns in inspection.last_denied_ns if at in names),
        last_stalled=tuple((names[address], last) for address, last in inspection.last_stalled if address in names),
        past_pause=inspection.pause,
        link_outages=inspection.link_outages,
        past_slow_disk=inspection.slow_disk,
        back_online=tuple((names[address], since) for address, since in inspection.back_online if address in names),
        missing_routes=MissingRoutes(peers, faulty.lacks_carrier, ended, lacked_address),
        slow_peers=tuple((name, seconds) for name, seconds in round_trips if seconds >= QUEUED_SECONDS),
        lossy_peers=tuple(name for name, history in histories.items() if has_heavy_loss(history)),
        shadowed=tuple(names[address] for address in facts.shadowed if address in names),
        drops=tuple((names[found.address], found) for found in recent_drops(view) if found.address in names),
    )


def _gaps(view: HostView, facts: ClusterFacts, evidence: Evidence) -> Iterator[PeerGap]:
    """Yield the gaps of the latest inspection, each with its peer's longest recent wait. TCP gives up after 30 s.

    A single inspection proves nothing, because a new gap in a connection that was idle seems to be old.
    """
    if view.server is None or view.facts.process is None:
        return
    names = {member.address: name for name, member in facts.listed}
    for address in (gap.address for gap in view.facts.process.gaps if gap.address in names):
        waits_ms = sorted(
            gap.wait_ms for found in view.recent_processes for gap in found.gaps if gap.address == address
        )
        name, wait_ns = names[address], waits_ms[-1] * 1_000_000
        routes = (*evidence.routes(view.server, name), *evidence.routes(name, view.server))
        losses = (loss for route in routes for loss in route.losses)
        is_random = any(view.place.time_ns - loss.place.time_ns <= wait_ns for loss in losses)
        is_lasting = len(waits_ms) > 1 and waits_ms[-2] * 1_000_000 >= LOSSY_STALL_NS
        yield PeerGap(name, wait_ns, is_lasting and not is_random)


def _histories(facts: HostFacts, names: Mapping[str, ServerName]) -> dict[ServerName, PeerHistory]:
    histories = () if facts.process is None else facts.process.histories
    return {names[history.address]: history for history in histories if history.address in names}


def _attributed(view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations) -> HostView:
    """Keep what a host shows about its peers. A failed probe counts only if routes, addresses and links worked."""
    unrouted = view.unrouted
    view = view._replace(missing_routes=_missing_routes(facts, view, evidence))
    # In merged captures, the list has the lookups of only one host.
    listed = [entry for entry in facts.listed if entry.member in view.facts.members]
    view = view._replace(same_address=_same_address(listed), misresolved=_misresolved(facts, view, listed))
    view = view._replace(nat_faults=tuple(nat_faults(view, facts, evidence)))
    rebound = {name for found in facts.rebindings if found.is_proven and not found.is_over for name in found.servers}
    losses = (loss for _, _, route in observations.all_routes() for loss in route.losses)
    is_lossy = any(view.place.time_ns - loss.place.time_ns <= RECENT_NS for loss in losses)
    view = view._replace(without_port=tuple(name for name, probe in view.probes if probe.outcome == "no_port"))
    has_lost_carrier = view._replace(earlier=view.earlier[-1:]).recent_counts.carrier_losses > 0
    probes = tuple(
        (name, probe)
        for name, probe in view.probes
        if name not in (*view.without_port, *view.misled)
        if probe.outcome == "responded" or (name not in unrouted and rebound.isdisjoint((name, view.server)))
        if not (probe.outcome == "refused" and _is_refused_on_path(name, facts, evidence))
        if not (has_lost_carrier and name != view.server and (probe.outcome in _UNANSWERED or probe.is_closed))
        if not (probe.outcome in ("timeout", "stalled") and is_lossy and _may_be_loss(facts, view, name, evidence))
    )
    return view._replace(
        probes=probes,
        gaps=tuple(_gaps(view, facts, evidence)),
        reopened=tuple(found for found in view.reopened if found[0] not in rebound),
        slow_peers=tuple(
            found for found in view.slow_peers if not _was_probed_faster(*found, view, facts, observations)
        ),
    )


def _is_refused_on_path(name: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether a router seems to send the resets that refuse the probes of a member."""
    hosts, port = probe_target(name, facts)
    return any(evidence.may_have_gateway_resets(str(Endpoint(host, port or 0))) for host in hosts)


def _was_probed_faster(
    name: ServerName, seconds: float, view: HostView, facts: ClusterFacts, observations: Observations
) -> bool:
    """Whether the latest probe refutes the kernel's round-trip time, which stays inflated after an outage."""
    probe = own_probes(name, view, facts, observations).last_until(*probe_target(name, facts), view.place.time_ns)
    return bool(probe and probe.answered_ns and probe.answered_ns - probe.time_ns < seconds * SECOND_NS)


def _missing_routes(facts: ClusterFacts, view: HostView, evidence: Evidence) -> MissingRoutes:
    """Correct the missing routes by the traffic: they are back, or routing rules treat the server differently."""
    starts = [start for name in view.unrouted if (start := _exchanging_since(facts, view, name, evidence))]
    if not starts:
        return view.missing_routes
    was_silent = min(starts).time_ns > max(view.place.time_ns, view.first.time_ns + facts.timing.following_ns)
    return view.missing_routes._replace(ended=min(starts)) if was_silent else MissingRoutes()


def _may_be_loss(facts: ClusterFacts, view: HostView, peer: ServerName, evidence: Evidence) -> bool:
    """Whether lost packets may explain a failed probe: the peer does work, or the probing leader's link is lossy."""
    leader, probed_ns = facts.current_leader and facts.current_leader.leader, view.place.time_ns
    if leader is None or leader != view.server or is_sending(facts, peer):
        return is_sending(facts, peer)
    return may_be_own_loss(leader, peer, (probed_ns, probed_ns), evidence, [view])


def _same_address(listed: Sequence[ListedServer]) -> tuple[ServerName, ...]:
    """Return the first group of members that a resolver has given one address. No two servers can listen there."""
    groups: dict[tuple[frozenset[str], str], list[ListedServer]] = {}
    for entry in listed:
        groups.setdefault((frozenset(entry.member.hosts), split(entry.member.address)[1]), []).append(entry)
    shared = (group for group in groups.values() if group[1:] and any(member.resolved for _, member in group))
    return tuple(name for name, _ in next(shared, ()))


def _misresolved(facts: ClusterFacts, view: HostView, listed: Sequence[ListedServer]) -> tuple[ServerName, ...]:
    """Return the voters of which one is probably the leader. One with a second address would get responses."""
    leadership = facts.current_leader
    if leadership is None or leadership.leader in dict(facts.listed) or view.server in (None, leadership.leader):
        return ()
    failed = {lost.receiver for lost in facts.unreached if lost.ended is None}
    failed |= {name for name, probe in view.probes if probe.outcome != "responded"}
    names = [name for name, member in listed if member.role == "voter" and member.resolved and name in failed]
    is_responding = view.server is not None and is_sending(facts, view.server)
    return () if is_responding else tuple(name for name in names if name != view.server)


def _exchanging_since(facts: ClusterFacts, view: HostView, peer: ServerName, evidence: Evidence) -> Place | None:
    """Return since when a peer has kept sending new messages to a host, which needs that host's ACKs."""
    known = facts.server(peer)
    if view.is_stopped or known is None or known.first_seen is None or known.last_seen is None:
        return None
    since, until = evidence.packets(peer).gap_at(view.place.time_ns) or (None, None)
    was_silent = since is not None and (until or evidence.end).time_ns - since.time_ns > facts.timing.pause_ns
    first = until if was_silent else known.first_seen
    return first if first and is_sending(facts, peer) and known.last_seen.time_ns - first.time_ns >= SECOND_NS else None
