"""Which packets an inspected host itself drops or rejects, and which probes therefore say nothing about its peers.

A capture sees inbound packets before the firewall, and outbound packets after it. Comparing it with what the server
and the probes experienced shows what the firewall did.
"""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.exclusion import without_excluded_probes
from raft_dissect.cluster.state.host_drops import hindered_peers, with_dropped_handshakes, with_filtered_peers
from raft_dissect.cluster.state.observable import would_show
from raft_dissect.cluster.thresholds import BLOCKED_NS, IN_FLIGHT_NS, MIN_REFUSALS, RECENT_NS
from raft_dissect.util.addresses import canonical, is_loopback, port_number, split
from raft_dissect.util.units import SECOND_NS
from raft_dissect.values.host import Probe

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import Attempts, HostView
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.observed.observations import Observations
    from raft_dissect.observed.probes import CapturedProbes
    from raft_dissect.values import Place


def with_filtering(view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations) -> HostView:
    """Complete `view.attempts`, and keep only the probes that tested a peer."""
    answered = dict(_answered_after_all(view, facts, observations))
    uncaptured = dict(_uncaptured(view, facts, evidence, observations))
    formerly = dict(_formerly_uncaptured(view, facts, evidence, observations))
    probes = ((name, Probe(probe.address, "responded") if name in answered else probe) for name, probe in view.probes)
    lifted = {name: back for name, back in view.reopened if formerly.get(name)}
    view = view._replace(
        probes=tuple(found for found in probes if found[0] not in uncaptured),
        reopened=tuple(found for found in view.reopened if found[0] not in formerly),
    )
    ignored = *view.attempts.ignored, *(name for name, is_ignored in answered.items() if is_ignored)
    unanswerable = view.server, *view.missing_routes.peers  # without a route or a carrier, it sends no ACK either
    attempts = view.attempts._replace(
        uncaptured=tuple(name for name, is_proven in uncaptured.items() if is_proven),
        dropped_locally=_dropped_locally(view, facts, evidence),
        ignored=tuple(name for name in dict.fromkeys(ignored) if name not in unanswerable),
        unresolved=_unresolved(view, facts, evidence),
        undelivered=_undelivered(view, facts, evidence),
        recovered=() if view.attempts.other_mac else tuple(_recovered(view, facts, evidence, observations)),
    )
    attempts = _with_rejections(attempts, lifted, view, facts, evidence)
    attempts = with_dropped_handshakes(_with_ended_drops(attempts, view, facts, evidence, observations), view, evidence)
    attempts = with_filtered_peers(attempts, view, evidence)
    conclusive = _conclusive_probes(without_excluded_probes(view, facts, evidence), attempts)
    current = (found for found in conclusive if not _is_outdated(*found, view, evidence))
    return view._replace(attempts=attempts, probes=tuple(current))


def probe_target(name: ServerName, facts: ClusterFacts) -> tuple[set[str], int | None]:
    """Return the hosts and the port to which the probes of a listed member go."""
    member = dict(facts.listed)[name]
    return {*map(canonical, member.hosts)}, port_number(member.address)


def own_probes(name: ServerName, view: HostView, facts: ClusterFacts, observations: Observations) -> CapturedProbes:
    """Return the captured probes that this host may have sent to a member. A switch also floods those of the others."""
    members = {canonical(host) for other, member in facts.listed if other != name for host in member.hosts}
    own = {*map(canonical, view.facts.own.hosts if view.facts.own else ())}  # several members can share a host
    return observations.probes.besides(members - own)


def _with_rejections(
    attempts: Attempts, lifted: Mapping[ServerName, Place], view: HostView, facts: ClusterFacts, evidence: Evidence
) -> Attempts:
    """Add the host's own rejections. `lifted` has the peers whose probes left no packet, until they succeeded."""
    peers = _rejected_locally(view, (*attempts.uncaptured, *lifted), facts, evidence)
    until = _reconnected(view, peers, facts, evidence) or max(lifted.values(), default=None)
    if attempts.uncaptured or until is None:  # a probe that succeeds refutes a rejection that seems to last
        return attempts._replace(rejected_locally=tuple(name for name in peers if not view.responds(name)))
    return attempts._replace(rejected_locally=peers, rejected_until=until)


def _answered_after_all(
    view: HostView, facts: ClusterFacts, observations: Observations
) -> Iterator[tuple[ServerName, bool]]:
    """Yield the peers whose responses reached this host but not the probe, and whether the host discarded them.

    The local server's responses may be to the probes of other hosts.
    """
    for name, probe in (found for found in view.probes if found[0] != view.server):
        probes, target = own_probes(name, view, facts, observations), (*probe_target(name, facts), view.place.time_ns)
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
    hindered = hindered_peers(view)
    dropped = (name for name, probe in view.probes if probe.outcome in ("timeout", "stalled") and name in hindered)
    untested = *attempts.unsent, *attempts.unresolved, *dropped, *(silent if attempts.is_resetting else ())
    if not any(view.responds(name) for name, _ in view.probes if name != view.server):
        # If a peer's data does not arrive, neither may its part of the handshake.
        untested += tuple(n for n, probe in view.probes if probe.outcome == "stalled" and n in attempts.undelivered)
    return tuple(
        (name, probe) for name, probe in view.probes if probe.outcome not in own_doing and name not in untested
    )


def _is_outdated(name: ServerName, probe: Probe, view: HostView, evidence: Evidence) -> bool:
    """Whether a member that refused a probe has accepted a connection since, and refused no later one."""
    refused = evidence.at_port(name, "refused").last_until(evidence.end.time_ns) if probe.outcome == "refused" else None
    return bool(refused and evidence.at_port(name, "accepted").first_from(max(refused, view.place).time_ns + 1))


def _uncaptured(
    view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations
) -> Iterator[tuple[ServerName, bool]]:
    """Yield the peers whose denied probes have no SYN in the capture, and whether the capture would show one."""
    recent = [probe for found in (*view.earlier, view.facts) for probe in found.probes or ()]
    for name, latest in view.probes:
        denied = (probe.denied_ns for probe in recent if probe.address == latest.address and probe.denied_ns)
        times = [time_ns for time_ns in denied if _was_capturing(name, time_ns, view, evidence)]
        if latest.denied_ns and times and not _has_syn(name, view, times[0], evidence.end.time_ns, facts, observations):
            yield name, any(_is_complete(time_ns, evidence) for time_ns in times)


def _formerly_uncaptured(
    view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations
) -> Iterator[tuple[ServerName, bool]]:
    """Like `_uncaptured`, for the last denied probe of each peer that has responded since."""
    denied = dict(view.last_denied_ns)
    for name, back in view.reopened:
        is_known = name in denied and _was_capturing(name, denied[name], view, evidence)
        if is_known and not _has_syn(name, view, denied[name], back.time_ns, facts, observations):
            yield name, _is_complete(denied[name], evidence)


def _was_capturing(name: ServerName, time_ns: int, view: HostView, evidence: Evidence) -> bool:
    """Whether an interface was being captured when a remote peer was probed. The first round may precede that."""
    if view.server is None or view.is_stopped or not evidence.sees_tcp:
        return False
    return view.first.time_ns <= time_ns and _is_remote(name, view.server, evidence)


def _is_complete(time_ns: int, evidence: Evidence) -> bool:
    """Whether the packets of a moment were neither dropped, nor are still in the ring."""
    return time_ns + SECOND_NS < evidence.end.time_ns and not evidence.drops.within(time_ns, time_ns + SECOND_NS)


def _has_syn(
    name: ServerName, view: HostView, first_ns: int, last_ns: int, facts: ClusterFacts, observations: Observations
) -> bool:
    """Whether a failed probe of this host was captured."""
    probes = own_probes(name, view, facts, observations)
    return probes.has_unanswered(*probe_target(name, facts), first_ns - IN_FLIGHT_NS, last_ns)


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
    stuck = {
        name
        for name, member in facts.listed
        if name != own and any((canonical(host), split(member.address)[1]) in unsent for host in member.hosts)
    }
    return tuple(
        name
        for name, _ in facts.listed
        if name in stuck or (stuck and _never_left(own, name, facts, evidence))
        if name not in (own, *view.missing_routes.peers, *view.misled, *dict(view.slow_peers))
        if not (view.responds(name) or _was_reached(name, own, evidence))
    )


def _never_left(own: ServerName, peer: ServerName, facts: ClusterFacts, evidence: Evidence) -> bool:
    """Whether attempts to connect timed out without any packet. A follower soon stops dialling all but its leader.

    A SYN that waits for a neighbour reply leaves no packet either.
    """
    failures = [lost for lost in facts.unreached if lost[:2] == (own, peer) and lost.ended is None]
    is_uncaptured = all(lost.kind == "unanswered" and not lost.captured for lost in failures)
    return is_uncaptured and any(would_show(lost, evidence) for lost in failures)


def _with_ended_drops(
    attempts: Attempts, view: HostView, facts: ClusterFacts, evidence: Evidence, observations: Observations
) -> Attempts:
    """End the drops towards the peers for which an attempt was captured. A socket keeps its backoff after a repair."""
    period = view.place.time_ns - BLOCKED_NS, evidence.end.time_ns
    if evidence.drops.within(*period):  # the capture may lack such an attempt
        return attempts._replace(dropped_locally=())
    left = tuple(
        name
        for name in attempts.dropped_locally
        if _has_syn(name, view, *period, facts, observations) or _has_unacknowledged_data(name, view, evidence)
    )
    attempts = attempts._replace(dropped_locally=tuple(name for name in attempts.dropped_locally if name not in left))
    if not left or attempts.rejected_locally:
        return attempts
    return attempts._replace(rejected_locally=left, rejected_until=view.first)


def _has_unacknowledged_data(name: ServerName, view: HostView, evidence: Evidence) -> bool:
    """Whether new data for a peer was captured, and not acknowledged. A rule against SYNs lets old connections work."""
    held = (found for route in evidence.routes(name, view.server) for found in route.open if not found.is_synthesized)
    period = range(view.place.time_ns, evidence.end.time_ns - IN_FLIGHT_NS)
    if evidence.at_port(name, "unsent", view.server).first_from(period.start):
        return False  # only a system call shows that data
    return any(found.sent.last_ns in period and not found.is_acknowledged for found in held)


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
