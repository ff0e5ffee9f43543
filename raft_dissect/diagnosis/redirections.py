"""Describe the NAT rules of an inspected host that break connections between members."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server, servers

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import HostView, NatFault

_CHECK_RULES = "check `iptables -t nat -S` and `nft list ruleset` on that host"
_USUAL_CAUSE = "A container's published port or a port forward adds such a rule."


def redirected(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield a finding for each target of the NAT faults on the host of server `name`."""
    subject = f"a NAT rule on the host of {server(name)}"
    by_target: dict[str, list[NatFault]] = {}
    for fault in view.nat_faults:
        if fault.member == name:
            text = Description(f"{subject} redirects its peers' connections to {_target(fault)}")
            yield Finding.of("warning", "redirected", text, Advice(_CHECK_RULES, _USUAL_CAUSE), (name,), ())
        else:
            by_target.setdefault(fault.foreign_source or fault.target, []).append(fault)
    for nat_faults in by_target.values():
        peers = tuple(fault.member for fault in nat_faults)
        text = Description(f"{subject} {_outbound(nat_faults[0], servers(peers))}")
        is_wrong = nat_faults[0].reached not in (None, *peers)
        doubt = "" if is_wrong else f"; if the rule is intended, check {servers(peers)}"
        names = peers if {*peers}.isdisjoint(voters_of(facts)) else (name, *peers)  # non-voters degrade nothing
        yield Finding.of("warning", "redirected", text, Advice(_CHECK_RULES + doubt), names, ())


def _outbound(fault: NatFault, peers: str) -> str:
    if fault.foreign_source is None:
        return f"redirects the connections for {peers} to {_target(fault)}"
    source = f"{fault.foreign_source}, which that host does not have"
    return f"gives the connections for {peers} the source address {source}, and they get no response"


def _target(fault: NatFault) -> str:
    if fault.reached not in (None, fault.member):
        return server(fault.reached)
    return fault.target if fault.is_answered else f"{fault.target}, where nothing responds"
