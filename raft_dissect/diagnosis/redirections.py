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
    subject = f"a NAT rule on the host of {server(name)} redirects"
    by_target: dict[str, list[Detour]] = {}
    for detour in view.detours:
        if detour.member == name:
            text = Description(f"{subject} its peers' connections to {_target(detour)}")
            yield Finding.of("warning", "redirected", text, Advice(_CHECK_RULES, _USUAL_CAUSE), (name,), ())
        else:
            by_target.setdefault(_target(detour), []).append(detour)
    for target, detours in by_target.items():
        peers = tuple(detour.member for detour in detours)
        text = Description(f"{subject} the connections for {servers(peers)} to {target}")
        doubt = "" if detours[0].reached else f"; if the rule is intended, check {servers(peers)}"
        names = peers if {*peers}.isdisjoint(voters_of(facts)) else (name, *peers)  # non-voters degrade nothing
        yield Finding.of("warning", "redirected", text, Advice(_CHECK_RULES + doubt), names, ())


def _target(detour: Detour) -> str:
    if detour.reached is not None:
        return server(detour.reached)
    return detour.target if detour.is_answered else f"{detour.target}, where nothing responds"
