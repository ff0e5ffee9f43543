"""Findings about addresses and connection state: conflicts, closed ports, NAT and stateful firewalls."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.down import closed_port, may_have_lost_address
from raft_dissect.cluster.state.quorum import quorum
from raft_dissect.cluster.thresholds import RECENT_NS
from raft_dissect.diagnosis.findings import MAX_SEPARATE_FINDINGS, Advice, Description, Effect, Finding
from raft_dissect.diagnosis.words import SAFE_RESTART, listed, seconds_between, seen_from, server, servers
from raft_dissect.util.references import Text
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from raft_dissect.cluster.facts import ClusterFacts, LinkFault, ServerName, Unreached
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place


def address_conflicts(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield the servers whose IP address another host has claimed."""
    for conflict in (found for found in facts.rebindings if found.is_taken and found.is_proven):
        name, changes = server(conflict.server), conflict.claims
        if conflict.holder is not None:
            text = Description(
                f"the address of {name} is on the host of {server(conflict.holder)}",
                f"{conflict.host} has that host's MAC address ({conflict.macs[0]}), and refuses connections",
            )
        elif not changes:
            text = Description(
                f"several hosts claim the address of {name}",
                f"{conflict.host} sends from MAC address {conflict.macs[0]}, but the responses go to "
                f"{conflict.macs[1]}, and its connections fail",
            )
        elif len(changes) > 1:
            text = Description(
                f"several hosts claim the address of {name}",
                f"{conflict.host} changed {len(changes)} times between the MAC addresses {listed(conflict.macs)}",
            )
        else:
            text = Description(
                f"another host took over the address of {name}",
                f"{conflict.host} moved from MAC address {conflict.macs[0]} to {conflict.macs[-1]} while the "
                "server was running",
            )
        finding = Finding.of(
            severity="problem",
            kind="address_conflict",
            description=text,
            advice=Advice(
                f"find {listed(conflict.macs)} with `ip link`, and assign {conflict.host} only to the member's host",
                "Look for a cloned virtual machine, a DHCP lease or a virtual IP address.",
            ),
            servers=(conflict.server,),
            evidence=dict.fromkeys((conflict.first, *changes)),
            ended=conflict.last if conflict.is_over else None,
        )
        yield with_lost_leader(facts, finding)


def closed_listeners(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the running servers whose address refuses new connections."""
    rebound = {name for found in facts.rebindings if not found.is_over for name in found.servers}
    refused = {failure.receiver: failure.sender for failure in facts.unreached if failure.kind == "refused"}
    for refusing, client in refused.items():
        if refusing not in rebound and (first := closed_port(refusing, evidence)):
            places = first, evidence.at_port(refusing, "refused").last_until(evidence.end.time_ns) or first
            lasting = duration(seconds_between(first, evidence.end))
            if may_have_lost_address(refusing, evidence):
                yield _refusing_address(client, refusing, lasting, places)
            else:
                yield _not_listening(refusing, lasting, places)


def _not_listening(refusing: ServerName, lasting: str, places: Iterable[Place]) -> Finding:
    name = server(refusing)
    return Finding.of(
        severity="warning",
        kind="not_listening",
        description=Description(
            f"{name} has refused new connections for {lasting}, although its established connections work",
            context="A new leader could not reach it.",
        ),
        advice=Advice(
            f"run `ss -tlnp` on the host of {name}",
            "If it is listening, look for a firewall rule that resets connections; otherwise it needs a "
            f"restart. {SAFE_RESTART}",
        ),
        servers=(refusing,),
        evidence=places,
    )


def _refusing_address(client: ServerName, refusing: ServerName, lasting: str, places: Iterable[Place]) -> Finding:
    name = server(refusing)
    return Finding.of(
        severity="warning",
        kind="failed_connections",
        description=Description(
            f"the address of {name} has refused connections for {lasting}, while the server sends from another one",
            context="Either the server is not listening, or its address now leads to another host.",
        ),
        advice=Advice(f"run `ip address` and `ss -tlnp` on the host of {name}"),
        servers=(client, refusing),
        evidence=places,
    )


def forgotten_connections(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield one finding for each pair of servers whose established connections were dropped."""
    by_pair: dict[frozenset[ServerName], list[LinkFault]] = {}
    for fault in facts.link_faults:
        if fault.kind == "forgotten":
            by_pair.setdefault(frozenset((fault.sender, fault.receiver)), []).append(fault)
    for faults in by_pair.values():
        names, ends = (faults[0].receiver, faults[0].sender), [fault.ended for fault in faults]
        longest = max(seconds_between(fault.place, fault.ended or facts.end or fault.last) for fault in faults)
        yield Finding.of(
            severity="warning",
            kind="connections_dropped",
            description=Description(
                f"established connections between {servers(names)} delivered nothing for up to "
                f"{duration(longest)}, although other connections worked"
            ),
            advice=Advice(
                "check for a stateful firewall, NAT or load balancer between them that has lost or expired their "
                "state, for example after a reload"
            ),
            servers=names,
            evidence=tuple(dict.fromkeys(fault.place for fault in faults))[:10],
            ended=None if None in ends else max(filter(None, ends)),
        )


def translated_sources(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield a note if Raft traffic comes from addresses that belong to no known server."""
    never_seen = [known.name for known in facts.servers if known.first_seen is None]
    receivers = (known.name for known in facts.servers if never_seen and never_seen != [known.name])
    identified = {known.name for known in facts.servers if known.id is not None}
    senders = {link.sender for name in receivers for link in evidence.unattributed(name)} - identified
    if senders:
        sources = sorted({host for sender in senders for host in evidence.hosts(sender)})
        yield Finding.of(
            severity="note",
            kind="translated_sources",
            description=Description(
                f"Raft traffic comes from {listed(sources)}, where no server listens, as with NAT or a second address",
                context=f"It probably belongs to {servers(never_seen, 'or')}, but cannot be attributed.",
            ),
            advice=Advice(
                "run `health --local` on each follower",
                "Only handshakes identify the senders, so `live --process` shows them once the servers reconnect.",
            ),
            servers=tuple(never_seen),
            evidence=(),
        )


def with_lost_leader(facts: ClusterFacts, finding: Finding, missing: ServerName | None = None) -> Finding:
    """Add that a fault hides the leader. If any peer but `missing` is missing too, `peers.py` says so."""
    name, gap = facts.vantage, next((gap for gap in facts.leader_unknown[-1:] if gap.last == facts.end), None)
    has_other_loss = facts.still_missing - {name, missing} or unresolved_members(facts)
    if gap is None or finding.ended or name not in (None, *finding.servers) or has_other_loss:
        return finding
    text = f"No leader has been visible {seen_from(facts)} for {duration(gap.seconds)}. Other servers may have one."
    effect = Effect("peers_down", Text(text), finding.servers, finding.evidence[:1])
    return finding._replace(effects=(*finding.effects, effect))


def unresolved_members(facts: ClusterFacts) -> list[Unreached]:
    """Return the current neighbour requests without a reply, unless the voters are known and accounted for."""
    end = facts.end
    if end is None or not facts.unresolved:
        return []
    members = quorum(facts, end)
    missing = {absence.server for absence in members.missing}
    if members.is_known and all(name in missing or facts.last_seen(name) for name in members.voters):
        return []
    gateways = {view.facts.silent_gateway for view in facts.hosts}
    current = (lost for lost in facts.unresolved if end.time_ns - lost.last.time_ns <= RECENT_NS)
    return [lost for lost in current if lost.address not in gateways]


def unresolved_addresses(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a note for addresses whose ARP requests or neighbour solicitations get no reply; one may be a member's."""
    if current := unresolved_members(facts):
        hosts = listed(sorted({lost.address for lost in current})[:MAX_SEPARATE_FINDINGS])
        askers = tuple(dict.fromkeys(lost.sender for lost in current))
        yield Finding.of(
            severity="note",
            kind="unresolved_address",
            description=Description(
                f"nothing responds at {hosts}",
                f"the ARP requests or neighbour solicitations of {servers(askers)} get no reply",
                context="The capture does not show whether that is a member's address.",
            ),
            advice=Advice(f"if a member uses {hosts}, check its host and its address", "--members identifies it."),
            servers=(),
            evidence=tuple(sorted(lost.place for lost in current))[:10],
        )
