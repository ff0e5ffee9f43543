"""What the connections at an inspected host show, whether or not they carry Raft."""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import Attempts, HostView
from raft_dissect.cluster.state.exclusion import without_excluded_probes
from raft_dissect.cluster.state.observer import would_show
from raft_dissect.cluster.state.writes import is_recent, least_round_trip
from raft_dissect.cluster.thresholds import BLOCKED_NS, IN_FLIGHT_NS, MIN_REFUSALS, RECENT_NS
from raft_dissect.observed.client_activity import LONG_NS
from raft_dissect.observed.saturation import MIN_TRANSFER_BYTES
from raft_dissect.observed.slow_writes import SLOW_NS
from raft_dissect.util.addresses import canonical, is_loopback, port_number, split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values.host import Probe

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.facts.hosts import ListedServer
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Observations
    from raft_dissect.values import Place

_ATTEMPTS = ("unanswered", "unacknowledged", "rejected", "refused", "unresolved")
_SHORT_NS = 3 * SECOND_NS
_TURNED_AWAY = 6
"""So many short connections are more than API requests explain. A rejected server reconnects about once a second."""


def with_connections(view: HostView, facts: ClusterFacts, evidence: Evidence, inspected: Inspected) -> HostView:
    """Add what the captured connections show. The capture must be from this host alone."""
    observations, end_ns = inspected.observations, evidence.end.time_ns
    answered = dict(_answered_after_all(view, facts, observations))
    probes = ((name, Probe(probe.address, "responded") if name in answered else probe) for name, probe in view.probes)
    uncaptured = dict(_uncaptured(view, facts, evidence, observations))
    view = view._replace(probes=tuple(found for found in probes if found[0] not in uncaptured))
    ignored = (name for name, is_ignored in answered.items() if is_ignored and name != view.server)
    attempts = _attempts(view, facts.listed, observations, inspected.unreached, end_ns)
    traceless = tuple(name for name, may_be_dropped in uncaptured.items() if not may_be_dropped)
    rejected = _rejected_locally(view, traceless, facts, evidence)
    until = None if traceless else _reconnected(view, rejected, facts, evidence)
    rejected = tuple(name for name in rejected if until or not view.responds(name))
    attempts = attempts._replace(
        uncaptured=traceless,
        rejected_locally=rejected,
        rejected_until=until,
        dropped_locally=_dropped_locally(view, facts, evidence),
        ignored=tuple(dict.fromkeys((*attempts.ignored, *ignored))),
        unresolved=_unresolved(view, facts, evidence),
        undelivered=_undelivered(view, facts, evidence),
        recovered=() if attempts.other_mac else tuple(_recovered(view, facts, evidence, observations)),
    )
    stuck = () if view.facts.process is None else view.facts.process.unacknowledging
    waits = {name: wait_ns for name, wait_ns in _client_waits(evidence, inspected) if name != view.server}
    conclusive = _conclusive_probes(without_excluded_probes(view, facts, evidence), attempts)
    return view._replace(
        probes=tuple(found for found in conclusive if not _is_outdated(*found, view, evidence)),
        attempts=attempts,
        reopened=tuple(found for found in view.reopened if found[0] not in rejected),
        transfer_from=_snapshot_from(view, facts, evidence) or _transfer_from(view, facts.listed, observations, end_ns),
        unanswering=tuple(name for name, wait_ns in waits.items() if wait_ns >= _SHORT_NS),
        slow_to_answer=tuple(name for name, wait_ns in waits.items() if wait_ns < _SHORT_NS),
        awaited=tuple(_awaited(facts, evidence)),
        statement_waits=_statement_waits(view, facts, evidence, observations),
        seemingly_failing_ns=tuple(
            answered_ns
            for connection, _, answered_ns in observations.clients.statement_waits.seemingly_failing
            if is_recent(answered_ns, end_ns)
            and evidence.directory.at(str(connection.server)) not in (None, view.server)
        ),
        unacknowledging=tuple(dict.fromkeys(name for at, name in _peers(view, facts.listed).items() if at in stuck)),
    )


def _answered_after_all(
    view: HostView, facts: ClusterFacts, observations: Observations
) -> Iterator[tuple[ServerName, bool]]:
    """Yield the members whose responses reached this host but not the probe, and whether the host discarded them."""
    members, probes = dict(facts.listed), observations.probes
    for name, probe in view.probes:
        target = {*map(canonical, members[name].hosts)}, port_number(probe.address), view.place.time_ns
        if probe.outcome in ("stalled", "timeout") and (captured := probes.answered(*target)):
            yield name, captured.is_ignored
        elif probe.is_closed and (captured := probes.last_until(*target)) and captured.has_data:
            yield name, True


def _conclusive_probes(view: HostView, attempts: Attempts) -> tuple[tuple[ServerName, Probe], ...]:
    """Omit the failures that the host may have caused. What it does to its server's packets, it may do to probes."""
    own_doing = {"timeout"} if attempts.ignored or attempts.dropped_locally else set()
    own_doing |= {"refused", "rejected"} if attempts.rejected_locally and not attempts.rejected_until else set()
    # A rule that resets a peer's packets also resets its responses to a probe.
    silent = (name for name, probe in view.probes if probe.outcome == "timeout" and name in attempts.failing)
    untested = *attempts.unsent, *attempts.unresolved, *(silent if attempts.is_resetting else ())
    return tuple(
        (name, probe) for name, probe in view.probes if probe.outcome not in own_doing and name not in untested
    )


def _is_outdated(name: ServerName, probe: Probe, view: HostView, evidence: Evidence) -> bool:
    """Whether a member that refused a probe has accepted a connection since, and refused no later one."""
    refused = evidence.at_port(name, "refused").last_until(evidence.end.time_ns) if probe.outcome == "refused" else None
    return bool(refused and evidence.at_port(name, "accepted").first_from(max(refused, view.place).time_ns + 1))


def _statement_waits(
    view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations
) -> tuple[float, ...]:
    """Return the waits that neither the round-trip time nor a single brief stall explains."""
    leadership = facts.current_leader
    if leadership is None or view.server is None or view.server == leadership.leader:
        return ()
    # A write travels to the leader and back, and from there to a follower and back.
    network_ns = 2 * least_round_trip(evidence.round_trips(view.server, leadership.leader)) * SECOND_NS
    waits = [
        (asked_ns, answered_ns)
        for connection, asked_ns, answered_ns in observations.clients.statement_waits.slow
        if evidence.directory.at(str(connection.server)) == leadership.leader
        if is_recent(answered_ns, evidence.end.time_ns) and not evidence.drops.within(asked_ns, answered_ns)
        if answered_ns - asked_ns >= SLOW_NS + network_ns
    ]
    is_notable = any(first >= waits[0][1] or last - first >= LONG_NS for first, last in waits)
    return tuple((last - first) / SECOND_NS for first, last in waits) if is_notable else ()


def _uncaptured(
    view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations
) -> Iterator[tuple[ServerName, bool]]:
    """Yield the remote peers whose denied probes have no SYN in the capture, and whether drops may explain that."""
    if view.server is None or view.is_stopped or not evidence.sees_tcp:
        return
    end_ns, members = evidence.end.time_ns, dict(facts.listed)
    recent = [probe for found in (*view.earlier, view.facts) for probe in found.probes or ()]
    covered = range(view.first.time_ns, end_ns - SECOND_NS)  # the newest packets may still be in the ring
    for name, latest in view.probes:
        denied = (probe.denied_ns for probe in recent if probe.address == latest.address and probe.denied_ns)
        times = [time_ns for time_ns in denied if time_ns in covered]
        if latest.denied_ns and times and _is_remote(name, view.server, evidence):
            hosts = {*map(canonical, members[name].hosts)}
            last = observations.probes.last_until(hosts, port_number(latest.address), end_ns)
            if last is None or last.time_ns < times[0] - IN_FLIGHT_NS:
                yield name, all(evidence.drops.within(time_ns, time_ns + SECOND_NS) for time_ns in times)


def _is_remote(name: ServerName, own: ServerName, evidence: Evidence) -> bool:
    return not any(host in evidence.hosts(own) or is_loopback(host) for host in evidence.hosts(name))


def _rejected_locally(
    view: HostView, uncaptured: Sequence[ServerName], facts: ClusterFacts, evidence: Evidence
) -> tuple[ServerName, ...]:
    """Return the remote peers whose refusals show only in system calls or in probes, and in no packet."""
    if view.server is None or not evidence.sees_tcp:
        return ()
    own = [lost for lost in facts.unreached if lost.sender == view.server]
    denied = (lost for lost in own if lost.is_denied and would_show(lost, evidence))
    refusing = (lost.receiver for lost in denied if lost.traced >= MIN_REFUSALS and lost.receiver not in view.unrouted)
    captured = {lost.receiver for lost in own if lost.captured}
    rebound = {*view.misled, *(found.server for found in facts.rebindings)}  # this host may have taken that address
    names = tuple(
        name
        for name in dict.fromkeys((*refusing, *uncaptured))
        if name not in captured | rebound and _is_remote(name, view.server, evidence)
        if not _refuses_another_source(name, view.server, evidence)
    )
    # The refusal of a peer without any captured packet may have arrived on another interface.
    rejected = {probe.address for probe in view.facts.probes or () if probe.outcome == "rejected"}
    is_rejected = any(name in names and member.address in rejected for name, member in facts.listed)
    is_captured = any(facts.last_seen(name) or evidence.packets(name).first_from(0) for name in names)
    return names if is_rejected or is_captured else ()


def _reconnected(view: HostView, peers: Sequence[ServerName], facts: ClusterFacts, evidence: Evidence) -> Place | None:
    """Return the first connection to one of some peers after all denials. A follower dials only its leader again."""
    own = (lost for lost in facts.unreached if lost.sender == view.server and lost.receiver in peers)
    if (last := max((lost.last for lost in own if lost.is_denied), default=None)) is None:
        return None
    accepted = (evidence.at_port(peer, "accepted", view.server).first_from(last.time_ns) for peer in peers)
    return min(filter(None, accepted), default=None)


def _dropped_locally(view: HostView, facts: ClusterFacts, evidence: Evidence) -> tuple[ServerName, ...]:
    """Return the peers to whose port the kernel fails to send. A new connection shows that this is over."""
    own = view.server
    if own is None or view.facts.has_address is False:
        return ()
    # Clients soon abandon an attempt to connect, so one inspection may find none.
    unsent = {split(address) for process in view.recent_processes[-2:] for address in process.unsent}
    return tuple(
        name
        for name, member in facts.listed
        if any((canonical(host), split(member.address)[1]) in unsent for host in member.hosts)
        if name not in (own, *view.missing_routes.peers, *view.misled, *dict(view.slow_peers))
        if not (view.responds(name) or _was_reached(name, own, evidence))
    )


def _unresolved(view: HostView, facts: ClusterFacts, evidence: Evidence) -> tuple[ServerName, ...]:
    """Return the unreachable peers whose neighbour replies arrive. Link monitoring also repeats its requests."""
    if view.server is None:
        return ()
    end_ns = evidence.end.time_ns
    failed = {name for name, probe in view.probes if probe.outcome == "unreachable"}
    own = (lost for lost in facts.unreached if lost.sender == view.server and not lost.by)
    failed |= {lost.receiver for lost in own if lost.kind == "unreachable"}
    ignored = (name for name in evidence.ignored_by(view.server, end_ns - RECENT_NS, end_ns) if name in failed)
    return tuple(name for name in ignored if not (view.responds(name) or _was_reached(name, view.server, evidence)))


def _undelivered(view: HostView, facts: ClusterFacts, evidence: Evidence) -> tuple[ServerName, ...]:
    """Return the peers whose data is missing. A short check sees keep-alives, but may miss every retransmission."""
    own, since_ns = view.server, evidence.end.time_ns - RECENT_NS
    if own is None:
        return ()
    return tuple(name for name, _ in facts.listed if evidence.at_port(own, "lost_request", name).first_from(since_ns))


def _recovered(
    view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations
) -> Iterator[tuple[ServerName, Place]]:
    """Yield the peers whose retransmissions arrived and were ignored for seconds, and when that ended.

    The kernel acknowledges data whatever the process does, provided that it has a route and the peer's MAC address.
    SYNs do not count, because a full listen queue drops them.
    """
    peers = {name for name, _ in facts.listed} - {view.server, *view.missing_routes.peers}
    for lost in (lost for lost in facts.unreached if lost.receiver == view.server and lost.sender in peers):
        first_ns, last_ns = lost.place.time_ns, lost.last.time_ns
        if lost.kind == "unacknowledged" and lost.ended and last_ns - first_ns >= BLOCKED_NS:
            pairs = product(evidence.hosts(lost.receiver), evidence.hosts(lost.sender))
            is_unresolved = any(observations.neighbours.was_unanswered(*pair, first_ns) for pair in pairs)
            if lost.times >= MIN_REFUSALS and not (is_unresolved or evidence.drops.within(first_ns, last_ns)):
                yield lost.sender, lost.ended


def _was_reached(name: ServerName, own: ServerName, evidence: Evidence) -> bool:
    return evidence.at_port(name, "accepted", own).first_from(evidence.end.time_ns - RECENT_NS) is not None


def _refuses_another_source(name: ServerName, own: ServerName, evidence: Evidence) -> bool:
    """Whether the capture shows a peer's refusals after all. The inspected host may send from a second address."""
    direct = evidence.routes(name, own)
    return any(route.timelines("refused") for route in evidence.routes(name) if route not in direct)


def _client_waits(evidence: Evidence, inspected: Inspected) -> Iterator[tuple[ServerName, int]]:
    """Yield the members whose new clients wait although TCP works, and for how many ns."""
    waits: dict[ServerName | None, list[tuple[int, int]]] = {}
    for connection, asked in inspected.observations.clients.leader_requests.unanswered():
        until_ns = (connection.end.place if connection.end else evidence.end).time_ns
        if dropped := evidence.drops.first_from(asked.time_ns):  # it may hold the response, so the wait proves nothing
            until_ns = min(until_ns, dropped.time_ns, asked.time_ns + _SHORT_NS - 1)
        if until_ns - asked.time_ns >= SECOND_NS and evidence.end.time_ns - until_ns <= _SHORT_NS:
            waits.setdefault(evidence.directory.at(str(connection.server)), []).append((asked.time_ns, until_ns))
    failing = {split(lost.address)[0] for lost in inspected.unreached if lost.ended is None}
    for name, periods in waits.items():
        first_ns, last_ns = min(first for first, _ in periods), max(last for _, last in periods)
        if name is None or not failing.isdisjoint(evidence.hosts(name)):
            continue
        if not evidence.raft_from(name).first_from(first_ns):
            yield name, last_ns - first_ns


def _awaited(facts: ClusterFacts, evidence: Evidence) -> Iterator[tuple[ServerName, int]]:
    """Yield the members that have answered no handshake since one that has waited for a second, and that wait."""
    end_ns = evidence.end.time_ns
    for name, _ in facts.listed:
        greeted = evidence.at_port(name, "greeted").last_until(end_ns)
        if asked := evidence.at_port(name, "stalled").within(greeted.time_ns + 1 if greeted else 0, end_ns - LONG_NS):
            yield name, end_ns - asked.time_ns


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
    current = [
        failure
        for failure in unreached
        if failure.kind in _ATTEMPTS and failure.times > 1 and failure.ended is None
        if not view.missing_routes.ended or failure.last > view.missing_routes.ended  # it had no route to answer by
        if end_ns - failure.last.time_ns <= RECENT_NS
        and (failure.kind == "unresolved" or split(failure.address)[1] == port)
        if not _has_connected_since(failure, observations)
        if failure.kind != "refused" or failure.place <= view.place  # the server may have exited since the inspection
    ]
    failures = [(str(failure.sender), split(failure.address)[0], failure.kind) for failure in current]
    resets = (
        lost for lost in current if lost.kind == "refused" and lost.last.time_ns >= view.place.time_ns - SECOND_NS
    )
    # A host cannot answer a peer to which it has no route, or whose MAC address it cannot resolve.
    unresolved = {
        to for to in peers for at in here if observations.neighbours.is_unanswered(at, to, end_ns - RECENT_NS)
    }
    routed = {host: name for host, name in peers.items() if name not in view.unreachable and host not in unresolved}
    unheard = _unheard(port, observations)
    answered = {client for client, listener in unheard if listener in here}
    other_mac = _other_mac(here, observations)
    ignored = (peers[to] for (client, to), count in unheard.items() if client in here and to in peers and count > 1)
    tried = [(routed[sender], host, kind) for sender, host, kind in failures if sender in routed.keys() - answered]
    # A peer may connect from a second address. A firewall that once let a host in is not meant to exclude it.
    callers = {split(caller)[0] for caller in view.facts.process.callers} if view.facts.process else set()
    tried += [failure for failure in failures if failure[0] in callers - {*here, *peers} and failure[1] in here]
    refused = (sender for sender, host, kind in failures if kind == "refused" and host not in (sender, *here, *peers))
    outsiders = (sender for sender in refused if sender not in peers and not is_loopback(sender))
    aborted = _aborted(port, observations)
    untrusted = {client for client, listener in aborted if listener in here}
    either_way = untrusted | {listener for client, listener in aborted if client in here}
    return Attempts(
        failing=tuple(dict.fromkeys(name for name, host, kind in tried if host in here and kind != "unresolved")),
        other_host=next((host for _, host, _ in tried if host not in here and host not in peers), None),
        is_turned_away=own.role == "voter" and _is_turned_away(view, here, peers, observations, end_ns),
        refused_outsider=next(outsiders, None) if view.is_on_loopback else None,
        untrusted_outsider=min(untrusted - {*here, *peers}, default=None),
        untrusted_peers=tuple(dict.fromkeys(name for host, name in peers.items() if host in either_way - here)),
        is_resetting=any(lost.sender in routed and split(lost.address)[0] in here for lost in resets),
        ignored=() if other_mac else tuple(dict.fromkeys(ignored)),
        other_mac=other_mac,
    )


def _unheard(port: str, observations: Observations) -> dict[tuple[str, str], int]:
    """Count the connections whose SYN is repeated although it was answered, by connecting and listening host.

    A route counts only if none of its SYN-ACKs is known to have arrived, as the client's data would show.
    """
    return {
        (client, split(address)[0]): count
        for client, address, route in observations.all_routes()
        if split(address)[1] == port and (count := sum(connection.is_half_open for connection in route.open))
        if not any(held.sent.last_ns for held in route.open if held.accepted and not held.is_synthesized)
    }


def _other_mac(here: Collection[str], observations: Observations) -> str | None:
    for host in sorted(here):
        sending = observations.sources.mac_of(host)
        claims = observations.hardware.claims.get(host, ()) if sending else ()
        if other := next((claim.mac for claim in claims if claim.mac != sending), None):
            return other
    return None


def _aborted(port: str, observations: Observations) -> set[tuple[str, str]]:
    """Return the connecting and the listening host of each route whose handshakes all fail on a certificate."""
    return {
        (client, split(address)[0])
        for client, address, route in (observations.all_routes() if observations.sees_aborts else ())
        if split(address)[1] == port and not route.timelines("secured")
        if sum(abort.has_certificate for abort in route.aborts) >= MIN_REFUSALS
    }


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


def _snapshot_from(view: HostView, facts: ClusterFacts, evidence: Evidence) -> ServerName | None:
    """Return the leader whose readable snapshot has been arriving at the local server for seconds."""
    since_ns = evidence.end.time_ns - _SHORT_NS
    own = (sent for sent in facts.snapshots if sent.follower == view.server and sent.outcome == "in_progress")
    leaders = (sent.leader for sent in own if sent.finished is None and sent.started.time_ns <= since_ns)
    return next((name for name in leaders if evidence.raft_from(name, view.server).first_from(since_ns)), None)


def _transfer_from(
    view: HostView, listed: Sequence[ListedServer], observations: Observations, end_ns: int
) -> ServerName | None:
    """Return the peer that has been saturating a connection to the local server, which sends no response on it."""
    own, peers = view.facts.own, _peers(view, listed)
    is_idle = view.is_spare and not view.facts.recent_starts  # a new member learns of its promotion from the transfer
    if own is None or is_idle or view.is_stopped:
        return None
    addresses = {(canonical(host), split(own.address)[1]) for host in own.hosts}
    senders = (
        peers[client]
        for client, address, route in observations.all_routes()
        if client in peers and split(address) in addresses
        for connection in route.open
        if connection.end is None and (run := connection.saturation) is not None and run.bytes >= MIN_TRANSFER_BYTES
        if end_ns - run.last_ns < _SHORT_NS <= run.last_ns - max(run.first.time_ns, connection.served.last_ns)
    )
    return next(senders, None)
