"""The finding for a server that sees no leader and has lost several peers, while the cluster's state is unknown."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.state.health import health
from raft_dissect.diagnosis.findings import Finding
from raft_dissect.diagnosis.missing import STATES
from raft_dissect.diagnosis.words import bring_back, capital, server, servers

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import Absence, ClusterFacts, ServerName


def peers_down(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield a finding if no leader is visible and several peers are missing, unless the quorum is provably lost."""
    found = health(facts)
    missing = [absence for absence in facts.absences if absence.ended is None and absence.server != facts.vantage]
    names = tuple(absence.server for absence in missing)
    blocked = _blocked_peers(facts, names) if missing else ()
    if found.leader is not None or found.state == "no_leader" or len(names + blocked) < (2 if facts.confirmed else 1):
        return
    observers = _observers(facts, names)
    # Other servers that merely appear in the capture may well have a leader.
    where = "in this capture" if facts.vantage is None else f"from {server(facts.vantage)}"
    links = f", and the link to {servers(blocked)} is blocked" if blocked else ""
    hedge = "" if facts.confirmed else " No Raft traffic was seen, so these hosts are only assumed to be a cluster."
    advice = f"{capital(bring_back(found.members._replace(missing=tuple(missing))))}."
    if blocked or all(absence.kind in ("unresponsive", "cut_off") for absence in missing):
        own = f"the link and the firewall of {servers(observers)}" if observers else "the network"
        advice = f"Check {own} first, then {servers(names)}. The others may have a leader that this capture cannot see."
    yield Finding(
        severity="problem" if len(names + blocked) > 1 else "warning",
        kind="peers_down",
        text=f"No leader is visible {where}: {describe(missing)}{links}.{hedge}",
        advice=advice,
        servers=(*observers, *names),
        evidence=tuple(sorted(absence.place for absence in missing))[:10],
    )


def _blocked_peers(facts: ClusterFacts, missing: Sequence[ServerName]) -> tuple[ServerName, ...]:
    """Return the running servers with which the capturing server can no longer exchange Raft messages."""
    lasting = (fault for fault in facts.link_faults if fault.ended is None and fault.kind != "loss")
    links = [(fault.sender, fault.receiver) for fault in lasting if not fault.raft_flows]
    peers = (name for link in links if facts.vantage in link for name in link)
    return tuple(dict.fromkeys(name for name in peers if name != facts.vantage and name not in missing))


def _observers(facts: ClusterFacts, missing: Sequence[ServerName]) -> tuple[ServerName, ...]:
    if facts.vantage is not None:
        return (facts.vantage,)
    senders = (
        failure.sender for failure in facts.unreached if failure.receiver in missing and failure.sender not in missing
    )
    return tuple(dict.fromkeys(senders))


def describe(missing: Sequence[Absence], *, is_ongoing: bool = True) -> str:
    """Describe missing servers, such as "servers 1 and 2 are down, and server 3 is hung"."""
    by_state: dict[str, list[ServerName]] = {}
    for absence in sorted(missing, key=lambda absence: str(absence.server)):
        state = "unreachable" if absence.evidence == "isolated" else STATES[absence.kind]
        by_state.setdefault(state, []).append(absence.server)
    verbs = ("is", "are") if is_ongoing else ("was", "were")
    return ", and ".join(f"{servers(names)} {verbs[len(names) > 1]} {state}" for state, names in by_state.items())
