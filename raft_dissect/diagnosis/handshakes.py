"""Servers that accept connections and never complete a handshake, while their older connections work."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import HANDSHAKE_NS, MIN_REFUSALS
from raft_dissect.diagnosis.findings import Advice, Description, Finding
from raft_dissect.diagnosis.words import server

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raft_dissect.cluster.facts import ClusterFacts
    from raft_dissect.cluster.network.evidence import Evidence


def stalled_handshakes(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield the running servers whose latest handshakes all went unanswered."""
    missing = facts.still_missing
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
