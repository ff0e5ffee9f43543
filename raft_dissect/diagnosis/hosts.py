"""Findings from direct evidence: the inspection of a member's host, and the probes of its peers."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import has_leader, is_sending, is_uncontacted, lacks_address
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import SAFE_RESTART, listed, quorum_impact, server, servers
from raft_dissect.util.addresses import split
from raft_dissect.util.units import SECOND_NS, counted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView
    from raft_dissect.diagnosis.findings import Severity
    from raft_dissect.values.host import Probe, ProbeOutcome

_SEGMENT_BYTES = 8 << 20
"""A server allocates its log in files of this size."""
_SPARE_FILES = 2
"""A new connection needs a TCP socket and a pair of UNIX sockets."""
_CHECK_THERE = Advice("run `sudo raft-dissect health` there")
_UNREACHED: dict[ProbeOutcome, str] = {
    "rejected": "an ICMP error rejected the probe, as a firewall does",
    "unreachable": "there is no route to it, or it does not answer ARP or neighbour solicitations",
    "timeout": "the probe timed out",
}


def host_faults(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the faults that the inspected hosts show. Of several reports of one fault, the first is kept."""
    found: dict[tuple[str, tuple[ServerName, ...]], Finding] = {}
    for view in facts.hosts:
        own = () if view.server is None else _own_faults(facts, view, view.server)
        for finding in (*own, *_names(facts, view), *_probes(facts, view), *_certificates(view)):
            found.setdefault((finding.kind, finding.servers), finding)
    return iter(found.values())


def _finding(kind: str, name: ServerName, text: Description, advice: Advice, severity: Severity = "warning") -> Finding:
    """Return a finding about one server, which becomes the subject of the summary."""
    return Finding.of(severity, kind, text._replace(summary=f"{server(name)} {text.summary}"), advice, (name,), ())


def _own_faults(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield the faults of the local server, causes before their consequences."""
    host = view.facts
    assert host.own is not None
    if lacks_address(facts, view):
        text = Description(f"does not have its address {host.own.address}", "no interface of its host has it")
        advice = Advice(
            "restore that address, unless it is translated", "The other members know the server only by it."
        )
        yield _finding("address_missing", name, text, advice)
    if host.is_read_only:
        text = Description("has a read-only data directory", "it cannot persist entries or votes")
        yield _finding("storage_unwritable", name, text, Advice("check the kernel log for disk errors"), "problem")
    elif host.free_bytes is not None and host.free_bytes < _SEGMENT_BYTES:
        text = Description(
            "has a full disk", f"{host.free_bytes >> 10:,} KiB are free for its data directory, or no inode is"
        )
        advice = Advice("free some space, but delete nothing in the data directory")
        yield _finding("storage_unwritable", name, text, advice, "problem")
    if not has_leader(facts, view):
        yield from _membership(facts, view, name)
    yield from _process(facts, view, name)


def _membership(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    host = view.facts
    if host.configuration_index is not None and all(member.role != "voter" for member in host.members):
        text = Description(
            "has a configuration without voters",
            f"none of the {counted(len(host.members), 'member')} at index {host.configuration_index:,} of its "
            "log can be elected",
        )
        advice = Advice(
            "read `raft-dissect explain quorum`", "If the other members agree, only a forced recovery helps."
        )
        yield _finding("no_voters", name, text, advice, "problem")
    elif host.own not in host.members:
        source = "its member list" if host.configuration_index is None else "the configuration in its log"
        text = Description("is not a member of the cluster", f"{source} does not include it")
        yield _finding(
            "not_a_member", name, text, Advice("if it was removed by mistake, read `raft-dissect explain membership`")
        )
    elif is_uncontacted(facts, view) and not lacks_address(facts, view) and _accepts_connections(view):
        if any(_certificates(view)):
            return
        text = Description("has no connection from its peers", "a majority of the voters responds to its probes")
        advice = Advice("check the address that they have for it, its firewall, and whether it is still a member")
        yield _finding("not_contacted", name, text, advice)


def _accepts_connections(view: HostView) -> bool:
    process = view.facts.process
    return process is not None and process.is_listening and not process.is_paused


def _process(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    host, process = view.facts, view.facts.process
    is_absent = any(absence.server == name and absence.evidence == "host" for absence in facts.absences)
    if process is None or view.is_stopped:
        if is_absent:
            yield _not_running(facts, view, name)
        return
    if process.is_paused and is_absent:
        text = Description(
            "is paused", "a signal or the cgroup freezer has stopped its process", context=quorum_impact(facts, name)
        )
        yield _finding("process_stalled", name, text, Advice("resume it (SIGCONT), or its container"))
    elif process.stalled_on:
        text = Description(f"is stalled on {listed(process.stalled_on)}", "its cgroup waited for most of the last 10 s")
        yield _finding(
            "process_stalled", name, text, Advice("check the load of its host, and the limits of its service")
        )
    if process.max_open_files is not None and process.max_open_files - process.open_files <= _SPARE_FILES:
        text = Description(
            "is out of file descriptors", f"{process.open_files:,} of {process.max_open_files:,} are open"
        )
        yield _finding("out_of_files", name, text, Advice("raise its limit with `prlimit`, and check what holds them"))
    if not process.is_listening and host.own is not None:
        text = Description(f"is running, but does not listen on {host.own.address}", "it accepts no new connections")
        advice = Advice("check its log for the reason", f"A restart opens the socket again. {SAFE_RESTART}")
        yield _finding("no_listener", name, text, advice)


def _not_running(facts: ClusterFacts, view: HostView, name: ServerName) -> Finding:
    host, impact = view.facts, quorum_impact(facts, name)
    if host.blocking_file is not None:
        text = Description(
            f"cannot start because of the file {host.blocking_file}", "its data directory is damaged", context=impact
        )
    elif host.is_damaged:
        text = Description("is not running, and its data directory is damaged", context=impact)
    else:
        return _finding(
            "not_running", name, Description("is not running", context=impact), Advice("check its log, and start it")
        )
    return _finding(
        "not_running", name, text, Advice("run `sudo raft-dissect disk` before you change anything"), "problem"
    )


def _names(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    names = {member.address: name for name, member in facts.listed}
    for member in view.facts.members:
        if member.resolved == () and member.address in names:
            text = Description(
                f"has a name that does not resolve ({split(member.address)[0]})", f"the lookup failed {_on(view)}"
            )
            yield _finding(
                "name_unresolved", names[member.address], text, Advice("check DNS and /etc/hosts on every member")
            )


def _on(view: HostView) -> str:
    return "on the probing host" if view.server is None else f"on {server(view.server)}"


def _probes(facts: ClusterFacts, view: HostView) -> Iterator[Finding]:
    inspected = {other.server for other in facts.hosts if not _accepts_connections(other)}
    peers = [(name, probe) for name, probe in view.probes if name != view.server]
    unreached = [name for name, probe in peers if probe.outcome in _UNREACHED]
    misses_voter = any(name in unreached and member.role != "spare" for name, member in facts.listed)
    is_alone = misses_voter and len(unreached) == len(peers) and (len(peers) > 1 or not has_leader(facts, view))
    if view.server is not None and is_alone:
        if not lacks_address(facts, view):
            text = Description("cannot connect to any other member", f"the probes of {servers(unreached)} failed")
            yield _finding(
                "probe_failed", view.server, text, Advice("check its own link and firewall, and then the others")
            )
        return
    for name, probe in view.probes:
        # A host behind NAT need not reach its own address.
        is_known = name in inspected or (name == view.server and probe.outcome != "stalled")
        if probe.outcome != "responded" and not is_known:
            yield _failed_probe(facts, view, name, probe)


def _failed_probe(facts: ClusterFacts, view: HostView, name: ServerName, probe: Probe) -> Finding:
    is_absent = any(absence.server == name and absence.ended is None for absence in facts.absences)
    impact, advice = quorum_impact(facts, name) if is_absent else "", _CHECK_THERE
    if probe.outcome in _UNREACHED:
        origin = "the probing host" if view.server is None else server(view.server)
        text = Description(f"cannot be reached from {origin}", _UNREACHED[probe.outcome])
        advice = Advice("check its host, its address and the firewalls on the path")
    elif is_sending(facts, name):
        text = Description(
            f"is running, but {'refuses' if probe.outcome == 'refused' else 'does not answer'} new connections"
        )
    elif probe.outcome == "refused":
        text = Description("refuses connections", f"its process is not running, or does not listen on {probe.address}")
    else:
        text = Description("does not respond", "its host accepted a connection, but the TLS handshake timed out")
    if name == view.server:
        advice = Advice("check its log, its load and its disk")
    return _finding("probe_failed", name, text.followed_by(impact), advice)


def _certificates(view: HostView) -> Iterator[Finding]:
    """Yield one finding for each invalid validity period, because the members usually share one certificate."""
    now = view.place.time_ns // SECOND_NS
    invalid: dict[str, list[ServerName]] = {}
    for name, probe in view.probes:
        if probe.not_after is not None and now > probe.not_after:
            invalid.setdefault(f"expired on {_day(probe.not_after)}", []).append(name)
        elif probe.not_before is not None and now < probe.not_before:
            invalid.setdefault(f"is not valid before {_day(probe.not_before)}", []).append(name)
    for why, names in invalid.items():
        text = Description(
            f"the certificate of {servers(names)} {why}", "members that verify it cannot open new connections"
        )
        yield Finding.of(
            "warning", "certificate_invalid", text, Advice("check the clocks, then renew it"), tuple(names), ()
        )


def _day(seconds: int) -> str:
    try:
        return f"{datetime.fromtimestamp(0, timezone.utc) + timedelta(seconds=seconds):%Y-%m-%d}"
    except OverflowError:  # from a damaged capture
        return "an unknown date"
