"""Servers that accept connections and never complete a handshake, although no certificate is rejected."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.dismissals import Dismissal, dismissals, suspect
from raft_dissect.cluster.thresholds import HANDSHAKE_NS, MIN_REFUSALS
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server, servers

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.facts.hosts import FailedSession
    from raft_dissect.cluster.network.evidence import Evidence

_OUTCOMES: dict[FailedSession, str] = {
    "closed": "accepted, but closed without a handshake",
    "foreign": "answered by a program that does not use TLS",
    "stalled": "accepted, but get no handshake",
}


def stalled_handshakes(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the running servers whose latest handshakes all went unanswered."""
    missing = facts.still_missing.union(*(view.attempts.intercepted for view in facts.hosts))
    missing |= {end for fault in facts.link_faults if fault.ended is None for end in (fault.sender, fault.receiver)}
    for name in (known.name for known in facts.servers if evidence.sees_tls_hellos and known.name not in missing):
        if evidence.at_port(name, "stalled").last_until(evidence.end.time_ns - HANDSHAKE_NS) is None:
            continue
        answered = evidence.at_port(name, "greeted").last_until(evidence.end.time_ns)
        since_ns = evidence.since_ns if answered is None else answered.time_ns + 1
        stalled = evidence.at_port(name, "stalled").starts(since_ns, evidence.end.time_ns - HANDSHAKE_NS)
        if len(stalled) >= MIN_REFUSALS and evidence.raft_from(name).first_from(stalled[-1].time_ns + 1):
            yield Finding.of(
                severity="problem",
                kind="handshakes_stalled",
                description=Description(
                    f"{server(name)} accepts no new clients",
                    f"its last {len(stalled)} handshakes got no response, although its established connections work",
                ),
                advice=Advice(f"check whether {server(name)} has run out of file descriptors"),
                servers=(name,),
                evidence=stalled,
            )


def closed_handshakes(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each member that turns its peers away, or that the working members turn away."""
    groups: dict[tuple[ServerName, bool], list[Dismissal]] = {}
    periods = dismissals(facts, evidence)
    for found in periods:
        groups.setdefault((suspect(found, periods, facts, evidence), found.ended is None), []).append(found)
    for (name, is_ongoing), group in groups.items():
        description, advice = _described(name, group, is_ongoing=is_ongoing)
        yield Finding.of(
            severity="warning",
            kind="handshakes_closed",
            description=description,
            advice=advice,
            servers=tuple(dict.fromkeys((name, *(end for found in group for end in found[:2])))),
            evidence=sorted({place for found in group for place in (found.first, found.last)}),
            ended=max((found.ended for found in group if found.ended), default=None),
        )


def _described(name: ServerName, group: Sequence[Dismissal], *, is_ongoing: bool) -> tuple[Description, Advice]:
    clients = sorted({found.client for found in group if found.server == name}, key=str)
    is_foreign = any(found.is_foreign for found in group if found.server == name or not clients)
    if not clients:
        listeners = sorted({found.server for found in group}, key=str)
        return interception(name, listeners, "foreign" if is_foreign else "closed", is_ongoing=is_ongoing)
    if is_foreign:
        return other_program(name, is_ongoing=is_ongoing)
    action = f"check the log and the TLS settings of {server(name)}, and any proxy or firewall on the path"
    return Description(_outcome(clients, [name], "closed", is_ongoing=is_ongoing)), Advice(action)


def interception(
    client: ServerName, listeners: Sequence[ServerName], outcome: FailedSession, *, is_ongoing: bool = True
) -> tuple[Description, Advice]:
    """Describe a member whose connections may not be reaching its peers, although something accepts them."""
    action = f"check for a proxy or a NAT rule on {server(client)} or on the path"
    advice = Advice(f"{action}, then run `health` on {servers(listeners)}")
    return Description(_outcome([client], listeners, outcome, is_ongoing=is_ongoing)), advice


def _outcome(
    clients: Sequence[ServerName], listeners: Sequence[ServerName], outcome: FailedSession, *, is_ongoing: bool
) -> str:
    verb = "are" if is_ongoing else "were"
    return f"connections from {servers(clients)} to {servers(listeners)} {verb} {_OUTCOMES[outcome]}"


def other_program(name: ServerName, *, is_ongoing: bool = True) -> tuple[Description, Advice]:
    """Describe a member's address that responds to TLS in another protocol."""
    summary = f"another program respond{'s' if is_ongoing else 'ed'} at the address of {server(name)}"
    return Description(summary, "it does not use TLS, unlike the other members"), Advice("run `ss -tlnp` on that host")
