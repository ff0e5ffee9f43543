"""Describe the NAT rules of an inspected host that keep connections from their member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.hosts import voters_of
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server, servers

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import Detour, HostView

_CHECK_RULES = "check `iptables -t nat -S` and `nft list ruleset` on that host"
_USUAL_CAUSE = "A container's published port or a port forward adds such a rule."


def redirected(facts: ClusterFacts, view: HostView, name: ServerName) -> Iterator[Finding]:
    """Yield a finding for each target of the detours on the host of server `name`."""
    subject = f"a NAT rule on the host of {server(name)}"
    by_target: dict[str, list[Detour]] = {}
    for detour in view.detours:
        if detour.member == name:
            text = Description(f"{subject} redirects its peers' connections to {_target(detour)}")
            yield Finding.of("warning", "redirected", text, Advice(_CHECK_RULES, _USUAL_CAUSE), (name,), ())
        else:
            by_target.setdefault(detour.foreign_source or detour.target, []).append(detour)
    for detours in by_target.values():
        peers = tuple(detour.member for detour in detours)
        text = Description(f"{subject} {_outbound(detours[0], servers(peers))}")
        is_wrong = detours[0].reached not in (None, *peers)
        doubt = "" if is_wrong else f"; if the rule is intended, check {servers(peers)}"
        names = peers if {*peers}.isdisjoint(voters_of(facts)) else (name, *peers)  # non-voters degrade nothing
        yield Finding.of("warning", "redirected", text, Advice(_CHECK_RULES + doubt), names, ())


def _outbound(detour: Detour, peers: str) -> str:
    if detour.foreign_source is None:
        return f"redirects the connections for {peers} to {_target(detour)}"
    source = f"{detour.foreign_source}, which that host does not have"
    return f"gives the connections for {peers} the source address {source}, and they get no response"


def _target(detour: Detour) -> str:
    if detour.reached not in (None, detour.member):
        return server(detour.reached)
    return detour.target if detour.is_answered else f"{detour.target}, where nothing responds"
