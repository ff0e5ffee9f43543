"""Findings from the probes of `health --probe`, and from the addresses and names that were probed."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import follows, health
from raft_dissect.cluster.state.hosts import (
    has_leader,
    has_responding_quorum,
    is_confined,
    is_sending,
    is_unreachable,
    lacks_address,
    leads_alone,
    may_be_electing,
    voters_of,
)
from raft_dissect.cluster.state.out_of_reach import campaigning_voters, quorum_beyond_probes
from raft_dissect.cluster.state.quorum import USUAL_VOTERS, possible_successors
from raft_dissect.cluster.thresholds import BACKOFF_NS, MIN_LOSSES
from raft_dissect.diagnosis.black_holes import black_holes
from raft_dissect.diagnosis.blocked import exclusions, for_overflow
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.handshakes import interception, other_program
from raft_dissect.diagnosis.partitions import for_single_path, no_recovery
from raft_dissect.diagnosis.words import hosts_of, listed, quorum_impact, server, servers
from raft_dissect.util.addresses import is_loopback, split
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import SECOND_NS, duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, Leadership, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.values import Member
    from raft_dissect.values.host import Probe, ProbeOutcome

_UNREACHED: dict[ProbeOutcome, str] = {
    "rejected": "an ICMP error rejected the probe, as a firewall does",
    "unreachable": "there is no route to it, or it does not answer ARP or neighbour solicitations",
    "timeout": "the probe timed out",
}
_ROUND_NS = 5 * SECOND_NS
"""A probe is reported with the slowest of its round, so a server may have returned in between."""
_HEARTBEATS_NS = 5 * SECOND_NS
"""Longer than any heartbeat interval. A server that receives nothing cannot measure its cluster's."""
_HTTP_OK = 200
_SKEW_SECONDS = 10
"""LXD and Incus store a heartbeat time every 10 s, and call a member offline when theirs is 20 s old."""
_CHECK_DNS = Advice("check DNS and /etc/hosts on every member")


def peer_faults(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield what one host has found out about all members, its own included."""
    yield from _addresses(facts, view)
    yield from _wrong_records(facts, view)
    yield from _intercepted(view)
    yield from _failed_probes(facts, view)
    yield from _uncaptured_denials(view)
    yield from black_holes(facts, view)
    yield from _unanswered_clients(facts, view)
    yield from _stalled_handshakes(facts, view)
    yield from _past_refusals(facts, view)
    yield from _silent_standbys(facts, view)
    yield from certificate_faults(facts, view)
    yield from _unready(facts, view)
    yield from _clocks(view)


def _warning(kind: str, names: Sequence[ServerName], text: Description, advice: Advice) -> Finding:
    return Finding.of("warning", kind, text, advice, tuple(names), ())


def _origin(view: HostView) -> str:
    return "the probing host" if view.server is None else server(view.server)


def _addresses(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    names = {member.address: name for name, member in facts.listed}
    members = [member for member in view.facts.members if member.address in names]
    is_remote = not all(is_loopback(host) for member in members for host in member.hosts)
    for member in members:
        name, host = names[member.address], split(member.address)[0]
        is_bound = name == view.server and is_confined(facts, view)
        if member.resolved == ():
            summary = f"{server(name)} has a name that does not resolve ({host})"
            text = Description(summary, f"the lookup failed on {_origin(view)}")
            yield _warning("name_unresolved", [name], text, _CHECK_DNS)
        elif is_bound or (is_remote and is_loopback(host) and not is_sending(facts, name)):
            summary = f"{server(name)} has the loopback address {member.hosts[0]}"
            text = Description(summary, "members on other hosts cannot connect to it")
            yield _warning("misconfigured", [name], text, Advice(leave_loopback(member)))


def _wrong_records(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield the names that one host resolves to a wrong address. A non-voter's does not degrade the cluster."""
    members, leadership = dict(facts.listed), facts.current_leader
    own = [] if view.server is None or view.server in view.same_address else [view.server]
    if view.same_address:
        addresses = [members[name].address for name in view.same_address]
        summary = (
            f"{_origin(view)} resolves {listed(addresses)} to the same host, {members[view.same_address[0]].hosts[0]}"
        )
        others = [name for name in view.same_address if name not in voters_of(facts)]
        yield _warning("misconfigured", others or (*view.same_address, *own), Description(summary), _CHECK_DNS)
    elif view.misresolved and leadership is not None:
        tried = [f"{split(members[name].address)[0]} ({members[name].hosts[0]})" for name in view.misresolved]
        summary = (
            f"{_origin(view)} cannot reach {listed(tried)}, and resolves no member's name to the address from which "
            f"the leader sends ({server(leadership.leader)})"
        )
        advice = Advice(f"{_CHECK_DNS.action}, or the firewalls if the leader has both addresses")
        yield _warning("misconfigured", (*view.misresolved, *own), Description(summary), advice)


def leave_loopback(member: Member) -> str:
    """Return the action that gives a member on loopback an address that other hosts can reach."""
    host = split(member.address)[0]
    is_explicit = is_loopback(host) or host == "localhost"
    return (
        "read `raft-dissect explain addresses`"
        if is_explicit
        else f"correct {host} in /etc/hosts before its next start"
    )


def _intercepted(view: HostView) -> Iterator[Finding]:
    if view.server is not None and view.attempts.intercepted:
        text, advice = interception(view.server, view.attempts.intercepted, view.attempts.interception)
        yield _warning("probe_failed", [view.server], text, advice)


def _failed_probes(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    rejecting = {fault.receiver for fault in exclusions(facts) if fault.sender == view.server}
    view = view._replace(probes=tuple(found for found in view.probes if found[0] not in rejecting))  # have findings
    if (isolation := _isolation(facts, view)) is not None:
        if not lacks_address(facts, view):
            yield isolation
        return
    inspected = {other.server for other in facts.hosts if not other.accepts_connections}
    since_ns = view.place.time_ns - _ROUND_NS
    returned = {absence.server for absence in facts.absences if absence.ended and absence.ended.time_ns > since_ns}
    for name, probe in view.probes:
        is_known = name in inspected or (name == view.server and not _is_own_fault(facts, view))
        has_failed = probe.outcome != "responded" or name in view.closing
        if has_failed and not (is_known or (name in returned and is_sending(facts, name))):
            yield _failed_probe(facts, view, name, probe)


def _uncaptured_denials(view: HostView) -> Iterator[Finding]:
    """Yield the refusals that either end may have sent. Those that are known to be local have their own finding."""
    peers = [name for name in view.attempts.uncaptured if name not in view.attempts.unsent]
    if view.server is not None and peers:
        text = Description(
            f"{_origin(view)} cannot connect to {servers(peers)}",
            "the probes are refused, but the capture shows no packet of them",
        )
        advice = Advice(f"check the outbound rules of its own firewall, then run `health` on {servers(peers)}")
        yield _warning("probe_failed", [view.server, *peers], text, advice)


def _is_own_fault(facts: ClusterFacts, view: HostView) -> bool:
    """Whether a failed probe of the local server counts. A host behind NAT need not reach its own address.

    The leader's own application connects to that address.
    """
    leadership = facts.current_leader
    leads = leads_alone(facts, view) or (leadership is not None and leadership.leader == view.server)
    return view.own_probe == "stalled" or (bool(view.facts.has_address) and leads)


def _unanswered_clients(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield what the local application has found out. Unlike a probe, its connections reach dqlite itself."""
    for name in view.unanswering:
        summary = f"{server(name)} completes TLS handshakes, but does not respond to dqlite clients"
        text = Description(summary, "a disk or a statement may block its event loop", quorum_impact(facts, name))
        yield _warning("probe_failed", [name], text, Advice("run `sudo raft-dissect health` there"))


def _stalled_handshakes(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield the peers that may have hung before the capture. A lost response looks the same, so none is missing."""
    judged = {*facts.still_missing, *view.attempts.intercepted, *view.unreachable, *dict(view.probes)}
    # A peer that cannot accept connections still sends on its old ones. This server then has no way to respond.
    is_mute = view.server is not None and facts.last_seen(view.server) is None
    for name in () if is_unreachable(facts, view) else view.long_stalled:
        if name not in judged and (is_mute or not is_sending(facts, name)):
            wait = duration(dict(view.awaited)[name] / SECOND_NS)
            summary = f"{server(name)} has not answered a TLS handshake for {wait}"
            text = Description(summary, "its host acknowledged the request, as it does for a hung process")
            advice = Advice("run `sudo raft-dissect health` there, and if it finds no fault, check the path's MTU")
            yield _warning("probe_failed", [name], text, advice)


def _past_refusals(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield the outages that only probes have shown. At a follower, they are the only sign of a restart loop."""
    is_excluded = any(fault.is_reset and fault.sender == view.server for fault in facts.link_faults)
    for name, back in view.reopened:
        if not (is_excluded or facts.absences_of(name, view.first, back)):
            text = Description(f"{server(name)} refused connections during the check", "it responds again")
            advice = Advice("check its log, unless a restart was planned")
            yield _warning("probe_failed", [name], text, advice)._replace(ended=back)


def _isolation(facts: ClusterFacts, view: HostView) -> Finding | None:
    """Describe a host that reaches too few members. It cannot tell whether their hosts or its own link have failed."""
    peers = dict(sorted(((name, probe.outcome) for name, probe in view.probes if name != view.server), key=str))
    failed, voters = [name for name, outcome in peers.items() if outcome != "responded"], voters_of(facts)
    unreached = [name for name in failed if peers[name] in _UNREACHED]
    if view.server is None or view.facts.is_joining:  # a joining server knows only some addresses, and no roles
        return None
    if not any(name in unreached and member.role != "spare" for name, member in facts.listed):
        return None
    found = health(facts)
    own = (each for each in facts.rebindings if each.server == view.server and not each.is_over)
    if (rival := next((each for each in own if len(each.macs) > 1), None)) is not None:
        summary = f"{_origin(view)} gets no response from {servers(failed)}, and another host may have its address"
        advice = Advice(f"find the MAC addresses {listed(rival.macs)} with `ip link`")
        return _warning("probe_failed", [view.server], Description(summary), advice)
    if found.leader is None and failed == unreached and failed[1:] and campaigning_voters(facts).issuperset(failed):
        text = Description(f"{_origin(view)} cannot connect to {servers(failed)}, although their vote requests arrive")
        advice = Advice(f"check the firewalls on {hosts_of(failed)}, then on the path and on this host")
        return _warning("probe_failed", [view.server, *failed], text, advice)
    is_silent = len(unreached) == len(peers) and not _sees_moved_peer(facts, view.server)
    if found.state == "no_leader" and found.members.lacking and not is_silent:
        return None  # its link works, and the absences name the voters
    if found.leader is None and len({*voters} - {*failed} | _respondents(facts, view)) < majority(len(voters)):
        otherwise = "only this member is cut off" if is_silent else "the network is partitioned"
        if possible_successors(facts, found.members) and not facts.leaders:
            otherwise += " or the others have new voters"
        doubt = "" if found.state == "no_leader" else f" unless {otherwise}"
        fault = "gets no response from" if failed == unreached else "cannot connect to"
        summary = f"{_origin(view)} {fault} {servers(failed)}, so quorum is lost{doubt}"
        action = _for_isolation(failed, is_silent=is_silent)
        advice = Advice(f"{action}; {no_recovery(beyond)}" if (beyond := quorum_beyond_probes(facts, view)) else action)
        return _warning("probe_failed", [view.server], Description(summary), advice)
    if not is_silent or (has_leader(facts, view) and len(peers) == 1):
        return None
    summary = f"{_origin(view)} cannot connect to any other member"
    text = Description(summary, f"the probes of {servers(unreached)} failed")
    return _warning("probe_failed", [view.server], text, Advice("check its own link and firewall, and then the others"))


def _for_isolation(failed: Sequence[ServerName], *, is_silent: bool) -> str:
    """Return the action for a member that reaches too few others. Unless all are silent, its own link works."""
    path = "this member's link, routes and firewall" if is_silent else "the routes and firewalls on the path"
    suspects = [hosts_of(failed), path]
    is_own = is_silent and len(failed) >= USUAL_VOTERS  # so many hosts rarely fail together
    return "check " + ", then ".join(reversed(suspects) if is_own else suspects)


def _sees_moved_peer(facts: ClusterFacts, own: ServerName) -> bool:
    """Whether a peer sends from a new address. No probe tests it there, but it shows that this host's link works."""
    return any(
        facts.last_seen(move.successor) if move.is_proven else is_sending(facts, move.successor)
        for move in facts.rebindings
        if move.successor is not None and not move.is_over and own not in move.servers
    )


def _respondents(facts: ClusterFacts, view: HostView) -> set[ServerName]:
    """Return the voters that responded to a host's latest vote request, on connections that still work."""
    latest = next((election for election in reversed(facts.elections) if election.candidate == view.server), None)
    if latest is None or view.place.time_ns - latest.place.time_ns > facts.timing.campaign_ns:
        return set()
    return {*latest.granted, *(refusal.voter for refusal in latest.refused)}


def _for_unreached(member: Member, probe: Probe) -> str:
    if probe.outcome == "rejected":
        return f"open port {split(probe.address)[1]} in the firewall on its host, or on the path to it"
    host = "its host, its process" if probe.outcome == "timeout" else "its host"  # a full backlog drops SYNs too
    if member.resolved:
        return f"check {host}, the firewalls on the path, and that {listed(member.resolved, 'or')} is its address"
    return f"check {host}, its address and the firewalls on the path"


def _failed_probe(facts: ClusterFacts, view: HostView, name: ServerName, probe: Probe) -> Finding:
    action = "check its log, its load and its disk" if name == view.server else "run `sudo raft-dissect health` there"
    is_absent = any(absence.server == name and absence.ended is None for absence in facts.absences)
    if probe.outcome in ("unreachable", "timeout") and (source := _other_source(facts, name)):
        fault, detail = f"cannot be reached at {probe.address}, but sends from {source}", _UNREACHED[probe.outcome]
        action = f"check whether its address has changed to {source}, and the firewalls on the path"
    elif probe.outcome in _UNREACHED:
        origin = "its own host" if name == view.server else _origin(view)
        fault, detail = f"cannot be reached from {origin}", _UNREACHED[probe.outcome]
        action = (
            for_overflow(facts, name) or for_single_path(facts, name) or _for_unreached(dict(facts.listed)[name], probe)
        )
        if probe.outcome != "rejected" and name != view.server and is_sending(facts, name) and not is_absent:
            action = "check the firewalls between them, because it is running, and its older connections work"
    elif probe.is_closed:
        fault, detail = "closes new connections at once", "a proxy does so if the server behind it is down"
    elif is_sending(facts, name) and not is_absent and name not in view.disconnected:
        verb = "refuses" if probe.outcome == "refused" else "does not answer"
        fault, detail = f"is running, but {verb} new connections", ""
    elif probe.outcome == "refused":
        fault = "refuses connections"
        detail = f"its process is not running, or does not listen on port {split(probe.address)[1]}"
    else:
        fault, detail = "does not respond", "its host accepted a connection, but the TLS handshake timed out"
    role = next((member.role for other, member in facts.listed if other == name), None)
    if role == "spare" and name != view.server and probe.outcome != "stalled":
        action += ", or remove this spare from the cluster if it has left"
    elif role == "voter" and probe.outcome == "refused" and not (is_absent or is_sending(facts, name)):
        action += ", and stop no other voter meanwhile"  # it is probably down, but is not counted as missing
    text = Description(f"{server(name)} {fault}", detail, quorum_impact(facts, name) if is_absent else "")
    return _warning("probe_failed", [name], text, Advice(action))


def _other_source(facts: ClusterFacts, name: ServerName) -> str | None:
    """Return the host that a member's messages come from, if that is not its listed one."""
    known, member = facts.server(name), dict(facts.listed).get(name)
    return known.host if known and known.first_seen and member and known.host not in member.hosts else None


def _silent_standbys(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield the stand-bys that run, but exchange no Raft messages. Only the two ends of that link can see it.

    Probes send large packets in one direction only, so the path may still lose those with entries.
    """
    leader, end_ns = health(facts).leader, (facts.end or view.place).time_ns
    delayed = {backlog.follower for backlog in facts.backlogs}
    delayed |= {end for fault in facts.link_faults if fault.kind == "loss" and not fault.ended for end in fault[:2]}
    inbound = (path for path in facts.paths if path.receiver == view.server)
    delayed |= {path.sender for path in inbound if path.retransmissions >= MIN_LOSSES}  # it does respond
    for name, member in facts.listed:
        if member.role != "standby" or not view.responds(name) or is_sending(facts, name) or name in delayed:
            continue
        subject, check = f"{server(name)}, a stand-by,", "check the MTU and the firewalls on the path to it"
        if leader and leader.leader == view.server and _are_responses_due(facts, leader, end_ns):
            text = Description(f"{subject} is running but does not respond to the leader")
            yield _warning(
                "not_replicating", [name], text, Advice(f"run `health` there, and if it finds no fault, {check}")
            )
        elif leader is None and name == view.server and _are_heartbeats_due(facts, view, end_ns):
            text = Description(f"{subject} receives no Raft messages, although a majority of the voters responds")
            yield _warning(
                "not_replicating",
                [name],
                text,
                Advice(f"if a voter has a leader and still lists it as a member, {check}"),
            )


def _are_responses_due(facts: ClusterFacts, leader: Leadership, end_ns: int) -> bool:
    """Whether every follower has had the time to respond. One has just done so, so a heartbeat was due."""
    if facts.list_mismatch and any(is_sending(facts, name) for name in facts.list_mismatch.unlisted):
        return False  # its responses may be those from an unlisted address
    has_waited = end_ns - leader.first.time_ns > facts.timing.following_ns
    return has_waited and any(is_sending(facts, name) for name in voters_of(facts) if name != leader.leader)


def _are_heartbeats_due(facts: ClusterFacts, view: HostView, end_ns: int) -> bool:
    """Whether a leader could exist and reach this host, and has had the time to send it heartbeats."""
    is_explained = view.transfer_from is not None or is_unreachable(facts, view) or any(certificate_faults(facts, view))
    is_stalled = view.facts.process is not None and view.facts.process.stalled_on  # it may not be reading them
    is_led = has_responding_quorum(facts, view) and not may_be_electing(facts, view)
    ends = (fault.ended for fault in facts.link_faults if fault.ended and view.server in fault[:2])
    is_in_backoff = any(end_ns - ended.time_ns < BACKOFF_NS for ended in ends)
    is_hidden = facts.may_have_dropped_heartbeats or is_in_backoff
    return end_ns - view.first.time_ns >= _HEARTBEATS_NS and is_led and not (is_explained or is_stalled or is_hidden)


def certificate_faults(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield the certificates that the other members cannot accept."""
    yield from _invalid_certificates(view)
    leader = health(facts).leader
    # An application may trust several issuers, which shows when the server takes part in Raft.
    trusted = [name for name, _ in view.probes if leader and (name == leader.leader or follows(facts, name, leader))]
    issuers = {name: probe.issuer for name, probe in view.probes if probe.issuer}
    for name in view.strangers:
        if name == view.server and view.is_stopped and name not in issuers:
            continue  # `not_running`
        if name not in issuers:
            yield _warning("certificate_foreign", [name], *other_program(name))
        elif name not in trusted:
            summary = f"{server(name)} presents a certificate that is foreign to the cluster"
            advice = Advice("check whether it was reinstalled, or its certificate was replaced")
            if name == view.server and not view.is_stopped:  # the others' certificate may be a proxy's
                advice = Advice(f"{advice.action}, and for a proxy that intercepts its TLS connections")
            yield _warning("certificate_foreign", [name], Description(summary, "the others share an issuer"), advice)
    if len(issuers) == len({*issuers.values()}) == 2 and not issuers.keys() <= {*trusted}:
        names = sorted(issuers, key=trusted.__contains__)
        text = Description(f"{servers(names)} present certificates from different issuers")
        yield _warning("certificate_foreign", names, text, Advice("check whether one of them was reinstalled"))


def _invalid_certificates(view: HostView) -> Iterator[Finding]:
    """Yield one finding for each invalid validity period, because the members usually share one certificate."""
    invalid: dict[str, list[ServerName]] = {}
    for name, probe in view.probes:
        if view.is_expired(probe):
            invalid.setdefault(f"expired on {_date(probe.not_after)}", []).append(name)
        elif view.is_premature(probe):
            invalid.setdefault(f"is not valid before {_date(probe.not_before)}", []).append(name)
    for why, names in invalid.items():
        summary = f"the certificate of {servers(names)} {why}"
        text = Description(summary, "members that verify it cannot open new connections")
        yield _warning("certificate_invalid", names, text, Advice("check the clocks, then renew it"))


def _date(seconds: int | None) -> str:
    try:
        return f"{datetime.fromtimestamp(0, UTC) + timedelta(seconds=seconds or 0):%Y-%m-%d at %H:%M} UTC"
    except OverflowError:  # from a damaged capture
        return "an unknown date"


def _unready(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    """Yield the daemons that serve no requests. Without a leader, no daemon can finish its start."""
    names = sorted({name for name, probe in view.probes if probe.is_api_unavailable} - {*view.strangers}, key=str)
    if view.server in names and not (view.is_spare or has_leader(facts, view)):
        names.remove(view.server)
    is_served = any(probe.api_status == _HTTP_OK for _, probe in view.probes)
    if names and (is_served or health(facts).leader is not None):
        summary = f"the API of {servers(names)} is unavailable, as during a start or an incomplete upgrade"
        advice = Advice(
            "check the daemon's log, and that all members run the same version, offline ones included",
            "An upgraded member waits until every other member is upgraded or removed.",
        )
        yield _warning("not_ready", names, Description(summary, "`GET /1.0` times out, or has status 503"), advice)


def _clocks(view: HostView) -> Iterator[Finding]:
    """Yield the members whose clocks are far from the median. Of two, either may be wrong."""
    offsets = {name: probe.clock_offset for name, probe in view.probes if probe.clock_offset is not None}
    usual = sorted(offsets.values())[(len(offsets) - 1) // 2] if offsets else 0
    reference = next((name for name, offset in offsets.items() if offset == usual), "")
    for name, offset in offsets.items():
        if abs(offset - usual) >= _SKEW_SECONDS:
            difference = f"{duration(abs(offset - usual))} {'ahead of' if offset > usual else 'behind'}"
            summary = f"the clock of {server(name)} is {difference} that of {server(reference)}"
            text = Description(summary, context="LXD and Incus then report running members as offline.")
            yield _warning("clock_skew", [name], text, Advice("synchronize the clocks with NTP"))
