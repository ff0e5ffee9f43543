"""What the connections at an inspected host show, whether or not they carry Raft."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.facts.hosts import Attempts, HostView
from raft_dissect.cluster.state.handshakes import exchange_raft
from raft_dissect.cluster.state.host_filtering import with_filtering
from raft_dissect.cluster.state.writes import is_recent, least_round_trip
from raft_dissect.cluster.thresholds import HANDSHAKE_NS, MIN_REFUSALS, RECENT_NS
from raft_dissect.observed.client_activity import LONG_NS
from raft_dissect.observed.saturation import MIN_TRANSFER_BYTES
from raft_dissect.observed.slow_writes import SLOW_NS
from raft_dissect.util.addresses import canonical, is_loopback, split
from raft_dissect.util.units import SECOND_NS

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName, Unreached
    from raft_dissect.cluster.facts.hosts import DialOutcome, ListedServer
    from raft_dissect.cluster.inspected import Inspected
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Observations

_ATTEMPTS = ("unanswered", "unacknowledged", "rejected", "refused", "unresolved")
_SHORT_NS = 3 * SECOND_NS
_TURNED_AWAY = 6
"""So many short connections are more than API requests explain. A rejected server reconnects about once a second."""


def with_connections(view: HostView, facts: ClusterFacts, evidence: Evidence, inspected: Inspected) -> HostView:
    """Add what the captured connections show. The capture must be from this host alone."""
    observations, end_ns = inspected.observations, evidence.end.time_ns
    attempts = _attempts(view, facts.listed, observations, inspected.unreached, end_ns)
    refusals = (lost for lost in facts.unreached if lost.kind == "refused" and not lost.ended)
    attempts = attempts._replace(
        is_turned_away=_is_turned_away(view, facts, observations, end_ns),
        has_refused=any(lost.receiver == view.server != lost.sender for lost in refusals),
    )
    view = with_filtering(view._replace(attempts=attempts), facts, evidence, observations)
    waits = {name: wait_ns for name, wait_ns in _client_waits(evidence, inspected) if name != view.server}
    long_stalled = dict(_stalled_before_capture(view, facts, evidence))
    return view._replace(
        transfer_from=_snapshot_from(view, facts, evidence) or _transfer_from(view, facts.listed, observations, end_ns),
        unanswering=tuple(name for name, wait_ns in waits.items() if wait_ns >= _SHORT_NS),
        slow_to_answer=tuple(name for name, wait_ns in waits.items() if wait_ns < _SHORT_NS),
        unconnected=tuple((name, _dial_outcome(name, evidence)) for name in _unconnected(view, facts, evidence)),
        idle_spares=tuple(_idle_spares(view, facts, evidence)),
        awaited=tuple((dict(_awaited(facts, evidence)) | long_stalled).items()),
        long_stalled=tuple(long_stalled),
        still_dialling=tuple(dict.fromkeys(_still_dialling(view, facts, evidence))),
        is_looped=view.server is not None and exchange_raft(view.server, view.server, evidence),
        statement_waits=_statement_waits(view, facts, evidence),
        seemingly_failing_ns=tuple(
            answered_ns
            for connection, _, answered_ns in observations.clients.statement_waits.seemingly_failing
            if is_recent(answered_ns, end_ns)
            and evidence.directory.at(str(connection.server)) not in (None, view.server)
        ),
        unacknowledging=tuple(dict.fromkeys(_unacknowledging(view, facts, evidence))),
    )


def _unacknowledging(view: HostView, facts: ClusterFacts, evidence: Evidence) -> Iterator[ServerName]:
    """Yield the peers to which a connection is stuck, or was stuck until it timed out. A timeout is no recovery."""
    if view.facts.process is None:
        return
    recent = evidence.end.time_ns - RECENT_NS, evidence.end.time_ns
    for host, name in _peers(view, facts.listed).items():
        if host in view.facts.process.unacknowledging:
            yield name
        elif any(host in process.unacknowledging for process in view.recent_processes):
            answers = evidence.at_port(name, "accepted", view.server) | evidence.at_port(name, "refused", view.server)
            has_ended = any(route.ended_within(*recent) for route in evidence.routes(name, view.server))
            if has_ended and not answers.within(*recent) and not view.responds(name):
                yield name


def _unconnected(view: HostView, facts: ClusterFacts, evidence: Evidence) -> tuple[ServerName, ...]:
    """Return the peers that do not connect; none if a caller may be one of them, behind NAT or a local proxy."""
    own, peers, processes = view.facts.own, _peers(view, facts.listed), view.recent_processes
    if own is None or not processes or view.facts.probes is not None:
        return ()
    here = {*map(canonical, own.hosts)}
    callers = {split(caller)[0] for process in processes for caller in process.callers}
    if not callers <= {*peers, *here}:
        return ()
    addresses = {address for process in processes for address in process.peers}
    connected = {name for name, member in facts.listed if member.address in addresses or facts.last_seen(name)}
    connected |= {client for client, _, route in evidence.contacts if route.timelines("accepted")}
    remote = {name for host, name in peers.items() if host not in here and not is_loopback(host)}
    return tuple(name for name, _ in facts.listed if name in remote - connected)


def _still_dialling(view: HostView, facts: ClusterFacts, evidence: Evidence) -> Iterator[ServerName]:
    """Yield the peers whose connections span at least a second between their first refusal and their last."""
    refusals = (lost for lost in facts.unreached if lost.kind == "refused" and not lost.ended)
    for lost in (lost for lost in refusals if lost.sender == view.server != lost.receiver):
        secured = evidence.at_port(lost.sender, "secured", lost.receiver)
        first = secured.first_from(lost.place.time_ns)
        is_repeated = first and secured.within(first.time_ns + SECOND_NS, lost.last.time_ns)
        if is_repeated and {*evidence.hosts(lost.sender)}.isdisjoint(evidence.hosts(lost.receiver)):
            yield lost.receiver


def _idle_spares(view: HostView, facts: ClusterFacts, evidence: Evidence) -> Iterator[ServerName]:
    """Yield the idle spares that neither a probe nor a new connection in either direction has tested."""
    idle = view.facts.process.idle_spares if view.facts.process and view.facts.probes is None else ()
    callers = {client for client, _, route in evidence.contacts if route.timelines("accepted")}
    for name, member in facts.listed:
        if member.address in idle and name not in callers and not evidence.at_port(name, "greeted").first_from(0):
            yield name


def _dial_outcome(name: ServerName, evidence: Evidence) -> DialOutcome:
    if evidence.at_port(name, "accepted").first_from(0):
        return "accepted"
    return "refused" if evidence.at_port(name, "refused").first_from(0) else None


def _statement_waits(view: HostView, facts: ClusterFacts, evidence: Evidence) -> tuple[float, ...]:
    """Return the waits that neither the round-trip time nor a single brief stall explains."""
    leadership = facts.current_leader
    if leadership is None or view.server is None or view.server == leadership.leader:
        return ()
    # A write travels to the leader and back, and from there to a follower and back.
    network_ns = 2 * least_round_trip(evidence.round_trips(view.server, leadership.leader)) * SECOND_NS
    waits = [
        (asked_ns, answered_ns)
        for asked_ns, answered_ns in evidence.encrypted_waits(leadership.leader)
        if is_recent(answered_ns, evidence.end.time_ns) and not evidence.drops.within(asked_ns, answered_ns)
        if answered_ns - asked_ns >= SLOW_NS + network_ns
    ]
    is_notable = any(first >= waits[0][1] or last - first >= LONG_NS for first, last in waits)
    return tuple((last - first) / SECOND_NS for first, last in waits) if is_notable else ()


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


def _stalled_before_capture(
    view: HostView, facts: ClusterFacts, evidence: Evidence
) -> Iterator[tuple[ServerName, int]]:
    """Like `_awaited`, for the peers' handshakes that only the kernel knows of. No packet repeats them."""
    stalled = view.facts.process.stalled_handshakes if view.facts.process else ()
    waits = {found.address: found.wait_ms * SECOND_NS // 1000 for found in stalled}
    least_ns = max(view.place.time_ns - view.first.time_ns, HANDSHAKE_NS)
    for name, member in facts.listed:
        wait_ns = waits.get(member.address, 0)
        is_refuted = view.responds(name) or evidence.at_port(name, "greeted").first_from(0)
        if name != view.server and wait_ns > least_ns and not is_refuted:
            yield name, wait_ns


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
    # A host cannot answer a peer without a route to it, or without its MAC address, which a neighbour request includes.
    unresolved = {
        to for to in peers for at in here if observations.neighbours.is_unanswered(at, to, end_ns - RECENT_NS)
    }
    routed = {host for host, name in peers.items() if name not in view.unreachable}
    unheard = _unheard(port, observations)
    answered = {client for client, listener in unheard if listener in here}
    other_mac = _other_mac(here, observations)
    ignored = (peers[to] for (client, to), count in unheard.items() if client in here and to in peers and count > 1)
    tried = [
        (peers[sender], host, kind)
        for sender, host, kind in failures
        if sender in routed - answered and (sender not in unresolved or (kind == "unresolved" and host in here))
    ]
    # A peer may connect from a second address. A firewall that once let a host in is not meant to exclude it.
    callers = {split(caller)[0] for caller in view.facts.process.callers} if view.facts.process else set()
    tried += [failure for failure in failures if failure[0] in callers - {*here, *peers} and failure[1] in here]
    refused = (sender for sender, host, kind in failures if kind == "refused" and host not in (sender, *here, *peers))
    outsiders = (sender for sender in refused if sender not in peers and not is_loopback(sender))
    blocked = (sender for sender, host, kind in failures if host in here and kind in ("unanswered", "rejected"))
    aborted = _aborted(port, observations)
    untrusted = {client for client, listener in aborted if listener in here}
    either_way = untrusted | {listener for client, listener in aborted if client in here}
    inbound = [(name, kind) for name, host, kind in tried if host in here]
    failing = [name for name, kind in inbound if kind != "unresolved"]
    resolving = [name for name, _ in inbound] if view.facts.has_address and not failing else []
    return Attempts(
        failing=tuple(dict.fromkeys(failing or resolving)),
        is_unresolvable=bool(resolving),
        other_host=next((host for _, host, _ in tried if host not in here and host not in peers), None),
        refused_outsider=next(outsiders, None) if view.is_on_loopback else None,
        blocked_outsider=min({*blocked} - {*here, *peers, *callers}, default=None),
        untrusted_outsider=min(untrusted - {*here, *peers}, default=None),
        untrusted_peers=tuple(dict.fromkeys(name for host, name in peers.items() if host in either_way - here)),
        is_resetting=any(lost.sender in routed - unresolved and split(lost.address)[0] in here for lost in resets),
        ignored=() if other_mac else tuple(dict.fromkeys(ignored)),
        other_source=_other_source(here, peers, port, observations),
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


def _other_source(here: Collection[str], peers: Collection[str], port: str, observations: Observations) -> str | None:
    outbound = [
        (client, route)
        for client, address, route in observations.all_routes()
        if client not in peers and split(address)[0] in peers and split(address)[1] == port
        if route.first_opened_ns and any(observations.is_same_host(client, host) for host in here)
    ]
    if any(client in here or route.timelines("accepted") or route.timelines("refused") for client, route in outbound):
        return None
    return min((client for client, _ in outbound), default=None)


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


def _is_turned_away(view: HostView, facts: ClusterFacts, observations: Observations, end_ns: int) -> bool:
    """Whether peers that serve their API let no connection from this voter last, and its own host is not the reason."""
    own, leadership = view.facts.own, facts.current_leader
    if own is None or own.role != "voter":
        return False
    here, peers = {*map(canonical, own.hosts)}, _peers(view, facts.listed)
    routes = [
        route for client, address, route in observations.all_routes() if client in here and split(address)[0] in peers
    ]
    begun = (each.accepted or view.first for route in routes for each in route.open if each.is_established)
    is_brief = all(end_ns - place.time_ns < _SHORT_NS for place in begun)
    ends = [end for route in routes for end in route.ended(view.first.time_ns)]
    aborted = sum(end.by_client and end.is_reset for end in ends)
    probes = (probe for name, probe in view.probes if name != view.server)
    is_served = any(probe.api_status and not probe.is_api_unavailable for probe in probes)
    # Without probes: a daemon that leads serves its peers, and only LXD and Incus check trust after the handshake.
    is_led = bool(leadership and leadership.leader != view.server and view.facts.has_default_timers)
    is_served = is_served or (is_led and any(route.timelines("secured") for route in routes))
    return is_brief and len(ends) >= max(_TURNED_AWAY, 2 * aborted) and is_served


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
