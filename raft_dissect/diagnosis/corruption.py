"""Findings about TLS records that a member rejects, as it does if they were corrupted behind TCP's checksum.

A connection whose plaintext `--process` records shows no TLS records, so that its end counts only as a broken one.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from raft_dissect.cluster.thresholds import LOOP_NS, TOGETHER_NS
from raft_dissect.diagnosis.findings import Advice, Description, Finding, last_unless_recurring
from raft_dissect.diagnosis.words import seconds_between, server, servers
from raft_dissect.util.units import duration

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from raft_dissect.cluster.facts import ClusterFacts, ServerName
    from raft_dissect.cluster.network.evidence import Evidence
    from raft_dissect.values import Place


def rejected_records(facts: ClusterFacts, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each server whose records keep drawing fatal alerts from other members."""
    by_sender: dict[ServerName, list[tuple[Place, ServerName]]] = {}
    for client, listener, route in evidence.contacts if evidence.sees_aborts else ():
        for alert in route.fatal_alerts:
            sender, receiver = (listener, client) if alert.by_client else (client, listener)
            if evidence.since_ns <= alert.place.time_ns <= evidence.end.time_ns:
                by_sender.setdefault(sender, []).append((alert.place, receiver))
    for sender, alerts in by_sender.items():
        places = sorted(place for place, _ in alerts)
        if _is_repeated(places):
            yield _finding(sender, sorted({receiver for _, receiver in alerts}, key=str), places, facts.end)


def _is_repeated(places: Sequence[Place]) -> bool:
    """Whether several alerts are close in time, but not simultaneous. A stopping daemon can imitate one of them."""
    is_close = any(later.time_ns - earlier.time_ns <= LOOP_NS for earlier, later in pairwise(places))
    return is_close and places[-1].time_ns - places[0].time_ns >= TOGETHER_NS


def _finding(sender: ServerName, peers: Sequence[ServerName], places: Sequence[Place], end: Place | None) -> Finding:
    span = duration(seconds_between(places[0], places[-1]))
    return Finding.of(
        severity="warning",
        kind="tls_records_rejected",
        description=Description(
            f"{servers(peers)} rejected TLS records from {server(sender)}",
            f"{len(places):,} established connections ended with a fatal alert in {span}",
            context="The alerts are encrypted. Data that is corrupted in transit is the usual reason.",
        ),
        advice=Advice(
            "if the logs show `bad record MAC`, check the NIC offloads (`ethtool -k`) at both ends, and the path"
        ),
        servers=(sender, *peers),
        evidence=places,
        ended=last_unless_recurring(places, end),
    )
