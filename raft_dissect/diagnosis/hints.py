"""What an inspected host shows that leaves the cluster's state as it is, but may explain the operator's trouble."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.quorum import USUAL_VOTERS
from raft_dissect.cluster.thresholds import RETRY_NS
from raft_dissect.diagnosis.blocked import exclusions, rejections_on_path
from raft_dissect.diagnosis.drops import kernel_faults, kernel_filters
from raft_dissect.diagnosis.findings import Step
from raft_dissect.diagnosis.histories import past_trouble
from raft_dissect.diagnosis.probes import leave_loopback
from raft_dissect.diagnosis.uptimes import past_restarts
from raft_dissect.diagnosis.words import server, servers
from raft_dissect.util.addresses import split
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView

_NEARLY_ALL = 0.9
_SILENT = ("unanswered", "unacknowledged", "unresolved")


def host_hints(facts: ClusterFacts, view: HostView, named: Collection[ServerName]) -> Iterator[Step]:
    """Yield the hints of one host. The servers in `named` already have a finding."""
    yield from _failing_joins(view)
    process = view.facts.process
    if view.server is None or process is None:
        return
    name = server(view.server)
    is_leader = facts.current_leader is not None and facts.current_leader.leader == view.server
    if is_leader:
        yield from _past_waits(facts)
    yield from kernel_faults(view)
    yield from stuck_connections(view, named)
    yield from _aborted_handshakes(view, view.server, named)
    yield from _missed_probes(facts, view, view.server, named)
    yield from past_trouble(facts, view, named)
    yield from past_restarts(view, is_troubled=facts.current_leader is None or view.server in named)
    if process.has_proxy:
        yield Step(
            f"{name} runs with an HTTPS proxy that does not exempt all members",
            "if requests between members fail, add their addresses to the daemon's NO_PROXY, "
            "and restart it while the other voters form a quorum",
        )
    limit = process.max_open_files
    if limit is not None and process.open_files >= _NEARLY_ALL * limit and not process.is_out_of_files:
        yield Step(f"{name} uses {process.open_files:,} of {limit:,} file descriptors", "check what holds them")
    is_unseen = [found.leader for found in facts.leaders] == [view.server] and not facts.elections and not named
    if is_unseen and view.has_new_term:
        yield Step(f"{name} entered term {view.facts.term} only {duration(view.facts.term_seconds or 1)} ago", "")


def _past_waits(facts: ClusterFacts) -> Iterator[Step]:
    """Describe the statements that were slow earlier in a check. They may belong to a periodic job."""
    if len(facts.long_waits) > 1 and not (facts.write_doubt or facts.absences):
        yield Step(
            f"{len(facts.long_waits)} statements waited for up to {duration(max(facts.long_waits))} during the check",
            "find them with `sql --top`, in a capture from `health --write`",
        )


def slow_peers(view: HostView) -> Iterator[Step]:
    """Yield a hint if the kernel measures high round-trip times. Such a path gives a short capture too few samples."""
    if view.server is not None and view.slow_peers:
        peers, seconds = zip(*view.slow_peers, strict=True)
        whose = f"{server(view.server)} first" if peers[1:] else "both hosts"
        yield Step(
            f"TCP round-trip time from {server(view.server)} to {servers(peers)} is {duration(min(seconds))}",
            f"check the distance, and whether a link is saturated, at {whose}",
        )


def stuck_connections(view: HostView, named: Collection[ServerName]) -> Iterator[Step]:
    """Yield a hint if the kernel keeps retransmitting to peers, unless either end is in `named`."""
    peers = [peer for peer in view.unacknowledging if peer not in named]
    if view.server is not None and view.server not in named and peers:
        is_own = 1 < len(peers) == len(view.facts.members) - 1  # one fault here is likelier than one at every peer
        subject, verb = ("a connection", "keeps") if len(peers) == 1 else ("connections", "keep")
        yield Step(
            f"{subject} from {server(view.server)} to {servers(peers)} {verb} retransmitting",
            "check this host's link, address and firewall first, then the path's MTU"
            if is_own
            else "check these hosts, their firewalls and the path's MTU",
        )


def unusual_paths(facts: ClusterFacts, view: HostView) -> Iterator[Step]:
    """Yield the host's settings that may explain why it cannot reach some peers. A working host may have them too."""
    if view.server is None:
        return
    failing = _failing_peers(facts, view)
    yield from (*kernel_faults(view), *(kernel_filters(view) if failing else ()))
    if failing and view.facts.silent_gateway is not None and not view.facts.lacks_carrier:
        yield Step(
            f"the gateway of {server(view.server)}, {view.facts.silent_gateway}, answers no ARP or NDP request",
            "check `ip route`, and that router",
        )
    if failing and view.attempts.other_source not in (None, *(fault.foreign_source for fault in view.nat_faults)):
        yield Step(
            f"{server(view.server)} connects from {view.attempts.other_source}, not from its own address",
            "check that the peers can reach and admit that address, and its routes and source NAT rules",
        )
    yield from _running_elsewhere(facts, view, view.server)
    yield from peer_routes(facts, view)
    yield from rejections_on_path([fault for fault in exclusions(facts) if fault.sender == view.server])
    yield from _router_errors(facts, view.server)


def _running_elsewhere(facts: ClusterFacts, view: HostView, own: ServerName) -> Iterator[Step]:
    """Describe the peers that seem down, although something on their hosts acts like them. It may be a mere client."""
    down = {found.server for found in facts.absences if found.kind == "down" and found.is_current}
    if names := sorted(down.intersection(view.still_dialling), key=str):
        hosts, verb = ("hosts", "keep") if names[1:] else ("host", "keeps")
        yield Step(
            f"the {hosts} of {servers(names)} {verb} connecting to {server(own)}",
            "if a server is already running there, check its listening address with `ss -tlnp`",
        )


def _router_errors(facts: ClusterFacts, own: ServerName) -> Iterator[Step]:
    """Describe the peers that a router keeps reporting as unreachable. That is no news if one is gone or moved."""
    gone = {found.server for found in facts.absences if found.kind == "gone" and found.is_current}
    gone |= {found.server for found in facts.rebindings if found.is_proven and not found.is_over}
    since_ns = facts.end.time_ns - RETRY_NS if facts.end else 0
    reported: dict[tuple[str, bool], dict[ServerName, None]] = {}
    for lost in (lost for lost in facts.unreached if (lost.sender, lost.kind) == (own, "unreachable")):
        is_news = lost.is_expired or (lost.times > 1 and lost.receiver not in gone)
        if is_news and lost.last.time_ns >= since_ns and lost.by and lost.by != split(lost.address)[0]:
            reported.setdefault((lost.by, lost.is_expired), {})[lost.receiver] = None
    for (router, is_expired), peers in reported.items():
        if is_expired:
            yield Step(
                f"packets for {servers([*peers])} exceed their TTL at router {router}", "check for a routing loop"
            )
        else:
            yield Step(f"router {router} reports {servers([*peers])} as unreachable", "check its routes and its links")


def _failing_peers(facts: ClusterFacts, view: HostView) -> set[ServerName]:
    failing = {*view.unrouted, *view.unacknowledging, *view.attempts.failing}
    failing |= {
        found.server for found in facts.absences if not (found.ended or found.unwatched or found.kind == "down")
    }
    failing |= {lost.receiver for lost in facts.unreached if lost.kind in _SILENT and lost.ended is None}
    failing |= {name for name, probe in view.probes if probe.outcome in ("timeout", "unreachable")}
    failing |= {name for fault in facts.link_faults if fault.ended is None for name in fault[:2]}
    return failing


def peer_routes(facts: ClusterFacts, view: HostView) -> Iterator[Step]:
    """Yield the host's unusual routes and neighbour entries for the peers that it cannot reach."""
    if view.server is None:
        return
    failing = _failing_peers(facts, view)
    diverted = [name for name, member in facts.listed if member.address in view.facts.diverted]
    if diverted and failing.issuperset(diverted):  # otherwise that route does lead to the cluster
        yield Step(
            f"{server(view.server)} routes packets for {servers(diverted)} to a gateway or to another interface",
            "check `ip route` for a stale route or an overlapping subnet, such as that of a container bridge or a VPN",
        )
    static = (name for name, member in facts.listed if member.address in view.facts.static_neighbours)
    if pinned := [name for name in static if name in failing]:
        yield Step(
            f"{server(view.server)} has a static neighbour entry for {servers(pinned)}",
            "check that the MAC address in `ip neigh` is still correct",
        )
    twins = [name for name, member in facts.listed if member.address in view.facts.sharing_mac]
    taken = {found.server for found in facts.rebindings if found.is_proven and not found.is_over}
    # A switch sends to the twin that it heard last, so their outages alternate.
    failing |= {fault.receiver for fault in facts.link_faults if fault.kind == "blocked"}
    if not (failing - {*view.misled} - taken).isdisjoint(twins):  # proxy ARP and ipvlan share one on purpose
        names = twins if twins[1:] else [view.server, *twins]
        yield Step(f"{servers(names)} have the same MAC address", "check `ip link` there, if a host was cloned")


def _aborted_handshakes(view: HostView, name: ServerName, named: Collection[ServerName]) -> Iterator[Step]:
    """Describe the peers that fail all handshakes. A follower cannot see whether they still reach the leader."""
    peers = [peer for peer in view.attempts.untrusted_peers if peer not in named]
    if peers and name not in named:
        yield Step(
            f"TLS handshakes between {server(name)} and {servers(peers)} keep failing",
            "compare their cluster certificates and their clocks",
        )


def _missed_probes(
    facts: ClusterFacts, view: HostView, own: ServerName, named: Collection[ServerName]
) -> Iterator[Step]:
    """Describe the peers that respond now, but did not a moment ago. A follower has no other sign of their trouble."""
    probes = (probe for earlier in view.earlier for probe in earlier.probes or ())
    missed = {probe.address for probe in probes if probe.outcome in ("timeout", "unreachable", "stalled")}
    known = {own, *named, *view.missing_routes.peers, *(absence.server for absence in facts.absences)}
    known |= {name for fault in facts.link_faults for name in fault[:2]}
    peers = [name for name, probe in view.probes if probe.address in missed and view.responds(name)]
    if peers := [name for name in peers if name not in known]:
        yield Step(
            f"an earlier probe from {server(own)} to {servers(peers)} got no response",
            "check the load of both ends, and the network between them",
        )


def _failing_joins(view: HostView) -> Iterator[Step]:
    """Describe the hosts that are no members, and fail to connect. The cluster works, but they cannot join it."""
    own, attempts = view.facts.own, view.attempts
    if view.server is None or own is None:
        return
    if caller := attempts.refused_outsider:
        yield Step(
            f"{server(view.server)} listens only on {own.hosts[0]}, and connections from {caller} are refused",
            f"if that host is joining, {leave_loopback(own)}",
        )
    # In a complete cluster, the firewall is more likely meant to keep that host out.
    if (caller := attempts.blocked_outsider) and len(view.facts.members) < USUAL_VOTERS:
        yield Step(
            f"connections from the unlisted host {caller} are dropped or rejected",
            f"if that host is joining, allow it in the firewall of {server(view.server)}",
        )
    if caller := attempts.untrusted_outsider:
        yield Step(
            f"TLS handshakes from the unlisted host {caller} keep failing",
            "if that host is joining, check its cluster certificate and its clock",
        )
