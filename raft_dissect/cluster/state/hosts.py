"""What an inspected host shows about its own server and its peers. These are observations, and name no cause."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.causes import Episode, attempts
from raft_dissect.cluster.state.health import health
from raft_dissect.util.addresses import is_loopback
from raft_dissect.util.quorum import majority

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.cluster.state.causes import Attempt
    from raft_dissect.values.host import ProbeOutcome

_ANSWERED: dict[ProbeOutcome, Attempt] = {"refused": "port refused", "stalled": "process unanswered"}
"""The failed probes that reached the host."""


def inspected(facts: ClusterFacts, name: ServerName) -> Iterator[Episode]:
    """Yield an episode for each inspection or probe that found a server missing."""
    for view in facts.hosts:
        place = view.place
        # A server with a damaged directory may be restarted, but exits at once.
        is_back = (facts.last_seen(name) or place) > place or (view.has_started and not view.facts.is_damaged)
        if name == view.server and (view.is_stopped or view.is_paused) and not is_back:
            state = attempts("process exited" if view.is_stopped else "process paused")
            yield Episode(name, state, place, place, None, "host")
        if name in view.unanswering:
            yield Episode(name, attempts("process unanswered"), place, place, None, "probe")
        for probed, probe in view.probes:
            if probed == name and not is_sending(facts, name) and (found := _probed(facts, view, name, probe.outcome)):
                yield Episode(name, found, place, place, None, "probe")


def _probed(facts: ClusterFacts, view: HostView, name: ServerName, outcome: ProbeOutcome) -> frozenset[Attempt]:
    """Return the outcomes of a failed probe. Silence counts only at the leader, because another path may work.

    A follower or a spare does not see the leader's connections, which may outlive a listener or an address.
    """
    leader = facts.acting_leader(view.place.time_ns)
    is_unseen = not facts.last_seen(name) and all(failure.receiver != name for failure in facts.unreached)
    is_led_elsewhere = leader.leader != view.server if leader else view.is_spare and has_responding_quorum(facts, view)
    if outcome == "refused" and is_unseen and is_led_elsewhere and name != view.server:
        return attempts()
    if outcome in _ANSWERED:
        return attempts(_ANSWERED[outcome])
    if outcome == "responded" or leader is None or not leader.leader == view.server != name or _is_alone(facts, view):
        return attempts()
    return (
        attempts("observer answered", "host unanswered") if outcome == "unreachable" else attempts("observer answered")
    )


def _is_alone(facts: ClusterFacts, view: HostView) -> bool:
    """Whether none of several peers responds to a probe or sends a message, so that nothing clears this host."""
    peers = [name for name, _ in view.probes if name != view.server]
    return len(peers) > 1 and not reaches_a_peer(view) and not any(is_sending(facts, name) for name in peers)


def refuses_while_running(facts: ClusterFacts, name: ServerName) -> bool:
    """Whether a server refused a probe, although its host shows its process, or it has a connection to the prober."""
    is_running = any(view.server == name and not (view.is_stopped or view.has_exited) for view in facts.hosts)
    return any(
        probed == name and probe.outcome == "refused" and (is_running or view.is_connected_to(probe))
        for view in facts.hosts
        for probed, probe in view.probes
    )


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


def lacks_address(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a server's address is missing from its host, and nothing suggests that it is translated."""
    host = view.facts
    is_proven = host.is_bound_to_address or host.is_duplicate or host.address_instead is not None
    return host.has_address is False and (is_proven or not _is_reached(facts, view))


def _is_reached(facts: ClusterFacts, view: HostView) -> bool:
    """Whether connections reach a host's server. A sole voter leads even if none does."""
    own, process = view.facts.own, view.facts.process
    if own is None or process is None:
        return False
    if not leads_alone(facts, view):
        return process.is_contacted or has_leader(facts, view)
    dials_itself = own.address in process.peers  # its application connects to its address too
    return view.own_probe == "responded" or dials_itself or (process.is_contacted and bool(process.peers))


def leads_alone(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a host's server is the only voter, and no other member sends it Raft messages."""
    return voters_of(facts) == [view.server] and not any(
        is_sending(facts, name) for name, _ in facts.listed if name != view.server
    )


def has_responding_quorum(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a majority of the voters responds to probes with a valid certificate, without the local server."""
    voters = voters_of(facts)
    valid = {name for name, probe in view.probes if not (view.is_expired(probe) or view.is_premature(probe))}
    return sum(view.responds(name) for name in valid & {*voters} - {view.server}) >= majority(len(voters))


def may_be_electing(facts: ClusterFacts, view: HostView) -> bool:
    """Whether another voter has failed. It may have been the leader, and an election can take a minute."""
    failed = {name for name, _ in view.probes if not view.responds(name)}
    failed |= {absence.server for absence in facts.absences if absence.kind == "down"}
    failed |= {failure.receiver for failure in facts.unreached if failure.kind == "refused"}
    return any(name in failed and name != view.server for name in voters_of(facts))


def may_lead_unseen(facts: ClusterFacts, view: HostView) -> set[ServerName]:
    """Return the voters that a leaderless voter fails to reach, while nothing shows that the others miss them too.

    If their leader were gone, the remaining majority would request votes, or grant them.
    """
    voters = {*voters_of(facts)}
    is_shared = any(election.candidate != view.server or election.granted for election in facts.elections)
    if view.server not in voters or is_shared or facts.current_leader or facts.unseen_leaders:
        return set()
    failed = {lost.receiver for lost in facts.unreached if lost.ended is None} & voters - {view.server}
    return failed if len(voters - failed) >= majority(len(voters)) else set()


def reaches_a_peer(view: HostView) -> bool:
    """Whether another host has answered a probe, if only with a refusal. Otherwise this host may be cut off."""
    return any(probe.outcome in ("responded", *_ANSWERED) for name, probe in view.probes if name != view.server)


def wrongly_dialled(facts: ClusterFacts, view: HostView) -> set[ServerName]:
    """Return the peers that a follower seeks at a wrong address, and the hosts that it dials instead.

    Unlike a leader's, its failures do not keep them from working.
    """
    if facts.current_leader is None or facts.current_leader.leader == view.server:
        return set()
    hosts = (host for name, member in facts.listed if name in view.misled for host in member.hosts)
    return {name for name in (*view.misled, *hosts) if name != view.server}


def singled_out(facts: ClusterFacts, view: HostView) -> list[ServerName]:
    """Return the peers that fail a probe, while this host exchanges messages with a leader that passes its own."""
    leader = health(facts).leader
    is_working = leader is not None and leader.leader != view.server and view.responds(leader.leader)
    failed = [name for name, probe in view.probes if probe.outcome != "responded"]
    return failed if is_working and has_leader(facts, view) else []


def is_uncontacted(facts: ClusterFacts, view: HostView) -> bool:
    """Whether the other voters respond to probes, but no leader or candidate connects to this host."""
    own, process = view.facts.own, view.facts.process
    if own is None or process is None or view.is_spare or has_leader(facts, view):
        return False
    if process.is_contacted and not view.attempts.is_turned_away:  # LXD may keep an API connection to a removed member
        return False
    if may_be_electing(facts, view) and not view.attempts.is_turned_away:
        return False
    end_ns = (facts.end or view.place).time_ns
    # If a leader has only just lost its connections, it or a candidate may still open a new one.
    was_led = any(end_ns - found.last.time_ns < facts.timing.campaign_ns for found in facts.leaders)
    is_due = end_ns - view.first.time_ns >= facts.timing.following_ns and (view.attempts.is_turned_away or not was_led)
    is_settled = view.place.time_ns - process.started_ns >= facts.timing.reconnect_ns
    is_led = view.attempts.is_turned_away and facts.current_leader is not None
    return is_due and is_settled and (is_led or has_responding_quorum(facts, view))


def is_blocked(facts: ClusterFacts, view: HostView) -> bool:
    """Whether the peers' connection attempts fail, although the local server has been able to accept them."""
    process = view.facts.process
    if process is None or process.is_out_of_files or not (view.attempts.failing and view.accepts_connections):
        return False
    is_stalled = view.own_probe == "stalled"
    is_settled = view.place.time_ns - process.started_ns >= facts.timing.reconnect_ns
    # A member that works with its leader is not the reason for a timeout, but only its own host can send a reset.
    is_working = process.is_contacted and has_leader(facts, view) and not view.attempts.is_resetting
    return is_settled and not is_stalled and not is_working


def is_hung(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a server's event loop is blocked, and has owed Raft messages for longer than most statements take."""
    if view.server is None or not view.is_loop_blocked:
        return False
    is_due = view.place.time_ns - view.first.time_ns >= facts.timing.hung_ns
    return is_due and facts.last_seen(view.server) is None and not (view.is_spare or view.is_sole_voter)


def stalls_its_peers(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a server without a leader leaves handshakes unanswered, so that its peers cannot deliver responses."""
    return view.server in view.overdue and not has_leader(facts, view)


def is_confined(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a server listens only on loopback, although it has remote peers and no proxy connects it to them."""
    is_remote = not all(is_loopback(host) for member in view.facts.members for host in member.hosts)
    is_proxied = view.server is not None and is_sending(facts, view.server) and has_leader(facts, view)
    return view.is_on_loopback and is_remote and not is_proxied


def is_unreachable(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a fault at this host keeps its peers' responses away. Raft responds on the peer's connection."""
    is_deaf = view.facts.process is not None and (not view.accepts_connections or is_confined(facts, view))
    is_cut_off = view.facts.is_cut_off or (bool(view.attempts.intercepted) and not has_leader(facts, view))
    return is_deaf or is_cut_off or lacks_address(facts, view) or is_uncontacted(facts, view) or is_blocked(facts, view)


def sole_leader(facts: ClusterFacts, view: HostView) -> ServerName | None:
    """Return the only voter, if it runs and has nobody to send heartbeats to. It elects itself when it starts."""
    voters = voters_of(facts)
    failed = (name for name, probe in view.probes if probe.outcome != "responded" and name != view.server)
    refusals = (lost for lost in facts.unreached if lost.kind == "refused")
    stopped = (lost.receiver for lost in refusals if lost.last > (facts.last_seen(lost.receiver) or view.place))
    missing = {*facts.still_missing, *view.unrouted, *view.unacknowledging, *failed, *stopped}
    missing -= {view.server} if view.is_loop_blocked else set()  # nobody can replace it during a long statement
    replicas = [name for name, member in facts.listed if member.role != "spare" and name not in missing]
    if len(voters) != 1 or replicas != voters:
        return None
    is_informed = view.server == voters[0] or (view.is_spare and not view.is_stopped)
    return voters[0] if is_informed and view.shows_running(voters[0]) else None


def has_no_quorum(facts: ClusterFacts, view: HostView) -> bool:
    """Whether too few voters run. The roles that a stopped server has stored may have changed since.

    After a forced recovery, the members that it has dropped may still form a quorum. So may those that a failed disk
    has kept out of its list.
    """
    if view.facts.is_reconfigured or view.facts.is_unreadable:
        return False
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
