"""Findings from the inspection of a member's host."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import has_leader, is_blocked, is_hung, is_uncontacted, lacks_address, voters_of
from raft_dissect.diagnosis import memory
from raft_dissect.diagnosis.drops import dropper
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.lost_logs import lost_log
from raft_dissect.diagnosis.probes import certificate_faults, peer_faults
from raft_dissect.diagnosis.redirections import redirected
from raft_dissect.diagnosis.uptimes import restart_loop
from raft_dissect.diagnosis.words import SAFE_RESTART, listed, quorum_impact, server, servers
from raft_dissect.util.addresses import split
from raft_dissect.util.quorum import majority
from raft_dissect.util.units import counted, duration

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.diagnosis.findings import Severity
    from raft_dissect.values import Member, Place
    from raft_dissect.values.host import HostFacts, ServerProcess

SEGMENT_BYTES = 8 << 20
"""A server allocates its log in files of this size."""
FREE_SPACE = "free some space, but delete nothing in the data directory"
CHECK_PAUSE = "check what stops or freezes it"
_RUN_DISK = Advice("run `sudo raft-dissect disk` before you change anything")
_CHECK_DEVICE = Advice("check the kernel log, the disk, and the free space of any thin pool or image below it")
_CHECK_LINK = "check `ip link` on its host, its cable and its switch port"
_CHECK_OUTBOUND = Advice("check the outbound rules of its own firewall, its NAT rules, `ip rule` and `tc qdisc`")
_AIO_FAULTS = {
    "unsupported": ("its kernel has no asynchronous I/O", "check whether it needs a kernel with CONFIG_AIO"),
    "exhausted": ("its host has reached the limit for asynchronous I/O", "raise `fs.aio-max-nr` with `sysctl`"),
}


def host_faults(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the faults that the inspected hosts and their probes show. Of several reports of one, the first is kept."""
    found: dict[tuple[str, tuple[ServerName, ...]], Finding] = {}
    for view in facts.hosts:
        name, own = view.server, view.facts.own
        own_faults = () if name is None or own is None else _own_faults(facts, view, name, own)
        for finding in (*own_faults, *peer_faults(facts, view)):
            found.setdefault((finding.kind, finding.servers), finding)
    return iter(found.values())


def _finding(kind: str, name: ServerName, text: Description, advice: Advice, severity: Severity = "warning") -> Finding:
    """Return a finding about one server, which becomes the subject of the summary."""
    return Finding.of(severity, kind, text._replace(summary=f"{server(name)} {text.summary}"), advice, (name,), ())


def _own_faults(facts: ClusterFacts, view: HostView, name: ServerName, own: Member) -> Iterator[Finding]:
    """Yield the faults of the local server, causes before their consequences."""
    host, is_led = view.facts, has_leader(facts, view)
    yield from lost_log(facts, view, name)
    if view.log_fault in ("deleted", "moved"):
        return  # its member files are gone too
    is_readdressed = host.configured_address is not None and not is_led
    if is_readdressed:
        summary = f"is set to use {host.configured_address}, but the cluster's configuration has {own.address}"
        advice = Advice("read `raft-dissect explain addresses`", "Editing the member files does not change the log.")
        yield _finding("misconfigured", name, Description(summary), advice)
    elif lacks_address(facts, view):
        yield _address_missing(facts, view, name, own)
    yield from _lost_sources(facts, view, name)
    yield from redirected(facts, view, name)
    yield from _network(facts, view, name)
    if (owner := next((other for other, member in facts.listed if member.address == host.id_of), None)) is not None:
        text = Description(f"has the id of {server(owner)}", "its data directory may be a copy of that member's")
        yield _finding("misconfigured", name, text, Advice("read `raft-dissect explain membership`"))
    yield from _member_files(view, name)
    yield from _storage(view, name)
    if host.is_joining or not (is_led or (facts.leaders and facts.may_have_dropped_heartbeats)):
        yield from _membership(view, name)
    yield from memory.restarts_after_kills(view, name)
    yield from _process(facts, view, name)
    yield from _past_pause(facts, view, name)
    if view.past_slow_disk is not None:  # after the current faults of the same kind, which displace it
        earlier, shown, ended = view.past_slow_disk
        yield _slow_disk(earlier, name, ended)._replace(evidence=(shown,))
    if host.process is not None and host.process.is_socket_deleted:
        text = Description("listens on a UNIX socket whose file was deleted", "local clients cannot connect to it")
        advice = _restart(facts, name, "restart it, and any systemd socket unit,")
        yield _finding("socket_deleted", name, text, advice)
    if not (is_readdressed or host.address_instead):
        yield from _connections(facts, view, name, own)


def _member_files(view: HostView, name: ServerName) -> Iterator[Finding]:
    if (file := view.facts.unusable_file) is not None:
        text = Description(f"has an outdated, empty or damaged {file}", "its application cannot find the leader")
        advice = Advice("copy that file from another member", f"The server reads it at its next start. {SAFE_RESTART}")
        yield _finding("misconfigured", name, text, advice)
    if view.facts.lacks_info and not view.is_stopped:  # the check of a stopped server's directory names the file
        text = Description("has a missing or damaged info.yaml", "it cannot start again")
        advice = Advice(
            "restore that file before any restart, but not from another member",
            "It holds the server's own `Address` and `ID`, which cluster.yaml also lists.",
        )
        yield _finding("misconfigured", name, text, advice)


def _address_missing(facts: ClusterFacts, view: HostView, name: ServerName, own: Member) -> Finding:
    """Describe a host without its server's address. Adding one that another host has would cause a conflict."""
    if view.facts.is_duplicate:
        text = Description(f"cannot use its address {own.address}, because duplicate address detection failed")
        advice = Advice(
            "find the other host that has it, or a network loop; "
            "once that conflict is resolved, delete the address here and add it again",
            "`ip address` shows it as `dadfailed`. The kernel does not retry.",
        )
        return _finding("address_missing", name, text, advice)
    summary, detail = f"does not have its address {own.address}", "no interface of its host has it"
    advice = Advice("restore that address, unless it is translated", "The other members know it only by that one.")
    other = next((other for other, member in facts.listed if member.address == view.facts.address_instead), None)
    if own.resolved:
        summary = f"has a name that resolves to {listed(own.resolved)}, which its host does not have"
        advice = advice._replace(action="check DNS and /etc/hosts on every member, and the addresses of its host")
    if other is not None and own.resolved:
        summary += f", while the name of {server(other)} resolves to its host"
    elif other is not None:
        summary += f", but that of {server(other)}"
        swapped = "check DHCP and the addresses of both hosts, which may have been swapped"
        advice = advice._replace(action=f"{swapped}, and whether this data directory was copied from the other host")
        if not view.facts.is_bound_to_address:  # if the directory is a copy, the real server has its address
            here = "a stopped server here" if view.is_stopped else "the server here"
            summary = f"{here} has the data of {server(name)}, but the address of {server(other)}"
            advice = Advice(advice.action, "Do not start a copy: two servers with one id can lose data.")
            return Finding.of("warning", "address_missing", Description(summary), advice, (name,), ())
    return _finding("address_missing", name, Description(summary, "" if own.resolved else detail), advice)


def _lost_sources(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield the connections that are stuck on a removed address, such as a virtual or a temporary IPv6 address."""
    lost = () if view.facts.process is None else view.facts.process.lost_sources
    if peers := [peer for peer, member in facts.listed if any(member.address == found.address for found in lost)]:
        sources = sorted({found.source for found in lost})
        bits = 128 if ":" in sources[0] else 32  # without a prefix length, `ss` takes the last group for a port
        text = Description(
            f"has connections to {servers(peers)} from {listed(sources)}, which its host no longer has",
            "they deliver nothing until TCP gives up",
        )
        advice = Advice(
            f"close them with `sudo ss -K src {sources[0]}/{bits}`, and give its route a permanent `src`",
            "A virtual or temporary address must not be the source address.",
        )
        yield _finding("source_lost", name, text, advice)


def _has_other_address(view: HostView) -> bool:
    """Whether a host has another member's IP address instead of its own, so that it is unclear whose host it is."""
    return view.facts.address_instead is not None and not (view.facts.own and view.facts.own.resolved)


def _network(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    if (losses := view.recent_counts.carrier_losses) > 1 and facts.listed[1:]:
        text = Description("has a flapping link", f"its interface lost the carrier {losses} times within seconds")
        yield _finding("no_route", name, text, Advice(_CHECK_LINK))
    elif view.missing_routes.peers:
        yield _no_route(facts, view, name)
    elif view.facts.is_loopback_down:
        text = Description("cannot be reached from its own host", "the loopback interface is down")
        yield _finding("no_route", name, text, Advice("run `ip link set lo up`"))
    elif view.attempts.is_self_blocked and (found := dropper(view, [name])):
        text = Description(f"cannot be reached from its own host, because {found.part} drops the packets")
        yield _finding("outbound_rejected", name, text, Advice(found.action))
    elif view.is_looped and not view.misled:  # otherwise the resolver or the address is known
        text = Description("sends its Raft messages to itself", "another member's address leads back to its host")
        yield _finding("misconfigured", name, text, Advice("check the NAT rules and any proxy on its host, and DNS"))
    yield from _outbound(view, name)


def _outbound(view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield the reasons why a host with a route keeps its server from connecting."""
    peers = view.attempts.unsent or view.attempts.ignored
    if found := dropper(view, peers):
        text = Description(f"cannot connect to {servers(peers)}, because {found.part} on its host drops the packets")
        yield _finding("outbound_rejected", name, text, Advice(found.action))
    elif view.attempts.unsent:
        text = Description(f"cannot connect to {servers(peers)}", "the packets do not leave its host")
        yield _finding("outbound_rejected", name, text, _CHECK_OUTBOUND)
    elif view.attempts.ignored:
        text = Description(f"cannot connect to {servers(peers)}", "its host receives the responses, and drops them")
        advice = Advice("check that its own firewall admits the responses to its connections")
        yield _finding("outbound_rejected", name, text, advice)
    elif peers := view.attempts.unresolved:
        text = Description(
            f"cannot connect to {servers(peers)}", "its host receives the neighbour replies, and drops them"
        )
        advice = Advice(
            "check that its own firewall admits ICMPv6 and ARP, and that its address is not on a bridge port"
        )
        yield _finding("outbound_rejected", name, text, advice)
    elif peers := view.attempts.rejected_locally:
        text = Description(f"could not connect to {servers(peers)}", "the packets did not leave its host")
        yield _finding("outbound_rejected", name, text, _CHECK_OUTBOUND)._replace(ended=view.attempts.rejected_until)
    if view.without_port:
        peers = tuple(peer for peer in view.without_port if peer != name)
        text = Description(f"has no free ephemeral port to connect to {servers(peers) if peers else 'itself'}")
        advice = Advice("list its host's connections with `ss -tanp`, and check `net.ipv4.ip_local_port_range`")
        yield _finding("out_of_ports", name, text, advice)


def _no_route(facts: ClusterFacts, view: HostView, name: ServerName) -> Finding:
    """Describe missing routes. If they concern no voter, they affect only those members, unless the host is offline."""
    fault, action = "no route to", "check `ip route` and `ip link` on its host"
    peers, lacks_carrier, ended, lacked_address = view.missing_routes
    if lacked_address:
        advice = Advice("check DHCP and the log of its network configuration")
        text = Description("lost its address for a while")
        return _finding("address_missing", name, text, advice)._replace(ended=ended)
    if lacks_carrier:
        fault, action = "no carrier on its link to", _CHECK_LINK
    is_offline = lacks_carrier and len(peers) >= len(facts.listed) - 1
    names = peers if {*peers}.isdisjoint(voters_of(facts)) and not is_offline else (name, *peers)
    text = Description(f"{server(name)} {'had' if ended else 'has'} {fault} {servers(peers)}")
    return Finding.of("warning", "no_route", text, Advice(action), names, (), ended)


def _storage(view: HostView, name: ServerName) -> Iterator[Finding]:
    free_bytes = view.facts.free_bytes
    if view.facts.is_read_only:
        text = Description("has a read-only data directory", "it cannot persist entries or votes")
        yield _finding("storage_unwritable", name, text, Advice("check the kernel log for disk errors"), "problem")
    elif view.facts.is_unreadable:
        text = Description("cannot read its data directory", "its disk or its file system returns I/O errors")
        yield _finding("storage_unwritable", name, text, _CHECK_DEVICE, "problem")
    elif errors := view.facts.write_errors:
        text = Description("has a failing disk", f"the kernel has logged {counted(errors, 'failed write')} to it")
        yield _finding("storage_unwritable", name, text, _CHECK_DEVICE, "problem")
    elif view.facts.is_immutable:
        text = Description("has an immutable or append-only data directory", "it cannot complete a log segment")
        advice = Advice(
            "run `chattr -ia` on it; if the server then lags, restart it while the other voters form a quorum",
            SAFE_RESTART,
        )
        yield _finding("storage_unwritable", name, text, advice, "problem")
    elif free_bytes is not None and free_bytes < SEGMENT_BYTES:
        summary = "has a full disk" if free_bytes else "has a full disk, or no free inode"
        text = Description(summary, f"its data directory can grow by {free_bytes >> 10:,} KiB")
        advice = Advice(FREE_SPACE)
        yield _finding("storage_unwritable", name, text, advice, "problem")
    elif view.facts.has_slow_disk:
        yield _slow_disk(view.facts, name, None)


def _slow_disk(host: HostFacts, name: ServerName, ended: Place | None) -> Finding:
    appends, recent = host.process.slow_appends_ms if host.process else (), "" if ended else "recent "
    detail = f"its device took {duration((host.write_ms or 0) / 1000)} for each {recent}write"
    if len(appends) > 1:
        detail = f"{len(appends)} {recent}writes to its log blocked for at least {duration(min(appends) / 1000)} each"
    text = Description(f"{'had' if ended else 'has'} a slow disk", detail)
    advice = Advice("check the disk and its other users with `iostat -x`")
    return _finding("process_stalled", name, text, advice)._replace(ended=ended)


def _membership(view: HostView, name: ServerName) -> Iterator[Finding]:
    host = view.facts
    if host.is_joining:
        text = Description("has not joined the cluster", "its data directory still has the file `join`")
        advice = Advice("check its log, and whether the cluster still has an old member at its address")
        if view.probes and not any(view.responds(seed) for seed, _ in view.probes if seed != name):
            advice = Advice("check that it can connect to a member")
        yield _finding("not_a_member", name, text, advice)
    elif host.configuration_index is not None and all(member.role != "voter" for member in host.members):
        members = f"{counted(len(host.members), 'member')} at index {host.configuration_index:,} of its log"
        text = Description("has a configuration without voters", f"none of the {members} can be elected")
        advice = Advice("read `raft-dissect explain quorum`", "If the others agree, only a forced recovery helps.")
        yield _finding("no_voters", name, text, advice, "problem")
    elif view.is_outsider:
        source = "its member list" if host.configuration_index is None else "the configuration in its log"
        text = Description("is not a member of the cluster", f"{source} does not include it")
        advice = Advice("if it was removed by mistake, read `raft-dissect explain membership`")
        yield _finding("not_a_member", name, text, advice)


def _process(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    host, process = view.facts, view.facts.process
    is_absent = any(absence.server == name and absence.evidence == "host" for absence in facts.absences)
    is_explained = host.is_damaged or host.blocking_file or (host.oom_kills and process is None)
    if not is_explained and (loop := restart_loop(view)) is not None:
        yield _finding("keeps_restarting", name, loop, Advice("check its log for the reason"))
    elif view.is_stopped and is_absent and not _has_other_address(view):
        yield _not_running(facts, view, name)
    if process is None or view.is_stopped:
        return
    if process.is_paused and is_absent:
        detail = "a signal, a debugger or the cgroup freezer has stopped its process"
        text = Description("is paused", detail, quorum_impact(facts, name))
        yield _finding(
            "process_stalled", name, text, Advice("resume it (SIGCONT) or its container, or detach the debugger")
        )
    elif view.is_often_paused:
        text = Description("keeps being paused", "a signal, a debugger or the cgroup freezer stops its process")
        yield _finding("process_stalled", name, text, Advice(CHECK_PAUSE))
    elif process.stalled_on:
        text = Description(f"is stalled on {listed(process.stalled_on)}", "it has been waiting for seconds")
        suspect = "its disk and its file system" if process.stalled_on == ("I/O",) else "the load of its host"
        advice = Advice(f"check {suspect}, and the limits of its service")
        yield _finding("process_stalled", name, text, advice)
    elif is_hung(facts, view):
        text = Description("is hung", "its database thread accepts no local connection, and sends no Raft message")
        yield _finding("process_stalled", name, text, Advice("check its log, its disk and its load"))
    if process.is_out_of_files:
        text = Description(
            "is out of file descriptors", f"{process.open_files:,} of {process.max_open_files:,} are open"
        )
        yield _finding("out_of_files", name, text, Advice("raise its limit with `prlimit`, and check what holds them"))


def _past_pause(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Report a pause that has ended. After the last inspection, only the server's messages show that."""
    seen = facts.last_seen(name) or view.place
    pause = (view.place, seen) if view.is_paused and seen > view.place else view.past_pause
    if pause is not None and not view.is_often_paused:
        first, ended = pause
        text = Description(f"{server(name)} was paused", "a signal, a debugger or the cgroup freezer had stopped it")
        yield Finding.of("warning", "process_stalled", text, Advice(CHECK_PAUSE), (name,), (first,), ended)


def _not_running(facts: ClusterFacts, view: HostView, name: ServerName) -> Finding:
    host, impact = view.facts, quorum_impact(facts, name)
    if host.blocking_file is not None:
        summary = f"cannot start because of the file {host.blocking_file}"
        text = Description(summary, "its data directory is damaged", impact)
    elif host.is_damaged:
        text = Description("is not running, and its data directory is damaged", context=impact)
    elif _is_port_taken(view):
        text = Description("is not running, and another program listens at its address", context=impact)
        return _finding("not_running", name, text, Advice("run `ss -tlnp` to find it, and check the log"), "problem")
    elif host.aio_fault is not None:
        fault, action = _AIO_FAULTS[host.aio_fault]
        text = Description(f"is not running, and {fault}", "the Raft log is normally written with it", impact)
        return _finding("not_running", name, text, Advice(f"read its log, and {action}"), "problem")
    elif host.is_reconfigured:
        text = Description("is not running, and its configuration was replaced by a forced recovery", context=impact)
        action = "check its log, and start it only if no member runs with the old one, which would cause a split brain"
        return _finding("not_running", name, text, Advice(action))
    elif (kills := host.oom_kills) is not None:
        text = Description(f"is not running, because {memory.killed(kills)}", memory.usage(kills), impact)
        return _finding("not_running", name, text, Advice(f"{memory.check_memory(kills)}, and start it"), "problem")
    else:
        unchecked = "check its log, and its data directory with `sudo raft-dissect disk`"
        is_unwritable = any(found.kind == "storage_unwritable" for found in _storage(view, name))
        start = f"check its log, and start it{' once its storage works' if is_unwritable else ''}"
        advice = Advice(unchecked if host.is_damaged is None else start)
        return _finding("not_running", name, Description("is not running", context=impact), advice)
    return _finding("not_running", name, text, _RUN_DISK, "problem")


def _is_port_taken(view: HostView) -> bool:
    """Whether a socket or a probe shows a listener. The cluster's certificate means that the server has started."""
    own = [probe for name, probe in view.probes if name == view.server]
    issuers = {probe.issuer for name, probe in view.probes if name != view.server and probe.issuer}
    is_probed = any(probe.outcome in ("responded", "stalled") and not probe.issuer for probe in own)
    is_started = any(probe.issuer in issuers for probe in own)
    return bool(view.facts.has_address) and (view.facts.is_port_taken or is_probed) and not is_started


def _restart(facts: ClusterFacts, name: ServerName, action: str, reason: str = "") -> Advice:
    """Complete the advice to restart a server. With one or two voters, there is no safe moment to wait for."""
    voters = voters_of(facts)
    if name in voters and majority(len(voters)) == len(voters):
        return Advice(f"{action} at a time when the database may be unavailable", reason)
    return Advice(f"{action} once the cluster can tolerate that", f"{reason} {SAFE_RESTART}".lstrip())


def _listener(facts: ClusterFacts, view: HostView, name: ServerName, own: Member, process: ServerProcess) -> Finding:
    """Describe a running server that does not listen, or does not accept."""
    if view.is_listening:
        text = Description(f"has stopped accepting connections ({process.listen_queue:,} in its listen queue)")
        reason = "go-dqlite stops accepting for good after a single error, such as a lack of descriptors."
        advice = _restart(facts, name, "check its log and its limit of open files, then restart it", reason)
    elif process.other_listeners:
        text = Description(f"listens on {listed(process.other_listeners)}, but not on its address {own.address}")
        advice = Advice("check its settings and its log")
    else:
        text = Description(f"is running, but does not listen on {own.address}", "it accepts no new connections")
        advice = Advice("check its log for the reason", f"A restart opens the socket again. {SAFE_RESTART}")
    return _finding("no_listener", name, text, advice)


def _connections(facts: ClusterFacts, view: HostView, name: ServerName, own: Member) -> Iterator[Finding]:
    """Yield the reason why the peers do not connect to a running server, unless another finding gives it."""
    process = view.facts.process
    if process is None or view.is_stopped or view.has_exited:
        return
    if not view.is_listening or view.has_stopped_accepting:
        yield _listener(facts, view, name, own, process)
    elif process.is_paused or view.own_probe == "stalled" or view.is_outsider or lacks_address(facts, view):
        return
    elif any(fault.member == name for fault in view.nat_faults):
        return  # the NAT rule has its own finding
    elif any(fault.receiver == name and not fault.ended and fault.may_be_mtu for fault in facts.link_faults):
        return  # the link's own finding names the MTU
    elif name in view.closing and not has_leader(facts, view):
        text = Description("closes new connections instead of starting TLS", "the other members use TLS")
        yield _finding("inbound_failed", name, text, Advice("check its TLS settings and its log"))
    elif is_blocked(facts, view):
        yield _blocked(view, name)
    elif is_uncontacted(facts, view) and not (view.attempts.untrusted_peers or any(certificate_faults(facts, view))):
        yield _uncontacted(view, name, own)
    else:
        yield from _formerly_blocked(facts, view, name)


def _formerly_blocked(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield the packets that a host ignored earlier in the capture, unless their link has a finding of its own."""
    named = {fault.sender for fault in facts.link_faults if fault.receiver == name}
    if ends := {peer: ended for peer, ended in view.attempts.recovered if peer not in named}:
        text = Description(f"left packets from {servers([*ends])} unanswered for seconds", "they reached its host")
        advice = Advice("check the firewall of its host, and its routes")
        yield _finding("inbound_failed", name, text, advice)._replace(ended=max(ends.values()))


def _blocked(view: HostView, name: ServerName) -> Finding:
    """Describe a host that ignores or resets connections. It also ignores the frames for another MAC address."""
    peers, mac = servers(view.attempts.failing), view.attempts.other_mac
    fault = f"does not answer the packets from {peers}"
    action = "check the firewall of its host, its NAT rules and its routes"
    found = dropper(view, view.attempts.failing)
    if view.attempts.is_resetting:
        fault = f"its host resets the connections from {peers}"
        action = found.action if found else "check its firewall and its NAT rules"
    elif found is not None:
        fault, action = f"{found.part} on its host drops the packets {found.ends}", found.action
    elif view.attempts.is_unresolvable:
        fault = f"its host does not answer the ARP or NDP requests from {peers}"
        action = "check that its firewall admits ICMPv6 and ARP, and its `rp_filter` and `arp_ignore` settings"
    elif mac is not None:
        fault = f"the packets from {peers} are addressed to {mac}, from which it does not send"
        action = f"check `ip neigh` on {peers} or the router; if this host has that MAC address, {action}"
    return _finding("inbound_failed", name, Description(f"listens, but {fault}"), Advice(action))


def _uncontacted(view: HostView, name: ServerName, own: Member) -> Finding:
    host, here = split(own.address)[0], listed(own.hosts, "or")
    detail = "a majority of the voters responds to its probes, but no leader contacts it"
    if view.attempts.is_turned_away:
        text = Description(
            "was probably removed from the cluster or its trust store, because no connection to its peers lasts",
            "a majority of the voters is running",
        )
        advice = Advice("check the member list and the trusted certificates on another member")
        return _finding("not_contacted", name, text, advice)
    if own.resolved and view.attempts.other_host is not None:
        text = Description(f"has the address {here}, but its peers try {view.attempts.other_host}", detail)
        return _finding("inbound_failed", name, text, Advice(f"check how they resolve {host}"))
    address = f"that they resolve {host} to {here}" if own.resolved else "the address that they have for it"
    advice = Advice(f"check {address}, the firewalls, and whether it is still a member")
    return _finding("not_contacted", name, Description("has no connection from its peers", detail), advice)
